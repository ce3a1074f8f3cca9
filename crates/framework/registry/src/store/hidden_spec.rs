//! Keeps the part of a custom resource's spec that the version of a write lacks, unless the write changes the rest.
//!
//! Differs: upstream erases that part, even in a write of a label or of the status. A changed spec gets nothing back,
//! since nobody has validated the two parts together.

use std::sync::Arc;

use apimachinery::{Map, Value, meta::Status, schema};

use super::{Change, Registry, Write, field_manager, metadata};
use crate::{
    admission::{PartialVersions, WholeObjects},
    resource::{Converter, WriteContext},
};

/// An object with the hidden part of its spec.
struct Whole {
    object: Value,
    /// What is left of the stored spec, if the write removes hidden fields.
    reduced_spec: Option<Value>,
}

impl Registry {
    /// Returns `new` with the whole spec of `stored`, or `None` if it is to be stored as it is. `old` is `stored` in the
    /// request's version. The conversion to the storage version prunes the result.
    ///
    /// # Errors
    /// 422 if the write removes a hidden field that the storage version cannot do without.
    pub(super) fn with_hidden_spec(
        &self,
        write: &Write<'_>,
        change: &dyn Change,
        (new, old): (&Value, &Value),
        stored: &Value,
    ) -> Result<Option<Value>, Status> {
        let Some(whole) = self.whole_object(write, change, (new, old), stored) else { return Ok(None) };
        if let Some(spec) = &whole.reduced_spec {
            self.validate_removal(write, spec, stored)?;
        }
        Ok(Some(whole.object))
    }

    fn whole_object(
        &self,
        write: &Write<'_>,
        change: &dyn Change,
        (new, old): (&Value, &Value),
        stored: &Value,
    ) -> Option<Whole> {
        let row = write.row;
        let is_renamed = row.is_of_crd() && matches!(row.conversion, Some(Converter::Rule(_)));
        if !is_renamed || row.is_storage_version() || have_same_spec(stored, old) {
            return None;
        }
        // Admission may have added fields of other versions, without seeing their stored values.
        let mut visible = new.clone();
        schema::prune_converted(&row.schema, &mut visible);
        // Readers do not get the defaults of the request's version, but most writes do.
        let gains_defaults = !have_same_spec(&visible, old);
        if gains_defaults {
            let mut defaulted = old.clone();
            schema::try_apply_defaults(&row.schema, &mut defaulted).ok()?;
            if !have_same_spec(&visible, &defaulted) {
                return None;
            }
        }
        let spec = if change.tracks_fields() {
            field_manager::spec_without_withdrawn(write, self, stored, (new, old))?
        } else {
            let mut spec = stored.get("spec")?.clone();
            let patch = change.merge_patch().filter(|_| write.subresource.is_empty());
            remove_nulls(&mut spec, patch.and_then(|patch| patch.get("spec")), old.get("spec"));
            spec
        };
        let reduced_spec = (stored.get("spec") != Some(&spec)).then(|| spec.clone());
        let mut whole = new.clone();
        whole.set(&["spec"], spec);
        if gains_defaults {
            let mut defaulted = whole.clone();
            schema::try_apply_defaults(&row.schema, &mut defaulted).ok()?;
            whole.set(&["spec"], defaulted.get("spec")?.clone());
        }
        // An object of an earlier storage version may have hidden fields that will not be stored. No policy may count on them.
        let mut storable = whole.clone();
        schema::prune_converted(&self.row.schema, &mut storable);
        if let Some(spec) = whole.get_mut("spec") {
            retain_members_of(spec, [storable.get("spec"), visible.get("spec")]);
        }
        Some(Whole { object: whole, reduced_spec })
    }

    /// Validates a removal as the same update in the storage version, since the request's version knows no rule for it.
    fn validate_removal(&self, write: &Write<'_>, spec: &Value, stored: &Value) -> Result<(), Status> {
        let mut reduced = stored.clone();
        reduced.set(&["spec"], spec.clone());
        schema::try_apply_defaults(&self.row.schema, &mut reduced).map_err(Status::request_entity_too_large)?;
        let cx = WriteContext { version: &self.row.version, ..write.context(&self.settings) };
        let mut errors = self.row.strategy.validate_update(&cx, &reduced, stored);
        errors.retain(|error| !error.tolerated);
        if errors.is_empty() {
            return Ok(());
        }
        let mut refusal = self.invalid(metadata::text(stored, "name"), errors);
        refusal.message = format!("{} (in the storage version {})", refusal.message, self.row.version);
        Err(refusal)
    }
}

/// Removes the hidden fields that a merge patch sets to null, as `kubectl apply` does for one that has left its manifest.
/// Those that are `shown` have been through defaulting and admission, which have put them back.
fn remove_nulls(value: &mut Value, patch: Option<&Value>, shown: Option<&Value>) {
    for (name, below) in patch.and_then(Value::as_object).into_iter().flat_map(Map::iter) {
        let shown = shown.and_then(|shown| shown.get(name));
        if below.is_null() && shown.is_none() {
            value.remove_at(&[name]);
        } else if let Some(member) = below.as_object().and_then(|_| value.get_mut(name)) {
            remove_nulls(member, Some(below), shown);
        }
    }
}

/// Removes the members, at any depth, that neither of two pruned copies of a value has.
fn retain_members_of(value: &mut Value, copies: [Option<&Value>; 2]) {
    if copies.contains(&Some(&*value)) {
        return;
    }
    if let Some(members) = value.as_object_mut() {
        members.retain(|name, _| copies.iter().flatten().any(|copy| copy.get(name).is_some()));
        for (name, member) in members.iter_mut() {
            retain_members_of(member, copies.map(|copy| copy?.get(name)));
        }
    } else if let Some(items) = value.as_array_mut() {
        for (index, item) in items.iter_mut().enumerate() {
            retain_members_of(item, copies.map(|copy| copy?.as_array()?.get(index)));
        }
    }
}

/// Returns what shows the whole spec to the policies and webhooks of other versions. `whole` is `shown` with that spec.
pub(super) fn for_admission(shown: &Value, whole: &Value, stored: &Value) -> Result<Arc<WholeObjects>, Status> {
    let objects = WholeObjects::new(Arc::new(SamePaths), Some(stored));
    objects.replace(shown, whole.clone())?;
    Ok(Arc::new(objects))
}

/// The versions of a CRD without a conversion webhook.
struct SamePaths;

impl PartialVersions for SamePaths {
    fn view(&self, object: &Value, api_version: &str) -> Result<Value, Status> {
        let mut object = object.clone();
        object.set(&["apiVersion"], api_version);
        Ok(object)
    }

    fn merge(&self, object: &Value, base: Option<&Value>) -> Result<Value, Status> {
        let mut object = object.clone();
        if let Some(spec) = base.and_then(|base| base.get("spec")) {
            object.set(&["spec"], spec.clone());
        }
        Ok(object)
    }
}

fn have_same_spec(one: &Value, other: &Value) -> bool {
    match (one.get("spec"), other.get("spec")) {
        (Some(one), Some(other)) => one.json_eq(other),
        (one, other) => one.is_none() && other.is_none(),
    }
}
