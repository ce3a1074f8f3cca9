//! The scheduler's memory: each pod's verdict, and the lines in which pods wait for another try.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{Str, fields::items, json::scan, meta::Meta};
use controllers::framework::{ControllerContext, objects::Key};
use kube_core::simulated::is_simulated;
use storage::cache::Object;

use super::{
    cluster::{Cluster, Pod},
    node::Node,
    shape::Shape,
    verdict::Verdict,
};
use crate::controller::{is_final, part};

/// The name by which pods ask for this scheduler.
pub(crate) const SCHEDULER_NAME: &str = "default-scheduler";
/// The number of pods in a line that are told when their reason changes. The others keep their first one.
const RETOLD: usize = 32;

struct Entry {
    pod: Pod,
    generation: i64,
    stage: Stage,
}

enum Stage {
    Undecided,
    Decided(Verdict),
    Bound(Str),
}

/// Identifies the pods that fare alike: their priority, their shape, and for a nominated pod, itself.
type LineId = (Reverse<i64>, u64, Option<Key>);

#[derive(Default)]
pub(super) struct State {
    cluster: Cluster,
    pods: HashMap<Key, Entry>,
    /// The waiting pods, from the oldest.
    lines: BTreeMap<LineId, BTreeSet<(u64, Key)>>,
    /// The number of waiting pods that another pod's arrival may help.
    sociable: i64,
    /// The pods that have a node, and wait for their claims to be bound.
    provisioning: HashSet<Key>,
    /// Whether the waiting pods' verdicts may no longer hold.
    is_stale: bool,
    is_retry_planned: bool,
}

impl State {
    pub(super) fn invalidate(&mut self) {
        self.is_stale = !self.lines.is_empty();
    }

    /// Returns when to reconsider the waiting pods, if that is needed. The delay grows with the work, so that constant
    /// changes cannot make it take more than a small part of a CPU.
    pub(super) fn take_retry(&mut self) -> Option<Duration> {
        let checks = self.lines.len() as u64 * (self.cluster.size() as u64 + 50);
        (self.is_stale && !std::mem::replace(&mut self.is_retry_planned, true))
            .then(|| Duration::from_micros(20 * checks))
    }

    pub(super) fn set_node(&mut self, name: &Str, new: Option<&Arc<Object>>) {
        let node = new.map(|object| (part(object, &[]), object.labels())).filter(|(node, _)| is_simulated(node));
        if self.cluster.set_node(name, node.map(|(node, labels)| Node::of(&node, labels))) {
            self.invalidate();
        }
    }

    pub(super) fn set_namespace(&mut self, name: Str, new: Option<&Arc<Object>>) {
        match new {
            Some(namespace) => self.cluster.namespaces.insert(name, namespace.labels().clone()),
            None => self.cluster.namespaces.remove(&name),
        };
        self.invalidate();
    }

    /// Decides again for the pods that wait on their nodes for this claim, and returns them.
    pub(super) fn claim_changed(&mut self, context: &ControllerContext, claim: &Key) -> Vec<Key> {
        let has_claim = |entry: &Entry| entry.pod.shape.claims.iter().any(|(name, _)| *name == claim.name);
        let uses = |key: &&Key| key.namespace == claim.namespace && self.pods.get(key).is_some_and(has_claim);
        let users: Vec<Key> = self.provisioning.iter().filter(uses).cloned().collect();
        for key in &users {
            self.withdraw(key);
            self.decide(context, key);
        }
        self.invalidate();
        users
    }

    /// Records a pod's new state, and returns whether it needs a verdict.
    pub(super) fn set_pod(&mut self, key: &Key, new: Option<&Arc<Object>>) -> bool {
        let Some((object, node)) = new.and_then(|object| Some((object, concern(object)?))) else {
            self.set_stage(key, Stage::Undecided);
            self.pods.remove(key);
            return false;
        };
        // The start of a deletion also counts as a generation.
        let (created, generation) =
            (object.create_revision(), part(object, &["metadata", "generation"]).as_i64().unwrap_or(0));
        let known = self.pods.get_mut(key).filter(|known| known.pod.created == created);
        if let Some(known) =
            known.filter(|known| known.generation == generation && known.pod.shape.labels == *object.labels())
        {
            let Some(node) = node else { return false };
            match known.node() == Some(&node) && !self.provisioning.contains(key) {
                true => known.stage = Stage::Bound(node),
                false => self.set_stage(key, Stage::Bound(node)),
            }
            return false;
        }
        let value = part(object, &[]);
        let shape = Shape::of(&value, object.labels());
        let shape = self.cluster.shapes.get(&shape.id).map_or_else(|| Arc::new(shape), |known| known.shape.clone());
        self.set_stage(key, Stage::Undecided);
        let pod = Pod { key: key.clone(), uid: Meta::of(&value).uid().into(), created, shape: shape.clone() };
        self.pods.insert(key.clone(), Entry { pod, generation, stage: Stage::Undecided });
        let Some(name) = node else { return true };
        self.set_stage(key, Stage::Bound(name));
        false
    }

    /// Returns a pod without a node and its verdict, and reaches one if there is none. Also returns the other pods
    /// whose verdicts have changed, because they were ahead of it.
    pub(super) fn verdict(&mut self, context: &ControllerContext, key: &Key) -> (Option<(Pod, Verdict)>, Vec<Key>) {
        let mut changed = Vec::new();
        if let Some(Entry { pod, stage: Stage::Undecided, .. }) = self.pods.get(key) {
            let line = (Reverse(pod.shape.priority), pod.shape.id, None);
            if self.is_stale && self.lines.keys().next().is_some_and(|first| first.0 < line.0) {
                changed = self.reconsider(context);
            }
            // It joins the line of its like, for which a retry is planned whenever that may help.
            match self.head(&line).and_then(|(_, head)| self.pods.get(&head)?.verdict().cloned()) {
                Some(verdict) => self.set_stage(key, Stage::Decided(verdict)),
                None => drop(self.decide(context, key)),
            }
        }
        (self.pods.get(key).and_then(|entry| Some((entry.pod.clone(), entry.verdict()?.clone()))), changed)
    }

    /// Records a binding before the cache shows it, so that it is not sent again.
    pub(super) fn confirm(&mut self, pod: &Pod, node: &str) {
        let is_chosen = |entry: &&mut Entry| entry.pod.uid == pod.uid && entry.node().is_some_and(|own| own == node);
        if let Some(entry) = self.pods.get_mut(&pod.key).filter(is_chosen) {
            entry.stage = Stage::Bound(node.into());
        }
    }

    /// Takes back a choice that could not be carried out.
    pub(super) fn withdraw(&mut self, key: &Key) {
        if self.pods.get(key).is_some_and(|entry| entry.verdict().is_some()) {
            self.set_stage(key, Stage::Undecided);
        }
    }

    /// Decides again for the waiting pods, by priority and then by age. Returns those whose verdict may have changed.
    pub(super) fn reconsider(&mut self, context: &ControllerContext) -> Vec<Key> {
        (self.is_stale, self.is_retry_planned) = (false, false);
        let turn = |this: &Self, line: &LineId| Some((line.0, this.head(line)?, line.clone()));
        let mut turns: BTreeSet<_> = self.lines.keys().filter_map(|line| turn(self, line)).collect();
        let mut changed = Vec::new();
        while let Some((_, (_, key), line)) = turns.pop_first() {
            let before = self.pods.get(&key).and_then(|entry| entry.verdict()?.impasse().cloned());
            let Some(verdict) = self.decide(context, &key) else { continue };
            if verdict.impasse().is_none() || line.2.is_some() {
                changed.push(key);
                turns.extend(turn(self, &line).filter(|_| line.2.is_none()));
            } else if verdict.impasse() != before.as_ref() {
                for (_, key) in self.lines.get(&line).into_iter().flatten().take(RETOLD) {
                    if let Some(entry) = self.pods.get_mut(key) {
                        entry.stage = Stage::Decided(verdict.clone());
                        changed.push(key.clone());
                    }
                }
            }
        }
        changed
    }

    fn head(&self, line: &LineId) -> Option<(u64, Key)> {
        self.lines.get(line)?.first().cloned()
    }

    fn decide(&mut self, context: &ControllerContext, key: &Key) -> Option<Verdict> {
        let entry = self.pods.get(key)?;
        let verdict = Verdict::reach(context, &self.cluster, &entry.pod, entry.verdict().and_then(Verdict::nomination));
        self.set_stage(key, Stage::Decided(verdict.clone()));
        Some(verdict)
    }

    fn set_stage(&mut self, key: &Key, stage: Stage) {
        let Some(mut entry) = self.pods.remove(key) else { return };
        let (had_node, nominated) = (entry.node().is_some(), entry.nominated().cloned());
        self.index(&entry, -1);
        entry.stage = stage;
        self.index(&entry, 1);
        if had_node || nominated.as_ref() != entry.nominated() || entry.node().is_some() && self.sociable > 0 {
            self.invalidate();
        }
        self.pods.insert(key.clone(), entry);
    }

    /// Enters a pod wherever its stage puts it, or with a `sign` of -1, takes it out.
    fn index(&mut self, entry: &Entry, sign: i64) {
        let Pod { key, shape, created, .. } = &entry.pod;
        if let Some(node) = entry.node() {
            self.cluster.count(&entry.pod, node, sign);
        }
        if let Some(node) = entry.nominated() {
            self.cluster.edit(node, |host| match sign > 0 {
                true => host.nominees.insert(key.clone(), shape.clone()),
                false => host.nominees.remove(key),
            });
        }
        match entry.verdict() {
            Some(Verdict::Bind { delayed, .. }) if sign > 0 && !delayed.is_empty() => {
                self.provisioning.insert(key.clone());
            }
            Some(Verdict::Bind { .. }) => drop(self.provisioning.remove(key)),
            Some(Verdict::Wait { nomination, .. }) => {
                self.sociable += sign * i64::from(shape.gains_from_others());
                let id = (Reverse(shape.priority), shape.id, nomination.as_ref().map(|_| key.clone()));
                let (line, place) = (self.lines.entry(id.clone()).or_default(), (*created, key.clone()));
                if sign > 0 {
                    line.insert(place);
                } else if line.remove(&place) && line.is_empty() {
                    self.lines.remove(&id);
                }
            }
            None => {}
        }
    }
}

impl Entry {
    fn verdict(&self) -> Option<&Verdict> {
        if let Stage::Decided(verdict) = &self.stage { Some(verdict) } else { None }
    }

    /// Returns the node that it is bound to or was chosen for.
    fn node(&self) -> Option<&Str> {
        match &self.stage {
            Stage::Bound(node) | Stage::Decided(Verdict::Bind { node, .. }) => Some(node),
            _ => None,
        }
    }

    fn nominated(&self) -> Option<&Str> {
        Some(&self.verdict()?.nomination()?.node)
    }
}

/// Returns `Some` with the node of a pod that takes room on one, `Some(None)` for a pod that is to be scheduled here,
/// and `None` for any other.
fn concern(pod: &Object) -> Option<Option<Str>> {
    let json = pod.json();
    let text = |part, member| scan::text(&json, &[part, member]);
    if is_final(text("status", "phase").as_deref()) {
        return None;
    }
    if let Some(node) = text("spec", "nodeName") {
        return Some(Some(Str::from(&*node)));
    }
    let is_free = text("metadata", "deletionTimestamp").is_none()
        && items(&part(pod, &["spec", "schedulingGates"]), &[]).is_empty();
    (is_free && text("spec", "schedulerName").as_deref() == Some(SCHEDULER_NAME)).then_some(None)
}
