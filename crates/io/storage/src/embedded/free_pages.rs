//! Keeps room for the next commits inside the database's file, where no other program can take it.
//!
//! The file is sparse, and the engine knows nothing of that: it takes the start of the smallest free block that fits, and
//! of equal blocks the first. On a disk that is short, those pages get their space ahead of time, and so does a
//! [spare block](super::placement) for each size of value. The pages that a commit frees keep theirs, so deletions make
//! the room for the next ones.

use std::{
    io,
    ops::Range,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use super::{
    Shared,
    disk_space::{self, RESERVE, SPARED},
    pages::{Link, PAGE, Pages, REGION, Widths},
};

/// The free pages that keep their disk space, and that growth leaves for other writes, in bytes. The spare blocks take
/// up to 4 MiB of them.
pub(crate) const KEPT: u64 = 6 << 20;
/// The free pages that are worth counting or trimming, in bytes.
pub(crate) const WORTH_A_TRIM: u64 = RESERVE / 16;
/// The bytes before the engine's first page.
const HEADER: u64 = PAGE as u64;

/// What is known of the free pages that have disk space, in bytes.
pub(crate) struct FreePages {
    /// Those of the last count, less what commits may have taken since.
    known: AtomicU64,
    /// An estimate of what another count would add.
    loose: AtomicU64,
    /// Whether the file system cannot take them back.
    is_untrimmable: AtomicBool,
}

impl FreePages {
    pub(crate) fn new() -> FreePages {
        // An earlier run may have left any number.
        FreePages { known: AtomicU64::new(0), loose: AtomicU64::new(RESERVE), is_untrimmable: AtomicBool::new(false) }
    }

    pub(crate) fn known(&self) -> u64 {
        self.known.load(Relaxed)
    }

    pub(crate) fn loose(&self) -> u64 {
        self.loose.load(Relaxed)
    }

    /// Returns how many stay in the file while the disk has this many bytes free.
    pub(crate) fn kept(&self, free: u64) -> u64 {
        if self.is_untrimmable.load(Relaxed) {
            u64::MAX
        } else if free < SPARED / 4 {
            // Whoever has filled the disk would take them too.
            2 * KEPT
        } else {
            KEPT
        }
    }

    /// Records a commit, with the bytes that it may have taken and freed.
    pub(crate) fn committed(&self, taken: u64, freed: u64) {
        // The old copies of the pages on its paths.
        const PATHS: u64 = 64 << 10;
        let taken = taken.min(self.known());
        self.known.store(self.known() - taken, Relaxed);
        self.loose.fetch_add(taken + freed + PATHS, Relaxed);
    }

    /// Records a trim. What it has left beyond `kept` is not worth another.
    pub(crate) fn trimmed(&self, kept: u64) {
        if !self.is_untrimmable.load(Relaxed) {
            self.known.fetch_min(kept, Relaxed);
        }
    }

    pub(crate) fn cannot_trim(&self) {
        self.is_untrimmable.store(true, Relaxed);
    }

    /// Discards the count, after the file was replaced.
    pub(crate) fn forget(&self) {
        self.known.store(0, Relaxed);
        self.loose.store(RESERVE, Relaxed);
    }
}

impl Shared {
    /// Counts the free pages that have disk space. On a disk that is short, first gives it to the `kept` bytes, as far as
    /// there is any. Nothing else may write to the database meanwhile.
    pub(crate) fn count_free_pages(&self, kept: u64) {
        let (files, dir, path) = (&*self.folder.files, &self.folder.dir, self.database_path());
        let count = || -> io::Result<u64> {
            let Some(map) = self.page_map()? else { return Ok(0) };
            let in_use = size(&map.used);
            let backed = || files.used(&path).map(|used| used.saturating_sub(in_use));
            if disk_space::is_short(files, dir) {
                let kept = kept.min(backed()?.saturating_add(files.free(dir)?.saturating_sub(SPARED)));
                // Without these pages, commits draw on the reserve.
                let _ = self.allocate(&self.pages_to_keep(map, kept));
            }
            backed()
        };
        // A commit would report a file that cannot be read.
        self.room.pages.known.store(count().unwrap_or(0), Relaxed);
        self.room.pages.loose.store(0, Relaxed);
    }

    /// Returns the spare blocks, and the pages that the engine takes next for the rest of these bytes.
    pub(super) fn pages_to_keep(&self, mut map: PageMap, bytes: u64) -> Vec<Range<u64>> {
        let mut kept = if bytes > 0 { self.take_spares(&mut map) } else { Vec::new() };
        kept.extend(map.next(bytes.saturating_sub(size(&kept))));
        kept
    }

    /// Returns `None` if damage may hide some pages.
    pub(super) fn page_map(&self) -> io::Result<Option<PageMap>> {
        PageMap::read(&Pages::of(self.folder.files.open(&self.database_path())?)?)
    }

    /// Gives these ranges of the database's file disk space, in order.
    pub(super) fn allocate(&self, ranges: &[Range<u64>]) -> io::Result<()> {
        let (files, path) = (&self.folder.files, self.database_path());
        let end = ranges.iter().map(|range| range.end).max().unwrap_or(0);
        // An allocation that fails may leave a length that the engine refuses, so the file is extended in one step.
        if files.len(&path)?.is_some_and(|len| len < end) {
            files.open(&path)?.set_len(end)?;
        }
        files.allocate(&path, ranges)
    }
}

/// The parts of a database file that its current commit uses.
#[derive(Clone)]
pub(crate) struct PageMap {
    used: Vec<Range<u64>>,
    /// The end of the pages that the engine can take without growing the file.
    pub(crate) end: u64,
    /// The size of the largest block in use, in bytes.
    pub(crate) largest: u64,
}

impl PageMap {
    /// Returns `None` if damage may hide some pages.
    pub(crate) fn read(pages: &Pages) -> io::Result<Option<PageMap>> {
        let end = HEADER.saturating_add(pages.header()?.capacity()).min(pages.len);
        let Some(used) = used_pages(pages)? else { return Ok(None) };
        let largest = used.iter().map(|page| page.end - page.start).fold(HEADER, u64::max);
        // Joining adjacent pages makes each search cheaper.
        Ok(Some(PageMap { used: between(between(used, pages.len), pages.len), end, largest }))
    }

    /// Returns the map of an engine that has this many bytes of the file.
    pub(crate) fn resized(self, end: u64) -> PageMap {
        PageMap { end, ..self }
    }

    /// Marks a free block as used.
    pub(crate) fn occupy(&mut self, block: Range<u64>) {
        self.largest = self.largest.max(block.end - block.start);
        self.used.push(block);
    }

    /// Returns the free parts of the file, except for these.
    pub(crate) fn free_except(self, kept: Vec<Range<u64>>) -> Vec<Range<u64>> {
        between([kept, self.used].concat(), self.end)
    }

    /// Returns the free blocks of at least this size, in the order in which the engine takes them. They continue beyond
    /// the file's end.
    pub(crate) fn free_blocks(&self, smallest: u64) -> impl Iterator<Item = Range<u64>> + use<> {
        // The engine doubles a file, or completes its last region.
        let grow = move |end: &u64| {
            let size = end - HEADER;
            let grown = if size < REGION { size + size.max(2 * smallest) } else { (size + 1).next_multiple_of(REGION) };
            Some(HEADER + grown)
        };
        let mut used = self.used.clone();
        std::iter::successors(Some(self.end.max(2 * HEADER)), grow).flat_map(move |end| {
            let free = between(used.clone(), end).into_iter().flat_map(blocks);
            let mut free: Vec<_> = free.filter(|block| block.end - block.start >= smallest).collect();
            free.sort_unstable_by_key(|block| (block.end - block.start, block.start));
            used.extend(free.iter().cloned());
            free
        })
    }

    /// Returns the bytes that the engine takes next for small pages, in whole pages. They may lie beyond the file's end.
    fn next(&self, bytes: u64) -> Vec<Range<u64>> {
        let mut left = bytes - bytes % PAGE as u64;
        let take = |block: Range<u64>| {
            let taken = left.min(block.end - block.start);
            left -= taken;
            (taken > 0).then_some(block.start..block.start + taken)
        };
        self.free_blocks(PAGE as u64).map_while(take).collect()
    }
}

fn size(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

/// Splits free pages as the engine's buddy allocator does: each block's size is a power of two that divides its offset.
fn blocks(mut free: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        let fits = (free.end - free.start).checked_ilog2()?;
        let size = 1 << fits.min(((free.start - HEADER) | REGION).trailing_zeros());
        free.start += size;
        Some(free.start - size..free.start)
    })
}

/// Returns where the header and the pages of the current commit are, or `None` if damage may hide some.
fn used_pages(pages: &Pages) -> io::Result<Option<Vec<Range<u64>>>> {
    let header = pages.header()?;
    let Some(catalogs) = header.catalogs().filter(|_| header.is_trusted()) else { return Ok(None) };
    let mut used = Vec::new();
    used.push(0..PAGE as u64);
    for catalog in catalogs {
        let Some(tables) = pages.tables(catalog)? else { return Ok(None) };
        for tree in tables.into_values().chain([catalog]) {
            if let Some(root) = tree.root
                && !collect(pages, root, tree.widths, &mut used)?
            {
                return Ok(None);
            }
        }
    }
    Ok(Some(used))
}

/// Adds the pages of a tree, reading few of its leaves. Returns whether it found them all.
fn collect(pages: &Pages, link: Link, widths: Widths, used: &mut Vec<Range<u64>>) -> io::Result<bool> {
    used.push(link.extent());
    let page = pages.read(link, widths)?;
    let Some(children) = page.children() else { return Ok(page.is_intact && page.is_leaf()) };
    // All children are of one kind, but any may be damaged.
    let mut has_leaves = false;
    for (child, _) in &children {
        let child = pages.read(*child, widths)?;
        if child.is_intact {
            has_leaves = child.is_leaf();
            break;
        }
    }
    for (child, _) in children {
        if has_leaves {
            used.push(child.extent());
        } else if !collect(pages, child, widths, used)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the parts of a file of this length that none of the ranges covers.
fn between(mut used: Vec<Range<u64>>, len: u64) -> Vec<Range<u64>> {
    used.sort_unstable_by_key(|range| range.start);
    let (mut free, mut end) = (Vec::new(), 0);
    for range in used.into_iter().filter(|range| range.start < len).chain(std::iter::once(len..len)) {
        if range.start > end {
            free.push(end..range.start);
        }
        end = end.max(range.end);
    }
    free
}
