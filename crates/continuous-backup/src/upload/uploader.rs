//! Decides when to upload a segment and when to take a base.
//!
//! A base may take longer than the backup may lag. So it has its own thread, and until it has been read back, new writes
//! go to both the old chain and the new one.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        mpsc::{Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use generic_server::transport::{Hold, Usage};

use super::{base, chain::OpenChain, generation::Generation};
use crate::{names::ChainId, retention};

/// The longest pause after a base could not be taken.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The time between two attempts during a shutdown.
const STOP_INTERVAL: Duration = Duration::from_millis(200);
/// How often an idle server notes on its own disk that it still is. The next base's history covers the rest.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// Verifying a base decodes the most deeply nested objects.
const STACK: usize = 64 << 20;

pub(super) enum Event {
    Ready,
    BaseTaken(Box<OpenChain>),
    BaseUploaded(Result<()>),
    /// The store gets no more writes.
    Stop,
}

/// The state of the next chain's base.
enum Next {
    NotBefore(Instant),
    Taking,
    Uploading(Box<OpenChain>),
}

pub(super) struct Uploader {
    generation: Arc<Generation>,
    events: Sender<Event>,
    /// The newest chain whose base has been read back.
    current: Option<OpenChain>,
    next: Next,
    chains: u32,
    interval: Duration,
    backoff: Duration,
    usage: Usage,
    /// Delays `--idle-exit` while the destination lacks writes.
    hold: Option<Hold>,
}

impl Uploader {
    pub(super) fn new(generation: Generation, events: Sender<Event>, usage: Usage) -> Self {
        let (interval, next, hold) =
            (generation.backup.settings.interval, Next::NotBefore(Instant::now()), usage.hold());
        let generation = Arc::new(generation);
        Uploader { generation, events, current: None, next, chains: 0, interval, backoff: interval, usage, hold }
    }

    /// Runs until every write before [`Event::Stop`] is uploaded, or the server has stopped waiting for that.
    pub(super) fn run(mut self, events: &Receiver<Event>) {
        let (mut event, mut is_stopping) = (events.recv().ok(), false);
        while !self.generation.canceled.is_cancelled() {
            let started = Instant::now();
            let working = self.usage.hold();
            match event {
                Some(Event::BaseTaken(chain)) => self.next = Next::Uploading(chain),
                Some(Event::BaseUploaded(outcome)) => self.switch(outcome),
                Some(Event::Stop) => {
                    (is_stopping, self.interval) = (true, self.interval.min(STOP_INTERVAL));
                    if let Next::NotBefore(time) = &mut self.next {
                        *time = started;
                    }
                }
                Some(Event::Ready) | None => {}
            }
            let has_more = self.extend();
            let complete = self.current.as_ref().filter(|chain| chain.complete >= started && chain.ended.is_none());
            if let Some(chain) = complete {
                self.generation.note(chain.position(), if is_stopping { Duration::ZERO } else { NOTE_INTERVAL });
                if is_stopping {
                    return;
                }
            }
            self.hold = complete.is_none().then(|| self.usage.hold()).flatten();
            self.begin_base_if_due();
            drop(working);
            let pause = if has_more { Duration::ZERO } else { self.interval.saturating_sub(started.elapsed()) };
            event = events.recv_timeout(pause).ok();
        }
    }

    /// Adds a segment to each open chain, and returns whether more writes are waiting.
    fn extend(&mut self) -> bool {
        let generation = &*self.generation;
        let reported = |outcome: Result<bool>| outcome.inspect_err(|error| generation.report(error)).unwrap_or(false);
        let mut has_more = false;
        if let Some(chain) = &mut self.current {
            has_more |= reported(chain.extend(generation).and_then(|more| chain.audit(generation).map(|()| more)));
            generation.metrics.set_complete(chain.complete);
        }
        // Most bases are there within an interval, and so leave no segments without a base if the machine is lost.
        if let Next::Uploading(chain) = &mut self.next
            && chain.complete.elapsed() >= self.interval
        {
            has_more |= reported(chain.extend(generation));
        }
        has_more
    }

    fn begin_base_if_due(&mut self) {
        let retention = self.generation.backup.settings.retention;
        let reason = self.current.as_ref().map_or(Some("the server started"), |it| it.needs_successor(retention));
        let Some(reason) = reason.filter(|_| matches!(self.next, Next::NotBefore(at) if at <= Instant::now())) else {
            return;
        };
        (self.next, self.chains) = (Next::Taking, self.chains + 1);
        let (generation, events, hold) = (self.generation.clone(), self.events.clone(), self.usage.hold());
        let id = ChainId { generation: generation.id, number: self.chains };
        let work = move || {
            let (_hold, backup) = (hold, &generation.backup);
            let taken = |chain| drop(events.send(Event::BaseTaken(Box::new(chain))));
            let outcome = catch_unwind(AssertUnwindSafe(|| base::upload(&generation, id, &taken)));
            let outcome = outcome.unwrap_or_else(|_| Err(anyhow!("taking a base panicked")));
            let is_uploaded = outcome.is_ok();
            let _ = events.send(Event::BaseUploaded(outcome));
            if is_uploaded {
                tracing::info!(chain = id.directory(), reason, "continuous backup uploaded a base");
                if let Err(error) = retention::apply(&*backup.destination, &backup.recipients, id, retention) {
                    generation.report(&error.context("cannot delete old chains"));
                }
            }
        };
        if let Err(error) =
            server_local::spawn(thread::Builder::new().name("backup-base".into()).stack_size(STACK), work)
        {
            self.switch(Err(error.into()));
        }
    }

    /// Makes the next chain the current one, if its base has arrived.
    fn switch(&mut self, outcome: Result<()>) {
        self.backoff = if outcome.is_ok() { self.interval } else { (self.backoff * 2).min(MAX_BACKOFF) };
        let next = std::mem::replace(&mut self.next, Next::NotBefore(Instant::now() + self.backoff));
        let closed = outcome.and_then(|()| {
            let Next::Uploading(chain) = next else { return Ok(()) };
            let old = self.current.take();
            let new = self.current.insert(*chain);
            old.map_or(Ok(()), |old| old.close(&self.generation, new))
        });
        closed.unwrap_or_else(|error| self.generation.report(&error));
    }
}
