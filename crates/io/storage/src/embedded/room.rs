//! Decides whether the disk and the memory have room for a write, by the rule in [`crate::growth`].

use std::{
    path::Path,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use super::{
    Shared,
    batch::{Batch, Change, Write},
    disk_space::{self, RESERVE},
    format::{Lifetime, Record},
    index::{Index, Size},
    memory_bound::{self, Sample, Sampler},
};
use crate::{
    Error, Expect, StoreMemory,
    growth::{Demand, Purpose},
    limits::{HEADROOM, MAX_VALUE},
};

/// What the store knows of its room. Sizes are in bytes.
pub(crate) struct Room {
    /// The disk space that the reserve's file holds.
    pub(crate) reserved: AtomicU64,
    /// An estimate of the pages that commits have freed since the last trim.
    pub(crate) loose: AtomicU64,
    /// The free pages that the file system could not take back.
    pub(crate) untrimmable: AtomicU64,
    pub(crate) memory: Sampler,
    /// The revision up to which a continuous backup has read the log, or 0 without one.
    pub(crate) shipped: AtomicU64,
}

impl Room {
    pub(crate) fn new(dir: &Path) -> Room {
        // An earlier run may have left any number of free pages.
        let loose = AtomicU64::new(RESERVE);
        Room {
            reserved: AtomicU64::new(0),
            loose,
            untrimmable: AtomicU64::new(0),
            memory: Sampler::new(dir),
            shipped: AtomicU64::new(0),
        }
    }

    /// Records a commit, with the bytes that it may have taken and freed.
    pub(crate) fn committed(&self, taken: u64, freed: u64) {
        // The old copies of the pages on its paths.
        const PATHS: u64 = 64 << 10;
        self.loose.fetch_add(freed + PATHS, Relaxed);
        self.untrimmable.store(self.untrimmable.load(Relaxed).saturating_sub(taken), Relaxed);
    }
}

/// What writes need, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need {
    pub(crate) demand: Demand,
    pub(crate) disk: u64,
    pub(crate) memory: u64,
    /// Whether a client replaces a large object. The cache may hold the old one compressed, so a value of the same size
    /// can take far more memory.
    pub(crate) may_expand: bool,
}

impl Need {
    /// Returns the need of new objects.
    pub(crate) fn growth(disk: u64, memory: u64) -> Need {
        Need { demand: Demand::Growth, disk, memory, may_expand: false }
    }

    /// Returns the most that writes may need, without looking up their keys.
    pub(crate) fn at_most(writes: &[Write]) -> Need {
        let mut need = Need::growth(0, 0);
        for write in writes {
            each_record(write, |record| {
                need.disk += disk_space::footprint(record);
                need.memory += memory_bound::estimate(Size::of(record));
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
        let need = tally.need(Demand::of(index.size(&write.key), tally.largest, *purpose));
        let is_large = tally.largest > (HEADROOM as u64).max(tally.before.bytes / 2);
        if is_large && *purpose == Purpose::Request {
            return Need { memory: memory_bound::estimate(tally.after), may_expand: true, ..need };
        }
        need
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
    largest: u64,
    disk: u64,
}

impl Tally {
    fn add(&mut self, record: &Record<'_>, index: &Index) {
        self.before.add(index.size(record.key).map_or(Size::default(), |bytes| Size { keys: 1, bytes }));
        self.after.add(Size::of(record));
        self.largest = self.largest.max(record.stored());
        self.disk += disk_space::footprint(record);
    }

    fn need(&self, demand: Demand) -> Need {
        let memory = memory_bound::estimate(self.after).saturating_sub(memory_bound::estimate(self.before));
        Need { demand, disk: self.disk, memory, may_expand: false }
    }

    fn of_group(&self) -> Need {
        self.need(Demand::of(Some(self.before.bytes), self.after.bytes, Purpose::Request))
    }
}

/// Visits the records that a write would leave, as far as their sizes go.
fn each_record(write: &Write, mut visit: impl FnMut(&Record<'_>)) {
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
        if need.demand == Demand::Essential && !need.may_expand {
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
                format!(
                    "the server's memory has reached the {} MiB that it may fill of its limit of {} MiB; delete \
                     objects, or give the server more memory",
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
