//! Reads the pages of a database file without the engine, as its file format 3 has them.
//!
//! Every link to a page carries that page's checksum. The engine compares them only for a whole file, and otherwise
//! trusts what it reads. [`super::integrity`] and [`super::salvage`] need to know which page is damaged.

use std::{
    collections::BTreeMap,
    io,
    ops::{Range, RangeInclusive},
};

use twox_hash::XxHash3_128;

use super::OpenFile;

/// The size of the smallest page in bytes, to which all are aligned.
pub(crate) const PAGE: usize = 4096;
const MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";
const FILE_FORMAT: u8 = 3;
/// The offset of the header's flags: which commit slot is current, whether the file is open, and whether the engine
/// trusts that slot.
const FLAGS: usize = 9;
const PRIMARY: u8 = 1;
const OPEN: u8 = 2;
const TWO_PHASE_COMMIT: u8 = 4;
/// The offsets and values of the page size, and of the header and data pages per region.
const GEOMETRY: [(usize, usize); 3] = [(12, PAGE), (16, 0), (20, 1 << 20)];
/// The offsets of the number of full regions, and of the pages after them.
const LAYOUT: [usize; 2] = [24, 28];
/// The size of a full region, in bytes.
pub(crate) const REGION: u64 = (PAGE as u64) << 20;
/// The offsets and the size of the commit slots. Each ends with its checksum.
const SLOTS: [usize; 2] = [64, 192];
const SLOT: usize = 128;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// The first page of a file.
pub(crate) struct Header(Vec<u8>);

impl Header {
    /// Returns whether the engine would use the current commit without verifying it.
    pub(crate) fn is_trusted(&self) -> bool {
        self.0.starts_with(MAGIC) && self.0[FLAGS] & TWO_PHASE_COMMIT != 0 && self.slot()[0] == FILE_FORMAT
    }

    /// Returns whether the file was not closed.
    pub(crate) fn is_open(&self) -> bool {
        self.0.starts_with(MAGIC) && self.0[FLAGS] & OPEN != 0
    }

    /// Returns the catalogs of the current commit: of the store's tables, and of the engine's. Returns `None` if the
    /// header is damaged.
    pub(crate) fn catalogs(&self) -> Option<[Tree; 2]> {
        let (slot, sum) = self.slot().split_last_chunk()?;
        let is_intact = XxHash3_128::oneshot(slot) == u128::from_le_bytes(*sum)
            && GEOMETRY.iter().all(|(at, expected)| u32_at(&self.0, *at) == Some(*expected));
        let catalog = |(exists, at): (usize, usize)| Tree {
            root: Link::parse(slot, at, at + 8).filter(|_| slot[exists] != 0),
            widths: Widths::CATALOG,
            len: 0,
        };
        is_intact.then(|| [(1, 8), (2, 40)].map(catalog))
    }

    /// Returns the bytes after the header from which the engine takes its pages. The file may be longer.
    pub(crate) fn capacity(&self) -> u64 {
        let [regions, pages] = LAYOUT.map(|at| u32_at(&self.0, at).unwrap_or(0) as u64);
        (regions * REGION).saturating_add(pages * PAGE as u64)
    }

    fn slot(&self) -> &[u8] {
        &self.0[SLOTS[usize::from(self.0[FLAGS] & PRIMARY)]..][..SLOT]
    }
}

/// A reference to a page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    /// An index (20 bits), a region (20 bits) and a size (the top 5).
    number: u64,
    sum: u128,
}

impl Link {
    fn parse(bytes: &[u8], number: usize, sum: usize) -> Option<Link> {
        Some(Link { number: u64_at(bytes, number)?, sum: u128::from_le_bytes(*bytes.get(sum..)?.first_chunk()?) })
    }

    /// Returns the page's offset in the file.
    pub(crate) fn offset(self) -> u64 {
        let (order, region) = (self.number >> 59, (self.number >> 20) & 0xf_ffff);
        (1 + (region << 20) + ((self.number & (0xf_ffff >> order)) << order)) * PAGE as u64
    }

    /// Returns the part of the file that the page takes.
    pub(crate) fn extent(self) -> Range<u64> {
        self.offset()..self.offset() + self.size()
    }

    fn size(self) -> u64 {
        (PAGE as u64) << (self.number >> 59)
    }
}

/// The widths of a tree's keys and values, or `None` where they vary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Widths(Option<usize>, Option<usize>);

impl Widths {
    pub(crate) const CATALOG: Widths = Widths(None, None);
    /// The widths in the tables that are keyed by revision.
    pub(crate) const HISTORY: Widths = Widths(Some(8), None);
}

/// A B-tree: a table, or a catalog of tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tree {
    pub(crate) root: Option<Link>,
    pub(crate) widths: Widths,
    /// The number of entries in a table.
    pub(crate) len: u64,
}

/// Tables by name.
pub(crate) type Tables = BTreeMap<String, Tree>;

/// A page that has been read.
pub(crate) struct Page {
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) widths: Widths,
    /// Whether it has the checksum of the link to it.
    pub(crate) is_intact: bool,
}

impl Page {
    pub(crate) fn is_leaf(&self) -> bool {
        self.bytes[0] == LEAF
    }

    /// Returns the number of keys.
    pub(crate) fn count(&self) -> usize {
        usize::from(u16::from_le_bytes([self.bytes[2], self.bytes[3]]))
    }

    /// Returns the number of bytes in use, which may be more than were read.
    pub(crate) fn used(&self) -> Option<usize> {
        let (last, keys) = (self.count().checked_sub(1)?, self.branch_keys());
        match self.bytes[0] {
            LEAF => Some(self.spans(last)?.1.end),
            // A checksum that left out the links would not rule out a cycle.
            BRANCH => Some(self.span(self.widths.0, (keys, keys), last)?.end).filter(|end| *end >= keys),
            _ => None,
        }
    }

    /// Returns a leaf's keys, each with the position of its value. Leaves out those that do not lie within the page.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], Range<usize>)> {
        (0..if self.is_leaf() { self.count().min(self.bytes.len() / 4) } else { 0 }).filter_map(|n| {
            let (key, value) = self.spans(n)?;
            self.bytes.get(value.clone())?;
            Some((self.bytes.get(key)?, value))
        })
    }

    /// Returns the children of an intact branch. If the keys are revisions, each comes with the highest it may hold.
    pub(crate) fn children(&self) -> Option<Vec<(Link, u64)>> {
        let count = self.count();
        let child = |n: usize| {
            let highest = u64_at(&self.bytes, self.branch_keys() + 8 * n).filter(|_| n < count);
            Some((Link::parse(&self.bytes, 8 + 16 * (count + 1) + 8 * n, 8 + 16 * n)?, highest.unwrap_or(u64::MAX)))
        };
        (self.is_intact && self.bytes[0] == BRANCH).then(|| (0..=count).map(child).collect())?
    }

    /// Returns the tables in a leaf of a catalog.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (String, Tree)> {
        self.entries().filter_map(|(name, entry)| {
            let entry = &self.bytes[entry];
            let width = |at: usize| u32_at(entry, at + 1).map(|width| (entry[at] != 0).then_some(width));
            let (widths, root) = (Widths(width(42)?, width(47)?), Link::parse(entry, 10, 18)?);
            let tree = Tree { root: (entry[9] != 0).then_some(root), widths, len: u64_at(entry, 1)? };
            Some((std::str::from_utf8(name).ok()?.to_owned(), tree))
        })
    }

    fn branch_keys(&self) -> usize {
        8 + 24 * (self.count() + 1)
    }

    /// Returns the positions of a leaf's key and value.
    fn spans(&self, n: usize) -> Option<(Range<usize>, Range<usize>)> {
        let (Widths(key, value), count) = (self.widths, self.count());
        let value_ends = 4 + if key.is_none() { 4 * count } else { 0 };
        let keys = value_ends + if value.is_none() { 4 * count } else { 0 };
        let values = self.span(key, (4, keys), count - 1)?.end;
        Some((self.span(key, (4, keys), n)?, self.span(value, (value_ends, values), n)?))
    }

    /// Returns the position of one of the items at `start`. Those of variable width have a table of their ends.
    fn span(&self, width: Option<usize>, (ends, start): (usize, usize), n: usize) -> Option<Range<usize>> {
        let end = |n: usize| u32_at(&self.bytes, ends + 4 * n);
        match width {
            Some(width) => Some(start + n * width..start + (n + 1) * width),
            None => Some(n.checked_sub(1).map_or(Some(start), end)?..end(n)?),
        }
    }
}

/// Receives the pages at the bottom of a tree, each with the revisions that it may hold if the keys are revisions.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Page, RangeInclusive<u64>);

/// A database file.
pub(crate) struct Pages {
    file: Box<dyn OpenFile>,
    pub(crate) len: u64,
}

impl Pages {
    pub(crate) fn of(file: Box<dyn OpenFile>) -> io::Result<Pages> {
        Ok(Pages { len: file.len()?, file })
    }

    /// Reads at least a page's worth of bytes. What lies beyond the end of the file is cut off, or else zero.
    pub(crate) fn bytes(&self, offset: u64, size: u64) -> io::Result<Vec<u8>> {
        let there = self.len.saturating_sub(offset).min(size) as usize;
        let mut bytes = vec![0; there.max(PAGE)];
        if there > 0 {
            self.file.read(offset, &mut bytes[..there])?;
        }
        Ok(bytes)
    }

    pub(crate) fn header(&self) -> io::Result<Header> {
        self.bytes(0, PAGE as u64).map(Header)
    }

    /// Reads the first bytes of a page that no link vouches for.
    pub(crate) fn peek(&self, offset: u64, widths: Widths) -> io::Result<Page> {
        Ok(Page { offset, bytes: self.bytes(offset, PAGE as u64)?, widths, is_intact: false })
    }

    /// Reads a page and compares its checksum.
    pub(crate) fn read(&self, link: Link, widths: Widths) -> io::Result<Page> {
        let offset = link.offset();
        let page = Page { offset, bytes: self.bytes(offset, link.size())?, widths, is_intact: false };
        let sum = page.used().and_then(|used| page.bytes.get(..used)).map(XxHash3_128::oneshot);
        Ok(Page { is_intact: sum == Some(link.sum), ..page })
    }

    /// Visits a tree's leaves in order, and the damaged pages that hide the others.
    pub(crate) fn walk(&self, tree: Tree, visit: Visit<'_>) -> io::Result<()> {
        tree.root.map_or(Ok(()), |root| self.descend(root, tree.widths, 0..=u64::MAX, visit))
    }

    // The checksums rule out a cycle.
    fn descend(&self, link: Link, widths: Widths, keys: RangeInclusive<u64>, visit: Visit<'_>) -> io::Result<()> {
        let page = self.read(link, widths)?;
        let Some(children) = page.children() else {
            visit(page, keys);
            return Ok(());
        };
        let mut lowest = *keys.start();
        for (child, highest) in children {
            self.descend(child, widths, lowest..=highest.min(*keys.end()), visit)?;
            lowest = highest.saturating_add(1);
        }
        Ok(())
    }

    /// Returns the tables of a catalog, or `None` if it is damaged.
    pub(crate) fn tables(&self, catalog: Tree) -> io::Result<Option<Tables>> {
        let (mut tables, mut is_intact) = (Tables::new(), true);
        self.walk(catalog, &mut |page, _| {
            is_intact &= page.is_intact;
            tables.extend(page.tables());
        })?;
        Ok(is_intact.then_some(tables))
    }
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embedded::{FileSystem as _, LocalFiles};

    #[test]
    fn branch_cannot_link_to_itself() {
        // Its key ends at byte 0, so the checksum would be that of no bytes.
        let link = Link { number: 0, sum: XxHash3_128::oneshot(&[]) };
        let dir = tempfile::tempdir().unwrap();
        let file = LocalFiles.create(&dir.path().join("file")).unwrap();
        file.set_len(2 * PAGE as u64).unwrap();
        file.write(link.offset(), &[&[BRANCH, 0, 1, 0, 0, 0, 0, 0][..], &link.sum.to_le_bytes()].concat()).unwrap();
        let catalog = Tree { root: Some(link), widths: Widths::CATALOG, len: 0 };
        assert!(Pages::of(file).unwrap().tables(catalog).unwrap().is_none());
    }
}
