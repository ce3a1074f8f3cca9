//! Heap profiling.

use std::io;

#[cfg(all(target_os = "linux", not(feature = "jemalloc")))]
use crate::own_jemalloc::dump;
use crate::{ProfileError, symbols};

/// Returns the memory in use by allocation stack, as a gzipped pprof `Profile` in bytes.
///
/// # Errors
/// Allocator profiling is off, or a temporary file cannot be created.
#[boxed::future]
pub async fn heap() -> Result<Vec<u8>, ProfileError> {
    tokio::task::spawn_blocking(|| symbols::released_after(dump)).await.map_err(io::Error::other)?
}

#[cfg(any(not(target_os = "linux"), feature = "jemalloc"))]
fn dump() -> Result<Vec<u8>, ProfileError> {
    let control = jemalloc_pprof::PROF_CTL.as_ref().ok_or(ProfileError::NoHeapProfiler)?;
    control.blocking_lock().dump_pprof().map_err(|why| ProfileError::Heap(why.into()))
}
