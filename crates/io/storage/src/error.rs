//! Storage errors.

use crate::{KeyValue, Revision};

/// A store's error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The write's precondition failed. Holds the current value, if any.
    #[error("the key is not at the expected revision")]
    Conflict {
        /// The key's current state, or `None` if it does not exist.
        current: Option<Box<KeyValue>>,
    },
    /// The requested revision has been compacted.
    #[error("the revision has been compacted; the oldest readable one is {oldest}")]
    Compacted {
        /// The oldest readable revision.
        oldest: Revision,
    },
    /// The requested revision is in the future.
    #[error("revision {asked} is greater than the current one, {current}")]
    FutureRevision {
        /// The requested revision.
        asked: Revision,
        /// The current revision.
        current: Revision,
    },
    /// The key is empty, too long, or holds a NUL byte.
    #[error("invalid key: {0}")]
    InvalidKey(String),
    /// The value exceeds the store's size limit.
    #[error("the value of {size} bytes is larger than the store's limit{}", of_bytes(*.limit))]
    TooLarge {
        /// The value's size in bytes.
        size: usize,
        /// The maximum size in bytes, or 0 if the store does not tell it, as etcd does not.
        limit: usize,
    },
    /// The disk, the memory or a quota has no room for the write. Reads continue.
    #[error("the store is out of space: {0}")]
    NoSpace(String),
    /// The store is unresponsive or returned a possibly transient error.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// The store did not answer. The outcome of a write is then unknown.
    #[error("the store timed out: {0}")]
    Timeout(String),
    /// The store's files are corrupt.
    #[error("the store is damaged: {0}")]
    Corrupt(String),
    /// The data directory is in use by another process.
    #[error("the data directory is in use by another process: {0}")]
    Locked(String),
    /// The data directory was written by a newer version.
    #[error("the data directory has format {found}, this version reads up to {supported}; use a newer server")]
    NewerFormat {
        /// The format found.
        found: u32,
        /// The newest format this version reads.
        supported: u32,
    },
    /// A snapshot was created by a newer version.
    #[error("the snapshot is of a newer version: it has format {found}, this version reads up to {supported}")]
    NewerSnapshot {
        /// The format found.
        found: u32,
        /// The newest format this version reads.
        supported: u32,
    },
    /// The store does not record write times.
    #[error("the store does not record write times")]
    NoTimes,
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
}

fn of_bytes(limit: usize) -> String {
    if limit == 0 { String::new() } else { format!(" of {limit} bytes") }
}
