//! Updates the managers' field sets on update and apply, and determines which fields an applier gives up.

mod migrated;
mod removed;

use std::collections::{BTreeSet, HashMap, HashSet, hash_map};

use super::{
    ResetFields, Versions,
    compare::{Comparison, compare},
    field_set::FieldSet,
    hidden::hidden_fields,
    managers::{Entry, Managers},
    merge::merge,
    of_value::field_set,
    reconcile::{declared_fields, reconcile, with_named_members},
    remove::remove,
    translate::Translator,
    types::Type,
    validate::validate,
};
use crate::{
    Str, Value,
    schema::{self, Schema},
};

/// The memory for the conflicts of one apply, each of which repeats its whole path. Differs: upstream lists them all.
const MAX_CONFLICT_BYTES: usize = 8 << 20;

/// A field that another manager owns with a different value.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Conflict {
    pub(super) identifier: String,
    pub(super) manager: String,
    pub(super) path: Vec<Str>,
}

/// An error updating the managers.
#[derive(Debug)]
pub(super) enum Failure {
    Conflicts(Vec<Conflict>),
    /// The object was converted to another manager's version, but does not fit that version's type.
    Mismatch {
        version: Str,
        message: String,
    },
    /// The apply omits these fields, which its manager may have set under other names in a version that is gone.
    Renamed {
        version: Str,
        fields: FieldSet,
    },
    Other(String),
}

impl Failure {
    /// Puts the step that failed before the message.
    fn context(mut self, step: &str) -> Self {
        if let Failure::Mismatch { message, .. } | Failure::Other(message) = &mut self {
            *message = format!("{step}: {message}");
        }
        self
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Failure::Other(text)
    }
}

/// An object in one of its versions.
#[derive(Clone)]
struct Versioned {
    value: Value,
    version: Str,
}

/// The effect of a write on other managers' fields in one version.
struct Changes {
    /// The fields that it sets.
    set: FieldSet,
    /// The fields that it removes.
    removed: FieldSet,
}

impl Changes {
    fn of(found: Comparison) -> Self {
        Changes { set: found.modified.union(&found.added), removed: found.removed }
    }

    /// Returns the part of them that counts for a write through an endpoint.
    fn claimed(&self, reset: &ResetFields, claim: Claim) -> Self {
        let (set, removed) = (reset.filter(&self.set), reset.filter(&self.removed));
        Changes { set: if claim == Claim::AlsoRemoved { set.union(&removed) } else { set }, removed }
    }
}

/// The fields of other managers that a write conflicts with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// None, because it takes them.
    Forced,
    /// Those that it sets.
    Set,
    /// Also those that it removes, because it replaces an enum's variant.
    AlsoRemoved,
}

/// The types of an object's versions.
pub(super) struct Updater<'a> {
    pub(super) schema: &'a Schema,
    pub(super) version: &'a str,
    pub(super) versions: &'a dyn Versions,
    pub(super) reset: &'a ResetFields,
}

impl<'a> Updater<'a> {
    /// Returns the type in the request's version.
    pub(super) fn ty(&self) -> Type<'a> {
        Type::root(self.schema)
    }

    /// Returns the type that the object must fit in a version; none if the version no longer exists.
    fn at(&self, version: &str) -> Option<Type<'a>> {
        let ty = self.declared_at(version)?;
        Some(if version != self.version && self.versions.is_of_crd() { ty.preserving() } else { ty })
    }

    fn declared_at(&self, version: &str) -> Option<Type<'a>> {
        // As in upstream, versions of another group are unknown here (Events have two groups).
        match version {
            _ if self.stand_in(version) == self.version => Some(self.ty()),
            _ if group(version) == group(self.version) => self.versions.schema(version).map(Type::root),
            _ => None,
        }
    }

    /// Converts an object to another version; none if the version no longer exists.
    fn convert(&self, object: &Versioned, version: &str) -> Result<Option<Versioned>, Failure> {
        let (from, to) = (self.stand_in(&object.version), self.stand_in(version));
        if from == to {
            return Ok(Some(Versioned { value: object.value.clone(), version: version.into() }));
        }
        let Some(ty) = self.at(version) else { return Ok(None) };
        let mut value = self.versions.convert(&object.value, from, to).map_err(|why| why.to_string())?;
        if to == self.version && self.versions.is_of_crd() {
            schema::prune(self.schema, &mut value);
        }
        // Built-in conversions always yield valid objects.
        if super::is_custom(self.schema) {
            validate(&value, ty, true).map_err(|message| Failure::Mismatch { version: version.into(), message })?;
        }
        Ok(Some(Versioned { value, version: version.into() }))
    }

    /// Fails if a custom resource does not convert to the version of each of its managers, even if an apply would not
    /// change it. A default that only the request's version has is enough for that.
    fn check_versions(&self, live: &Value, managers: &Managers) -> Result<(), Failure> {
        if super::is_custom(self.schema) && !self.versions.needs_whole_objects() {
            for version in self.other_versions(managers) {
                self.convert(&self.here(live), &version)?;
            }
        }
        Ok(())
    }

    fn here(&self, value: &Value) -> Versioned {
        Versioned { value: value.clone(), version: self.version.into() }
    }

    /// Returns whether all sets fit the current types. A built-in type does not change, but may be in two groups.
    pub(super) fn is_reconciled(&self, managers: &Managers) -> bool {
        if !super::is_custom(self.schema) {
            return managers.0.iter().all(|entry| group(&entry.version) == group(self.version));
        }
        let fits = |entry: &Entry| {
            self.declared_at(&entry.version).is_some_and(|ty| reconcile(&entry.set, ty, None) == entry.set)
        };
        managers.0.iter().all(fits)
    }

    /// Reconciles all sets with the current types, dropping entries of unknown versions. `changed` holds the fields
    /// that the write changes, if they are known already.
    fn reconcile(&self, live: &Value, managers: &mut Managers, changed: Option<&FieldSet>) {
        self.adopt_removed(live, managers);
        managers.0.retain_mut(|entry| match self.declared_at(&entry.version) {
            Some(ty) => {
                entry.set = reconcile(&entry.set, ty, changed.filter(|_| entry.version == self.version));
                true
            }
            None => false,
        });
    }

    fn compare(&self, old: &Value, new: &Value) -> Result<Changes, String> {
        compare(old, new, self.ty()).map(Changes::of).map_err(|e| format!("failed to compare objects: {e}"))
    }

    /// Removes the fields `found` to be changed from all managers except `workflow`, and returns those that the writer
    /// gains.
    fn update(
        &self,
        (old, new): (&Value, &Value),
        found: &Changes,
        managers: &mut Managers,
        workflow: Option<&Entry>,
        claim: Claim,
    ) -> Result<FieldSet, Failure> {
        if found.set.is_empty() && found.removed.is_empty() {
            managers.0.retain(|e| workflow.is_some_and(|w| w.same_manager(e)) || !e.set.is_empty());
            return Ok(FieldSet::new());
        }
        let unknown = self.migrate((old, new), managers);
        let own = found.claimed(self.reset, claim);
        let mut changes: HashMap<Str, Option<Changes>> = HashMap::new();
        let mut room = MAX_CONFLICT_BYTES;
        let mut conflicts = Vec::new();
        let mut gone = HashSet::new();
        for (i, entry) in managers.0.iter_mut().enumerate() {
            if workflow.is_some_and(|w| w.same_manager(entry)) || unknown.contains(&entry.version) {
                continue;
            }
            let changes = if entry.version == self.version {
                Some(&own)
            } else {
                if let hash_map::Entry::Vacant(free) = changes.entry(entry.version.clone()) {
                    // Differs: upstream lets what a custom resource's endpoint ignores take fields from other versions.
                    let found = self.compare_in(old, new, &entry.version)?;
                    free.insert(found.map(|found| found.claimed(self.reset, claim)));
                }
                changes[&entry.version].as_ref()
            };
            let Some(changes) = changes else {
                gone.insert(i);
                continue;
            };
            let taken = entry.set.intersection(&changes.set);
            if !taken.is_empty() {
                if claim != Claim::Forced {
                    let (identifier, manager) = (entry.identifier(), entry.shown());
                    conflicts.extend(taken.paths(&mut room).into_iter().map(|path| Conflict {
                        identifier: identifier.clone(),
                        manager: manager.clone(),
                        path,
                    }));
                }
                entry.set = entry.set.difference(&taken);
            }
            entry.set = entry.set.difference(&changes.removed);
        }
        if !conflicts.is_empty() {
            conflicts.sort_by(|a, b| a.identifier.cmp(&b.identifier)); // stable: paths stay in order
            return Err(Failure::Conflicts(conflicts));
        }
        let mut i = 0;
        managers.0.retain(|e| {
            i += 1;
            !gone.contains(&(i - 1)) && !e.set.is_empty()
        });
        Ok(own.set)
    }

    /// Returns a translator for the live object's fields in another version.
    fn translator<'t>(&'t self, live: &Value, version: &'t str) -> Option<Translator<'t>> {
        let from = (version, self.versions.schema(version)?);
        Some(Translator::new(self.versions, live, from, (self.version, self.schema)))
    }

    /// Returns the versions of the entries, except the request's.
    fn other_versions(&self, managers: &Managers) -> Vec<Str> {
        let others = managers.0.iter().map(|entry| &entry.version).filter(|version| *version != self.version);
        others.collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    /// Moves the entries of versions that cannot hold the object to the request's. If the new object is incomplete,
    /// which validation will report, returns those versions instead.
    fn migrate(&self, (old, new): (&Value, &Value), managers: &mut Managers) -> Vec<Str> {
        if !self.versions.needs_whole_objects() {
            return Vec::new();
        }
        let converts = |object: &Value, to: &str| self.versions.convert(object, self.version, to).is_ok();
        let mut versions = self.other_versions(managers);
        versions.retain(|version| !converts(old, version) || !converts(new, version));
        if versions.is_empty() || !converts(new, self.version) {
            return versions;
        }
        for version in &versions {
            let Some(mut translator) = self.translator(old, version) else { continue };
            for entry in managers.0.iter_mut().filter(|entry| entry.version == *version) {
                (entry.set, entry.version) = (translator.translate(&entry.set), self.version.into());
            }
        }
        managers.merge_repeated();
        Vec::new()
    }

    /// Returns the managers and the applier's last entry with all their fields in the request's version, so that
    /// pruning converts nothing.
    fn translated(&self, live: &Value, managers: &Managers, last: &Entry) -> (Managers, Entry) {
        let here = |set| Entry { set, version: self.version.into(), ..last.clone() };
        let in_version = |version: &str| {
            let entries = managers.0.iter().filter(|entry| entry.version == version);
            FieldSet::union_of(entries.map(|entry| entry.set.clone()).collect())
        };
        let translate = |set: &FieldSet, version: &str| match version == self.version {
            true => set.clone(),
            false => self.translator(live, version).map(|mut found| found.translate(set)).unwrap_or_default(),
        };
        let versions = self.other_versions(managers).into_iter().chain([Str::from(self.version)]);
        let owned = versions.map(|version| here(translate(&in_version(&version), &version)));
        (Managers(owned.collect()), here(translate(&last.set, &last.version)))
    }

    fn compare_in(&self, old: &Value, new: &Value, version: &str) -> Result<Option<Changes>, Failure> {
        let Some(ty) = self.at(version) else { return Ok(None) };
        let old = self.convert(&self.here(old), version).map_err(|e| e.context("failed to convert old object"))?;
        let new = self.convert(&self.here(new), version).map_err(|e| e.context("failed to convert new object"))?;
        let Some((old, new)) = old.zip(new) else { return Ok(None) };
        let found = compare(&old.value, &new.value, ty).map_err(|e| format!("failed to compare objects: {e}"))?;
        Ok(Some(Changes::of(found)))
    }

    /// Returns whether two objects have equal fields.
    pub(super) fn is_same(&self, old: &Value, new: &Value) -> bool {
        old.json_eq(new)
    }

    /// Updates the managers after `new` replaces `old`, and returns the fields that it sets. The entry of `writer` keeps
    /// those that it has already, so a manager that changes the same fields again keeps its stored set.
    pub(super) fn replaced(
        &self,
        old: &Value,
        new: &Value,
        managers: &mut Managers,
        writer: &Entry,
    ) -> Result<FieldSet, Failure> {
        let found = self.compare(old, new)?;
        let changed = found.set.union(&found.removed);
        self.reconcile(old, managers, Some(&changed));
        let set = self.update((old, new), &found, managers, Some(writer), Claim::Forced)?;
        if let Some(own) = managers.0.iter_mut().find(|entry| entry.same_manager(writer)) {
            // A client's own managedFields may claim fields that have no owner.
            let unowned = set.intersection(super::stripped());
            own.set = own.set.difference(&self.reset.filter(&found.removed)).difference(&unowned);
        }
        managers.0.retain(|entry| !entry.set.is_empty());
        Ok(set)
    }

    /// Merges a configuration into the live object, prunes fields that no manager applies anymore, and updates the
    /// managers. Returns no object if it is unchanged.
    pub(super) fn apply(
        &self,
        live: &Value,
        config: &Value,
        managers: &mut Managers,
        mut applier: Entry,
        force: bool,
    ) -> Result<Option<Value>, Failure> {
        self.reconcile(live, managers, None);
        let switched = self.versions.without_replaced_variants(live, config, self.version);
        let merged = merge(switched.as_ref().unwrap_or(live), config, self.ty())
            .map_err(|e| format!("failed to merge config: {e}"))?;
        applier.set = self.reset.filter(&field_set(config, self.ty()));
        // Differs: upstream also checks an apply without fields, and so fails the migrations that send those.
        if managers.0.iter().any(|e| e.same_manager(&applier)) || !super::strip_set(&applier.set).is_empty() {
            self.check_versions(live, managers)?;
        }
        self.check_renamed(live, managers, &applier)?;
        let mut last = None;
        match managers.0.iter_mut().find(|e| e.same_manager(&applier)) {
            Some(before) => last = Some(std::mem::replace(before, applier.clone())),
            None => managers.0.push(applier.clone()),
        }
        // An applier usually sends the same fields as last time.
        let (is_here, is_whole) = (|entry: &Entry| entry.version == self.version, self.versions.needs_whole_objects());
        let are_all_here = managers.0.iter().all(is_here);
        let keeps_all = (is_whole || are_all_here)
            && last.as_ref().is_some_and(|last| is_here(last) && last.set.difference(&applier.set).is_empty());
        let last = last.filter(|_| !keeps_all);
        let new = match &last {
            Some(last) if is_whole => {
                let (managers, last) = self.translated(live, managers, last);
                self.prune(&merged, &managers, &last)
            }
            Some(last) if self.versions.is_of_crd() && !(are_all_here && is_here(last)) => {
                self.prune_across_versions(&merged, config, managers, last)
            }
            Some(last) => self.prune(&merged, managers, last),
            None => Ok(merged),
        };
        let new = new.map_err(|e| e.context("failed to prune fields"))?;
        if let Some(last) = last
            && let Some(own) = managers.0.iter_mut().find(|e| e.same_manager(&applier))
        {
            own.set = own.set.union(&hidden_fields(&last.set.difference(&own.set), &new, self.schema));
        }
        let claim = match switched {
            _ if force => Claim::Forced,
            Some(_) => Claim::AlsoRemoved,
            None => Claim::Set,
        };
        let mut changes = self.compare(live, &new)?;
        let is_taken =
            |e: &Entry| is_here(e) && !e.same_manager(&applier) && !e.set.intersection(&changes.set).is_empty();
        if self.versions.is_of_crd() && managers.0.iter().any(is_taken) {
            changes.set = changes.set.difference(&self.added_zeros(live, &new)?);
        }
        self.update((live, &new), &changes, managers, Some(&applier), claim)?;
        managers.0.retain(|e| !e.set.is_empty());
        Ok((!live.json_eq(&new)).then_some(new))
    }

    fn prune(&self, merged: &Value, managers: &Managers, last: &Entry) -> Result<Value, Failure> {
        if last.set.is_empty() {
            return Ok(merged.clone());
        }
        let converted = self
            .convert(&self.here(merged), &last.version)
            .map_err(|e| e.context("failed to convert merged object to last applied version"))?;
        let (Some(ty), Some(merged)) = (self.at(&last.version), converted) else {
            return Ok(merged.clone());
        };
        let last_set = with_named_members(&last.set, ty);
        let value = remove(&merged.value, &last_set, ty);
        let pruned = Versioned { value, version: merged.version.clone() };
        let owned =
            self.add_back_owned(&merged, pruned, managers).map_err(|e| e.context("failed add back owned items"))?;
        let pruned = self
            .add_back_dangling(&merged, owned, &last_set, ty)
            .map_err(|e| e.context("failed add back dangling items"))?;
        let converted = self.convert(&pruned, self.version)?;
        converted.map(|object| object.value).ok_or_else(|| format!("no version {}", self.version).into())
    }

    /// Restores fields owned by other managers or the new configuration.
    fn add_back_owned(&self, merged: &Versioned, pruned: Versioned, managers: &Managers) -> Result<Versioned, Failure> {
        let mut owned: Vec<(Str, Vec<FieldSet>)> = Vec::new();
        let mut places: HashMap<&Str, usize> = HashMap::new();
        for entry in &managers.0 {
            let place = *places.entry(&entry.version).or_insert(owned.len());
            if place == owned.len() {
                owned.push((entry.version.clone(), Vec::new()));
            }
            owned[place].1.push(entry.set.clone());
        }
        // Start with the pruned version, since conversion may need the removed fields. Upstream takes the others in
        // any order. The request's comes first here, since it usually restores most of them.
        owned.sort_by_key(|(v, _)| (*v != pruned.version, v != self.version));
        let (mut merged, mut pruned) = (merged.clone(), pruned);
        for (version, sets) in owned {
            let set = FieldSet::union_of(sets);
            let Some(ty) = self.at(&version) else { continue };
            let convert = |object: &Versioned, which: &str| {
                self.convert(object, &version)
                    .map_err(|e| e.context(&format!("failed to convert {which} object at version {version}")))
            };
            let (Some(m), Some(p)) = (convert(&merged, "merged")?, convert(&pruned, "pruned")?) else {
                continue;
            };
            let named = |set: &FieldSet| with_named_members(set, ty);
            let keep = named(&field_set(&p.value, ty)).union(&named(&set));
            let gone = named(&field_set(&m.value, ty)).difference(&keep);
            pruned = Versioned { value: remove(&m.value, &gone, ty), version };
            merged = m;
        }
        Ok(pruned)
    }

    /// Restores all fields that the applier did not previously own.
    fn add_back_dangling(
        &self,
        merged: &Versioned,
        pruned: Versioned,
        last: &FieldSet,
        ty: Type<'_>,
    ) -> Result<Versioned, Failure> {
        let pruned = self
            .convert(&pruned, &merged.version)
            .map_err(|e| e.context("failed to convert pruned object to last applied version"))?;
        let Some(pruned) = pruned else { return Ok(merged.clone()) };
        let named = |value: &Value| with_named_members(&field_set(value, ty), ty);
        let gone = named(&merged.value).difference(&named(&pruned.value)).intersection(last);
        Ok(Versioned { value: remove(&merged.value, &gone, ty), version: merged.version.clone() })
    }
}

fn group(version: &str) -> &str {
    version.split_once('/').map_or("", |(group, _)| group)
}
