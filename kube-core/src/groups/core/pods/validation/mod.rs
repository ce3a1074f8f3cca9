//! Validates v1 Pods, and the pod templates that other kinds hold.
//!
//! There is one file per topic, and `spec.rs` calls them in upstream's order. Rules that upstream tightened over time
//! allow violations already present in the old object ([`Scope::tolerates`]), which is inspected only when a rule would
//! fail.

mod annotations;
mod claim_template;
mod containers;
pub(crate) mod diff;
mod env;
pub(crate) mod internal;
mod isolation;
mod mounts;
mod network;
mod paths;
mod probes;
mod projected;
mod resources;
mod scheduling;
pub(super) mod scope;
mod security;
pub(crate) mod signers;
pub(crate) mod sources;
mod spec;
mod status;
mod update;
mod volumes;
mod windows;

use apimachinery::{
    Value,
    meta::{Meta, names, selector::validate_labels, validation},
};
use registry::resource::WriteContext;

use self::scope::Scope;
#[allow(unused_imports, reason = "rules of other kinds are made of these")]
pub(crate) use self::{
    claim_template::{attributes_class, spec as claim_spec, template_metadata},
    resources::class_overhead,
    scheduling::{node_selector, tolerations},
    security::MAX_PROFILE,
    status::volume_health,
    update::ephemeral_containers,
};
use crate::validation::{Errors, Field};

/// Validates a pod template. `old` is the template before an update.
pub(crate) fn validate_template(template: &Field<'_>, old: Option<&Value>, errors: &mut Errors) {
    validate_template_metadata(template, old, errors);
    let (metadata, spec) = (template.at("metadata"), template.at("spec"));
    let annotations = metadata.at("annotations");
    let mut scope = Scope::new(spec.value(), old.map(spec::of), None);
    spec::spec(&spec, &mut scope, errors);
    if !annotations.is_empty() {
        annotations::match_profiles(&spec, annotations.value(), &scope, errors);
    }
    if !spec.at("ephemeralContainers").is_empty() {
        spec.at("ephemeralContainers").forbidden("ephemeral containers not allowed in pod template", errors);
    }
}

/// Validates the labels and annotations of a pod template.
pub(crate) fn validate_template_metadata(template: &Field<'_>, old: Option<&Value>, errors: &mut Errors) {
    let metadata = template.at("metadata");
    let (labels, annotations) = (metadata.at("labels"), metadata.at("annotations"));
    // Upstream's paths leave out `metadata`.
    let (label_place, annotation_place) = (template.at("labels"), template.at("annotations"));
    if let Some(map) = labels.value().as_object() {
        errors.extend(validate_labels(map, label_place.path()));
    }
    let annotations = annotation_place.with(annotations.value());
    let Some(map) = annotations.value().as_object() else { return };
    errors.extend(validation::validate_annotations(map, annotations.path()));
    let scope = Scope::new(spec::of(template.value()), old.map(spec::of), None);
    let old_annotations = old.and_then(|old| old.at(&["metadata", "annotations"]));
    annotations::known(&annotations, old_annotations, &scope, errors);
}

/// Validates a new pod.
pub(super) fn validate(_cx: &WriteContext<'_>, pod: &Field<'_>, errors: &mut Errors) {
    let scope = metadata_and_spec(pod, None, errors);
    spec::only_new_pods(pod, &scope, errors);
}

/// Validates a pod update.
pub(super) fn validate_update(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let scope = metadata_and_spec(new, Some(old.value()), errors);
    update::changes(new, old.value(), &scope, errors);
}

/// Validates a pod status update.
pub(super) fn validate_status(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (metadata, value) = (new.at("metadata"), new.value());
    let scope = Scope::new(spec::of(value), Some(spec::of(old.value())), value.get("metadata"));
    update::annotation_changes(&metadata.at("annotations"), old.value(), &scope, errors);
    status::status(new, old.value(), &scope, errors);
}

/// Validates the annotations of a pod that has received those of a binding.
pub(super) fn validate_bound(pod: &Field<'_>, old: &Value, errors: &mut Errors) {
    let (metadata, value) = (pod.at("metadata"), pod.value());
    let annotations = metadata.at("annotations");
    if let Some(all) = annotations.value().as_object() {
        errors.extend(validation::validate_annotations(all, annotations.path()));
    }
    let scope = Scope::new(spec::of(value), Some(spec::of(old)), value.get("metadata"));
    update::annotation_changes(&annotations, old, &scope, errors);
}

/// Validates a pod written through a subresource, without checking the change itself.
pub(crate) fn validate_pod(new: &Field<'_>, old: &Value, errors: &mut Errors) {
    let metadata = new.at("metadata");
    let meta = Meta::of(new.value());
    errors.extend(validation::validate_object_meta(meta, true, names::name_is_dns_subdomain, metadata.path()));
    metadata_and_spec(new, Some(old), errors);
}

/// Validates a new or updated pod's metadata and spec.
fn metadata_and_spec<'a>(pod: &Field<'a>, old: Option<&'a Value>, errors: &mut Errors) -> Scope<'a> {
    let (metadata, value) = (pod.at("metadata"), pod.value());
    let mut scope = Scope::new(spec::of(value), old.map(spec::of), value.get("metadata"));
    let old_annotations = old.and_then(|old| old.at(&["metadata", "annotations"]));
    annotations::known(&metadata.at("annotations"), old_annotations, &scope, errors);
    let spec_field = pod.at("spec");
    spec::spec(&spec_field, &mut scope, errors);
    spec::only_pods(&spec_field, errors);
    scope
}
