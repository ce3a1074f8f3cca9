//! What scheduling knows of a node and of its pods together, and why a node refuses a pod.

use std::{
    collections::{BTreeMap, HashMap},
    hash::Hash,
};

use apimachinery::{
    Str, Value,
    fields::{flag, items},
    meta::Meta,
    object,
};
use controllers::framework::objects::Key;
use kube_core::simulated::amounts_in;
use storage::cache::Labels;

use super::shape::{Amounts, Disk, HostPort, Shape, amounts};
use crate::{nodes::condition_taints, placement::tolerates};

#[derive(PartialEq)]
pub(crate) struct Node {
    pub(super) name: Str,
    pub(super) labels: Labels,
    pub(super) is_cordoned: bool,
    /// The taints that keep pods away.
    taints: Vec<Value>,
    pub(super) allocatable: Amounts,
}

impl Node {
    pub(crate) fn of(node: &Value, labels: &Labels) -> Self {
        let is_hard = |taint: &&Value| taint.str_at(&["effect"]) != Some("PreferNoSchedule");
        // A taint follows its condition, and no pod may slip in between.
        let coming = condition_taints(node).filter(|(_, _, is_wanted)| *is_wanted);
        let coming = coming.map(|(key, effect, _)| object! { "key" => key, "effect" => effect });
        Node {
            name: Meta::of(node).name().into(),
            labels: labels.clone(),
            is_cordoned: flag(node, &["spec", "unschedulable"]),
            taints: items(node, &["spec", "taints"]).iter().filter(is_hard).cloned().chain(coming).collect(),
            allocatable: amounts(amounts_in(node.at(&["status", "allocatable"]))),
        }
    }

    pub(super) fn is_tolerated_by(&self, pod: &Shape) -> bool {
        self.taints.iter().all(|taint| tolerates(&pod.tolerations, taint))
    }

    pub(super) fn evicts(&self, pod: &Shape) -> bool {
        self.taints
            .iter()
            .any(|taint| taint.str_at(&["effect"]) == Some("NoExecute") && !tolerates(&pod.tolerations, taint))
    }

    pub(super) fn is_selected_by(&self, pod: &Shape) -> bool {
        pod.selector.matches(&self.name, &self.labels)
    }
}

/// A multiset. It has no entry whose count is zero.
pub(super) type Counts<K> = HashMap<K, i64>;

pub(super) fn add<K: Clone + Eq + Hash>(counts: &mut Counts<K>, key: &K, change: i64) {
    let count = counts.entry(key.clone()).or_default();
    *count += change;
    if *count == 0 {
        counts.remove(key);
    }
}

/// What the pods of a node take together.
#[derive(Clone, Default)]
pub(crate) struct Load {
    pub(super) requested: Amounts,
    pub(super) priorities: Counts<i64>,
    ports: Counts<HostPort>,
    pub(super) disks: Counts<Disk>,
    pub(super) claims: Counts<Key>,
    owners: Counts<Str>,
}

impl Load {
    /// Adds a pod with a `sign` of 1, and removes one with -1.
    pub(crate) fn count(&mut self, pod: &Shape, sign: i64) {
        for (name, amount) in &pod.requests {
            *self.requested.entry(name.clone()).or_default() += i128::from(sign) * amount;
        }
        add(&mut self.owners, &pod.owner, sign);
        add(&mut self.priorities, &pod.priority, sign);
        pod.ports.iter().for_each(|port| add(&mut self.ports, port, sign));
        pod.disks.iter().for_each(|disk| add(&mut self.disks, disk, sign));
        for (name, _) in &pod.claims {
            add(&mut self.claims, &Key { namespace: pod.namespace.clone(), name: name.clone() }, sign);
        }
    }

    pub(super) fn has_port_of(&self, pod: &Shape) -> bool {
        pod.ports.iter().any(|port| self.ports.keys().any(|used| used.conflicts_with(port)))
    }

    /// Returns the number of pods with the same controller.
    pub(super) fn siblings(&self, pod: &Shape) -> i64 {
        self.owners.get(&pod.owner).copied().filter(|_| !pod.owner.is_empty()).unwrap_or(0)
    }
}

/// Why a node does not take a pod, in kube-scheduler's words.
pub(super) struct Objection {
    pub(super) reasons: Vec<Str>,
    /// Whether removing pods from the node may help.
    pub(super) is_resolvable: bool,
}

pub(super) type Fit = Result<(), Objection>;

/// Objects unless a condition holds that no preemption can bring about.
pub(super) fn require(holds: bool, reason: &'static str) -> Fit {
    if holds { Ok(()) } else { Err(Objection { reasons: vec![Str::new_static(reason)], is_resolvable: false }) }
}

/// Objects if other pods are in the way.
pub(super) fn conflict(exists: bool, reason: &'static str) -> Fit {
    require(!exists, reason).map_err(|objection| Objection { is_resolvable: true, ..objection })
}

/// Returns kube-scheduler's sentence for the objections of all nodes.
pub(super) fn summary<'a>(objections: impl Iterator<Item = &'a Objection>) -> String {
    let (mut counts, mut nodes) = (BTreeMap::<&str, usize>::new(), 0);
    for objection in objections {
        nodes += 1;
        objection.reasons.iter().for_each(|reason| *counts.entry(reason).or_default() += 1);
    }
    let mut reasons: Vec<String> = counts.into_iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    reasons.sort();
    format!("0/{nodes} nodes are available: {}.", reasons.join(", "))
}
