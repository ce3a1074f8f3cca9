//! Builds CustomResourceDefinitions.

use serde_json::{Value, json};

/// The path of their collection.
pub const PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Builds the CRD with the name `PLURAL.GROUP`.
pub fn definition(name: &str, kind: &str, scope: &str, versions: &[Value]) -> Value {
    let (plural, group) = name.split_once('.').expect("PLURAL.GROUP");
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name},
        "spec": {"group": group, "scope": scope, "names": {"plural": plural, "kind": kind}, "versions": versions},
    })
}

/// Builds the metadata of a CRD whose updates may destroy stored values.
pub fn unprotected() -> Value {
    json!({"annotations": {"kube-apiserver/protect-objects": "false"}})
}

/// Builds a served version.
pub fn version(name: &str, is_stored: bool, schema: Value) -> Value {
    json!({"name": name, "served": true, "storage": is_stored, "schema": {"openAPIV3Schema": schema}})
}

/// Builds the schema of an object whose `spec` has these properties.
pub fn spec_schema(properties: Value) -> Value {
    json!({"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}})
}
