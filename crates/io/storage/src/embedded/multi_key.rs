//! Primitives for layers with their own data model: atomic multi-key writes and log reads by revision.
//!
//! Such a layer owns the store exclusively and makes its own decisions, so its writes are unconditional. Each write has
//! its own revision, but a group is atomic: after a crash, all or none of its writes are present.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::{
    Embedded,
    batch::{Batch, Change, Write, Writes},
    blocking, format,
    read::{Values, changes},
    request::Request,
    writer::{MAX_BYTES, Writer},
};
use crate::{Error, Event, Revision};

/// The maximum overhead of a write in a frame, beyond its key and value, in bytes.
const RECORD: usize = 64;

/// Returns the size of the writes in a frame, in bytes.
pub(crate) fn size(writes: &Writes) -> usize {
    writes.iter().map(|(key, value)| RECORD + key.len() + value.as_ref().map_or(0, |(value, _)| value.len())).sum()
}

/// Changes read from the log.
#[derive(Debug, Default)]
pub struct LogPart {
    /// The changes, in order.
    pub events: Vec<Event>,
    /// The last revision examined, or `None` if there are no more.
    pub last: Option<Revision>,
}

impl Embedded {
    /// Atomically writes several keys at consecutive revisions, and returns the first. `None` deletes a key, whether or
    /// not it exists. Key and value sizes are limited only by memory.
    pub async fn write_all(&self, writes: Vec<(Arc<str>, Option<Bytes>)>) -> Result<Revision, Error> {
        let summed = |value: Bytes| {
            let sum = format::value_sum(&value);
            (value, sum)
        };
        let writes: Writes = writes.into_iter().map(|(key, value)| (key, value.map(summed))).collect();
        let Some((key, _)) = writes.first() else { return Ok(self.shared.index().revision + 1) };
        let (answer, answered) = oneshot::channel();
        let request = match size(&writes) <= MAX_BYTES {
            true => Request::Write(Write { key: key.clone(), change: Change::All(writes), answer }),
            false => Request::WriteWhole { writes, answer },
        };
        self.shared.queue.push(request).await?;
        answered.await.unwrap_or_else(|_| Err(Error::Unavailable("the writer thread exited".into())))
    }

    /// Returns the values written at these revisions, with `None` for compacted values and deletes. Reads from disk on
    /// the caller's thread.
    pub fn values(&self, revisions: &[Revision]) -> Result<Vec<Option<Bytes>>, Error> {
        self.shared.open()?;
        self.shared.reading(|| {
            let values = Values::open(&self.shared.view()?)?;
            revisions.iter().map(|revision| values.value(*revision)).collect()
        })
    }

    /// Copies the database to a new file to reclaim unused space, while the store stays online.
    pub async fn defragment(&self) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Defragment(answer)).await?;
        answered.await.unwrap_or(Err(Error::Closed))
    }

    /// Returns the uncompacted changes after a revision, examining up to `most` revisions.
    pub async fn log_after(&self, after: Revision, most: usize) -> Result<LogPart, Error> {
        let shared = self.shared.clone();
        let read = move || {
            shared.open()?;
            let found =
                shared.reading(|| changes(&shared.view()?, "", after, (most, usize::MAX), |key| shared.key(key)))?;
            Ok(LogPart { events: found.events, last: found.last })
        };
        blocking(read).await
    }
}

impl Writer {
    /// Writes a group that is too large for the journal in one database commit.
    pub(crate) fn write_whole(&mut self, writes: Writes) -> Result<Revision, Error> {
        self.usable()?;
        let mut batch = Batch::default();
        let first = {
            let index = self.shared.index();
            batch.plan_all(&index, (index.revision, self.shared.clock.now()), &mut HashMap::new(), writes, None);
            index.revision + 1
        };
        self.shared.stamp(&mut batch);
        self.admit_whole(&batch)?;
        self.bypass_journal(&batch)?;
        let delivery = self.publish(batch);
        self.deliveries.run(delivery);
        Ok(first)
    }
}
