//! Whether a node can mount a claim's volume, and which pods hold the volumes that cannot be shared.

use std::collections::{BTreeMap, HashMap};

use apimachinery::{
    Str, Value,
    fields::items,
    go_text::quote,
    meta::{Meta, status::Status},
};
use controllers::framework::{ControllerContext, objects::Key};
use kube_core::node_selector::NodeSelector;

use super::spec::{PodSpec, Refusal, name};
use crate::{
    controller::{cached, named},
    volumes::{CLAIMS, CLASSES, PROVISIONED_BY, PROVISIONER, VOLUMES, claims_of, not_owner},
};

/// The sources that the API accepts, and for which a kubelet no longer has a plugin.
const REMOVED: [&str; 8] =
    ["cephfs", "flocker", "glusterfs", "photonPersistentDisk", "quobyte", "rbd", "scaleIO", "storageos"];
/// The sources beside CSI that are attached to a node.
const ATTACHED: [&str; 7] =
    ["awsElasticBlockStore", "azureDisk", "cinder", "fc", "gcePersistentDisk", "iscsi", "vsphereVolume"];
/// The number of pods that an event names.
const NAMED_HOLDERS: usize = 10;

/// A claim that a pod can mount, unless other pods are in the way.
pub(super) struct Mount {
    claim: Key,
    volume: Str,
    is_for_one_node: bool,
    is_for_one_pod: bool,
}

pub(super) fn setup_failed(volume: &str, why: &str) -> Refusal {
    ("FailedMount", format!("MountVolume.SetUp failed for volume {} : {why}", quote(volume)))
}

fn unprocessed(volume: &Value, why: &str) -> Refusal {
    let name = name(volume);
    let lists = format!("unmounted volumes=[{name}], unattached volumes=[], failed to process volumes=[{name}]");
    ("FailedMount", format!("Unable to attach or mount volumes: {lists}: {why}"))
}

/// Refuses a pod's volume if no plugin reads its source, which is the volume itself or a PersistentVolume's spec.
pub(super) fn missing_plugin(volume: &Value, source: &Value, source_name: &str) -> Option<Refusal> {
    REMOVED.into_iter().any(|kind| source.get(kind).is_some()).then(|| {
        let name = quote(source_name);
        unprocessed(
            volume,
            &format!("failed to get Plugin from volumeSpec for volume {name} err=no volume plugin matched"),
        )
    })
}

/// Returns the volumes that are in use and have claims, with their keys.
pub(super) fn used_claims<'a>(spec: &PodSpec<'a>) -> Vec<(&'a Value, Key)> {
    let used = claims_of(spec.pod).into_iter().filter(|(volume, _)| spec.uses(volume));
    used.map(|(volume, name)| (volume, Key { namespace: Meta::of(spec.pod).namespace().into(), name })).collect()
}

/// Checks the claim of one of a pod's volumes.
pub(super) async fn check(
    shared: &ControllerContext,
    spec: &PodSpec<'_>,
    volume: &Value,
    key: &Key,
) -> Result<Result<Mount, Refusal>, Status> {
    let unusable = |why: &str| {
        Ok(Err(unprocessed(volume, &format!("error processing PVC {}/{}: {why}", key.namespace, key.name))))
    };
    let Some(claim) = cached(shared.lister("", CLAIMS.resource), key).await? else {
        let name = quote(&key.name);
        return unusable(&format!("failed to fetch PVC from API server: persistentvolumeclaims {name} not found"));
    };
    if Meta::of(&claim).is_terminating() {
        return unusable("PVC is being deleted");
    }
    let (Some("Bound"), Some(bound)) = (claim.str_at(&["status", "phase"]), claim.str_at(&["spec", "volumeName"]))
    else {
        return unusable("PVC is not bound");
    };
    let pod = Meta::of(spec.pod);
    if volume.get("ephemeral").is_some()
        && let Some(why) = not_owner(&claim, pod.name(), pod.uid())
    {
        return Ok(Err(unprocessed(volume, &why)));
    }
    let Some(persistent) = cached(shared.lister("", VOLUMES.resource), &named(bound)).await? else {
        let name = quote(bound);
        return unusable(&format!("failed to fetch PV {bound} from API server: persistentvolumes {name} not found"));
    };
    let source = persistent.get("spec").unwrap_or(&Value::Null);
    if let Some(refusal) = wrong_mode(spec, volume, source).or_else(|| missing_plugin(volume, source, bound)) {
        return Ok(Err(refusal));
    }
    let node = shared.lister("", "nodes").find("", spec.pod.str_at(&["spec", "nodeName"]).unwrap_or_default()).await?;
    let nodes = NodeSelector::required(source.at(&["nodeAffinity", "required"]));
    if node.is_some_and(|node| !nodes.matches(node.name(), node.labels())) {
        let name = quote(bound);
        let why = format!("MountVolume.NodeAffinity check failed for volume {name} : no matching NodeSelectorTerms");
        return Ok(Err(("FailedMount", why)));
    }
    let allows = |mode: &str| items(source, &["accessModes"]).contains(&mode.into());
    let is_for_one_node =
        !allows("ReadWriteMany") && !allows("ReadOnlyMany") && is_attached(shared, &persistent).await?;
    Ok(Ok(Mount {
        claim: key.clone(),
        volume: bound.into(),
        is_for_one_node,
        is_for_one_pod: allows("ReadWriteOncePod"),
    }))
}

fn wrong_mode(spec: &PodSpec<'_>, volume: &Value, source: &Value) -> Option<Refusal> {
    let (name, mode) = (name(volume), source.str_at(&["volumeMode"])?);
    let (names, list) = if mode == "Block" { (&spec.mounts, "volumeMounts") } else { (&spec.devices, "volumeDevices") };
    let why = || format!("volume {name} has volumeMode {mode}, but is specified in {list}");
    names.contains(name).then(|| unprocessed(volume, &why()))
}

/// Only attaching enforces ReadWriteOnce. The simulated provisioner's volumes reach every node, as network disks do.
async fn is_attached(shared: &ControllerContext, volume: &Value) -> Result<bool, Status> {
    let Some(driver) = volume.str_at(&["spec", "csi", "driver"]) else {
        let is_simulated = Meta::of(volume).annotation(PROVISIONED_BY) == Some(PROVISIONER);
        return Ok(is_simulated || ATTACHED.into_iter().any(|kind| volume.at(&["spec", kind]).is_some()));
    };
    let driver = cached(shared.lister(CLASSES.group, "csidrivers"), &named(driver)).await?;
    Ok(driver.is_none_or(|driver| driver.at(&["spec", "attachRequired"]) != Some(&Value::from(false))))
}

/// The pods that have mounted each claim. At a start, they are those with an address.
#[derive(Default)]
pub(super) struct Holders {
    /// The names of a claim's pods, with their nodes.
    by_claim: HashMap<Key, BTreeMap<Str, Str>>,
    by_pod: HashMap<Key, Vec<Key>>,
}

impl Holders {
    /// Gives a pod all of its claims, or none and the reasons, so that two pods never wait for each other.
    pub(super) fn acquire(&mut self, spec: &PodSpec<'_>, mounts: &[Mount]) -> Vec<Refusal> {
        let refusals: Vec<Refusal> = mounts.iter().filter_map(|mount| self.conflict(spec.pod, mount)).collect();
        if refusals.is_empty() {
            self.hold(spec);
        }
        refusals
    }

    pub(super) fn hold(&mut self, spec: &PodSpec<'_>) {
        let (meta, node) = (Meta::of(spec.pod), spec.pod.str_at(&["spec", "nodeName"]).unwrap_or_default());
        for (_, claim) in used_claims(spec) {
            if self.by_claim.entry(claim.clone()).or_default().insert(meta.name().into(), node.into()).is_none() {
                let pod = Key { namespace: meta.namespace().into(), name: meta.name().into() };
                self.by_pod.entry(pod).or_default().push(claim);
            }
        }
    }

    /// Forgets a pod, and returns the claims that no pod holds any more.
    pub(super) fn release(&mut self, pod: &Key) -> Vec<Key> {
        let mut freed = Vec::new();
        for claim in self.by_pod.remove(pod).unwrap_or_default() {
            let Some(pods) = self.by_claim.get_mut(&claim) else { continue };
            pods.remove(&pod.name);
            if pods.is_empty() {
                self.by_claim.remove(&claim);
                freed.push(claim);
            }
        }
        freed
    }

    fn conflict(&self, pod: &Value, mount: &Mount) -> Option<Refusal> {
        let holders = self.by_claim.get(&mount.claim).filter(|pods| !pods.contains_key(Meta::of(pod).name()))?;
        let is_here = || holders.values().any(|node| Some(node.as_str()) == pod.str_at(&["spec", "nodeName"]));
        if mount.is_for_one_node && !is_here() {
            let pods = Vec::from_iter(holders.keys().take(NAMED_HOLDERS).map(Str::as_str)).join(", ");
            let why = format!(
                "Multi-Attach error for volume {} Volume is already used by pod(s) {pods}",
                quote(&mount.volume)
            );
            return Some(("FailedAttachVolume", why));
        }
        let why = "volume uses the ReadWriteOncePod access mode and is already in use by another pod";
        (mount.is_for_one_pod && is_here()).then(|| setup_failed(&mount.volume, why))
    }
}
