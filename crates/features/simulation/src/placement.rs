//! Whether a pod may run on a node: selectors, required node affinity and tolerations.

use apimachinery::Value;
use kube_core::node_selector::NodeSelector;
use storage::cache::Labels;

/// Returns whether a node matches a pod's node selector and required node affinity.
pub(crate) fn matches_node(pod_spec: &Value, node_name: &str, node_labels: &Labels) -> bool {
    NodeSelector::of(pod_spec).matches(node_name, node_labels)
}

/// Returns whether one of the tolerations tolerates a taint.
pub(crate) fn tolerates(tolerations: &[Value], taint: &Value) -> bool {
    toleration_of(tolerations, taint).is_some()
}

/// Returns the first toleration that tolerates a taint.
pub(crate) fn toleration_of<'a>(tolerations: &'a [Value], taint: &Value) -> Option<&'a Value> {
    let of_taint = |member| taint.str_at(&[member]).unwrap_or_default();
    tolerations.iter().find(|toleration| {
        let own = |member| toleration.str_at(&[member]).unwrap_or_default();
        let numbers = || own("value").parse::<i64>().ok().zip(of_taint("value").parse::<i64>().ok());
        ["effect", "key"].into_iter().all(|member| own(member).is_empty() || own(member) == of_taint(member))
            && match own("operator") {
                "" | "Equal" => own("value") == of_taint("value"),
                "Exists" => true,
                "Gt" => numbers().is_some_and(|(bound, value)| value > bound),
                "Lt" => numbers().is_some_and(|(bound, value)| value < bound),
                _ => false,
            }
    })
}
