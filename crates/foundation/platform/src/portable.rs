//! The fallbacks for other Unix systems, such as macOS.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io,
    ops::Range,
    os::unix::net::SocketAddr,
    path::Path,
    time::Duration,
};

use rustix::time::ClockId;

/// The options of [`use_jemalloc`](crate::use_jemalloc). jemalloc has no background threads on macOS.
pub const JEMALLOC_OPTIONS: &CStr =
    c"dirty_decay_ms:1000,muzzy_decay_ms:0,prof:true,prof_active:true,lg_prof_sample:20";

/// Does nothing: POSIX has no transparent huge pages.
#[cfg_attr(target_os = "linux", allow(dead_code, reason = "it has nothing to test"))]
pub fn disable_huge_pages() {}

/// Returns the time since boot. On macOS it includes sleep.
pub(crate) fn uptime() -> Duration {
    crate::read_clock(ClockId::Monotonic)
}

/// Returns false: POSIX has no reflinks, so the caller copies.
pub(crate) fn clone_file(_from: &File, _to: &File) -> bool {
    false
}

/// Fails as unsupported: macOS lacks `posix_fallocate`.
pub fn allocate(_file: &File, _range: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails as unsupported: POSIX cannot free a part of a file.
pub fn discard(_file: &File, _range: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns false: POSIX does not name the type of a file system.
pub fn is_in_memory(_dir: &Path) -> bool {
    false
}

/// Parses the name of a Unix socket.
pub(crate) fn socket_address(name: &OsStr) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(name)
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, time::Instant};

    use super::*;

    #[test]
    fn uptime_advances() {
        let (before, started) = (uptime(), Instant::now());
        std::thread::sleep(Duration::from_millis(2));
        let passed = started.elapsed();
        assert!(uptime() - before >= passed / 2);
    }

    #[test]
    fn clone_leaves_target_empty() {
        let (mut from, to) = (tempfile::tempfile().unwrap(), tempfile::tempfile().unwrap());
        from.write_all(b"data").unwrap();
        assert!(!clone_file(&from, &to));
        assert_eq!(to.metadata().unwrap().len(), 0);
    }

    #[test]
    fn disk_space_is_left_alone() {
        let file = tempfile::tempfile().unwrap();
        for outcome in [allocate(&file, 0..1), discard(&file, 0..1)] {
            assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::Unsupported);
        }
        assert!(!is_in_memory(Path::new("/")));
    }

    #[test]
    fn socket_names_are_paths() {
        assert_eq!(socket_address("@a".as_ref()).unwrap().as_pathname(), Some("@a".as_ref()));
    }

    #[test]
    fn allocator_differs_only_in_background_threads() {
        let native = crate::JEMALLOC_OPTIONS.to_str().unwrap();
        assert_eq!(Ok(native.trim_start_matches("background_thread:true,")), JEMALLOC_OPTIONS.to_str());
    }
}
