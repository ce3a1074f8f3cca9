//! Progress requests: how a watch learns that it has all events up to a revision.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use etcd_client::Client;
use supervisor::WeakMap;
use tokio::{sync::Notify, time::Instant};

use super::convert::{Failure, failure};
use crate::{Progress, Revision};

/// Time after which an unanswered progress request counts as ignored, as happens since etcd 3.4.31 and 3.5.13 while a
/// watch lags. (Upstream sends one every 100 ms while a read waits.)
const IGNORED: Duration = Duration::from_millis(100);

/// How much later than an [early](Progress::Early) report the one that confirms it must arrive. kine answers progress
/// requests every 100 ms, and only while the watch has nothing to send.
const CONFIRMATION_GAP: Duration = Duration::from_millis(50);

/// Number of progress requests needed to confirm one response from a loose server. The server picks at random between
/// pending events and responses, so an event practically never trails this many.
pub(super) const LOOSE_ANSWERS: u32 = 24;

/// Returns whether a member's version has [loose](Progress::Loose) progress. One that does not tell its version to
/// this user is assumed to.
pub(super) async fn is_old(client: &Client) -> Result<bool, Failure> {
    match client.maintenance_client().status().await.map_err(failure) {
        Ok(status) => Ok(!is_exact(status.version())),
        Err(failed @ Failure::NotApplied(_)) => Err(failed),
        Err(_) => Ok(true),
    }
}

fn is_exact(version: &str) -> bool {
    let mut numbers = version.split(['.', '-', '+']).map_while(|part| part.parse::<u32>().ok());
    let (major, minor, patch) = (numbers.next(), numbers.next(), numbers.next());
    match (major, minor, patch) {
        (Some(3), Some(4), Some(patch)) => patch >= 31,
        (Some(3), Some(5), Some(patch)) => patch >= 13,
        (Some(major), Some(minor), _) => (major, minor) > (3, 5),
        _ => false,
    }
}

/// Progress request signals for watches, by key prefix. (Requesting progress on all watches whenever one cache waits
/// would dominate the server's load.)
#[derive(Default)]
pub(super) struct Prompts(WeakMap<Box<str>, Notify>);

impl Prompts {
    /// Returns the signal for a new watch on `prefix`.
    pub(super) fn of(&self, prefix: &str) -> Arc<Notify> {
        self.0.get_or_insert_with(prefix.into(), Notify::new)
    }

    /// Requests progress for the watches on a prefix.
    pub(super) fn ask(&self, prefix: &str) {
        if let Some(prompt) = self.0.get(prefix) {
            prompt.notify_waiters();
        }
    }
}

/// Whether one address answers progress requests. It outlasts the connections to that address.
#[derive(Default)]
pub(super) struct Answers {
    has_watch: AtomicBool,
    has_answered: AtomicBool,
}

impl Answers {
    /// Records that a watch has begun there, and so will ask.
    pub(super) fn expect(&self) {
        self.has_watch.store(true, Relaxed);
    }

    /// Records an answer.
    pub(super) fn saw_one(&self) {
        self.has_answered.store(true, Relaxed);
    }

    /// Returns whether it has ever answered, or `None` if it has had no watch.
    pub(super) fn verdict(&self) -> Option<bool> {
        self.has_watch.load(Relaxed).then(|| self.has_answered.load(Relaxed))
    }
}

/// One stream's progress request in flight, and the reports that are not certain yet.
#[derive(Default)]
pub(super) struct Asking {
    /// Number of responses still needed.
    left: u32,
    /// The revision of the first response.
    first: Revision,
    /// Whether progress was requested again, for which the in-flight response may be too old.
    again: bool,
    /// When the last request was sent.
    sent: Option<Instant>,
    /// An early report that awaits confirmation, and when it arrived.
    unconfirmed: Option<(Revision, Instant)>,
}

impl Asking {
    /// Returns whether a request must be sent.
    pub(super) fn begin(&mut self, now: Instant) -> bool {
        if self.left == 0 {
            (self.left, self.first) = (LOOSE_ANSWERS, 0);
        } else {
            self.again = true;
            if self.sent.is_some_and(|sent| now < sent + IGNORED) {
                return false;
            }
        }
        self.sent = Some(now);
        true
    }

    /// Counts the responses anew, because the watch has turned out to lag.
    pub(super) fn distrust(&mut self) {
        if self.left > 0 {
            self.left = LOOSE_ANSWERS;
        }
    }

    /// Handles a report that was not requested. Returns the confirmed revision, if any.
    pub(super) fn reported(&mut self, told: Progress, revision: Revision, now: Instant) -> Option<Revision> {
        if told != Progress::Early {
            return Some(revision);
        }
        if self.unconfirmed.is_some_and(|(_, arrived)| now < arrived + CONFIRMATION_GAP) {
            return None;
        }
        self.unconfirmed.replace((revision, now)).map(|(earlier, _)| earlier)
    }

    /// Handles a response for a watch that is known to be complete up to `reached`. Returns the confirmed revision, if
    /// any, and whether another request must be sent.
    pub(super) fn answered(
        &mut self,
        told: Progress,
        revision: Revision,
        reached: Revision,
        now: Instant,
    ) -> (Option<Revision>, bool) {
        let known = match told {
            Progress::Exact | Progress::Early => self.reported(told, revision, now),
            // It answers a request that was repeated.
            Progress::Loose if self.left == 0 => return (None, false),
            Progress::Loose => {
                if self.first == 0 {
                    self.first = revision;
                }
                if self.left > 1 && self.first > reached {
                    (self.left, self.sent) = (self.left - 1, Some(now));
                    return (None, true);
                }
                Some(self.first)
            }
        };
        self.left = 0;
        (known, std::mem::take(&mut self.again) && self.begin(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_that_tell_progress_exactly_are_known() {
        let check = |version: &str, exact: bool| assert_eq!(is_exact(version), exact, "{version}");
        check("3.4.23", false);
        check("3.4.31", true);
        check("3.5.12", false);
        check("3.5.13", true);
        check("3.6.0-rc.1", true);
        check("4.0.0", true);
        check("2.3.8", false);
        check("", false);
    }

    #[test]
    fn a_loose_answer_counts_once_it_is_certain() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert!(asking.begin(now));
        assert!(!asking.begin(now), "one at a time");
        for n in 1..LOOSE_ANSWERS {
            assert_eq!(asking.answered(Progress::Loose, Revision::from(100 + n), 0, now), (None, true));
        }
        assert_eq!(asking.answered(Progress::Loose, 200, 0, now), (Some(101), true), "asked again meanwhile");
        assert_eq!(asking.answered(Progress::Exact, 300, 0, now), (Some(300), false));
        assert!(asking.begin(now));
        assert_eq!(asking.answered(Progress::Exact, 400, 0, now), (Some(400), false));
        assert_eq!(asking.answered(Progress::Loose, 500, 0, now), (None, false), "not asked for");
    }

    #[test]
    fn early_report_needs_a_later_one() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert_eq!(asking.reported(Progress::Early, 7, now), None);
        assert_eq!(asking.answered(Progress::Early, 8, 0, now), (None, false), "both may have overtaken an event");
        assert_eq!(asking.answered(Progress::Early, 9, 0, now + CONFIRMATION_GAP), (Some(7), false));
        assert_eq!(asking.reported(Progress::Early, 10, now + 2 * CONFIRMATION_GAP), Some(9));
    }

    #[test]
    fn reached_revision_needs_no_confirmation() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert!(asking.begin(now));
        assert_eq!(asking.answered(Progress::Loose, 7, 6, now), (None, true));
        assert_eq!(asking.answered(Progress::Loose, 9, 7, now), (Some(7), false));
    }

    #[test]
    fn a_request_that_is_ignored_is_sent_again() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert!(asking.begin(now));
        assert!(!asking.begin(now + IGNORED / 2), "one at a time");
        assert!(asking.begin(now + IGNORED));
        assert!(!asking.begin(now + IGNORED), "just sent");
        assert_eq!(asking.answered(Progress::Exact, 7, 0, now + IGNORED), (Some(7), true), "for who came in between");
    }
}
