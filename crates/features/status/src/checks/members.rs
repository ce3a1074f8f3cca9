//! The recent health of the etcd members that the flags list. The store itself knows only each one's last probe.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use histograms::recent::RETENTION;
use parking_lot::Mutex;

use super::{REPEATED, is_failing};
use crate::units::span;

/// The time between two samples, which is that between two probes of a healthy member.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Whether a member was up at each time, oldest first.
type Samples = VecDeque<(Instant, bool)>;

/// The samples of each address.
#[derive(Default)]
pub(crate) struct MemberHistory(Mutex<HashMap<String, Samples>>);

impl MemberHistory {
    pub(crate) fn record(&self, now: Instant, members: HashMap<String, bool>) {
        let mut all = self.0.lock();
        for (address, is_up) in members {
            let samples = all.entry(address).or_default();
            let expired = samples.partition_point(|(at, _)| *at + RETENTION < now);
            samples.drain(..expired);
            samples.push_back((now, is_up));
        }
    }

    /// Describes a member that stays down, or that keeps failing. A single outage that has ended counts as repaired.
    pub(crate) fn fault(&self, address: &str, is_up: bool, now: Instant, window: Duration) -> Option<String> {
        let all = self.0.lock();
        let samples = all.get(address).into_iter().flatten();
        if !is_up && samples.clone().rev().take(REPEATED as usize).all(|(_, was_up)| !was_up) {
            return Some("It fails its probes.".to_owned());
        }
        let seen: Vec<bool> = samples.filter(|(at, _)| *at + window >= now).map(|(_, was_up)| *was_up).collect();
        let failures = seen.iter().filter(|was_up| !**was_up).count();
        let outages = seen.chunk_by(|a, b| a == b).filter(|run| !run[0]).count();
        (outages > 1 && is_failing(failures as u64, seen.len() as u64)).then(|| {
            let share = 100 * failures / seen.len();
            format!("It failed its probes for {share}% of the last {}, in {outages} outages.", span(window))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a member that was up for a minute, and then alternately down and up for these numbers of samples.
    fn is_reported(runs: &[usize]) -> bool {
        let (history, mut now, mut is_up) = (MemberHistory::default(), Instant::now(), false);
        for length in [&[120], runs].concat() {
            is_up = !is_up;
            for _ in 0..length {
                now += SAMPLE_INTERVAL;
                history.record(now, HashMap::from([("a".to_owned(), is_up)]));
            }
        }
        history.fault("a", is_up, now, Duration::from_secs(60)).is_some()
    }

    #[test]
    fn last_probe_does_not_decide() {
        assert!(!is_reported(&[1]), "one failed probe");
        assert!(is_reported(&[3]), "down");
        assert!(!is_reported(&[50, 1]), "repaired");
        assert!(is_reported(&[4, 10, 4, 10]), "flapping");
        assert!(!is_reported(&[2, 10, 2, 10]), "below the threshold");
        assert!(!is_reported(&[4, 10, 4, 120]), "before the window");
    }
}
