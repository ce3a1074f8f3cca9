//! Moves small records closer together, in place.
//!
//! The engine merges a page only when it is less than a third full, so deleting every other small object frees none.

use redb::{AccessGuard, Database, ReadableTable as _, Table};

use super::{
    data_dir::in_table,
    disk::failed,
    format::{LOG, Record, VALUES},
    pages::PAGE,
};
use crate::{Error, Revision};

/// The number of records in one commit.
const CHUNK: usize = 256;
/// The most bytes that a commit writes.
pub(crate) const CHUNK_BYTES: u64 = (CHUNK * PAGE * 3 / 2) as u64;

type History<'a> = Table<'a, u64, &'static [u8]>;

/// The outcome for one chunk of records.
pub(crate) struct Repacked {
    /// The revision after it, unless it was the last.
    pub(crate) next: Option<Revision>,
    /// The bytes of the pages that it had, or 0 if it was left as it was.
    pub(crate) replaced: u64,
}

/// Rewrites the chunk of records from a revision on, if it then takes fewer pages.
pub(crate) fn repack(database: &Database, from: Revision) -> Result<Repacked, Error> {
    let mut write = database.begin_write().map_err(failed)?;
    write.set_quick_repair(true);
    let (mut all, mut small) = (Vec::new(), Vec::new());
    let (before, after) = {
        let mut log = write.open_table(LOG).map_err(failed)?;
        for entry in log.range(from..).map_err(|error| in_table("log", error))?.take(CHUNK) {
            let (revision, record) = entry.map_err(|error| in_table("log", error))?;
            all.push(revision.value());
            if (Record::decode(revision.value(), record.value())?.value_len as usize) < PAGE / 2 {
                small.push(revision.value());
            }
        }
        let of_log = rewrite_if_sparse(&mut log, &all)?;
        let of_values = rewrite_if_sparse(&mut write.open_table(VALUES).map_err(failed)?, &small)?;
        (of_log.0 + of_values.0, of_log.1 + of_values.1)
    };
    let next = all.get(CHUNK - 1).map(|last| last + 1);
    if after >= before {
        write.abort().map_err(failed)?;
        return Ok(Repacked { next, replaced: 0 });
    }
    write.commit().map_err(failed)?;
    Ok(Repacked { next, replaced: (before * PAGE) as u64 })
}

/// Returns the number of leaves before and after, or zeros if the entries fill theirs well enough.
fn rewrite_if_sparse(table: &mut History<'_>, revisions: &[Revision]) -> Result<(usize, usize), Error> {
    let (before, bytes) = leaves(table, revisions)?;
    if bytes >= before * PAGE * 3 / 5 {
        return Ok((0, 0));
    }
    let mut entries = Vec::new();
    for revision in revisions {
        if let Some(bytes) = table.remove(revision).map_err(failed)? {
            entries.push((revision, bytes.value().to_vec()));
        }
    }
    // Inserting in order splits each page in half. Every fourth entry is held back to fill them.
    let (late, early): (Vec<_>, Vec<_>) = entries.iter().enumerate().partition(|(n, _)| n % 4 == 1);
    for (_, (revision, bytes)) in early.into_iter().chain(late) {
        table.insert(*revision, &**bytes).map_err(failed)?;
    }
    Ok((before, leaves(table, revisions)?.0))
}

/// Returns how many leaves hold these entries, and the entries' bytes. The engine counts the pages only of a whole
/// table, but it lends the values of one leaf from adjacent memory.
fn leaves(table: &History<'_>, revisions: &[Revision]) -> Result<(usize, usize), Error> {
    let (mut leaves, mut bytes) = (0, 0);
    let mut previous: Option<AccessGuard<'_, &'static [u8]>> = None;
    for revision in revisions {
        let Some(entry) = table.get(revision).map_err(failed)? else { continue };
        let end = previous.as_ref().map(|previous| previous.value().as_ptr_range().end);
        leaves += usize::from(end != Some(entry.value().as_ptr()));
        bytes += entry.value().len();
        previous = Some(entry);
    }
    Ok((leaves, bytes))
}
