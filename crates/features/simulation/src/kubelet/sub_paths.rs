//! Whether a container's `subPathExpr` expands to a path that a kubelet mounts.

use std::collections::{BTreeSet, HashMap};

use apimachinery::{Value, base64, fields::items, meta::Meta};
use controllers::framework::ControllerContext;

use super::spec::name;
use crate::controller::peek;

/// Expansion stops at the length of the longest path, since variables can double each other.
const MAX_EXPANSION: usize = 4096;
/// Stands for a value that is never empty and has no slash, such as an address or an amount.
const SOME_VALUE: &str = "0";

/// Returns a kubelet's message for the first expression that it refuses.
pub(super) fn fault(shared: &ControllerContext, pod: &Value, container: &Value) -> Option<String> {
    let mounts = items(container, &["volumeMounts"]).iter();
    let mut expressions = mounts.filter_map(|mount| mount.str_at(&["subPathExpr"])).peekable();
    expressions.peek()?;
    let variables = variables(shared, pod, container);
    expressions.find_map(|expression| {
        let (path, missing) = expand(expression, &variables);
        if !missing.is_empty() {
            Some(format!("missing value for {}", Vec::from_iter(missing).join(", ")))
        } else if path.starts_with('/') {
            Some(format!("error SubPath `{path}` must not be an absolute path"))
        } else if path.split('/').any(|part| part == "..") {
            Some(format!("unable to provision SubPath `{path}`: must not contain '..'"))
        } else {
            None
        }
    })
}

fn variables(shared: &ControllerContext, pod: &Value, container: &Value) -> HashMap<String, String> {
    let data = |resource: &'static str, reference: &Value| {
        let object = peek(shared.lister("", resource), Meta::of(pod).namespace(), name(reference)).unwrap_or_default();
        let mut data = HashMap::new();
        for (key, value) in object.get("data").and_then(Value::as_object).into_iter().flatten() {
            let text = value.as_str().unwrap_or_default();
            let bytes = if resource == "secrets" { base64::decode(text).unwrap_or_default() } else { text.into() };
            data.insert(
                key.to_string(),
                String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_EXPANSION)]).into_owned(),
            );
        }
        data
    };
    let mut all = HashMap::new();
    // Only the variables that are referred to are kept, since many prefixes can repeat one large object.
    let values = items(container, &["env"]).iter().filter_map(|variable| variable.str_at(&["value"]));
    let paths = items(container, &["volumeMounts"]).iter().filter_map(|mount| mount.str_at(&["subPathExpr"]));
    let wanted: BTreeSet<&str> = values.chain(paths).flat_map(|text| expand(text, &all).1).collect();
    for source in items(container, &["envFrom"]) {
        let prefix = source.str_at(&["prefix"]).unwrap_or_default();
        for (member, resource) in [("configMapRef", "configmaps"), ("secretRef", "secrets")] {
            let Some(reference) = source.get(member) else { continue };
            let found = data(resource, reference).into_iter().map(|(key, value)| (format!("{prefix}{key}"), value));
            all.extend(found.filter(|(name, _)| wanted.contains(name.as_str())));
        }
    }
    for variable in items(container, &["env"]) {
        let key = |resource, reference: &Value| data(resource, reference).remove(reference.str_at(&["key"])?);
        let value = if let Some(reference) = variable.at(&["valueFrom", "configMapKeyRef"]) {
            key("configmaps", reference)
        } else if let Some(reference) = variable.at(&["valueFrom", "secretKeyRef"]) {
            key("secrets", reference)
        } else if let Some(source) = variable.get("valueFrom") {
            Some(metadata(pod, source).unwrap_or(SOME_VALUE).chars().take(MAX_EXPANSION).collect())
        } else {
            Some(expand(variable.str_at(&["value"]).unwrap_or_default(), &all).0)
        };
        if let Some(value) = value {
            all.insert(name(variable).to_owned(), value);
        }
    }
    all
}

/// Returns the value of a reference to the pod's metadata.
fn metadata<'a>(pod: &'a Value, source: &Value) -> Option<&'a str> {
    let field = source.str_at(&["fieldRef", "fieldPath"])?.strip_prefix("metadata.")?;
    match field.split_once("['") {
        Some((map, key)) => Some(pod.str_at(&["metadata", map, key.strip_suffix("']")?]).unwrap_or_default()),
        None => pod.str_at(&["metadata", field]),
    }
}

/// Replaces each `$(NAME)`, and also returns the names that are unknown or empty. Those of Services count as known.
fn expand<'a>(mut rest: &'a str, variables: &HashMap<String, String>) -> (String, BTreeSet<&'a str>) {
    let (mut expanded, mut missing) = (String::new(), BTreeSet::new());
    while expanded.len() < MAX_EXPANSION
        && let Some((before, after)) = rest.split_once('$')
    {
        expanded.push_str(before);
        if let Some((name, later)) = after.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
            let is_of_service = name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
            if variables.get(name).map_or(!is_of_service, String::is_empty) {
                missing.insert(name);
            }
            expanded.push_str(&variables.get(name).cloned().unwrap_or_else(|| format!("$({name})")));
            rest = later;
        } else {
            expanded.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    (expanded.chars().chain(rest.chars()).take(MAX_EXPANSION).collect(), missing)
}
