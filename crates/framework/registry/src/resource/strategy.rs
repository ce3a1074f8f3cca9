//! Per-kind write strategies: small, pure, synchronous rules.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::field_error::FieldError,
    patch::apply::{ResetFields, Versions},
    schema::Schema,
};
use auth::User;

use super::{KindTraits, declared_metadata};
use crate::features::{FeatureGate, Features};

/// The context of a write that is available to a strategy.
#[derive(Clone, Copy, Debug)]
pub struct WriteContext<'a> {
    /// The group of the request.
    pub group: &'a str,
    /// The version of the request.
    pub version: &'a str,
    /// The namespace of the request; empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The subresource written through; empty for the resource itself.
    pub subresource: &'a str,
    /// The requesting user.
    pub user: &'a User,
    /// The enabled features.
    pub features: &'a Features,
}

/// The write rules that depend on run-time state: a CRD's schemas, or the feature gates. Everything else about a kind
/// is data in [`KindTraits`]. Every method has a default.
///
/// Objects are defaulted and in the row's storage version. `prepare_*` may change only the new object; `validate*`
/// change nothing.
pub trait Strategy: Send + Sync {
    /// Returns the kind's traits.
    fn traits(&self) -> &KindTraits {
        &KindTraits::PLAIN
    }

    /// Returns the strategy for a server with these features, if its defaults differ.
    fn with_features(&self, _features: &Features) -> Option<Arc<dyn Strategy>> {
        None
    }

    /// Applies defaults that depend on other fields; static ones are in the schema. Runs on every decoded object.
    fn default(&self, _object: &mut Value) {}

    /// Completes a request's object, after its defaults, in ways that no stored object needs.
    fn default_request(&self, _object: &mut Value) {}

    /// Returns whether an empty list or map in place of an absent one advances the generation.
    fn counts_empty_values(&self) -> bool {
        false
    }

    /// Completes a stored object, after its defaults, with what a write derives but old releases did not store. Request
    /// bodies do not get this.
    fn default_on_read(&self, _object: &mut Value) {}

    /// Returns the enabled feature gates that the defaults depend on. Objects stored under others are defaulted again.
    fn default_gates(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns a smaller form of a large object for the store: another version, which [`KindTraits::upgrade`] converts
    /// back.
    fn compacted(&self, _object: &Value) -> Option<Value> {
        None
    }

    /// Returns whether an apply to the status creates a missing object.
    fn status_apply_creates(&self) -> bool {
        false
    }

    /// Returns whether equal validation errors are reported as one cause.
    fn merges_equal_causes(&self) -> bool {
        false
    }

    /// Returns whether the objects hold credentials. The cache then never compresses one against another, so that the
    /// time to read one tells nothing about the others.
    fn is_confidential(&self) -> bool {
        false
    }

    /// Initializes a new object, dropping fields that clients may not set.
    fn prepare_create(&self, _cx: &WriteContext<'_>, object: &mut Value) {
        if self.traits().has_status
            && let Some(object) = object.as_object_mut()
        {
            object.remove("status");
        }
    }

    /// Validates a new object, except its metadata.
    fn validate(&self, _cx: &WriteContext<'_>, _object: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Prepares an update, restoring fields that this request may not change.
    fn prepare_update(&self, _cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        if self.traits().has_status {
            restore(new, old, "status");
        }
    }

    /// Validates an update, except its metadata.
    fn validate_update(&self, cx: &WriteContext<'_>, new: &Value, _old: &Value) -> Vec<FieldError> {
        self.validate(cx, new)
    }

    /// Removes the errors in an object's metadata that this strategy's own validation reports in other words. By
    /// default, it gives them those words instead.
    fn supersede_metadata_errors(
        &self,
        cx: &WriteContext<'_>,
        _new: &Value,
        _old: Option<&Value>,
        errors: &mut Vec<FieldError>,
    ) {
        if cx.features.enabled(Change::DeclaredMetadataErrors)
            && cx.features.enabled(FeatureGate::DeclarativeValidationBeta)
        {
            declared_metadata::reword_as_declared(errors);
        }
    }

    /// Prepares a status subresource update, in which only the status and some metadata may change.
    fn prepare_status_update(&self, _cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        let fields: Vec<Str> = [new, old]
            .into_iter()
            .filter_map(|v| v.as_object())
            .flat_map(|m| m.keys().cloned())
            .filter(|k| !matches!(k.as_str(), "metadata" | "status" | "apiVersion" | "kind"))
            .collect();
        for field in fields {
            restore(new, old, &field);
        }
    }

    /// Prepares an update through a subresource other than status, restoring fields it may not change.
    fn prepare_subresource_update(&self, _cx: &WriteContext<'_>, _new: &mut Value, _old: &Value) {}

    /// Validates an update through a subresource other than status, except the metadata.
    fn validate_subresource_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        self.validate_update(cx, new, old)
    }

    /// Validates a status subresource update.
    fn validate_status_update(&self, _cx: &WriteContext<'_>, _new: &Value, _old: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Returns whether a status update repeats the checks of [`KindTraits::metadata_revalidation`] on the changes.
    fn revalidates_metadata_with_status(&self) -> bool {
        true
    }

    /// Returns whether updates of subresources repeat all that those of the object do, with [`Strategy::revalidate`].
    fn revalidates_subresources(&self) -> bool {
        false
    }

    /// Returns warnings about a valid object. `old` is set for updates.
    fn warnings(&self, _new: &Value, _old: Option<&Value>) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether validation in this version can be slow even for small objects, and so runs off the reactor.
    fn takes_long(&self, _version: &str) -> bool {
        false
    }

    /// Returns whether a write in this version drops fields that have a schema default, so only readers see the
    /// default.
    fn leaves_defaults_to_readers(&self, _version: &str) -> bool {
        false
    }

    /// Returns the fields that a write through the resource or a subresource in this version does not set, and so never
    /// takes ownership of.
    fn reset_fields(&self, _version: &str, subresource: &str) -> ResetFields {
        match subresource {
            "" if self.traits().has_status => ResetFields::exclude(&[&["status"]]),
            "status" => ResetFields::exclude(&[&["spec"]]),
            _ => ResetFields::None,
        }
    }

    /// Returns the kind's versions, if it converts them itself, in this process.
    fn versions(&self) -> Option<&dyn Versions> {
        None
    }

    /// Returns whether the kind's CRD has a conversion webhook, or is known to have had one.
    fn has_had_webhook(&self) -> bool {
        false
    }

    /// Returns the schema by which a kind that is not built in takes strategic merge patches, if it does.
    fn strategic_schema(&self, _version: &str) -> Option<&Schema> {
        None
    }

    /// Returns why objects cannot currently be created.
    fn refuse_create(&self) -> Option<&'static str> {
        None
    }
    /// Validates an update's new object with the checks that upstream runs before validating metadata changes.
    fn revalidate(&self, _cx: &WriteContext<'_>, _new: &Value, _old: &Value) -> Vec<FieldError> {
        Vec::new()
    }

    /// Validates an object's name (with `prefix`, its generateName), for kinds whose valid names depend on the object.
    fn name_errors(&self, _object: &Value, name: &str, prefix: bool) -> Vec<String> {
        (self.traits().names)(name, prefix)
    }
}

/// Copies a member from the old object to the new one, or removes it if the old one lacks it.
fn restore(new: &mut Value, old: &Value, field: &str) {
    match old.get(field) {
        Some(value) => {
            if new.get(field) != Some(value) {
                new.make_object().insert(field, value.clone());
            }
        }
        None => {
            new.make_object().remove(field);
        }
    }
}
