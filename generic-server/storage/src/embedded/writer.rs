//! The single writer: a thread that drains the queue, journals the batch with one sync, notifies the sinks, and then
//! replies.

mod commit;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use super::{
    Shared, checkpoint::Checkpoints, journal::Journal, read::changes, request::Request, snapshot::Freeze, trouble::Part,
};
use crate::{
    Error, Revision,
    watchers::{Watcher, Watchers},
};

/// The most writes, and (beyond the first) bytes of keys and values, in one frame of the journal.
const MAX_WRITES: usize = 1024;
pub(crate) const MAX_BYTES: usize = 2 << 20;
/// How often the clock of expiry is looked at: sleeping threads do not count the time that the machine sleeps.
const CLOCK_CHECK: Duration = Duration::from_secs(10);

/// See the module.
pub(crate) struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) journal: Journal,
    pub(crate) checkpoints: Checkpoints,
    watchers: Watchers,
    /// The revision at the last tick of the compaction; the next one compacts to it.
    mark: Revision,
    compact_at: Option<Instant>,
    /// Revisions up to this one are set aside (relaxed mode).
    pub(crate) floor: Revision,
    /// Writes since the last sync must be on disk by then.
    sync_at: Option<Instant>,
    check_size_at: Option<Instant>,
    /// The journal failed, and takes no more until the database has all that was answered.
    renew: bool,
    /// The disk failed: leave it alone until then.
    retry_at: Option<Instant>,
    /// There is no room to give room back with, as was told.
    pub(crate) cramped: bool,
    /// Who waits for the next checkpoint, to read the database as it is then.
    pub(crate) freezing: Vec<Freeze>,
    /// Who waits for the next copy.
    pub(crate) defragmenting: Vec<oneshot::Sender<Result<(), Error>>>,
    /// Why it cannot go on.
    pub(crate) fatal: Option<Error>,
    /// How many writes are worth waiting for, and how long: callers that were answered together come back almost together.
    gather: (usize, Duration),
    stopped: Vec<oneshot::Sender<()>>,
    stopping: bool,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, journal: Journal, checkpoints: Checkpoints, floor: Revision) -> Writer {
        let interval = shared.options.compaction_interval;
        let (mark, check) = (shared.index().revision, shared.options.copy_check);
        Writer {
            mark,
            compact_at: (!interval.is_zero()).then(|| Instant::now() + interval),
            floor,
            shared,
            journal,
            checkpoints,
            watchers: Watchers::default(),
            sync_at: None,
            check_size_at: Some(Instant::now() + check),
            renew: false,
            retry_at: None,
            cramped: false,
            freezing: Vec::new(),
            defragmenting: Vec::new(),
            fatal: None,
            gather: (1, Duration::ZERO),
            stopped: Vec::new(),
            stopping: false,
        }
    }

    /// Brings what the journal held at start into the database. A disk that is full at present keeps nobody from reading.
    pub(crate) fn begin(&mut self) -> Result<(), Error> {
        match self.shared.folder.sync().and_then(|()| self.settle_all()) {
            Err(error @ (Error::NoSpace(_) | Error::Unavailable(_))) => {
                tracing::error!(%error, "nothing can be written until the database has what the journal holds");
                self.shared.troubles.set(Part::Journal, error);
                self.renew = true;
                self.retry_at = Some(Instant::now());
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Works until it is told to stop.
    pub(crate) fn run(mut self) {
        let mut requests = Vec::new();
        while !self.stopping {
            self.shared.queue.wait(self.patience(), self.gather);
            self.shared.queue.take(&mut requests, MAX_WRITES, MAX_BYTES);
            self.turn(&mut requests);
            self.fatal = self.fatal.take().or_else(|| self.checkpoints.fatal());
            if self.fatal.is_some() {
                // The next start reads the journal, which has all that was answered.
                return;
            }
        }
        self.finish(requests);
    }

    /// How long it may sleep when nobody asks for anything.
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
            // Nobody waits any more: nothing to tell. The same below.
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
            Request::Progress => self.watchers.progress(self.shared.delivered()),
            Request::Restore { content, answer } => {
                let result = self.restore(&content);
                let _ = answer.send(result);
            }
            Request::WriteWhole { writes, answer } => {
                let result = self.write_whole(writes);
                let _ = answer.send(result);
            }
            Request::Freeze(freeze) => self.freezing.push(freeze),
            Request::Defragment(answer) => self.defragmenting.push(answer),
            Request::Adopt(copied) => self.adopt(copied),
            // Every turn looks.
            Request::Checked => {}
            Request::Stop(answer) => {
                self.stopping = true;
                self.stopped.push(answer);
            }
            Request::Write(_) | Request::Compact { .. } => unreachable!("done before"),
        }
    }

    /// Starts what is due by time.
    fn tick(&mut self) {
        let now = Instant::now();
        if self.compact_at.is_some_and(|at| at <= now) {
            self.compact_at = Some(now + self.shared.options.compaction_interval);
            // The mark is never in the future.
            let _ = self.compact_mark().map(|mark| self.compact(mark));
        }
        if self.check_size_at.is_some_and(|at| at <= now) {
            self.check_size_at = Some(now + self.shared.options.copy_check);
            self.start_copy_if_wasteful();
        }
        self.check_database();
    }

    /// What history may be forgotten before; `None`: nothing.
    fn compact_mark(&mut self) -> Option<Revision> {
        let history = self.shared.options.history;
        if history.is_zero() {
            return Some(std::mem::replace(&mut self.mark, self.shared.index().revision));
        }
        let since = self.shared.clock.now().saturating_sub(history.as_millis() as u64);
        // An error says that less is kept, or that the disk cannot be read now.
        self.shared.revision_at(since).ok()
    }

    fn compact(&mut self, revision: Revision) -> Result<(), Error> {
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

    /// Opens a watch that has caught up almost: what it still misses is in the log.
    fn watch(&mut self, prefix: String, mut watcher: Watcher) -> Result<(), Error> {
        let delivered = self.shared.delivered();
        if watcher.after < delivered {
            let oldest = self.shared.index().oldest;
            if watcher.after + 1 < oldest {
                return Err(Error::Compacted { oldest });
            }
            let missed = self.shared.reading(|| {
                let view = self.shared.view()?;
                changes(&view, &prefix, watcher.after, usize::MAX, |key| self.shared.key(key))
            })?;
            watcher.feed(&missed.events);
            watcher.after = delivered;
        }
        watcher.progress(delivered);
        self.watchers.add(prefix, watcher);
        Ok(())
    }

    fn finish(mut self, requests: Vec<Request>) {
        self.shared.queue.close();
        let mut requests = requests;
        self.shared.queue.take(&mut requests, usize::MAX, usize::MAX);
        self.turn(&mut requests);
        self.watchers.close(&Error::Closed);
        self.floor = self.floor.min(self.shared.index().revision);
        let renewed = if self.renew { self.renew_journal() } else { Ok(()) };
        if let Err(error) = renewed.and_then(|()| self.settle_last()) {
            tracing::warn!(%error, "the next start has to read the journal");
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
            tracing::error!(%error, "the store has ended");
            self.shared.troubles.set(Part::Store, error.clone());
        }
        // Nobody waits for a writer that is gone, even if a panic ended it.
        self.shared.queue.close();
        let mut requests = Vec::new();
        self.shared.queue.take(&mut requests, usize::MAX, usize::MAX);
        self.watchers.close(&Error::Closed);
        self.checkpoints.end();
        self.shared.release();
        drop(requests);
        // Told last: whoever hears of it may open the folder.
        if ended.is_some() {
            self.shared.ended.send_replace(ended);
        }
    }
}
