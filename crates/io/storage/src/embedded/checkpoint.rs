//! Checkpoints: applies journaled writes to the database in bulk, on a dedicated thread.
//!
//! One durable commit stores the pending entries and drops compacted ones. Writes continue meanwhile, and block only
//! when both journal segments are full of data not yet in the database.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, mpsc},
    thread::{Builder, JoinHandle},
    time::{Duration, Instant},
};

use redb::{Database, Durability, Table};

use super::{
    Shared,
    data_dir::{DATABASE, in_table, read_state},
    defragment::Copied,
    disk::{failed, panic_text, sound},
    disk_space,
    format::{LOG, STATE, STATE_APPLIED, STATE_FLOOR, STATE_OLDEST, SUM, VALUES, encode_value},
    journal::SEGMENT,
    memtable::Entries,
    placement::skipping,
    request::Request,
    snapshot::Freeze,
    trouble::Part,
    writer::Writer,
};
use crate::{Error, Revision};

/// The number of journal bytes that forces a checkpoint, so that one segment reaches the database before the other
/// fills up.
const DUE_BYTES: usize = SEGMENT / 2;
/// The maximum number of old records dropped at once, and per acquisition of the index lock.
const MAX_DROPPED: usize = 8192;
const DROPPED_AT_ONCE: usize = 256;
/// The number that a commit's overhead has room for.
const ALWAYS_DROPPED: usize = 32;
/// The backoff after a database failure.
const BACKOFF: Duration = Duration::from_millis(100);
/// The number of consecutive panics after which the store stops, since it cannot recover by itself.
const MAX_PANICS: u32 = 5;
/// The maximum number of attempts for a commit with an unknown outcome.
const MAX_ATTEMPTS: u32 = 50;

/// The changes to commit to the database.
pub(crate) struct Checkpoint {
    pub(crate) entries: Entries,
    /// Revisions to be dropped.
    pub(crate) dropped: Vec<Revision>,
    /// The revision up to which the database is complete afterward.
    pub(crate) upto: Revision,
    pub(crate) oldest: Revision,
    pub(crate) floor: Revision,
}

impl Checkpoint {
    /// Commits the checkpoint durably. Returns the bytes of records and values dropped. Idempotent.
    ///
    /// `skips` has the number of [holes](super::placement) to pass over for each of the first entries.
    pub(crate) fn store(&self, database: &Database, skips: &[usize]) -> Result<u64, Error> {
        let mut write = database.begin_write().map_err(failed)?;
        // This avoids a full file scan when opening the store after a crash.
        write.set_quick_repair(true);
        write.set_durability(Durability::Immediate).map_err(failed)?;
        let mut freed = 0;
        {
            // The values come first, since the other tables' pages could split the blocks that are planned for them.
            let mut values = write.open_table(VALUES).map_err(failed)?;
            for (n, (revision, entry)) in self.entries.iter().enumerate() {
                if let Some((value, sum)) = &entry.value {
                    let holes = skips.get(n).copied().unwrap_or(0);
                    skipping(&write, holes, value.len(), || insert_value(&mut values, *revision, value, *sum))?;
                }
            }
            let mut state = write.open_table(STATE).map_err(failed)?;
            let numbers = [(STATE_APPLIED, self.upto), (STATE_OLDEST, self.oldest), (STATE_FLOOR, self.floor)];
            for (name, value) in numbers {
                state.insert(name, value).map_err(|error| in_table("state", error))?;
            }
            let mut log = write.open_table(LOG).map_err(failed)?;
            let mut bytes = Vec::with_capacity(256);
            for (revision, entry) in &self.entries {
                entry.record().encode(*revision, &mut bytes);
                log.insert(revision, &*bytes).map_err(|error| in_table("log", error))?;
            }
            for revision in &self.dropped {
                if let Some(record) = log.remove(revision).map_err(|error| in_table("log", error))? {
                    freed += record.value().len() as u64;
                }
                if let Some(value) = values.remove(revision).map_err(|error| in_table("values", error))? {
                    freed += value.value().len() as u64;
                }
            }
        }
        write.commit().map_err(failed)?;
        Ok(freed)
    }

    /// Commits the checkpoint to the open database and drops it from memory. Reopens the database after a failure,
    /// since it would otherwise reject further writes.
    fn commit_and_release(self, shared: &Shared) -> Result<u64, Error> {
        // The journal is overwritten once checkpointed, so this file must still be the database after a power loss.
        shared.folder.sync()?;
        if shared.engine().is_none() {
            shared.reopen()?;
        }
        let added: u64 = self.entries.values().map(|entry| disk_space::footprint(&entry.record())).sum();
        let rewritten = self.dropped.len() as u64 * disk_space::DROP;
        let stored = match shared.engine().as_ref() {
            Some(database) => sound(DATABASE, || self.store(database, &shared.plan_skips(database, &self.entries)?)),
            None => Err(shared.trouble()),
        };
        match stored {
            Ok(freed) => {
                shared.folder.reserve.fill();
                shared.room.pages.committed(added, 2 * freed + rewritten / 4);
                // Free these outside the lock.
                let entries = shared.pending_mut().end_checkpoint();
                shared.set_applied(self.upto);
                drop((entries, self.entries));
                Ok(freed)
            }
            Err(error) => {
                tracing::error!(%error, "checkpoint failed, reopening the database; check the disk and its free space");
                // This reports its own failures.
                let _ = shared.reopen();
                Err(error)
            }
        }
    }
}

fn insert_value(
    values: &mut Table<'_, u64, &'static [u8]>,
    revision: Revision,
    value: &[u8],
    sum: u32,
) -> Result<(), Error> {
    let told = |error| in_table("values", error);
    let mut room = values.insert_reserve(revision, value.len() + SUM).map_err(told)?;
    encode_value(revision, value, sum, room.as_mut());
    Ok(())
}

enum Task {
    /// Commits the checkpoint, then notifies those waiting for a frozen view of the database.
    Settle(Checkpoint, Vec<Freeze>),
    Adopt(Copied),
}

enum Done {
    Settled(Result<u64, Error>),
    Adopted(Result<(), Error>),
    Panicked(Error),
}

impl Task {
    fn act(self, shared: &Shared) -> Done {
        match self {
            Task::Settle(checkpoint, freezes) => {
                let upto = checkpoint.upto;
                let settled = checkpoint.commit_and_release(shared);
                for freeze in freezes {
                    match &settled {
                        Ok(_) => freeze.act(shared, upto),
                        Err(error) => freeze.refuse(error.clone()),
                    }
                }
                Done::Settled(settled)
            }
            Task::Adopt(copied) => Done::Adopted(copied.adopt(shared)),
        }
    }

    /// Runs the task. Reopens the database after a panic, since its state is unknown.
    fn act_safely(self, shared: &Shared) -> Done {
        catch_unwind(AssertUnwindSafe(|| self.act(shared))).unwrap_or_else(|panic| {
            let why = panic_text(&*panic).unwrap_or("unknown cause");
            let error = Error::Unavailable(format!("the checkpoint thread panicked: {why}"));
            tracing::error!(%error, "checkpoint panicked, reopening the database; please report this bug");
            // This reports its own failures and is retried before the next checkpoint.
            let _ = sound(DATABASE, || shared.reopen());
            Done::Panicked(error)
        })
    }
}

/// The writer's handle to the checkpoint thread.
pub(crate) struct Checkpoints {
    tasks: Option<mpsc::Sender<Task>>,
    done: mpsc::Receiver<Done>,
    thread: Option<JoinHandle<()>>,
    busy: bool,
    /// The delay from a write to its checkpoint, and when the next one is due.
    after: Duration,
    due_at: Option<Instant>,
    /// The end of the backoff after a database failure.
    retry_at: Option<Instant>,
    /// Records dropped from memory but not from the database, and whether the current task drops them.
    unswept: Vec<Revision>,
    sweeping: bool,
    /// Whether a copy is in progress. Nothing may be dropped meanwhile, or the copy would keep it.
    copying: bool,
    /// A finished copy.
    copied: Option<Copied>,
    /// The number of consecutive tasks that panicked.
    panics: u32,
}

impl Checkpoints {
    /// Starts the thread.
    pub(crate) fn start(shared: &Arc<Shared>) -> Result<Checkpoints, Error> {
        let ((tasks, taken), (tell, done)) = (mpsc::channel::<Task>(), mpsc::channel());
        let (shared, after) = (shared.clone(), shared.options.checkpoint_after);
        let work = move || {
            for task in taken {
                // The writer may have exited, leaving no receiver.
                let _ = tell.send(task.act_safely(&shared));
                let _ = shared.queue.push_now(Request::Checked);
            }
        };
        let thread = server_local::spawn(Builder::new().name("storage-settle".into()), work);
        let thread =
            thread.map_err(|error| Error::Unavailable(format!("cannot start the checkpoint thread: {error}")))?;
        Ok(Checkpoints {
            tasks: Some(tasks),
            done,
            thread: Some(thread),
            busy: false,
            after,
            due_at: None,
            retry_at: None,
            unswept: Vec::new(),
            sweeping: false,
            copying: false,
            copied: None,
            panics: 0,
        })
    }

    /// Marks a copy as in progress.
    pub(crate) fn copy_begins(&mut self) {
        self.copying = true;
    }

    /// Records the end of a copy. A successful one is adopted next.
    pub(crate) fn copy_ended(&mut self, copied: Option<Copied>) {
        self.copying = copied.is_some();
        self.copied = copied;
    }

    /// Schedules a checkpoint after a write.
    pub(crate) fn expect(&mut self) {
        if self.due_at.is_none() {
            self.due_at = Some(Instant::now() + self.after);
        }
    }

    /// Stops the thread once it finishes its current task.
    pub(crate) fn end(&mut self) {
        drop(self.tasks.take());
        if let Some(thread) = self.thread.take() {
            // Any panic has already been reported.
            let _ = thread.join();
        }
    }

    fn give(&mut self, task: Task) {
        self.busy = self.tasks.as_ref().is_some_and(|tasks| tasks.send(task).is_ok());
    }

    fn take(&mut self, done: Done) -> Result<u64, Error> {
        self.busy = false;
        if !matches!(done, Done::Settled(_)) {
            // If the task was adopting a copy, the next copy starts from scratch.
            self.copying = self.copied.is_some();
        }
        self.panics = if let Done::Panicked(_) = done { self.panics + 1 } else { 0 };
        let taken = match done {
            Done::Settled(settled) => settled.inspect(|_| {
                if self.sweeping {
                    self.unswept.clear();
                }
            }),
            Done::Adopted(adopted) => adopted.map(|()| 0),
            Done::Panicked(error) => Err(error),
        };
        self.retry_at = taken.is_err().then(|| Instant::now() + BACKOFF);
        if self.retry_at.is_some() {
            self.due_at = self.retry_at;
        }
        taken
    }

    /// Returns the fatal error, if the store cannot continue.
    pub(crate) fn fatal(&self) -> Option<Error> {
        (self.panics >= MAX_PANICS).then(|| Error::Unavailable("the database panicked repeatedly".into()))
    }

    /// Returns whether a task is in progress.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy
    }

    /// Returns whether neither a task nor a copy is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        !self.busy && !self.copying
    }

    /// Returns when work is next due. `garbage` is whether memory has records to drop.
    pub(crate) fn next(&self, garbage: bool) -> Option<Instant> {
        if self.busy {
            return None;
        }
        let sweep = (garbage || !self.unswept.is_empty()) && !self.copying;
        let now = (self.copied.is_some() || sweep).then(Instant::now);
        // Retry a failure only after the backoff.
        now.or(self.due_at).map(|due| self.retry_at.map_or(due, |retry| due.max(retry)))
    }
}

impl Writer {
    /// Starts any database task that is due, and handles the result of the last one.
    pub(crate) fn check_database(&mut self) {
        if let Ok(done) = self.checkpoints.done.try_recv() {
            // A failure is reported through the store's health and retried.
            let _ = self.note(done);
        }
        let garbage = self.shared.index().has_garbage();
        let due = self.checkpoints.next(garbage).is_some_and(|at| at <= Instant::now());
        let full =
            !self.checkpoints.busy && self.checkpoints.retry_at.is_none() && self.journal.written_bytes() >= DUE_BYTES;
        if self.checkpoints.retry_at.is_some() {
            self.freezing.drain(..).for_each(|freeze| freeze.refuse(self.shared.trouble()));
        }
        let asked = !self.checkpoints.busy && !self.freezing.is_empty();
        if due || full || asked {
            match self.checkpoints.copied.take() {
                Some(copied) => self.checkpoints.give(Task::Adopt(copied)),
                None => self.start_checkpoint(),
            }
        }
    }

    /// Checkpoints all acknowledged writes and waits for completion.
    pub(crate) fn checkpoint_all(&mut self) -> Result<(), Error> {
        while self.checkpoints.busy || self.shared.applied() < self.shared.index().revision {
            self.wait_for_checkpoint()?;
        }
        Ok(())
    }

    /// Like [`Self::checkpoint_all`], but also leaves no work for the next startup.
    pub(crate) fn checkpoint_for_shutdown(&mut self) -> Result<(), Error> {
        self.checkpoint_all()?;
        if self.checkpoints.due_at.is_some() || !self.checkpoints.unswept.is_empty() || self.shared.options.relaxed {
            self.wait_for_checkpoint()?;
        }
        Ok(())
    }

    /// Waits for one checkpoint. Fails instead during the backoff after a failure.
    pub(crate) fn wait_for_checkpoint(&mut self) -> Result<(), Error> {
        if !self.checkpoints.busy {
            if self.checkpoints.retry_at.is_some_and(|at| at > Instant::now()) {
                return Err(self.shared.trouble());
            }
            self.start_checkpoint();
        }
        let ended = || Error::Unavailable("the checkpoint thread exited".into());
        let done = self.checkpoints.done.recv().map_err(|_| ended())?;
        self.note(done)
    }

    /// Atomically commits entries that bypass the journal, once all earlier ones are in the database.
    ///
    /// A commit with an unknown outcome is retried until the outcome is known. Failing that, the store stops, since
    /// either response could be wrong.
    pub(crate) fn commit_whole(&mut self, entries: Entries) -> Result<(), Error> {
        let upto = entries.get_max().map_or(0, |(last, _)| *last);
        let oldest = self.shared.index().oldest;
        self.floor = self.floor.max(upto);
        for _ in 0..MAX_ATTEMPTS {
            self.checkpoints.sweeping = false;
            let (entries, floor) = (entries.clone(), self.floor);
            let checkpoint = Checkpoint { entries, dropped: Vec::new(), upto, oldest, floor };
            self.checkpoints.give(Task::Settle(checkpoint, Vec::new()));
            let Err(error) = self.wait_for_checkpoint() else {
                self.journal.acknowledge(upto);
                return Ok(());
            };
            let applied = self.shared.begin_read().and_then(|read| Ok(read_state(&read)?.applied));
            if applied.is_ok_and(|applied| applied < upto) {
                return Err(error);
            }
            std::thread::sleep(BACKOFF);
        }
        let error = Error::Unavailable("the outcome of a large write is unknown; restart the server".into());
        self.fatal = Some(error.clone());
        Err(error)
    }

    fn note(&mut self, done: Done) -> Result<(), Error> {
        let settled = matches!(done, Done::Settled(_));
        let taken = self.checkpoints.take(done);
        if !settled {
            self.has_damaged_page = false;
            self.defragmented(&taken.clone().map(drop));
        } else if matches!(taken, Err(Error::Corrupt(_))) && !std::mem::replace(&mut self.has_damaged_page, true) {
            // The engine cannot change a damaged page, but a copy leaves it behind.
            self.check_size_at = Some(Instant::now());
        }
        match &taken {
            Ok(freed) => {
                let mut index = self.shared.index_mut();
                index.stored = index.stored.saturating_sub(*freed);
                self.reclaiming.dropped(*freed, index.stored);
                drop(index);
                self.shared.troubles.clear(Part::Database);
            }
            Err(error) => self.shared.troubles.set(Part::Database, error.clone()),
        }
        if let Err(Error::NoSpace(_)) = taken {
            self.trim_after_failure();
        } else {
            self.tend_free_pages();
        }
        taken.map(drop)
    }

    fn start_checkpoint(&mut self) {
        if !self.freezing.is_empty() {
            // A snapshot is never ahead of the revision that the store reports.
            self.deliveries.wait();
        }
        let entries = self.shared.pending_mut().begin_checkpoint();
        let revision = self.shared.index().revision;
        let upto = entries.get_max().map_or(revision, |(last, _)| *last);
        if self.checkpoints.unswept.is_empty() && !self.checkpoints.copying {
            // Dropping needs space before it frees any.
            let affordable = disk_space::available(&self.shared) / (2 * disk_space::DROP);
            let most = affordable.clamp(ALWAYS_DROPPED as u64, MAX_DROPPED as u64) as usize;
            while self.checkpoints.unswept.len() < most {
                let left = most - self.checkpoints.unswept.len();
                let dropped = self.shared.index_mut().drop_garbage(left.min(DROPPED_AT_ONCE), upto);
                if dropped.is_empty() {
                    break;
                }
                self.checkpoints.unswept.extend(dropped);
            }
        }
        self.checkpoints.sweeping = !self.checkpoints.copying;
        let dropped = if self.checkpoints.sweeping { self.checkpoints.unswept.clone() } else { Vec::new() };
        let oldest = self.shared.index().oldest;
        self.checkpoints.due_at = None;
        self.journal.forget_written();
        let checkpoint = Checkpoint { entries, dropped, upto, oldest, floor: self.floor };
        self.checkpoints.give(Task::Settle(checkpoint, std::mem::take(&mut self.freezing)));
    }
}
