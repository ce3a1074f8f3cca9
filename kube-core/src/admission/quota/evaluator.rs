//! Quota usage evaluators: kind-specific rules where they exist, object counts otherwise.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{
    Str, Value,
    meta::{Quantity, Timestamp, quantity::Format},
};
use registry::{
    admission::{Attributes, Operation},
    features::{FeatureGate, Features},
};

use super::{extended_resources::ExtendedResources, pods, scopes, scopes::Scope};
use crate::groups::core::pods::{Amounts, claimed};

/// An upper bound on the number of devices per claim.
const MAX_DEVICES: i64 = 32;
/// The suffix of quota entries for a device class.
pub(super) const DEVICES: &str = ".deviceclass.resource.k8s.io/devices";
/// The separator between class and resource in storage class quota entries.
const STORAGE_CLASS: &str = ".storageclass.storage.k8s.io/";

/// Resources that are never counted, because they are not stored or are too numerous.
const IGNORED: [(&str, &str); 8] = [
    ("", "bindings"),
    ("", "componentstatuses"),
    ("", "events"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];

/// Resources with a legacy quota name.
const ALIASES: [&str; 4] = ["configmaps", "replicationcontrollers", "resourcequotas", "secrets"];

/// The quota usage calculator for a resource.
#[derive(Clone, Debug)]
pub(super) enum Evaluator {
    Pods {
        /// Whether node-allocated resources also count, since pods can be resized (gate InPlacePodVerticalScaling).
        resizes: bool,
    },
    Services,
    /// Persistent volume claims.
    Claims {
        /// Whether allocated storage also counts while a claim shrinks back (gate RecoverVolumeExpansionFailure).
        recovers: bool,
        /// Whether volume attributes classes act as scopes (gate VolumeAttributesClass).
        by_class: bool,
    },
    /// Resource claims, whose devices may also count as extended resources.
    DeviceClaims(Option<Arc<ExtendedResources>>),
    /// Any other objects, counted under these names.
    Objects(Vec<Str>),
}

impl Evaluator {
    /// Returns the evaluator for a write, or `None` if it is not counted.
    pub(super) fn of(a: &Attributes<'_>, object: &Value, features: &Features) -> Option<Evaluator> {
        let (group, plural) = (a.row.group.as_str(), a.row.plural.as_str());
        if IGNORED.contains(&(group, plural)) {
            return None;
        }
        let creates = a.operation == Operation::Create;
        let whole = a.subresource.is_empty();
        match (group, plural) {
            ("", "pods") => {
                // A deadline is the only scope that an update of the pod itself can change.
                let moves = || a.old.is_some_and(|old| scopes::ends_by_itself(old) != scopes::ends_by_itself(object));
                let counts = match a.subresource {
                    "" => creates || moves(),
                    "resize" => !creates,
                    "status" => a.old.is_some_and(|old| claimed::extra::grants_resources(object, old)),
                    _ => false,
                };
                counts.then(|| Evaluator::pods(features))
            }
            ("", "services") => whole.then_some(Evaluator::Services),
            ("", "persistentvolumeclaims") => {
                (whole || (!creates && a.subresource == "status")).then(|| Evaluator::claims(features))
            }
            ("resource.k8s.io", "resourceclaims") if counts_devices(features) => {
                whole.then_some(Evaluator::DeviceClaims(None))
            }
            _ if creates && whole => Some(Evaluator::objects(group, plural)),
            _ => None,
        }
    }

    /// Returns the evaluator for a resource's existing objects.
    pub(super) fn of_resource(group: &str, plural: &str, features: &Features) -> Option<Evaluator> {
        match (group, plural) {
            known if IGNORED.contains(&known) => None,
            ("", "pods") => Some(Evaluator::pods(features)),
            ("", "services") => Some(Evaluator::Services),
            ("", "persistentvolumeclaims") => Some(Evaluator::claims(features)),
            ("resource.k8s.io", "resourceclaims") if counts_devices(features) => Some(Evaluator::DeviceClaims(None)),
            _ => Some(Evaluator::objects(group, plural)),
        }
    }

    pub(super) fn pods(features: &Features) -> Evaluator {
        Evaluator::Pods { resizes: features.enabled(FeatureGate::InPlacePodVerticalScaling) }
    }

    fn claims(features: &Features) -> Evaluator {
        Evaluator::Claims {
            recovers: features.enabled(FeatureGate::RecoverVolumeExpansionFailure),
            by_class: features.enabled(FeatureGate::VolumeAttributesClass),
        }
    }

    fn objects(group: &str, plural: &str) -> Evaluator {
        let mut names = vec![count_of(group, plural)];
        if group.is_empty() && ALIASES.contains(&plural) {
            names.push(plural.into());
        }
        Evaluator::Objects(names)
    }

    /// Returns whether this evaluator counts a quota entry.
    pub(super) fn counts(&self, name: &str) -> bool {
        match self {
            Evaluator::Pods { .. } => pods::counts(name),
            Evaluator::Services => {
                matches!(name, "count/services" | "services" | "services.nodeports" | "services.loadbalancers")
            }
            Evaluator::Claims { .. } => {
                matches!(name, "count/persistentvolumeclaims" | "persistentvolumeclaims" | "requests.storage")
                    || ["persistentvolumeclaims", "requests.storage"]
                        .iter()
                        .any(|resource| name.strip_suffix(resource).is_some_and(|class| class.ends_with(STORAGE_CLASS)))
            }
            Evaluator::DeviceClaims(extended) => {
                name == "count/resourceclaims.resource.k8s.io"
                    || name.ends_with(DEVICES)
                    || extended.as_ref().is_some_and(|extended| extended.counts(name))
            }
            Evaluator::Objects(names) => names.iter().any(|own| own == name),
        }
    }

    /// Returns whether an object is in a quota's scope.
    pub(super) fn in_scope(&self, scope: &Scope, object: &Value) -> bool {
        match self {
            Evaluator::Pods { .. } => scope.holds_pod(object),
            Evaluator::Claims { by_class, .. } => *by_class && scope.holds_claim(object),
            Evaluator::Services | Evaluator::DeviceClaims(_) | Evaluator::Objects(_) => false,
        }
    }

    /// Rejects an object that does not specify a resource that a quota limits.
    pub(super) fn check_named(&self, bounded: &BTreeSet<&Str>, object: &Value) -> Result<(), String> {
        match self {
            Evaluator::Pods { .. } => pods::check_named(bounded, object),
            _ => Ok(()),
        }
    }

    /// Returns an object's usage.
    pub(super) fn usage(&self, object: &Value) -> Amounts {
        match self {
            Evaluator::Pods { resizes } => {
                let mut usage = Amounts::new();
                if scopes::is_alive(object, Timestamp::now().seconds()) {
                    usage = pods::usage(object, *resizes);
                }
                usage.insert(Str::new_static("count/pods"), one());
                usage
            }
            Evaluator::Services => service(object),
            Evaluator::Claims { recovers, .. } => claim(object, *recovers),
            Evaluator::DeviceClaims(extended) => {
                let mut usage = device_claim(object);
                if let Some(extended) = extended {
                    let more = extended.usage(object, &usage);
                    usage.extend(more);
                }
                usage
            }
            Evaluator::Objects(names) => names.iter().map(|name| (name.clone(), one())).collect(),
        }
    }
}

/// Returns whether resource claims are counted by their requested devices.
fn counts_devices(features: &Features) -> bool {
    features.enabled(FeatureGate::DynamicResourceAllocation)
}

fn count_of(group: &str, plural: &str) -> Str {
    if group.is_empty() { format!("count/{plural}").into() } else { format!("count/{plural}.{group}").into() }
}

fn one() -> Quantity {
    number(1)
}

fn number(value: i64) -> Quantity {
    Quantity::new(value, Format::DecimalSI)
}

/// Returns a service's usage: the object, its load balancer, and its current or future node ports.
fn service(service: &Value) -> Amounts {
    let ports = service.at(&["spec", "ports"]).and_then(Value::as_array).unwrap_or_default();
    let kind = service.str_at(&["spec", "type"]).unwrap_or_default();
    let chosen = |port: &&Value| port.get("nodePort").and_then(Value::as_i64).is_some_and(|port| port != 0);
    let gives_none = service.at(&["spec", "allocateLoadBalancerNodePorts"]).and_then(Value::as_bool) == Some(false);
    let node_ports = match kind {
        "LoadBalancer" if gives_none => ports.iter().filter(chosen).count(),
        "NodePort" | "LoadBalancer" => ports.len(),
        _ => 0,
    };
    Amounts::from([
        (Str::new_static("count/services"), one()),
        (Str::new_static("services"), one()),
        (Str::new_static("services.loadbalancers"), number(i64::from(kind == "LoadBalancer"))),
        (Str::new_static("services.nodeports"), number(i64::try_from(node_ports).unwrap_or(i64::MAX))),
    ])
}

/// Returns a volume claim's total and per-class usage. With `recovers`, allocated storage counts while the claim
/// shrinks back.
fn claim(claim: &Value, recovers: bool) -> Amounts {
    let annotated = claim.str_at(&["metadata", "annotations", "volume.beta.kubernetes.io/storage-class"]);
    let class = annotated.or_else(|| claim.str_at(&["spec", "storageClassName"])).unwrap_or_default();
    let mut usage = Amounts::from([
        (Str::new_static("count/persistentvolumeclaims"), one()),
        (Str::new_static("persistentvolumeclaims"), one()),
    ]);
    if !class.is_empty() {
        usage.insert(format!("{class}{STORAGE_CLASS}persistentvolumeclaims").into(), one());
    }
    let amount = |place: &[&str]| claim.at(place).and_then(|amount| Quantity::from_value(amount).ok());
    if let Some(mut storage) = amount(&["spec", "resources", "requests", "storage"]) {
        // The allocation may exceed the request.
        let given = || amount(&["status", "allocatedResources", "storage"]);
        if let Some(given) = recovers.then(given).flatten().filter(|given| *given > storage) {
            storage = given;
        }
        let mut whole = storage.clone();
        if !whole.round_up(0) {
            storage = whole;
        }
        if !class.is_empty() {
            usage.insert(format!("{class}{STORAGE_CLASS}requests.storage").into(), storage.clone());
        }
        usage.insert(Str::new_static("requests.storage"), storage);
    }
    usage
}

/// Returns a resource claim's usage: the most devices it can get per class.
fn device_claim(claim: &Value) -> Amounts {
    let mut usage = Amounts::from([(Str::new_static("count/resourceclaims.resource.k8s.io"), one())]);
    let mut charge = |class: &str, devices: Quantity| {
        let sum = usage.entry(format!("{class}{DEVICES}").into()).or_insert_with(|| number(0));
        sum.add(&devices);
    };
    for request in claim.at(&["spec", "devices", "requests"]).and_then(Value::as_array).unwrap_or_default() {
        let alternatives = request.get("firstAvailable").and_then(Value::as_array).unwrap_or_default();
        if alternatives.is_empty() {
            // Older versions have the members of `exactly` in the request itself.
            let exactly = request.get("exactly").unwrap_or(request);
            if let Some(class) = exactly.str_at(&["deviceClassName"]) {
                charge(class, devices(exactly));
            }
            continue;
        }
        let mut most = Amounts::new();
        for alternative in alternatives {
            let class = Str::from(alternative.str_at(&["deviceClassName"]).unwrap_or_default());
            let held = most.entry(class).or_insert_with(|| number(0));
            *held = devices(alternative).max(held.clone());
        }
        for (class, devices) in most {
            charge(&class, devices);
        }
    }
    usage
}

fn devices(request: &Value) -> Quantity {
    number(match request.str_at(&["allocationMode"]) {
        Some("ExactCount") => request.get("count").and_then(Value::as_i64).unwrap_or(0),
        Some("All") => MAX_DEVICES,
        _ => 0,
    })
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(evaluator: &Evaluator, object: &str, expect: &str) {
        let usage = evaluator.usage(&json::decode(object.as_bytes()).expect("valid JSON"));
        let shown: Vec<_> = usage.iter().map(|(name, amount)| format!("{name}={amount}")).collect();
        assert_eq!(shown.join(" "), expect);
    }

    #[test]
    fn services_use_ports_and_balancers_by_their_type() {
        let check = |spec: &str, balancers: i64, ports: i64| {
            let expect =
                format!("count/services=1 services=1 services.loadbalancers={balancers} services.nodeports={ports}");
            check(&Evaluator::Services, &format!(r#"{{"spec":{spec}}}"#), &expect);
        };
        let ports = r#""ports":[{"port":80},{"port":81,"nodePort":30000}]"#;
        check(&format!("{{{ports}}}"), 0, 0);
        check(&format!(r#"{{"type":"NodePort",{ports}}}"#), 0, 2);
        check(&format!(r#"{{"type":"LoadBalancer",{ports}}}"#), 1, 2);
        check(&format!(r#"{{"type":"LoadBalancer","allocateLoadBalancerNodePorts":false,{ports}}}"#), 1, 1);
    }

    #[test]
    fn claims_use_storage_of_their_class() {
        let [claims, older] = [true, false].map(|recovers| Evaluator::Claims { recovers, by_class: true });
        check(
            &claims,
            r#"{"spec":{"storageClassName":"gold","resources":{"requests":{"storage":"1500m"}}}}"#,
            "count/persistentvolumeclaims=1 gold.storageclass.storage.k8s.io/persistentvolumeclaims=1 \
             gold.storageclass.storage.k8s.io/requests.storage=2 persistentvolumeclaims=1 requests.storage=2",
        );
        let shrinking = r#"{"spec":{"resources":{"requests":{"storage":"1Gi"}}},"status":{"allocatedResources":{"storage":"2Gi"}}}"#;
        let of = |storage: &str| {
            format!("count/persistentvolumeclaims=1 persistentvolumeclaims=1 requests.storage={storage}")
        };
        check(&claims, shrinking, &of("2Gi"));
        check(&older, shrinking, &of("1Gi"));
    }

    #[test]
    fn claims_to_devices_use_the_most_that_they_can_get() {
        check(
            &Evaluator::DeviceClaims(None),
            r#"{"spec":{"devices":{"requests":[
                {"exactly":{"deviceClassName":"gpu","allocationMode":"ExactCount","count":2}},
                {"deviceClassName":"nic","allocationMode":"All"},
                {"firstAvailable":[{"deviceClassName":"gpu","allocationMode":"ExactCount","count":1},
                    {"deviceClassName":"gpu","allocationMode":"ExactCount","count":4}]}]}}}"#,
            "count/resourceclaims.resource.k8s.io=1 gpu.deviceclass.resource.k8s.io/devices=6 \
             nic.deviceclass.resource.k8s.io/devices=32",
        );
    }

    #[test]
    fn other_objects_are_counted_by_their_resource() {
        let names = vec![count_of("apps", "deployments")];
        check(&Evaluator::Objects(names), "{}", "count/deployments.apps=1");
        let names = vec![count_of("", "secrets"), "secrets".into()];
        check(&Evaluator::Objects(names), "{}", "count/secrets=1 secrets=1");
    }
}
