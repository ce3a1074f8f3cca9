//! Persistent volumes. The binder stands in for kube-controller-manager's, and the provisioner is an external one to
//! both.

mod binder;
mod provisioner;

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    go_text::quote,
    meta::{GvrRef, Meta},
    object,
};
pub(crate) use binder::run as bind;
use controllers::framework::ControllerContext;
pub(crate) use provisioner::run as provision;
use registry::{Lister, printer::items};

use crate::controller::part;

pub(crate) const CLAIMS: GvrRef<'static> = GvrRef::new("", "v1", "persistentvolumeclaims");
const VOLUMES: GvrRef<'static> = GvrRef::new("", "v1", "persistentvolumes");
const CLASSES: GvrRef<'static> = GvrRef::new("storage.k8s.io", "v1", "storageclasses");

/// The annotation with which a scheduler tells a claim its first consumer's node.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The annotation with which a binder asks a provisioner for a claim's volume.
const ASKED_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
/// The provisioner of the classes whose volumes are simulated.
const PROVISIONER: &str = "simulation.test/volumes";

/// Returns the name of each volume of a pod that is a claim, and the claim's.
pub(crate) fn claims_of(pod_spec: &Value) -> impl Iterator<Item = (&str, &str)> {
    let volumes = items(pod_spec, &["volumes"]).iter();
    volumes.filter_map(|volume| volume.str_at(&["name"]).zip(volume.str_at(&["persistentVolumeClaim", "claimName"])))
}

/// The cached claims and their classes.
pub(crate) struct Claims {
    pub(crate) claims: Arc<Lister>,
    pub(crate) classes: Arc<Lister>,
}

impl Claims {
    pub(crate) fn new(shared: &ControllerContext) -> Self {
        let lister = |of: GvrRef<'static>| shared.lister(of.group, of.resource).clone();
        Claims { claims: lister(CLAIMS), classes: lister(CLASSES) }
    }

    /// Returns those of a pod's claims that wait for it to get a node. Fails with kube-scheduler's reason if the pod
    /// must wait for one instead.
    pub(crate) fn delayed(&self, namespace: &str, names: &[Str]) -> Result<Vec<Str>, String> {
        let mut delayed = Vec::new();
        for name in names {
            let claim = peek(&self.claims, namespace, name);
            let claim = claim.ok_or_else(|| format!("persistentvolumeclaim {} not found", quote(name)))?;
            if Meta::of(&claim).is_terminating() {
                return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
            }
            if claim.str_at(&["status", "phase"]) == Some("Bound") {
                continue;
            }
            if !self.class_of(&claim).is_some_and(|class| waits_for_consumer(&class)) {
                return Err("pod has unbound immediate PersistentVolumeClaims".to_owned());
            }
            delayed.push(name.clone());
        }
        Ok(delayed)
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

/// Returns an object as the cache has it now. The caller follows the cache, and so learns of what it lacks.
fn peek(lister: &Lister, namespace: &str, name: &str) -> Option<Value> {
    let snapshot = lister.cache().synced().ok()?;
    Some(part(snapshot.get(&lister.key(namespace, name))?.object()?, &[]))
}

/// Returns the class of a claim or a volume, or empty.
fn class_name(object: &Value) -> &str {
    let legacy = Meta::of(object).annotation("volume.beta.kubernetes.io/storage-class");
    legacy.or(object.str_at(&["spec", "storageClassName"])).unwrap_or_default()
}

fn waits_for_consumer(class: &Value) -> bool {
    class.str_at(&["volumeBindingMode"]) == Some("WaitForFirstConsumer")
}

/// Returns the `claimRef` of a volume that is bound to a claim.
fn reference(claim: &Value) -> Value {
    let meta = Meta::of(claim);
    object! {
        "apiVersion" => "v1", "kind" => "PersistentVolumeClaim", "namespace" => meta.namespace(), "name" => meta.name(),
        "uid" => meta.uid(), "resourceVersion" => meta.resource_version(),
    }
}
