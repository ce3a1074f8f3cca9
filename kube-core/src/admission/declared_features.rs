//! NodeDeclaredFeatureValidator: allows updates to a bound pod only if its node declares the features they need. A
//! device may take some of a node's own resources only if that node declares that it accounts for them.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Value,
    compatibility::Change,
    fields::{flag, items, present, text},
    meta::{Quantity, go_text::quote, status::Status},
    schema::{Schema, align_quantities},
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
    features::FeatureGate,
};

use crate::node_selector::NodeSelector;

/// What a node declares if it accounts for the resources that devices take from it.
const EXTRA_RESOURCES: &str = "DRAExtraNodeAllocatableResources";

/// The NodeDeclaredFeatureValidator plugin.
pub(super) struct DeclaredFeatures(pub(super) Arc<Lister>);

#[async_trait]
impl Admission for DeclaredFeatures {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        if is_of_slice(a) {
            let features = &self.0.settings().features;
            return !matches!(a.operation, Operation::Create | Operation::Update)
                || !features.enabled(FeatureGate::DRANodeAllocatableResources)
                || !features.enabled(Change::ExtraNodeAllocatableResources);
        }
        a.operation != Operation::Update || !a.is_of("", "pods") || !matches!(a.subresource, "" | "resize")
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if is_of_slice(a) { self.check_slice(a, object).await } else { self.check_pod(a, object).await }
    }
}

impl DeclaredFeatures {
    /// Checks each node that can use a device with node allocatable resources.
    async fn check_slice(&self, a: &Attributes<'_>, slice: &Value) -> Result<(), Status> {
        let spec = slice.get("spec").unwrap_or(&Value::Null);
        let is_by_device = flag(spec, &["perDeviceNodeSelection"]);
        let devices: Vec<&Value> = items(spec, &["devices"]).iter().filter(|it| takes_node_resources(it)).collect();

        // Unless each device selects its own nodes, the first one stands for all.
        let mut selectors = Vec::new();
        for device in devices.into_iter().take(if is_by_device { usize::MAX } else { 1 }) {
            let selection = if is_by_device { device } else { spec };
            let name = text(selection, &["nodeName"]);
            if name.is_empty() {
                selectors.push(NodeSelector::required(present(selection, &["nodeSelector"])));
                continue;
            }
            let node = self.0.get_value("", name).await.map_err(|status| match status.code {
                404 => {
                    let device = quote(text(device, &["name"]));
                    a.forbidden(slice, format!("node {} not found for device {device}", quote(name)))
                }
                _ => status,
            })?;
            require_extra_resources(a, slice, &node)?;
        }
        if selectors.is_empty() {
            return Ok(());
        }

        let snapshot = self.0.synced().await?;
        for node in self.0.objects(&snapshot, "") {
            let node = node?;
            if selectors.iter().any(|selector| selector.matches(node.name(), node.labels())) {
                require_extra_resources(a, slice, &self.0.decode(&node.json())?)?;
            }
        }
        Ok(())
    }

    async fn check_pod(&self, a: &Attributes<'_>, pod: &Value) -> Result<(), Status> {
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

fn is_of_slice(a: &Attributes<'_>) -> bool {
    a.is_of("resource.k8s.io", "resourceslices")
}

fn takes_node_resources(device: &Value) -> bool {
    device.get("nodeAllocatableResources").and_then(Value::as_object).is_some_and(|resources| !resources.is_empty())
}

fn require_extra_resources(a: &Attributes<'_>, slice: &Value, node: &Value) -> Result<(), Status> {
    if items(node, &["status", "declaredFeatures"]).iter().any(|feature| feature.as_str() == Some(EXTRA_RESOURCES)) {
        return Ok(());
    }
    let name = quote(text(node, &["metadata", "name"]));
    Err(a.forbidden(slice, format!("node {name} does not support {EXTRA_RESOURCES} feature")))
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
