//! The rules about a pod's claims: where their volumes are, or can be made, and how many a node can attach.

use apimachinery::{
    Str, Value,
    fields::{flag, items},
    go_text::quote,
    meta::Meta,
};
use controllers::framework::{ControllerContext, objects::Key};
use kube_core::node_selector::NodeSelector;
use storage::cache::Object;

use super::{
    node::{Fit, Load, Node, Objection, conflict, require},
    shape::{Shape, selector_at},
};
use crate::{
    controller::{part, peek, peek_all},
    volumes::{
        BIND_COMPLETED, CAPACITY, CLAIMS, CLASSES, REQUEST, SELECTED_NODE, VOLUMES, allowed_nodes, class_name,
        is_open_to, not_owner, satisfies, selects, size, waits_for_consumer,
    },
};

const STORAGE: &str = CLASSES.group;
/// The resources that these rules read, beside claims.
pub(super) const RESOURCES: [(&str, &str); 5] = [
    ("", VOLUMES.resource),
    (STORAGE, CLASSES.resource),
    (STORAGE, "csinodes"),
    (STORAGE, "csidrivers"),
    (STORAGE, "csistoragecapacities"),
];
/// The labels that confine a volume, each with its successor.
const ZONE_LABELS: [[&str; 2]; 2] = [
    ["failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"],
    ["failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"],
];

/// A claim that has waited for its first consumer, and its volume unless one is to be provisioned.
pub(super) type ClaimBinding = (Str, Option<Str>);

/// The claims of one pod.
pub(super) struct PodClaims<'a> {
    context: &'a ControllerContext,
    /// The volumes of those that are bound.
    bound: Vec<Volume>,
    /// Those that wait for the pod's node, from the smallest.
    delayed: Vec<Delayed>,
    /// Those with the access mode ReadWriteOncePod.
    pub(super) exclusive: Vec<Key>,
    /// Those that a CSI driver attaches, with its name.
    attached: Vec<(Key, Str)>,
}

struct Volume {
    object: Value,
    nodes: NodeSelector,
}

impl Volume {
    fn of(object: Value) -> Self {
        Volume { nodes: NodeSelector::required(object.at(&["spec", "nodeAffinity", "required"])), object }
    }
}

struct Delayed {
    claim: Value,
    /// The volumes that it could have, from the smallest.
    candidates: Vec<Volume>,
    /// Where its class can make a volume, if it can.
    provisioned_on: Option<NodeSelector>,
    /// The CSIStorageCapacities with room for it, if its driver publishes any.
    capacities: Option<Vec<Value>>,
}

impl<'a> PodClaims<'a> {
    /// Fails with kube-scheduler's reason if the pod must wait for a claim, whatever the node.
    pub(super) fn new(context: &'a ControllerContext, pod: &Shape) -> Result<Self, String> {
        let (bound, delayed, exclusive, attached) = Default::default();
        let mut all = PodClaims { context, bound, delayed, exclusive, attached };
        let claims = pod.claims.iter().map(|(name, owner)| usable(context, &pod.namespace, name, owner.as_ref()));
        let mut claims = claims.collect::<Result<Vec<Value>, String>>()?;
        claims.sort_by_cached_key(|claim| (size(claim, REQUEST), Str::from(Meta::of(claim).name())));
        claims.dedup();
        for claim in claims {
            let key = Key { namespace: pod.namespace.clone(), name: Meta::of(&claim).name().into() };
            if items(&claim, &["spec", "accessModes"]).contains(&"ReadWriteOncePod".into()) {
                all.exclusive.push(key.clone());
            }
            all.attached.extend(driver(context, &key).map(|driver| (key, driver)));
            let class = peek(context.lister(STORAGE, CLASSES.resource), "", class_name(&claim));
            let is_bound = Meta::of(&claim).annotation(BIND_COMPLETED).is_some();
            match (claim.str_at(&["spec", "volumeName"]), class.filter(waits_for_consumer)) {
                (Some(name), _) if is_bound => {
                    let volume = peek(context.lister("", VOLUMES.resource), "", name);
                    all.bound
                        .push(Volume::of(volume.ok_or_else(|| format!("persistentvolume {} not found", quote(name)))?));
                }
                (None, Some(class)) => all.delayed.push(Delayed::new(context, claim, &class)),
                _ => return Err("pod has unbound immediate PersistentVolumeClaims".to_owned()),
            }
        }
        Ok(all)
    }

    pub(super) fn check(&self, node: &Node, load: &Load) -> Fit {
        conflict(self.exceeds_limit(node, load), "node(s) exceed max volume count")?;
        let is_near = self.bound.iter().all(|volume| volume.nodes.matches(&node.name, &node.labels));
        let far = (!is_near).then_some("node(s) didn't match PersistentVolume's node affinity");
        let reasons: Vec<Str> = far.into_iter().chain(self.bindings(node).err()).map(Str::new_static).collect();
        if !reasons.is_empty() {
            return Err(Objection { reasons, is_resolvable: false });
        }
        require(
            self.bound.iter().all(|volume| is_in_zone(&volume.object, node)),
            "node(s) had no available volume zone",
        )
    }

    /// Returns how the delayed claims get their volumes on a node.
    pub(super) fn bindings(&self, node: &Node) -> Result<Vec<ClaimBinding>, &'static str> {
        let mut bindings: Vec<ClaimBinding> = Vec::new();
        for Delayed { claim, candidates, provisioned_on, capacities } in &self.delayed {
            let near = candidates.iter().filter(|volume| volume.nodes.matches(&node.name, &node.labels));
            let mut names = near.map(|volume| Str::from(Meta::of(&volume.object).name()));
            let volume = names.find(|name| bindings.iter().all(|(_, taken)| taken.as_ref() != Some(name)));
            if volume.is_none() {
                let is_elsewhere = Meta::of(claim).annotation(SELECTED_NODE).is_some_and(|name| name != node.name);
                if is_elsewhere || !provisioned_on.as_ref().is_some_and(|nodes| nodes.matches(&node.name, &node.labels))
                {
                    return Err("node(s) didn't find available persistent volumes to bind");
                }
                let reaches =
                    |capacity| selector_at(capacity, &["nodeTopology"]).matches_with(|key| node.labels.get(key));
                if capacities.as_ref().is_some_and(|capacities| !capacities.iter().any(reaches)) {
                    return Err("node(s) did not have enough free storage");
                }
            }
            bindings.push((Meta::of(claim).name().into(), volume));
        }
        Ok(bindings)
    }

    fn exceeds_limit(&self, node: &Node, load: &Load) -> bool {
        if self.attached.is_empty() {
            return false;
        }
        let limits = peek(self.context.lister(STORAGE, "csinodes"), "", &node.name).unwrap_or_default();
        items(&limits, &["spec", "drivers"]).iter().any(|entry| {
            let name = entry.str_at(&["name"]).unwrap_or_default();
            let limit = entry.at(&["allocatable", "count"]).and_then(|count| usize::try_from(count.as_i64()?).ok());
            let new = self.attached.iter().filter(|(claim, by)| by == name && !load.claims.contains_key(claim)).count();
            let old = load.claims.keys().filter(|claim| driver(self.context, claim).is_some_and(|by| by == name));
            new > 0 && limit.is_some_and(|limit| new + old.count() > limit)
        })
    }
}

impl Delayed {
    fn new(context: &ControllerContext, claim: Value, class: &Value) -> Self {
        let mut volumes = Vec::new();
        if Meta::of(&claim).annotation(SELECTED_NODE).is_none() {
            let is_open = |volume: &Object| {
                part(volume, &["spec", "claimRef", "uid"]).as_str().is_none_or(|uid| uid == Meta::of(&claim).uid())
            };
            volumes = peek_all(context.lister("", VOLUMES.resource), is_open);
        }
        volumes.retain(|volume| is_open_to(volume, &claim) && satisfies(volume, &claim));
        let is_reserved = |volume: &Value| volume.at(&["spec", "claimRef"]).is_some();
        let has_reserved = volumes.iter().any(is_reserved);
        volumes.retain(|volume| if has_reserved { is_reserved(volume) } else { selects(&claim, volume) });
        volumes.sort_by_cached_key(|volume| size(volume, CAPACITY));
        let provisioner = class.str_at(&["provisioner"]).unwrap_or_default();
        let driver = peek(context.lister(STORAGE, "csidrivers"), "", provisioner);
        let capacities = driver.filter(|driver| flag(driver, &["spec", "storageCapacity"])).map(|_| {
            let mut all = peek_all(context.lister(STORAGE, "csistoragecapacities"), |_| true);
            all.retain(|capacity| {
                capacity.str_at(&["storageClassName"]) == Some(class_name(&claim))
                    && size(capacity, &["maximumVolumeSize"]).or(size(capacity, &["capacity"])) >= size(&claim, REQUEST)
            });
            all
        });
        let can_provision = !has_reserved && provisioner != "kubernetes.io/no-provisioner";
        Delayed {
            claim,
            candidates: volumes.into_iter().map(Volume::of).collect(),
            provisioned_on: can_provision.then(|| NodeSelector::required(allowed_nodes(class).as_ref())),
            capacities,
        }
    }
}

/// Returns a claim, or why no pod can have it. `owner` is the name and UID of the pod whose ephemeral volume it is.
fn usable(
    context: &ControllerContext,
    namespace: &str,
    name: &str,
    owner: Option<&(Str, Str)>,
) -> Result<Value, String> {
    let named = format!("persistentvolumeclaim {}", quote(name));
    let claim = peek(context.lister("", CLAIMS.resource), namespace, name).ok_or_else(|| match owner {
        Some(_) => format!("waiting for ephemeral volume controller to create the {named}"),
        None => format!("{named} not found"),
    })?;
    if claim.str_at(&["status", "phase"]) == Some("Lost") {
        let volume = quote(claim.str_at(&["spec", "volumeName"]).unwrap_or_default());
        return Err(format!("{named} bound to non-existent persistentvolume {volume}"));
    }
    if Meta::of(&claim).is_terminating() {
        return Err(format!("{named} is being deleted"));
    }
    owner.and_then(|(pod, uid)| not_owner(&claim, pod, uid)).map_or(Ok(claim), Err)
}

/// Returns the CSI driver that attaches a claim's volume, or will.
fn driver(context: &ControllerContext, claim: &Key) -> Option<Str> {
    let claim = peek(context.lister("", CLAIMS.resource), &claim.namespace, &claim.name)?;
    Some(match claim.str_at(&["spec", "volumeName"]) {
        Some(name) => peek(context.lister("", VOLUMES.resource), "", name)?.str_at(&["spec", "csi", "driver"])?.into(),
        None => {
            peek(context.lister(STORAGE, CLASSES.resource), "", class_name(&claim))?.str_at(&["provisioner"])?.into()
        }
    })
}

fn is_in_zone(volume: &Value, node: &Node) -> bool {
    let allows = |label, successor| {
        let own = node.labels.get(label).or(node.labels.get(successor));
        volume
            .str_at(&["metadata", "labels", label])
            .is_none_or(|zones| zones.split("__").any(|zone| Some(zone) == own))
    };
    ZONE_LABELS.as_flattened().iter().all(|label| node.labels.get(label).is_none())
        || ZONE_LABELS.into_iter().all(|[old, new]| allows(old, new) && allows(new, new))
}
