//! Builds a new store from what is left of a damaged one, and from a backup.

mod missing;

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;

pub use self::missing::MissingValues;
use super::{
    EmbeddedOptions,
    checkpoint::Checkpoint,
    clock::written_micros,
    data_dir::{COPY, Folder, create_database},
    disk::failed,
    format::{STATE, value_sum},
    gaps,
    memtable::{Entries, Entry},
    salvage::{Remains, Version},
};
use crate::{Error, Revision};

/// The size of the values in one commit, in bytes.
const COMMIT_BYTES: usize = 16 << 20;

/// The result of a repair. A key that it does not name is as the damaged store had it, unless one of the `lost` writes
/// changed it.
#[derive(Clone, Debug)]
pub struct Repaired {
    /// The number of keys in the new store.
    pub keys: usize,
    /// The new store's revision.
    pub revision: Revision,
    /// The keys that the damage is known to have hit, in order.
    pub damaged: Vec<(Arc<str>, Outcome)>,
    /// The writes of which not even the key is known, in order.
    pub lost: Vec<LostWrites>,
    /// The newest revision of which there is a trace, if the files cannot show that it was the last.
    pub unknown_after: Option<Revision>,
    /// Whether writes that both have prove the backup to be of this store.
    pub shares_writes: bool,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No value is left.
    Lost,
    /// The current value is lost. The key has the one from this revision of its history.
    Older(Revision),
    /// The key has the backup's value, written at this revision. It may have been changed or deleted since.
    FromBackup(Revision),
    /// The key is kept, but may have been deleted.
    MaybeDeleted,
}

/// Consecutive revisions whose writes are lost. Compaction may have made some of them irrelevant before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostWrites {
    /// The revisions.
    pub revisions: RangeInclusive<Revision>,
    /// The time of the last known write before them.
    pub after: Option<SystemTime>,
    /// The time of the first known write after them.
    pub before: Option<SystemTime>,
}

/// Salvages the store in the directory `damaged` into a new store in `new`. Nothing in `damaged` is changed or locked,
/// and no process may write to it meanwhile. Blocks.
///
/// `backup` is the directory of a closed store that was started from a snapshot of the damaged one. It supplies what
/// the damage has hit, and nothing else. `search` may supply the values that are damaged there too.
///
/// Keys keep their revisions and lifetimes. History is compacted, and new revisions continue above any that the damaged
/// store can have issued.
///
/// Damage is no error. Fails with [`Error::NewerFormat`], [`Error::Locked`], [`Error::NoSpace`], or
/// [`Error::Unavailable`], also if `damaged` holds no store, `new` holds one, or the backup is of another.
pub fn repair(
    damaged: &Path,
    new: &Path,
    backup: Option<&Path>,
    search: &mut dyn FnMut(&mut MissingValues),
) -> Result<Repaired, Error> {
    let mut own = Remains::find(damaged)?;
    let saved = backup.map(Remains::find).transpose()?;
    let backup = saved.as_ref().map(|saved| Backup::of(saved, &mut own)).transpose()?;
    let shares_writes = saved.as_ref().map_or(Ok(false), |saved| shares_writes(&own, saved))?;
    let mut keys: BTreeMap<&Arc<str>, Vec<Revision>> = BTreeMap::new();
    own.records.iter().for_each(|(revision, version)| keys.entry(&version.key).or_default().push(*revision));
    for key in backup.iter().flat_map(|backup| backup.current.keys()) {
        keys.entry(key).or_default();
    }
    let (mut kept, mut hit) = (BTreeMap::new(), Vec::new());
    for (key, history) in keys {
        let (source, outcome) = choose(&own, backup.as_ref(), key, &history);
        kept.extend(source.map(|(revision, remains)| (revision, Kept::In(remains))));
        hit.extend(outcome.map(|outcome| (key.clone(), outcome)));
    }
    if let Some(backup) = &backup {
        let mut missing = backup.missing(&hit);
        search(&mut missing);
        for (key, outcome) in &mut hit {
            let Some((revision, value)) = missing.found.remove(key) else { continue };
            if let Outcome::Older(older) = std::mem::replace(outcome, Outcome::FromBackup(revision)) {
                kept.remove(&older);
            }
            kept.insert(revision, Kept::Found(&backup.remains.records[&backup.current[&*key]], value));
        }
    }
    let revision = write(new, &own, &kept)?;

    let mut lost = own.lost.clone();
    backup.iter().for_each(|backup| lost.remove(0..backup.revision + 1));
    let time = |found: Option<(&Revision, &Version)>| {
        let written = found.map(|(_, version)| version.written).filter(|written| *written != 0);
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(written_micros(written?)))
    };
    let lost = lost.ranges().map(|range| LostWrites {
        after: time(own.records.range(..range.start).next_back()),
        before: time(own.records.range(range.end..).next()),
        revisions: range.start..=range.end - 1,
    });
    let unknown_after = (!own.is_end_known).then_some(own.last);
    Ok(Repaired { keys: kept.len(), revision, damaged: hit, lost: lost.collect(), unknown_after, shares_writes })
}

/// Returns whether two stores have a revision's value in common, and fails if they disagree on one. Keys prove little,
/// since all clusters begin with the same ones.
fn shares_writes(own: &Remains, saved: &Remains) -> Result<bool, Error> {
    let mut is_shared = false;
    for revision in saved.records.keys().filter(|revision| own.has_value(**revision) && saved.has_value(**revision)) {
        let value = saved.value(*revision)?;
        if own.value(*revision)? == value {
            is_shared = true;
        } else if !super::is_damaged(&value) {
            return Err(Error::Unavailable(format!(
                "the backup is of another store: its revision {revision} wrote a different value"
            )));
        }
    }
    Ok(is_shared)
}

/// An earlier state of the damaged store.
struct Backup<'a> {
    remains: &'a Remains,
    /// The revision of the snapshot, and of each key in it.
    revision: Revision,
    current: BTreeMap<&'a Arc<str>, Revision>,
}

impl<'a> Backup<'a> {
    /// Reads the state, and extends the damaged store's losses if it goes further than that store's traces.
    fn of(remains: &'a Remains, own: &mut Remains) -> Result<Backup<'a>, Error> {
        let mut current = BTreeMap::new();
        for (revision, version) in &remains.records {
            if own.records.get(revision).is_some_and(|own| own.key != version.key) {
                return Err(Error::Unavailable(format!(
                    "the backup is of another store: its revision {revision} wrote a different key"
                )));
            }
            match version.value_len {
                Some(_) => current.insert(&version.key, *revision),
                None => current.remove(&version.key),
            };
        }
        // Starting from the snapshot has added a gap, and after it the deletes of keys that had expired.
        let last_put = remains.records.iter().rev().find(|(_, version)| version.value_len.is_some());
        let last_put = last_put.map_or(0, |(revision, _)| *revision);
        let gap = remains.gaps.iter().filter(|gap| gap.start > last_put).max_by_key(|gap| gap.end);
        let revision = gap.map_or(remains.last, |gap| gap.start - 1);
        let is_skipped = own.gaps.iter().any(|gap| gap.contains(&revision));
        if is_skipped || revision > own.last && own.is_end_known {
            return Err(Error::Unavailable(format!(
                "the backup is of another store: this one never issued its revision {revision}"
            )));
        }
        own.lost.add(own.last + 1..revision + 1);
        own.last = own.last.max(revision);
        Ok(Backup { remains, revision, current })
    }

    /// Returns the values that these keys have lost, and that are damaged here too.
    fn missing(&self, hit: &[(Arc<str>, Outcome)]) -> MissingValues {
        let mut missing = MissingValues::default();
        for (key, outcome) in hit {
            let Some(last) = self.current.get(key).filter(|last| !self.remains.has_value(**last)) else { continue };
            let first = match outcome {
                Outcome::Lost => 0,
                Outcome::Older(revision) => revision + 1,
                Outcome::FromBackup(_) | Outcome::MaybeDeleted => continue,
            };
            // What the key held before its creation was another object.
            missing.wanted.insert(key.clone(), first.max(self.remains.records[last].create_revision)..=*last);
        }
        missing
    }
}

/// Where a value of the new store comes from.
enum Kept<'a> {
    In(&'a Remains),
    /// A search has found it in place of this record's.
    Found(&'a Version, Bytes),
}

/// A value's revision, and the store that has it.
type Source<'a> = (Revision, &'a Remains);

/// Returns the value that a key gets, given the revisions of its known records, and what to report about it.
fn choose<'a>(
    own: &'a Remains,
    backup: Option<&Backup<'a>>,
    key: &Arc<str>,
    history: &[Revision],
) -> (Option<Source<'a>>, Option<Outcome>) {
    let last = history.last().copied().unwrap_or(0);
    let saved = backup.and_then(|backup| Some((*backup.current.get(key)?, backup.remains)));
    let is_doubtful = own.doubtful.contains(&last);
    let exists = own.records.get(&last).is_some_and(|version| version.value_len.is_some());
    // Unless a backup's record or its successor is among the lost, the key was deleted and compacted since.
    let may_be_lost = |backup: &Backup<'_>, revision| {
        own.lost.contains(revision) || own.lost.overlaps(backup.revision + 1..own.retained)
    };
    match (backup, saved) {
        (Some(backup), Some((revision, _))) if revision > last && !exists && !may_be_lost(backup, revision) => {
            return (None, None);
        }
        (_, Some((revision, _))) if revision > last => {}
        (Some(backup), None) if last <= backup.revision && is_doubtful => return (None, None),
        // The lost write was its delete.
        (Some(backup), None) if own.lost.overlaps(last..backup.revision + 1) => return (None, None),
        _ if !exists => return (None, None),
        _ if own.has_value(last) => return (Some((last, own)), is_doubtful.then_some(Outcome::MaybeDeleted)),
        _ => {}
    }
    let is_same_object = |revision: &&Revision| **revision >= own.records[&last].create_revision;
    let older = history.iter().rev().take_while(is_same_object).find(|revision| own.has_value(**revision));
    match (older, saved.filter(|(revision, remains)| remains.has_value(*revision))) {
        (_, Some(saved)) if older.is_none_or(|older| *older < saved.0) => {
            (Some(saved), Some(Outcome::FromBackup(saved.0)))
        }
        (Some(older), _) => (Some((*older, own)), Some(Outcome::Older(*older))),
        (None, _) => (None, Some(Outcome::Lost)),
    }
}

/// Creates a store with these values, and returns its revision. The directory stays unused after an error.
fn write(dir: &Path, own: &Remains, kept: &BTreeMap<Revision, Kept<'_>>) -> Result<Revision, Error> {
    let EmbeddedOptions { files, cache, .. } = EmbeddedOptions::default();
    let folder = Folder::take(dir, files)?;
    if folder.is_used()? {
        return Err(Error::Unavailable(format!("{} already holds a store", dir.display())));
    }
    let (path, gap) = (dir.join(COPY), gaps::after(own.last.max(own.floor), SystemTime::now()));
    let database = create_database(&*folder.files, &path, cache)?;
    let commit = |entries| {
        Checkpoint { entries, dropped: Vec::new(), upto: gap.end, oldest: gap.end, floor: gap.end }
            .store(&database, &[])
    };
    let (mut entries, mut bytes) = (Entries::new(), 0);
    for (revision, source) in kept {
        let (version, value) = match source {
            Kept::In(remains) => (&remains.records[revision], remains.value(*revision)?),
            Kept::Found(version, value) => (*version, value.clone()),
        };
        let Version { key, create_revision, written, lifetime, .. } = version.clone();
        bytes += key.len() + value.len();
        let value = Some((value.clone(), value_sum(&value)));
        entries.insert(*revision, Entry { key, value, create_revision, previous: 0, written, lifetime });
        if bytes >= COMMIT_BYTES {
            commit(std::mem::take(&mut entries))?;
            bytes = 0;
        }
    }
    commit(entries)?;
    let write = database.begin_write().map_err(failed)?;
    own.gaps.iter().try_for_each(|gap| gaps::write(&mut write.open_table(STATE).map_err(failed)?, gap))?;
    write.commit().map_err(failed)?;
    folder.add_journal(&database, gap.end, Some(&gap))?;
    database.close().map_err(failed)?;
    folder.put_in_place(&path)?;
    folder.sync()?;
    folder.write_format()?;
    Ok(gap.end)
}
