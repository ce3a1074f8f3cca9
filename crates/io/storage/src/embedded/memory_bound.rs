//! Bounds the store by the memory of its process, which holds every object.
//!
//! An object's size says little of its memory: similar ones are compressed, and a CRD takes many times its JSON. So a
//! process that runs only this server is measured. In any other, the store answers only for an estimate of its objects.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use platform::memory::ProcessMemory;

use super::{Shared, disk_space, index::Size, journal::SEGMENT};
use crate::{StoreMemory, growth::Demand, usage};

/// A measurement is renewed at this age, or after writes of this many bytes.
const SAMPLE_AGE: Duration = Duration::from_millis(100);
const SAMPLE_BYTES: u64 = 1 << 20;
/// The age at which it is renewed while half of the bound is free. A measurement costs as much as several writes.
const ROOMY_SAMPLE_AGE: Duration = Duration::from_secs(10);
/// The memory of an object beside its bytes, in the store's index and in its cache.
const OBJECT: u64 = 1536;

/// Returns the estimated memory of uncompressed objects, in bytes.
pub(crate) fn estimate(size: Size) -> u64 {
    size.bytes + size.bytes / 5 + size.keys * OBJECT
}

/// Returns the bytes of a limit that growth leaves for requests, the watch history and the writes of a full store.
fn headroom(limit: u64) -> u64 {
    (limit / 4).max((limit / 3).min(256 << 20))
}

/// The last measurement.
pub(crate) struct Sampler {
    /// Whether the store's files take memory too, as on a tmpfs.
    pub(crate) has_files_in_memory: bool,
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
    /// The estimate for the objects that no cache has loaded yet.
    uncached: u64,
    /// The estimate for the writes since the measurement.
    written: u64,
}

impl Sample {
    /// Returns the bytes in use, and those at which growth is refused.
    pub(crate) fn report(&self) -> StoreMemory {
        let headroom = headroom(self.limit);
        let used = self.allocated.max(self.resident.saturating_sub(headroom / 2)) + self.uncached + self.written;
        StoreMemory { used, bound: self.limit - headroom, limit: self.limit }
    }

    /// Returns whether a write of this many bytes is within the bound for its demand.
    pub(crate) fn takes(&self, demand: Demand, bytes: u64) -> bool {
        match demand {
            Demand::Growth => self.report().used + bytes <= self.report().bound,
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
        history >= headroom(self.limit) / 8
    }
}

impl Sampler {
    pub(crate) fn new(dir: &Path) -> Self {
        Sampler { has_files_in_memory: platform::is_in_memory(dir), last: Mutex::new(None) }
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
        let StoreMemory { used, bound, .. } = sample.report();
        if used > bound - bound / 8 {
            usage::MEMORY_IS_SHORT.notify_waiters();
        }
        Some(sample)
    }

    fn sample(&self, ProcessMemory { limit, resident, heap }: ProcessMemory) -> Sample {
        let mut files = 0;
        if self.room.memory.has_files_in_memory {
            files = disk_space::on_disk(self) + 2 * SEGMENT as u64 + disk_space::RESERVE;
        }
        let index = self.index();
        let uncached = estimate(index.uncached);
        let own = (estimate(index.current) - uncached).min(resident);
        let (allocated, resident) = heap.map_or((own, own), |heap| (heap, resident));
        let (allocated, resident) = (allocated + files, resident + files);
        Sample { at: Instant::now(), limit, allocated, resident, uncached, written: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_hold_the_documented_sizes() {
        let bound = |limit: u64| ((limit << 20) - headroom(limit << 20)) >> 20;
        assert_eq!([192, 768, 1024, 2048].map(bound), [128, 512, 768, 1536]);
        // The full-size cluster, even if none of its pods can be compressed.
        assert!(estimate(Size { keys: 170_000, bytes: 150_000 * 6554 + 20_000 * 2048 }) >> 20 < bound(2048));
    }
}
