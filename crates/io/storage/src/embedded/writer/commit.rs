//! Commits a batch of writes: plans it, journals it with one sync, publishes it to reads and watches, and replies. Also
//! handles recovery from journal failures.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Writer;
use crate::{
    Error, Revision,
    compressed::is_compressed,
    embedded::{
        batch::{Batch, Planned, Write},
        delivery::{Delivery, Reply},
        index::IndexedKey,
        journal::Journal,
        read::Past,
        trouble::Part,
    },
};

/// The maximum number of keys expired alongside one frame's writes.
const MAX_EXPIRED: usize = 128;
/// The fewest writes that are worth waking the delivery thread.
const WORTH_A_THREAD: usize = 8;
/// The period during which a crash can lose relaxed writes.
const RELAXED: Duration = Duration::from_millis(100);
/// The number of revisions that relaxed mode reserves at a time, so that none is reused after a crash.
const SET_ASIDE: Revision = 1_000_000;
/// The backoff after a disk failure.
const BACKOFF: Duration = Duration::from_millis(100);

impl Writer {
    /// Performs the writes and any other journal work that is due.
    pub(super) fn write(&mut self, mut writes: Vec<Write>) -> Result<(), Error> {
        let taken = Instant::now();
        loop {
            if let Err(error) = self.usable() {
                answer_all(writes.into_iter().map(|write| write.answer), &error);
                return Err(error);
            }
            self.refuse_without_room(&mut writes);
            let later = writes.split_off(self.find_blocks(&writes, taken));
            let outcome = self.write_batch(writes);
            if later.is_empty() {
                return outcome;
            }
            writes = later;
        }
    }

    fn write_batch(&mut self, writes: Vec<Write>) -> Result<(), Error> {
        let now = self.shared.clock.now();
        let (mut batch, expired) = (Batch::default(), self.take_due(now));
        batch.decide(&self.shared.index(), now, &expired, writes);
        self.shared.stamp(&mut batch);
        let begun = Instant::now();
        let is_journaled = Journal::takes(batch.planned.iter().map(|planned| &planned.entry));
        if let Err(error) = if is_journaled { self.log(&batch.planned) } else { self.bypass_journal(&batch) } {
            self.shared.index_mut().put_back(expired, now + BACKOFF.as_millis() as u64);
            let planned = batch.planned.into_iter().filter_map(|planned| planned.answer);
            answer_all(planned.chain(batch.refused.into_iter().map(|refused| refused.answer)), &error);
            return Err(error);
        }
        if !batch.planned.is_empty() {
            let callers = batch.planned.iter().filter(|planned| planned.answer.is_some()).count();
            self.group = self.group.next(callers, self.shared.queue.len(), begun.elapsed());
            if is_journaled {
                self.logged(&batch);
            }
        } else if batch.refused.is_empty() {
            return Ok(());
        }
        let delivery = self.publish(batch);
        if delivery.events.len() >= WORTH_A_THREAD && self.shared.queue.len() > 0 {
            self.deliveries.run_in_background(delivery);
        } else {
            self.deliveries.run(delivery);
        }
        Ok(())
    }

    /// Takes the expired keys.
    fn take_due(&mut self, now: u64) -> Vec<IndexedKey> {
        match self.shared.index().next_deadline() {
            Some(deadline) if deadline <= now => {}
            _ => return Vec::new(),
        }
        self.shared.index_mut().take_expired(now, MAX_EXPIRED)
    }

    /// Appends writes to the journal, and syncs unless that can be deferred.
    fn log(&mut self, planned: &[Planned]) -> Result<(), Error> {
        let mut must_sync = !self.shared.options.relaxed || self.sync_at.is_some_and(|at| at <= Instant::now());
        if let (Some(first), Some(last)) = (planned.first(), planned.last()) {
            if self.shared.options.relaxed && last.revision + SET_ASIDE / 2 > self.floor {
                self.floor = last.revision + SET_ASIDE;
                must_sync = true;
            }
            self.journal.encode(first.revision, self.floor, planned.iter().map(|planned| &planned.entry));
            while !self.journal.make_room(self.shared.applied()).map_err(|error| self.journal_failed(error))? {
                self.wait_for_checkpoint()?;
            }
            self.journal.write(last.revision).map_err(|error| self.journal_failed(error))?;
        }
        if must_sync && self.journal.is_dirty() {
            self.journal.sync().map_err(|error| self.journal_failed(error))?;
        }
        self.sync_at = match (self.journal.is_dirty(), self.sync_at) {
            (true, Some(at)) => Some(at),
            (true, None) => Some(Instant::now() + RELAXED),
            (false, _) => None,
        };
        Ok(())
    }

    /// Writes a batch that is too large for a frame in one database commit.
    pub(crate) fn bypass_journal(&mut self, batch: &Batch) -> Result<(), Error> {
        // Drain the journal first, so that the database has no hole.
        self.checkpoint_all()?;
        self.commit_whole(batch.planned.iter().map(|planned| (planned.revision, planned.entry.clone())).collect())
    }

    /// Handles a journal write with an unknown outcome. It counts as failed, and renewing the journal invalidates
    /// anything it left.
    fn journal_failed(&mut self, error: Error) -> Error {
        tracing::error!(%error, "journal write failed; check the disk and its free space");
        self.renew = true;
        self.sync_at = None;
        self.retry_at = Some(Instant::now() + BACKOFF);
        self.shared.troubles.set(Part::Journal, error.clone());
        error
    }

    /// Checks that writes can be accepted. After a journal failure, resumes in the other segment, with backoff.
    pub(crate) fn usable(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if self.retry_at.is_none() && self.shared.engine().is_none() {
            // A checkpoint reopens the database.
            self.retry_at = Some(now + BACKOFF);
        }
        if self.retry_at.is_some_and(|at| at > now) {
            return Err(self.shared.trouble());
        }
        self.retry_at = None;
        if self.renew {
            self.renew_journal().inspect_err(|_| self.retry_at = Some(now + BACKOFF))?;
            self.shared.troubles.clear(Part::Journal);
        }
        Ok(())
    }

    pub(super) fn renew_journal(&mut self) -> Result<(), Error> {
        self.shared.folder.sync()?;
        self.checkpoint_all()?;
        let revision = self.shared.index().revision;
        self.journal.renew(revision, self.floor).map_err(|error| self.journal_failed(error))?;
        self.renew = false;
        Ok(())
    }

    /// Updates the in-memory state after a journal write.
    fn logged(&mut self, batch: &Batch) {
        let mut memtable = self.shared.pending_mut();
        for planned in &batch.planned {
            memtable.insert(planned.revision, planned.entry.clone());
        }
        drop(memtable);
        self.checkpoints.expect();
    }

    /// Makes durable writes visible to reads of the store. Returns what sinks and callers must be told.
    pub(crate) fn publish(&mut self, batch: Batch) -> Delivery {
        let wants_previous = self.deliveries.watchers().want_previous();
        let events = batch.events(wants_previous.then(|| Past::new(&self.shared)));
        let mut index = self.shared.index_mut();
        for planned in &batch.planned {
            index.apply(planned.revision, &planned.entry.record(), planned.entry.key.clone());
            if let Some((value, _)) = &planned.entry.value
                && is_compressed(value)
            {
                index.count_unpacked(&planned.entry.key, planned.revision, value);
            }
        }
        let revision = index.revision;
        drop(index);
        Delivery { events, revision, replies: self.replies(batch) }
    }

    fn replies(&self, batch: Batch) -> Vec<Reply> {
        let accepted = batch.planned.into_iter().filter_map(|planned| Some((planned.answer?, Ok(planned.revision))));
        let mut replies: Vec<Reply> = accepted.collect();
        if batch.refused.is_empty() {
            return replies;
        }
        let mut past = Past::new(&self.shared);
        for refused in batch.refused {
            let current =
                refused.current.map(|found| past.read(|values| values.key_value(found.clone()).map(Box::new)));
            let error = current.transpose().map_or_else(|error| error, |current| Error::Conflict { current });
            replies.push((refused.answer, Err(error)));
        }
        replies
    }
}

fn answer_all(answers: impl Iterator<Item = oneshot::Sender<Result<Revision, Error>>>, error: &Error) {
    for answer in answers {
        let _ = answer.send(Err(error.clone()));
    }
}
