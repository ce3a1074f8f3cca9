//! Decides what follows a failed attempt. A write is sent again only if its server has provably not processed it.

use std::time::Duration;

use super::channel::MAX_IDLE;
use crate::balancer::Outcome;

/// The pauses, in milliseconds, before a request that a server has turned away is sent again.
const PAUSES: [u64; 10] = [0, 0, 0, 10, 10, 50, 50, 250, 250, 1000];
/// The endpoints that one request gives up on.
const MAX_FAILOVERS: usize = 8;
/// The stale connections that one request tries. A server that restarts may leave a whole pool of them.
const MAX_STALE: usize = 2 * MAX_IDLE;

/// Why an attempt got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// No connection was made.
    Unreachable,
    /// No connection has been made yet, and another endpoint may be quicker. The dial goes on.
    SlowDial,
    /// The same, but such an earlier dial has now succeeded.
    Overtaken,
    /// The request was left in the queue of a connection that has ended.
    Stranded,
    /// The connection took no more requests, or the server refused the stream (RFC 9113, section 8.7).
    Refused,
    /// An HTTP/1.1 connection that had been idle ended before the response's first byte.
    Stale,
    /// An HTTP/2 server sent a GOAWAY with an error, or reset the stream for a protocol error.
    Aborted,
    /// Anything else.
    Broken,
}

impl Failure {
    /// Returns its name in the count of resends.
    pub(super) fn label(self) -> &'static str {
        match self {
            Failure::Unreachable => "unreachable",
            Failure::SlowDial | Failure::Overtaken => "slow_connection",
            Failure::Stranded | Failure::Stale => "connection_closed",
            Failure::Refused => "stream_refused",
            Failure::Aborted | Failure::Broken => "stream_aborted",
        }
    }

    /// Returns what it says about the endpoint.
    pub(super) fn outcome(self) -> Outcome {
        match self {
            Failure::Unreachable | Failure::SlowDial => Outcome::Unanswered,
            Failure::Overtaken | Failure::Stranded | Failure::Stale => Outcome::Inconclusive,
            Failure::Refused | Failure::Aborted | Failure::Broken => Outcome::Error,
        }
    }
}

/// What it would mean to send a request again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    /// It has a safe method and no body, so it may be processed twice.
    Read,
    Write,
    /// More of its body was sent than could be kept.
    Spent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Fail,
    /// Sends the request to another endpoint.
    FailOver,
    /// Returns to an endpoint whose dial was slow.
    FailBack,
    /// Sends the request again after a pause.
    Resend(Duration),
}

/// The attempts that one request has used up.
#[derive(Default)]
pub(super) struct RetryPolicy {
    failovers: usize,
    /// The endpoints with a slow dial that it has not returned to.
    slow_dials: usize,
    pauses: usize,
    stale: usize,
}

impl RetryPolicy {
    /// Returns whether another of a Service's endpoints would be tried.
    pub(super) fn may_fail_over(&self, endpoints: usize) -> bool {
        self.failovers < MAX_FAILOVERS && self.failovers + 1 < endpoints
    }

    pub(super) fn decide(&mut self, failure: Failure, request: RequestKind, endpoints: usize) -> Action {
        match (failure, request) {
            (_, RequestKind::Spent) => Action::Fail,
            (Failure::Unreachable | Failure::SlowDial, _) if self.may_fail_over(endpoints) => {
                self.failovers += 1;
                self.slow_dials += usize::from(failure == Failure::SlowDial);
                Action::FailOver
            }
            (Failure::Unreachable | Failure::Overtaken, _) if self.slow_dials > 0 => {
                self.slow_dials -= 1;
                Action::FailBack
            }
            // It takes a while to notice this, so the caller's deadline bounds the attempts.
            (Failure::Stranded, _) => Action::Resend(Duration::ZERO),
            (Failure::Refused, _) | (Failure::Aborted, RequestKind::Read) if self.pauses < PAUSES.len() => {
                self.pauses += 1;
                Action::Resend(Duration::from_millis(PAUSES[self.pauses - 1]))
            }
            (Failure::Stale, RequestKind::Read) if self.stale < MAX_STALE => {
                self.stale += 1;
                Action::Resend(Duration::ZERO)
            }
            _ => Action::Fail,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Action::*, Failure::*, RequestKind::*, *};

    #[test]
    fn failure_and_request_decide_action() {
        let resend = Resend(Duration::ZERO);
        for (failure, endpoints, read, write) in [
            (Unreachable, 1, Fail, Fail),
            (Unreachable, 2, FailOver, FailOver),
            (Stranded, 1, resend, resend),
            (Refused, 1, resend, resend),
            (Stale, 2, resend, Fail),
            (Aborted, 2, resend, Fail),
            (Broken, 2, Fail, Fail),
        ] {
            let actions = [Read, Write, Spent].map(|kind| RetryPolicy::default().decide(failure, kind, endpoints));
            assert_eq!(actions, [read, write, Fail], "{failure:?} with {endpoints} endpoints");
        }
    }

    #[test]
    fn resends_are_bounded() {
        for (failure, endpoints, resends) in
            [(Unreachable, 3, 2), (Unreachable, 99, 8), (Refused, 1, 10), (Aborted, 1, 10), (Stale, 1, 50)]
        {
            let mut policy = RetryPolicy::default();
            assert_eq!((0..99).position(|_| policy.decide(failure, Read, endpoints) == Fail), Some(resends));
        }
    }
}
