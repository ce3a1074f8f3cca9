//! The state machine that ties a program to its pod, as a kubelet does a container. It has no I/O and no clock: each
//! event comes with the time since the run began.
//!
//! ```text
//!  Idle ─Started─▶ Running ─Exited─────────────────────────────────────▶ Ended
//!   ▲                 └─PodEnds, Stop or a fatal probe─▶ Stopping ─Exited─┤
//!   └──────────────────────────── after PodEnds ──────────────────────────┘
//! ```

mod probes;
#[cfg(test)]
mod tests;

use std::time::Duration;

use kube_core::simulated::ProgramState;
pub(crate) use probes::{ProbeKind, Probes};

/// A kubelet gives this much time even to a pod that is deleted by force.
const LEAST_GRACE: Duration = Duration::from_secs(2);

pub(crate) enum Event {
    /// The program runs, with its container's probes and its pod's grace period.
    Started(Probes, Duration),
    /// A probe has passed, or has failed for a reason.
    Probed(ProbeKind, Result<(), String>),
    /// Its pod is deleted or replaced, with this grace period.
    PodEnds(Duration),
    /// The user ends the run.
    Stop,
    /// A terminal has sent the program SIGINT, at which a debugger only pauses.
    Interrupted,
    /// The program has exited with this code.
    Exited(u8),
    /// Time has passed.
    Tick,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Probe(ProbeKind),
    Terminate,
    Kill,
}

/// Why a run ends.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    Stopped,
    Interrupted,
    /// Nobody asked the program to exit.
    Exited,
    /// A startup or liveness probe has failed too often, with this message.
    Unhealthy(String),
}

#[derive(Default)]
pub(crate) enum Life {
    /// The program is to be started for the next pod.
    #[default]
    Idle,
    Running {
        probes: Probes,
        grace: Duration,
        started: Duration,
        interrupted: Option<Duration>,
    },
    Stopping {
        /// When to kill it, unless that has been done.
        deadline: Option<Duration>,
        /// Why the run will end, if it will.
        outcome: Option<Outcome>,
    },
    Ended {
        outcome: Outcome,
        code: u8,
    },
}

impl Life {
    /// Takes in an event, and returns what to do about it.
    pub(crate) fn step(&mut self, event: Event, now: Duration) -> Vec<Action> {
        match (&mut *self, event) {
            (Life::Idle, Event::Started(probes, grace)) => {
                *self = Life::Running { probes, grace, started: now, interrupted: None };
            }
            (Life::Idle, Event::Stop | Event::Interrupted) => {
                *self = Life::Ended { outcome: Outcome::Stopped, code: 0 }
            }

            (Life::Running { probes, started, .. }, Event::Tick) => {
                return probes.take_due(now - *started).into_iter().map(Action::Probe).collect();
            }
            (Life::Running { probes, grace, started, .. }, Event::Probed(kind, result)) => {
                if let Some(fatal) = probes.record(kind, result, now - *started) {
                    let grace = fatal.grace.unwrap_or(*grace);
                    return self.terminate(deadline_of(grace, now), Some(Outcome::Unhealthy(fatal.message)));
                }
            }
            (Life::Running { .. }, Event::PodEnds(grace)) => return self.terminate(deadline_of(grace, now), None),
            (&mut Life::Running { grace, .. }, Event::Stop) => {
                return self.terminate(deadline_of(grace, now), Some(Outcome::Stopped));
            }
            (Life::Running { interrupted, .. }, Event::Interrupted) => *interrupted = Some(now),
            (Life::Running { grace, interrupted, .. }, Event::Exited(code)) => {
                let was_asked = interrupted.is_some_and(|then| now <= deadline_of(*grace, then));
                *self = Life::Ended { outcome: if was_asked { Outcome::Interrupted } else { Outcome::Exited }, code };
            }

            (Life::Stopping { deadline, .. }, Event::Tick) if deadline.is_some_and(|deadline| deadline <= now) => {
                *deadline = None;
                return vec![Action::Kill];
            }
            (Life::Stopping { deadline: Some(deadline), .. }, Event::PodEnds(grace)) => {
                *deadline = deadline_of(grace, now).min(*deadline);
            }
            (Life::Stopping { outcome, .. }, Event::Stop | Event::Interrupted) => {
                outcome.get_or_insert(Outcome::Stopped);
            }
            (Life::Stopping { outcome, .. }, Event::Exited(code)) => {
                *self = outcome.take().map_or(Life::Idle, |outcome| Life::Ended { outcome, code });
            }
            _ => {}
        }
        Vec::new()
    }

    fn terminate(&mut self, deadline: Duration, outcome: Option<Outcome>) -> Vec<Action> {
        *self = Life::Stopping { deadline: Some(deadline), outcome };
        vec![Action::Terminate]
    }

    /// Returns what the pods show, and the message of their warning.
    pub(crate) fn shown(&self) -> (ProgramState, String) {
        match self {
            Life::Idle => (ProgramState::Starting, String::new()),
            Life::Running { probes, .. } => (probes.state(), probes.warning()),
            Life::Stopping { outcome: Some(Outcome::Unhealthy(why)), .. } => (ProgramState::Unready, why.clone()),
            Life::Stopping { .. } => (ProgramState::Unready, String::new()),
            Life::Ended { outcome: Outcome::Unhealthy(why), code } => (ProgramState::Exited(*code), why.clone()),
            Life::Ended { code, .. } => (ProgramState::Exited(*code), format!("the program exited with code {code}")),
        }
    }
}

fn deadline_of(grace: Duration, now: Duration) -> Duration {
    now.saturating_add(grace.max(LEAST_GRACE))
}
