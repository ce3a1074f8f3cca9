//! The rules for choosing an endpoint, without a clock or I/O.
//!
//! 1. **Least requests.** A request goes to the endpoint with the lowest load. A failed request stays in the load until
//!    its timeout, so that failing fast attracts no more requests than hanging does.
//! 2. **Ejection,** as in Envoy's outlier detection. An endpoint that does not answer is avoided for a fixed time. It
//!    then gets one request at a time, as in linkerd's probation. Any success ends both. It also gets a trial whenever
//!    the others have failed more requests than it has. Only that tells a broken replica from a client's bad requests.
//!    One that has refused gets a trial each second while the others are busy, since a refused request is resent.
//! 3. **Panic,** as in Envoy. If every endpoint is ejected or overloaded, none is avoided. Envoy's condition, that over
//!    half are ejected, would give up on one good replica of three, and would not relieve an overloaded one of two.

use std::{
    collections::VecDeque,
    mem::take,
    time::{Duration, Instant},
};

/// How long an endpoint that has not answered is avoided.
pub(super) const AVOIDANCE: Duration = Duration::from_secs(25);
/// A request that ends unanswered after this time counts as a timeout. A webhook's shortest timeout is a second.
pub(crate) const SUSPICIOUS_WAIT: Duration = Duration::from_millis(800);
/// The time between the trials of an endpoint that refuses connections.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);
/// The strikes at which an endpoint is overloaded. A single one may be its request's fault.
const MAX_STRIKES: usize = 3;
/// The failed requests that count towards one endpoint's load.
const MAX_FAILED: usize = 4096;

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Success,
    /// An error status, or a broken response. The request itself may be the cause.
    Error,
    /// No connection, or no response in time.
    Unanswered,
    /// It says nothing about the endpoint.
    Inconclusive,
}

/// What is known about one endpoint.
#[derive(Default)]
pub(super) struct Health {
    pending: usize,
    /// The deadlines of the failed requests.
    failed: VecDeque<Instant>,
    /// When it last failed to answer, unless a request has succeeded since.
    ejected_at: Option<Instant>,
    /// When it refused a connection, if that was its last request.
    refused_at: Option<Instant>,
    /// The ejections since its last success. Requests that were unanswered together count as one.
    ejections: usize,
    /// The requests that have failed since it last got one, without ejecting their endpoints.
    failures_elsewhere: usize,
    /// Its own failures that the others have yet to count.
    new_failures: usize,
    /// The start of the newest request that has succeeded.
    proven_at: Option<Instant>,
    /// The least time of the consecutive successes that took over a sixth of their timeout.
    slow_floor: Option<Duration>,
    /// The consecutive successes that suggest a growing queue.
    strikes: usize,
}

/// Returns the best of the `candidates`, which are indexes. The first wins a tie.
pub(super) fn choose(
    endpoints: &mut [impl AsMut<Health>],
    candidates: impl Iterator<Item = usize> + Clone,
    now: Instant,
) -> Option<usize> {
    let is_panic = !endpoints.iter_mut().any(|endpoint| endpoint.as_mut().copes());
    let failures: usize = endpoints.iter_mut().map(|endpoint| take(&mut endpoint.as_mut().new_failures)).sum();
    for endpoint in endpoints.iter_mut() {
        endpoint.as_mut().failures_elsewhere += failures;
    }
    // A request makes one trial at most, so that dead endpoints cannot use up its attempts or its time.
    let is_first_attempt = candidates.clone().count() == endpoints.len();
    let is_busy = endpoints.iter_mut().map(AsMut::as_mut).all(|health| health.is_ejected() || health.pending > 0);
    candidates.min_by_key(|at| {
        let health = endpoints[*at].as_mut();
        let load = health.load(now);
        let is_avoided = health.ejected_at.is_some_and(|at| now < at + AVOIDANCE || load > 0);
        let is_trial = is_first_attempt && health.is_due_for_trial(is_busy, now);
        (!is_trial, is_avoided && !is_panic, load, is_avoided)
    })
}

impl Health {
    pub(super) fn begin(&mut self) {
        self.pending += 1;
        self.failures_elsewhere = 0;
        self.refused_at = None;
    }

    /// Notes the end of a request that began at `begun`, and had `timeout` to finish.
    pub(super) fn end(&mut self, outcome: Outcome, begun: Instant, timeout: Duration, now: Instant) {
        self.pending -= 1;
        match outcome {
            Outcome::Inconclusive => {}
            Outcome::Success => {
                self.restore();
                self.proven_at = self.proven_at.max(Some(begun));
                self.note_latency(now - begun, timeout);
            }
            Outcome::Error | Outcome::Unanswered => {
                if self.failed.len() < MAX_FAILED {
                    self.failed.push_back(begun + timeout);
                }
                // If a later request has succeeded, the fault lies with this one.
                if outcome == Outcome::Unanswered && self.proven_at <= Some(begun) {
                    self.ejections += usize::from(self.ejected_at <= Some(begun));
                    self.refused_at = (now - begun < SUSPICIOUS_WAIT).then_some(now);
                    self.eject(now);
                } else {
                    self.new_failures += 1;
                }
            }
        }
    }

    pub(super) fn eject(&mut self, now: Instant) {
        self.ejected_at = Some(now);
    }

    pub(super) fn restore(&mut self) {
        self.ejected_at = None;
        self.ejections = 0;
    }

    pub(super) fn is_ejected(&self) -> bool {
        self.ejected_at.is_some()
    }

    /// An endpoint that is only slow is not overloaded: its latency must have doubled, while other requests wait.
    /// Errors prove nothing, since any client can cause them.
    fn note_latency(&mut self, latency: Duration, timeout: Duration) {
        let floor = self.slow_floor.map_or(latency, |floor| floor.min(latency));
        self.slow_floor = (latency > timeout / 6).then_some(floor);
        self.strikes = if latency > 2 * floor && self.pending > 1 { self.strikes + 1 } else { 0 };
    }

    /// An endpoint that only a probe has ejected waits for the next probe.
    fn is_due_for_trial(&self, are_others_busy: bool, now: Instant) -> bool {
        let may_be_back = are_others_busy && self.refused_at.is_some_and(|at| now >= at + REFUSAL_PAUSE);
        self.pending == 0 && self.ejections > 0 && (may_be_back || self.failures_elsewhere > self.ejections)
    }

    fn copes(&self) -> bool {
        !self.is_ejected() && self.strikes < MAX_STRIKES
    }

    fn load(&mut self, now: Instant) -> usize {
        while self.failed.front().is_some_and(|deadline| *deadline <= now) {
            self.failed.pop_front();
        }
        self.pending + self.failed.len()
    }
}
