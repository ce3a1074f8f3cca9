//! The Linux implementations.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io,
    ops::Range,
    os::{
        linux::net::SocketAddrExt as _,
        unix::{ffi::OsStrExt as _, net::SocketAddr},
    },
    path::Path,
    time::Duration,
};

use rustix::{
    fs::{FallocateFlags, fallocate},
    time::ClockId,
};

/// The options of [`use_jemalloc`](crate::use_jemalloc).
pub const JEMALLOC_OPTIONS: &CStr =
    c"background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0,prof:true,prof_active:true,lg_prof_sample:20";

/// Keeps transparent huge pages out of this process. Where they are set to `always`, each thread's stack and each of the
/// allocator's arenas would take 2 MiB at its first use, which triples the memory of a small server.
pub fn disable_huge_pages() {
    // A seccomp filter may refuse the call, which costs only memory.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Returns the time since boot, including suspend.
pub fn uptime() -> Duration {
    crate::read_clock(ClockId::Boottime)
}

/// Makes `to` share the blocks of `from` (a reflink). If this returns false, `to` is unchanged and the caller copies.
pub fn clone_file(from: &File, to: &File) -> bool {
    rustix::fs::ioctl_ficlone(to, from).is_ok()
}

/// Gives a range of a file disk space, without changing its content. May fail as unsupported.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), range.start, range.end - range.start)?)
}

/// Frees the disk space of a range of a file, which then reads as zeros. May fail as unsupported.
pub fn discard(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, range.start, range.end - range.start)?)
}

/// Returns whether a directory's files are held in memory, which counts against the limit of their writer's cgroup.
pub fn is_in_memory(dir: &Path) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    rustix::fs::statfs(dir).is_ok_and(|found| matches!(found.f_type as u32, TMPFS | RAMFS))
}

/// Parses the name of a Unix socket. One that begins with `@` is in the abstract namespace.
pub(crate) fn socket_address(name: &OsStr) -> io::Result<SocketAddr> {
    name.as_bytes().strip_prefix(b"@").map_or_else(|| SocketAddr::from_pathname(name), SocketAddr::from_abstract_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uptime_counts_suspend() {
        // The first number in /proc/uptime is the boot-time clock (proc(5)), rounded down to hundredths.
        let reported = || {
            let text = std::fs::read_to_string("/proc/uptime").unwrap();
            Duration::from_secs_f64(text.split_once(' ').unwrap().0.parse().unwrap())
        };
        let (before, found, after) = (reported(), uptime(), reported());
        assert!(before <= found && found <= after + Duration::from_millis(10), "{before:?} {found:?} {after:?}");
    }

    #[test]
    fn at_sign_means_abstract_socket() {
        assert_eq!(socket_address("@a/b".as_ref()).unwrap().as_abstract_name(), Some(&b"a/b"[..]));
    }
}
