//! Tells access that was lost with its namespace or owner from access that someone has withdrawn.
//!
//! Only the server's own history can tell, since a snapshot or a backup may end before the withdrawal.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{Str, Value, meta::Status};
use registry::features::FeatureGate;
use storage::Revision;

use crate::{
    failed,
    lifetimes::{self, KeyWrite, Lifetime, ObjectVersion, WriteOutcome},
    object::{Object, Owner, PODS, Place},
    values::Past,
};

/// What has become of an object that gives access, since the moment that comes back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessFate {
    /// It was deleted with its namespace or its owners, and never by itself.
    Collected,
    /// It was deleted by itself.
    Deleted,
    /// It lost a rule, a subject or a token before it was deleted.
    Narrowed,
    /// The history is too short or unreadable, or has no deletion of it.
    Unknown,
}

/// The fates of objects, by their keys.
pub(crate) type AccessFates = HashMap<Arc<str>, AccessFate>;

/// Finds the fates of those `objects` that give access, which are as they were at a revision. Returns none if the
/// server's history, `own`, does not reach back to that revision. Blocks.
pub(crate) fn find(own: &Past, objects: &[Object], revision: Revision) -> Result<AccessFates, Status> {
    let objects: Vec<&Object> = objects.iter().filter(|object| object.content.gives_access(&object.place)).collect();
    let reaches_back = || own.history.oldest().map(|oldest| oldest <= revision).map_err(failed);
    if objects.is_empty() || !reaches_back()? {
        return Ok(AccessFates::new());
    }

    let evidence = Evidence::read(own, &objects, revision)?;
    // The store may have been compacted meanwhile.
    if !reaches_back()? {
        return Ok(AccessFates::new());
    }
    Ok(objects.iter().map(|object| (object.place.key.clone(), evidence.fate(object, revision))).collect())
}

/// The history of the objects, and of what may have taken them along.
struct Evidence<'a> {
    past: &'a Past,
    /// The objects and their namespaces, by key.
    lifetimes: HashMap<Arc<str>, Lifetime>,
    /// The revisions at which pods were removed, by namespace. Empty unless namespaces lose their pods first.
    pod_removals: HashMap<Str, Vec<Revision>>,
    /// All objects that are named like an owner, by that name. The owner's kind may no longer be served.
    possible_owners: HashMap<Str, Vec<Lifetime>>,
}

impl<'a> Evidence<'a> {
    fn read(past: &'a Past, objects: &[&Object], revision: Revision) -> Result<Self, Status> {
        let mut keys = HashSet::new();
        for Object { place, .. } in objects {
            keys.extend([place.key.clone(), past.layout.namespace(&place.namespace).key]);
        }
        let mut evidence = Evidence {
            past,
            lifetimes: lifetimes::read(past, revision, |key| keys.contains(key))?,
            pod_removals: pod_removals(past, revision)?,
            possible_owners: HashMap::new(),
        };

        // Owners matter only for the deletions that a namespace does not explain.
        let mut names: HashSet<&str> = HashSet::new();
        for lifetime in objects.iter().filter_map(|object| evidence.lifetimes.get(&object.place.key)) {
            for (intact, deletion) in lifetime.deletions() {
                if !evidence.is_with_namespace(&lifetime.place, deletion) {
                    names.extend(intact.owners.iter().map(|owner| owner.name.as_str()));
                }
            }
        }
        if !names.is_empty() {
            let has_name = |key: &str| key.rsplit_once('/').is_some_and(|(_, name)| names.contains(name));
            let found = lifetimes::read(past, revision, has_name)?;
            for lifetime in found.into_values() {
                evidence.possible_owners.entry(lifetime.place.name.clone()).or_default().push(lifetime);
            }
        }
        Ok(evidence)
    }

    fn fate(&self, object: &Object, revision: Revision) -> AccessFate {
        let Some(lifetime) = self.lifetimes.get(&object.place.key) else { return AccessFate::Unknown };
        let mut versions = Vec::new();
        for write in &lifetime.writes {
            match &write.outcome {
                WriteOutcome::Stored(version) if version.uid == object.uid => versions.push((write.revision, version)),
                WriteOutcome::Unreadable => return AccessFate::Unknown,
                _ => {}
            }
        }
        // A snapshot's revisions may be from before a restore, and mean other writes in this history.
        let (Some((first, _)), Some((_, last))) = (versions.first(), versions.last()) else {
            return AccessFate::Unknown;
        };
        if *first > revision {
            return AccessFate::Unknown;
        }

        // A successor of the same name counts too: an earlier copy must not undo its withdrawal.
        let is_collected = |(intact, deletion): (&ObjectVersion, &KeyWrite)| {
            self.is_with_namespace(&object.place, deletion) || self.is_with_owners(&object.place, intact, deletion)
        };
        let grants = object.content.grants(&object.place);
        if !lifetime.deletions().all(is_collected) {
            AccessFate::Deleted
        } else if !grants.iter().zip(&last.grants).all(|(earlier, later)| is_contained(earlier, later)) {
            AccessFate::Narrowed
        } else if lifetime.deletions().any(|(intact, _)| intact.uid == object.uid) {
            AccessFate::Collected
        } else {
            AccessFate::Unknown
        }
    }

    /// Returns whether the object's namespace was being emptied at the time of a deletion.
    fn is_with_namespace(&self, place: &Place, deletion: &KeyWrite) -> bool {
        let key = self.past.layout.namespace(&place.namespace).key;
        let Some(namespace) = self.lifetimes.get(&key) else { return false };
        match namespace.outcome_at(deletion) {
            WriteOutcome::Stored(version) => version.is_terminating && !self.is_waiting_for_pods(namespace, deletion),
            WriteOutcome::Removed => true,
            WriteOutcome::Unreadable => false,
        }
    }

    /// Returns whether a terminating namespace still had pods at the time of a deletion. Its controller then deletes
    /// nothing else.
    fn is_waiting_for_pods(&self, namespace: &Lifetime, deletion: &KeyWrite) -> bool {
        let Some(removals) = self.pod_removals.get(&namespace.place.name) else { return false };
        let mut later = namespace.writes.iter().filter(|write| write.revision > deletion.revision);
        let end = later.find(|write| matches!(write.outcome, WriteOutcome::Removed));
        let next_removal = removals.get(removals.partition_point(|removal| *removal < deletion.revision));
        next_removal.is_some_and(|removal| end.is_none_or(|end| *removal < end.revision))
    }

    /// Returns whether the garbage collector had reason to delete an object: it had owners, and none of them kept it.
    fn is_with_owners(&self, place: &Place, intact: &ObjectVersion, deletion: &KeyWrite) -> bool {
        let keeps = |owner: &Owner| {
            let named = self.possible_owners.get(&owner.name).into_iter().flatten();
            let mut in_scope =
                named.filter(|it| it.place.namespace.is_empty() || it.place.namespace == place.namespace);
            in_scope.any(|candidate| match candidate.outcome_at(deletion) {
                WriteOutcome::Stored(version) => version.uid == owner.uid && !version.is_deleting_dependents,
                WriteOutcome::Unreadable => true,
                WriteOutcome::Removed => false,
            })
        };
        !intact.owners.is_empty() && !intact.owners.iter().any(keeps)
    }
}

/// See [`Evidence::pod_removals`].
fn pod_removals(past: &Past, since: Revision) -> Result<HashMap<Str, Vec<Revision>>, Status> {
    let mut removals = HashMap::<Str, Vec<Revision>>::new();
    if !past.layout.backing.settings.features.enabled(FeatureGate::OrderedNamespaceDeletion) {
        return Ok(removals);
    }

    let listed = past.history.writes(&mut |write| {
        if write.is_deletion
            && write.revision > since
            && let Some(place) = past.layout.place(write.key)
            && place.is(PODS)
        {
            removals.entry(place.namespace).or_default().push(write.revision);
        }
    });
    listed.map_err(failed)?;
    Ok(removals)
}

/// Returns whether a later list or map has all items of an earlier one.
fn is_contained(earlier: &Value, later: &Value) -> bool {
    match earlier {
        Value::Array(items) => {
            let later = later.as_array().unwrap_or_default();
            // Most lists have not changed, and are not searched.
            items.iter().enumerate().all(|(at, item)| later.get(at) == Some(item) || later.contains(item))
        }
        Value::Object(members) => members.iter().all(|(name, value)| later.get(name) == Some(value)),
        _ => earlier.is_null() || earlier == later,
    }
}
