//! The state of each key in a work queue: queued, in progress, or delayed. This module never reads a clock or blocks.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap, VecDeque},
    hash::Hash,
    time::Duration,
};

use tokio::time::Instant;

/// The retry delay for a repeatedly failing key.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay after the first failure.
    pub base: Duration,
    /// The maximum delay.
    pub max: Duration,
}

impl Default for Backoff {
    /// Returns client-go's defaults.
    fn default() -> Self {
        Backoff { base: Duration::from_millis(5), max: Duration::from_secs(1000) }
    }
}

impl Backoff {
    /// Returns the delay for the given number of previous failures.
    fn delay(&self, failures: u32) -> Duration {
        supervisor::Backoff::new(self.base, self.max).after(failures)
    }
}

/// The queue's state. It holds one entry per key, so it is bounded by the number of objects.
pub(super) struct State<K> {
    backoff: Backoff,
    waiting: VecDeque<K>,
    /// When each key became dirty. Covers keys in `waiting` and keys to be reprocessed.
    dirty: HashMap<K, Instant>,
    /// When processing of each key started.
    processing: HashMap<K, Instant>,
    later: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Delayed keys by their sequence number in `later`.
    numbered: HashMap<u64, K>,
    /// Each delayed key's due time and sequence number. An earlier time replaces a later one.
    due: HashMap<K, (Instant, u64)>,
    next_number: u64,
    failures: HashMap<K, u32>,
}

impl<K: Clone + Eq + Hash> State<K> {
    pub(super) fn new(backoff: Backoff) -> Self {
        State {
            backoff,
            waiting: VecDeque::new(),
            dirty: HashMap::new(),
            processing: HashMap::new(),
            later: BinaryHeap::new(),
            numbered: HashMap::new(),
            due: HashMap::new(),
            next_number: 0,
            failures: HashMap::new(),
        }
    }

    /// Adds a key and returns whether it was not already queued. A key being processed is requeued afterward.
    pub(super) fn add(&mut self, key: K, now: Instant) -> bool {
        if self.dirty.contains_key(&key) {
            return false;
        }
        self.dirty.insert(key.clone(), now);
        if !self.processing.contains_key(&key) {
            self.waiting.push_back(key);
        }
        true
    }

    /// Adds a key at a later time.
    pub(super) fn add_at(&mut self, key: K, at: Instant) {
        if let Some((before, number)) = self.due.get(&key) {
            if *before <= at {
                return;
            }
            self.numbered.remove(number);
        }
        let number = self.next_number;
        self.next_number += 1;
        self.later.push(Reverse((at, number)));
        self.numbered.insert(number, key.clone());
        self.due.insert(key, (at, number));
    }

    /// Requeues a failed key with increasing backoff.
    pub(super) fn add_failed(&mut self, key: K, now: Instant) {
        let failures = self.failures.entry(key.clone()).or_default();
        let delay = self.backoff.delay(*failures);
        *failures = failures.saturating_add(1);
        self.add_at(key, now + delay);
    }

    /// Resets the key's failure count.
    pub(super) fn forget(&mut self, key: &K) {
        self.failures.remove(key);
    }

    /// Adds the keys that are due and returns their count.
    pub(super) fn add_due(&mut self, now: Instant) -> usize {
        let mut added = 0;
        while let Some(Reverse((at, number))) = self.later.peek().copied() {
            let stale = !self.numbered.contains_key(&number);
            if !stale && at > now {
                break;
            }
            self.later.pop();
            if let Some(key) = self.numbered.remove(&number) {
                self.due.remove(&key);
                added += usize::from(self.add(key, now));
            }
        }
        added
    }

    /// Returns when the next key is due.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.later.peek().map(|Reverse((at, _))| *at)
    }

    /// Returns the next key and how long it waited. It is in progress until [`State::done`].
    pub(super) fn take(&mut self, now: Instant) -> Option<(K, Duration)> {
        let key = self.waiting.pop_front()?;
        let since = self.dirty.remove(&key).unwrap_or(now);
        self.processing.insert(key.clone(), now);
        Some((key, now.saturating_duration_since(since)))
    }

    /// Marks a key as processed and returns how long that took.
    pub(super) fn done(&mut self, key: &K, now: Instant) -> Duration {
        let since = self.processing.remove(key).unwrap_or(now);
        if self.dirty.contains_key(key) {
            self.waiting.push_back(key.clone());
        }
        now.saturating_duration_since(since)
    }

    /// Returns the number of waiting keys.
    pub(super) fn depth(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the total and longest processing time of the keys in progress.
    pub(super) fn unfinished(&self, now: Instant) -> (Duration, Duration) {
        let times = self.processing.values().map(|since| now.saturating_duration_since(*since));
        times.fold(Default::default(), |(sum, longest), time| (sum + time, longest.max(time)))
    }

    /// Returns whether a key is queued or in progress, or is delayed until no later than `horizon`.
    pub(super) fn has_work_before(&self, horizon: Instant) -> bool {
        !self.dirty.is_empty() || !self.processing.is_empty() || self.next_due().is_some_and(|due| due <= horizon)
    }

    /// Returns whether no key is queued, delayed or in progress.
    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.dirty.is_empty() && self.due.is_empty() && self.processing.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> (State<&'static str>, Instant) {
        (State::new(Backoff::default()), Instant::now())
    }

    #[test]
    fn a_key_waits_once_and_is_worked_on_by_one_alone() {
        let (mut s, now) = state();
        assert!(s.add("a", now) && !s.add("a", now) && s.add("b", now));
        assert_eq!((s.depth(), s.take(now).map(|(key, _)| key)), (2, Some("a")));
        assert!(s.add("a", now), "what changes meanwhile is looked at again");
        assert!(!s.add("a", now));
        assert_eq!(s.take(now).map(|(key, _)| key), Some("b"));
        assert_eq!(s.take(now), None, "a is being worked on");
        s.done(&"a", now);
        assert_eq!(s.take(now).map(|(key, _)| key), Some("a"));
        s.done(&"a", now);
        s.done(&"b", now);
        assert!(s.is_idle());
    }

    #[test]
    fn what_fails_waits_longer_each_time_until_it_is_forgotten() {
        let (mut s, now) = state();
        let mut delays = Vec::new();
        for round in 0..30 {
            s.add_failed("a", now);
            let due = s.next_due().expect("it waits");
            delays.push((due - now).as_millis());
            assert_eq!(s.add_due(due - Duration::from_millis(1)), 0, "{round}");
            assert_eq!(s.add_due(due), 1);
            s.take(due);
            s.done(&"a", due);
        }
        assert_eq!(delays[..4], [5, 10, 20, 40]);
        assert_eq!(delays[17], 655_360);
        assert_eq!(delays[18..], [1_000_000; 12]);
        s.forget(&"a");
        s.add_failed("a", now);
        assert_eq!(s.next_due(), Some(now + Duration::from_millis(5)));
    }

    #[test]
    fn the_earlier_of_two_times_counts() {
        let (mut s, now) = state();
        let at = |seconds| now + Duration::from_secs(seconds);
        s.add_at("a", at(5));
        s.add_at("a", at(9));
        s.add_at("a", at(2));
        assert_eq!(s.next_due(), Some(at(2)));
        assert_eq!(s.add_due(at(2)), 1);
        s.take(at(2));
        s.done(&"a", at(2));
        assert_eq!(s.add_due(at(20)), 0);
        assert!(s.is_idle());
    }

    #[test]
    fn distant_keys_are_no_work() {
        let (mut s, now) = state();
        let at = |seconds| now + Duration::from_secs(seconds);
        s.add_at("a", at(5));
        assert!(s.has_work_before(at(5)) && !s.has_work_before(at(4)));
        s.add("b", now);
        assert!(s.has_work_before(now));
        s.take(now);
        assert!(s.has_work_before(now));
        s.done(&"b", now);
        assert!(!s.has_work_before(now));
    }

    #[test]
    fn times_are_measured() {
        let (mut s, now) = state();
        let at = |seconds| now + Duration::from_secs(seconds);
        s.add("a", now);
        assert_eq!(s.take(at(3)), Some(("a", Duration::from_secs(3))));
        assert_eq!(s.unfinished(at(5)), (Duration::from_secs(2), Duration::from_secs(2)));
        assert_eq!(s.done(&"a", at(7)), Duration::from_secs(4));
        assert_eq!(s.unfinished(at(9)), Default::default());
    }
}
