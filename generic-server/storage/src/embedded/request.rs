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
use crate::{Error, Revision, watchers::Watcher};

/// What the writer is asked.
pub(crate) enum Request {
    /// To write.
    Write(Write),
    /// To open a watch that has had everything up to its revision.
    Watch { prefix: String, watcher: Watcher, answer: oneshot::Sender<Result<(), Error>> },
    /// To tell all watches how far they are.
    Progress,
    /// To forget what is older.
    Compact { revision: Revision, answer: oneshot::Sender<Result<(), Error>> },
    /// To bring everything to a snapshot's content.
    Restore { content: Box<Content>, answer: oneshot::Sender<Result<Restored, Error>> },
    /// To write more at once than a frame of the journal holds.
    WriteWhole { writes: Writes, answer: oneshot::Sender<Result<Revision, Error>> },
    /// To tell what the database is like now, with all that was answered.
    Freeze(Freeze),
    /// To copy the database, so that its file takes no more room than it needs.
    Defragment(oneshot::Sender<Result<(), Error>>),
    /// To go on in a copy of the database.
    Adopt(Result<Copied, Error>),
    /// To look at what the checkpoint thread has done.
    Checked,
    /// To end.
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

/// Bytes of the values that a write puts, at least one; zero if it puts none.
pub(super) fn put_size(write: &Write) -> usize {
    match &write.change {
        Change::Put { value, then, .. } => {
            value.len().max(1) + then.iter().map(|(value, _)| value.len()).sum::<usize>()
        }
        Change::Delete { .. } => 0,
        Change::All(writes) => multi_key::size(writes),
    }
}
