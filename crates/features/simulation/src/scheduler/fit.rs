//! Whether a pod fits a node: kube-scheduler's default filters, in their order.

use apimachinery::Str;
use controllers::framework::ControllerContext;

use super::{
    claims::PodClaims,
    cluster::{Cluster, Host, Pod},
    node::{Fit, Load, Node, Objection, conflict, require},
    shape::Shape,
    topology::Topology,
};

const NOT_SELECTED: &str = "node(s) didn't match Pod's node affinity/selector";
const PORT_TAKEN: &str = "node(s) didn't have free ports for the requested pod ports";
const IN_USE: &str =
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";

/// The filters for one pod, with what they need to know of the whole cluster.
pub(super) struct Filters<'a> {
    pub(super) pod: &'a Pod,
    pub(super) claims: PodClaims<'a>,
    topology: Topology<'a>,
    /// The uses of its ReadWriteOncePod claims by other pods.
    rivals: i64,
}

impl<'a> Filters<'a> {
    /// Fails with kube-scheduler's reason if no node can take the pod.
    pub(super) fn new(context: &'a ControllerContext, cluster: &'a Cluster, pod: &'a Pod) -> Result<Self, String> {
        let claims = PodClaims::new(context, &pod.shape)?;
        let uses = |claim| cluster.nodes().filter_map(move |(_, host)| host.load.claims.get(claim));
        let rivals = claims.exclusive.iter().flat_map(uses).sum();
        Ok(Filters { pod, claims, topology: Topology::new(cluster, &pod.shape), rivals })
    }

    /// Supposes that another pod comes to a node with this load, or with a `sign` of -1, that it leaves.
    pub(super) fn suppose(&mut self, other: &'a Shape, node: &'a Node, load: &mut Load, sign: i64) {
        let uses = |load: &Load| self.claims.exclusive.iter().filter_map(|claim| load.claims.get(claim)).sum::<i64>();
        self.rivals -= uses(load);
        load.count(other, sign);
        self.rivals += uses(load);
        self.topology.count(other, std::iter::once((node, sign)));
    }

    /// Checks that the pod fits both with and without the nominated pods that it must leave room for.
    pub(super) fn check(&mut self, node: &'a Node, host: &'a Host, load: &Load) -> Fit {
        let pod = self.pod;
        let ahead =
            host.nominees.iter().filter(|(key, other)| **key != pod.key && other.priority >= pod.shape.priority);
        if ahead.clone().next().is_some() {
            let mut load = load.clone();
            ahead.clone().for_each(|(_, other)| self.suppose(other, node, &mut load, 1));
            let fit = self.run(node, &load);
            ahead.for_each(|(_, other)| self.suppose(other, node, &mut load, -1));
            fit?;
        }
        self.run(node, load)
    }

    fn run(&self, node: &'a Node, load: &Load) -> Fit {
        let pod = &*self.pod.shape;
        require(pod.selector.may_name(&node.name), "node(s) didn't satisfy plugin(s) [NodeAffinity]")?;
        require(!node.is_cordoned || pod.tolerates_cordon, "node(s) were unschedulable")?;
        require(node.is_tolerated_by(pod), "node(s) had untolerated taint(s)")?;
        require(node.is_selected_by(pod), NOT_SELECTED)?;
        conflict(load.has_port_of(pod), PORT_TAKEN)?;
        has_room(pod, node, load)?;
        let is_taken = pod.disks.iter().any(|disk| load.disks.keys().any(|used| used.conflicts_with(disk)));
        conflict(is_taken, "node(s) had no available disk")?;
        conflict(self.rivals > 0, IN_USE)?;
        self.claims.check(node, load)?;
        self.topology.check(node)
    }
}

/// Runs the filters that a kubelet repeats, in its order, and returns its reason and message.
pub(crate) fn misfit(pod: &Shape, node: &Node, load: &Load) -> Option<(String, String)> {
    // A kubelet ignores an extended resource that its node does not have.
    let known = pod.requests.keys().filter(|name| !name.contains('/') || node.allocatable.contains_key(*name));
    for name in ["pods", "cpu", "memory"].into_iter().chain(known.map(Str::as_str)) {
        let [wanted, used, has] =
            [&pod.requests, &load.requested, &node.allocatable].map(|of| of.get(name).copied().unwrap_or(0));
        if wanted > 0 && wanted > has - used {
            let amounts = format!("requested: {wanted}, used: {used}, capacity: {has}");
            return Some((format!("OutOf{name}"), format!("Node didn't have enough resource: {name}, {amounts}")));
        }
    }
    let predicates = [
        (!node.is_selected_by(pod), "NodeAffinity", NOT_SELECTED),
        (load.has_port_of(pod), "NodePorts", PORT_TAKEN),
        (node.evicts(pod), "TaintToleration", "node(s) had taints that the pod didn't tolerate"),
    ];
    let (_, name, why) = predicates.into_iter().find(|(fails, ..)| *fails)?;
    Some((name.to_owned(), format!("Predicate {name} failed: {why}")))
}

fn has_room(pod: &Shape, node: &Node, load: &Load) -> Fit {
    let mut objection = Objection { reasons: Vec::new(), is_resolvable: true };
    for (name, amount) in &pod.requests {
        let [has, used] = [&node.allocatable, &load.requested].map(|of| of.get(name).copied().unwrap_or(0));
        if *amount > has - used {
            objection.is_resolvable &= *amount <= has;
            objection.reasons.push(match name.as_str() {
                "pods" => Str::new_static("Too many pods"),
                name => format!("Insufficient {name}").into(),
            });
        }
    }
    if objection.reasons.is_empty() { Ok(()) } else { Err(objection) }
}
