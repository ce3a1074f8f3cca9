//! What the controllers need to know of a pod, and which pods they delete first.

use std::{cmp::Reverse, collections::HashMap};

use apimachinery::{Str, Value, json::scan};
pub(super) use kube_core::workload_pods::{INDEX, INDEX_FAILURES, REVISION, TRACKING};
use storage::cache::Object;

use super::fields::{Fields, scanned, true_condition};

/// A pod's phase. Active pods in an earlier one are deleted first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Pending,
    Unknown,
    Running,
    Succeeded,
    Failed,
}

/// The facts of one version of a pod. Times are in seconds since the epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    pub(super) name: Str,
    pub(super) uid: Str,
    /// When it was created, and at which revision of the store.
    pub(super) created: (i64, u64),
    pub(super) is_terminating: bool,
    pub(super) is_bound: bool,
    /// The node that it is bound to, or that its affinity names.
    pub(super) node: Str,
    pub(super) phase: Phase,
    pub(super) ready_since: Option<i64>,
    /// The restarts of all its containers.
    pub(super) restarts: i64,
    pub(super) deletion_cost: i64,
    /// Its [`REVISION`].
    pub(super) revision: Str,
    /// Whether it has the finalizer [`TRACKING`].
    pub(super) is_tracked: bool,
    /// Its [`INDEX`].
    pub(super) index: Option<i64>,
    /// Its [`INDEX_FAILURES`].
    pub(super) index_failures: i64,
    /// When its last container ended, or else when it was created.
    pub(super) ended: i64,
    /// Its whole status if it has failed, and otherwise null.
    pub(super) failure: Value,
}

impl Pod {
    pub(super) fn of(object: &Object) -> Self {
        let json = object.json();
        let section = |name: &str| scan::field(&json, &[name]).unwrap_or_default();
        let (metadata, spec, status) = (section("metadata"), section("spec"), scanned(&json, &["status"]));
        let annotations = scanned(metadata, &["annotations"]);
        let annotated = |name: &str| annotations.text(&[name]).parse::<i32>().ok().map(i64::from);
        let created = scanned(metadata, &["creationTimestamp"]).time(&[]).unwrap_or(0);
        let bound = scanned(spec, &["nodeName"]).as_shared_str().cloned();
        let phase = match status.text(&["phase"]) {
            "Unknown" => Phase::Unknown,
            "Running" => Phase::Running,
            "Succeeded" => Phase::Succeeded,
            "Failed" => Phase::Failed,
            _ => Phase::Pending,
        };
        let ends = containers(&status).filter_map(|container| container.time(&["state", "terminated", "finishedAt"]));
        Pod {
            name: object.name().into(),
            uid: scanned(metadata, &["uid"]).text(&[]).into(),
            created: (created, object.create_revision()),
            is_terminating: scan::field(metadata, &["deletionTimestamp"]).is_some(),
            is_bound: bound.is_some(),
            node: bound.or_else(|| named_node(&scanned(spec, &["affinity", "nodeAffinity"]))).unwrap_or_default(),
            phase,
            ready_since: true_condition(&status, "Ready").map(|ready| ready.time(&["lastTransitionTime"]).unwrap_or(0)),
            restarts: containers(&status).map(|container| container.int(&["restartCount"])).sum(),
            deletion_cost: annotated("controller.kubernetes.io/pod-deletion-cost").unwrap_or(0),
            revision: object.labels().get(REVISION).unwrap_or_default().into(),
            is_tracked: scanned(metadata, &["finalizers"]).items(&[]).iter().any(|name| name.text(&[]) == TRACKING),
            index: annotated(INDEX).filter(|index| *index >= 0),
            index_failures: annotated(INDEX_FAILURES).unwrap_or(0),
            ended: ends.max().unwrap_or(created),
            failure: if phase == Phase::Failed { status.clone() } else { Value::Null },
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.phase >= Phase::Succeeded
    }

    pub(super) fn is_active(&self) -> bool {
        !self.is_finished() && !self.is_terminating
    }

    /// Returns whether it is being deleted, and its containers may still run.
    pub(super) fn is_stopping(&self) -> bool {
        !self.is_finished() && self.is_terminating
    }

    pub(super) fn is_ready(&self) -> bool {
        self.ready_since.is_some()
    }

    /// Returns whether it has been ready since the time `cutoff`, which is `minReadySeconds` ago.
    pub(super) fn is_available(&self, cutoff: i64) -> bool {
        self.ready_since.is_some_and(|since| since <= cutoff)
    }
}

/// Returns the statuses of a pod's containers and init containers.
pub(super) fn containers(status: &Value) -> impl Iterator<Item = &Value> {
    status.items(&["containerStatuses"]).iter().chain(status.items(&["initContainerStatuses"]))
}

fn named_node(affinity: &Value) -> Option<Str> {
    let terms = affinity.items(&["requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms"]);
    let mut fields = terms.iter().flat_map(|term| term.items(&["matchFields"]));
    let field = fields.find(|field| field.text(&["key"]) == "metadata.name" && field.text(&["operator"]) == "In")?;
    field.items(&["values"]).first()?.as_shared_str().cloned()
}

/// Returns the `count` pods that are the least loss: those that serve nobody yet, the cheapest, those on the most
/// crowded nodes, and the youngest.
pub(super) fn most_expendable<'a>(pods: &[&'a Pod], count: usize) -> Vec<&'a Pod> {
    if count == 0 {
        return Vec::new();
    }
    let mut on_node: HashMap<&str, usize> = HashMap::new();
    for pod in pods {
        *on_node.entry(&pod.node).or_default() += 1;
    }
    let mut pods = pods.to_vec();
    pods.sort_by_cached_key(|pod| {
        let wear = Reverse((on_node[pod.node.as_str()], pod.ready_since, pod.restarts, pod.created));
        (pod.is_bound, pod.phase, pod.is_ready(), pod.deletion_cost, wear)
    });
    pods.truncate(count);
    pods
}

#[cfg(test)]
impl Pod {
    /// Returns a pod that has been ready since the time 0.
    pub(super) fn ready(name: &str) -> Self {
        let (name, uid) = (name.into(), name.into());
        Pod { name, uid, is_bound: true, phase: Phase::Running, ready_since: Some(0), ..Pod::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_useful_pods_go_first() {
        let on = |node: &str, name: &str| Pod { node: node.into(), ..Pod::ready(name) };
        let pods = [
            on("a", "old"),
            Pod { ready_since: Some(5), ..on("b", "young") },
            on("c", "crowded"),
            Pod { deletion_cost: -1, ..on("d", "cheap") },
            Pod { ready_since: None, ..on("c", "unready") },
            Pod { name: "unbound".into(), ..Pod::default() },
        ];
        let chosen = most_expendable(&pods.iter().collect::<Vec<_>>(), 5);
        let names: Vec<&str> = chosen.iter().map(|pod| pod.name.as_str()).collect();
        assert_eq!(names, ["unbound", "unready", "cheap", "crowded", "young"]);
    }
}
