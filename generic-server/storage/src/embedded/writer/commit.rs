//! Commits a batch of writes: plans it, journals it with one sync, publishes it to reads and watches, and replies. Also
//! handles recovery from journal failures.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Writer;
use crate::{
    Error, Revision,
    embedded::{
        batch::{Batch, Planned, Write},
        disk_space,
        index::IndexedKey,
        read::Past,
        request::put_size,
        trouble::Part,
    },
};

/// The most keys expired beside the writes of one frame.
const MAX_EXPIRED: usize = 128;
/// How long relaxed writes may be lost by a crash.
const RELAXED: Duration = Duration::from_millis(100);
/// How many revisions the relaxed mode sets aside at once, so that a crash makes it use none twice.
const SET_ASIDE: Revision = 1_000_000;
/// The longest that the first of a batch waits for the others; and which part of the time that writing takes.
const GATHER: Duration = Duration::from_micros(300);
const GATHER_PART: u32 = 8;
/// How long to leave a failed disk alone.
const BACKOFF: Duration = Duration::from_millis(100);

impl Writer {
    /// Does the writes, and what else is due in the journal.
    pub(super) fn write(&mut self, mut writes: Vec<Write>) -> Result<(), Error> {
        if let Err(error) = self.usable() {
            answer_all(writes.into_iter().map(|write| write.answer), &error);
            return Err(error);
        }
        self.refuse_without_room(&mut writes);
        let now = self.shared.clock.now();
        let (mut batch, expired) = (Batch::default(), self.take_due(now));
        batch.decide(&self.shared.index(), now, &expired, writes);
        let begun = Instant::now();
        if let Err(error) = self.log(&batch.planned) {
            self.shared.index_mut().put_back(expired, now + BACKOFF.as_millis() as u64);
            let planned = batch.planned.into_iter().filter_map(|planned| planned.answer);
            answer_all(planned.chain(batch.refused.into_iter().map(|refused| refused.answer)), &error);
            return Err(error);
        }
        if !batch.planned.is_empty() {
            let callers = batch.planned.iter().filter(|planned| planned.answer.is_some()).count();
            self.gather = (callers * 3 / 4, GATHER.min(begun.elapsed() / GATHER_PART));
            self.logged(&batch);
        }
        self.answer(batch);
        Ok(())
    }

    /// What has expired.
    fn take_due(&mut self, now: u64) -> Vec<IndexedKey> {
        match self.shared.index().next_deadline() {
            Some(deadline) if deadline <= now => {}
            _ => return Vec::new(),
        }
        self.shared.index_mut().take_expired(now, MAX_EXPIRED)
    }

    /// Puts writes into the journal, and on the disk unless that may wait.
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

    /// What became of the last write is unknown: it counts as failed, and what it left counts no more once the journal
    /// has been renewed.
    fn journal_failed(&mut self, error: Error) -> Error {
        tracing::error!(%error, "the journal could not be written");
        self.renew = true;
        self.sync_at = None;
        self.retry_at = Some(Instant::now() + BACKOFF);
        self.shared.troubles.set(Part::Journal, error.clone());
        error
    }

    /// Whether writes can be taken. After a failure of the journal: goes on in another part of it, but not too often.
    pub(crate) fn usable(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if self.retry_at.is_none() && self.shared.engine().is_none() {
            // A checkpoint opens it again.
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
        self.settle_all()?;
        let revision = self.shared.index().revision;
        self.journal.renew(revision, self.floor).map_err(|error| self.journal_failed(error))?;
        self.renew = false;
        Ok(())
    }

    fn refuse_without_room(&mut self, writes: &mut Vec<Write>) {
        let bytes: usize = writes.iter().map(|write| write.key.len() + put_size(write)).sum();
        if bytes == 0 {
            return;
        }
        let Err(error) = disk_space::check(&self.shared, bytes as u64) else { return };
        let (puts, others) = std::mem::take(writes).into_iter().partition::<Vec<_>, _>(|write| put_size(write) > 0);
        *writes = others;
        self.shared.troubles.set(Part::Room, error.clone());
        answer_all(puts.into_iter().map(|write| write.answer), &error);
    }

    /// After writing to the journal: memory follows.
    fn logged(&mut self, batch: &Batch) {
        let mut memtable = self.shared.pending_mut();
        for planned in &batch.planned {
            memtable.insert(planned.revision, planned.entry.clone());
        }
        drop(memtable);
        self.checkpoints.expect();
        self.publish(batch);
    }

    /// What was written is seen by reads, then the sinks are fed.
    pub(crate) fn publish(&mut self, batch: &Batch) {
        let events = batch.events(&mut Past::new(&self.shared));
        let mut index = self.shared.index_mut();
        for planned in &batch.planned {
            index.apply(planned.revision, &planned.entry.record(), planned.entry.key.clone());
        }
        let revision = index.revision;
        drop(index);
        self.shared.troubles.clear(Part::Room);
        self.watchers.feed(&events);
        self.shared.deliver(revision);
    }

    fn answer(&self, batch: Batch) {
        for planned in batch.planned {
            if let Some(answer) = planned.answer {
                let _ = answer.send(Ok(planned.revision));
            }
        }
        if batch.refused.is_empty() {
            return;
        }
        let mut past = Past::new(&self.shared);
        for refused in batch.refused {
            let current =
                refused.current.map(|found| past.read(|values| values.key_value(found.clone()).map(Box::new)));
            let error = current.transpose().map_or_else(|error| error, |current| Error::Conflict { current });
            let _ = refused.answer.send(Err(error));
        }
    }
}

fn answer_all(answers: impl Iterator<Item = oneshot::Sender<Result<Revision, Error>>>, error: &Error) {
    for answer in answers {
        let _ = answer.send(Err(error.clone()));
    }
}
