//! When a container's probes are due, and what their results add up to. Times count from the program's start.

use std::time::Duration;

use apimachinery::Value;
use kube_core::simulated::ProgramState;

/// Differs: a program that is not ready is probed this often, so that a test need not wait for a whole period. Only
/// one failure in each period counts.
const RETRY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeKind {
    Startup,
    Readiness,
    Liveness,
}

impl ProbeKind {
    pub(crate) const ALL: [Self; 3] = [Self::Startup, Self::Readiness, Self::Liveness];

    pub(crate) fn member(self) -> &'static str {
        match self {
            Self::Startup => "startupProbe",
            Self::Readiness => "readinessProbe",
            Self::Liveness => "livenessProbe",
        }
    }
}

pub(crate) struct Probes(Vec<Probe>);

/// A probe's verdict that the program must end.
pub(super) struct Fatal {
    pub(super) message: String,
    pub(super) grace: Option<Duration>,
}

struct Probe {
    kind: ProbeKind,
    period: Duration,
    success_threshold: u64,
    failure_threshold: u64,
    grace: Option<Duration>,
    is_fatal: bool,
    /// When to send it, unless it is under way.
    due: Option<Duration>,
    /// The time before which a failure does not count.
    counts_from: Duration,
    successes: u64,
    failures: u64,
    passes: bool,
    /// Why the last attempt failed, if it did.
    message: Option<String>,
}

impl Probes {
    pub(crate) fn of(container: &Value) -> Self {
        let probes = ProbeKind::ALL.into_iter().filter_map(|kind| {
            let spec = container.get(kind.member())?;
            let number = |name| spec.get(name).and_then(Value::as_i64).map(i64::unsigned_abs);
            let delay = Duration::from_secs(number("initialDelaySeconds").unwrap_or(0));
            let period = Duration::from_secs(number("periodSeconds").unwrap_or(10));
            // A kubelet's timer is older than the container, so its first probe comes up to a period late.
            let (counts_from, passes) = (delay.max(period), kind == ProbeKind::Liveness);
            Some(Probe {
                kind,
                period,
                success_threshold: number("successThreshold").unwrap_or(1),
                failure_threshold: number("failureThreshold").unwrap_or(3),
                grace: number("terminationGracePeriodSeconds").map(Duration::from_secs),
                is_fatal: kind != ProbeKind::Readiness,
                due: Some(if passes { counts_from } else { delay }),
                counts_from,
                successes: 0,
                failures: 0,
                passes,
                message: None,
            })
        });
        Probes(probes.collect())
    }

    /// Lets the program live whatever the probes say, as one at a breakpoint must.
    pub(crate) fn spare(&mut self) {
        self.0.retain(|probe| probe.kind != ProbeKind::Liveness);
        self.0.iter_mut().for_each(|probe| probe.is_fatal = false);
    }

    pub(super) fn state(&self) -> ProgramState {
        match self.0.iter().find(|probe| !probe.passes) {
            Some(probe) if probe.kind == ProbeKind::Startup => ProgramState::Starting,
            Some(_) => ProgramState::Unready,
            None => ProgramState::Ready,
        }
    }

    /// Returns why the program is not ready.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let probe = self.0.iter().find(|probe| !probe.passes)?;
        Some(probe.message.clone().unwrap_or_else(|| format!("waiting for its {}", probe.kind.member())))
    }

    /// Returns the message of a failure that counts, or an empty one.
    pub(super) fn warning(&self) -> String {
        self.0.iter().rfind(|probe| probe.failures > 0).and_then(|probe| probe.message.clone()).unwrap_or_default()
    }

    /// Returns the probes to send. The startup probe runs alone, and only until it passes.
    pub(super) fn take_due(&mut self, now: Duration) -> Vec<ProbeKind> {
        let is_starting = self.state() == ProgramState::Starting;
        let active = self.0.iter_mut().filter(|probe| (probe.kind == ProbeKind::Startup) == is_starting);
        active.filter_map(|probe| probe.due.take_if(|due| *due <= now).map(|_| probe.kind)).collect()
    }

    pub(super) fn record(&mut self, kind: ProbeKind, result: Result<(), String>, now: Duration) -> Option<Fatal> {
        let probe = self.0.iter_mut().find(|probe| probe.kind == kind)?;
        probe.due = Some(now + probe.period);
        let Err(why) = result else {
            (probe.successes, probe.failures, probe.message) = (probe.successes + 1, 0, None);
            probe.passes |= probe.successes >= probe.success_threshold;
            return None;
        };
        let message = format!("{kind:?} probe failed: {why}");
        (probe.successes, probe.message) = (0, Some(message.clone()));
        if now >= probe.counts_from {
            (probe.failures, probe.counts_from) = (probe.failures + 1, now + probe.period);
        }
        let has_failed = probe.failures >= probe.failure_threshold;
        probe.passes &= !has_failed;
        if !probe.passes {
            probe.due = Some(now + RETRY);
        }
        (has_failed && probe.is_fatal).then_some(Fatal { message, grace: probe.grace })
    }
}
