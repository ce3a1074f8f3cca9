//! Verifies the structure of a database file before the engine opens it.
//!
//! Records and values have their own checksums, but a damaged page could still hide a record, point to an old one, or
//! let the engine overwrite a page in use. So every page is verified, except for the leaves of the values: they are most
//! of the file, and damage to one costs only the values in it.

use std::{io, path::Path};

use redb::TableHandle as _;

use super::{
    data_dir::{DATABASE, FIRST},
    disk::io_failed,
    files::FileSystem,
    format::{LOG, VALUES},
    pages::{Link, Page, Pages, Tree, Widths, u64_at},
};
use crate::Error;

/// Fails with [`Error::Corrupt`] if a page is damaged that the engine would trust.
pub(crate) fn verify(files: &dyn FileSystem, path: &Path) -> Result<(), Error> {
    match files.open(path).and_then(Pages::of).and_then(|pages| first_damage(&pages)) {
        Ok(None) => Ok(()),
        Ok(Some(what)) => Err(Error::Corrupt(format!("{DATABASE}: {what}"))),
        Err(error) => Err(io_failed(&error, &format!("cannot read {}", path.display()))),
    }
}

/// Returns whether a database file exists and was not closed.
pub(crate) fn was_left_open(files: &dyn FileSystem, path: &Path) -> bool {
    files.open(path).and_then(Pages::of).and_then(|pages| pages.header()).is_ok_and(|header| header.is_open())
}

fn first_damage(pages: &Pages) -> io::Result<Option<String>> {
    if pages.header()?.is_trusted() { damage_in_commit(pages) } else { Ok(None) }
}

/// Describes the first damaged page of the current commit.
pub(crate) fn damage_in_commit(pages: &Pages) -> io::Result<Option<String>> {
    let Some(catalogs) = pages.header()?.catalogs() else { return Ok(Some("its header is damaged".into())) };
    for catalog in catalogs {
        let Some(tables) = pages.tables(catalog)? else {
            return Ok(Some("its list of tables is damaged or cut off".into()));
        };
        for (name, tree) in tables {
            let damage = match tree.root {
                Some(root) if name == VALUES.name() => in_branches(pages, root, true)?.map(|at| (at, String::new())),
                _ => in_table(pages, tree, name == LOG.name())?,
            };
            if let Some((offset, content)) = damage {
                let what = if offset < pages.len { "is damaged" } else { "is cut off" };
                return Ok(Some(format!("table {name}: the page at byte {offset}{content} {what}")));
            }
        }
    }
    Ok(None)
}

/// Returns the offset of a table's first damaged page, and a clause on what a page of the log held.
fn in_table(pages: &Pages, tree: Tree, is_log: bool) -> io::Result<Option<(u64, String)>> {
    let mut first = None;
    pages.walk(tree, &mut |page, revisions| {
        if !page.is_intact && first.is_none() {
            let (lowest, highest) = revisions.into_inner();
            let content = match (is_log, lowest.max(FIRST + 1), highest) {
                (false, ..) => String::new(),
                (true, lowest, u64::MAX) => format!(", with the keys written from revision {lowest} on,"),
                (true, lowest, _) => format!(", with the keys written at revisions {lowest} to {highest},"),
            };
            first = Some((page.offset, content));
        }
    })?;
    Ok(first)
}

/// Returns the offset of the first damaged branch of the values. The last leaf counts too if it is malformed, because new
/// values would be lost in it.
fn in_branches(pages: &Pages, link: Link, is_last: bool) -> io::Result<Option<u64>> {
    let page = pages.read(link, Widths::HISTORY)?;
    let Some(children) = page.children() else { return Ok((!is_well_formed(&page)).then_some(page.offset)) };
    // All children are of one kind, but any may be damaged.
    let mut has_leaves = false;
    for (child, _) in children.iter().take(3) {
        has_leaves = has_leaves || pages.peek(child.offset(), Widths::HISTORY)?.is_leaf();
    }
    for (n, (child, _)) in children.iter().enumerate() {
        let is_last = is_last && n + 1 == children.len();
        if (is_last || !has_leaves)
            && let Some(offset) = in_branches(pages, *child, is_last)?
        {
            return Ok(Some(offset));
        }
    }
    Ok(None)
}

/// Returns whether a page is a leaf with its keys in order and its values within it.
fn is_well_formed(page: &Page) -> bool {
    let keys: Vec<u64> = page.entries().filter_map(|(key, _)| u64_at(key, 0)).collect();
    !keys.is_empty() && keys.len() == page.count() && keys.is_sorted_by(|one, next| one < next)
}
