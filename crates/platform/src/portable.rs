//! The fallbacks for other Unix systems, such as macOS.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io,
    os::unix::net::SocketAddr,
    time::Duration,
};

use rustix::time::ClockId;

/// The options of [`use_jemalloc`](crate::use_jemalloc). jemalloc has no background threads on macOS.
pub const JEMALLOC_OPTIONS: &CStr =
    c"dirty_decay_ms:1000,muzzy_decay_ms:0,prof:true,prof_active:true,lg_prof_sample:20";

/// Returns the time since boot. On macOS it includes sleep.
pub(crate) fn uptime() -> Duration {
    crate::read_clock(ClockId::Monotonic)
}

/// Returns false: POSIX has no reflinks, so the caller copies.
pub(crate) fn clone_file(_from: &File, _to: &File) -> bool {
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
    fn socket_names_are_paths() {
        assert_eq!(socket_address("@a".as_ref()).unwrap().as_pathname(), Some("@a".as_ref()));
    }

    #[test]
    fn allocator_differs_only_in_background_threads() {
        let native = crate::JEMALLOC_OPTIONS.to_str().unwrap();
        assert_eq!(Ok(native.trim_start_matches("background_thread:true,")), JEMALLOC_OPTIONS.to_str());
    }
}
