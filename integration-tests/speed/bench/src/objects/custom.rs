//! An operator's custom resource, with defaults, associative lists and CEL rules.

use serde_json::{Value, json};

pub(crate) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Returns the definition of `kind`, whose plural is its lower case and an "s".
pub(crate) fn definition(group: &str, kind: &str) -> Value {
    let schema = json!({"type": "object", "properties": {"spec": spec(),
        "status": {"type": "object", "properties": {"readyReplicas": {"type": "integer"}}}}});
    definition_with(group, kind, &schema)
}

pub(crate) fn definition_with(group: &str, kind: &str, schema: &Value) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": schema}}]}})
}

fn spec() -> Value {
    let text = json!({"type": "string", "maxLength": 253});
    let rules = |rules: &[&str]| rules.iter().map(|rule| json!({"rule": rule})).collect::<Value>();
    let by_name = |properties: Value, rule: &str| {
        json!({"type": "array", "maxItems": 32, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"],
            "items": {"type": "object", "required": ["name"], "properties": properties,
                "x-kubernetes-validations": rules(&[rule])}})
    };
    let listener = json!({"name": text, "port": {"type": "integer", "minimum": 1, "maximum": 65535},
        "protocol": {"type": "string", "enum": ["HTTP", "HTTPS"], "default": "HTTP"}, "certificate": text});
    let route = json!({"name": text, "path": text, "listener": text, "weight": {"type": "integer", "default": 1}});
    json!({"type": "object", "required": ["image", "replicas"],
        "x-kubernetes-validations": rules(&[
            "self.minReplicas <= self.replicas && self.replicas <= self.maxReplicas",
            "self.routes.all(r, self.listeners.exists(l, l.name == r.listener))",
            "self.listeners.all(a, self.listeners.exists_one(b, a.port == b.port))"]),
        "properties": {
            "image": {"type": "string", "maxLength": 253, "pattern": "^[a-z0-9./-]+:[a-z0-9.]+$"},
            "class": {"type": "string", "maxLength": 63, "x-kubernetes-validations": rules(&["self == oldSelf"])},
            "replicas": {"type": "integer"}, "minReplicas": {"type": "integer"}, "maxReplicas": {"type": "integer"},
            "revision": {"type": "integer"},
            "settings": {"type": "object", "maxProperties": 64, "additionalProperties": text},
            "listeners": by_name(listener, "self.protocol != 'HTTPS' || has(self.certificate)"),
            "routes": by_name(route, "self.path.startsWith('/') && !self.path.contains('//')")}})
}

/// Returns the configuration that the operator applies. It differs for each `tick`.
pub(crate) fn widget(name: &str, tick: usize) -> Value {
    let route = |i| json!({"name": format!("route-{i}"), "path": format!("/api/v{i}"), "listener": "https"});
    let settings = (0..8).map(|i| (format!("setting-{i}"), format!("value-of-setting-{i}")));
    json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": name, "labels": {"app.kubernetes.io/managed-by": "operator"}},
        "spec": {"image": "registry.example.com/web:v1.2.3", "class": "standard", "revision": tick,
            "replicas": 1 + tick % 9, "minReplicas": 1, "maxReplicas": 10, "settings": settings.collect::<Value>(),
            "listeners": [{"name": "http", "port": 80}, {"name": "metrics", "port": 9090},
                {"name": "https", "port": 443, "protocol": "HTTPS", "certificate": "web-tls"}],
            "routes": (0..6).map(route).collect::<Value>()}})
}
