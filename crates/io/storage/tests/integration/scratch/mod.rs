//! Temporary directories for tests that are not about the disk.

use tempfile::TempDir;

/// Free bytes required for an in-memory directory: enough for several stores and their preallocated journals.
const ROOM: u64 = 2 << 30;

/// Creates a temporary directory, in memory if there is ample space, where others' slow syncs do not affect it.
pub(crate) fn folder() -> TempDir {
    let memory = "/dev/shm";
    let room = rustix::fs::statvfs(memory).map_or(0, |found| found.f_bavail.saturating_mul(found.f_frsize));
    let made = if room > ROOM { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.or_else(|_| tempfile::tempdir()).expect("a folder")
}
