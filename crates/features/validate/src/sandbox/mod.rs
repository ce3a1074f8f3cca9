//! Confines other programs to some files, and ends their children with them.
//!
//! It is not a part of `platform`, because no server needs Landlock.

mod group;
#[cfg(target_os = "linux")]
mod linux;

use std::{io, path::PathBuf, thread};

pub(crate) use group::ProcessGroup;

/// What a confined program may use, with all that is below it. Links are followed, and missing paths are ignored.
#[derive(Debug, Default)]
pub(crate) struct Sandbox {
    /// The directories that it may list.
    pub(crate) listable: Vec<PathBuf>,
    /// What it may read and run.
    pub(crate) readable: Vec<PathBuf>,
    /// What it may read and change.
    pub(crate) writable: Vec<PathBuf>,
    /// Whether it may use the network.
    pub(crate) has_network: bool,
    /// The most bytes of its address space.
    pub(crate) max_memory: Option<u64>,
    /// The most bytes of a file that it writes.
    pub(crate) max_file_size: Option<u64>,
}

impl Sandbox {
    /// Returns whether the kernel confines the use of files.
    pub(crate) fn is_enforced() -> bool {
        #[cfg(target_os = "linux")]
        return linux::has_landlock();
        #[cfg(not(target_os = "linux"))]
        false
    }

    /// On Linux, limits the memory and the files of a process that has just started, and of its later children.
    ///
    /// # Errors
    /// The process belongs to another user.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux has prlimit"))]
    pub(crate) fn limit(&self, process: u32) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        linux::limit(self, process)?;
        Ok(())
    }

    /// Calls `spawn` on a thread of its own. As far as the kernel can enforce it, that thread and the programs that it
    /// starts have no other files, and the network only if that is allowed.
    ///
    /// # Errors
    /// The thread cannot be started or confined, or `spawn` fails.
    pub(crate) fn enter<T: Send>(&self, spawn: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        thread::scope(|scope| {
            let thread = thread::Builder::new().spawn_scoped(scope, || {
                #[cfg(target_os = "linux")]
                linux::restrict_thread(self).map_err(io::Error::other)?;
                spawn()
            })?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
