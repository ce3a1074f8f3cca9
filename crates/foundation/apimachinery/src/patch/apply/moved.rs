//! Moves the managers of a custom resource to the version that it is migrated to.
//!
//! An entry in another version is dropped with that version, and fails applies once the object has a field that the
//! version lacks. Differs: upstream leaves each entry in the version in which its manager last wrote.

use std::collections::{BTreeMap, HashMap};

use super::{
    ConvertError, Versions,
    compare::compare,
    field_set::{FieldSet, children, has_children, node},
    managers::{Entry, Identity, Managers, without_managers},
    of_value::field_set,
    reconcile::{declared_fields, reconcile},
    set_managers,
    translate::{Translator, Version},
    types::Type,
    validate::validate,
};
use crate::{Map, Str, Value};

/// The fields that an object's managers of other versions own in the object's version.
#[derive(Debug, Default)]
pub struct MovedManagers {
    /// Each entry of another version, and what becomes of it.
    moves: HashMap<Identity, (Entry, Entry)>,
}

impl MovedManagers {
    /// Finds the fields, which takes a few conversions for each that has another path or value in the two versions.
    /// `original` is the state that `object` was converted from, or the object itself. The entries of a version that
    /// [has clients](Versions::has_clients) stay in it, and so do all of an object that did not fit its type before.
    ///
    /// # Errors
    /// The object does not convert or no longer fits its type, or too many of its fields differ.
    pub fn find(object: &Value, original: &Value, versions: &dyn Versions) -> Result<Self, ConvertError> {
        let (version, bare) = (version_of(object), without_managers(object));
        let to = (version, versions.schema(version).ok_or_else(|| failure(format!("no version {version}")))?);
        let original = without_managers(original);
        let fit = validate(&bare, Type::root(to.1), true);
        if let Err(why) = &fit
            && let Some(own) = versions.schema(version_of(&original))
            && validate(&original, Type::root(own), true).is_ok()
        {
            return Err(failure(format!("it does not fit the schema of {version}: {why}")));
        }
        let mut by_version: BTreeMap<Str, Vec<Entry>> = BTreeMap::new();
        for entry in managers_of(object).0.into_iter().filter(|entry| entry.version != version) {
            by_version.entry(entry.version.clone()).or_default().push(entry);
        }
        let mut moves = HashMap::new();
        for (from, entries) in by_version {
            let moved = match versions.schema(&from) {
                Some(schema) if fit.is_ok() => {
                    let between = Between { versions, object: &bare, from: (from.as_str(), schema), to };
                    between.moved(&entries, &original)?
                }
                _ => entries.clone(),
            };
            moves.extend(entries.into_iter().zip(moved).map(|(entry, moved)| (entry.identity(), (entry, moved))));
        }
        Ok(MovedManagers { moves })
    }

    /// Returns the object, or a later state of it, with its managers moved. Returns `None` if one of them has changed.
    pub fn applied_to(&self, object: &Value) -> Option<Value> {
        let (version, mut managers, mut is_changed) = (version_of(object), managers_of(object), false);
        for entry in managers.0.iter_mut().filter(|entry| entry.version != version) {
            let (known, moved) = self.moves.get(&entry.identity())?;
            if known.version != entry.version || known.set != entry.set {
                return None;
            }
            if moved.version != entry.version || moved.set != entry.set {
                (entry.set, entry.version, is_changed) = (moved.set.clone(), moved.version.clone(), true);
            }
        }
        let mut object = object.clone();
        if is_changed {
            // Entries are stored by time, and a merged one takes the time of its first part.
            managers.0.reverse();
            managers.merge_repeated();
            set_managers(&mut object, managers);
        }
        Some(object)
    }
}

/// A move between two versions.
struct Between<'a> {
    versions: &'a dyn Versions,
    /// The object in the version `to`, without its managers.
    object: &'a Value,
    from: Version<'a>,
    to: Version<'a>,
}

impl Between<'_> {
    /// Returns what becomes of each entry.
    fn moved(&self, entries: &[Entry], original: &Value) -> Result<Vec<Entry>, ConvertError> {
        let from = Type::root(self.from.1);
        let stays = self.versions.has_clients(self.from.0);
        let is_rewritten = version_of(original) == self.from.0;
        let mut sets: Vec<FieldSet> = entries.iter().map(|entry| reconcile(&entry.set, from, None)).collect();
        let shared = overlap(&sets).shared;
        if stays && (!is_rewritten || shared.is_empty()) {
            return Ok(entries.to_vec());
        }
        let source = self.versions.convert(self.object, self.to.0, self.from.0)?;
        // This fails if the object is invalid in the old version, as when an item lacks its list's key.
        let Ok(mut unchanged) = all_fields(&source, from) else { return Ok(entries.to_vec()) };

        // Managers share a field by sending the same value. Once the conversion has respelled or omitted it, each
        // one's apply would conflict with the others. So they give it up, and get it back with their next apply.
        if is_rewritten {
            unchanged = unchanged.difference(&compare(original, &source, from).map_err(failure)?.modified);
        }
        let given_up = shared.difference(&unchanged);
        for set in &mut sets {
            *set = set.difference(&given_up);
        }

        let (version, sets) =
            if stays { (self.from.0, sets) } else { (self.to.0, self.corresponding(&sets, &source)?) };
        Ok(entries
            .iter()
            .zip(sets)
            .map(|(entry, set)| Entry { set, version: version.into(), ..entry.clone() })
            .collect())
    }

    /// Returns each set in the version `to`. `source` is the object in the version `from`.
    fn corresponding(&self, sets: &[FieldSet], source: &Value) -> Result<Vec<FieldSet>, ConvertError> {
        let (from, to) = (Type::root(self.from.1), Type::root(self.to.1));
        let (in_source, in_target) = (all_fields(source, from)?, all_fields(self.object, to)?);
        let (source_values, target_values) = (field_set(source, from), field_set(self.object, to));

        // A value that has the same path in both versions is taken to be the same field.
        let differing = compare(source, self.object, from).map_or_else(|_| in_source.clone(), |found| found.modified);
        let same_values = source_values.intersection(&target_values).difference(&differing);
        let same = same_values.union(&containers(&in_source, &source_values).intersection(&in_target));

        let others: Vec<FieldSet> = sets.iter().map(|set| set.intersection(&source_values).difference(&same)).collect();
        let moved = sets.iter().zip(self.translated(&others)?).map(|(set, found)| {
            // An applied `{}` is no longer a value once it has defaults.
            let filled = found.intersection(set).difference(&FieldSet(Map::from_entries(parents(&found.0))));
            let translated = found.intersection(&target_values).union(&filled).difference(&same_values);
            // An omitted zero keeps its owner.
            let omitted = declared_fields(&set.difference(&in_source), to);
            reconcile(&set.intersection(&same).union(&translated).union(&omitted), to, None)
        });
        Ok(moved.collect())
    }

    /// Returns the fields that depend on each set.
    fn translated(&self, sets: &[FieldSet]) -> Result<Vec<FieldSet>, ConvertError> {
        if sets.iter().all(FieldSet::is_empty) {
            return Ok(sets.to_vec());
        }
        let mut translator = Translator::new(self.versions, self.object, self.from, self.to);
        let mut found: Vec<FieldSet> = sets.iter().map(|set| translator.translate(set)).collect();
        let shared = overlap(&found).shared;
        if !shared.is_empty() {
            // Without one manager's field, a conversion may leave out a whole struct that also holds another's.
            translator.stop_removing();
            let altered: Vec<FieldSet> = sets.iter().map(|set| translator.translate(set)).collect();
            let decided = shared.intersection(&overlap(&altered).all);
            // An annotation in which a conversion saves the fields of several managers would make them all conflict.
            let saved = shared.include(&[vec![Str::new_static("metadata")]]);
            for (found, own) in found.iter_mut().zip(&altered) {
                *found = found.difference(&found.intersection(&decided).difference(own)).difference(&saved);
            }
        }
        if !translator.has_probed_all() {
            return Err(failure(format!(
                "its fields in {} do not convert, or too many of them differ from those in {}",
                self.from.0, self.to.0
            )));
        }
        Ok(found)
    }
}

/// The fields of several sets.
struct Overlap {
    all: FieldSet,
    /// Those in more than one.
    shared: FieldSet,
}

/// Splits the sets in halves, since merging them in sequence would cost the size of the result for each.
fn overlap(sets: &[FieldSet]) -> Overlap {
    if sets.len() < 2 {
        return Overlap { all: sets.first().cloned().unwrap_or_default(), shared: FieldSet::new() };
    }
    let (left, right) = sets.split_at(sets.len() / 2);
    let (left, right) = (overlap(left), overlap(right));
    let shared = left.all.intersection(&right.all).union(&left.shared).union(&right.shared);
    Overlap { all: left.all.union(&right.all), shared }
}

/// Returns an object's fields, including the structs and lists that only hold others.
fn all_fields(object: &Value, ty: Type<'_>) -> Result<FieldSet, ConvertError> {
    Ok(compare(&Value::object(), object, ty).map_err(failure)?.added)
}

/// Returns those of an object's fields that only hold others.
fn containers(all: &FieldSet, values: &FieldSet) -> FieldSet {
    FieldSet(Map::from_entries(parents(&all.0))).union(&all.difference(values))
}

/// Returns the children of a set without their leaves.
fn parents(set: &Map) -> Vec<(Str, Value)> {
    let inner = children(set).filter(|(_, below)| has_children(below));
    inner.filter_map(|(key, below)| Some((key.clone(), node(true, parents(below))?))).collect()
}

fn version_of(object: &Value) -> &str {
    object.str_at(&["apiVersion"]).unwrap_or_default()
}

/// As in an update, entries that cannot be decoded count as none.
fn managers_of(object: &Value) -> Managers {
    Managers::decode(object.at(&["metadata", "managedFields"])).unwrap_or_default()
}

fn failure(message: String) -> ConvertError {
    ConvertError(message.into())
}
