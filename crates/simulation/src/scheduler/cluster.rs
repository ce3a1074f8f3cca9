//! The scheduler's view of nodes and pods, and its choices. A choice takes its room at once, before the binding is
//! written.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{Str, json::scan};
use controllers::framework::objects::Key;
use kube_core::simulated::{is_simulated, node_number};
use registry::printer::{flag, int, items};
use storage::cache::Object;

use super::fit::{self, Constraints, Demand, Load, Node};
use crate::{
    controller::{is_final, part},
    volumes::{Claims, claims_of},
};

/// The name by which pods ask for this scheduler.
pub(super) const SCHEDULER_NAME: &str = "default-scheduler";
/// The number of fitting nodes that are compared, so that a choice costs the same in a cluster of any size.
const CANDIDATES: usize = 8;

/// What becomes of a pod without a node.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Verdict {
    /// It goes to a node, for which the `delayed` claims have been waiting.
    Bind { node: Str, delayed: Vec<Str> },
    /// It stays pending, for this reason.
    Wait(String),
}

struct Pod {
    /// The revision that created it and its generation, which identify its spec.
    version: (u64, i64),
    demand: Demand,
    /// The node that it is bound to or was chosen for.
    node: Option<Str>,
    unbound: Option<Box<Unbound>>,
}

struct Unbound {
    uid: Str,
    priority: i64,
    constraints: Constraints,
    claims: Vec<Str>,
    verdict: Option<Verdict>,
}

#[derive(Default)]
pub(super) struct Cluster {
    nodes: HashMap<Str, Node>,
    /// By node name. A node that has pods may be missing, and a node that exists always has an entry.
    loads: HashMap<Str, Load>,
    /// The nodes, by their number of pods.
    order: BTreeSet<(i128, Str)>,
    pods: HashMap<Key, Pod>,
    waiting: HashSet<Key>,
    /// Whether the waiting pods' verdicts may no longer hold.
    is_invalid: bool,
}

impl Cluster {
    pub(super) fn invalidate(&mut self) {
        self.is_invalid = true;
    }

    /// Returns when to reconsider the waiting pods, if that is needed. The delay grows with the work, so that constant
    /// changes cannot make it take more than a small part of a CPU.
    pub(super) fn take_retry(&mut self) -> Option<Duration> {
        let checks = self.waiting.len() as u64 * (self.nodes.len() as u64 + 50);
        (std::mem::take(&mut self.is_invalid) && checks > 0).then(|| Duration::from_micros(checks))
    }

    pub(super) fn set_node(&mut self, name: &Str, new: Option<&Arc<Object>>) {
        if node_number(name).is_none() {
            return;
        }
        let place = (self.loads.entry(name.clone()).or_default().pods(), name.clone());
        match new.map(|object| (object, part(object, &[]))).filter(|(_, node)| is_simulated(node)) {
            Some((object, node)) => {
                self.nodes.insert(name.clone(), Node::of(object, &node));
                self.order.insert(place);
            }
            None => {
                self.nodes.remove(name);
                self.order.remove(&place);
            }
        }
        self.invalidate();
    }

    /// Records a pod's new state. Returns whether it needs a verdict.
    pub(super) fn set_pod(&mut self, key: &Key, new: Option<&Arc<Object>>) -> bool {
        let Some((object, node)) = new.and_then(|object| Some((object, concern(object)?))) else {
            self.remove(key);
            return false;
        };
        let version = (object.create_revision(), part(object, &["metadata", "generation"]).as_i64().unwrap_or(0));
        if let Some(known) = self.pods.get_mut(key).filter(|known| known.version == version) {
            if node.is_none() {
                return false;
            } else if known.node == node {
                known.unbound = None;
                return false;
            }
        }
        self.remove(key);
        let (spec, owners) = (part(object, &["spec"]), part(object, &["metadata", "ownerReferences"]));
        let owner = items(&owners, &[]).iter().find(|owner| flag(owner, &["controller"]));
        let demand = Demand::of(&spec, owner.and_then(|owner| owner.str_at(&["uid"])).unwrap_or_default().into());
        let unbound = node.is_none().then(|| Unbound {
            uid: scan::text(&object.json(), &["metadata", "uid"]).as_deref().unwrap_or_default().into(),
            priority: int(&spec, &["priority"]),
            constraints: Constraints::of(&spec),
            claims: claims_of(&spec).map(|(_, claim)| claim.into()).collect(),
            verdict: None,
        });
        self.pods.insert(key.clone(), Pod { version, demand, node: None, unbound: unbound.map(Box::new) });
        let needs_verdict = node.is_none();
        self.place(key, node);
        needs_verdict
    }

    fn remove(&mut self, key: &Key) {
        self.place(key, None);
        self.pods.remove(key);
        self.waiting.remove(key);
    }

    /// Moves a pod's demand to a node, or to none.
    fn place(&mut self, key: &Key, node: Option<Str>) {
        let Some(pod) = self.pods.get_mut(key) else { return };
        let before = std::mem::replace(&mut pod.node, node.clone());
        self.is_invalid |= before.is_some();
        for (name, sign) in before.map(|name| (name, -1)).into_iter().chain(node.map(|name| (name, 1))) {
            let load = self.loads.entry(name.clone()).or_default();
            let exists = self.order.remove(&(load.pods(), name.clone()));
            load.count(&pod.demand, sign);
            if exists {
                self.order.insert((load.pods(), name));
            }
        }
    }

    /// Returns the UID and the verdict of a pod without a node, and reaches one if there is none.
    pub(super) fn verdict(&mut self, key: &Key, claims: &Claims) -> Option<(Str, Verdict)> {
        if self.pods.get(key)?.unbound.as_ref()?.verdict.is_none() {
            self.decide(key, claims);
        }
        let unbound = self.pods.get(key)?.unbound.as_ref()?;
        Some((unbound.uid.clone(), unbound.verdict.clone()?))
    }

    /// Takes back a choice whose binding failed.
    pub(super) fn withdraw(&mut self, key: &Key) {
        if let Some(unbound) = self.pods.get_mut(key).and_then(|pod| pod.unbound.as_mut()) {
            unbound.verdict = None;
            self.place(key, None);
        }
    }

    /// Decides again for the waiting pods, by priority and then by age. Returns those whose verdict has changed.
    pub(super) fn reconsider(&mut self, claims: &Claims) -> Vec<Key> {
        let mut waiting: Vec<Key> = self.waiting.iter().cloned().collect();
        let rank = |pod: &Pod| (Reverse(pod.unbound.as_ref().map(|unbound| unbound.priority)), pod.version);
        waiting.sort_by_cached_key(|key| self.pods.get(key).map(rank));
        waiting.retain(|key| self.decide(key, claims));
        waiting
    }

    /// Reaches a verdict. Returns whether it is a new one.
    fn decide(&mut self, key: &Key, claims: &Claims) -> bool {
        let Some(Pod { demand, unbound: Some(unbound), .. }) = self.pods.get(key) else { return false };
        let verdict = match claims.delayed(&key.namespace, &unbound.claims) {
            Err(why) => Verdict::Wait(fit::unavailable(self.nodes.len(), &why, 0)),
            Ok(delayed) => match self.choose(&unbound.constraints, demand) {
                Some(node) => Verdict::Bind { node, delayed },
                None => {
                    let nodes = self.nodes.iter().filter_map(|(name, node)| Some((node, self.loads.get(name)?)));
                    Verdict::Wait(fit::explain(nodes, &unbound.constraints, demand))
                }
            },
        };
        if let Verdict::Bind { node, .. } = &verdict {
            self.waiting.remove(key);
            self.place(key, Some(node.clone()));
        } else {
            self.waiting.insert(key.clone());
        }
        let unbound = self.pods.get_mut(key).and_then(|pod| pod.unbound.as_mut());
        unbound.is_some_and(|unbound| unbound.verdict.replace(verdict.clone()) != Some(verdict))
    }

    /// Returns the node with the fewest of the pod's siblings, among the emptiest that fit.
    fn choose(&self, constraints: &Constraints, demand: &Demand) -> Option<Str> {
        let siblings = |name: &Str| {
            let load = self.loads.get(name)?;
            self.nodes.get(name)?.fits(constraints, demand, load).then(|| load.siblings(demand))
        };
        if let Some(only) = constraints.selector.only_node() {
            return siblings(only).map(|_| only.clone());
        }
        let fitting = self.order.iter().filter_map(|(_, name)| Some((siblings(name)?, name)));
        fitting.take(CANDIDATES).min_by_key(|(siblings, _)| *siblings).map(|(_, name)| name.clone())
    }
}

/// Returns `Some` with the node of a pod that takes room on a simulated one, `Some(None)` for a pod that is to be
/// scheduled here, and `None` for any other.
fn concern(pod: &Object) -> Option<Option<Str>> {
    let json = pod.json();
    let text = |part, member| scan::text(&json, &[part, member]);
    if is_final(text("status", "phase").as_deref()) {
        return None;
    }
    if let Some(node) = text("spec", "nodeName") {
        return node_number(&node).map(|_| Some(Str::from(&*node)));
    }
    let is_free = text("metadata", "deletionTimestamp").is_none()
        && items(&part(pod, &["spec", "schedulingGates"]), &[]).is_empty();
    (is_free && text("spec", "schedulerName").as_deref() == Some(SCHEDULER_NAME)).then_some(None)
}
