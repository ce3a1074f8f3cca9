//! What a server gets from the program that runs it, and how `check` makes a dry run of a start.

use std::{
    net::TcpListener,
    path::Path,
    sync::{Arc, OnceLock},
};

use anyhow::{Error, Result, anyhow, ensure};
use controllers::framework::Backlog;
use generic_server::config_files::plain_io_error;
use parking_lot::Mutex;
use rustix::fs::{Access, access};
use storage::embedded::{FileSystem as _, LocalFiles};

use super::{RefusalLog, assembly::ServerTables, stores::RestoredOtherVersion};

/// The free space below which the store refuses a large object, in bytes.
const FULL: u64 = 6 << 20;
/// The free space below which it refuses a few of them in a row, in bytes.
const NEARLY_FULL: u64 = 12 << 20;

/// What a server gets from the program that runs it.
#[derive(Default)]
pub struct Environment {
    /// Whether the data directory ends with the server, so that nothing has to reach the disk.
    pub is_disposable: bool,
    /// The listening socket, if the service manager has passed one.
    pub socket: Option<TcpListener>,
    /// The tables that the server fills.
    pub tables: ServerTables,
    /// The work queues of its controllers, if it has any.
    pub backlog: OnceLock<Backlog>,
    /// The requests that it refuses, with `--record-refusals`.
    pub refusals: Arc<RefusalLog>,
    /// What its clients do, with `--record-activity`.
    pub activity: Arc<activity::ActivityLog>,
    /// What takes the answers of admission, in a control plane that checks manifests.
    pub collector: Option<validate::engine::Collector>,
    /// Set if the server stops itself for this reason.
    pub restored_other_version: Arc<OnceLock<RestoredOtherVersion>>,
    /// The errors so far, if this is a dry run: a start that writes nothing, binds nothing, and goes on after a failure.
    pub dry_run: Option<Mutex<Vec<Error>>>,
}

impl Environment {
    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run.is_some()
    }

    /// Passes on a step's result. A dry run records an error instead, and gets `None`, for which the caller puts in a
    /// stand-in.
    pub(crate) fn step<T>(&self, result: Result<T>) -> Result<Option<T>> {
        match (result, &self.dry_run) {
            (Err(error), Some(errors)) => {
                errors.lock().push(error);
                Ok(None)
            }
            (result, _) => result.map(Some),
        }
    }

    /// Runs a step that changes the machine. A dry run calls `probe` in its place, which says whether it would work.
    pub(crate) fn effect<T>(
        &self,
        run: impl FnOnce() -> Result<T>,
        probe: impl FnOnce() -> Result<()>,
    ) -> Result<Option<T>> {
        if self.is_dry_run() { self.step(probe()).map(|_| None) } else { run().map(Some) }
    }

    /// Has a dry run probe for something that a server writes once it runs.
    pub(crate) fn probe(&self, probe: impl FnOnce() -> Result<()>) -> Result<()> {
        self.effect(|| Ok(()), probe).map(drop)
    }
}

/// Checks that this user may write a directory or file, or create it with its missing parents.
pub(crate) fn writable(path: &Path, is_directory: bool) -> Result<()> {
    let path = std::path::absolute(path)?;
    let existing = existing(&path);
    let (shown, is_directory) = (existing.display(), is_directory || existing != path);
    ensure!(existing.is_dir() == is_directory, "{shown} is {}a directory", if is_directory { "not " } else { "" });
    let needed = if is_directory { Access::WRITE_OK | Access::EXEC_OK } else { Access::WRITE_OK };
    access(existing, needed).map_err(|errno| anyhow!("cannot write {shown}: {}", plain_io_error(&errno.into())))
}

/// Like [`writable`], for something that grows: its disk must not be full.
pub(crate) fn writable_with_space(path: &Path, is_directory: bool) -> Result<()> {
    writable(path, is_directory)?;
    let path = std::path::absolute(path)?;
    let existing = existing(&path);
    // A device, such as a terminal, takes no space on the file system that names it.
    let is_stored = existing.is_dir() || existing.is_file();
    let Some(free) = LocalFiles.free(existing).ok().filter(|_| is_stored) else { return Ok(()) };
    let (shown, kib) = (existing.display(), free >> 10);
    ensure!(free >= FULL, "the disk of {shown} is full: {kib} KiB are left, so writes fail; free some space");
    if free < NEARLY_FULL {
        tracing::warn!("the disk of {shown} is nearly full: {kib} KiB are left; free some space");
    }
    Ok(())
}

/// Returns the path itself, or else its nearest ancestor that exists.
fn existing(path: &Path) -> &Path {
    path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(path)
}
