//! Makes room for writes when it is short, and refuses those for which there is none.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use super::Writer;
use crate::{
    Error, Revision,
    embedded::{
        batch::{Batch, Change, Write},
        data_dir::DATABASE,
        disk::sound,
        disk_space::{self, RESERVE},
        repack::{CHUNK_BYTES, repack},
        room::{Need, Shortage},
    },
    growth::Demand,
};

/// The free pages that are worth reopening the database, in bytes.
const WORTH_A_TRIM: u64 = RESERVE / 16;
/// The history that is worth an early compaction, in bytes. Less stays, for continue tokens and for the
/// continuous backup.
const WORTH_A_COMPACTION: u64 = RESERVE / 8;
/// What reclaiming frees beyond the need, so that the next write does not start it again, in bytes.
const MARGIN: u64 = RESERVE / 4;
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
        let all = Need::at_most(writes);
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

    /// Fails with [`Error::NoSpace`] if there is no room for a batch that bypasses the journal.
    pub(crate) fn admit_whole(&mut self, batch: &Batch) -> Result<(), Error> {
        let need = Need::of_batch(batch, &self.shared.index());
        self.admit(need, Instant::now())
    }

    fn admit(&mut self, need: Need, begun: Instant) -> Result<(), Error> {
        // Reclaiming needs room itself, so essential writes do not put it off until they would be refused.
        let wanted = Need { demand: need.demand.max(Demand::Small), ..need };
        if let Some(shortage) = self.shared.shortage(wanted) {
            let is_urgent =
                need.demand == Demand::Essential && !need.may_expand && self.shared.shortage(need).is_some();
            // A failure is reported through the store's health, and leaves the shortage.
            let _ = self.reclaim(wanted, shortage, begun, is_urgent);
            if let Some(shortage) = self.shared.shortage(need) {
                return Err(self.shared.refusal(shortage));
            }
        }
        self.shared.room.memory.add(need.memory);
        Ok(())
    }

    /// Frees space until there is enough, by the least costly means that is left.
    fn reclaim(&mut self, need: Need, shortage: Shortage, begun: Instant, is_urgent: bool) -> Result<(), Error> {
        let is_in_files = matches!(shortage, Shortage::Disk) || self.shared.room.memory.has_files_in_memory;
        if !is_in_files {
            // The checkpoints free the memory soon.
            if self.may_compact_early(need.demand, shortage, is_in_files) {
                self.compact_early(is_urgent);
            }
            return Ok(());
        }
        // What is pending counts at its most, and is worth settling first.
        if self.shared.memtable().bytes() >= WORTH_A_TRIM || self.checkpoints.is_busy() {
            self.checkpoint_all()?;
        }
        let ample = Need { disk: need.disk + MARGIN, memory: need.memory + MARGIN, ..need };
        let deadline = begun + if need.demand == Demand::Growth { GROWTH_WAIT } else { OTHER_WAIT };
        while self.checkpoints.is_idle() && Instant::now() < deadline && self.shared.shortage(ample).is_some() {
            if self.has_loose_pages() && self.shared.trim() {
                self.shared.room.memory.forget();
            } else if self.shared.index().has_garbage() {
                self.wait_for_checkpoint()?;
            } else if self.may_compact_early(need.demand, shortage, is_in_files) && self.compact_early(is_urgent) {
                // Only what is in the database can be dropped from it.
                self.checkpoint_all()?;
            } else if !self.repack_next()? {
                break;
            }
        }
        Ok(())
    }

    fn has_loose_pages(&self) -> bool {
        self.shared.room.loose.load(Relaxed) >= WORTH_A_TRIM
    }

    /// Trims the database after a checkpoint, if the next may lack space, or if the store only seems to be full.
    pub(crate) fn trim_if_cramped(&mut self, has_failed: bool) {
        if !self.checkpoints.is_idle() || !self.has_loose_pages() {
            return;
        }
        let is_much = self.shared.room.loose.load(Relaxed) >= RESERVE / 2;
        let wanted = if is_much { RESERVE + MARGIN } else { disk_space::floor(Demand::Small) };
        if has_failed || disk_space::available(&self.shared) < wanted {
            self.shared.trim();
        }
    }

    fn may_compact_early(&self, demand: Demand, shortage: Shortage, is_in_files: bool) -> bool {
        let options = &self.shared.options;
        // The owner of the store compacts it, or has asked for a history that no new object may displace.
        if options.compaction_interval.is_zero() || demand == Demand::Growth && !options.history.is_zero() {
            return false;
        }
        let index = self.shared.index();
        is_in_files && index.history_bytes() >= WORTH_A_COMPACTION
            || matches!(shortage, Shortage::Memory(sample) if sample.is_burdened_by(index.history_memory()))
                && !index.has_garbage()
    }

    /// Compacts the older half of the revisions. Returns whether there were any. Unless it `is_urgent`, it spares what a
    /// continuous backup has yet to read, since that would need a new base, for which a full disk has no room.
    fn compact_early(&mut self, is_urgent: bool) -> bool {
        let (oldest, newest) = {
            let index = self.shared.index();
            (index.oldest, index.revision)
        };
        let shipped = Some(self.shared.room.shipped.load(Relaxed)).filter(|at| !is_urgent && *at >= oldest.max(1));
        let target = (oldest + newest.saturating_sub(oldest).div_ceil(2)).min(shipped.unwrap_or(newest));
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
        let Some(from) = self.reclaiming.repack_from.take_if(|_| disk_space::available(shared) >= CHUNK_BYTES) else {
            return Ok(false);
        };
        let commit = || {
            let engine = shared.engine();
            let database = engine.as_ref().ok_or_else(|| shared.trouble())?;
            sound(DATABASE, || repack(database, from))
        };
        let bytes = CHUNK_BYTES + disk_space::commit_overhead(shared);
        let repacked = shared.using_reserve(bytes, commit).inspect_err(|error| {
            tracing::warn!(%error, "cannot repack the database, reopening it; check the disk and its free space");
            // This reports its own failures.
            let _ = shared.reopen();
        })?;
        if repacked.replaced > 0 {
            shared.room.committed(repacked.replaced, repacked.replaced);
        }
        self.reclaiming.repack_from = repacked.next;
        Ok(true)
    }
}

fn only_deletes(write: &Write) -> bool {
    match &write.change {
        Change::Put { .. } => false,
        Change::Delete { .. } => true,
        Change::All(writes) => writes.iter().all(|(_, value)| value.is_none()),
    }
}
