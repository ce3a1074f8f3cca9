//! Heap profiling.

use std::io;

use jemalloc_pprof::PROF_CTL;

use crate::ProfileError;

/// Returns the memory in use by allocation stack, as a gzipped pprof `Profile` in bytes.
///
/// # Errors
/// Allocator profiling is off, or a temporary file cannot be created.
pub async fn heap() -> Result<Vec<u8>, ProfileError> {
    let made = tokio::task::spawn_blocking(|| {
        let control = PROF_CTL.as_ref().ok_or(ProfileError::NoHeapProfiler)?;
        control.blocking_lock().dump_pprof().map_err(|why| ProfileError::Heap(why.into()))
    });
    made.await.map_err(io::Error::other)?
}
