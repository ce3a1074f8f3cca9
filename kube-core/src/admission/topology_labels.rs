//! PodTopologyLabels: labels pods with the zone and region of the node they are bound to.

use std::sync::Arc;

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

/// The node labels that are propagated.
const TOPOLOGY: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

/// The PodTopologyLabels plugin.
pub(super) struct TopologyLabels {
    pub(super) nodes: Arc<Lister>,
}

#[async_trait]
impl Admission for TopologyLabels {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        let may_bind = matches!((a.row.plural.as_str(), a.subresource), ("pods", "" | "binding") | ("bindings", ""));
        a.operation != Operation::Create || !a.row.group.is_empty() || !may_bind
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let node = match (a.row.plural.as_str(), a.subresource) {
            ("pods", "") => object.str_at(&["spec", "nodeName"]),
            _ => object.str_at(&["target", "name"]),
        };
        let Some(node) = node.filter(|name| !name.is_empty()) else { return Ok(()) };
        let Some(node) = self.nodes.find("", node).await? else { return Ok(()) };
        for label in TOPOLOGY {
            if let Some(value) = node.labels().get(label) {
                object.set(&["metadata", "labels", label], value);
            }
        }
        Ok(())
    }
}
