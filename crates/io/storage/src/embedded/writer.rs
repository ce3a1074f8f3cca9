//! The single writer: a thread that drains the queue, journals the batch with one sync, and has it delivered.

mod commit;
mod reclaim;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use self::reclaim::Reclaiming;
use super::{
    Shared, checkpoint::Checkpoints, delivery::Deliveries, group::Group, journal::Journal, request::Request,
    snapshot::Freeze, trouble::Part,
};
use crate::{Error, Revision, watchers::Watcher};

/// The limits per batch on writes and (except for the first write) on bytes of keys and values. A batch that is still too
/// large for the journal bypasses it.
const MAX_WRITES: usize = 1024;
pub(crate) const MAX_BYTES: usize = 2 << 20;
/// How often the expiry clock is checked, since thread sleeps do not count system suspend.
const CLOCK_CHECK: Duration = Duration::from_secs(10);
/// The number of compactions per interval. With one, a revision could stay readable for two full intervals, which is
/// when clients stop waiting for it to expire.
const COMPACTIONS: u32 = 2;

/// The writer thread's state; see the module documentation.
pub(crate) struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) journal: Journal,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) deliveries: Deliveries,
    /// The revisions at the compaction ticks of the last interval, oldest first.
    marks: VecDeque<Revision>,
    compact_at: Option<Instant>,
    /// The highest reserved revision (relaxed mode).
    pub(crate) floor: Revision,
    /// The deadline for syncing outstanding writes.
    sync_at: Option<Instant>,
    pub(crate) check_size_at: Option<Instant>,
    /// Whether a checkpoint has met a damaged page since the database was last copied.
    pub(crate) has_damaged_page: bool,
    /// Whether the journal failed. It accepts no writes until all acknowledged ones are in the database.
    renew: bool,
    /// The end of the backoff after a disk failure.
    retry_at: Option<Instant>,
    /// Whether a lack of space for defragmentation has been logged.
    pub(crate) cramped: bool,
    pub(crate) reclaiming: Reclaiming,
    /// Requests to freeze the database at the next checkpoint.
    pub(crate) freezing: Vec<Freeze>,
    /// Callers waiting for the next copy.
    pub(crate) defragmenting: Vec<oneshot::Sender<Result<(), Error>>>,
    /// The error that prevents the writer from continuing.
    pub(crate) fatal: Option<Error>,
    /// The writes to wait for. Callers that were acknowledged together tend to return together.
    group: Group,
    stopped: Vec<oneshot::Sender<()>>,
    stopping: bool,
}

impl Writer {
    pub(crate) fn new(
        shared: Arc<Shared>,
        journal: Journal,
        checkpoints: Checkpoints,
        deliveries: Deliveries,
        floor: Revision,
    ) -> Writer {
        let interval = shared.options.compaction_interval;
        let (mark, check) = (shared.index().revision, shared.options.copy_check);
        Writer {
            marks: VecDeque::from([mark]),
            compact_at: (!interval.is_zero()).then(|| Instant::now() + interval / COMPACTIONS),
            floor,
            shared,
            journal,
            checkpoints,
            deliveries,
            sync_at: None,
            check_size_at: Some(Instant::now() + check),
            has_damaged_page: false,
            renew: false,
            retry_at: None,
            cramped: false,
            reclaiming: Reclaiming::default(),
            freezing: Vec::new(),
            defragmenting: Vec::new(),
            fatal: None,
            group: Group::default(),
            stopped: Vec::new(),
            stopping: false,
        }
    }

    /// Checkpoints the journal's contents at startup. A full disk does not prevent reads.
    pub(crate) fn begin(&mut self) -> Result<(), Error> {
        self.shared.folder.reserve.fill();
        self.keep_free_pages();
        match self.shared.folder.sync().and_then(|()| self.checkpoint_all()) {
            Err(error @ (Error::NoSpace(_) | Error::Unavailable(_))) => {
                tracing::error!(
                    %error,
                    "store is read-only until its journal is checkpointed; check the disk and its free space"
                );
                self.shared.troubles.set(Part::Journal, error);
                self.renew = true;
                self.retry_at = Some(Instant::now());
                Ok(())
            }
            outcome => outcome.inspect(|()| self.journal.trim()),
        }
    }

    /// Runs until stopped.
    pub(crate) fn run(mut self) {
        let mut requests = Vec::new();
        while !self.stopping {
            self.shared.queue.wait(self.patience(), (self.group.size, std::mem::take(&mut self.group.wait)));
            self.shared.queue.take(&mut requests, MAX_WRITES, MAX_BYTES);
            self.turn(&mut requests);
            self.fatal = self.fatal.take().or_else(|| self.checkpoints.fatal());
            if self.fatal.is_some() {
                // The next startup replays the journal, which has every acknowledged write.
                return;
            }
        }
        self.finish(requests);
    }

    /// Returns how long the writer may sleep if no request arrives.
    fn patience(&self) -> Option<Duration> {
        let now = Instant::now();
        let index = self.shared.index();
        let checkpoint = self.checkpoints.next(index.has_garbage());
        let timers = [self.compact_at, self.sync_at, self.check_size_at, self.retry_at, checkpoint];
        let timers = timers.into_iter().flatten().map(|at| at.saturating_duration_since(now));
        let mut expiry = index.next_deadline().map(|deadline| self.shared.clock.until(deadline).min(CLOCK_CHECK));
        if let Some(retry_at) = self.retry_at {
            expiry = expiry.map(|wait| wait.max(retry_at.saturating_duration_since(now)));
        }
        timers.chain(expiry).min()
    }

    fn turn(&mut self, requests: &mut Vec<Request>) {
        let (mut writes, mut compactions, mut rest) = (Vec::with_capacity(requests.len()), Vec::new(), Vec::new());
        for request in requests.drain(..) {
            match request {
                Request::Write(write) => writes.push(write),
                Request::Compact { revision, answer } => compactions.push((self.compact(revision), answer)),
                request => rest.push(request),
            }
        }
        self.tick();
        let outcome = self.write(writes);
        for (result, answer) in compactions {
            // Ignore send errors here and below, since the caller is no longer waiting.
            let _ = answer.send(result.and(outcome.clone()));
        }
        for request in rest {
            self.act(request);
        }
        if !self.freezing.is_empty() {
            self.check_database();
        }
        self.defragment_if_asked();
    }

    fn act(&mut self, request: Request) {
        match request {
            Request::Watch { prefix, watcher, answer } => {
                let result = self.watch(prefix, watcher);
                let _ = answer.send(result);
            }
            Request::Progress => {
                // This waits for a delivery, which moves the revision.
                let mut watchers = self.deliveries.watchers();
                watchers.progress(self.shared.delivered());
            }
            Request::Restore { content, restoring, answer } => {
                let result = self.restore(&content);
                drop(restoring);
                let _ = answer.send(result);
            }
            Request::Add { writes, answer } => {
                let result = self.add(writes);
                let _ = answer.send(result);
            }
            Request::WriteWhole { writes, answer } => {
                let result = self.write_whole(writes);
                let _ = answer.send(result);
            }
            Request::Freeze(freeze) => self.freezing.push(freeze),
            Request::Defragment(answer) => self.defragmenting.push(answer),
            Request::Adopt(copied) => self.adopt(copied),
            // Every turn checks this anyway.
            Request::Checked => {}
            Request::Stop(answer) => {
                self.stopping = true;
                self.stopped.push(answer);
            }
            Request::Write(_) | Request::Compact { .. } => unreachable!("done before"),
        }
    }

    /// Starts any timed work that is due.
    fn tick(&mut self) {
        let now = Instant::now();
        if self.compact_at.is_some_and(|at| at <= now) {
            self.compact_at = Some(now + self.shared.options.compaction_interval / COMPACTIONS);
            // The mark is never in the future.
            let _ = self.compact_mark().map(|mark| self.compact(mark));
        }
        if self.check_size_at.is_some_and(|at| at <= now) {
            self.check_size_at = Some(now + self.shared.options.copy_check);
            self.start_copy_if_wasteful();
        }
        self.check_database();
    }

    /// Returns the revision to compact to, or `None` to keep everything.
    fn compact_mark(&mut self) -> Option<Revision> {
        self.marks.push_back(self.shared.index().revision);
        if self.marks.len() <= COMPACTIONS as usize {
            return None;
        }
        let (mark, history) = (self.marks.pop_front(), self.shared.options.history);
        if history.is_zero() {
            return mark;
        }
        // An error means that less history is retained, or that the disk is currently unreadable.
        self.shared.revision_before(history).ok()
    }

    fn compact(&mut self, revision: Revision) -> Result<(), Error> {
        // The revision that the caches are at must stay readable.
        self.deliveries.wait();
        let mut index = self.shared.index_mut();
        if revision > index.revision {
            return Err(Error::FutureRevision { asked: revision, current: index.revision });
        }
        if revision > index.oldest {
            index.oldest = revision;
            self.checkpoints.expect();
        }
        Ok(())
    }

    /// Registers a watch that has nearly caught up, replaying the rest from the log.
    fn watch(&mut self, prefix: String, mut watcher: Watcher) -> Result<(), Error> {
        let mut watchers = self.deliveries.watchers();
        let delivered = self.shared.delivered();
        if watcher.after < delivered {
            let missed = self.shared.missed(&prefix, watcher.after, (usize::MAX, usize::MAX))?;
            watcher.feed(&missed.events);
            watcher.after = delivered;
        }
        watcher.progress(delivered);
        watchers.add(prefix, watcher);
        Ok(())
    }

    fn finish(mut self, requests: Vec<Request>) {
        self.shared.queue.close();
        let mut requests = requests;
        self.shared.queue.take(&mut requests, usize::MAX, usize::MAX);
        self.turn(&mut requests);
        self.deliveries.watchers().close(&Error::Closed);
        self.floor = self.floor.min(self.shared.index().revision);
        let renewed = if self.renew { self.renew_journal() } else { Ok(()) };
        if let Err(error) = renewed.and_then(|()| self.checkpoint_for_shutdown()) {
            tracing::warn!(%error, "final checkpoint failed; the next start replays the journal");
        }
        self.checkpoints.end();
        self.shared.release();
        for answer in std::mem::take(&mut self.stopped) {
            let _ = answer.send(());
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let panicked = std::thread::panicking().then(|| Error::Unavailable("the writer panicked".into()));
        let ended = self.fatal.take().or(panicked);
        if let Some(error) = &ended {
            tracing::error!(%error, "fatal storage error; check the disk and restart the server");
            self.shared.troubles.set(Part::Store, error.clone());
        }
        // Do not leave callers waiting on a writer that has exited, even by panic.
        self.shared.queue.close();
        let mut requests = Vec::new();
        self.shared.queue.take(&mut requests, usize::MAX, usize::MAX);
        self.deliveries.watchers().close(&Error::Closed);
        self.checkpoints.end();
        self.shared.release();
        drop(requests);
        // Notify last, since a listener may then open the directory.
        if ended.is_some() {
            self.shared.ended.send_replace(ended);
        }
    }
}
