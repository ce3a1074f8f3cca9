//! How the report names resources and objects.

/// Returns a name such as `deployments.apps/scale`.
pub(crate) fn qualified(group: &str, resource: &str, subresource: &str) -> String {
    let parts = [["", resource], [".", group], ["/", subresource]];
    parts.into_iter().filter(|[_, part]| !part.is_empty()).flatten().collect()
}

/// Returns a name such as `deployments.apps default/web`, or `pods in default`.
pub(crate) fn object_name(group: &str, resource: &str, namespace: &str, name: &str) -> String {
    let kind = qualified(group, resource, "");
    match (if kind == "namespaces" { "" } else { namespace }, name) {
        ("", "") => kind,
        ("", name) => format!("{kind} {name}"),
        (namespace, "") => format!("{kind} in {namespace}"),
        (namespace, name) => format!("{kind} {namespace}/{name}"),
    }
}

/// Returns the resource in an [`object_name`].
pub(crate) fn resource_of(object: &str) -> &str {
    object.split(' ').next().unwrap_or_default()
}
