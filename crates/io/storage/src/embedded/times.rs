//! Maps times to revisions and computes the differences between two revisions.
//!
//! Each record has a timestamp. Times increase with revisions, once [`super::skew`] and [`super::clock`] have
//! corrected them. Every record since the oldest readable revision is retained, so a binary search of the log finds the
//! state at a given time. None of this is kept in memory.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use redb::ReadableTable as _;

use super::{
    Embedded, Shared,
    batch::Batch,
    blocking,
    clock::{micros, written_micros},
    data_dir::in_table,
    disk::{failed, sound},
    format::{LOG, Record},
    read::View,
};
use crate::{Error, Revision};

/// A key that differs between two revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The key.
    pub key: Arc<str>,
    /// The revision of the key's last write, up to the later state.
    pub revision: Revision,
    /// The time of that write, or `None` if unknown.
    pub written: Option<SystemTime>,
    /// The revision of its value in the earlier state, if it had one.
    pub before: Option<Revision>,
    /// The revision of its value in the later state, if it has one.
    pub after: Option<Revision>,
}

/// One page of differences.
#[derive(Debug, Default)]
pub struct Differences {
    /// The differing keys, ordered by last write.
    pub keys: Vec<Difference>,
    /// The revision to continue from, or `None` at the end.
    pub next: Option<Revision>,
}

fn time_of(written: u64) -> Option<SystemTime> {
    (written != 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_micros(written))
}

/// The records of a view, by revision: those in the database, and then those in memory.
pub(super) struct Records<'a> {
    view: &'a View,
    log: redb::ReadOnlyTable<u64, &'static [u8]>,
}

impl<'a> Records<'a> {
    pub(super) fn open(view: &'a View) -> Result<Records<'a>, Error> {
        Ok(Records { view, log: view.read.open_table(LOG).map_err(failed)? })
    }

    /// Calls `each` with the records starting at a revision, until it signals to stop.
    pub(super) fn each(
        &self,
        from: Revision,
        mut each: impl FnMut(Revision, &Record<'_>) -> bool,
    ) -> Result<(), Error> {
        let mut next = from;
        let enough = sound("table log", || {
            for entry in self.log.range(from..).map_err(|error| in_table("log", error))? {
                let (revision, bytes) = entry.map_err(|error| in_table("log", error))?;
                next = revision.value() + 1;
                if !each(revision.value(), &Record::decode(revision.value(), bytes.value())?) {
                    return Ok(true);
                }
            }
            Ok(false)
        })?;
        if !enough {
            for (revision, entry) in self.view.memtable.after(next.saturating_sub(1)) {
                if !each(revision, &entry.record()) {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns the revision and write time of the first record at or after a revision.
    pub(super) fn first(&self, from: Revision) -> Result<Option<(Revision, u64)>, Error> {
        let mut found = None;
        self.each(from, |revision, record| {
            found = Some((revision, record.written));
            false
        })?;
        Ok(found)
    }
}

impl Shared {
    /// Gives planned writes their time. All of them must have arrived, and none be acknowledged.
    pub(crate) fn stamp(&self, batch: &mut Batch) {
        let Some(first) = batch.planned.first() else { return };
        let written = self.clock.stamp(first.revision - 1);
        batch.planned.iter_mut().for_each(|planned| planned.entry.written = written);
    }

    /// Returns the time of a revision whose record says `written`, in microseconds.
    pub(super) fn time(&self, revision: Revision, written: u64) -> u64 {
        self.clock.limit(revision, self.corrections.time(revision, written_micros(written)))
    }

    /// Returns the revision that was current at a time. Fails with [`Error::Compacted`] unless that state is known to
    /// be retained.
    pub(crate) fn revision_at(&self, time: SystemTime) -> Result<Revision, Error> {
        // The clock may have been set back since the last write.
        self.clock.wall();
        self.revision_at_micros(micros(time))
    }

    /// Like [`Shared::revision_at`], for a time that long ago.
    pub(crate) fn revision_before(&self, age: Duration) -> Result<Revision, Error> {
        self.revision_at_micros(self.clock.wall().saturating_sub(age.as_micros().try_into().unwrap_or(u64::MAX)))
    }

    fn revision_at_micros(&self, time: u64) -> Result<Revision, Error> {
        self.reading(|| {
            let ((oldest, newest), _, view) = self.consult(|index| Ok((index.oldest, index.revision)))?;
            let records = Records::open(&view)?;
            // Records before `low` were written by that time, and those from `high` onward after it.
            let (mut low, mut high, mut last) = (oldest, newest + 1, None);
            while low < high {
                let middle = low + (high - low) / 2;
                let first = records.first(middle)?;
                let first = first.map(|(revision, written)| (revision, self.time(revision, written)));
                match first.filter(|(revision, written)| *revision <= newest && *written <= time) {
                    Some((revision, written)) => (low, last) = (revision + 1, Some(written)),
                    None => high = middle,
                }
            }
            match last {
                Some(written) if written != 0 => Ok(low - 1),
                _ => Err(Error::Compacted { oldest }),
            }
        })
    }

    /// Implements [`Store::end_of_commit`](crate::Store::end_of_commit). The records of one commit have the same time.
    pub(super) fn end_of_commit(&self, revision: Revision) -> Result<Revision, Error> {
        self.reading(|| {
            let ((), newest, view) = self.consult(|_| Ok(()))?;
            let records = Records::open(&view)?;
            let Some((mut last, written)) = records.first(revision)? else { return Ok(newest.max(revision)) };
            if written == 0 {
                return Ok(last);
            }

            // Most commits have one record and a restore may have millions, so the steps grow.
            let mut step = 1;
            loop {
                match records.first(last + step)? {
                    Some((found, time)) if time == written => {
                        last = found;
                        step *= 2;
                    }
                    _ if step > 1 => step /= 2,
                    // The commit may have gone on with records that have been compacted.
                    Some((next, _)) => return Ok(next - 1),
                    None => return Ok(newest.max(last)),
                }
            }
        })
    }

    fn differences(&self, prefix: &str, from: Revision, next: Revision, to: Revision) -> Result<Differences, Error> {
        self.reading(|| {
            let ((), _, view) = self.consult(|index| {
                index.check_readable(from)?;
                index.check_readable(to)
            })?;
            let (mut found, mut seen) = (Differences::default(), 0);
            Records::open(&view)?.each(next.max(from + 1), |revision, record| {
                if revision > to {
                    return false;
                }
                if seen == MAX_RECORDS {
                    found.next = Some(revision);
                    return false;
                }
                seen += 1;
                found.keys.extend(self.difference(prefix, (from, to), revision, record));
                true
            })?;
            // A concurrent compaction may have dropped requested records.
            self.index().check_readable(from)?;
            Ok(found)
        })
    }

    /// Returns the difference that a record represents between two revisions, if it is its key's last.
    fn difference(
        &self,
        prefix: &str,
        (from, to): (Revision, Revision),
        revision: Revision,
        record: &Record<'_>,
    ) -> Option<Difference> {
        if !record.key.starts_with(prefix) {
            return None;
        }
        let index = self.index();
        if index.last_write(record.key, to) != Some(revision) {
            return None;
        }
        let before = index.at(record.key, from).map(|found| found.revision);
        let key = index.key(record.key)?;
        drop(index);
        let after = (!record.delete).then_some(revision);
        // A key that was created and deleted in between is not a difference.
        (before.is_some() || after.is_some()).then(|| Difference {
            key,
            revision,
            written: time_of(self.time(revision, record.written)),
            before,
            after,
        })
    }
}

/// The maximum number of records examined at a time.
const MAX_RECORDS: usize = 500;

impl Embedded {
    /// Returns a batch of the keys with `prefix` that differ between two revisions, starting with the write at revision
    /// `next`, and where to continue.
    ///
    /// Fails with [`Error::Compacted`] if the earlier state is not, or no longer, retained, or with
    /// [`Error::FutureRevision`].
    #[boxed::future]
    pub async fn differences(
        &self,
        prefix: String,
        (from, to): (Revision, Revision),
        next: Revision,
    ) -> Result<Differences, Error> {
        let shared = self.shared.clone();
        blocking(move || {
            shared.open()?;
            shared.differences(&prefix, from, next, to)
        })
        .await
    }
}
