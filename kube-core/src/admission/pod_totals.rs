//! A pod's total requests and limits, as upstream's `PodRequests` and `PodLimits` compute them since 1.38.

use std::collections::HashMap;

use apimachinery::{
    Value,
    fields::{items, present},
    meta::Quantity,
};

use crate::groups::core::pods::{Amounts, add, amounts_in, is_pod_level, pod_amounts, raise};

/// The path of a member of a pod's or a container's status.
type Member<'a> = &'a [&'a str];

const ALLOCATED: Member<'static> = &["allocatedResources"];
const ACTUATED_REQUESTS: Member<'static> = &["resources", "requests"];
const ACTUATED_LIMITS: Member<'static> = &["resources", "limits"];

/// Returns what a pod's spec requests, with its overhead and what its devices add.
pub(super) fn desired_requests(pod: &Value) -> Amounts {
    let totals = PodTotals::of(pod);
    let mut requests = totals.desired("requests");
    requests.extend(pod_level(totals.own("requests")));
    add(&mut requests, &totals.overhead);
    requests
}

/// Computes the most that a pod may hold during a resize: of what it desires, what its node has allocated, and what
/// the node has put into effect.
pub(super) struct PodTotals<'a> {
    pod: &'a Value,
    /// The spec without its pod-level resources.
    containers: Value,
    /// The containers' statuses, by name.
    statuses: HashMap<Option<&'a str>, &'a Value>,
    overhead: Amounts,
    /// Whether the node has refused the resize, so that the desired amounts do not count.
    is_infeasible: bool,
}

impl<'a> PodTotals<'a> {
    pub(super) fn of(pod: &'a Value) -> Self {
        let mut containers = pod.get("spec").cloned().unwrap_or_default();
        containers.remove_at(&["resources"]);
        PodTotals {
            pod,
            containers,
            statuses: container_statuses(pod),
            overhead: amounts_in(pod.at(&["spec", "overhead"])),
            is_infeasible: is_infeasible(pod),
        }
    }

    /// Returns the requests, without the overhead.
    pub(super) fn requests(&self) -> Amounts {
        let allocated = self.reported(ALLOCATED);
        let actuated = self.reported(ACTUATED_REQUESTS);

        let mut most = self.if_feasible(self.desired("requests"));
        if let (Some(allocated), Some(actuated)) = (&allocated, &actuated) {
            raise(&mut most, actuated);
            raise(&mut most, allocated);
        } else {
            raise(&mut most, &self.reported_by_containers("requests", &[ACTUATED_REQUESTS, ALLOCATED]));
            let mut allocated = self.reported_by_containers("requests", &[ALLOCATED]);
            add(&mut allocated, &self.of_devices("requests"));
            raise(&mut most, &allocated);
        }

        let mut own = self.own("requests");
        if own.keys().any(|name| is_pod_level(name)) {
            if allocated.is_some() || self.reports_resources() {
                own = self.if_feasible(own);
                raise(&mut own, &actuated.unwrap_or_default());
                raise(&mut own, &allocated.unwrap_or_default());
            }
            most.extend(pod_level(own));
        }
        most
    }

    /// Returns the limits, without the overhead.
    pub(super) fn limits(&self) -> Amounts {
        let actuated = self.reported(ACTUATED_LIMITS);

        let mut most = self.if_feasible(self.desired("limits"));
        match &actuated {
            Some(actuated) => raise(&mut most, actuated),
            None => raise(&mut most, &self.reported_by_containers("limits", &[ACTUATED_LIMITS])),
        }
        self.drop_unbounded(&mut most);

        let mut own = self.own("limits");
        if own.keys().chain(self.own("requests").keys()).any(|name| is_pod_level(name)) {
            if self.reports_resources() {
                own = self.if_feasible(own);
                raise(&mut own, &actuated.unwrap_or_default());
            }
            most.extend(pod_level(own));
        }
        most
    }

    /// Removes the sums that bound nothing. One container without a limit can use all CPU or memory, and a device only
    /// raises a limit of storage that a container has.
    fn drop_unbounded(&self, limits: &mut Amounts) {
        let containers =
            || ["initContainers", "containers"].into_iter().flat_map(|list| items(&self.containers, &[list]));
        let limit = |container: &Value, name: &str| {
            container.at(&["resources", "limits", name]).and_then(|limit| Quantity::from_value(limit).ok())
        };

        for name in ["cpu", "memory"] {
            if containers().any(|container| limit(container, name).is_none_or(|limit| limit.is_zero())) {
                limits.remove(name);
            }
        }
        let storage = "ephemeral-storage";
        if !self.of_devices("limits").is_empty() && containers().all(|container| limit(container, storage).is_none()) {
            limits.remove(storage);
        }
    }

    /// Returns the pod-level requests or limits (`kind`) in the spec.
    fn own(&self, kind: &str) -> Amounts {
        amounts_in(self.pod.at(&["spec", "resources", kind]))
    }

    /// Returns the total of the containers' specs and of the devices.
    fn desired(&self, kind: &str) -> Amounts {
        let mut total =
            pod_amounts(&self.containers, kind, &|container| amounts_in(container.at(&["resources", kind])));
        add(&mut total, &self.of_devices(kind));
        total
    }

    /// Returns what the pod's devices take of the node's own resources. The entry without a container has the total.
    fn of_devices(&self, kind: &str) -> Amounts {
        let entries = items(self.pod, &["status", "extraNodeAllocatableResources"]);
        let total = entries.iter().find(|entry| entry.str_at(&["containerName"]).is_none_or(str::is_empty));
        amounts_in(total.and_then(|entry| entry.get(kind)))
    }

    fn if_feasible(&self, desired: Amounts) -> Amounts {
        if self.is_infeasible { Amounts::new() } else { desired }
    }

    fn reports_resources(&self) -> bool {
        present(self.pod, &["status", "resources"]).is_some()
    }

    /// Returns a total in the pod's own status, less the overhead that the kubelet includes in it.
    fn reported(&self, member: Member<'_>) -> Option<Amounts> {
        let mut total = amounts_in(Some(present(self.pod.get("status")?, member)?));
        for (name, amount) in &mut total {
            if let Some(overhead) = self.overhead.get(name) {
                amount.sub(overhead);
                if amount.sign() < 0 {
                    *amount = Quantity::new(0, amount.format());
                }
            }
        }
        Some(total)
    }

    /// Returns the total of the containers, each with the first of the members that its status has, or else its spec.
    fn reported_by_containers(&self, kind: &str, members: &[Member<'_>]) -> Amounts {
        pod_amounts(&self.containers, kind, &|container| {
            let status = self.statuses.get(&container.str_at(&["name"]));
            match members.iter().find_map(|member| status?.at(member)) {
                Some(reported) => amounts_in(Some(reported)),
                None => self.if_feasible(amounts_in(container.at(&["resources", kind]))),
            }
        })
    }
}

/// Keeps the resources that can be set for a pod as a whole.
fn pod_level(mut amounts: Amounts) -> Amounts {
    amounts.retain(|name, _| is_pod_level(name));
    amounts
}

/// Returns a pod's container statuses by name. The first duplicate wins.
pub(super) fn container_statuses(pod: &Value) -> HashMap<Option<&str>, &Value> {
    let lists = ["initContainerStatuses", "containerStatuses"].map(|list| pod.at(&["status", list]));
    let statuses = lists.into_iter().flatten().filter_map(Value::as_array).flat_map(|list| list.iter().rev());
    statuses.map(|status| (status.str_at(&["name"]), status)).collect()
}

/// Returns whether the node has marked the pod's resize as infeasible.
pub(super) fn is_infeasible(pod: &Value) -> bool {
    let conditions = pod.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default();
    conditions.iter().any(|condition| {
        condition.str_at(&["type"]) == Some("PodResizePending") && condition.str_at(&["reason"]) == Some("Infeasible")
    })
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn totals_are_the_most_that_a_pod_may_hold() {
        let limited = r#"{"name":"a","resources":{"requests":{"cpu":"1"},"limits":{"cpu":"2"}}}"#;
        let one = format!(r#""containers":[{limited}]"#);
        let reported = r#""allocatedResources":{"cpu":"4"},"resources":{"requests":{"cpu":"3"},"limits":{"cpu":"5"}}"#;
        let infeasible = r#""conditions":[{"type":"PodResizePending","reason":"Infeasible"}]"#;
        let own = r#""resources":{"requests":{"cpu":"6"},"limits":{"cpu":"7"}}"#;
        let devices = r#""extraNodeAllocatableResources":[{"requests":{"cpu":"1"},"limits":{"cpu":"3"}}]"#;
        for (spec, status, request, limit) in [
            (one.clone(), String::new(), 1, Some(2)),
            (format!(r#"{one},"initContainers":[{{"name":"unlimited"}}]"#), String::new(), 1, None),
            (one.clone(), format!(r#""containerStatuses":[{{"name":"a",{reported}}}]"#), 4, Some(5)),
            (one.clone(), reported.to_owned(), 4, Some(5)),
            (format!(r#"{one},"overhead":{{"cpu":"1"}}"#), reported.to_owned(), 3, Some(4)),
            (format!("{one},{own}"), reported.to_owned(), 6, Some(7)),
            (format!("{one},{own}"), format!("{reported},{infeasible}"), 4, Some(5)),
            (one.clone(), devices.to_owned(), 2, Some(5)),
        ] {
            let text = format!(r#"{{"spec":{{{spec}}},"status":{{{status}}}}}"#);
            let pod = json::decode(text.as_bytes()).expect("valid JSON");
            let totals = PodTotals::of(&pod);
            assert_eq!(totals.requests()["cpu"].value(), request, "{text}");
            assert_eq!(totals.limits().get("cpu").map(Quantity::value), limit, "{text}");
        }
    }
}
