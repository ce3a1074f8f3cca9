//! The rules about other pods: required affinity and anti-affinity, and spread constraints.

use std::collections::HashMap;

use apimachinery::Str;

use super::{
    cluster::Cluster,
    node::{Counts, Fit, Node, add, conflict, require},
    shape::{AffinityTerm, Shape, SpreadConstraint},
};

/// Numbers of pods, by a label that their nodes have.
type Domains<'a> = Counts<(&'a str, &'a str)>;

/// Where the pods are that matter to one pod.
pub(super) struct Topology<'a> {
    cluster: &'a Cluster,
    pod: &'a Shape,
    /// Those that match all of its affinity terms.
    attracting: Domains<'a>,
    /// Those that match one of its anti-affinity terms.
    avoided: Domains<'a>,
    /// Those whose anti-affinity it matches.
    repelling: Domains<'a>,
    spreads: Vec<Spread<'a>>,
}

struct Spread<'a> {
    constraint: &'a SpreadConstraint,
    /// The matching pods of each eligible domain, even if it has none.
    pods: HashMap<&'a str, i64>,
    /// The number of domains with each number of pods, which gives the minimum without a pass over the domains.
    levels: Counts<i64>,
}

impl<'a> Topology<'a> {
    pub(super) fn new(cluster: &'a Cluster, pod: &'a Shape) -> Self {
        let spread = |constraint| {
            let domains = cluster.nodes().filter_map(|(node, _)| eligible_domain(pod, constraint, node));
            let pods: HashMap<_, _> = domains.map(|domain| (domain, 0)).collect();
            Spread { constraint, levels: [(0, i64::try_from(pods.len()).unwrap_or(0))].into(), pods }
        };
        let (attracting, avoided, repelling) = Default::default();
        let mut topology =
            Topology { cluster, pod, attracting, avoided, repelling, spreads: pod.spread.iter().map(spread).collect() };
        let relevant: Vec<_> = match pod.gains_from_others() || !pod.anti_affinity.is_empty() {
            true => cluster.shapes.values().collect(),
            false => cluster.repelling.iter().filter_map(|id| cluster.shapes.get(id)).collect(),
        };
        for replicas in relevant {
            let nodes = replicas.by_node.iter().filter_map(|(name, count)| Some((cluster.node(name)?.0, *count)));
            topology.count(&replicas.shape, nodes);
        }
        topology
    }

    /// Adds so many pods of a shape on each node. A negative number removes them.
    pub(super) fn count(&mut self, other: &'a Shape, nodes: impl Iterator<Item = (&'a Node, i64)> + Clone) {
        let (cluster, pod) = (self.cluster, self.pod);
        let tally = |domains: &mut Domains<'a>, key: &'a Str| {
            for (node, count) in nodes.clone() {
                if let Some(value) = node.labels.get(key) {
                    add(domains, &(key.as_str(), value), count);
                }
            }
        };
        if pod.affinity.iter().all(|term| matches(cluster, term, other)) {
            pod.affinity.iter().for_each(|term| tally(&mut self.attracting, &term.key));
        }
        for (domains, owner, target) in [(&mut self.avoided, pod, other), (&mut self.repelling, other, pod)] {
            let terms = owner.anti_affinity.iter().filter(|term| matches(cluster, term, target));
            terms.for_each(|term| tally(domains, &term.key));
        }
        if other.is_terminating || other.namespace != pod.namespace {
            return;
        }
        for Spread { constraint, pods, levels } in &mut self.spreads {
            // As upstream, an empty selector counts no pod.
            if constraint.selector.is_everything() || !other.is_selected_by(&constraint.selector) {
                continue;
            }
            for (node, count) in nodes.clone() {
                if let Some(level) = eligible_domain(pod, constraint, node).and_then(|domain| pods.get_mut(domain)) {
                    add(levels, level, -1);
                    *level += count;
                    add(levels, level, 1);
                }
            }
        }
    }

    pub(super) fn check(&self, node: &'a Node) -> Fit {
        let pod = self.pod;
        for Spread { constraint, pods, levels } in &self.spreads {
            let domain = node.labels.get(&constraint.key);
            require(domain.is_some(), "node(s) didn't match pod topology spread constraints (missing required label)")?;
            let least = levels.keys().min().filter(|_| pods.len() >= constraint.min_domains).unwrap_or(&0);
            let here = domain.and_then(|domain| pods.get(domain)).unwrap_or(&0);
            let skew = here + i64::from(pod.is_selected_by(&constraint.selector)) - least;
            conflict(skew > constraint.max_skew, "node(s) didn't match pod topology spread constraints")?;
        }
        // The first of a group of pods that attract each other may go anywhere.
        let is_first = self.attracting.is_empty() && pod.affinity.iter().all(|term| matches(self.cluster, term, pod));
        let is_met = |term: &'a AffinityTerm| {
            node.labels
                .get(&term.key)
                .is_some_and(|value| is_first || self.attracting.contains_key(&(term.key.as_str(), value)))
        };
        require(pod.affinity.iter().all(is_met), "node(s) didn't match pod affinity rules")?;
        let is_in =
            |domains: &Domains<'a>| !domains.is_empty() && node.labels.iter().any(|label| domains.contains_key(&label));
        conflict(is_in(&self.avoided), "node(s) didn't match pod anti-affinity rules")?;
        conflict(is_in(&self.repelling), "node(s) didn't satisfy existing pods anti-affinity rules")
    }
}

fn matches(cluster: &Cluster, term: &AffinityTerm, pod: &Shape) -> bool {
    pod.is_selected_by(&term.selector)
        && (term.namespaces.contains(&pod.namespace)
            || term.namespace_selector.matches_with(|key| cluster.namespaces.get(&pod.namespace)?.get(key)))
}

/// Returns a node's domain, if the node counts for one of a pod's constraints.
fn eligible_domain<'a>(pod: &Shape, constraint: &SpreadConstraint, node: &'a Node) -> Option<&'a str> {
    let counts = pod.spread.iter().all(|each| node.labels.get(&each.key).is_some())
        && (!constraint.honors_affinity || node.is_selected_by(pod))
        && (!constraint.honors_taints || node.is_tolerated_by(pod));
    node.labels.get(&constraint.key).filter(|_| counts)
}
