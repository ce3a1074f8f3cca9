//! What this crate shares with the simulation of nodes (`--simulate-nodes`). It is not a supported interface.

use apimachinery::{Value, meta::Meta};

pub use crate::groups::core::pods::{
    conditions::{get as condition, put as put_condition},
    resources::{amounts_in, pod_requests},
};

/// The beginning of a simulated node's name. Its number follows.
pub const NODE_PREFIX: &str = "simulated-node-";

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

/// Returns whether the simulation made this node.
pub fn is_simulated(node: &Value) -> bool {
    let name = Meta::of(node).name();
    node_number(name).is_some() && node.str_at(&["spec", "providerID"]).is_some_and(|id| id == provider_id(name))
}
