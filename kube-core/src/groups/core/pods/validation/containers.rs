//! Validates containers: common fields and those specific to regular, init, or ephemeral containers.

use apimachinery::{
    Value,
    fields::{items, text},
    meta::{BadValue, field_error::FieldError, names},
};
use registry::features::FeatureGate;

use super::{
    env, internal, mounts, probes, resources,
    scope::{Scope, name},
    security,
};
use crate::validation::{Errors, Field, Seen};

/// Validates regular containers.
pub(super) fn regular(containers: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !containers.is_given(errors) {
        return;
    }
    let mut names_seen = Seen::default();
    containers.each_item(|container, value| {
        common(&container, scope, errors);
        if !names_seen.insert(name(value)) {
            container.at("name").duplicate_text(errors);
        }
        probes::lifecycle(&container.at("lifecycle"), scope, errors);
        probes::all(&container, scope, errors);
        restart_policy(&container, scope, errors);
    });
    let mut ports = Seen::default();
    containers.each_item(|container, value| {
        host_ports(items(value, &["ports"]), &container.at("ports"), &mut ports, errors);
    });
}

/// Validates init containers, including sidecars.
pub(super) fn init(containers: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let mut names_seen: Seen<&str> = items(scope.spec, &["containers"]).iter().map(name).collect();
    containers.each_item(|container, value| {
        common(&container, scope, errors);
        init_restart_policy(&container, scope, errors);
        if names_seen.contains(name(value)) {
            container.at("name").duplicate_text(errors);
        } else if !name(value).is_empty() {
            names_seen.insert(name(value));
        }
        // Init containers run sequentially, so their host ports cannot conflict. Upstream reports each at index 0.
        let first = containers.index(0);
        host_ports(items(value, &["ports"]), &first.at("ports"), &mut Seen::default(), errors);
        if text(value, &["restartPolicy"]) == "Always" {
            probes::lifecycle(&container.at("lifecycle"), scope, errors);
            probes::all(&container, scope, errors);
        } else {
            for member in ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"] {
                let detail = "may not be set for init containers without restartPolicy=Always";
                container.at(member).forbid(detail, errors);
            }
        }
        init_resize_policy(&container, value, scope, errors);
    });
}

/// Validates ephemeral containers, which new pods and templates may not have.
pub(super) fn ephemeral(containers: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if containers.is_empty() {
        return;
    }
    let others =
        || ["containers", "initContainers"].into_iter().flat_map(|member| items(scope.spec, &[member])).map(name);
    let targets: Seen<&str> = others().collect();
    let mut names_seen: Seen<&str> = others().collect();
    containers.each_item(|container, value| {
        common(&container, scope, errors);
        image_text(&container, errors);
        if !names_seen.insert(name(value)) {
            container.at("name").duplicate_text(errors);
        }
        let target = container.at("targetContainerName");
        if !target.text().is_empty() && !targets.contains(target.text()) {
            target.not_found(errors);
        }
        for member in FORBIDDEN_IN_EPHEMERAL {
            let held = container.at(member);
            // Go holds resources by value, and drops even an empty list of rules while their gate is off.
            let may_be_empty = *member == "resources"
                || (*member == "restartPolicyRules" && !errors.enabled(FeatureGate::ContainerRestartRules));
            if held.is_set() && !(may_be_empty && held.is_empty()) {
                held.forbidden(NOT_IN_EPHEMERAL, errors);
            }
        }
        container.at("securityContext").at("cgroupOptions").forbid(NOT_IN_EPHEMERAL, errors);
        container.at("volumeMounts").each(|mount| {
            for member in ["subPath", "subPathExpr"] {
                if !mount.at(member).is_empty() {
                    mount.at(member).forbidden(NOT_IN_EPHEMERAL, errors);
                }
            }
        });
    });
}

const NOT_IN_EPHEMERAL: &str = "cannot be set for an Ephemeral Container";

/// Fields forbidden in ephemeral containers, in Go's field order.
const FORBIDDEN_IN_EPHEMERAL: &[&str] = &[
    "ports",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
    "hostCgroupNamespace",
];

fn common(container: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    container.at("name").check_given(names::dns1123_label, errors);
    container.at("image").is_given(errors);
    container.at("terminationMessagePolicy").required_one_of(&["File", "FallbackToLogsOnError"], errors);
    ports(&container.at("ports"), errors);
    env::variables(&container.at("env"), scope, errors);
    env::from_objects(&container.at("envFrom"), scope, errors);
    mounts::mounts(container, scope, errors);
    mounts::devices(container, scope, errors);
    pull_policy(&container.at("imagePullPolicy"), errors);
    resources::of_container(&container.at("resources"), scope, errors);
    resize_policy(&container.at("resizePolicy"), scope, errors);
    security::container(&container.at("securityContext"), scope, errors);
}

/// Validates an image pull policy.
pub(super) fn pull_policy(policy: &Field<'_>, errors: &mut Errors) {
    policy.required_one_of(&["Always", "IfNotPresent", "Never"], errors);
}

/// Validates that a pod's images have no surrounding whitespace. Templates are exempt.
pub(super) fn images(containers: &Field<'_>, errors: &mut Errors) {
    containers.each(|container| image_text(&container, errors));
}

fn image_text(container: &Field<'_>, errors: &mut Errors) {
    let image = container.at("image");
    if image.text().trim() != image.text() {
        image.invalid("must not have leading or trailing whitespace", errors);
    }
}

fn ports(ports: &Field<'_>, errors: &mut Errors) {
    let mut names_seen = Seen::default();
    ports.each_item(|port, value| {
        let name_field = port.at("name");
        if !name(value).is_empty() {
            let before = errors.len();
            name_field.check(names::port_name, errors);
            if errors.len() == before && !names_seen.insert(name(value)) {
                name_field.duplicate(errors);
            }
        }
        let number = port.at("containerPort");
        if number.int_or_zero() == 0 {
            number.required("", errors);
        } else {
            number.check_int(names::port_number, errors);
        }
        let host = port.at("hostPort");
        if host.int_or_zero() != 0 {
            host.check_int(names::port_number, errors);
        }
        port.at("protocol").required_one_of(&["SCTP", "TCP", "UDP"], errors);
    });
}

/// Validates that concurrently running containers do not share a host port.
fn host_ports<'a>(
    ports: &'a [apimachinery::Value],
    place: &Field<'_>,
    taken: &mut Seen<(&'a str, &'a str, i64)>,
    errors: &mut Errors,
) {
    for (i, port) in ports.iter().enumerate() {
        let number = port.get("hostPort").and_then(apimachinery::Value::as_i64).unwrap_or_default();
        let (protocol, address) = (text(port, &["protocol"]), text(port, &["hostIP"]));
        if number != 0 && !taken.insert((protocol, address, number)) {
            let port = place.index(i);
            errors.push(FieldError::duplicate(port.at("hostPort"), format!("{protocol}/{address}/{number}")));
        }
    }
}

fn resize_policy(policies: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    policies.each_item(|item, value| {
        let (resource, policy) = (text(value, &["resourceName"]), text(value, &["restartPolicy"]));
        if !seen.insert(resource) {
            errors.push(FieldError::duplicate(item, resource));
        }
        policies.with(&resource.into()).required_one_of(&["cpu", "memory"], errors);
        policies.with(&policy.into()).required_one_of(&["NotRequired", "RestartContainer"], errors);
        if scope.never_restarts() && policy != "NotRequired" {
            let detail = "must be 'NotRequired' when pod `restartPolicy` is 'Never'";
            policies.invalid_as(policy, detail, errors);
        }
    });
}

/// Validates an init container's resize policy. Only sidecars may restart on resize, and originally none could.
fn init_resize_policy(container: &Field<'_>, value: &Value, scope: &Scope<'_>, errors: &mut Errors) {
    let (policies, given) = (container.at("resizePolicy"), items(value, &["resizePolicy"]));
    let stays = |container: &Value| text(container, &["restartPolicy"]) == "Always";
    let first = |spec: &Value, found: fn(&Value) -> bool, staying: bool| {
        items(spec, &["initContainers"]).iter().any(|container| stays(container) == staying && found(container))
    };
    let restarts = |container: &Value| {
        items(container, &["resizePolicy"]).iter().any(|policy| text(policy, &["restartPolicy"]) == "RestartContainer")
    };
    let has_any = |container: &Value| !items(container, &["resizePolicy"]).is_empty();
    if !given.is_empty()
        && !errors.enabled(FeatureGate::InPlacePodVerticalScaling)
        && !scope.tolerates(|old| first(old, has_any, true))
    {
        let shown: Vec<String> =
            given.iter().map(|policy| internal::shown("ContainerResizePolicy", policy).to_string()).collect();
        let shown = BadValue::verbatim(format!("[{}]", shown.join(",")));
        policies.invalid_as(shown, "must not be set for init containers", errors);
    }
    if !stays(value) && restarts(value) && !scope.tolerates(|old| first(old, restarts, false)) {
        policies.each(|policy| {
            let restart = policy.at("restartPolicy");
            if restart.text() == "RestartContainer" {
                restart.invalid("must not be set to 'RestartContainer' for non-sidecar initContainers", errors);
            }
        });
    }
}

fn init_restart_policy(container: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let policy = container.at("restartPolicy");
    if policy.is_set() {
        let is_sidecar = policy.text() == "Always";
        match (has_restart_rules(scope, errors), is_sidecar) {
            (true, true) if !may_restart_all(scope, errors) => {
                let rules = container.at("restartPolicyRules");
                if !rules.is_empty() {
                    let detail = "restartPolicyRules are not allowed for init containers with restart policy Always";
                    rules.forbidden(detail, errors);
                }
            }
            (true, _) => restart_rules(container, scope, errors),
            (false, true) => {}
            (false, false) => policy.not_supported(&["Always"], errors),
        }
    } else if !container.at("restartPolicyRules").is_empty() {
        policy.required(RULES_NEED_POLICY, errors);
    }
}

const RULES_NEED_POLICY: &str = "must specify restartPolicy when restart rules are used";

/// The maximum number of restart rules per container.
const MAX_RULES: usize = 20;
/// The maximum number of exit codes per rule.
const MAX_CODES: usize = 255;

/// Validates a regular container's restart policy.
fn restart_policy(container: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if has_restart_rules(scope, errors) {
        restart_rules(container, scope, errors);
    } else {
        container.at("restartPolicy").forbid("may not be set for non-init containers", errors);
    }
}

fn restart_rules(container: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let (policy, rules) = (container.at("restartPolicy"), container.at("restartPolicyRules"));
    if policy.is_set() {
        policy.one_of(&["Always", "Never", "OnFailure"], errors);
    } else if !rules.is_empty() {
        policy.required(RULES_NEED_POLICY, errors);
    }
    if rules.len() > MAX_RULES {
        errors.push(FieldError::too_many(rules, rules.len(), MAX_RULES));
    }
    let restarts_all = may_restart_all(scope, errors);
    let actions = if restarts_all { &["Restart", "RestartAllContainers"][..] } else { &["Restart"] };
    rules.each(|rule| {
        rule.at("action").one_of(actions, errors);
        let codes = rule.at("exitCodes");
        if !codes.is_set() {
            return codes.required("must be specified", errors);
        }
        codes.at("operator").one_of(&["In", "NotIn"], errors);
        let values = codes.at("values");
        if values.len() > MAX_CODES {
            errors.push(FieldError::too_many(values, values.len(), MAX_CODES));
        }
    });
}

/// Returns whether containers may have restart policies and rules: the gate is on, or the old spec has them.
pub(super) fn has_restart_rules(scope: &Scope<'_>, errors: &Errors) -> bool {
    let of_init = |c: &Value| {
        !matches!(text(c, &["restartPolicy"]), "" | "Always") || !items(c, &["restartPolicyRules"]).is_empty()
    };
    let used = |old: &Value| {
        items(old, &["initContainers"]).iter().any(of_init)
            || items(old, &["containers"]).iter().any(|c| !text(c, &["restartPolicy"]).is_empty())
    };
    errors.enabled(FeatureGate::ContainerRestartRules) || scope.tolerates(used)
}

/// Returns whether a rule may restart all containers: the gate is on, or the old spec relies on it.
pub(super) fn may_restart_all(scope: &Scope<'_>, errors: &Errors) -> bool {
    let of_sidecar =
        |c: &Value| text(c, &["restartPolicy"]) == "Always" && !items(c, &["restartPolicyRules"]).is_empty();
    let used = |old: &Value| super::status::all_restart(old) || items(old, &["initContainers"]).iter().any(of_sidecar);
    errors.enabled(FeatureGate::RestartAllContainersOnContainerExits) || scope.tolerates(used)
}
