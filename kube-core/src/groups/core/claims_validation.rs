//! Validates v1 PersistentVolumeClaims.

use apimachinery::{
    Value,
    meta::{FieldError, Quantity, names},
};
use registry::{
    features::{FeatureGate, Features},
    resource::WriteContext,
};

use super::pods::{
    validation::{attributes_class, claim_spec, diff, internal},
    warnings::of_claim_spec,
};
use crate::validation::{Errors, Field, is_native, resource_amount};

pub(super) const CLASS: &str = "volume.beta.kubernetes.io/storage-class";
const STORAGE: [&str; 4] = ["spec", "resources", "requests", "storage"];
/// The possible states of a volume resize.
const RESIZE: &[&str] = &[
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];

/// Validates a new claim.
pub(super) fn create(_cx: &WriteContext<'_>, claim: &Field<'_>, errors: &mut Errors) {
    let spec = claim.at("spec");
    claim_spec(&spec, errors);
    if !errors.enabled(FeatureGate::VolumeAttributesClass) {
        attributes_class(&spec, errors); // a preexisting one: any other was already dropped
    }
}

/// Validates a claim update. In the spec, only a bound claim's size and volume attributes class may change.
pub(super) fn update(cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    errors.ignoring(&tolerated(old, errors), |errors| create(cx, new, errors));
    let (mut now, mut before) = (new.value().clone(), old.value().clone());
    let text = |value: &Value, path: &[&str]| value.str_at(path).unwrap_or_default().to_owned();
    let volume = ["spec", "volumeName"];
    if text(&before, &volume).is_empty() {
        copy(&mut before, &now, &volume);
    }
    let class = ["spec", "storageClassName"];
    let annotation = ["metadata", "annotations", CLASS];
    let (old_annotation, annotated) = (text(&before, &annotation), text(&now, &annotation));
    let is_upgrade = !old_annotation.is_empty()
        && before.at(&class).is_none()
        && (annotated.is_empty() || annotated == old_annotation)
        && text(&now, &class) == old_annotation;
    if is_upgrade {
        now.remove_at(&class);
    } else {
        if old_annotation != annotated {
            let field = format!("metadata.annotations.{CLASS}");
            errors.push(FieldError::invalid(field, annotated, "field is immutable"));
        }
        if before.at(&class).is_none_or(Value::is_null) && old_annotation.is_empty() {
            copy(&mut now, &before, &class); // a claim without a class may gain one
        }
    }
    let is_bound = text(new.value(), &["status", "phase"]) == "Bound";
    if is_bound && now.at(&STORAGE[..3]).is_some_and(|requests| !requests.is_null()) {
        copy(&mut now, &before, &STORAGE);
    }
    let attributes = ["spec", "volumeAttributesClassName"];
    if is_bound {
        copy(&mut now, &before, &attributes);
    }
    let spec = |value: &Value| value.get("spec").cloned().unwrap_or_default();
    if !spec(&now).semantic_eq(&spec(&before)) {
        let pretty = |value: &Value| internal::pretty("PersistentVolumeClaimSpec", &spec(value));
        let difference = diff::between(&pretty(&before), &pretty(&now));
        let why =
            "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims";
        new.at("spec").forbidden(format!("{why}\n{difference}"), errors);
    }
    let amount =
        |value: &Value, path: &[&str]| value.at(path).and_then(|v| Quantity::from_value(v).ok()).unwrap_or_default();
    let (size, old_size) = (amount(new.value(), &STORAGE), amount(old.value(), &STORAGE));
    if size < old_size && !recovers(old, errors) {
        errors.push(FieldError::forbidden(STORAGE.join("."), "field can not be less than previous value"));
    } else if size < old_size && size <= amount(old.value(), &["status", "capacity", "storage"]) {
        errors.push(FieldError::forbidden(STORAGE.join("."), "field can not be less than status.capacity"));
    }
    let mode = |value: &Value| value.at(&["spec", "volumeMode"]).cloned().unwrap_or_default();
    if mode(new.value()) != mode(old.value()) {
        errors.push(FieldError::invalid("volumeMode", mode(new.value()), "field is immutable"));
    }
    attributes_change(new, old, errors);
}

/// Returns filters for the errors that older servers did not report, if the old claim may have them.
fn tolerated(old: &Field<'_>, errors: &Errors) -> Vec<fn(&FieldError) -> bool> {
    let had_group = ["dataSource", "dataSourceRef"]
        .into_iter()
        .any(|source| old.value().at(&["spec", source, "apiGroup"]).is_some_and(|group| !group.is_null()));
    let mut of_selector = errors.afresh();
    old.at("spec").at("selector").label_selector(&mut of_selector);
    let mut filters: Vec<fn(&FieldError) -> bool> = Vec::new();
    if had_group {
        filters.push(|error| error.field.ends_with(".apiGroup"));
    }
    if of_selector.len() > 0 {
        filters.push(|error| error.field.starts_with("spec.selector.") && error.field.contains(".values["));
    }
    filters
}

/// Returns whether a claim may reduce a request that is not yet fulfilled: the feature is enabled or was already in
/// use.
fn recovers(old: &Field<'_>, errors: &Errors) -> bool {
    let status = old.at("status");
    errors.enabled(FeatureGate::RecoverVolumeExpansionFailure)
        || ["allocatedResources", "allocatedResourceStatuses"].iter().any(|member| status.at(member).is_set())
}

/// Validates a volume attributes class change. The class may only be unset while none is in effect.
fn attributes_change(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (spec, old_spec, status) = (new.at("spec"), old.at("spec"), old.at("status"));
    let (class, before) = (spec.at("volumeAttributesClassName"), old_spec.at("volumeAttributesClassName"));
    if class.same(&before) {
        return;
    }
    let is_on = errors.enabled(FeatureGate::VolumeAttributesClass);
    if !is_on {
        class.forbidden("update is forbidden when the VolumeAttributesClass feature gate is disabled", errors);
    }
    if (is_on || before.is_set()) && status.at("currentVolumeAttributesClassName").is_set() {
        if !class.is_set() {
            class.forbidden(
                "update to nil is forbidden when status.currentVolumeAttributesClassName is not nil",
                errors,
            );
        } else if class.is_empty() {
            class.forbidden(
                "update to empty string is forbidden when status.currentVolumeAttributesClassName is not nil",
                errors,
            );
        }
    }
}

/// Copies the value at a path from another object.
fn copy(to: &mut Value, from: &Value, path: &[&str]) {
    match from.at(path) {
        Some(value) => to.set(path, value.clone()),
        None => {
            to.remove_at(path);
        }
    }
}

/// Validates a status update.
pub(super) fn status(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    amounts(&status.at("capacity"), errors);
    super::pods::validation::volume_health(&status.at("healthStatus"), errors);
    if recovers(old, errors) {
        allocated(&status, errors);
    }
}

/// Validates a claim's allocated resources and their resize statuses.
fn allocated(status: &Field<'_>, errors: &mut Errors) {
    let attempts = status.at("allocatedResourceStatuses");
    attempts.each_key(|name, attempt| {
        resource_name(&attempts, name, errors);
        if !RESIZE.contains(&attempt.text()) {
            errors.push(FieldError::not_supported(attempts, name, RESIZE));
        }
    });
    let allocated = status.at("allocatedResources");
    allocated.each_key(|name, amount| {
        let before = errors.len();
        resource_name(&allocated, name, errors);
        if errors.len() > before {
            return;
        }
        if amount.valid_capacity(errors) {
            resource_amount(&amount, "storage", errors);
        }
    });
}

fn amounts(list: &Field<'_>, errors: &mut Errors) {
    list.each_key(|_, amount| {
        amount.valid_capacity(errors);
    });
}

fn resource_name(list: &Field<'_>, name: &str, errors: &mut Errors) {
    let messages = names::qualified_name(name);
    let is_sound = messages.is_empty();
    for message in messages {
        list.invalid_as(name, message, errors);
    }
    if is_sound && is_native(name) && name != "storage" {
        errors.push(FieldError::not_supported(list, name, ["storage"]));
    }
}

/// Returns warnings for a claim.
pub(super) fn warnings(_features: &Features, claim: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = class_warning(claim);
    out.extend(of_claim_spec(&Field::root(claim).at("spec")));
    out
}

/// Warns about the storage class annotation, which a dedicated field replaces.
pub(super) fn class_warning(object: &Value) -> Vec<String> {
    let is_there = object.at(&["metadata", "annotations", CLASS]).is_some();
    let why =
        format!("metadata.annotations[{CLASS}]: deprecated since v1.8; use \"storageClassName\" attribute instead");
    is_there.then_some(why).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn what_is_allocated_is_storage_or_somebody_elses() {
        let check = |name: &str, expect: &[&str]| {
            let list = object! { name => "1" };
            let root = object! { "allocatedResources" => list };
            let mut errors = Errors::default();
            let field = Field::root(&root);
            resource_name(&field.at("allocatedResources"), name, &mut errors);
            let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
            assert_eq!(texts, expect);
        };
        check("storage", &[]);
        check("example.com/x", &[]);
        for native in ["cpu", "kubernetes.io/x"] {
            let why = format!(r#"allocatedResources: Unsupported value: "{native}": supported values: "storage""#);
            check(native, &[&why]);
        }
    }
}
