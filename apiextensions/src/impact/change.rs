//! Finds what a change of a CRD does to one object, by reading and writing it under both definitions.

mod webhook;

use std::collections::{BTreeSet, HashMap, HashSet};

use apimachinery::{
    Str, Value,
    meta::{FieldError, kind_of},
    schema::{self, Schema, Shape},
};
use registry::{features::Features, resource::Resource};

pub(crate) use self::webhook::Webhooks;
use super::{
    chosen::chosen_values,
    difference::{Difference, lost_fields},
    validity::{self, ROOT},
};
use crate::{definition::Definition, serving::unserved_rows};

/// The most served versions in which an object is examined.
const MAX_VERSIONS: usize = 16;

/// What can happen to an object, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EffectKind {
    /// The version that it is stored in is removed.
    Stranded,
    /// A stored field is erased by the next write.
    Lost,
    /// A stored field is erased by a write through one served version.
    LostThrough,
    /// It was not examined in this version and later ones, because too many have changed.
    TooManyVersions,
    /// It was not examined in a version that only a webhook can convert it to.
    NeedsWebhook,
    /// It would be refused as a new object.
    Invalid,
    /// A field gets a new default.
    Defaulted,
    /// A field that was never stored no longer gets a default.
    Undefaulted,
}

/// One consequence for an object.
#[derive(Clone, Debug, PartialEq)]
pub struct Effect {
    /// What happens.
    pub kind: EffectKind,
    /// The version that causes it.
    pub version: Str,
    /// The field, with `[*]` for the items of a list; empty for the whole object.
    pub field: String,
    /// The error of an invalid object.
    pub error: Option<FieldError>,
}

impl Effect {
    /// Creates an effect without an error.
    pub fn new(kind: EffectKind, version: &Str, field: String) -> Self {
        Effect { kind, version: version.clone(), field, error: None }
    }
}

/// The effects to look for. They differ in cost and in importance, so a check with a time limit looks for them in turns.
#[derive(Clone, Copy)]
pub(crate) struct Checks {
    /// What every write loses, and the changed defaults.
    pub(crate) storage: bool,
    /// What only the writes through some served version lose.
    pub(crate) served_versions: bool,
    /// The new validation errors. CEL rules can make this by far the slowest.
    pub(crate) validation: bool,
}

impl Checks {
    pub(crate) const ALL: Checks = Checks { storage: true, served_versions: true, validation: true };
    /// Finds the losses that are refused by default.
    pub(crate) const STORAGE: Checks = Checks { storage: true, served_versions: false, validation: false };
    /// Finds the losses that strict protection refuses.
    pub(crate) const LOSSES: Checks = Checks { storage: true, served_versions: true, validation: false };

    /// Returns the checks that these leave out.
    pub(crate) fn remaining(self) -> Checks {
        Checks { storage: !self.storage, served_versions: !self.served_versions, validation: !self.validation }
    }
}

/// A change of a CRD. Judging an object calls no webhook, and may be as slow as validating it.
pub struct CrdChange {
    /// `None` to compare with the objects as they are stored.
    old: Option<Versions>,
    new: Versions,
    /// The served versions that may treat an object differently, with the storage version first.
    changed: Vec<Str>,
    is_storage_changed: bool,
    features: Features,
}

/// The versions of one state of a CRD.
struct Versions {
    rows: HashMap<Str, Resource>,
    served: HashSet<Str>,
    storage: Str,
    has_webhook: bool,
}

impl CrdChange {
    /// Compares two valid states of a CRD. Returns `None` if no object could notice the change.
    pub fn between(old: &Value, new: &Value, features: &Features) -> Option<Self> {
        let (old, new) = (Definition(old), Definition(new));
        let is_same_policy = old.has_conversion_webhook() == new.has_conversion_webhook()
            && old.preserves_unknown_fields() == new.preserves_unknown_fields();
        let mut removed: HashMap<_, _> = old.versions().map(|version| (version.name(), version)).collect();
        let (mut changed, mut is_storage_changed, mut is_schema_changed) = (Vec::new(), false, false);
        for version in new.versions() {
            let same = removed.remove(&version.name()).filter(|old| is_same_policy && old.schema() == version.schema());
            is_schema_changed |= same.is_none();
            let stores_anew = version.is_storage() && same.is_none_or(|old| !old.is_storage());
            is_storage_changed |= stores_anew;
            if version.is_served() && (stores_anew || same.is_none_or(|old| !old.is_served())) {
                changed.insert(if version.is_storage() { 0 } else { changed.len() }, version.name());
            }
        }
        if !is_schema_changed && !is_storage_changed && changed.is_empty() && removed.is_empty() {
            return None;
        }
        Some(CrdChange { old: Some(Versions::of(old)), changed, is_storage_changed, ..Self::pending(new.0, features) })
    }

    /// Stands for the earlier changes of a CRD: it finds the stored fields that the next write will erase.
    pub fn pending(definition: &Value, features: &Features) -> Self {
        CrdChange {
            old: None,
            new: Versions::of(Definition(definition)),
            changed: Vec::new(),
            is_storage_changed: false,
            features: features.clone(),
        }
    }

    /// Returns what happens to an object, given as it is stored.
    pub fn effects(&self, stored: &Value) -> Vec<Effect> {
        self.checked_effects(stored, Checks::ALL)
    }

    /// Returns those of an object's [`effects`](Self::effects) that `checks` look for.
    pub(crate) fn checked_effects(&self, stored: &Value, checks: Checks) -> Vec<Effect> {
        let version = kind_of(stored).version;
        let old = self.old.as_ref().and_then(|old| old.read(stored, &version));
        let mut effects = Vec::new();
        let Some(new) = self.new.read(stored, &version) else {
            if checks.storage && old.is_some() {
                effects.push(Effect::new(EffectKind::Stranded, &version, String::new()));
            }
            return effects;
        };

        if checks.storage {
            self.in_storage(stored, old.as_ref(), &new, &mut effects);
        }
        let Some(old) = old else { return effects };
        if checks.served_versions {
            self.in_served_versions(stored, &old, &new, &mut effects);
        }
        if checks.validation {
            self.in_validation(&old, &new, &mut effects);
        }
        effects
    }

    /// Returns those of an object's `effects` that destroy what a user has chosen, whichever client writes it next.
    /// That excludes its status, and values that equal their old defaults.
    pub(crate) fn proven_losses(&self, stored: &Value, effects: &[Effect]) -> Vec<Effect> {
        if !effects.iter().any(|effect| effect.kind == EffectKind::Lost) {
            return effects.iter().filter(|effect| effect.kind == EffectKind::Stranded).cloned().collect();
        }
        let version = kind_of(stored).version;
        let old = self.old.as_ref().and_then(|old| old.read(stored, &version));
        let Some((old, new)) = old.zip(self.new.read(stored, &version)) else { return Vec::new() };
        let chosen = chosen_values(&old.versions.rows[&version].schema, &old.read);
        let mut difference = Difference::default();
        difference.add(&chosen, &old.read, &new.read);
        if new.reaches(&self.new.storage) {
            difference.add(&chosen, &old.rewritten, &new.rewritten);
        }
        difference.lost.into_iter().map(|field| Effect::new(EffectKind::Lost, &version, field)).collect()
    }

    /// Returns the longest start of a field's path that the old schemas declare. The rest is an object's own text.
    pub(crate) fn declared_part<'a>(&self, field: &'a str) -> &'a str {
        let rows = self.old.iter().flat_map(|old| old.rows.values());
        &field[..rows.map(|row| declared_length(&row.schema, field)).max().unwrap_or(0)]
    }

    /// Adds what the next write erases, whichever client sends it, and what readers get as defaults.
    fn in_storage(&self, stored: &Value, old: Option<&Reading<'_>>, new: &Reading<'_>, effects: &mut Vec<Effect>) {
        let storage = &self.new.storage;
        let mut add = |kind, version: &Str, fields: BTreeSet<String>| {
            effects.extend(fields.into_iter().map(|field| Effect::new(kind, version, field)));
        };

        let mut difference = Difference::default();
        difference.add(stored, old.map_or(stored, |old| &old.read), &new.read);
        let on_read = std::mem::take(&mut difference.lost);
        if new.reaches(storage) {
            difference.add(stored, old.map_or(stored, |old| &old.rewritten), &new.rewritten);
        }
        add(EffectKind::Lost, storage, &difference.lost - &on_read);
        add(EffectKind::Lost, &new.version, on_read);
        if old.is_none() {
            return;
        }

        add(EffectKind::Defaulted, &new.version, difference.defaulted);
        add(EffectKind::Undefaulted, &new.version, difference.undefaulted);
        if self.is_storage_changed && !new.reaches(storage) && !self.new.served.contains(storage) {
            effects.push(Effect::new(EffectKind::NeedsWebhook, storage, String::new()));
        }
    }

    /// Adds what the clients of each changed version would erase.
    fn in_served_versions(&self, stored: &Value, old: &Reading<'_>, new: &Reading<'_>, effects: &mut Vec<Effect>) {
        for version in self.changed.iter().take(MAX_VERSIONS) {
            if !new.reaches(version) {
                effects.push(Effect::new(EffectKind::NeedsWebhook, version, String::new()));
                continue;
            }
            let mut lost = new.lost_through(stored, version);
            if old.is_served_in(version) && !lost.is_empty() {
                lost = &lost - &lost_fields(stored, &old.versions.converted(stored, version));
            }
            effects.extend(lost.into_iter().map(|field| Effect::new(EffectKind::LostThrough, version, field)));
        }
        if let Some(version) = self.changed.get(MAX_VERSIONS) {
            effects.push(Effect::new(EffectKind::TooManyVersions, version, String::new()));
        }
    }

    /// Adds why the clients of each changed version would be refused.
    fn in_validation(&self, old: &Reading<'_>, new: &Reading<'_>, effects: &mut Vec<Effect>) {
        let mut versions: Vec<&Str> = self.changed.iter().take(MAX_VERSIONS).filter(|it| new.reaches(it)).collect();
        versions.sort_by_key(|version| **version != new.version);

        // Versions often share a schema, so each error is reported for the first.
        let mut known = HashSet::new();
        for version in versions {
            let errors = self.errors(new, version);
            if !errors.is_empty() {
                let is_new_storage = *version == self.new.storage && *version != old.versions.storage;
                let earlier = if old.is_served_in(version) && !is_new_storage { version } else { &old.version };
                known.extend(self.errors(old, earlier).iter().map(ToString::to_string));
            }
            for error in errors.into_iter().filter(|error| known.insert(error.to_string())) {
                let effect = Effect::new(EffectKind::Invalid, version, without_indexes(&error.field));
                effects.push(Effect { error: Some(error), ..effect });
            }
        }
    }

    fn errors(&self, object: &Reading<'_>, version: &Str) -> Vec<FieldError> {
        let converted = object.versions.converted(&object.read, version);
        validity::errors(&object.versions.rows[version], &converted, &self.features)
    }
}

/// An object under one state of its CRD.
struct Reading<'a> {
    versions: &'a Versions,
    /// The version that it is stored in.
    version: Str,
    /// What readers of that version see.
    read: Value,
    /// What is left after a write. A webhook is taken to keep everything.
    rewritten: Value,
}

impl Reading<'_> {
    /// Returns whether the object can be had in a version without a webhook.
    fn reaches(&self, version: &Str) -> bool {
        !self.versions.has_webhook || self.version == *version
    }

    /// Returns whether clients can have the object in a version without a webhook.
    fn is_served_in(&self, version: &Str) -> bool {
        self.versions.served.contains(version) && self.reaches(version)
    }

    /// Returns the stored fields that other writes keep, and one through this version does not.
    fn lost_through(&self, stored: &Value, version: &Str) -> BTreeSet<String> {
        let mut difference = Difference::default();
        if *version != self.version {
            difference.add(stored, &self.rewritten, &self.versions.converted(&self.rewritten, version));
        }
        difference.lost
    }
}

impl Versions {
    fn of(definition: Definition<'_>) -> Self {
        Versions {
            rows: unserved_rows(definition).into_iter().map(|row| (row.version.clone(), row)).collect(),
            served: definition.versions().filter(|version| version.is_served()).map(|version| version.name()).collect(),
            storage: definition.storage_version().map(|version| version.name()).unwrap_or_default(),
            has_webhook: definition.has_conversion_webhook(),
        }
    }

    /// Returns `None` if the CRD lacks the version that the object is stored in.
    fn read(&self, stored: &Value, version: &Str) -> Option<Reading<'_>> {
        let read = conformed(self.rows.get(version)?, stored.clone());
        let rewritten = if self.has_webhook { read.clone() } else { self.converted(&read, &self.storage) };
        Some(Reading { versions: self, version: version.clone(), read, rewritten })
    }

    /// Returns an object as if it had been sent in one of these versions.
    fn converted(&self, object: &Value, version: &Str) -> Value {
        let (row, mut object) = (&self.rows[version], object.clone());
        if kind_of(&object).version == *version {
            return object;
        }
        object.set(&["apiVersion"], row.api_version());
        conformed(row, object)
    }
}

/// Prunes and defaults an object.
fn conformed(row: &Resource, mut object: Value) -> Value {
    // No schema changes the metadata, and decoding it would take most of the time.
    let metadata = object.remove_at(&["metadata"]);
    // Only embedded metadata can fail, after everything else is done. Validation reports it.
    let _ = schema::read_custom(&row.schema, &mut object);
    if let Some(metadata) = metadata {
        object.set(&["metadata"], metadata);
    }
    object
}

/// Returns how many bytes of a path in the form of [`Effect::field`] a schema declares.
fn declared_length(schema: &Schema, path: &str) -> usize {
    let (length, inner) = match &schema.shape {
        Shape::List(items) if path.starts_with("[*]") => ("[*]".len(), &**items),
        Shape::Object(object) => {
            let rest = path.strip_prefix('.').unwrap_or(path);
            let name = rest.split(['.', '[']).next().unwrap_or_default();
            let Some(field) = object.field(name) else { return 0 };
            (path.len() - rest.len() + name.len(), &field.schema)
        }
        _ => return 0,
    };
    length + declared_length(inner, &path[length..])
}

/// Returns an error's path in the form of [`Effect::field`].
fn without_indexes(field: &str) -> String {
    if field == ROOT {
        return String::new();
    }
    let general = |part: &str| match part.split_once(']') {
        Some((index, rest)) if index.parse::<usize>().is_ok() => format!("*]{rest}"),
        _ => part.to_owned(),
    };
    field.split('[').map(general).collect::<Vec<_>>().join("[")
}
