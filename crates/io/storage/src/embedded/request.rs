//! Requests to the writer.

use tokio::sync::oneshot;

use super::{
    batch::{Change, Write, Writes},
    defragment::Copied,
    multi_key,
    queue::Weigh,
    restore::{Content, Restored},
    snapshot::Freeze,
};
use crate::{Error, Revision, restores::Restoring, watchers::Watcher};

/// A request to the writer.
pub(crate) enum Request {
    /// Performs a write.
    Write(Write),
    /// Registers a watch that has received everything up to its revision.
    Watch { prefix: String, watcher: Watcher, answer: oneshot::Sender<Result<(), Error>> },
    /// Sends a progress notification to all watches.
    Progress,
    /// Discards history before a revision.
    Compact { revision: Revision, answer: oneshot::Sender<Result<(), Error>> },
    /// Restores the store to a snapshot's content.
    Restore { content: Box<Content>, restoring: Restoring, answer: oneshot::Sender<Result<Restored, Error>> },
    /// Creates keys, if all are absent.
    Add { writes: Writes, answer: oneshot::Sender<Result<(), Error>> },
    /// Writes a group that is too large for one journal frame.
    WriteWhole { writes: Writes, answer: oneshot::Sender<Result<Revision, Error>> },
    /// Freezes the current database, including all acknowledged writes.
    Freeze(Freeze),
    /// Copies the database to reclaim unused space.
    Defragment(oneshot::Sender<Result<(), Error>>),
    /// Switches to a copy of the database.
    Adopt(Result<Copied, Error>),
    /// Handles the checkpoint thread's result.
    Checked,
    /// Stops the writer.
    Stop(oneshot::Sender<()>),
}

impl Weigh for Request {
    fn bytes(&self) -> usize {
        match self {
            Request::Write(write) => write.key.len() + put_size(write),
            Request::WriteWhole { writes, .. } => multi_key::size(writes),
            _ => 0,
        }
    }
}

/// Returns the size of a write's values in bytes: at least one, or zero if it has no values.
fn put_size(write: &Write) -> usize {
    match &write.change {
        Change::Put { value, then, .. } => {
            value.len().max(1) + then.iter().map(|(value, _)| value.len()).sum::<usize>()
        }
        Change::Delete { .. } => 0,
        Change::All(writes) => multi_key::size(writes),
    }
}
