//! Validates a pod spec, in the same order as upstream.

use apimachinery::{
    Value,
    compatibility::Change,
    fields::items,
    meta::{field_error::FieldError, names, selector::validate_labels},
};

use super::{
    annotations, containers, env, internal, isolation, network, resources, scheduling, scope::Scope, security, volumes,
    windows,
};
use crate::validation::{Errors, Field, Seen};

/// The maximum active deadline, in seconds.
const MAX_DEADLINE: i64 = i32::MAX as i64;

/// Validates the spec of a pod or template.
pub(super) fn spec(spec: &Field<'_>, scope: &mut Scope<'_>, errors: &mut Errors) {
    if !spec.at("terminationGracePeriodSeconds").is_set() {
        spec.at("terminationGracePeriodSeconds").required("", errors);
    }
    let fine = volumes::volumes(&spec.at("volumes"), scope, errors);
    scope.set_volumes(fine);
    let scope = &*scope;
    claims(&spec.at("resourceClaims"), scope, errors);
    containers::regular(&spec.at("containers"), scope, errors);
    containers::init(&spec.at("initContainers"), scope, errors);
    containers::ephemeral(&spec.at("ephemeralContainers"), scope, errors);
    resources::of_pod(&spec.at("resources"), scope, errors);
    resources::init_container_limits(spec, scope, errors);
    network::host_network(spec, scope, errors);
    spec.at("restartPolicy").required_one_of(&["Always", "OnFailure", "Never"], errors);
    let policies = ["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"];
    spec.at("dnsPolicy").required_one_of(&policies, errors);
    let selector = spec.at("nodeSelector");
    if let Some(labels) = selector.value().as_object() {
        errors.extend(validate_labels(labels, selector.path()));
    }
    security::pod(&spec.at("securityContext"), scope, errors);
    if errors.enabled(Change::TopLevelHostNamespaces) {
        security::process_namespace(spec, scope, errors);
    }
    scheduling::affinity(&spec.at("affinity"), scope, errors);
    network::dns(&spec.at("dnsConfig"), spec.at("dnsPolicy").text(), scope, errors);
    spec.at("readinessGates").each(|gate| gate.at("conditionType").check(names::qualified_name, errors));
    scheduling::gates(&spec.at("schedulingGates"), errors);
    scheduling::spread(&spec.at("topologySpreadConstraints"), scope, errors);
    windows::host_process(spec, scope, errors);
    security::host_users(spec, scope, errors);
    network::host_name(spec, scope, errors);
    isolation::pod_network(spec, scope, errors);
    names_of_others(spec, errors);
    scheduling::tolerations(&spec.at("tolerations"), scheduling::may_compare(scope, errors), errors);
    network::host_aliases(&spec.at("hostAliases"), errors);
    spec.at("priorityClassName").check_some(names::dns1123_subdomain, errors);
    let class = spec.at("runtimeClassName");
    if class.is_set() {
        class.check(names::dns1123_subdomain, errors);
    }
    let preemption = spec.at("preemptionPolicy");
    if preemption.is_set() {
        preemption.required_one_of(&["PreemptLowerPriority", "Never"], errors);
    }
    resources::overhead(&spec.at("overhead"), scope, errors);
    windows::os(spec, errors);
    scheduling_group(&spec.at("schedulingGroup"), errors);
    if !spec.at("evictionResponders").is_empty() {
        spec.at("schedulingGroup").forbid("may not be set when evictionResponders is set", errors);
    }
    env::file_volumes(spec, errors);
}

fn names_of_others(spec: &Field<'_>, errors: &mut Errors) {
    spec.at("serviceAccountName").check_some(names::dns1123_subdomain, errors);
    spec.at("nodeName").check_some(names::dns1123_subdomain, errors);
    spec.at("activeDeadlineSeconds").check_some_int(|n| names::in_range(n, 1, MAX_DEADLINE), errors);
    spec.at("hostname").check_some(names::dns1123_label, errors);
    spec.at("subdomain").check_some(names::dns1123_label, errors);
}

fn scheduling_group(group: &Field<'_>, errors: &mut Errors) {
    if !group.is_set() {
        return;
    }
    let name = group.at("podGroupName");
    if name.is_set() {
        name.check(names::dns1123_subdomain, errors);
    } else {
        name.invalid("must specify one of: `podGroupName`", errors);
    }
}

fn claims(claims: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    claims.each_item(|claim, value| {
        if scope.is_mirror() {
            return errors.push(FieldError::forbidden("[]", "static pods do not support resource claims"));
        }
        let name = claim.at("name");
        let text = super::scope::name(value);
        if text.is_empty() {
            name.required("", errors);
        } else if seen.insert(text) {
            name.check(names::dns1123_label, errors);
        } else {
            name.duplicate(errors);
        }
        let (one, template) = (claim.at("resourceClaimName"), claim.at("resourceClaimTemplateName"));
        let detail = match (one.is_set(), template.is_set()) {
            (true, true) => Some("at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"),
            (false, false) => Some("must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"),
            _ => None,
        };
        if let Some(detail) = detail {
            claim.invalid_as(internal::shown("PodResourceClaim", value), detail, errors);
        }
        for reference in [one, template].iter().filter(|reference| reference.is_set()) {
            reference.check(names::dns1123_subdomain, errors);
        }
    });
}

/// Runs the checks that apply to pods but not templates.
pub(super) fn only_pods(spec: &Field<'_>, errors: &mut Errors) {
    if spec.at("serviceAccountName").is_empty() {
        spec.at("volumes").each(|volume| {
            let projected = volume.at("projected");
            projected.at("sources").each(|source| {
                let detail = "must not be specified when serviceAccountName is not set";
                source.at("serviceAccountToken").forbid(detail, errors);
            });
        });
    }
    containers::images(&spec.at("containers"), errors);
    containers::images(&spec.at("initContainers"), errors);
}

/// Runs the checks that apply only to new pods.
pub(super) fn only_new_pods(pod: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let spec = pod.at("spec");
    if !spec.at("ephemeralContainers").is_empty() {
        spec.at("ephemeralContainers").forbidden("cannot be set on create", errors);
    }
    if !spec.at("nodeName").is_empty() && !items(scope.spec, &["schedulingGates"]).is_empty() {
        let detail = "cannot be set until all schedulingGates have been cleared";
        spec.at("nodeName").forbidden(detail, errors);
    }
    annotations::match_fields(pod, scope, errors);
}

/// Returns an object's spec, or null if absent.
pub(super) fn of(object: &Value) -> &Value {
    object.get("spec").unwrap_or(&Value::Null)
}
