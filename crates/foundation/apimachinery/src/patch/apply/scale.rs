//! Maps managed fields between an object and its scale subresource. Only ownership of the replicas field is mapped,
//! under its path in the Scale.

use std::collections::HashMap;

use super::{
    field_set::FieldSet,
    managers::{Entry, Identity, ManagedFieldsError, Managers},
    reconcile::field_path,
};
use crate::{Str, Value};

const SCALE_VERSION: &str = "autoscaling/v1";

/// The path of the replicas field in each version of a kind.
pub struct Scale<'a> {
    /// The replicas path of each version: `("apps/v1", &["spec", "replicas"])`. A version without a scale has no path.
    pub paths: &'a [(&'a str, Option<&'a [&'a str]>)],
}

impl Scale<'_> {
    fn path(&self, version: &str) -> Option<Option<Vec<Str>>> {
        let (_, path) = self.paths.iter().find(|(v, _)| *v == version)?;
        Some(path.map(field_path))
    }

    /// Derives the scale's `managedFields` from the parent object's.
    ///
    /// # Errors
    /// The parent's managed fields cannot be decoded.
    pub fn of_parent(&self, parent: Option<&Value>) -> Result<Option<Value>, ManagedFieldsError> {
        let entries = Managers::decode(parent)?.0.into_iter().filter_map(|entry| {
            let path = self.path(&entry.version)??;
            entry.set.has(&path).then(|| Entry { set: replicas(), version: SCALE_VERSION.into(), ..entry })
        });
        Ok(Managers(entries.collect()).encode())
    }

    /// Returns the parent's `managedFields` after a scale write in the parent's `version`.
    ///
    /// # Errors
    /// The managed fields of the parent or the scale cannot be decoded.
    pub fn to_parent(
        &self,
        parent: Option<&Value>,
        scale: Option<&Value>,
        version: &str,
    ) -> Result<Option<Value>, ManagedFieldsError> {
        let mut scaled: Vec<Option<Entry>> = Managers::decode(scale)?.0.into_iter().map(Some).collect();
        let places: HashMap<Identity, usize> =
            scaled.iter().flatten().enumerate().map(|(i, entry)| (entry.identity(), i)).collect();
        let mut out = Managers::default();
        let parent = Managers::decode(parent)?;
        let times: HashMap<Identity, Option<Str>> =
            parent.0.iter().map(|entry| (entry.identity(), entry.time.clone())).collect();
        for mut entry in parent.0.iter().cloned() {
            let Some(path) = self.path(&entry.version) else { continue };
            let owned = path.filter(|p| entry.set.has(p));
            if let Some(path) = owned {
                // An updater's identity includes the version, which differs here, so its entry is always recreated.
                match places.get(&entry.identity()).and_then(|i| scaled[*i].take()) {
                    Some(_) => {}
                    None => entry.set = entry.set.difference(&of_path(&path)),
                }
            }
            if !entry.set.is_empty() {
                out.0.push(entry);
            }
        }
        let here = self.path(version).flatten().unwrap_or_default();
        for entry in scaled.into_iter().flatten() {
            if entry.set.has(&field_path(&["spec", "replicas"])) {
                // A new entry has no timestamp, as in upstream.
                let time = times.get(&entry.identity()).cloned().flatten();
                out.0.push(Entry { set: of_path(&here), version: version.into(), time, ..entry });
            }
        }
        Ok(out.encode())
    }
}

fn replicas() -> FieldSet {
    FieldSet::of_fields(&[&["spec", "replicas"]])
}

fn of_path(path: &[Str]) -> FieldSet {
    let names: Vec<&str> = path.iter().filter_map(|k| k.strip_prefix("f:")).collect();
    if names.is_empty() { FieldSet::new() } else { FieldSet::of_fields(&[&names]) }
}
