//! Replication controllers and pod templates.

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{FieldError, names},
};
use registry::resource::WriteContext;

use super::{
    pods,
    pods::template::{lasting_template, template, warnings},
};
use crate::{
    defaults::{is_empty, pointer, within},
    strategy::Rules,
    validation::{Errors, Field, MISMATCH},
};

/// The rules for replication controllers.
pub(super) const REPLICATION_CONTROLLERS: Rules = Rules::WORKLOAD
    .orphans()
    .defaults(replication_controller)
    .features(&[pods::image_volumes::OF_CONTROLLERS, pods::pod_network::OF_CONTROLLERS])
    .names(names::name_is_declared_subdomain)
    .validate(|_, controller, errors| check_controller(controller, None, errors))
    .validate_update(|_, new, old, errors| {
        check_controller(new, Some(old), errors);
        non_convertible(new, old, errors);
    })
    .status_update(|_, new, _| labels(new))
    .validate_status(check_status)
    .warn(|features, new, old| match old {
        // As upstream before 1.38, an update warns about the template that it replaces.
        Some(old) if !features.enabled(Change::NewControllerTemplateWarnings) => warnings(features, old, Some(new)),
        _ => warnings(features, new, old),
    });

/// The rules for pod templates.
pub(super) const POD_TEMPLATES: Rules = Rules::COUNTED
    .returns_deleted()
    .counts(&["template"])
    .defaults(|t| within(t, "template", pods::template_defaults))
    .features(&[pods::image_volumes::OF_TEMPLATES, pods::pod_network::OF_TEMPLATES])
    .warn(|features, t, old| pods::warnings::within(features, t, old, &["template"]))
    .validate(|_, t, errors| template(&t.at("template"), None, errors))
    .validate_update(|_, new, old, errors| template(&new.at("template"), Some(&old.at("template")), errors));

/// Defaults the controller's labels and selector to the template's labels.
fn labels(controller: &mut Value) {
    let labels = controller.at(&["spec", "template", "metadata", "labels"]).filter(|l| !is_empty(Some(l))).cloned();
    if let Some(labels) = labels {
        if is_empty(controller.at(&["spec", "selector"])) {
            controller.set(&["spec", "selector"], labels.clone());
        }
        if is_empty(controller.at(&["metadata", "labels"])) {
            controller.set(&["metadata", "labels"], labels);
        }
    }
}

fn replication_controller(controller: &mut Value) {
    labels(controller);
    within(controller, "spec", |spec| {
        pointer(spec, "replicas", 1);
        // The default of zero is not serialized.
        if spec.get("minReadySeconds").and_then(Value::as_i64) == Some(0) {
            spec.make_object().remove("minReadySeconds");
        }
        within(spec, "template", pods::template_defaults);
    });
}

fn check_controller(controller: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let spec = controller.at("spec");
    let checks_counts = !errors.enabled(Change::DeclaredControllerCounts);
    if checks_counts {
        spec.at("minReadySeconds").non_negative(errors);
    }
    let (selector, pods) = (spec.at("selector"), spec.at("template"));
    selector.is_given(errors);
    if checks_counts {
        spec.at("replicas").non_negative(errors);
    }
    if !pods.is_set() {
        pods.required("", errors);
        return;
    }
    let metadata = pods.at("metadata");
    let labels = metadata.at("labels");
    if selector.keys().any(|key| selector.key(key).value() != labels.key(key).value()) {
        labels.invalid(MISMATCH, errors);
    }
    let old_spec = old.map(|old| old.at("spec"));
    let old_pods = old_spec.as_ref().map(|spec| spec.at("template"));
    lasting_template(&pods, old_pods.as_ref(), "ReplicationController", errors);
}

/// Rejects changes to the fields that annotations mark as lost in a conversion from another kind.
fn non_convertible(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (spec, old_spec, metadata) = (new.at("spec"), old.at("spec"), old.at("metadata"));
    let selector = spec.at("selector");
    metadata.at("annotations").each_key(|key, annotation| {
        let Some((_, field)) = key.strip_prefix("non-convertible.kubernetes.io").and_then(|rest| rest.split_once('/'))
        else {
            return;
        };
        if !field.contains("selector") {
            let mut error = FieldError::not_found(field, annotation.text());
            "unknown non-convertible field".clone_into(&mut error.detail);
            errors.push(error);
        } else if !selector.same(&old_spec.at("selector")) {
            selector.invalid("cannot update non-convertible selector", errors);
        }
    });
}

fn check_status(_cx: &WriteContext<'_>, new: &Field<'_>, _old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    let counts = ["replicas", "fullyLabeledReplicas", "readyReplicas", "availableReplicas", "observedGeneration"];
    status.none_negative(&counts, errors);
    let replicas = status.at("replicas").int_or_zero();
    for count in &counts[1..4] {
        status.at(count).at_most(replicas, "cannot be greater than status.replicas", errors);
    }
    let ready = status.at("readyReplicas").int_or_zero();
    status.at("availableReplicas").at_most(ready, "cannot be greater than readyReplicas", errors);
}
