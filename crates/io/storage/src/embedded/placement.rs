//! Steers large values into the free blocks that have disk space, once the disk has none left.
//!
//! A large value takes a block of its own, and the engine may choose a hole while another block has space. Moving that
//! space through the file system would offer it to other programs. So the holes are occupied instead, by placeholders
//! that the same transaction removes before they are written.

use std::ops::Range;

use redb::{Database, TableDefinition, WriteTransaction};

use super::{
    Shared,
    disk::{failed, is_out_of_space},
    disk_space,
    format::SUM,
    free_pages::PageMap,
    memtable::Entries,
    pages::PAGE,
};
use crate::{Error, Revision, limits::MAX_LOCAL_VALUE};

/// The most holes that one commit skips.
const MAX_SKIPPED: usize = 256;
/// The most bytes of holes that one value skips, since their placeholders are in memory together.
const MAX_SKIPPED_BYTES: u64 = 32 << 20;
/// The size of the largest value's block, in bytes.
const LARGEST: u64 = (MAX_LOCAL_VALUE as u64).next_power_of_two();

/// The smallest block that is worth the commits which steering costs, in bytes. Smaller values find the kept pages, or
/// take little from the reserve. They are steered only beside a large one, whose block they might split.
pub(crate) const LARGE: u64 = 128 << 10;

/// Returns the size of the block for a value of this length, unless it fits into a page.
pub(crate) fn block_size(len: usize) -> Option<u64> {
    // The leaf's header, the value's end and its key.
    const LEAF: usize = 16;
    let size = (LEAF + len + SUM).next_power_of_two();
    (size > PAGE).then_some(size as u64)
}

/// Finds blocks with disk space for the values of one commit, in their order.
pub(crate) struct Placement<'a> {
    shared: &'a Shared,
    map: PageMap,
    spares: Vec<Range<u64>>,
    skipped: usize,
}

impl Placement<'_> {
    /// Takes a block of this size, and returns how many the engine must skip for it. It splits no larger spare block,
    /// because the old version of its value could not replace that.
    pub(crate) fn take(&mut self, size: u64) -> Option<usize> {
        let is_allowed = |block: &Range<u64>| {
            !self.spares.iter().any(|spare| spare.end - spare.start > size && spare.contains(&block.start))
        };
        let (holes, block) = self.shared.find_block(&self.map, size, MAX_SKIPPED - self.skipped, is_allowed)?;
        self.skipped += holes;
        self.map.occupy(block);
        Some(holes)
    }

    /// Replaces the spare blocks that were taken, as far as the disk has space.
    pub(crate) fn replace_spares(mut self) {
        self.shared.take_spares(&mut self.map);
    }
}

impl Shared {
    /// Returns `None` if the database cannot be read, which a commit would report. Nothing else may write to it while the
    /// result is in use.
    pub(crate) fn placement(&self) -> Option<Placement<'_>> {
        let map = self.page_map().ok()??;
        Some(Placement { shared: self, spares: self.take_spares(&mut map.clone()), map, skipped: 0 })
    }

    /// Takes one block of each size that the rewrite of a stored value may need, which may add a little to it.
    pub(crate) fn take_spares(&self, map: &mut PageMap) -> Vec<Range<u64>> {
        let mut spares = Vec::new();
        let mut size = (2 * map.largest).min(LARGEST);
        while size > PAGE as u64 {
            // The engine takes small pages from a block that its end cuts in two.
            let is_whole = |block: &Range<u64>| block.end <= map.end || block.start >= map.end;
            if let Some((_, block)) = self.find_block(map, size, MAX_SKIPPED, is_whole) {
                map.occupy(block.clone());
                spares.push(block);
            }
            size /= 2;
        }
        spares
    }

    /// Returns the engine's first allowed block of this size that has disk space or gets it, and how many come before it.
    fn find_block(
        &self,
        map: &PageMap,
        size: u64,
        most_skipped: usize,
        is_allowed: impl Fn(&Range<u64>) -> bool,
    ) -> Option<(usize, Range<u64>)> {
        let len = self.folder.files.len(&self.database_path()).ok()??;
        let most_skipped = most_skipped.min((MAX_SKIPPED_BYTES / size) as usize);
        let starts = map.free_blocks(size).flat_map(|free| free.step_by(size as usize));
        let blocks = starts.map(|start| start..start + size).take(most_skipped + 1).enumerate();
        let mut is_full = false;
        for (skipped, block) in blocks.filter(|(_, block)| is_allowed(block)) {
            if is_full && block.end > len {
                continue;
            }
            // An allocated range shows as a hole until it is written, but allocating it again takes no space.
            is_full = self.allocate(std::slice::from_ref(&block)).is_err_and(|error| is_out_of_space(&error));
            if !is_full {
                return Some((skipped, block));
            }
        }
        None
    }

    /// Returns how many holes each of these entries skips in their commit. It ends before the first large one that finds no
    /// block.
    pub(crate) fn plan_skips(&self, database: &Database, entries: &Entries) -> Result<Vec<usize>, Error> {
        let sizes = || entries.values().map(|entry| block_size(entry.record().value_len as usize));
        if sizes().flatten().all(|size| size < LARGE) || !disk_space::is_exhausted(self, 0) {
            return Ok(Vec::new());
        }
        // After a start, or beside a reader, the engine withholds what its last commit has freed until the next one.
        let mut empty = database.begin_write().map_err(failed)?;
        empty.set_quick_repair(true);
        empty.commit().map_err(failed)?;
        let Some(mut placement) = self.placement() else { return Ok(Vec::new()) };
        let mut take = |size| {
            placement.take(size).or_else(|| {
                // These writes are acknowledged, so they come before the spare blocks.
                placement.spares.clear();
                placement.take(size).or((size < LARGE).then_some(0))
            })
        };
        Ok(sizes().map_while(|size| size.map_or(Some(0), &mut take)).collect())
    }
}

/// Runs `insert` while the next blocks for a value of this length are occupied.
pub(crate) fn skipping(
    write: &WriteTransaction,
    holes: usize,
    len: usize,
    insert: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    if holes == 0 {
        return insert();
    }
    // A table lends one value at a time, and the engine never writes a page that it has lent.
    let name = format!("placeholder {holes}");
    let mut table = write.open_table(TableDefinition::<Revision, &[u8]>::new(&name)).map_err(failed)?;
    let placeholder = table.insert_reserve(0, len + SUM).map_err(failed)?;
    skipping(write, holes - 1, len, insert)?;
    drop(placeholder);
    // This must come before the next allocation, which could evict the page to the file.
    table.remove(0).map_err(failed)?;
    write.delete_table(table).map(drop).map_err(failed)
}
