//! Finds the bytes of a database file that are in use, so that a snapshot can leave out all others.
//!
//! Free pages, and the unused ends of the others, still hold what was deleted: for example a Secret from before it was
//! encrypted. The engine has no interface for this, so its B-trees are walked as its file format (version 3) has them.

use std::ops::Range;

use crate::Error;

/// The engine's page size in bytes, which is the same on every platform. Larger pages are multiples of it.
pub(crate) const BLOCK: usize = 4096;
const FILE_FORMAT: u8 = 3;
/// The offsets in the file's header: flags, page size, header and data pages per region, and the two commit slots.
const FLAGS: usize = 9;
const LAYOUT: [usize; 3] = [12, 16, 20];
const SLOTS: [usize; 2] = [64, 192];
/// The offsets in a commit slot of the user's and the system's catalog: whether it exists, and its root page.
const CATALOGS: [(usize, usize); 2] = [(1, 8), (2, 40)];
/// The offsets in a catalog entry of the optional root page, key width and value width.
const TABLE: [usize; 3] = [9, 42, 47];
const PLAIN_TABLE: u8 = 3;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// Reads from a file at an offset.
pub(crate) type ReadAt<'a> = &'a dyn Fn(u64, &mut [u8]) -> Result<(), Error>;

/// The number of leading bytes in use in each block of a file.
pub(crate) struct Usage(Vec<u16>);

/// A B-tree's fixed key and value widths, and whether its values describe other trees.
#[derive(Clone, Copy)]
struct Tree {
    key: Option<usize>,
    value: Option<usize>,
    is_catalog: bool,
}

impl Usage {
    /// Walks the current commit of a file of `len` bytes. Fails with [`Error::Corrupt`] for an invalid page.
    pub(crate) fn of(len: u64, read: ReadAt<'_>) -> Result<Usage, Error> {
        let invalid = |at: u64| Error::Corrupt(format!("store.redb: the page at byte {at} is damaged"));
        let (mut usage, mut page) = (Usage(vec![0; (len as usize).div_ceil(BLOCK)]), vec![0; BLOCK]);
        read(0, &mut page)?;
        let (layout, mut pending) = header(&page).ok_or_else(|| invalid(0))?;
        usage.mark(0, BLOCK);
        while let Some((number, tree)) = pending.pop() {
            let Range { start, end } = layout.locate(number);
            // A page that was reached before would make the walk endless.
            if end > len || usage.0[start as usize / BLOCK] != 0 {
                return Err(invalid(start));
            }
            let size = (end - start) as usize;
            page.resize(BLOCK, 0);
            read(start, &mut page)?;
            // A large leaf is one value, and its first block says how long.
            if size > BLOCK && (tree.is_catalog || page[0] != LEAF || page[2..4] != [1, 0]) {
                page.resize(size, 0);
                read(start, &mut page)?;
            }
            let used = tree.visit(&page, &mut pending).filter(|used| (1..=size).contains(used));
            usage.mark(start, used.ok_or_else(|| invalid(start))?);
        }
        Ok(usage)
    }

    fn mark(&mut self, start: u64, bytes: usize) {
        for (block, done) in self.0[start as usize / BLOCK..].iter_mut().zip((0..bytes).step_by(BLOCK)) {
            *block = (bytes - done).min(BLOCK) as u16;
        }
    }

    /// Zeroes the unused bytes in a piece of the file that starts at a block. Returns whether any was not zero.
    pub(crate) fn scrub(&self, start: u64, piece: &mut [u8]) -> bool {
        let mut has_changed = false;
        for (block, used) in piece.chunks_mut(BLOCK).zip(&self.0[start as usize / BLOCK..]) {
            let unused = block.get_mut(usize::from(*used)..).unwrap_or_default();
            has_changed |= *unused != [0; BLOCK][..unused.len()];
            unused.fill(0);
        }
        has_changed
    }
}

/// The numbers of header and data blocks in each region of the file.
struct Layout {
    header: u64,
    data: u64,
}

impl Layout {
    /// Returns a page's bytes. Its number holds an index (20 bits), a region (20 bits) and a size (the top 5).
    fn locate(&self, number: u64) -> Range<u64> {
        let (order, region) = (number >> 59, (number >> 20) & 0xf_ffff);
        let first = 1 + region * (self.header + self.data) + self.header + ((number & (0xf_ffff >> order)) << order);
        first.saturating_mul(BLOCK as u64)..(first + (1 << order)).saturating_mul(BLOCK as u64)
    }
}

/// Returns the file's layout and the root pages of its catalogs.
fn header(page: &[u8]) -> Option<(Layout, Vec<(u64, Tree)>)> {
    let [size, header, data] = LAYOUT.map(|at| u32_at(page, at));
    let slot = &page[SLOTS[usize::from(page[FLAGS] & 1)]..];
    if size? != BLOCK || slot[0] != FILE_FORMAT {
        return None;
    }
    let catalog = Tree { key: None, value: None, is_catalog: true };
    let roots = CATALOGS.iter().filter(|(exists, _)| slot[*exists] != 0);
    let roots = roots.map(|(_, root)| Some((u64_at(slot, *root)?, catalog))).collect::<Option<_>>()?;
    Some((Layout { header: header? as u64, data: data? as u64 }, roots))
}

impl Tree {
    /// Adds the pages that a page points to, and returns how many of its bytes are in use.
    fn visit(self, page: &[u8], pending: &mut Vec<(u64, Tree)>) -> Option<usize> {
        let count = usize::from(u16::from_le_bytes([page[2], page[3]]));
        // Keys and values of variable width have a table of their end offsets.
        let end = |width: Option<usize>, table: usize, start: usize| match width {
            Some(width) => Some(start + count * width),
            None => u32_at(page, table + 4 * count.checked_sub(1)?),
        };
        match page[0] {
            BRANCH => {
                let (children, keys) = (8 + 16 * (count + 1), 8 + 24 * (count + 1));
                for at in (children..keys).step_by(8) {
                    pending.push((u64_at(page, at)?, self));
                }
                end(self.key, keys, keys)
            }
            LEAF => {
                let value_ends = 4 + if self.key.is_none() { 4 * count } else { 0 };
                let keys = value_ends + if self.value.is_none() { 4 * count } else { 0 };
                let values = end(self.key, 4, keys)?;
                if self.is_catalog {
                    let mut start = values;
                    for entry in 0..count {
                        let end = u32_at(page, value_ends + 4 * entry)?;
                        add_table(page.get(start..end)?, pending)?;
                        start = end;
                    }
                }
                end(self.value, value_ends, values)
            }
            _ => None,
        }
    }
}

/// Adds the root page of the table that a catalog entry describes, unless the table is empty.
fn add_table(entry: &[u8], pending: &mut Vec<(u64, Tree)>) -> Option<()> {
    let [root, key, value] = TABLE;
    let width = |at: usize| u32_at(entry, at + 1).map(|width| (entry[at] != 0).then_some(width));
    let tree = Tree { key: width(key)?, value: width(value)?, is_catalog: false };
    if entry[root] != 0 {
        pending.push((u64_at(entry, root + 1)?, tree));
    }
    (entry[0] == PLAIN_TABLE).then_some(())
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::{
        Embedded, EmbeddedOptions, UnsyncedFiles,
        data_dir::DATABASE,
        snapshot::{open_snapshot, scrub_file},
    };
    use crate::Store;

    #[tokio::test(flavor = "multi_thread")]
    async fn compacted_values_leave_no_trace() {
        let dir = tempfile::tempdir().expect("a directory");
        let options = EmbeddedOptions { files: std::sync::Arc::new(UnsyncedFiles), ..EmbeddedOptions::default() };
        let store = Embedded::open(dir.path(), options).expect("open");
        let snapshot = dir.path().join("snapshot");
        // Every third key keeps its value, so that pages lose only a part of theirs.
        for (text, step) in [("plaintext", 1), ("encrypted", 1), ("rewritten", 3)] {
            let value = |n: usize| Bytes::from(text.repeat(if n.is_multiple_of(100) { 9000 } else { 1 + n % 200 }));
            let writes = (0..2000).step_by(step).map(|n| (format!("/{n}").into(), Some(value(n))));
            store.write_all(writes.collect()).await.expect("written");
            store.compact(store.revision().await.expect("a revision")).await.expect("compacted");
            // The first checkpoint may have begun before the compaction.
            drop(store.read_snapshot().await.expect("checkpointed"));
            store.snapshot(snapshot.clone()).await.expect("saved");
        }
        assert!(open_snapshot(&snapshot).expect("opens").check_integrity().expect("checked"));
        store.close().await;
        let has =
            |path, text: &str| memchr::memmem::find(&std::fs::read(path).expect("read"), text.as_bytes()).is_some();
        assert!(has(&snapshot, "encrypted") && !has(&snapshot, "plaintext"));

        // A fork that shares its blocks is scrubbed in place.
        let clone = dir.path().join(DATABASE);
        assert!(has(&clone, "plaintext"));
        let file = super::super::FileSystem::open(&UnsyncedFiles, &clone).expect("open");
        scrub_file(&*file, &clone).expect("scrubbed");
        assert!(!has(&clone, "plaintext"));
        assert!(redb::Database::open(&clone).expect("opens").check_integrity().expect("checked"));
    }
}
