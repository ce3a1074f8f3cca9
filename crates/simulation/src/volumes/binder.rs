//! Binds claims to volumes, asks provisioners for the missing ones, and releases the volumes of deleted claims.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use apimachinery::{
    Str, Value,
    meta::{LabelSelector, Meta, MetaMut, Quantity, status::Status},
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Events, Outcome, Queue, Ready,
    objects::{Key, written},
};
use registry::{Lister, printer::items};
use storage::cache::Object;

use super::{
    ASKED_PROVISIONER, CLAIMS, Claims, PROVISIONED_BY, PROVISIONER, SELECTED_NODE, VOLUMES, class_name, peek,
    reference, waits_for_consumer,
};
use crate::{
    controller::{Sources, cached, lock, named, part, work},
    events::about,
};

const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Claim(Key),
    Volume(Key),
}

struct Binder {
    claims: Claims,
    volumes: Arc<Lister>,
    client: Client,
    events: Events,
    queue: Queue<Subject>,
    /// The volumes' names, by the claim that each refers to.
    by_claim: Mutex<BTreeSet<(Option<Key>, Str)>>,
    /// The claims that a new volume or class may help.
    pending: Mutex<BTreeSet<Key>>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(Binder {
        claims: Claims::new(&shared),
        volumes: shared.lister("", VOLUMES.resource).clone(),
        client: shared.client(),
        events: shared.events("persistentvolume-controller"),
        queue: Queue::new("simulated_volume_binder", Backoff::default(), &shared.metrics),
        by_claim: Mutex::default(),
        pending: Mutex::default(),
    });
    let sources = Sources::new()
        .follow(&this.claims.classes, |_, _, _| this.retry_pending())
        .follow(&this.volumes, |key, old, new| this.volume_changed(key, old, new))
        .follow(&this.claims.claims, |key, _, new| {
            match new.is_some_and(|claim| part(claim, &["status", "phase"]).as_str() != Some("Bound")) {
                true => lock(&this.pending).insert(key.clone()),
                false => lock(&this.pending).remove(&key),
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
        let mut by_claim = lock(&self.by_claim);
        if let Some(claim) = &before {
            by_claim.remove(&(claim.clone(), key.name.clone()));
        }
        by_claim.extend(after.clone().map(|claim| (claim, key.name.clone())));
        drop(by_claim);
        if after == Some(None) {
            self.retry_pending();
        }
        [before, after].into_iter().flatten().flatten().for_each(|claim| self.queue.add(Subject::Claim(claim)));
        self.queue.add(Subject::Volume(key));
    }

    fn retry_pending(&self) {
        lock(&self.pending).iter().for_each(|claim| self.queue.add(Subject::Claim(claim.clone())));
    }

    /// Returns the volumes that refer to a claim, or to none.
    fn volumes_of(&self, claim: Option<&Key>) -> Vec<Str> {
        let by_claim = lock(&self.by_claim);
        let found = by_claim.range((claim.cloned(), Str::default())..).take_while(|(of, _)| of.as_ref() == claim);
        found.map(|(_, name)| name.clone()).collect()
    }

    async fn sync(self: Arc<Self>, subject: Subject) -> Result<Outcome, Status> {
        written(match subject {
            Subject::Claim(key) => self.sync_claim(&key).await,
            Subject::Volume(key) => self.sync_volume(&key).await,
        })
    }

    async fn sync_claim(&self, key: &Key) -> Result<(), Status> {
        let Some(mut claim) = cached(&self.claims.claims, key).await? else { return Ok(()) };
        let Some(name) = claim.str_at(&["spec", "volumeName"]) else { return self.find_volume(key, claim).await };
        let volume = cached(&self.volumes, &named(name)).await?.filter(|volume| is_open_to(volume, &claim));
        let was_bound = Meta::of(&claim).annotation(BIND_COMPLETED).is_some();
        match volume {
            Some(volume) if was_bound || satisfies(&volume, &claim) => self.bind(key, claim, volume).await,
            None if was_bound && claim.str_at(&["status", "phase"]) != Some("Lost") => {
                claim.set(&["status", "phase"], "Lost");
                self.client.update(&format!("{}/status", key.path(CLAIMS)), &claim).await?;
                let message = "Bound claim has lost its PersistentVolume. Data on the volume is lost!";
                self.tell(&claim, "Warning", "ClaimLost", message).await
            }
            _ => Ok(()),
        }
    }

    /// Binds a claim that names no volume to one that is reserved for it or free, or else asks for a new one.
    async fn find_volume(&self, key: &Key, mut claim: Value) -> Result<(), Status> {
        if Meta::of(&claim).is_terminating() {
            return Ok(());
        }
        let class = self.claims.class_of(&claim);
        let waits =
            class.as_ref().is_some_and(waits_for_consumer) && Meta::of(&claim).annotation(SELECTED_NODE).is_none();
        let best = |names: Vec<Str>, is_wanted: &dyn Fn(&Value) -> bool| {
            let volumes = names.iter().filter_map(|name| peek(&self.volumes, "", name));
            let volumes = volumes.filter(|volume| is_open_to(volume, &claim) && !Meta::of(volume).is_terminating());
            volumes.filter(is_wanted).min_by_key(|volume| size(volume, &["spec", "capacity", "storage"]))
        };
        let reserved = best(self.volumes_of(Some(key)), &|_| true);
        let free =
            || best(self.volumes_of(None), &|volume| !waits && satisfies(volume, &claim) && selects(&claim, volume));
        if let Some(volume) = reserved.or_else(free) {
            return self.bind(key, claim, volume).await;
        }
        let Some(class) = class else { return self.without_class(key, claim).await };
        if waits {
            let message = "waiting for first consumer to be created before binding";
            return self.tell(&claim, "Normal", "WaitForFirstConsumer", message).await;
        }
        let provisioner = class.str_at(&["provisioner"]).unwrap_or_default();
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

/// Returns whether a volume is free, or is reserved for or bound to this claim.
fn is_open_to(volume: &Value, claim: &Value) -> bool {
    let meta = Meta::of(claim);
    volume.at(&["spec", "claimRef"]).is_none_or(|to| {
        (to.str_at(&["namespace"]), to.str_at(&["name"])) == (Some(meta.namespace()), Some(meta.name()))
            && to.str_at(&["uid"]).is_none_or(|uid| uid == meta.uid())
    })
}

/// Returns whether a volume has the class, mode, access and size that a claim asks for.
fn satisfies(volume: &Value, claim: &Value) -> bool {
    let (modes, volume_mode) = (["spec", "accessModes"], ["spec", "volumeMode"]);
    class_name(volume) == class_name(claim)
        && volume.at(&volume_mode) == claim.at(&volume_mode)
        && items(claim, &modes).iter().all(|mode| items(volume, &modes).contains(mode))
        && size(volume, &["spec", "capacity", "storage"]) >= size(claim, &["spec", "resources", "requests", "storage"])
}

fn selects(claim: &Value, volume: &Value) -> bool {
    let selector = claim.at(&["spec", "selector"]).map(LabelSelector::from_value);
    selector.is_none_or(|selector| selector.is_ok_and(|selector| selector.matches_object(volume)))
}

fn size(object: &Value, path: &[&str]) -> Option<Quantity> {
    Quantity::from_value(object.at(path)?).ok()
}
