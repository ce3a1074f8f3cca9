//! Binds claims to volumes, asks provisioners for the missing ones, and releases the volumes of deleted claims.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{
    Str, Value,
    go_text::quote,
    json::scan,
    meta::{Meta, MetaMut, status::Status},
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Events, Outcome, Queue, Ready,
    objects::{Key, written},
};
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::Object;

use super::{
    ASKED_PROVISIONER, BIND_COMPLETED, BOUND_BY_CONTROLLER, CAPACITY, CLAIMS, Claims, MODE, PROVISIONED_BY,
    PROVISIONER, REQUEST, SELECTED_NODE, VOLUMES, claims_of, class_name, is_open_to, mismatch, reference, satisfies,
    selects, size, waits_for_consumer,
};
use crate::{
    controller::{Sources, cached, named, part, peek, work},
    events::about,
};

/// The number of pods that an event names.
const NAMED_CONSUMERS: usize = 10;
/// The provisioners under `kubernetes.io/` that a CSI driver has taken over.
const MIGRATED: [&str; 7] =
    ["aws-ebs", "azure-disk", "azure-file", "cinder", "gce-pd", "portworx-volume", "vsphere-volume"];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Claim(Key),
    Volume(Key),
    /// A claim has asked for more.
    Growth(Key),
}

struct Binder {
    claims: Claims,
    volumes: Arc<Lister>,
    client: Client,
    events: Events,
    expansion_events: Events,
    queue: Queue<Subject>,
    /// The volumes' names, by the claim that each refers to.
    by_claim: Mutex<BTreeSet<(Option<Key>, Str)>>,
    /// The claims that name a volume, by its name.
    by_volume: Mutex<BTreeSet<(Str, Key)>>,
    /// The claims that a new volume or class may help.
    pending: Mutex<BTreeSet<Key>>,
    /// The names of the pods that no node has taken, by their claims.
    consumers: Mutex<BTreeSet<(Key, Str)>>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(Binder {
        claims: Claims::new(&shared),
        volumes: shared.lister("", VOLUMES.resource).clone(),
        client: shared.client(),
        events: shared.events("persistentvolume-controller"),
        queue: Queue::new("simulated_volume_binder", Backoff::default(), &shared.metrics),
        by_claim: Mutex::default(),
        by_volume: Mutex::default(),
        pending: Mutex::default(),
        consumers: Mutex::default(),
        expansion_events: shared.events("volume_expand"),
    });
    let sources = Sources::new()
        .follow(&this.claims.classes, |_, _, _| this.retry_pending())
        .follow(&this.volumes, |key, old, new| this.volume_changed(key, old, new))
        .follow(shared.lister("", "pods"), |key, old, new| this.pod_changed(&key, old, new))
        .follow(&this.claims.claims, |key, old, new| {
            this.index_claim(&key, old, new);
            let request = |claim: &Arc<Object>| size(&part(claim, REQUEST), &[]);
            if old
                .zip(new)
                .is_some_and(|(old, new)| old.create_revision() == new.create_revision() && request(new) > request(old))
            {
                this.queue.add(Subject::Growth(key.clone()));
            }
            match new.is_some_and(|claim| part(claim, &["status", "phase"]).as_str() != Some("Bound")) {
                true => this.pending.lock().insert(key.clone()),
                false => this.pending.lock().remove(&key),
            };
            this.volumes_of(Some(&key)).iter().for_each(|name| this.queue.add(Subject::Volume(named(name))));
            this.queue.add(Subject::Claim(key));
        });
    sources.run(work(&this, &this.queue, ready, Binder::sync)).await;
}

/// Returns the claim that a `claimRef` names.
fn referred(reference: &Value) -> Option<Key> {
    Some(Key { namespace: reference.str_at(&["namespace"])?.into(), name: reference.str_at(&["name"])?.into() })
}

impl Binder {
    fn volume_changed(&self, key: Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let [before, after] =
            [old, new].map(|state| state.map(|volume| referred(&part(volume, &["spec", "claimRef"]))));
        let mut by_claim = self.by_claim.lock();
        if let Some(claim) = &before {
            by_claim.remove(&(claim.clone(), key.name.clone()));
        }
        by_claim.extend(after.clone().map(|claim| (claim, key.name.clone())));
        drop(by_claim);
        if after == Some(None) {
            self.retry_pending();
        }
        [before, after].into_iter().flatten().flatten().for_each(|claim| self.queue.add(Subject::Claim(claim)));
        let by_volume = self.by_volume.lock();
        let naming = by_volume.range((key.name.clone(), named(""))..).take_while(|(volume, _)| *volume == key.name);
        naming.for_each(|(_, claim)| self.queue.add(Subject::Claim(claim.clone())));
        self.queue.add(Subject::Volume(key));
    }

    fn index_claim(&self, key: &Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let entry = |claim: &Arc<Object>| {
            part(claim, &["spec", "volumeName"]).as_str().map(|name| (Str::from(name), key.clone()))
        };
        let mut by_volume = self.by_volume.lock();
        if let Some(old) = old.and_then(entry) {
            by_volume.remove(&old);
        }
        by_volume.extend(new.and_then(entry));
    }

    fn pod_changed(&self, key: &Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let is_refused = |pod: &&Arc<Object>| {
            let json = pod.json();
            scan::field(&json, &["spec", "nodeName"]).is_none()
                && scan::field(&json, &["status", "conditions"]).is_some()
        };
        for (pod, waits) in [(old, false), (new, true)] {
            for (_, name) in claims_of(&pod.filter(is_refused).map(|pod| part(pod, &[])).unwrap_or_default()) {
                let entry = (Key { namespace: key.namespace.clone(), name }, key.name.clone());
                if waits {
                    self.consumers.lock().insert(entry.clone());
                    self.queue.add(Subject::Claim(entry.0));
                } else {
                    self.consumers.lock().remove(&entry);
                }
            }
        }
    }

    /// Returns the reason and message for a claim that waits for a pod to get a node.
    fn delay_of(&self, claim: &Key) -> (&'static str, String) {
        let consumers = self.consumers.lock();
        let own = consumers.range((claim.clone(), Str::default())..).take_while(|(of, _)| of == claim);
        match &own.map(|(_, pod)| pod.as_str()).take(NAMED_CONSUMERS).collect::<Vec<_>>()[..] {
            [] => ("WaitForFirstConsumer", "waiting for first consumer to be created before binding".to_owned()),
            [pod] => ("WaitForPodScheduled", format!("waiting for pod {pod} to be scheduled")),
            pods => ("WaitForPodScheduled", format!("waiting for pods {} to be scheduled", pods.join(","))),
        }
    }

    async fn announce_growth(&self, key: &Key) -> Result<(), Status> {
        let claim = self.claims.claims.get_value(&key.namespace, &key.name).await?;
        let message = "waiting for an external controller to expand this PVC";
        self.expansion_events
            .make(&about("PersistentVolumeClaim", &claim), "Normal", "ExternalExpanding", message)
            .await;
        Ok(())
    }

    fn retry_pending(&self) {
        self.pending.lock().iter().for_each(|claim| self.queue.add(Subject::Claim(claim.clone())));
    }

    /// Returns the volumes that refer to a claim, or to none.
    fn volumes_of(&self, claim: Option<&Key>) -> Vec<Str> {
        let by_claim = self.by_claim.lock();
        let found = by_claim.range((claim.cloned(), Str::default())..).take_while(|(of, _)| of.as_ref() == claim);
        found.map(|(_, name)| name.clone()).collect()
    }

    async fn sync(self: Arc<Self>, subject: Subject) -> Result<Outcome, Status> {
        written(match subject {
            Subject::Claim(key) => self.sync_claim(&key).await,
            Subject::Growth(key) => self.announce_growth(&key).await,
            Subject::Volume(key) => self.sync_volume(&key).await,
        })
    }

    async fn sync_claim(&self, key: &Key) -> Result<(), Status> {
        let Some(claim) = cached(&self.claims.claims, key).await? else { return Ok(()) };
        if Meta::of(&claim).annotation(BIND_COMPLETED).is_some() {
            return self.sync_bound_claim(key, claim).await;
        }
        let Some(name) = claim.str_at(&["spec", "volumeName"]) else { return self.find_volume(key, claim).await };
        let Some(volume) = cached(&self.volumes, &named(name)).await? else { return Ok(()) };
        if !is_open_to(&volume, &claim) {
            let message = format!("volume {} already bound to a different claim.", quote(name));
            return self.tell(&claim, "Warning", "FailedBinding", &message).await;
        }
        // A volume and a claim that name each other are bound without a check.
        if volume.at(&["spec", "claimRef"]).is_none()
            && let Some(why) = mismatch(&volume, &claim)
        {
            let message = format!("Cannot bind to requested volume {}: {why}", quote(name));
            return self.tell(&claim, "Warning", "VolumeMismatch", &message).await;
        }
        self.bind(key, claim, volume).await
    }

    async fn sync_bound_claim(&self, key: &Key, mut claim: Value) -> Result<(), Status> {
        let is_own = |volume: &Value| {
            volume.at(&["spec", "claimRef"]).is_none_or(|to| to.str_at(&["uid"]) == Some(Meta::of(&claim).uid()))
        };
        let (reason, message) = if let Some(name) = claim.str_at(&["spec", "volumeName"]) {
            let mut volume = cached(&self.volumes, &named(name)).await?.filter(is_own);
            if volume.is_none() {
                // The cache may not show the binding yet.
                volume = self.volumes.value_in_store("", name).await?;
            }
            match volume {
                Some(volume) if is_own(&volume) => return self.bind(key, claim, volume).await,
                Some(_) => ("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"),
                None => ("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"),
            }
        } else {
            ("ClaimLost", "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!")
        };
        if claim.str_at(&["status", "phase"]) == Some("Lost") {
            return Ok(());
        }
        claim.set(&["status", "phase"], "Lost");
        for member in ["accessModes", "capacity"] {
            claim.remove_at(&["status", member]);
        }
        self.client.update(&format!("{}/status", key.path(CLAIMS)), &claim).await?;
        self.tell(&claim, "Warning", reason, message).await
    }

    /// Binds a claim that names no volume to one that is reserved for it or free, or else asks for a new one.
    async fn find_volume(&self, key: &Key, mut claim: Value) -> Result<(), Status> {
        if Meta::of(&claim).is_terminating() {
            return Ok(());
        }
        let class = self.claims.class_of(&claim);
        // The scheduler chooses among the free volumes of such a class.
        let is_delayed = class.as_ref().is_some_and(waits_for_consumer);
        let best = |names: Vec<Str>, is_wanted: &dyn Fn(&Value) -> bool| {
            let volumes = names.iter().filter_map(|name| peek(&self.volumes, "", name));
            let volumes = volumes.filter(|volume| is_open_to(volume, &claim));
            volumes.filter(is_wanted).min_by_key(|volume| size(volume, CAPACITY))
        };
        let reserved = best(self.volumes_of(Some(key)), &|volume| satisfies(volume, &claim));
        let free = || {
            best(self.volumes_of(None), &|volume| !is_delayed && satisfies(volume, &claim) && selects(&claim, volume))
        };
        if let Some(volume) = reserved.or_else(free) {
            return self.bind(key, claim, volume).await;
        }
        let Some(class) = class else { return self.without_class(key, claim).await };
        if is_delayed && Meta::of(&claim).annotation(SELECTED_NODE).is_none() {
            let (reason, message) = self.delay_of(key);
            return self.tell(&claim, "Normal", reason, &message).await;
        }
        let provisioner = class.str_at(&["provisioner"]).unwrap_or_default();
        if provisioner.strip_prefix("kubernetes.io/").is_some_and(|plugin| !MIGRATED.contains(&plugin)) {
            let message = format!("no volume plugin matched name: {provisioner}");
            return self.tell(&claim, "Warning", "ProvisioningFailed", &message).await;
        }
        if Meta::of(&claim).annotation(ASKED_PROVISIONER) != Some(provisioner) {
            for annotation in [ASKED_PROVISIONER, "volume.beta.kubernetes.io/storage-provisioner"] {
                MetaMut::of(&mut claim).set_annotation(annotation, provisioner);
            }
            self.client.update(&key.path(CLAIMS), &claim).await?;
        } else if provisioner != PROVISIONER {
            let message = format!(
                "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by \
                the system administrator. Only the provisioner '{PROVISIONER}' is simulated."
            );
            self.tell(&claim, "Normal", "ExternalProvisioning", &message).await?;
        }
        Ok(())
    }

    /// Gives the default class to a claim that was made before there was one, or says why the claim waits.
    async fn without_class(&self, key: &Key, mut claim: Value) -> Result<(), Status> {
        let name = class_name(&claim);
        if !name.is_empty() {
            let message = format!("storageclass.storage.k8s.io {name:?} not found");
            return self.tell(&claim, "Warning", "ProvisioningFailed", &message).await;
        }
        let Some(default) = self.claims.default_class().filter(|_| claim.at(&["spec", "storageClassName"]).is_none())
        else {
            let message = "no persistent volumes available for this claim and no storage class is set";
            return self.tell(&claim, "Normal", "FailedBinding", message).await;
        };
        claim.set(&["spec", "storageClassName"], default);
        self.client.update(&key.path(CLAIMS), &claim).await.map(drop)
    }

    async fn tell(&self, claim: &Value, kind: &str, reason: &str, message: &str) -> Result<(), Status> {
        self.events.make(&about("PersistentVolumeClaim", claim), kind, reason, message).await;
        Ok(())
    }

    /// Completes a binding. The volume is written first, so that its resourceVersion decides between two claims.
    async fn bind(&self, key: &Key, mut claim: Value, mut volume: Value) -> Result<(), Status> {
        let name = Str::from(Meta::of(&volume).name());
        if volume.at(&["spec", "claimRef", "uid"]).is_none() {
            if volume.at(&["spec", "claimRef"]).is_none() {
                MetaMut::of(&mut volume).set_annotation(BOUND_BY_CONTROLLER, "yes");
            }
            volume.set(&["spec", "claimRef"], reference(&claim));
            volume = self.client.update(&named(&name).path(VOLUMES), &volume).await?;
        }
        self.set_phase(volume.clone(), "Bound").await?;
        let is_unnamed = claim.at(&["spec", "volumeName"]).is_none();
        if is_unnamed || Meta::of(&claim).annotation(BIND_COMPLETED).is_none() {
            if is_unnamed {
                MetaMut::of(&mut claim).set_annotation(BOUND_BY_CONTROLLER, "yes");
            }
            MetaMut::of(&mut claim).set_annotation(BIND_COMPLETED, "yes");
            claim.set(&["spec", "volumeName"], name);
            claim = self.client.update(&key.path(CLAIMS), &claim).await?;
        }
        if claim.str_at(&["status", "phase"]) != Some("Bound") {
            claim.set(&["status", "phase"], "Bound");
            for member in ["accessModes", "capacity"] {
                claim.set(&["status", member], volume.at(&["spec", member]).cloned());
            }
            self.client.update(&format!("{}/status", key.path(CLAIMS)), &claim).await?;
        }
        Ok(())
    }

    async fn sync_volume(&self, key: &Key) -> Result<(), Status> {
        let Some(mut volume) = cached(&self.volumes, key).await? else { return Ok(()) };
        let reference = volume.at(&["spec", "claimRef"]).unwrap_or(&Value::Null);
        let Some((of, uid)) = referred(reference).zip(reference.str_at(&["uid"])) else {
            return self.set_phase(volume, "Available").await;
        };
        let claim = self.claims.claims.value_in_store(&of.namespace, &of.name).await?;
        let Some(claim) = claim.filter(|claim| Meta::of(claim).uid() == uid) else {
            return self.set_phase(volume, "Released").await;
        };
        if claim.at(&["spec", "volumeName"]).is_none() && claim.at(MODE) != volume.at(MODE) {
            let (own, other, why) = (quote(&key.name), quote(&of.name), "due to incompatible volumeMode.");
            let message = format!("Cannot bind PersistentVolume to requested PersistentVolumeClaim {other} {why}");
            self.events.make(&about("PersistentVolume", &volume), "Warning", "VolumeMismatch", &message).await;
            let message = format!("Cannot bind PersistentVolume {own} to requested PersistentVolumeClaim {why}");
            return self.tell(&claim, "Warning", "VolumeMismatch", &message).await;
        }
        if claim.str_at(&["spec", "volumeName"]).is_none_or(|name| name == key.name) {
            return Ok(());
        }
        // The claim got another volume first.
        if Meta::of(&volume).annotation(PROVISIONED_BY).is_some() {
            return self.set_phase(volume, "Released").await;
        }
        let was_free = MetaMut::of(&mut volume).remove_annotation(BOUND_BY_CONTROLLER);
        volume.remove_at(if was_free { &["spec", "claimRef"] } else { &["spec", "claimRef", "uid"] });
        self.client.update(&key.path(VOLUMES), &volume).await.map(drop)
    }

    async fn set_phase(&self, mut volume: Value, phase: &str) -> Result<(), Status> {
        if volume.str_at(&["status", "phase"]) != Some(phase) {
            volume.set(&["status", "phase"], phase);
            self.client.update(&format!("{}/status", named(Meta::of(&volume).name()).path(VOLUMES)), &volume).await?;
        }
        Ok(())
    }
}
