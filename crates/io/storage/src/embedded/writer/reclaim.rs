//! Makes room for writes when it is short, and refuses those for which there is none.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::Writer;
use crate::{
    Error, Revision,
    embedded::{
        Shared,
        batch::{Batch, Change, Write},
        data_dir::DATABASE,
        disk::sound,
        disk_space::{self, RESERVE},
        free_pages::{KEPT, WORTH_A_TRIM},
        placement::{LARGE, block_size},
        repack::{CHUNK_BYTES, repack},
        room::{NEGLIGIBLE_MEMORY, Need, Shortage, each_record},
    },
    growth::Demand,
};

/// The history that is worth an early compaction, in bytes. Less stays, for continue tokens and for the
/// continuous backup.
const WORTH_A_COMPACTION: u64 = RESERVE / 8;
/// What reclaiming frees beyond the need, so that the next write does not start it again, in bytes.
const MARGIN: u64 = RESERVE / 4;
/// The pending writes that rely on the kept pages, without a search for their values' blocks, in bytes.
const UNPLACED: u64 = 1 << 20;
/// The free space below which another program may fill the disk before the next checkpoint, in bytes.
const SMALL_DISK: u64 = 1 << 30;
/// How long a batch waits for room for growth, and for other writes. The next one goes on from there.
const GROWTH_WAIT: Duration = Duration::from_secs(3);
const OTHER_WAIT: Duration = Duration::from_secs(15);
/// The least time between two warnings of one kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The progress of reclaiming.
pub(crate) struct Reclaiming {
    /// Where repacking continues, or `None` if it has reached the end.
    repack_from: Option<Revision>,
    /// The bytes dropped since it last began.
    dropped: u64,
    refused_at: Option<Instant>,
    compacted_at: Option<Instant>,
}

impl Default for Reclaiming {
    fn default() -> Self {
        Reclaiming { repack_from: Some(0), dropped: 0, refused_at: None, compacted_at: None }
    }
}

impl Reclaiming {
    /// Records the bytes that a checkpoint has dropped, and those that are left.
    pub(crate) fn dropped(&mut self, bytes: u64, stored: u64) {
        self.dropped += bytes;
        if self.dropped >= WORTH_A_COMPACTION.max(stored / 16) {
            (self.repack_from, self.dropped) = (Some(0), 0);
        }
    }
}

/// Returns whether a warning is due, given the time of the last.
fn is_due(last: &mut Option<Instant>) -> bool {
    let is_due = last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

impl Writer {
    /// Answers the writes for which there is no room, and leaves the others.
    pub(super) fn refuse_without_room(&mut self, writes: &mut Vec<Write>) {
        if writes.is_empty() {
            return;
        }
        let pending = self.shared.memtable().bytes();
        if pending > RESERVE / 2 && disk_space::available(&self.shared) < SMALL_DISK {
            // The reserve must be enough for the journal. A failure is reported through the store's health.
            let _ = self.wait_for_checkpoint();
        }
        let all = Need::at_most(writes, &self.shared.room.memory.estimator);
        if self.shared.shortage(all).is_none() {
            return self.shared.room.memory.add(all.memory);
        }
        let begun = Instant::now();
        let mut disk = 0;
        for write in std::mem::take(writes) {
            let mut need = Need::of(&write, &self.shared.index());
            need.disk += disk;
            match self.admit(need, begun) {
                Err(error) if !only_deletes(&write) => {
                    if is_due(&mut self.reclaiming.refused_at) {
                        tracing::warn!(%error, "the store is full, and refuses writes that would grow it");
                    }
                    // The caller may be gone.
                    let _ = write.answer.send(Err(error));
                }
                _ => {
                    disk = need.disk;
                    writes.push(write);
                }
            }
        }
    }

    /// Returns how many of the writes go into the next batch. On a disk that is short, those are the ones whose large
    /// values find [blocks](crate::embedded::placement), and at least one, which may draw on the reserve.
    ///
    /// All batches of the writes that were taken `since` share one wait. After it, the rest go in together.
    pub(super) fn find_blocks(&mut self, writes: &[Write], since: Instant) -> usize {
        let mut sizes = Vec::new();
        for (n, write) in writes.iter().enumerate() {
            each_record(write, |record| sizes.extend(block_size(record.value_len as usize).map(|size| (n, size))));
        }
        let Some(&(first, _)) = sizes.iter().find(|(_, size)| *size >= LARGE) else { return writes.len() };
        let total: u64 = sizes.iter().map(|(_, size)| size).sum();
        // Another program may fill a short disk before the next checkpoint.
        let is_at_risk = self.shared.memtable().bytes() + total > UNPLACED
            && disk_space::is_short(&*self.shared.folder.files, &self.shared.folder.dir);
        if !is_at_risk && !disk_space::is_exhausted(&self.shared, total) {
            return writes.len();
        }
        let need = Need::of(&writes[first], &self.shared.index());
        let deadline = since + OTHER_WAIT;
        let mut has_committed = false;
        // A failure is reported through the store's health.
        while self.checkpoint_all().is_ok() && Instant::now() < deadline {
            let Some(mut placement) = self.shared.placement() else { break };
            let unplaced = sizes.iter().find(|(_, size)| placement.take(*size).is_none() && *size >= LARGE);
            let placed = unplaced.map_or(writes.len(), |(n, _)| *n);
            if placed > first {
                placement.replace_spares();
                return placed;
            }
            // The checkpoint will find space, so no history is given up for it.
            if !disk_space::is_exhausted(&self.shared, total) {
                break;
            }
            // Any commit moves the pages that the engine's last close may have put into a spare block.
            let is_worth_a_commit = !std::mem::replace(&mut has_committed, true)
                || self.shared.index().has_garbage()
                || self.may_shorten_history(need.demand) && self.compact_early(need);
            if !is_worth_a_commit || !self.checkpoints.is_idle() || self.wait_for_checkpoint().is_err() {
                return first + 1;
            }
        }
        writes.len()
    }

    /// Fails with [`Error::NoSpace`] if there is no room for a batch that bypasses the journal.
    pub(crate) fn admit_whole(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut need = Need::of_batch(batch, &self.shared.index());
        // Many small objects, or schemas, can take more memory than the larger values that they replace.
        if self.shared.options.memory.is_some() && need.memory > NEGLIGIBLE_MEMORY {
            need.demand = Demand::Growth;
        }
        self.admit(need, Instant::now())
    }

    fn admit(&mut self, need: Need, begun: Instant) -> Result<(), Error> {
        if let Some(shortage) = self.shared.shortage(wanted(need)) {
            // A failure is reported through the store's health, and leaves the shortage.
            let _ = self.reclaim(need, shortage, begun);
            if let Some(shortage) = self.shared.shortage(need) {
                return Err(self.shared.refusal(shortage));
            }
        }
        self.shared.room.memory.add(need.memory);
        Ok(())
    }

    /// Frees space until there is enough, by the least costly means that is left.
    fn reclaim(&mut self, need: Need, shortage: Shortage, begun: Instant) -> Result<(), Error> {
        let is_in_files = matches!(shortage, Shortage::Disk) || self.shared.room.memory.has_files_in_memory;
        let has_compacted = self.compact_expired();
        if !is_in_files {
            // The checkpoints free the memory soon.
            if self.may_compact_early(need.demand, shortage, is_in_files) {
                self.compact_early(need);
            }
            return Ok(());
        }
        // What is pending counts at its most, and is worth settling first.
        if has_compacted || self.shared.memtable().bytes() >= WORTH_A_TRIM || self.checkpoints.is_busy() {
            self.checkpoint_all()?;
        }
        let wanted = wanted(need);
        let ample = Need { disk: wanted.disk + MARGIN, memory: wanted.memory + MARGIN, ..wanted };
        let deadline = begun + if need.demand == Demand::Growth { GROWTH_WAIT } else { OTHER_WAIT };
        while self.checkpoints.is_idle() && Instant::now() < deadline && self.shared.shortage(ample).is_some() {
            if self.shared.room.pages.loose() >= WORTH_A_TRIM {
                self.shared.count_free_pages(KEPT);
            } else if self.trim_surplus() {
                self.shared.room.memory.forget();
            } else if self.shared.index().has_garbage() {
                self.wait_for_checkpoint()?;
            } else if self.may_compact_early(need.demand, shortage, is_in_files) && self.compact_early(need) {
                // Only what is in the database can be dropped from it.
                self.checkpoint_all()?;
            } else if !self.repack_next()? {
                break;
            }
        }
        Ok(())
    }

    /// Trims the free pages that do not count as room. Returns whether there were enough to try.
    fn trim_surplus(&self) -> bool {
        let Shared { folder, room, .. } = &*self.shared;
        let kept = room.pages.kept(folder.files.free(&folder.dir).unwrap_or(u64::MAX));
        room.pages.known().saturating_sub(kept) >= WORTH_A_TRIM && self.shared.trim(kept)
    }

    /// Renews the room in the database's file, if the disk is short and commits may have used or moved it.
    pub(super) fn keep_free_pages(&self) {
        let Shared { folder, room, .. } = &*self.shared;
        if room.pages.loose() >= WORTH_A_TRIM && disk_space::is_short(&*folder.files, &folder.dir) {
            self.shared.count_free_pages(KEPT);
        }
    }

    /// Makes room after a checkpoint, if the next may lack it, or if the store only seems to be full.
    pub(crate) fn tend_free_pages(&self) {
        if self.checkpoints.is_busy() {
            return;
        }
        self.keep_free_pages();
        let pages = &self.shared.room.pages;
        let is_much = pages.loose() + pages.known().saturating_sub(KEPT) >= RESERVE / 2;
        let (demand, margin) = if is_much { (Demand::Growth, MARGIN) } else { (Demand::Small, 0) };
        let is_cramped = || disk_space::available(&self.shared) < disk_space::floor(demand) + margin;
        if pages.loose() >= WORTH_A_TRIM && is_cramped() {
            self.shared.count_free_pages(KEPT);
        }
        if self.checkpoints.is_idle() && pages.known() > KEPT && is_cramped() {
            self.trim_surplus();
        }
    }

    /// Trims all free pages after a checkpoint has found no space, since the engine has passed them over.
    pub(crate) fn trim_after_failure(&self) {
        let pages = &self.shared.room.pages;
        if self.checkpoints.is_idle() && pages.loose().saturating_add(pages.known()) >= WORTH_A_TRIM {
            self.shared.trim(0);
        }
    }

    /// Compacts the history that is older than was asked for, ahead of the timer. Returns whether there was any.
    fn compact_expired(&mut self) -> bool {
        let options = &self.shared.options;
        if options.compaction_interval.is_zero() || options.history.is_zero() {
            return false;
        }
        // An error means that less history is retained, or that the disk is currently unreadable.
        let Ok(expired) = self.shared.revision_before(options.history) else { return false };
        let target = expired.min(self.shipped());
        let oldest = self.shared.index().oldest;
        target > oldest && self.compact(target).is_ok()
    }

    /// Returns the revision up to which no continuous backup needs the log. One that loses its place needs a new base,
    /// for which a full disk has no room.
    fn shipped(&self) -> Revision {
        let shipped = self.shared.room.shipped.load(Relaxed);
        if shipped >= self.shared.index().oldest.max(1) { shipped } else { Revision::MAX }
    }

    /// Returns false if the owner of the store compacts it, or has asked for a history that no new object may displace.
    fn may_shorten_history(&self, demand: Demand) -> bool {
        let Shared { options, room, .. } = &*self.shared;
        let is_asked_for = !options.history.is_zero() || room.keeps_history.load(Relaxed);
        !options.compaction_interval.is_zero() && (demand != Demand::Growth || !is_asked_for)
    }

    fn may_compact_early(&self, demand: Demand, shortage: Shortage, is_in_files: bool) -> bool {
        if !self.may_shorten_history(demand) {
            return false;
        }
        let index = self.shared.index();
        is_in_files && index.history_bytes() >= WORTH_A_COMPACTION
            || matches!(shortage, Shortage::Memory(sample) if sample.is_burdened_by(index.history_memory()))
                && !index.has_garbage()
    }

    /// Compacts the older half of the revisions. Returns whether there were any. It spares what a continuous backup has
    /// yet to read, unless an essential write would be refused.
    fn compact_early(&mut self, need: Need) -> bool {
        let (oldest, newest) = {
            let index = self.shared.index();
            (index.oldest, index.revision)
        };
        let mut target = oldest + newest.saturating_sub(oldest).div_ceil(2);
        if need.demand != Demand::Essential || self.shared.shortage(need).is_none() {
            target = target.min(self.shipped());
        }
        if target <= oldest {
            return false;
        }
        if is_due(&mut self.reclaiming.compacted_at) {
            tracing::warn!("the store is short of room, and compacts its history early; delete objects or add room");
        }
        self.compact(target).is_ok()
    }

    /// Repacks the next records. Returns whether there were any, and room to do it.
    fn repack_next(&mut self) -> Result<bool, Error> {
        let shared = &self.shared;
        let has_room = disk_space::available(shared) >= CHUNK_BYTES;
        let Some(from) = self.reclaiming.repack_from.take_if(|_| has_room) else {
            return Ok(false);
        };
        let commit = || {
            let engine = shared.engine();
            let database = engine.as_ref().ok_or_else(|| shared.trouble())?;
            sound(DATABASE, || repack(database, from))
        };
        let repacked = commit().inspect_err(|error| {
            tracing::warn!(%error, "cannot repack the database, reopening it; check the disk and its free space");
            // This reports its own failures.
            let _ = shared.reopen();
        })?;
        if repacked.replaced > 0 {
            shared.folder.reserve.fill();
            shared.room.pages.committed(repacked.replaced, repacked.replaced);
        }
        self.reclaiming.repack_from = repacked.next;
        Ok(true)
    }
}

/// Returns the room that a write asks for. Reclaiming needs room itself, and another program may take what the reserve
/// lends, so it begins when the database's own room runs out.
fn wanted(need: Need) -> Need {
    match need.demand {
        Demand::Growth => need,
        _ => Need { demand: Demand::Small, disk: need.disk + KEPT, ..need },
    }
}

fn only_deletes(write: &Write) -> bool {
    match &write.change {
        Change::Put { .. } => false,
        Change::Delete { .. } => true,
        Change::All(writes) => writes.iter().all(|(_, value)| value.is_none()),
    }
}
