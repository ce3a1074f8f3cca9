//! All that scheduling reads of a pod. Replicas share one shape, so what fails for one is not tried for the next.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use apimachinery::{
    Str, Value,
    codec::json,
    fields::{flag, int, items, shared_text},
    meta::{LabelSelector, Meta, Quantity},
    object,
};
use kube_core::{
    node_selector::NodeSelector,
    simulated::{amounts_in, pod_requests},
};
use storage::cache::Labels;

use crate::{placement::tolerates, volumes::claims_of};

/// The members of a spec whose rules are not enforced.
const UNENFORCED: [&str; 2] = ["resourceClaims", "schedulingGroup"];
/// The members that are read as they are.
const RULES: [&str; 6] =
    ["affinity", "nodeSelector", "preemptionPolicy", "priority", "tolerations", "topologySpreadConstraints"];

/// Amounts by resource: thousandths of a CPU, and whole units of the others.
pub(super) type Amounts = BTreeMap<Str, i128>;

pub(super) fn amounts(quantities: impl IntoIterator<Item = (Str, Quantity)>) -> Amounts {
    let mut amounts = Amounts::new();
    for (name, quantity) in quantities {
        let amount = if name == "cpu" { quantity.milli_value() } else { quantity.value() };
        *amounts.entry(name).or_default() += i128::from(amount);
    }
    amounts
}

pub(crate) struct Shape {
    /// A hash of all the rest.
    pub(super) id: u64,
    pub(super) namespace: Str,
    pub(super) labels: Labels,
    /// The UID of its controller, or empty.
    pub(super) owner: Str,
    pub(super) is_terminating: bool,
    pub(super) priority: i64,
    pub(super) may_preempt: bool,
    /// Its requests and overhead, and one of `pods`.
    pub(super) requests: Amounts,
    pub(super) ports: Vec<HostPort>,
    pub(super) disks: Vec<Disk>,
    /// Its claims' names. That of an ephemeral volume comes with the name and UID of the pod that must own it.
    pub(super) claims: Vec<(Str, Option<(Str, Str)>)>,
    pub(super) selector: NodeSelector,
    pub(super) tolerations: Vec<Value>,
    pub(super) tolerates_cordon: bool,
    pub(super) affinity: Vec<AffinityTerm>,
    pub(super) anti_affinity: Vec<AffinityTerm>,
    pub(super) spread: Vec<SpreadConstraint>,
    /// Those of [`UNENFORCED`] that it has.
    pub(super) unenforced: Vec<&'static str>,
}

impl Shape {
    pub(crate) fn of(pod: &Value, labels: &Labels) -> Self {
        let (meta, spec) = (Meta::of(pod), pod.get("spec").unwrap_or(&Value::Null));
        let mut requests = amounts(pod_requests(spec).into_iter().chain(amounts_in(spec.get("overhead"))));
        requests.retain(|_, amount| *amount > 0);
        requests.insert(Str::new_static("pods"), 1);
        let tolerations = items(spec, &["tolerations"]).to_vec();
        let cordon = object! { "key" => "node.kubernetes.io/unschedulable", "effect" => "NoSchedule" };
        let terms = |kind| {
            let terms = items(spec, &["affinity", kind, "requiredDuringSchedulingIgnoredDuringExecution"]);
            terms.iter().map(|term| AffinityTerm::of(term, meta.namespace())).collect()
        };
        let sidecars =
            items(spec, &["initContainers"]).iter().filter(|c| c.str_at(&["restartPolicy"]) == Some("Always"));
        let ports = sidecars.chain(items(spec, &["containers"])).flat_map(|container| items(container, &["ports"]));
        let owner_of = |volume: &Value| volume.get("ephemeral").map(|_| (meta.name().into(), meta.uid().into()));
        let spread = items(spec, &["topologySpreadConstraints"]).iter();
        let shape = Shape {
            id: 0,
            namespace: meta.namespace().into(),
            labels: labels.clone(),
            owner: meta.controller().map(|owner| owner.uid().into()).unwrap_or_default(),
            is_terminating: meta.is_terminating(),
            priority: int(spec, &["priority"]),
            may_preempt: spec.str_at(&["preemptionPolicy"]) != Some("Never"),
            requests,
            ports: ports.filter_map(HostPort::of).collect(),
            disks: items(spec, &["volumes"]).iter().flat_map(Disk::of).collect(),
            claims: claims_of(pod).into_iter().map(|(volume, claim)| (claim, owner_of(volume))).collect(),
            selector: NodeSelector::of(spec),
            tolerates_cordon: tolerates(&tolerations, &cordon),
            tolerations,
            affinity: terms("podAffinity"),
            anti_affinity: terms("podAntiAffinity"),
            spread: spread.filter_map(|constraint| SpreadConstraint::of(constraint, labels)).collect(),
            unenforced: UNENFORCED.into_iter().filter(|member| spec.get(member).is_some()).collect(),
        };
        let mut hasher = DefaultHasher::new();
        let Shape { namespace, owner, is_terminating, requests, ports, disks, claims, unenforced, .. } = &shape;
        (namespace, owner, is_terminating, requests, ports, disks, claims, unenforced).hash(&mut hasher);
        RULES.map(|member| spec.get(member).map(json::encode)).hash(&mut hasher);
        labels.iter().for_each(|label| label.hash(&mut hasher));
        Shape { id: hasher.finish(), ..shape }
    }

    pub(super) fn is_selected_by(&self, selector: &LabelSelector) -> bool {
        selector.matches_with(|key| self.labels.get(key))
    }

    /// Returns whether the arrival of another pod can let this one fit.
    pub(super) fn gains_from_others(&self) -> bool {
        !self.affinity.is_empty() || !self.spread.is_empty()
    }
}

/// Parses a selector. One that is absent or invalid matches nothing.
pub(super) fn selector_at(object: &Value, path: &[&str]) -> LabelSelector {
    object.at(path).and_then(|selector| LabelSelector::from_value(selector).ok()).unwrap_or_else(LabelSelector::nothing)
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct HostPort {
    number: i64,
    protocol: Str,
    /// `None` stands for all addresses.
    address: Option<Str>,
}

impl HostPort {
    fn of(port: &Value) -> Option<Self> {
        let address = port.str_at(&["hostIP"]).filter(|address| *address != "0.0.0.0").map(Str::from);
        Some(HostPort { number: port.get("hostPort")?.as_i64()?, protocol: shared_text(port, &["protocol"]), address })
    }

    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        (self.number, &self.protocol) == (other.number, &other.protocol)
            && self.address.as_ref().zip(other.address.as_ref()).is_none_or(|(own, other)| own == other)
    }
}

/// A disk that a pod names directly, and that a node can mount for one writer only.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    id: (&'static str, [Str; 3]),
    is_shareable: bool,
}

impl Disk {
    fn of(volume: &Value) -> Vec<Self> {
        const EBS: &str = "awsElasticBlockStore";
        let kinds = [("gcePersistentDisk", "pdName"), (EBS, "volumeID"), ("iscsi", "iqn"), ("rbd", "image")];
        let found = kinds.into_iter().find_map(|(kind, name)| Some((kind, name, volume.get(kind)?)));
        let Some((kind, name, source)) = found else { return Vec::new() };
        let disk = |monitor: &str| Disk {
            id: (kind, [shared_text(source, &[name]), shared_text(source, &["pool"]), monitor.into()]),
            is_shareable: kind != EBS && flag(source, &["readOnly"]),
        };
        match items(source, &["monitors"]) {
            [] => vec![disk("")],
            monitors => monitors.iter().filter_map(Value::as_str).map(disk).collect(),
        }
    }

    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        self.id == other.id && !(self.is_shareable && other.is_shareable)
    }
}

/// A required term of pod affinity or anti-affinity. The server has merged `matchLabelKeys` into its selector.
pub(super) struct AffinityTerm {
    pub(super) key: Str,
    pub(super) selector: LabelSelector,
    pub(super) namespaces: Vec<Str>,
    pub(super) namespace_selector: LabelSelector,
}

impl AffinityTerm {
    fn of(term: &Value, own_namespace: &str) -> Self {
        let mut namespaces: Vec<Str> =
            items(term, &["namespaces"]).iter().filter_map(Value::as_shared_str).cloned().collect();
        if namespaces.is_empty() && term.get("namespaceSelector").is_none() {
            namespaces.push(own_namespace.into());
        }
        AffinityTerm {
            key: shared_text(term, &["topologyKey"]),
            selector: selector_at(term, &["labelSelector"]),
            namespaces,
            namespace_selector: selector_at(term, &["namespaceSelector"]),
        }
    }
}

/// A topology spread constraint with `DoNotSchedule`.
pub(super) struct SpreadConstraint {
    pub(super) key: Str,
    pub(super) selector: LabelSelector,
    pub(super) max_skew: i64,
    pub(super) min_domains: usize,
    pub(super) honors_affinity: bool,
    pub(super) honors_taints: bool,
}

impl SpreadConstraint {
    fn of(constraint: &Value, labels: &Labels) -> Option<Self> {
        let mut merged = constraint.clone();
        // Before 1.34, the server left this to the scheduler.
        for key in items(constraint, &["matchLabelKeys"]).iter().filter_map(Value::as_str) {
            if let Some(value) = labels.get(key) {
                merged.set(&["labelSelector", "matchLabels", key], value);
            }
        }
        (shared_text(constraint, &["whenUnsatisfiable"]) == "DoNotSchedule").then(|| SpreadConstraint {
            key: shared_text(constraint, &["topologyKey"]),
            selector: selector_at(&merged, &["labelSelector"]),
            max_skew: int(constraint, &["maxSkew"]),
            min_domains: usize::try_from(int(constraint, &["minDomains"])).unwrap_or(0),
            honors_affinity: shared_text(constraint, &["nodeAffinityPolicy"]) != "Ignore",
            honors_taints: shared_text(constraint, &["nodeTaintsPolicy"]) == "Honor",
        })
    }
}
