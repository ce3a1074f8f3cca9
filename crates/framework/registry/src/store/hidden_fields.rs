//! Keeps the fields of a custom resource that the version of a write lacks, unless the write changes the rest.
//!
//! Differs: upstream erases those fields, even in a write of a label or of the status. A changed [`Part`] gets nothing
//! back, since nobody has validated its shown and its hidden fields together.

use std::sync::Arc;

use apimachinery::{Map, Value, meta::Status, schema};

use super::{Change, Registry, Write, field_manager, metadata};
use crate::{
    admission::{PartialVersions, WholeObjects},
    resource::{Converter, WriteContext},
};

/// The top-level members whose hidden fields are kept together.
#[derive(Clone, Copy)]
enum Part {
    /// Everything but the type, the metadata and the status.
    Content,
    /// The spec, which keeps its hidden fields even if a write changes another member.
    Spec,
}

impl Part {
    fn has(self, member: &str) -> bool {
        match self {
            Part::Content => !matches!(member, "apiVersion" | "kind" | "metadata" | "status"),
            Part::Spec => member == "spec",
        }
    }

    /// Returns an object with only these members.
    fn of(self, object: &Value) -> Value {
        let members = object.as_object().into_iter().flat_map(Map::iter);
        Value::Object(members.filter(|(name, _)| self.has(name)).cloned().collect())
    }

    fn is_same_in(self, one: &Value, other: &Value) -> bool {
        self.of(one).json_eq(&self.of(other))
    }

    /// Returns `object` with these members of `source` in place of its own.
    fn replace(self, object: &Value, source: &Value) -> Value {
        let mut replaced = object.clone();
        let members = replaced.make_object();
        members.retain(|name, _| !self.has(name));
        members.extend(self.of(source).make_object().iter().cloned());
        replaced
    }
}

/// An object with its hidden fields.
struct Whole {
    object: Value,
    /// What is left of the stored object, if the write removes hidden fields.
    reduced: Option<Value>,
}

impl Registry {
    /// Returns `new` with the hidden fields of `stored`, or `None` if it is to be stored as it is. `old` is `stored` in
    /// the request's version. The conversion to the storage version prunes the result.
    ///
    /// # Errors
    /// 422 if the write removes a hidden field that the storage version cannot do without.
    pub(super) fn with_hidden_fields(
        &self,
        write: &Write<'_>,
        change: &dyn Change,
        (new, old): (&Value, &Value),
        stored: &Value,
    ) -> Result<Option<Value>, Status> {
        let row = write.row;
        let is_renamed = row.is_of_crd() && matches!(row.conversion, Some(Converter::Rule(_)));
        if !is_renamed || row.is_storage_version() {
            return Ok(None);
        }

        let keeping = |part| self.whole_object(write, change, part, (new, old), stored);
        let Some(whole) = keeping(Part::Content).or_else(|| keeping(Part::Spec)) else { return Ok(None) };
        if let Some(reduced) = whole.reduced {
            self.validate_removal(write, reduced, stored)?;
        }
        Ok(Some(whole.object))
    }

    /// Returns `None` if a part has no hidden fields, or if the write changes the part.
    fn whole_object(
        &self,
        write: &Write<'_>,
        change: &dyn Change,
        part: Part,
        (new, old): (&Value, &Value),
        stored: &Value,
    ) -> Option<Whole> {
        let row = write.row;
        if part.is_same_in(stored, old) {
            return None;
        }

        // Admission may have added fields of other versions, without seeing their stored values.
        let mut visible = new.clone();
        schema::prune_converted(&row.schema, &mut visible);
        // Readers do not get the defaults of the request's version, but most writes do.
        let gains_defaults = !part.is_same_in(&visible, old);
        if gains_defaults {
            let mut defaulted = old.clone();
            schema::try_apply_defaults(&row.schema, &mut defaulted).ok()?;
            if !part.is_same_in(&visible, &defaulted) {
                return None;
            }
        }

        let kept = if change.tracks_fields() {
            field_manager::without_withdrawn(write, self, stored, (new, old), &|object| part.of(object))?
        } else {
            let mut kept = part.of(stored);
            remove_nulls(&mut kept, change.merge_patch().filter(|_| write.subresource.is_empty()), Some(old));
            kept
        };
        let reduced = (!part.is_same_in(stored, &kept)).then(|| part.replace(stored, &kept));
        let mut whole = part.replace(new, &kept);
        if gains_defaults {
            schema::try_apply_defaults(&row.schema, &mut whole).ok()?;
        }

        // An object of an earlier storage version may have hidden fields that will not be stored. No policy may count on them.
        let mut kept = part.of(&whole);
        schema::prune_converted(&self.row.schema, &mut whole);
        retain_members_of(&mut kept, [Some(&whole), Some(&visible)]);
        Some(Whole { object: part.replace(new, &kept), reduced })
    }

    /// Validates a removal as the same update in the storage version, since the request's version knows no rule for it.
    fn validate_removal(&self, write: &Write<'_>, mut reduced: Value, stored: &Value) -> Result<(), Status> {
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

/// Returns what shows the hidden fields to the policies and webhooks of other versions. `whole` is `shown` with them.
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
        Ok(Part::Content.replace(object, base.unwrap_or(object)))
    }
}
