//! What has become of some objects since a revision, write by write.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{Str, Value, fields::strings, meta::Status};
use storage::Revision;

use crate::{
    failed,
    object::{Content, Owner, Place},
    values::Past,
};

/// The finalizer with which an owner has the garbage collector delete its dependents first.
const FOREGROUND: &str = "foregroundDeletion";

/// One write of a key.
pub(crate) struct KeyWrite {
    pub(crate) revision: Revision,
    /// Microseconds since 1970, or 0 if that is unknown. All writes of one commit have the same time.
    pub(crate) time: u64,
    pub(crate) outcome: WriteOutcome,
}

/// What a write has left in the store.
pub(crate) enum WriteOutcome {
    Stored(ObjectVersion),
    Unreadable,
    Removed,
}

/// The parts of a stored object that explain deletions.
pub(crate) struct ObjectVersion {
    pub(crate) uid: Str,
    pub(crate) owners: Vec<Owner>,
    pub(crate) is_terminating: bool,
    pub(crate) is_deleting_dependents: bool,
    /// See [`Content::grants`].
    pub(crate) grants: Vec<Value>,
}

impl ObjectVersion {
    fn of(place: &Place, content: &Content) -> Self {
        let is_terminating = content.is_being_deleted();
        let is_deleting_dependents = is_terminating
            && strings(&content.part(&["metadata"]), &["finalizers"]).iter().any(|name| name == FOREGROUND);
        ObjectVersion {
            uid: content.uid(),
            owners: content.owners(),
            is_terminating,
            is_deleting_dependents,
            grants: content.grants(place),
        }
    }
}

/// The writes of one key in order: its last one up to the revision, if there is one, and all later ones.
pub(crate) struct Lifetime {
    pub(crate) place: Place,
    pub(crate) writes: Vec<KeyWrite>,
}

impl Lifetime {
    /// Returns what the key had at the time of another key's write.
    pub(crate) fn outcome_at(&self, other: &KeyWrite) -> &WriteOutcome {
        let (earlier, later) = self.writes.split_at(self.writes.partition_point(|it| it.revision < other.revision));
        match later.first() {
            // A restore removes many objects in one commit, in the order of their keys.
            Some(KeyWrite { time, outcome: WriteOutcome::Removed, .. }) if *time != 0 && *time == other.time => {
                &WriteOutcome::Removed
            }
            _ => earlier.last().map_or(&WriteOutcome::Removed, |write| &write.outcome),
        }
    }

    /// Returns each write that began a deletion, with the object as it was before.
    pub(crate) fn deletions(&self) -> impl Iterator<Item = (&ObjectVersion, &KeyWrite)> {
        self.writes.array_windows().filter_map(|[before, write]| match (&before.outcome, &write.outcome) {
            (WriteOutcome::Stored(intact), _) if intact.is_terminating => None,
            (WriteOutcome::Stored(intact), WriteOutcome::Removed) => Some((intact, write)),
            (WriteOutcome::Stored(intact), WriteOutcome::Stored(marked)) if marked.is_terminating => {
                Some((intact, write))
            }
            _ => None,
        })
    }
}

/// Reads the lifetimes of the keys for which `is_wanted` holds, from a revision on. Blocks.
pub(crate) fn read(
    past: &Past,
    since: Revision,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<HashMap<Arc<str>, Lifetime>, Status> {
    let mut lifetimes = HashMap::<Arc<str>, Lifetime>::new();
    let listed = past.history.writes(&mut |write| {
        if is_wanted(write.key)
            && let Some(place) = past.layout.place(write.key)
        {
            let lifetime = lifetimes.entry(place.key.clone()).or_insert(Lifetime { place, writes: Vec::new() });
            if write.revision <= since {
                lifetime.writes.clear();
            }
            let outcome = if write.is_deletion { WriteOutcome::Removed } else { WriteOutcome::Unreadable };
            lifetime.writes.push(KeyWrite { revision: write.revision, time: write.time, outcome });
        }
    });
    listed.map_err(failed)?;

    // A value counts as unreadable until it has been read.
    let mut unread: Vec<(&Place, &mut KeyWrite)> = Vec::new();
    for Lifetime { place, writes } in lifetimes.values_mut() {
        let place = &*place;
        let with_values = writes.iter_mut().filter(|write| matches!(write.outcome, WriteOutcome::Unreadable));
        unread.extend(with_values.map(|write| (place, write)));
    }
    unread.sort_unstable_by_key(|(_, write)| write.revision);
    let wanted: Vec<(Revision, &Place)> = unread.iter().map(|(place, write)| (write.revision, *place)).collect();
    past.values(&wanted, &mut |at, read| {
        if let Ok(content) = read {
            unread[at].1.outcome = WriteOutcome::Stored(ObjectVersion::of(wanted[at].1, &content));
        }
    })?;
    Ok(lifetimes)
}
