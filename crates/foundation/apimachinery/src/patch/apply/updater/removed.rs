//! Keeps the managers of a version that a CRD no longer has.
//!
//! Nothing converts to such a version, so an entry is taken to name the same paths in the request's. It moves to the
//! storage version once that can lose it nothing. Differs: upstream drops the entry, so its applier withdraws nothing.

use super::{Entry, Failure, FieldSet, Managers, Updater, compare, declared_fields, field_set, group, remove};
use crate::{
    Map, Str, Value,
    patch::apply::field_set::{children, has_children, is_member, node},
    schema,
};

impl Updater<'_> {
    pub(super) fn is_removed(&self, version: &str) -> bool {
        version != self.version
            && self.versions.is_of_crd()
            && group(version) == group(self.version)
            && self.versions.schema(version).is_none()
    }

    /// Returns the version whose paths an entry of this version names.
    pub(super) fn stand_in<'v>(&'v self, version: &'v str) -> &'v str {
        if self.is_removed(version) { self.version } else { version }
    }

    /// Fits the entries of removed versions to the live object.
    pub(super) fn adopt_removed(&self, live: &Value, managers: &mut Managers) {
        if !managers.0.iter().any(|entry| self.is_removed(&entry.version)) {
            return;
        }
        // A value that was atomic may now have fields.
        let unowned = self.unowned(live, managers);
        for entry in managers.0.iter_mut().filter(|entry| self.is_removed(&entry.version)) {
            entry.set = entry.set.union(&FieldSet(Map::from_entries(below_leaves(&entry.set.0, &unowned.0))));
        }
        // Another version may hide fields that are stored.
        if !self.versions.is_storage_version(self.version) {
            return;
        }
        let is_all_owned = self.unowned(live, managers).is_empty();
        for entry in managers.0.iter_mut().filter(|entry| self.is_removed(&entry.version)) {
            if is_all_owned || self.absent(live, &entry.set).is_empty() {
                (entry.set, entry.version) = (declared_fields(&entry.set, self.ty()), self.version.into());
            }
        }
        managers.merge_repeated();
    }

    /// Fails if an apply may withdraw a field that a webhook has renamed since the applier's version was removed. That
    /// field has no owner, and only the applier can tell it from those of others.
    pub(super) fn check_renamed(&self, live: &Value, managers: &Managers, applier: &Entry) -> Result<(), Failure> {
        let last = managers.0.iter().find(|entry| entry.same_manager(applier));
        let Some(last) = last.filter(|last| self.is_removed(&last.version)) else { return Ok(()) };
        if !self.versions.has_had_webhook() {
            return Ok(());
        }
        let lost = |entry: &Entry| size(&self.reset.filter(&self.absent(live, &entry.set)).0);
        let unowned = self.reset.filter(&self.unowned(live, managers));
        let (applied, omitted) = (unowned.intersection(&applier.set), unowned.difference(&applier.set));
        if omitted.is_empty() || lost(last) == 0 {
            return Ok(());
        }
        let of_others: usize = managers.0.iter().filter(|entry| !entry.same_manager(applier)).map(lost).sum();
        if size(&applied.0) >= lost(last) && size(&omitted.0) <= of_others {
            return Ok(());
        }
        Err(Failure::Renamed { version: last.version.clone(), fields: omitted })
    }

    /// Returns the fields of a set that the object lacks. The schema may still declare them, as deprecated ones.
    fn absent(&self, live: &Value, set: &FieldSet) -> FieldSet {
        FieldSet(Map::from_entries(without_present(&set.0, &field_set(live, self.ty()).0)))
    }

    /// Returns the values outside the metadata that have no owner, and are not defaults.
    fn unowned(&self, live: &Value, managers: &Managers) -> FieldSet {
        let owned = FieldSet::union_of(managers.0.iter().map(|entry| entry.set.clone()).collect());
        let common = FieldSet::of_fields(&[&["apiVersion"], &["kind"], &["metadata"]]);
        let unowned = field_set(live, self.ty()).recursive_difference(&common).difference(&owned);
        let mut defaulted = remove(live, &unowned, self.ty());
        schema::apply_defaults(self.schema, &mut defaulted);
        match compare(&defaulted, live, self.ty()) {
            Ok(found) => unowned.intersection(&found.added.union(&found.modified)),
            Err(_) => unowned,
        }
    }
}

/// Returns the part of `fields` that lies below the leaves of a set.
fn below_leaves(set: &Map, fields: &Map) -> Vec<(Str, Value)> {
    let of_child = |(key, below): (&Str, &Map)| {
        let fields = fields.get(key)?.as_object()?;
        let found = if has_children(below) { node(false, below_leaves(below, fields))? } else { fields.clone().into() };
        Some((key.clone(), found))
    };
    children(set).filter_map(of_child).collect()
}

/// Returns the part of a set that is neither in `present`, nor below one of its leaves.
fn without_present(set: &Map, present: &Map) -> Vec<(Str, Value)> {
    let of_child = |(key, below): (&Str, &Map)| {
        let found = match present.get(key).and_then(Value::as_object) {
            None => below.clone().into(),
            Some(present) if has_children(present) => node(false, without_present(below, present))?,
            Some(_) => return None,
        };
        Some((key.clone(), found))
    };
    children(set).filter_map(of_child).collect()
}

/// Counts the fields of a set, without those that only hold others.
fn size(set: &Map) -> usize {
    children(set).map(|(_, below)| if has_children(below) { size(below) } else { usize::from(is_member(below)) }).sum()
}
