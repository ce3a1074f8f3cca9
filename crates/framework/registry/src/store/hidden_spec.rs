//! Keeps the part of a custom resource's spec that the version of a write lacks, unless the write changes the rest.
//!
//! Differs: upstream erases that part, even in a write of a label or of the status. A changed spec gets nothing back,
//! since nobody has validated the two parts together.

use std::sync::Arc;

use apimachinery::{Map, Value, meta::Status, schema};

use super::{Change, Registry, Write, field_manager};
use crate::{
    admission::{PartialVersions, WholeObjects},
    resource::Converter,
};

impl Registry {
    /// Returns `new` with the whole spec of `stored`, or `None` if it is to be stored as it is. `old` is `stored` in the
    /// request's version. The conversion to the storage version prunes the result.
    pub(super) fn with_hidden_spec(
        &self,
        write: &Write<'_>,
        change: &dyn Change,
        (new, old): (&Value, &Value),
        stored: &Value,
    ) -> Option<Value> {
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
        let mut whole = new.clone();
        whole.set(&["spec"], spec);
        if gains_defaults {
            let mut defaulted = whole.clone();
            schema::try_apply_defaults(&row.schema, &mut defaulted).ok()?;
            whole.set(&["spec"], defaulted.get("spec")?.clone());
        }
        Some(whole)
    }
}

/// Removes the hidden fields that a merge patch sets to null, as `kubectl apply` does for one that has left its manifest.
/// Those that are `shown` have been through defaulting and admission, which have put them back.
fn remove_nulls(value: &mut Value, patch: Option<&Value>, shown: Option<&Value>) {
    for (name, below) in patch.and_then(Value::as_object).into_iter().flat_map(Map::iter) {
        let shown = shown.and_then(|shown| shown.get(name));
        if below.is_null() && shown.is_none() {
            value.remove_at(&[name]);
        } else if let Some(mut member) = value.get(name).cloned() {
            remove_nulls(&mut member, Some(below), shown);
            value.set(&[name], member);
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
