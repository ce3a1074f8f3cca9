//! Gives the database's free pages back to the file system, without the room for a copy.
//!
//! While the engine is closed, it has no reader and no write under way. Every page that its last commit does not link
//! to is then free, and the next commit could overwrite it.

use std::{io, ops::Range, sync::atomic::Ordering::Relaxed};

use super::{
    Shared, disk_space,
    pages::{Link, PAGE, Pages, Widths},
};

impl Shared {
    /// Trims the database, unless a snapshot is reading its file. Reads of the store wait meanwhile, and nothing else may
    /// write to it. Returns whether it was tried.
    pub(crate) fn trim(&self) -> bool {
        if self.folder.unsynced_database().is_frozen() {
            return false;
        }
        let while_closed = || {
            if let Err(error) = self.discard_free_pages() {
                tracing::warn!(%error, "cannot release the database's free pages; check the disk");
            }
        };
        // Closing commits. A failure to open is reported, and tried again before the next checkpoint.
        let reopen = || self.reopen_into(&mut self.engine.write(), while_closed);
        let _ = self.using_reserve(disk_space::commit_overhead(self), reopen);
        self.room.loose.store(0, Relaxed);
        true
    }

    fn discard_free_pages(&self) -> io::Result<()> {
        let (files, path) = (&self.folder.files, self.database_path());
        let file = files.open(&path)?;
        // The commit that is read here must be the one that a power loss leaves.
        self.folder.unsynced_database().mend(&*file)?;
        file.sync_data()?;
        let pages = Pages::of(file)?;
        let Some(used) = used_pages(&pages)? else { return Ok(()) };
        let in_use: u64 = used.iter().map(|page| page.end - page.start).sum();
        let untrimmable = match files.discard(&path, &between(used, pages.len)) {
            Ok(()) => 0,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => files.used(&path)?.saturating_sub(in_use),
            Err(error) => return Err(error),
        };
        self.room.untrimmable.store(untrimmable, Relaxed);
        Ok(())
    }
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
    for range in used.into_iter().chain(std::iter::once(len..len)) {
        if range.start > end {
            free.push(end..range.start);
        }
        end = end.max(range.end);
    }
    free
}
