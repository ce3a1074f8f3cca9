//! TaintNodesByCondition: taints new nodes as not ready.

use apimachinery::{Value, meta::status::Status, object};
use async_trait::async_trait;
use registry::admission::{Admission, Attributes, Steps};

use super::creates;

/// The TaintNodesByCondition plugin.
pub(super) struct TaintNodes;

#[async_trait]
impl Admission for TaintNodes {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        !creates(a, "nodes")
    }

    async fn mutate(&self, _a: &Attributes<'_>, node: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let taint = object! { "key" => "node.kubernetes.io/not-ready", "effect" => "NoSchedule" };
        let mut taints = node.at(&["spec", "taints"]).and_then(Value::as_array).unwrap_or_default().to_vec();
        let same = |t: &Value| ["key", "effect"].iter().all(|k| t.get(k) == taint.get(k));
        if !taints.iter().any(same) {
            taints.push(taint);
            node.set(&["spec", "taints"], taints);
        }
        Ok(())
    }
}
