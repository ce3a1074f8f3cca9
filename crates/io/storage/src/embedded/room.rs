//! Decides whether the disk and the memory have room for a write, by the rule in [`crate::growth`].

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64},
};

use super::{
    Shared,
    batch::{Batch, Change, Write},
    disk_space::{self, RESERVE},
    estimate::MemoryEstimator,
    format::{Lifetime, Record},
    free_pages::FreePages,
    index::{Index, Size},
    memory_bound::{Sample, Sampler},
};
use crate::{
    Error, Expect, Revision, StoreMemory,
    growth::{Demand, Purpose},
    limits::MAX_VALUE,
};

/// The memory that a restore may take even from a full store, in bytes. It may be the way to empty that.
pub(crate) const NEGLIGIBLE_MEMORY: u64 = 1 << 20;

/// What the store knows of its room.
pub(crate) struct Room {
    pub(crate) pages: FreePages,
    pub(crate) memory: Sampler,
    /// The revision up to which a continuous backup has read the log, or 0 without one.
    pub(crate) shipped: AtomicU64,
    /// Whether an addition takes its keys from the history.
    pub(crate) keeps_history: AtomicBool,
}

impl Room {
    pub(crate) fn new(dir: &Path, estimator: MemoryEstimator, shipped: Revision) -> Room {
        Room {
            pages: FreePages::new(),
            memory: Sampler::new(dir, estimator),
            shipped: AtomicU64::new(shipped),
            keeps_history: AtomicBool::new(false),
        }
    }
}

/// What writes need, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need {
    pub(crate) demand: Demand,
    pub(crate) disk: u64,
    pub(crate) memory: u64,
}

impl Need {
    /// Returns the need of new objects.
    pub(crate) fn growth(disk: u64, memory: u64) -> Need {
        Need { demand: Demand::Growth, disk, memory }
    }

    /// Returns the most that writes may need, without looking up their keys.
    pub(crate) fn at_most(writes: &[Write], estimator: &MemoryEstimator) -> Need {
        let mut need = Need::growth(0, 0);
        for write in writes {
            each_record(write, |record| {
                need.disk += disk_space::footprint(record);
                need.memory += estimator.memory_of(record.key, Size::of(record));
            });
        }
        need
    }

    /// Returns what a write needs.
    pub(crate) fn of(write: &Write, index: &Index) -> Need {
        let mut tally = Tally::default();
        each_record(write, |record| tally.add(record, index));
        let Change::Put { expect, purpose, .. } = &write.change else { return tally.of_group() };
        let current = index.latest(&write.key).map_or(Expect::Absent, |found| Expect::Revision(found.revision));
        if current != *expect {
            // Its conflict is the better answer.
            return tally.need(Demand::Essential);
        }
        match Demand::of(index.size(&write.key), tally.largest, *purpose) {
            Demand::Essential => tally.need(Demand::Essential),
            // What it replaces may be compressed, and frees little.
            demand => Need { demand, disk: tally.disk, memory: tally.memory_after },
        }
    }

    /// Returns what a batch needs that is written whole or not at all.
    pub(crate) fn of_batch(batch: &Batch, index: &Index) -> Need {
        let mut tally = Tally::default();
        batch.planned.iter().for_each(|planned| tally.add(&planned.entry.record(), index));
        tally.of_group()
    }
}

/// The sums over some records, and over the objects that they replace.
#[derive(Default)]
struct Tally {
    before: Size,
    after: Size,
    memory_before: u64,
    memory_after: u64,
    largest: u64,
    disk: u64,
}

impl Tally {
    fn add(&mut self, record: &Record<'_>, index: &Index) {
        let before = index.size(record.key).map_or(Size::default(), |bytes| Size { keys: 1, bytes });
        self.before.add(before);
        self.after.add(Size::of(record));
        self.memory_before += index.memory_of(record.key, before);
        self.memory_after += index.memory_of(record.key, Size::of(record));
        self.largest = self.largest.max(record.stored());
        self.disk += disk_space::footprint(record);
    }

    fn need(&self, demand: Demand) -> Need {
        Need { demand, disk: self.disk, memory: self.memory_after.saturating_sub(self.memory_before) }
    }

    fn of_group(&self) -> Need {
        self.need(Demand::of(Some(self.before.bytes), self.after.bytes, Purpose::Request))
    }
}

/// Visits the records that a write would leave, as far as their sizes go.
pub(crate) fn each_record(write: &Write, mut visit: impl FnMut(&Record<'_>)) {
    let mut sized = |key: &str, len: Option<usize>, expires: bool| {
        let (delete, value_len) = (len.is_none(), len.unwrap_or(0) as u32);
        let lifetime = expires.then_some(Lifetime { written: 1, ttl: 1 });
        visit(&Record { key, delete, create_revision: 0, previous: 0, value_len, written: 1, lifetime });
    };
    match &write.change {
        Change::Put { value, then, ttl, .. } => {
            for value in std::iter::once(value).chain(then.iter().map(|(value, _)| value)) {
                sized(&write.key, Some(value.len()), ttl.is_some());
            }
        }
        Change::Delete { .. } => sized(&write.key, None, false),
        Change::All(writes) => {
            for (key, value) in writes {
                sized(key, value.as_ref().map(|(value, _)| value.len()), false);
            }
        }
    }
}

/// What is too scarce for a write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shortage {
    Disk,
    Memory(Sample),
}

impl Shared {
    /// Returns what keeps a write from being accepted.
    pub(crate) fn shortage(&self, need: Need) -> Option<Shortage> {
        if disk_space::available(self) < need.disk + disk_space::floor(need.demand) {
            return Some(Shortage::Disk);
        }
        if need.demand == Demand::Essential {
            return None;
        }
        self.memory().filter(|sample| !sample.takes(need.demand, need.memory)).map(Shortage::Memory)
    }

    /// Returns the error for a refused write, which says what to do.
    pub(crate) fn refusal(&self, shortage: Shortage) -> Error {
        let history = if self.options.history.is_zero() { "" } else { " and shorten --history" };
        Error::NoSpace(match shortage {
            Shortage::Disk => format!(
                "the disk of {} is full; free some space on it, or delete objects{history}",
                self.folder.dir.display()
            ),
            Shortage::Memory(sample) => {
                let StoreMemory { bound, limit, .. } = sample.report();
                let cause = if sample.is_short() {
                    "the server's memory has reached"
                } else {
                    "uncompressed and in use, the objects would exceed"
                };
                format!(
                    "{cause} the {} MiB that the server may fill of its memory limit of {} MiB; delete objects, or \
                     give the server more memory",
                    bound >> 20,
                    limit >> 20
                )
            }
        })
    }

    /// Returns the refusal that a large create would get, or the failure of a write that found the disk full.
    pub(crate) fn fullness(&self) -> Option<Error> {
        if let Some((_, error @ Error::NoSpace(_))) = self.troubles.worst() {
            return Some(error);
        }
        let disk = (MAX_VALUE as u64).next_power_of_two();
        // Its request takes memory too.
        let shortage = self.shortage(Need::growth(disk, 8 * MAX_VALUE as u64))?;
        // The next write would free the history, which a full store keeps below this size.
        let would_free = self.options.history.is_zero()
            && !self.options.compaction_interval.is_zero()
            && self.index().history_bytes() >= RESERVE / 2;
        let is_in_files = matches!(shortage, Shortage::Disk) || self.room.memory.has_files_in_memory;
        (!(would_free && is_in_files)).then(|| self.refusal(shortage))
    }
}
