//! The nodes, and the pods that take room on them. A choice takes its room at once, before the binding is written.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use apimachinery::Str;
use controllers::framework::objects::Key;
use storage::cache::Labels;

use super::{
    node::{Counts, Load, Node, add},
    shape::Shape,
};

#[derive(Clone)]
pub(super) struct Pod {
    pub(super) key: Key,
    pub(super) uid: Str,
    /// The revision that created it.
    pub(super) created: u64,
    pub(super) shape: Arc<Shape>,
}

/// All that goes by one node's name.
#[derive(Default)]
pub(super) struct Host {
    /// `None` if the node is missing or is not simulated.
    node: Option<Node>,
    pub(super) load: Load,
    pub(super) pods: HashMap<Key, Pod>,
    /// The pods that wait for their victims to leave it.
    pub(super) nominees: HashMap<Key, Arc<Shape>>,
}

/// The placed pods of one shape.
pub(super) struct Replicas {
    pub(super) shape: Arc<Shape>,
    pub(super) by_node: Counts<Str>,
}

#[derive(Default)]
pub(super) struct Cluster {
    hosts: HashMap<Str, Host>,
    /// The simulated nodes, by their number of pods.
    order: BTreeSet<(usize, Str)>,
    pub(super) shapes: HashMap<u64, Replicas>,
    /// The shapes with anti-affinity, which are the only ones that concern every pod.
    pub(super) repelling: HashSet<u64>,
    pub(super) namespaces: HashMap<Str, Labels>,
}

impl Cluster {
    pub(super) fn node(&self, name: &str) -> Option<(&Node, &Host)> {
        let host = self.hosts.get(name)?;
        Some((host.node.as_ref()?, host))
    }

    /// Returns the simulated nodes, from the emptiest.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (&Node, &Host)> {
        self.order.iter().filter_map(|(_, name)| self.node(name))
    }

    pub(super) fn size(&self) -> usize {
        self.order.len()
    }

    /// Returns whether that is a change.
    pub(super) fn set_node(&mut self, name: &Str, node: Option<Node>) -> bool {
        self.edit(name, |host| std::mem::replace(&mut host.node, node) != host.node)
    }

    /// Adds a pod to a node with a `sign` of 1, and removes it with -1.
    pub(super) fn count(&mut self, pod: &Pod, node: &Str, sign: i64) {
        let shape = &pod.shape;
        self.edit(node, |host| {
            host.load.count(shape, sign);
            if sign > 0 { host.pods.insert(pod.key.clone(), pod.clone()) } else { host.pods.remove(&pod.key) }
        });
        let replicas =
            self.shapes.entry(shape.id).or_insert_with(|| Replicas { shape: shape.clone(), by_node: Counts::new() });
        add(&mut replicas.by_node, node, sign);
        if replicas.by_node.is_empty() {
            self.shapes.remove(&shape.id);
            self.repelling.remove(&shape.id);
        } else if !shape.anti_affinity.is_empty() {
            self.repelling.insert(shape.id);
        }
    }

    pub(super) fn edit<T>(&mut self, name: &Str, change: impl FnOnce(&mut Host) -> T) -> T {
        let host = self.hosts.entry(name.clone()).or_default();
        self.order.remove(&(host.pods.len(), name.clone()));
        let result = change(host);
        if host.node.is_some() {
            self.order.insert((host.pods.len(), name.clone()));
        } else if host.pods.is_empty() && host.nominees.is_empty() {
            self.hosts.remove(name);
        }
        result
    }
}
