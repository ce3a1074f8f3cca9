//! PodResizeValidator: allows a resize only if the resized pod fits on its node.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Value,
    compatibility::Change,
    fields::items,
    meta::{
        Meta, Quantity,
        status::{Cause, Status},
    },
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

use super::pod_totals::desired_requests;
use crate::groups::core::pods::{Amounts, amounts_in, requests};

/// The pod resize admission plugin.
pub(super) struct PodResize {
    pub(super) nodes: Arc<Lister>,
}

#[async_trait]
impl Admission for PodResize {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation != Operation::Update || a.subresource != "resize" || !a.is_of("", "pods")
    }

    async fn validate(&self, a: &Attributes<'_>, pod: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let node = pod.str_at(&["spec", "nodeName"]).unwrap_or_default();
        let unchanged = a.old.is_some_and(|old| Meta::of(old).generation() == Meta::of(pod).generation());
        if node.is_empty() || unchanged {
            return Ok(());
        }
        let Some(node) = self.nodes.value_in_store("", node).await? else {
            return Err(a.forbidden(pod, format!("node {node:?} not found")));
        };

        let wanted = match a.old {
            Some(old) if Change::ResizeFitsIfRequestsKept.applies() => {
                if requests_by_holder(old) == requests_by_holder(pod) { Amounts::new() } else { desired_requests(pod) }
            }
            _ => requests(pod.get("spec").unwrap_or(&Value::Null)),
        };
        fits(&wanted, &node).map_err(|(cause, why)| a.forbidden(pod, why).with_cause(Cause::new(cause, "")))
    }
}

/// Returns the requests of each container that has any, by its name, and those of the pod itself under `None`.
fn requests_by_holder(pod: &Value) -> HashMap<Option<&str>, Amounts> {
    let containers = ["initContainers", "containers"].into_iter().flat_map(|list| items(pod, &["spec", list]));
    let holders = containers.chain(pod.get("spec"));
    let all = holders.map(|holder| (holder.str_at(&["name"]), amounts_in(holder.at(&["resources", "requests"]))));
    all.filter(|(_, requests)| !requests.is_empty()).collect()
}

/// Checks that the node supports resizes, and has what is requested. An error has the type of its cause and a message.
fn fits(requests: &Amounts, node: &Value) -> Result<(), (&'static str, String)> {
    let meta = Meta::of(node);
    if let Some(os) = meta.label("kubernetes.io/os").filter(|os| *os != "linux") {
        let why = format!("pod resize is only supported on linux nodes, node {:?} is {os:?}", meta.name());
        return Err(("UnsupportedPlatform", why));
    }
    let zero = Quantity::parse("0").expect("zero is a quantity");
    let mut lacking = Vec::new();
    for resource in ["cpu", "memory"] {
        let wanted = requests.get(resource).cloned().unwrap_or_else(|| zero.clone());
        let has = node.at(&["status", "allocatable", resource]).and_then(|v| Quantity::from_value(v).ok());
        let has = has.unwrap_or_else(|| zero.clone());
        if wanted > has {
            let number = |q: &Quantity| if resource == "cpu" { q.milli_value() } else { q.value() };
            lacking.push(format!("{resource}, requested: {}, allocatable: {}", number(&wanted), number(&has)));
        }
    }
    if lacking.is_empty() {
        return Ok(());
    }
    Err(("NodeCapacity", format!("node didn't have enough allocatable resources: {}", lacking.join("; "))))
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn a_node_must_have_what_is_asked_for() {
        let check = |cpu: &str, os: &str, expect: Result<(), (&'static str, &str)>| {
            let requests = object! { "cpu" => cpu, "memory" => "1Gi" };
            let node = object! {
                "metadata" => object! { "name" => "n", "labels" => object! { "kubernetes.io/os" => os } },
                "status" => object! { "allocatable" => object! { "cpu" => "2", "memory" => "2Gi" } },
            };
            assert_eq!(
                fits(&amounts_in(Some(&requests)), &node),
                expect.map_err(|(cause, why)| (cause, why.to_owned()))
            );
        };
        check("2", "linux", Ok(()));
        let lacks = "node didn't have enough allocatable resources: cpu, requested: 3000, allocatable: 2000";
        check("3", "linux", Err(("NodeCapacity", lacks)));
        let unsupported = "pod resize is only supported on linux nodes, node \"n\" is \"windows\"";
        check("1", "windows", Err(("UnsupportedPlatform", unsupported)));
    }
}
