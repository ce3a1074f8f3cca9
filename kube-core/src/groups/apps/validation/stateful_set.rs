//! Validates the spec of StatefulSets.

use std::collections::HashSet;

use apimachinery::{Value, compatibility::Change, meta::names, object};

use super::{Cx, required_selector, rollout::stateful_set_strategy};
use crate::{
    groups::core::pods::{
        template::{is_selected, runs_on, template},
        validation::{claim_spec, internal::shown, validate_template_metadata},
    },
    validation::{Errors, Field},
};

/// Validates a stateful set.
pub(crate) fn stateful_set(_cx: &Cx<'_>, set: &Field<'_>, errors: &mut Errors) {
    stateful_set_spec(&set.at("spec"), None, errors);
}

/// The mutable fields of a stateful set's spec.
const SET_CHANGES: &[&str] = &[
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

pub(crate) fn stateful_set_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (spec, old) = (new.at("spec"), old.at("spec"));
    stateful_set_spec(&spec, Some(&old), errors);
    if errors.enabled(Change::DeclarativeWording) {
        return immutable_fields(&spec, &old, errors);
    }
    let members = [spec.value(), old.value()].into_iter().filter_map(|v| v.as_object()).flat_map(|map| map.keys());
    let fixed = members.filter(|member| !SET_CHANGES.contains(&member.as_str()));
    if fixed.into_iter().any(|member| !spec.at(member).same(&old.at(member))) {
        spec.forbidden(
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', \
             'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden",
            errors,
        );
    }
}

fn immutable_fields(spec: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    spec.at("selector").immutable_selector(&old.at("selector"), errors);
    let claims = spec.at("volumeClaimTemplates");
    if !claims.same(&old.at("volumeClaimTemplates")) {
        claims.invalid_as(shown("[]PersistentVolumeClaim", claims.value()), "field is immutable", errors);
    }
    for member in ["serviceName", "podManagementPolicy"] {
        spec.at(member).immutable(&old.at(member), errors);
    }
}

fn stateful_set_spec(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let management = spec.at("podManagementPolicy");
    if management.is_given(errors) && !["OrderedReady", "Parallel"].contains(&management.text()) {
        management.invalid("must be 'OrderedReady' or 'Parallel'", errors);
    }
    let old_type = old.and_then(|old| old.value().str_at(&["updateStrategy", "type"]));
    stateful_set_strategy(&spec.at("updateStrategy"), old_type, errors);
    let retention = spec.at("persistentVolumeClaimRetentionPolicy");
    if retention.is_set() {
        for when in ["whenDeleted", "whenScaled"] {
            retention.at(when).one_of(&["Retain", "Delete"], errors);
        }
    }
    // Immutable fields are not revalidated.
    let is_new = old.is_none();
    if is_new {
        spec.at("volumeClaimTemplates").each(|claim| claim_spec(&claim.at("spec"), errors));
    }
    spec.none_negative(&["replicas", "minReadySeconds"], errors);
    let ordinals = spec.at("ordinals");
    ordinals.at("start").non_negative(errors);
    let service = spec.at("serviceName");
    if is_new && !service.is_empty() {
        service.check(names::dns1123_label, errors);
    }
    let selector = spec.at("selector");
    required_selector(&selector, "statefulset", errors);
    let pods = spec.at("template");
    if selector.selects_everything() || is_selected(&pods, &selector, errors) {
        claiming_template(spec, old, errors);
        // Upstream checks these again, also where it tolerates the old template.
        let old_pods = old.and_then(|old| old.value().get("template"));
        validate_template_metadata(&pods, old_pods, errors);
    } else {
        selector.invalid_selector("", errors);
    }
    runs_on(&pods, "StatefulSet", errors);
}

/// Validates the pod template with its claims added as volumes. It was historically not validated, so an invalid
/// template may stay invalid.
fn claiming_template(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let check = |spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors| {
        let (pods, claims) = (spec.at("template"), spec.at("volumeClaimTemplates"));
        let old_pods = old.map(|old| old.at("template"));
        let made = as_made(pods.value(), claims.items());
        template(&pods.with(&made), old_pods.as_ref(), errors);
    };
    let before = errors.len();
    check(spec, old, errors);
    if errors.len() > before
        && let Some(old) = old
    {
        let mut old_errors = errors.afresh();
        check(old, None, &mut old_errors);
        if old_errors.len() > 0 {
            errors.truncate(before);
        }
    }
}

/// Returns the template as used to create pods: the set names them, and each claim becomes a volume.
fn as_made(pods: &Value, claims: &[Value]) -> Value {
    let mut pods = pods.clone();
    for own in ["hostname", "subdomain"] {
        pods.remove_at(&["spec", own]);
    }
    if claims.is_empty() {
        return pods;
    }
    // Unnamed claims use the empty name, and claims with the same name share one volume.
    let mut claimed = HashSet::new();
    let named = claims.iter().map(|claim| claim.str_at(&["metadata", "name"]).unwrap_or_default());
    let mut all: Vec<Value> = named
        .filter(|name| claimed.insert(*name))
        .map(|name| object! { "name" => name, "persistentVolumeClaim" => object! { "claimName" => name } })
        .collect();
    let volumes = pods.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default();
    let is_claimed = |volume: &Value| claimed.contains(volume.str_at(&["name"]).unwrap_or_default());
    all.extend(volumes.iter().filter(|volume| !is_claimed(volume)).cloned());
    pods.set(&["spec", "volumes"], all);
    pods
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn a_stateful_set_names_its_pods_and_their_claims_are_volumes() {
        let text = r#"{"spec":{"hostname":"x","volumes":[{"name":"own"},{"name":"data","emptyDir":{}}]}}"#;
        let pods = json::decode(text.as_bytes()).expect("valid JSON");
        let made = as_made(&pods, &[object! { "metadata" => object! { "name" => "data" } }]);
        assert_eq!(made.at(&["spec", "hostname"]), None);
        let names: Vec<_> =
            made.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default().iter().collect();
        assert_eq!(names.len(), 2);
        assert_eq!(names[0].str_at(&["persistentVolumeClaim", "claimName"]), Some("data"), "claims come first");
        assert_eq!(names[1].str_at(&["name"]), Some("own"));
    }
}
