//! Prunes the apply of a custom resource whose managers are in several versions, as a migration leaves them.
//!
//! Upstream prunes in each manager's version. There a map may be atomic, and on the way a webhook may refuse the
//! incomplete object, or omit an applied zero.

use super::{Entry, Failure, FieldSet, Managers, Updater, compare, merge};
use crate::{Map, Value};

impl Updater<'_> {
    pub(super) fn prune_across_versions(
        &self,
        merged: &Value,
        config: &Value,
        managers: &Managers,
        last: &Entry,
    ) -> Result<Value, Failure> {
        // A write in the storage version meets only entries that are where their clients put them.
        if last.version == self.version && !self.versions.is_storage_version(self.version) {
            let here = managers.0.iter().filter(|entry| entry.version == self.version).cloned().collect();
            let pruned = self.prune(merged, &Managers(here), last)?;
            if self.spares_other_versions(merged, &pruned, managers)? {
                return Ok(pruned);
            }
        }
        let pruned = self.prune(merged, managers, last)?;
        Ok(merge(&pruned, &without_emptied(config, merged), self.ty())?)
    }

    /// Returns the new fields that are zeros. If one has an owner, a webhook has omitted that same zero, so it is no conflict.
    pub(super) fn added_zeros(&self, live: &Value, new: &Value) -> Result<FieldSet, String> {
        let added = compare(live, new, self.ty())?.added;
        // This fails if a list's key is a zero.
        let zeros = compare(&without_zeros(new), new, self.ty()).map(|found| found.added).unwrap_or_default();
        Ok(added.intersection(&zeros))
    }

    /// Returns whether pruning has changed no field of the managers in other versions.
    fn spares_other_versions(&self, merged: &Value, pruned: &Value, managers: &Managers) -> Result<bool, Failure> {
        if pruned == merged {
            return Ok(true);
        }
        for version in self.other_versions(managers) {
            let Some(changes) = self.compare_in(merged, pruned, &version)? else { return Ok(false) };
            let touched = changes.set.union(&changes.removed);
            if managers.0.iter().any(|entry| entry.version == version && !entry.set.intersection(&touched).is_empty()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns a configuration without the empty lists and maps that withdraw items. Pruning decides whether those stay.
fn without_emptied(config: &Value, merged: &Value) -> Value {
    let Some(members) = config.as_object() else { return config.clone() };
    let kept = members.iter().filter_map(|(name, value)| {
        let merged = merged.get(name)?;
        let value = without_emptied(value, merged);
        (!is_empty(&value) || is_empty(merged)).then(|| (name.clone(), value))
    });
    Value::Object(Map::from_sorted(kept.collect()))
}

fn without_zeros(value: &Value) -> Value {
    let is_zero =
        |it: &Value| is_empty(it) || it.as_str() == Some("") || matches!(it, Value::Bool(false) | Value::Int(0));
    match value {
        Value::Object(members) => {
            let kept = members.iter().filter(|(_, member)| !is_zero(member));
            Value::Object(Map::from_sorted(kept.map(|(name, member)| (name.clone(), without_zeros(member))).collect()))
        }
        Value::Array(items) => items.iter().map(without_zeros).collect(),
        _ => value.clone(),
    }
}

fn is_empty(value: &Value) -> bool {
    value.as_object().is_some_and(Map::is_empty) || value.as_array().is_some_and(<[_]>::is_empty)
}
