//! Bounds the store by the memory of its process, which holds every object.
//!
//! Two figures count. A measurement shows what the process holds now, with its watches and requests. An
//! [estimate](super::estimate) shows what the objects would take without compression, or once their caches have loaded.
//! Growth must fit by both. Other writes are judged by the measurement alone, so that statuses and leases go on.
//!
//! Only a process that runs nothing but this server is measured. In any other, the store answers for the estimate.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use platform::memory::ProcessMemory;

use super::{Shared, disk_space, estimate::MemoryEstimator, journal::SEGMENT};
use crate::{StoreMemory, growth::Demand, usage};

/// A measurement is renewed at this age, or after writes of this many bytes.
const SAMPLE_AGE: Duration = Duration::from_millis(100);
const SAMPLE_BYTES: u64 = 1 << 20;
/// The age at which it is renewed while half of the bound is free. A measurement costs as much as several writes.
const ROOMY_SAMPLE_AGE: Duration = Duration::from_secs(10);

/// Returns the bytes of a limit that growth leaves for requests, the watch history and the writes of a full store.
fn headroom(limit: u64) -> u64 {
    (limit / 4).max((limit / 3).min(256 << 20))
}

/// The last measurement.
pub(crate) struct Sampler {
    /// Whether the store's files take memory too, as on a tmpfs.
    pub(crate) has_files_in_memory: bool,
    pub(crate) estimator: MemoryEstimator,
    last: Mutex<Option<Sample>>,
}

/// The memory that counts against the limit, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    at: Instant,
    limit: u64,
    /// What is in use. It falls with each deletion.
    allocated: u64,
    /// What the kernel counts. It includes the gaps that deleted objects leave, which larger ones cannot use.
    resident: u64,
    /// What all current objects would take uncompressed.
    estimated: u64,
    /// The estimate for the writes since the measurement.
    written: u64,
}

impl Sample {
    /// Returns the bytes in use, and those at which growth is refused.
    pub(crate) fn report(&self) -> StoreMemory {
        let used = self.measured().max(self.estimated) + self.written;
        StoreMemory { used, bound: self.bound(), limit: self.limit }
    }

    fn bound(&self) -> u64 {
        self.limit - headroom(self.limit)
    }

    fn measured(&self) -> u64 {
        self.allocated.max(self.resident.saturating_sub(headroom(self.limit) / 2))
    }

    /// Returns whether the process is near the bound now. If only the estimate is, freeing memory makes no room.
    pub(crate) fn is_short(&self) -> bool {
        self.measured() > self.bound() - self.bound() / 8
    }

    /// Returns whether a write of this many bytes is within the bound for its demand.
    pub(crate) fn takes(&self, demand: Demand, bytes: u64) -> bool {
        match demand {
            Demand::Growth => self.report().used + bytes <= self.bound(),
            Demand::Essential => true,
            Demand::Small | Demand::Rewrite => {
                self.resident + self.written + bytes <= self.limit - headroom(self.limit) * 3 / 8
            }
        }
    }

    fn is_recent(&self) -> bool {
        let StoreMemory { used, bound, .. } = self.report();
        self.written < SAMPLE_BYTES && self.at.elapsed() < if used < bound / 2 { ROOMY_SAMPLE_AGE } else { SAMPLE_AGE }
    }

    /// Returns whether this much history is worth an early compaction.
    pub(crate) fn is_burdened_by(&self, history: u64) -> bool {
        self.is_short() && history >= headroom(self.limit) / 8
    }
}

impl Sampler {
    pub(crate) fn new(dir: &Path, estimator: MemoryEstimator) -> Self {
        Sampler { has_files_in_memory: platform::is_in_memory(dir), estimator, last: Mutex::new(None) }
    }

    /// Counts an accepted write until the next measurement shows it.
    pub(crate) fn add(&self, bytes: u64) {
        if let Some(sample) = &mut *self.last.lock() {
            sample.written += bytes;
        }
    }

    /// Discards the measurement, after memory was freed.
    pub(crate) fn forget(&self) {
        *self.last.lock() = None;
    }
}

impl Shared {
    /// Returns a recent measurement, if the store has a bound.
    pub(crate) fn memory(&self) -> Option<Sample> {
        let last = *self.room.memory.last.lock();
        last.filter(Sample::is_recent).or_else(|| self.measure_memory())
    }

    /// Measures now, if the store has a bound.
    pub(crate) fn measure_memory(&self) -> Option<Sample> {
        let sample = self.sample(self.options.memory?()?);
        *self.room.memory.last.lock() = Some(sample);
        if sample.is_short() {
            usage::MEMORY_IS_SHORT.notify_waiters();
        }
        Some(sample)
    }

    fn sample(&self, ProcessMemory { limit, resident, heap }: ProcessMemory) -> Sample {
        let mut files = 0;
        if self.room.memory.has_files_in_memory {
            files = disk_space::on_disk(self) + 2 * SEGMENT as u64 + disk_space::RESERVE;
        }
        let estimated = self.index().estimated_memory;
        let own = estimated.min(resident);
        Sample {
            at: Instant::now(),
            limit,
            allocated: heap.unwrap_or(own) + files,
            resident: if heap.is_some() { resident } else { own } + files,
            estimated: estimated + files,
            written: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_groups::Size;

    #[test]
    fn bounds_hold_the_documented_sizes() {
        let bound = |limit: u64| ((limit << 20) - headroom(limit << 20)) >> 20;
        assert_eq!([192, 768, 1024, 2048].map(bound), [128, 512, 768, 1536]);

        let estimate =
            |keys: u64, each: u64| MemoryEstimator::default().memory_of("", Size { keys, bytes: keys * each });
        // The full-size cluster: its pods, its nodes, and their leases with the Services and their slices.
        assert!((estimate(150_000, 6554) + estimate(5000, 10_000) + estimate(25_000, 1024)) >> 20 < bound(2048));
        // 200 MB of objects.
        assert!(estimate(100_000, 2000) >> 20 < bound(768));
    }
}
