//! The successes and failures of the last minutes. A counter has no rate unless something scrapes it.

use std::{
    cmp::Reverse,
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long an outcome is kept.
pub const RETENTION: Duration = Duration::from_secs(300);
/// The latency above which a request for one object is slow, as in the alert `APIServerSlow`.
pub const SLOW_REQUEST: Duration = Duration::from_secs(1);
/// The latency above which a write to the store is slow, as in the alert `StoreSlow`.
pub const SLOW_WRITE: Duration = Duration::from_millis(500);
/// The latency above which a call to an admission webhook is slow, as in the alert `WebhookSlow`.
pub const SLOW_WEBHOOK: Duration = Duration::from_secs(1);
/// How long a caller must have waited for its giving up to count as a failure of what it called.
pub const UNANSWERED_AFTER: Duration = Duration::from_millis(500);
/// The time within which outcomes are counted together.
const STEP: Duration = Duration::from_secs(1);
/// The time over which causes compete for their places.
const RANKED: Duration = Duration::from_secs(60);
/// The number of causes that are kept.
const MAX_CAUSES: usize = 32;
/// The length at which texts are cut, in bytes.
const MAX_TEXT: usize = 800;

/// The recent outcomes of some kind of call. Clones share them.
#[derive(Clone, Default)]
pub struct Outcomes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    successes: Tally,
    failures: Tally,
    causes: Vec<Entry>,
}

struct Entry {
    text: String,
    detail: String,
    last: Instant,
    tally: Tally,
}

/// The outcomes within a window.
#[derive(Debug, Default)]
pub struct Summary {
    /// The successes and the failures together.
    pub calls: u64,
    /// The failures.
    pub failures: u64,
    /// The number of seconds that had a failure. Calls that one stall has held up end in the same second.
    pub failing_seconds: u64,
    /// The commonest comes first. Among very many, rare ones are missing.
    pub causes: Vec<Cause>,
}

/// The failures that have one text.
#[derive(Debug)]
pub struct Cause {
    /// That text.
    pub text: String,
    /// What else is known of the latest.
    pub detail: String,
    /// Their number.
    pub count: u64,
    /// The time since the latest.
    pub age: Duration,
}

impl Outcomes {
    /// Counts a call that has just ended, with this error or with none.
    pub fn record(&self, error: Option<&str>) {
        match error {
            Some(error) => self.failed(Instant::now(), error, ""),
            None => self.succeeded(Instant::now()),
        }
    }

    /// Counts a call as a failure if it took longer than the limit. Only then is it asked for its text.
    pub fn timed(&self, began: Instant, took: Duration, limit: Duration, text: impl FnOnce() -> String) {
        if took > limit {
            self.failed(began + took, &text(), &format!("{took:.1?}"));
        } else {
            self.succeeded(began + took);
        }
    }

    /// Counts a success.
    pub fn succeeded(&self, now: Instant) {
        self.0.lock().successes.add(now);
    }

    /// Counts a failure, together with those of the same text.
    pub fn failed(&self, now: Instant, text: &str, detail: &str) {
        let (text, mut state) = (cut(text), self.0.lock());
        state.failures.add(now);
        let causes = &mut state.causes;
        let index = causes.iter().position(|entry| entry.text == text).unwrap_or_else(|| {
            if causes.len() == MAX_CAUSES {
                causes.sort_by_cached_key(|entry| Reverse((entry.tally.within(now, RANKED), entry.last)));
                causes.pop();
            }
            causes.push(Entry { text: text.to_owned(), detail: String::new(), last: now, tally: Tally::default() });
            causes.len() - 1
        });
        let entry = &mut causes[index];
        (entry.detail, entry.last) = (cut(detail).to_owned(), now);
        entry.tally.add(now);
    }

    /// Returns the time of the latest failure with this text.
    pub fn last_failure(&self, text: &str) -> Option<Instant> {
        self.0.lock().causes.iter().find(|entry| entry.text == cut(text)).map(|entry| entry.last)
    }

    /// Sums up the window that ends at `now`, and up to a second before it.
    pub fn summary(&self, now: Instant, window: Duration) -> Summary {
        let state = self.0.lock();
        let cause = |entry: &Entry| Cause {
            text: entry.text.clone(),
            detail: entry.detail.clone(),
            count: entry.tally.within(now, window),
            age: now.saturating_duration_since(entry.last),
        };
        let mut causes: Vec<_> = state.causes.iter().map(cause).filter(|cause| cause.count > 0).collect();
        causes.sort_by_key(|cause| (Reverse(cause.count), cause.age));
        let failures = state.failures.within(now, window);
        let failing_seconds = state.failures.steps(now, window).count() as u64;
        Summary { calls: state.successes.within(now, window) + failures, failures, failing_seconds, causes }
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT)]
}

/// The end and the count of each step in which something happened, oldest first.
#[derive(Default)]
struct Tally(VecDeque<(Instant, u64)>);

impl Tally {
    fn add(&mut self, now: Instant) {
        match self.0.back_mut() {
            Some((end, count)) if now < *end => *count += 1,
            _ => {
                let expired = self.0.partition_point(|(end, _)| *end + RETENTION <= now);
                self.0.drain(..expired);
                self.0.push_back((now + STEP, 1));
            }
        }
    }

    fn within(&self, now: Instant, window: Duration) -> u64 {
        self.steps(now, window).sum()
    }

    fn steps(&self, now: Instant, window: Duration) -> impl Iterator<Item = u64> {
        self.0.iter().rev().take_while(move |(end, _)| *end + window > now).map(|(_, count)| *count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_matches_a_log() {
        let (outcomes, mut log, mut now) = (Outcomes::default(), Vec::new(), Instant::now());
        for random in (0..1000_u32).map(|seed| seed.wrapping_mul(0x9e37_79b9) >> 8) {
            now += STEP * (random % 4);
            let has_failed = random % 7 < 2;
            if has_failed {
                outcomes.failed(now, &(random % 5).to_string(), "");
            } else {
                outcomes.succeeded(now);
            }
            log.push((now, has_failed));
            let window = STEP * (random % 301);
            let seen = log.iter().filter(|(at, _)| now - *at <= window);
            let summary = outcomes.summary(now, window);
            assert_eq!(summary.calls, seen.clone().count() as u64);
            assert_eq!(summary.failures, seen.filter(|(_, has_failed)| *has_failed).count() as u64);
            assert_eq!(summary.failures, summary.causes.iter().map(|cause| cause.count).sum());
        }
        assert!(outcomes.0.lock().successes.0.len() <= 301);
    }

    #[test]
    fn common_cause_outlasts_a_crowd() {
        let (outcomes, start) = (Outcomes::default(), Instant::now());
        for number in 0..1000 {
            let text = if number >= 500 && number % 10 == 0 { "common".to_owned() } else { format!("{number:é<900}") };
            outcomes.failed(start + Duration::from_millis(number), &text, "");
        }
        let causes = outcomes.summary(start + STEP, RETENTION).causes;
        assert_eq!((causes.len(), causes[0].text.as_str(), causes[0].count), (MAX_CAUSES, "common", 50));
        assert!(causes.iter().all(|cause| cause.text.len() <= MAX_TEXT));
    }
}
