//! Validates environment variables and the pod fields that the downward API may expose in variables and files.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Value,
    fields::{has, items, text},
    meta::{go_text::to_lower, names, quantity::Quantity},
};
use registry::features::FeatureGate;

use super::{
    paths,
    scope::{Scope, containers, each_container, name},
};
use crate::validation::{Errors, Field};

/// The fields that an environment variable may expose, sorted.
const ENV_FIELDS: &[&str] = &[
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// The fields that a downward API file may expose, sorted.
pub(super) const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

/// All pod fields known to the downward API.
const KNOWN_FIELDS: &[&str] = &[
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.serviceAccountName",
    "spec.schedulerName",
    "status.phase",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
    "spec.host",
];

/// The container limits and requests that may be exposed, sorted.
const RESOURCES: &[&str] = &[
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// Returns the variable name validator: the relaxed one if the gate is on or the update keeps a name that requires it.
fn name_rule(scope: &Scope<'_>, errors: &Errors) -> fn(&str) -> Vec<String> {
    let is_relaxed = |name: &str| !names::env_var_name(name).is_empty() && names::relaxed_env_var_name(name).is_empty();
    let stays = |old: &Value| {
        let relaxed: HashSet<&str> = names_in(old).filter(|name| is_relaxed(name)).collect();
        names_in(scope.spec).any(|name| relaxed.contains(name))
    };
    match errors.enabled(FeatureGate::RelaxedEnvironmentVariableValidation) || scope.tolerates(stays) {
        true => names::relaxed_env_var_name,
        false => names::env_var_name,
    }
}

/// Returns a spec's variable names and the prefixes of variables imported from objects.
fn names_in(spec: &Value) -> impl Iterator<Item = &str> {
    containers(spec).flat_map(|container| {
        let prefixes = items(container, &["envFrom"]).iter().map(|source| text(source, &["prefix"]));
        items(container, &["env"]).iter().map(name).chain(prefixes)
    })
}

/// Validates a container's environment variables.
pub(super) fn variables(variables: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let rule = name_rule(scope, errors);
    variables.each(|variable| {
        variable.at("name").check_given(rule, errors);
        let from = variable.at("valueFrom");
        if from.is_set() {
            value_from(&from, variable.at("value").text(), errors);
        }
    });
}

fn value_from(from: &Field<'_>, value: &str, errors: &mut Errors) {
    let mut sources = 0;
    for source in ["fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"] {
        let reference = from.at(source);
        if !reference.is_set() {
            continue;
        }
        sources += 1;
        match source {
            "fieldRef" => object_field(&reference, ENV_FIELDS, errors),
            "resourceFieldRef" => resource_field(&reference, false, errors),
            "fileKeyRef" => file_key(&reference, errors),
            _ => key(&reference, errors),
        }
    }
    match sources {
        0 if !errors.enabled(FeatureGate::EnvFiles) => {
            let detail = "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`";
            from.invalid_as("", detail, errors);
        }
        0 => {
            let detail = "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or \
                          `fileKeyRef`";
            from.invalid_as("", detail, errors);
        }
        _ if !value.is_empty() => from.invalid_as("", "may not be specified when `value` is not empty", errors),
        1 => {}
        _ => from.invalid_as("", "may not have more than one field specified at a time", errors),
    }
}

fn key(reference: &Field<'_>, errors: &mut Errors) {
    reference.at("name").check(names::dns1123_subdomain, errors);
    reference.at("key").check_given(names::config_map_key, errors);
}

fn file_key(reference: &Field<'_>, errors: &mut Errors) {
    reference.at("key").check_given(names::relaxed_env_var_name, errors);
    reference.at("volumeName").check_given(names::dns1123_label, errors);
    let path = reference.at("path");
    if path.is_given(errors) {
        paths::no_backsteps(&path, errors);
    }
}

/// Validates that each file-sourced variable refers to a directory shared between containers.
pub(super) fn file_volumes(spec: &Field<'_>, errors: &mut Errors) {
    let is_from_file = |variable: &Value| variable.at(&["valueFrom", "fileKeyRef"]).is_some();
    if !containers(spec.value()).any(|container| items(container, &["env"]).iter().any(is_from_file)) {
        return;
    }
    let volumes: HashMap<&str, &Value> = items(spec.value(), &["volumes"]).iter().map(|v| (name(v), v)).collect();
    each_container(spec, |container, _| {
        container.at("env").each(|variable| {
            let from = variable.at("valueFrom");
            let reference = from.at("fileKeyRef");
            if !reference.is_set() {
                return;
            }
            let volume = reference.at("volumeName");
            match volumes.get(volume.text()) {
                None => volume.not_found_text(errors),
                Some(v) if !has(v, &["emptyDir"]) => {
                    volume.invalid_text("referenced volume must be of type emptyDir", errors);
                }
                Some(_) => {}
            }
        });
    });
}

/// Validates a reference to a pod field.
pub(super) fn object_field(reference: &Field<'_>, allowed: &[&str], errors: &mut Errors) {
    let path = reference.at("fieldPath");
    if !reference.at("apiVersion").is_given(errors) || !path.is_given(errors) {
        return;
    }
    let version = text(reference.value(), &["apiVersion"]);
    let given = path.text();
    let (field, subscript) = match subscripted(given) {
        Some((field, subscript)) => (field, Some(subscript)),
        None => (given, None),
    };
    let refused = if version != "v1" {
        Some(format!("unsupported pod version: {version}"))
    } else if subscript.is_some() && !matches!(field, "metadata.annotations" | "metadata.labels") {
        Some(format!("field label does not support subscript: {given}"))
    } else if !KNOWN_FIELDS.contains(&field) {
        Some(format!("field label not supported: {given}"))
    } else {
        None
    };
    if let Some(reason) = refused {
        return path.invalid(format!("error converting fieldPath: {reason}"), errors);
    }
    let Some(subscript) = subscript else {
        let field = if field == "spec.host" { "spec.nodeName" } else { field };
        if !allowed.contains(&field) {
            path.with(&field.into()).not_supported(allowed, errors);
        }
        return;
    };
    let lowered = if field == "metadata.annotations" { to_lower(subscript) } else { subscript.to_owned() };
    for message in names::qualified_name(&lowered) {
        reference.invalid_as(lowered.as_str(), message, errors);
    }
}

/// Splits `path['key']` into path and key.
fn subscripted(path: &str) -> Option<(&str, &str)> {
    let (field, rest) = path.strip_suffix("']")?.split_once("['")?;
    (!field.is_empty()).then_some((field, rest))
}

/// Validates a reference to a container's limit or request.
pub(super) fn resource_field(reference: &Field<'_>, in_volume: bool, errors: &mut Errors) {
    let resource = reference.at("resource");
    let huge = |r: &str| r.starts_with("limits.hugepages-") || r.starts_with("requests.hugepages-");
    if in_volume && reference.at("containerName").is_empty() {
        reference.at("containerName").required("", errors);
    } else if resource.is_given(errors) && !RESOURCES.contains(&resource.text()) && !huge(resource.text()) {
        resource.not_supported(RESOURCES, errors);
    }
    let divisor = reference.at("divisor");
    let Ok(quantity) = Quantity::from_value(divisor.value()) else { return };
    if quantity.is_zero() {
        return;
    }
    let name = resource.text();
    let (fine, detail) = match name.split_once('.').unwrap_or_default() {
        ("limits" | "requests", "cpu") => (&["1m", "1"][..], "1m and 1 are supported with the cpu resource"),
        ("limits" | "requests", "memory") => (UNITS, MEMORY),
        ("limits" | "requests", "ephemeral-storage") => (UNITS, STORAGE),
        _ if huge(name) => (UNITS, HUGE_PAGES),
        _ => return,
    };
    if !fine.contains(&quantity.text().as_str()) {
        divisor.invalid_as(name, format!("only divisor's values {detail}"), errors);
    }
}

/// The allowed divisors for byte quantities.
const UNITS: &[&str] = &["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];
const MEMORY: &str = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are supported with the memory resource";
const STORAGE: &str =
    "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are supported with the local ephemeral storage resource";
const HUGE_PAGES: &str =
    "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are supported with the hugepages resource";

/// Validates references to objects whose keys become variables.
pub(super) fn from_objects(sources: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let rule = name_rule(scope, errors);
    sources.each(|source| {
        source.at("prefix").check_some(rule, errors);
        let references = [source.at("configMapRef"), source.at("secretRef")];
        for reference in references.iter().filter(|r| r.is_set()) {
            reference.at("name").check_given(|name| names::name_is_dns_subdomain(name, true), errors);
        }
        match references.iter().filter(|r| r.is_set()).count() {
            0 => sources.invalid_as("", "must specify one of: `configMapRef` or `secretRef`", errors),
            1 => {}
            _ => sources.invalid_as("", "may not have more than one field specified at a time", errors),
        }
    });
}
