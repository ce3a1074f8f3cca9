//! Recognizes simulated nodes, and answers for their pods. Their addresses are made up, and must never be dialed.

use apimachinery::{
    Value,
    meta::{Meta, status::Status},
};
use registry::{Lister, printer::items};

/// The beginning of a simulated node's name. Its number follows.
pub const NODE_PREFIX: &str = "simulated-node-";

/// The label that makes any node a simulated one, if it is `true`.
pub const NODE_LABEL: &str = "simulation.test/node";

/// Returns the `spec.providerID` that marks a node as simulated. Unlike a label it cannot be changed, and it does not
/// mark a copy of the node.
pub fn provider_id(name: &str) -> String {
    format!("simulated://{name}")
}

/// Returns the number in the name of a simulated node.
pub fn node_number(name: &str) -> Option<u32> {
    let digits = name.strip_prefix(NODE_PREFIX).filter(|digits| !digits.starts_with(['0', '+']))?;
    digits.parse().ok()
}

/// Returns whether a node is simulated.
pub fn is_simulated(node: &Value) -> bool {
    node.str_at(&["metadata", "labels", NODE_LABEL]) == Some("true") || is_numbered(node)
}

/// Returns whether this is one of the nodes that `--simulate-nodes` counts.
pub fn is_numbered(node: &Value) -> bool {
    let name = Meta::of(node).name();
    node_number(name).is_some() && node.str_at(&["spec", "providerID"]).is_some_and(|id| id == provider_id(name))
}

/// Returns whether a node is simulated, or was before it was deleted.
pub(super) async fn has_node(nodes: &Lister, name: &str) -> Result<bool, Status> {
    if name.is_empty() {
        return Ok(false);
    }
    match nodes.get_value("", name).await {
        Ok(node) => Ok(is_simulated(&node)),
        Err(status) if status.is_not_found() => Ok(node_number(name).is_some()),
        Err(status) => Err(status),
    }
}

/// Returns whether a simulated kubelet has started a pod, which still shows once its node is gone.
pub fn has_simulated_containers(pod: &Value) -> bool {
    let mut statuses = items(pod, &["status", "containerStatuses"]).iter();
    statuses.any(|status| status.str_at(&["containerID"]).is_some_and(|id| id.starts_with("simulated://")))
}

/// Refuses a connection to a pod on a simulated node.
pub(super) async fn refuse_pod(nodes: &Lister, pod: &Value) -> Result<(), Status> {
    let (name, node) = (Meta::of(pod).name(), pod.str_at(&["spec", "nodeName"]).unwrap_or_default());
    if has_simulated_containers(pod) || has_node(nodes, node).await? {
        return Err(Status::bad_request(format!(
            "pod {name} is simulated (--simulate-nodes): it has no process to run a command in or to connect to"
        )));
    }
    Ok(())
}
