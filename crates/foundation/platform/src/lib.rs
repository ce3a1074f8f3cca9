//! What differs between operating systems. Elsewhere, only `validate`'s sandbox makes a call that only Linux has.
//!
//! `linux.rs` and `portable.rs` define the same items. The second uses only POSIX, and is tested on Linux too.

pub mod capacity;
pub mod host;
#[cfg(target_os = "linux")]
mod linux;
pub mod memory;
pub mod owner;
mod port;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", allow(unreachable_pub, reason = "only its tests use it here"))]
mod portable;
mod process;

use std::{
    ffi::OsStr,
    io,
    os::{fd::BorrowedFd, unix::net::UnixDatagram},
    time::{Duration, Instant},
};

#[cfg(target_os = "linux")]
use linux as os;
pub use os::JEMALLOC_OPTIONS;
pub use os::{allocate, clone_file, disable_huge_pages, discard, is_in_memory, uptime};
pub use port::reserve_port;
#[cfg(not(target_os = "linux"))]
use portable as os;
pub use process::process_collector;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::FileType,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

/// Makes jemalloc the allocator of the executable that calls this macro, which must depend on `tikv-jemallocator`.
///
/// The C library's allocator retains its peak usage. This one returns memory a second after it is freed (on Linux even
/// if the process is idle), and samples about one allocation per MiB for heap profiles. `_RJEM_MALLOC_CONF` overrides
/// these options at run time.
#[macro_export]
macro_rules! use_jemalloc {
    () => {
        #[global_allocator]
        static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

        // SAFETY: jemalloc declares this weak symbol as a pointer to a C string, for applications to define.
        #[unsafe(export_name = "_rjem_malloc_conf")]
        static JEMALLOC_OPTIONS: &u8 = &$crate::JEMALLOC_OPTIONS.to_bytes_with_nul()[0];
    };
}

/// Returns how many of `length` bytes a file takes without blocking, once it [is writable](wait_until_writable). It
/// assumes buffers of the default size.
pub fn writable_length(file: BorrowedFd<'_>, length: usize) -> usize {
    const PIPE_BUF: usize = if cfg!(target_os = "linux") { 4096 } else { 512 };
    if length <= PIPE_BUF {
        return length;
    }
    let is_nearly_empty = || rustix::io::ioctl_fionread(file).is_ok_and(|unread| unread <= 3 * PIPE_BUF as u64);
    match rustix::fs::fstat(file).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
        Ok(FileType::Fifo) if !is_nearly_empty() => PIPE_BUF,
        Ok(FileType::Fifo | FileType::Socket) => length.min(8 * PIPE_BUF),
        _ => length,
    }
}

/// Waits until a write would not block, and returns false after the timeout. A write that would fail does not block.
pub fn wait_until_writable(file: BorrowedFd<'_>, timeout: Duration) -> bool {
    let begun = Instant::now();
    let wait = || {
        let left = Timespec::try_from(timeout.saturating_sub(begun.elapsed())).ok();
        poll(&mut [PollFd::new(&file, PollFlags::OUT)], left.as_ref())
    };
    rustix::io::retry_on_intr(wait) != Ok(0)
}

/// Returns the host name, exactly as the kernel has it.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns whether the process runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns how many file descriptors the process may have, if that is limited.
pub fn descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the soft limit on file descriptors as far as the system permits.
pub fn raise_descriptor_limit() {
    let Rlimit { current: Some(current), maximum } = getrlimit(Resource::Nofile) else { return };
    // macOS reports no hard limit, yet refuses more than a kernel parameter allows.
    let mut wanted = maximum.unwrap_or(1 << 20);
    while wanted > current && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_err() {
        wanted /= 2;
    }
}

/// Sends a state such as `READY=1` to the service manager, if one listens at `$NOTIFY_SOCKET` (sd_notify(3)).
///
/// # Errors
/// The socket does not accept the message.
pub fn notify_service_manager(state: &str) -> io::Result<()> {
    std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()).map_or(Ok(()), |name| notify(&name, state))
}

fn notify(name: &OsStr, state: &str) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to_addr(state.as_bytes(), &os::socket_address(name)?).map(drop)
}

fn read_clock(clock: rustix::time::ClockId) -> std::time::Duration {
    let time = rustix::time::clock_gettime(clock);
    std::time::Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_matches_uname() {
        let output = std::process::Command::new("uname").arg("-n").output().unwrap();
        assert_eq!(host_name(), String::from_utf8(output.stdout).unwrap().trim());
    }

    #[test]
    fn descriptor_limit_is_raised() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum }).unwrap();
        raise_descriptor_limit();
        assert!(getrlimit(Resource::Nofile).current > Some(256));
    }

    #[test]
    fn service_manager_receives_state() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        assert!(notify(path.as_os_str(), "READY=1").is_err());
        let (manager, mut message) = (UnixDatagram::bind(&path).unwrap(), [0; 16]);
        notify(path.as_os_str(), "READY=1").unwrap();
        let length = manager.recv(&mut message).unwrap();
        assert_eq!(&message[..length], b"READY=1");
    }
}
