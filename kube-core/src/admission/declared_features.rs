//! NodeDeclaredFeatureValidator: allows updates to a bound pod only if its node declares the features they need.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Value,
    meta::{Quantity, go_text::quote, status::Status},
    schema::{Schema, align_quantities},
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

/// The NodeDeclaredFeatureValidator plugin.
pub(super) struct DeclaredFeatures(pub(super) Arc<Lister>);

#[async_trait]
impl Admission for DeclaredFeatures {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation != Operation::Update || !a.is_of("", "pods") || !matches!(a.subresource, "" | "resize")
    }

    async fn validate(&self, a: &Attributes<'_>, pod: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let node = pod.str_at(&["spec", "nodeName"]).unwrap_or_default();
        let Some(old) = a.old.filter(|_| !node.is_empty()) else { return Ok(()) };
        let generation = |pod: &Value| pod.at(&["metadata", "generation"]).and_then(Value::as_i64);
        if generation(pod) == generation(old) {
            return Ok(());
        }
        let needed = needed(&a.row.schema, pod, old);
        if needed.is_empty() {
            return Ok(());
        }
        let shown = quote(node);
        let known = self.0.get_value("", node).await.map_err(|status| match status.code {
            404 => a.forbidden(pod, format!("node {shown} not found")),
            _ => status,
        })?;
        let declared = known.at(&["status", "declaredFeatures"]).and_then(Value::as_array).unwrap_or_default();
        let declared: HashSet<&str> = declared.iter().filter_map(Value::as_str).collect();
        let missing: Vec<_> = needed.into_iter().filter(|feature| !declared.contains(feature)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let missing = missing.join(", ");
        Err(a.forbidden(pod, format!("pod update requires features {missing} which are not available on node {shown}")))
    }
}

/// Returns the node features that this change requires.
fn needed(schema: &Schema, new: &Value, old: &Value) -> Vec<&'static str> {
    let mut needed = Vec::new();
    let resources = |of: &Value| of.get("resources").cloned().unwrap_or_default();
    let spec = |pod: &Value| pod.get("spec").cloned().unwrap_or_default();
    let aligned = align_quantities(schema, old, new);
    if !resources(&spec(new)).semantic_eq(&resources(&spec(aligned.as_ref().unwrap_or(old)))) {
        needed.push("InPlacePodLevelResourcesVerticalScaling");
    }
    // Validation has refused this change for any other volume, and without the feature gate.
    let sizes = |pod: &Value| -> Vec<Option<Quantity>> {
        let volumes = pod.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default();
        volumes.iter().map(|volume| Quantity::from_value(volume.at(&["emptyDir", "sizeLimit"])?).ok()).collect()
    };
    let resizes_volume = sizes(new) != sizes(old);
    let containers =
        |pod: &Value| pod.at(&["spec", "initContainers"]).and_then(Value::as_array).unwrap_or_default().to_vec();
    let (new, old) = (containers(new), containers(old));
    // Upstream compares these with their notation.
    let resized = |(old, new): (&Value, &Value)| {
        old.str_at(&["restartPolicy"]) != Some("Always") && !resources(old).semantic_eq(&resources(new))
    };
    if old.iter().zip(&new).any(resized) {
        needed.push("InPlacePodVerticalScalingInitContainers");
    }
    if resizes_volume {
        needed.push("InPlacePodVerticalScalingMemoryBackedVolumes");
    }
    needed
}

#[cfg(test)]
mod tests {
    use apimachinery::{codec::json, meta::GvkRef, schema::builtin};

    use super::*;

    #[test]
    fn resizing_pods_and_init_containers_needs_nodes_that_can() {
        let schema = builtin::schema_of(GvkRef::new("", "v1", "Pod")).expect("a kind");
        let check = |new: &str, old: &str, expect: &[&str]| {
            let read = |spec: &str| json::decode(format!(r#"{{"spec":{spec}}}"#).as_bytes()).expect("JSON");
            assert_eq!(needed(schema, &read(new), &read(old)), expect, "{new} {old}");
        };
        let pod = |cpu: u8| format!(r#"{{"resources":{{"requests":{{"cpu":"{cpu}"}}}}}}"#);
        check("{}", "{}", &[]);
        check(&pod(1), &pod(1), &[]);
        check(&pod(1), r#"{"resources":{"requests":{"cpu":"1000m"}}}"#, &[]);
        check(&pod(1), &pod(2), &["InPlacePodLevelResourcesVerticalScaling"]);
        let init = |cpu: u8, more: &str| {
            format!(r#"{{"initContainers":[{{"resources":{{"requests":{{"cpu":"{cpu}"}}}}{more}}}]}}"#)
        };
        check(&init(1, ""), &init(2, ""), &["InPlacePodVerticalScalingInitContainers"]);
        let sidecar = r#","restartPolicy":"Always""#;
        check(&init(1, sidecar), &init(2, sidecar), &[]);
    }
}
