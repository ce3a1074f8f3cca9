//! Decides when to upload a segment, when to take a base, and when to look at the destination.
//!
//! A base or a listing may take longer than the backup may lag, so each has its own thread. Until a base has been read
//! back, new writes go to both the old chain and the new one.

use std::{
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::Ordering::Relaxed,
        mpsc::{Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use generic_server::transport::{Hold, Usage};
use supervisor::Supervisor;

use super::{
    base,
    chain::{End, KEYS_CHANGED, OpenChain, Progress, lost_log},
    generation::Generation,
    survey::{Survey, Verdict},
};
use crate::{comparison, names::ChainId};

/// The longest pause after a base could not be taken.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The time between two attempts during a shutdown.
const STOP_INTERVAL: Duration = Duration::from_millis(200);
/// How often an idle server notes on its own disk that it still is. The store's log covers the rest.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// The number of intervals between two looks at the destination, and that number while uploads fail.
const SURVEY_INTERVALS: u32 = 60;
const FAILING_SURVEY_INTERVALS: u32 = 12;
/// Verifying a base decodes the most deeply nested objects.
const STACK: usize = 64 << 20;
const LOST: &str = "the destination lost objects";
const PANICKED: &str = "a thread of the backup panicked";

pub(super) enum Event {
    Ready,
    BaseTaken(Box<OpenChain>),
    BaseUploaded(Result<()>),
    Compared(Verdict),
    Surveyed(Survey),
    /// The store gets no more writes.
    Stop,
}

/// The chain that has the newest writes.
enum Current {
    /// The destination has yet to show whether the last upload can be continued.
    Unchecked,
    /// There is none, for this reason.
    Missing(&'static str),
    Open(Box<OpenChain>),
}

/// The state of the next chain's base.
enum Next {
    AfterReady,
    NotBefore(Instant),
    Taking,
    Uploading(Box<OpenChain>, Instant),
}

pub(super) struct Uploader {
    generation: Arc<Generation>,
    events: Sender<Event>,
    current: Current,
    next: Next,
    chains: u32,
    interval: Duration,
    backoff: supervisor::Backoff,
    /// `None` while one runs.
    survey: Option<Survey>,
    /// The uptime at which the last one began, or `None` if the next is due.
    surveyed: Option<Duration>,
    /// Whether the last one failed. The lag then grows, even if there is nothing to upload.
    is_in_doubt: bool,
    is_stopping: bool,
    usage: Usage,
    /// Delays `--idle-exit` while the destination lacks writes.
    hold: Option<Hold>,
}

impl Uploader {
    pub(super) fn new(generation: Generation, events: Sender<Event>, usage: Usage) -> Self {
        let interval = generation.backup.settings.interval;
        Uploader {
            generation: Arc::new(generation),
            events,
            current: Current::Unchecked,
            next: Next::AfterReady,
            chains: 0,
            interval,
            backoff: supervisor::Backoff::new(interval, MAX_BACKOFF),
            survey: Some(Survey::default()),
            surveyed: None,
            is_in_doubt: false,
            is_stopping: false,
            hold: usage.hold(),
            usage,
        }
    }

    /// Runs until every write before [`Event::Stop`] is uploaded, or the server has stopped waiting for that.
    pub(super) fn run(mut self, events: &Receiver<Event>) {
        let (mut event, mut saved) = (None, (Instant::now(), None));
        self.generation.save();
        let mut supervisor = Supervisor::new("backup-upload");
        while !self.generation.canceled.is_cancelled() {
            let round = supervisor.run_blocking(|| {
                let (started, working) = (Instant::now(), self.usage.hold());
                event.take().into_iter().chain(events.try_iter()).for_each(|event| self.handle(event));
                let progress = self.extend_current().inspect_err(|error| self.generation.report(error)).unwrap_or(None);
                let is_complete = matches!(progress, Some(Progress::Complete(_))) && !self.is_in_doubt;
                let state = Some((is_complete, self.generation.position().tip.map(|tip| (tip.chain, tip.segments))));
                if state != saved.1 || saved.0.elapsed() >= NOTE_INTERVAL || !is_complete || self.is_stopping {
                    self.generation.save();
                    saved = (started, state);
                }
                if is_complete && self.is_stopping {
                    return ControlFlow::Break(());
                }
                self.hold = if is_complete { None } else { self.usage.hold() };
                let has_more = [progress, self.extend_next()].contains(&Some(Progress::Partial));
                self.begin_base_if_due();
                self.begin_survey_if_due();
                drop(working);
                event = self.wait(events, if has_more { started } else { started + self.interval });
                ControlFlow::Continue(())
            });
            match round {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => return,
                Err(panic) => {
                    self.abandon_chains();
                    // A shutdown ends the pause.
                    let until = Instant::now() + supervisor.failed(&panic);
                    event = event.or_else(|| self.wait(events, until));
                }
            }
        }
    }

    /// Makes the backup begin again with a new base, since a panic may have left a chain between two states.
    fn abandon_chains(&mut self) {
        self.generation.report(&anyhow!(PANICKED));
        if let Current::Open(_) = self.current {
            self.current = Current::Missing(PANICKED);
        }
        if let Next::Uploading(..) = self.next {
            self.next = Next::Taking;
        }
    }

    /// Waits for the next round. The routine end of a survey is no reason for another segment.
    fn wait(&mut self, events: &Receiver<Event>, until: Instant) -> Option<Event> {
        loop {
            match events.recv_timeout(until.saturating_duration_since(Instant::now())).ok()? {
                event @ (Event::Surveyed(_) | Event::Compared(Verdict::Intact | Verdict::Unknown(_))) => {
                    self.handle(event)
                }
                event => return Some(event),
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::BaseTaken(chain) => self.next = Next::Uploading(chain, Instant::now()),
            Event::BaseUploaded(outcome) => self.switch(outcome),
            Event::Compared(verdict) => self.accept(verdict),
            Event::Surveyed(survey) => self.survey = Some(survey),
            Event::Ready => self.allow_base(),
            Event::Stop => {
                (self.is_stopping, self.interval) = (true, self.interval.min(STOP_INTERVAL));
                self.allow_base();
            }
        }
    }

    fn allow_base(&mut self) {
        if let Next::AfterReady | Next::NotBefore(_) = self.next {
            self.next = Next::NotBefore(Instant::now());
        }
    }

    fn accept(&mut self, verdict: Verdict) {
        self.is_in_doubt = matches!(verdict, Verdict::Unknown(_));
        match verdict {
            Verdict::Intact => {}
            Verdict::Unknown(error) => self.generation.report(&error),
            Verdict::Lost(chain, error) if matches!(self.current, Current::Open(_)) => {
                if self.generation.position().tip.is_some_and(|tip| tip.chain == chain) {
                    self.generation.report_loss(&error);
                    self.current = Current::Missing(LOST);
                } else {
                    // The new chain may or may not build on that one.
                    (self.is_in_doubt, self.surveyed) = (true, None);
                }
            }
            Verdict::Lost(..) => {}
        }
    }

    fn new_chain(&mut self) -> ChainId {
        self.chains += 1;
        ChainId { generation: self.generation.id, number: self.chains }
    }

    /// Compares the destination with the store's position, and continues the last upload if it can.
    fn resume(&mut self) -> Result<Current> {
        let generation = self.generation.clone();
        let (catalog, position) = (generation.list()?, generation.position());
        if let Some(survey) = &mut self.survey {
            survey.warn_of_branches(&generation, &catalog);
        }
        if let Err(error) = comparison::ensure_history(&catalog, &position) {
            if position.is_home(&generation.backup.settings.url) {
                generation.report_loss(&error);
                return Ok(Current::Missing(LOST));
            }
            if position.home.is_some() {
                tracing::warn!("--backup-url has changed; continuous backup begins anew, without the earlier moments");
            }
            return Ok(Current::Missing("the destination is new"));
        }
        let Some(tip) = position.tip else { return Ok(Current::Missing("the store has no chain to continue")) };
        if position.parent.is_some_and(|parent| catalog.went_on(parent)) {
            return Ok(Current::Missing("the store is a branch"));
        }
        let (manifest, files) = generation.source.manifest()?;
        if generation.keys(&files) != tip.keys {
            return Ok(Current::Missing(KEYS_CHANGED));
        }
        if let Some(reason) = lost_log(generation.source.store().read_log(tip.read.revision, &mut |_| false))? {
            return Ok(Current::Missing(reason));
        }
        let chain =
            OpenChain::resume(&generation, self.new_chain(), tip, &comparison::path_to(&catalog, tip)?, &manifest)?;
        tracing::info!(after = tip.chain.directory(), "continuous backup resumed");
        Ok(Current::Open(Box::new(chain)))
    }

    fn extend_current(&mut self) -> Result<Option<Progress>> {
        if let Current::Unchecked = self.current {
            self.current = self.resume()?;
        }
        let Current::Open(chain) = &mut self.current else { return Ok(None) };
        let generation = &*self.generation;
        generation.link()?;
        let progress = chain.extend(generation, None)?;
        chain.confirm(generation);
        chain.label(generation).unwrap_or_else(|error| generation.report(&error));
        match progress {
            Progress::Complete(uptime) if !self.is_in_doubt => generation.set_complete(uptime),
            Progress::Ended(End::ClockSet) => {
                self.current = Current::Unchecked;
                return Ok(Some(Progress::Partial));
            }
            _ => {}
        }
        Ok(Some(progress))
    }

    fn extend_next(&mut self) -> Option<Progress> {
        let Next::Uploading(chain, since) = &mut self.next else { return None };
        // Most bases are there within an interval, and so leave no segments without a base if the machine is lost.
        if since.elapsed() < self.interval {
            return None;
        }
        // A restore refuses if the last revision is only in a chain without a base.
        let limit = if let Current::Open(current) = &self.current { current.open_end() } else { None };
        chain.extend(&self.generation, limit).inspect_err(|error| self.generation.report(error)).ok()
    }

    fn begin_base_if_due(&mut self) {
        if !matches!(self.next, Next::NotBefore(at) if at <= Instant::now()) {
            return;
        }
        let reason = match &self.current {
            Current::Unchecked => None,
            Current::Missing(reason) => Some(*reason),
            Current::Open(chain) => chain.needs_base(self.generation.backup.settings.retention),
        };
        let Some(reason) = reason else { return };
        self.next = Next::Taking;
        let id = self.new_chain();
        let spawned = self.spawn("backup-base", move |generation, events| {
            let taken = |chain| drop(events.send(Event::BaseTaken(Box::new(chain))));
            let outcome = unwound("backup-base", || base::upload(generation, id, &taken));
            let is_uploaded = outcome.is_ok();
            let _ = events.send(Event::BaseUploaded(outcome));
            if is_uploaded {
                tracing::info!(chain = id.directory(), reason, "continuous backup uploaded a base");
            }
        });
        if spawned.is_err() {
            self.switch(spawned);
        }
    }

    fn begin_survey_if_due(&mut self) {
        let is_failing = self.generation.needs_space.load(Relaxed);
        let intervals = if is_failing { FAILING_SURVEY_INTERVALS } else { SURVEY_INTERVALS };
        let now = platform::uptime();
        let is_due = self.is_in_doubt || self.surveyed.is_none_or(|last| now >= last + self.interval * intervals);
        if !is_due || matches!(self.current, Current::Unchecked) {
            return;
        }
        let Some(mut survey) = self.survey.take() else { return };
        self.surveyed = Some(now);
        let base = if let Current::Open(chain) = &self.current { Some(chain.base) } else { None };
        let spawned = self.spawn("backup-survey", move |generation, events| {
            let tell = |verdict| drop(events.send(Event::Compared(verdict)));
            unwound("backup-survey", || survey.run(generation, base, &tell))
                .unwrap_or_else(|error| generation.report(&error));
            let _ = events.send(Event::Surveyed(survey));
        });
        if let Err(error) = spawned {
            self.survey = Some(Survey::default());
            self.accept(Verdict::Unknown(error));
        }
    }

    /// Runs work on a thread that `--idle-exit` waits for.
    fn spawn(&self, name: &str, work: impl FnOnce(&Generation, &Sender<Event>) + Send + 'static) -> Result<()> {
        let (generation, events, hold) = (self.generation.clone(), self.events.clone(), self.usage.hold());
        server_local::spawn_detached(thread::Builder::new().name(name.into()).stack_size(STACK), move || {
            let _hold = hold;
            work(&generation, &events);
        })?;
        Ok(())
    }

    /// Makes the next chain the current one, if its base has arrived.
    fn switch(&mut self, outcome: Result<()>) {
        if outcome.is_ok() {
            self.backoff.reset();
        } else {
            self.backoff.step();
        }
        let next = std::mem::replace(&mut self.next, Next::NotBefore(Instant::now() + self.backoff.delay()));
        let closed = outcome.and_then(|()| {
            let Next::Uploading(chain, _) = next else { return Ok(()) };
            let begins = chain.base.moment.time;
            self.surveyed = None;
            match std::mem::replace(&mut self.current, Current::Open(chain)) {
                Current::Open(mut old) => old.close(&self.generation, begins),
                Current::Unchecked | Current::Missing(_) => Ok(()),
            }
        });
        closed.unwrap_or_else(|error| self.generation.report(&error));
    }
}

fn unwound(task: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    supervisor::catch_blocking(task, work).unwrap_or_else(|_| Err(anyhow!(PANICKED)))
}
