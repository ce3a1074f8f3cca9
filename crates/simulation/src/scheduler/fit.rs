//! Whether a pod fits a node, and kube-scheduler's words for why it does not.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use apimachinery::{Str, Value, meta::Quantity, object};
use kube_core::simulated::{amounts_in, pod_requests};
use registry::printer::{flag, items};
use storage::cache::Object;

use crate::{
    nodes::{NOT_READY, is_ready},
    placement::{NodeSelector, tolerates},
};

/// Amounts by resource: thousandths of a CPU, and whole units of the others.
type Amounts = BTreeMap<Str, i128>;

fn amounts(quantities: impl IntoIterator<Item = (Str, Quantity)>) -> Amounts {
    let mut amounts = Amounts::new();
    for (name, quantity) in quantities {
        let amount = if name == "cpu" { quantity.milli_value() } else { quantity.value() };
        *amounts.entry(name).or_default() += i128::from(amount);
    }
    amounts
}

/// What a pod takes of its node.
pub(super) struct Demand {
    /// Its requests and overhead, and one of `pods`.
    requests: Amounts,
    /// The UID of its controller, or empty.
    owner: Str,
}

impl Demand {
    pub(super) fn of(spec: &Value, owner: Str) -> Self {
        let mut requests = amounts(pod_requests(spec).into_iter().chain(amounts_in(spec.get("overhead"))));
        requests.retain(|_, amount| *amount > 0);
        requests.insert(Str::new_static("pods"), 1);
        Demand { requests, owner }
    }
}

/// What the pods of a node take together.
#[derive(Default)]
pub(super) struct Load {
    requested: Amounts,
    owners: HashMap<Str, i128>,
}

impl Load {
    /// Adds a pod with a `sign` of 1, and removes one with -1.
    pub(super) fn count(&mut self, demand: &Demand, sign: i128) {
        for (name, amount) in &demand.requests {
            *self.requested.entry(name.clone()).or_default() += sign * amount;
        }
        let siblings = self.owners.entry(demand.owner.clone()).or_default();
        *siblings += sign;
        if *siblings == 0 {
            self.owners.remove(&demand.owner);
        }
    }

    pub(super) fn pods(&self) -> i128 {
        self.requested.get("pods").copied().unwrap_or(0)
    }

    /// Returns the number of pods with the same controller.
    pub(super) fn siblings(&self, demand: &Demand) -> i128 {
        self.owners.get(&demand.owner).copied().filter(|_| !demand.owner.is_empty()).unwrap_or(0)
    }
}

/// Where a pod may run.
pub(super) struct Constraints {
    pub(super) selector: NodeSelector,
    tolerations: Vec<Value>,
    tolerates_cordon: bool,
}

impl Constraints {
    pub(super) fn of(spec: &Value) -> Self {
        let tolerations = items(spec, &["tolerations"]).to_vec();
        let cordon = object! { "key" => "node.kubernetes.io/unschedulable", "effect" => "NoSchedule" };
        Constraints {
            selector: NodeSelector::of(spec),
            tolerates_cordon: tolerates(&tolerations, &cordon),
            tolerations,
        }
    }
}

/// What scheduling knows of a node.
pub(super) struct Node {
    object: Arc<Object>,
    is_cordoned: bool,
    /// The taints that keep pods away.
    taints: Vec<Value>,
    allocatable: Amounts,
}

impl Node {
    pub(super) fn of(object: &Arc<Object>, node: &Value) -> Self {
        let is_hard = |taint: &&Value| taint.str_at(&["effect"]) != Some("PreferNoSchedule");
        // The taint follows the condition, and no pod may slip in between.
        let not_ready = (!is_ready(node)).then(|| object! { "key" => NOT_READY, "effect" => "NoSchedule" });
        Node {
            object: object.clone(),
            is_cordoned: flag(node, &["spec", "unschedulable"]),
            taints: items(node, &["spec", "taints"]).iter().filter(is_hard).cloned().chain(not_ready).collect(),
            allocatable: amounts(amounts_in(node.at(&["status", "allocatable"]))),
        }
    }

    pub(super) fn fits(&self, constraints: &Constraints, demand: &Demand, load: &Load) -> bool {
        self.objection(constraints).is_none() && self.lacking(demand, load).next().is_none()
    }

    /// Returns the first reason, in the order of kube-scheduler's plugins, for which the pod may not run here.
    fn objection(&self, constraints: &Constraints) -> Option<&'static str> {
        let Constraints { selector, tolerations, tolerates_cordon } = constraints;
        if selector.only_node().is_some_and(|only| only != self.object.name()) {
            Some("node(s) didn't satisfy plugin(s) [NodeAffinity]")
        } else if self.is_cordoned && !tolerates_cordon {
            Some("node(s) were unschedulable")
        } else if !self.taints.iter().all(|taint| tolerates(tolerations, taint)) {
            Some("node(s) had untolerated taint(s)")
        } else if !selector.matches(self.object.name(), self.object.labels()) {
            Some("node(s) didn't match Pod's node affinity/selector")
        } else {
            None
        }
    }

    /// Returns the resources of which too little is left, each with whether the empty node would have enough.
    fn lacking<'a>(&'a self, demand: &'a Demand, load: &'a Load) -> impl Iterator<Item = (&'a Str, bool)> {
        demand.requests.iter().filter_map(move |(name, amount)| {
            let [has, used] = [&self.allocatable, &load.requested].map(|of| of.get(name).copied().unwrap_or(0));
            (*amount > has - used).then_some((name, *amount <= has))
        })
    }
}

/// Says why a pod fits none of these nodes.
pub(super) fn explain<'a>(
    nodes: impl Iterator<Item = (&'a Node, &'a Load)>,
    constraints: &Constraints,
    demand: &Demand,
) -> String {
    let (mut objections, mut lacks) = (BTreeMap::<&str, usize>::new(), BTreeMap::<Str, usize>::new());
    let (mut count, mut full) = (0, 0);
    for (node, load) in nodes {
        count += 1;
        if let Some(objection) = node.objection(constraints) {
            *objections.entry(objection).or_default() += 1;
            continue;
        }
        node.lacking(demand, load).for_each(|(name, _)| *lacks.entry(name.clone()).or_default() += 1);
        full += usize::from(node.lacking(demand, load).all(|(_, would_fit)| would_fit));
    }
    let lacks = lacks.into_iter().map(|(name, count)| match name.as_str() {
        "pods" => format!("{count} Too many pods"),
        name => format!("{count} Insufficient {name}"),
    });
    let reasons = objections.into_iter().map(|(reason, count)| format!("{count} {reason}")).chain(lacks);
    unavailable(count, &sorted(reasons), full)
}

/// Returns the message of a pod that none of `count` nodes takes, of which `full` would if they were empty.
pub(super) fn unavailable(count: usize, reasons: &str, full: usize) -> String {
    if count == 0 {
        return "no nodes available to schedule pods".to_owned();
    }
    let preemption = [
        (full, "No preemption victims found for incoming pod"),
        (count - full, "Preemption is not helpful for scheduling"),
    ];
    let preemption = sorted(preemption.into_iter().filter(|(n, _)| *n > 0).map(|(n, reason)| format!("{n} {reason}")));
    let none = format!("0/{count} nodes are available:");
    format!("{none} {reasons}. no new claims to deallocate, preemption: {none} {preemption}.")
}

fn sorted(reasons: impl Iterator<Item = String>) -> String {
    let mut reasons: Vec<String> = reasons.collect();
    reasons.sort();
    reasons.join(", ")
}
