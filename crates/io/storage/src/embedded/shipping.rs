//! Log shipping: reads the revision log for a copy elsewhere. [`roll_forward`](super::roll_forward) applies it.

use std::sync::atomic::Ordering::Relaxed;

use super::{Embedded, read::Values, times::Records};
use crate::{Error, Revision};

/// What one revision did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEntry<'a> {
    /// The revision.
    pub revision: Revision,
    /// The time of its commit, in microseconds since 1970.
    pub time: u64,
    /// The revision that created the key.
    pub create_revision: Revision,
    /// The time to live in milliseconds, or 0 if the key does not expire.
    pub ttl: u64,
    /// The key.
    pub key: &'a str,
    /// The value as it is stored, or `None` for a delete.
    pub value: Option<&'a [u8]>,
}

impl Embedded {
    /// Passes the committed revisions after `after` to `visit` while that returns `true`. Reads from disk on the
    /// caller's thread, and never delays a write.
    ///
    /// Fails with [`Error::Compacted`], or with [`Error::Corrupt`] at a damaged value.
    pub fn read_log(&self, mut after: Revision, visit: &mut dyn FnMut(LogEntry<'_>) -> bool) -> Result<(), Error> {
        let shared = &self.shared;
        shared.open()?;
        let mut shipped = after;
        shared.reading(|| {
            let ((), newest, view) = shared.consult(|index| index.check_watchable(after))?;
            let (values, mut outcome) = (Values::open(&view)?, Ok(()));
            Records::open(&view)?.each(after + 1, |revision, record| {
                if revision > newest {
                    return false;
                }
                let missing = || Error::Corrupt(format!("table values: the value of revision {revision} is missing"));
                let value = (!record.delete).then(|| values.value(revision)?.ok_or_else(missing));
                let Ok(value) = value.transpose().map_err(|error| outcome = Err(error)) else { return false };
                after = revision;
                let goes_on = visit(LogEntry {
                    revision,
                    time: shared.time(revision, record.written),
                    create_revision: record.create_revision,
                    ttl: record.lifetime.map_or(0, |lifetime| lifetime.ttl.max(1)),
                    key: record.key,
                    value: value.as_deref(),
                });
                // A visitor that stops may not have taken this entry.
                if goes_on {
                    shipped = revision;
                }
                goes_on
            })?;
            shared.room.shipped.store(shipped, Relaxed);
            outcome
        })
    }

    /// Returns the time of the first retained write among these revisions, in microseconds since 1970, if it is known.
    pub fn first_write_time(&self, revisions: std::ops::RangeInclusive<Revision>) -> Result<Option<u64>, Error> {
        let shared = &self.shared;
        // The clock may have been set back since the last write.
        shared.clock.wall();
        shared.reading(|| {
            let (oldest, _, view) = shared.consult(|index| Ok(index.oldest))?;
            let first = Records::open(&view)?.first(oldest.max(*revisions.start()))?;
            let first = first.filter(|(revision, written)| revisions.contains(revision) && *written != 0);
            Ok(first.map(|(revision, written)| shared.time(revision, written)))
        })
    }
}
