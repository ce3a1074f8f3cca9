//! A server's storage and encryption counters: plain numbers that the server exports under upstream's names.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use server_local::ServerLocal;

/// The number of keys attached to a lease when it was superseded.
pub static LEASE_KEYS: Tally = Tally::new(&[10.0, 50.0, 100.0, 500.0, 1000.0, 2500.0, 5000.0]);

/// Data key generation latency, in seconds.
pub static DATA_KEYS: Tally = Tally::new(&[
    5e-6, 1e-5, 2e-5, 4e-5, 8e-5, 1.6e-4, 3.2e-4, 6.4e-4, 1.28e-3, 2.56e-3, 5.12e-3, 1.024e-2, 2.048e-2, 4.096e-2,
]);

/// The number of failures to generate a data key.
pub static DATA_KEY_FAILURES: Count = Count::new();

/// The number of data key cache misses on reads, each requiring a plugin call.
pub static DATA_KEY_MISSES: Count = Count::new();

/// A monotonic counter.
pub struct Count(ServerLocal<AtomicU64>);

impl Count {
    const fn new() -> Self {
        Count(ServerLocal::new(AtomicU64::default))
    }

    pub(crate) fn add(&self) {
        self.0.get().fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the count.
    pub fn get(&self) -> u64 {
        self.0.get().load(Ordering::Relaxed)
    }
}

/// A histogram.
pub struct Tally {
    bounds: &'static [f64],
    noted: ServerLocal<Mutex<Noted>>,
}

#[derive(Default)]
struct Noted {
    counts: Vec<u64>,
    sum: f64,
}

/// A snapshot of a [`Tally`].
#[derive(Clone, Debug, PartialEq)]
pub struct Spread {
    /// The bucket bounds.
    pub bounds: &'static [f64],
    /// Non-cumulative counts per bucket, followed by the count above all bounds. Empty if nothing was observed.
    pub counts: Vec<u64>,
    /// The sum of all values.
    pub sum: f64,
}

impl Tally {
    const fn new(bounds: &'static [f64]) -> Self {
        Tally { bounds, noted: ServerLocal::new(Mutex::default) }
    }

    pub(crate) fn note(&self, value: f64) {
        let noted = self.noted.get();
        let mut noted = noted.lock();
        noted.counts.resize(self.bounds.len() + 1, 0);
        noted.counts[self.bounds.partition_point(|bound| *bound < value)] += 1;
        noted.sum += value;
    }

    /// Returns the recorded distribution.
    pub fn read(&self) -> Spread {
        let noted = self.noted.get();
        let noted = noted.lock();
        Spread { bounds: self.bounds, counts: noted.counts.clone(), sum: noted.sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_up_to_bounds() {
        let tally = Tally::new(&[1.0, 10.0]);
        assert_eq!(tally.read(), Spread { bounds: &[1.0, 10.0], counts: vec![], sum: 0.0 });
        [0.5, 1.0, 10.0, 11.0].into_iter().for_each(|value| tally.note(value));
        assert_eq!(tally.read(), Spread { bounds: &[1.0, 10.0], counts: vec![2, 1, 1], sum: 22.5 });
    }
}
