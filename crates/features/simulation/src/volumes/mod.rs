//! Persistent volumes. The binder stands in for kube-controller-manager's, and the provisioner is an external one to
//! both.

mod binder;
mod ephemeral;
mod provisioner;

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    fields::items,
    go_text::quote,
    meta::{GvrRef, LabelSelector, Meta, Quantity},
    object,
};
pub(crate) use binder::run as bind;
use controllers::framework::ControllerContext;
pub(crate) use ephemeral::run as make_ephemeral_claims;
pub(crate) use provisioner::run as provision;
use registry::Lister;

use crate::controller::{part, peek};

pub(crate) const CLAIMS: GvrRef<'static> = GvrRef::new("", "v1", "persistentvolumeclaims");
pub(crate) const VOLUMES: GvrRef<'static> = GvrRef::new("", "v1", "persistentvolumes");
pub(crate) const CLASSES: GvrRef<'static> = GvrRef::new("storage.k8s.io", "v1", "storageclasses");

/// The annotation with which a scheduler tells a claim its first consumer's node.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The annotation with which a binder asks a provisioner for a claim's volume.
const ASKED_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
pub(crate) const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
pub(crate) const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
pub(crate) const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
/// The provisioner of the classes whose volumes are simulated.
pub(crate) const PROVISIONER: &str = "simulation.test/volumes";

const MODE: &[&str] = &["spec", "volumeMode"];
const ATTRIBUTES: &[&str] = &["spec", "volumeAttributesClassName"];
/// Where a volume has its size.
pub(crate) const CAPACITY: &[&str] = &["spec", "capacity", "storage"];
/// Where a claim asks for one.
pub(crate) const REQUEST: &[&str] = &["spec", "resources", "requests", "storage"];

/// Returns each volume of a pod that has a claim, with the claim's name.
pub(crate) fn claims_of(pod: &Value) -> Vec<(&Value, Str)> {
    let claim = |volume: &Value| match volume.get("ephemeral") {
        Some(_) => Some(format!("{}-{}", Meta::of(pod).name(), volume.str_at(&["name"])?).into()),
        None => volume.str_at(&["persistentVolumeClaim", "claimName"]).map(Str::from),
    };
    items(pod, &["spec", "volumes"]).iter().filter_map(|volume| Some((volume, claim(volume)?))).collect()
}

/// Returns upstream's message if a claim only happens to have the name of a pod's ephemeral volume.
pub(crate) fn not_owner(claim: &Value, pod: &str, uid: &str) -> Option<String> {
    let meta = Meta::of(claim);
    let (namespace, name) = (meta.namespace(), meta.name());
    let is_foreign = meta.controller().is_none_or(|owner| owner.uid() != uid);
    is_foreign.then(|| format!("PVC {namespace}/{name} was not created for pod {namespace}/{pod} (pod is not owner)"))
}

/// The cached claims and their classes.
struct Claims {
    claims: Arc<Lister>,
    classes: Arc<Lister>,
}

impl Claims {
    fn new(shared: &ControllerContext) -> Self {
        let lister = |of: GvrRef<'static>| shared.lister(of.group, of.resource).clone();
        Claims { claims: lister(CLAIMS), classes: lister(CLASSES) }
    }

    fn class_of(&self, claim: &Value) -> Option<Value> {
        peek(&self.classes, "", class_name(claim))
    }

    /// Returns the name of the newest default class.
    fn default_class(&self) -> Option<Str> {
        let classes = self.classes.cache().synced().ok()?;
        let defaults = self.classes.objects(&classes, "").flatten();
        let defaults = defaults.filter(|class| Meta::of(&part(class, &[])).annotation(IS_DEFAULT) == Some("true"));
        defaults.max_by_key(|class| class.create_revision()).map(|class| class.name().into())
    }
}

/// Returns a class's `allowedTopologies` as a node selector.
pub(crate) fn allowed_nodes(class: &Value) -> Option<Value> {
    let term = |topology: &Value| {
        let mut expressions = items(topology, &["matchLabelExpressions"]).to_vec();
        expressions.iter_mut().for_each(|expression| expression.set(&["operator"], "In"));
        object! { "matchExpressions" => expressions }
    };
    Some(
        object! { "nodeSelectorTerms" => class.get("allowedTopologies")?.as_array()?.iter().map(term).collect::<Value>() },
    )
}

/// Returns the class of a claim or a volume, or empty.
pub(crate) fn class_name(object: &Value) -> &str {
    let legacy = Meta::of(object).annotation("volume.beta.kubernetes.io/storage-class");
    legacy.or(object.str_at(&["spec", "storageClassName"])).unwrap_or_default()
}

pub(crate) fn waits_for_consumer(class: &Value) -> bool {
    class.str_at(&["volumeBindingMode"]) == Some("WaitForFirstConsumer")
}

/// Returns the `claimRef` of a volume that is bound to a claim.
pub(crate) fn reference(claim: &Value) -> Value {
    let meta = Meta::of(claim);
    object! {
        "apiVersion" => "v1", "kind" => "PersistentVolumeClaim", "namespace" => meta.namespace(), "name" => meta.name(),
        "uid" => meta.uid(), "resourceVersion" => meta.resource_version(),
    }
}

/// Returns whether a volume is free, or is reserved for or bound to this claim.
pub(crate) fn is_open_to(volume: &Value, claim: &Value) -> bool {
    let meta = Meta::of(claim);
    volume.at(&["spec", "claimRef"]).is_none_or(|to| {
        (to.str_at(&["namespace"]), to.str_at(&["name"])) == (Some(meta.namespace()), Some(meta.name()))
            && to.str_at(&["uid"]).is_none_or(|uid| uid == meta.uid())
    })
}

pub(crate) fn satisfies(volume: &Value, claim: &Value) -> bool {
    mismatch(volume, claim).is_none()
}

/// Returns upstream's message if a volume is not what a claim asks for. A reserved one may have any storage class.
fn mismatch(volume: &Value, claim: &Value) -> Option<String> {
    if Meta::of(volume).is_terminating() {
        return Some(format!("the volume is marked for deletion {}", quote(Meta::of(volume).name())));
    }
    let is_same = |path| volume.str_at(path).unwrap_or_default() == claim.str_at(path).unwrap_or_default();
    let (modes, is_reserved) = (["spec", "accessModes"], volume.at(&["spec", "claimRef"]).is_some());
    let rules = [
        (size(volume, CAPACITY) >= size(claim, REQUEST), "requested PV is too small"),
        (is_reserved || class_name(volume) == class_name(claim), "storageClassName does not match"),
        (is_same(ATTRIBUTES), "volumeAttributesClassName does not match"),
        (is_same(MODE), "incompatible volumeMode"),
        (items(claim, &modes).iter().all(|mode| items(volume, &modes).contains(mode)), "incompatible accessMode"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, why)| why.to_owned())
}

pub(crate) fn selects(claim: &Value, volume: &Value) -> bool {
    let selector = claim.at(&["spec", "selector"]).map(LabelSelector::from_value);
    selector.is_none_or(|selector| selector.is_ok_and(|selector| selector.matches_object(volume)))
}

pub(crate) fn size(object: &Value, path: &[&str]) -> Option<Quantity> {
    Quantity::from_value(object.at(path)?).ok()
}
