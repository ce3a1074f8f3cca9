//! The default storage class, and the creation, expansion and deletion of its volumes.

use std::sync::Arc;

use apimachinery::{
    Value,
    json::scan,
    meta::{Meta, status::Status},
    object,
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready, collection,
    objects::{self, Key, written},
};
use registry::Lister;
use storage::cache::Object;

use super::{
    ASKED_PROVISIONER, ATTRIBUTES, CAPACITY, CLAIMS, CLASSES, Claims, IS_DEFAULT, PROVISIONED_BY, PROVISIONER, REQUEST,
    VOLUMES, allowed_nodes, class_name, reference, size,
};
use crate::{
    controller::{Sources, cached, kubelet_client, named, part, work},
    events::{NOT_ENFORCED, about},
};

const GRANTED: &[&str] = &["status", "capacity", "storage"];
/// The members of a claim's spec whose outcome depends on the driver.
const UNENFORCED: [&str; 3] = ["selector", "dataSourceRef", "volumeAttributesClassName"];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Step {
    MakeClass,
    Provision(Key),
    Expand(Key),
    Reclaim(Key),
}

struct Provisioner {
    claims: Claims,
    volumes: Arc<Lister>,
    client: Client,
    events: Events,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let (client, volumes) = (kubelet_client(&shared), shared.lister("", VOLUMES.resource).clone());
    let events = Events::new(client.clone(), PROVISIONER);
    let this = Arc::new(Provisioner { claims: Claims::new(&shared), volumes, client, events });
    let queue = Queue::new("simulated_storage", Backoff::default(), &shared.metrics);
    let sources = Sources::new()
        .follow(&this.claims.classes, |_, _, _| {})
        .follow(&this.claims.claims, |key, _, new| {
            if new.is_some_and(|claim| wants_more(&part(claim, &[]))) {
                queue.add(Step::Expand(key));
            } else if new.is_some_and(|claim| is_ours(claim, ASKED_PROVISIONER)) {
                queue.add(Step::Provision(key));
            }
        })
        .follow(&this.volumes, |key, _, new| {
            if new.is_some_and(|volume| is_ours(volume, PROVISIONED_BY)) {
                queue.add(Step::Reclaim(key));
            }
        });
    let prepared = async {
        if this.make_class().await.is_err() {
            queue.add(Step::MakeClass);
        }
        work(&this, &queue, ready, Provisioner::sync).await;
    };
    sources.run(prepared).await;
}

fn is_ours(object: &Object, annotation: &str) -> bool {
    scan::text(&object.json(), &["metadata", "annotations", annotation]).as_deref() == Some(PROVISIONER)
}

fn wants_more(claim: &Value) -> bool {
    claim.str_at(&["status", "phase"]) == Some("Bound") && size(claim, REQUEST) > size(claim, GRANTED)
}

impl Provisioner {
    async fn sync(self: Arc<Self>, step: Step) -> Result<Outcome, Status> {
        match step {
            Step::MakeClass => self.make_class().await,
            Step::Provision(key) => self.provision(&key).await,
            Step::Expand(key) => written(self.expand(&key).await),
            Step::Reclaim(key) => self.reclaim(&key).await,
        }
    }

    async fn make_class(&self) -> Result<Outcome, Status> {
        if self.claims.default_class().is_none() {
            let class = object! {
                "metadata" => object! { "name" => "standard", "annotations" => object! { IS_DEFAULT => "true" } },
                "provisioner" => PROVISIONER, "allowVolumeExpansion" => true,
            };
            self.create(&collection(CLASSES, ""), &class).await?;
        }
        Ok(Outcome::Done)
    }

    /// Creates an object unless it exists, and returns whether it did.
    async fn create(&self, collection: &str, object: &Value) -> Result<bool, Status> {
        match self.client.create(collection, object).await {
            Err(status) if status.is_already_exists() => Ok(false),
            created => created.map(|_| true),
        }
    }

    async fn provision(&self, key: &Key) -> Result<Outcome, Status> {
        let is_unbound =
            |claim: &Value| claim.at(&["spec", "volumeName"]).is_none() && !Meta::of(claim).is_terminating();
        let Some(claim) = cached(&self.claims.claims, key).await?.filter(is_unbound) else { return Ok(Outcome::Done) };
        let Some(class) = self.claims.class_of(&claim) else { return Ok(Outcome::Retry) };
        let name = format!("pvc-{}", Meta::of(&claim).uid());
        let asked = |path: &[&str]| claim.at(path).cloned();
        let annotations = object! { PROVISIONED_BY => PROVISIONER };
        let volume = object! {
            "metadata" => object! { "name" => name.as_str(), "annotations" => annotations },
            "spec" => object! {
                "capacity" => object! { "storage" => asked(REQUEST) },
                "accessModes" => asked(&["spec", "accessModes"]), "volumeMode" => asked(&["spec", "volumeMode"]),
                "storageClassName" => class_name(&claim), "claimRef" => reference(&claim),
                "volumeAttributesClassName" => claim.str_at(ATTRIBUTES).filter(|name| !name.is_empty()),
                "persistentVolumeReclaimPolicy" => class.get("reclaimPolicy").cloned(),
                "nodeAffinity" => allowed_nodes(&class).map(|nodes| object! { "required" => nodes }),
                "hostPath" => object! { "path" => format!("/simulated/{name}") },
            },
        };
        let ignored = Vec::from_iter(UNENFORCED.into_iter().filter(|member| claim.at(&["spec", member]).is_some()));
        let (created, claim) =
            (self.create(&collection(VOLUMES, ""), &volume).await, about("PersistentVolumeClaim", &claim));
        match &created {
            Ok(true) => {
                let message = format!("Successfully provisioned volume {name}");
                self.events.make(&claim, "Normal", "ProvisioningSucceeded", &message).await;
                for member in ignored {
                    let message =
                        format!("The simulated provisioner ignores spec.{member}, which a real one may refuse");
                    self.events.make(&claim, "Warning", NOT_ENFORCED, &message).await;
                }
            }
            Ok(false) => {}
            Err(status) => self.events.make(&claim, "Warning", "ProvisioningFailed", &status.message).await,
        }
        created.map(|_| Outcome::Done)
    }

    /// Grows a volume and then its claim, as a driver does that needs no step on the node.
    async fn expand(&self, key: &Key) -> Result<(), Status> {
        let Some(mut claim) = cached(&self.claims.claims, key).await?.filter(wants_more) else { return Ok(()) };
        let name = named(claim.str_at(&["spec", "volumeName"]).unwrap_or_default());
        let mut volume = self.volumes.get_value("", &name.name).await?;
        let class = self.claims.class_of(&claim).unwrap_or_default();
        if Meta::of(&volume).annotation(PROVISIONED_BY).or(class.str_at(&["provisioner"])) != Some(PROVISIONER) {
            return Ok(());
        }
        if size(&volume, CAPACITY) < size(&claim, REQUEST) {
            volume.set(CAPACITY, claim.at(REQUEST).cloned());
            self.client.update(&name.path(VOLUMES), &volume).await?;
        }
        claim.set(GRANTED, volume.at(CAPACITY).cloned());
        self.client.update(&format!("{}/status", key.path(CLAIMS)), &claim).await?;
        let claim = about("PersistentVolumeClaim", &claim);
        self.events.make(&claim, "Normal", "VolumeResizeSuccessful", "Resize volume succeeded").await;
        Ok(())
    }

    async fn reclaim(&self, key: &Key) -> Result<Outcome, Status> {
        let is_due = |volume: &Value| {
            volume.str_at(&["status", "phase"]) == Some("Released")
                && volume.str_at(&["spec", "persistentVolumeReclaimPolicy"]) == Some("Delete")
                && Meta::of(volume).annotation(PROVISIONED_BY) == Some(PROVISIONER)
                && !Meta::of(volume).is_terminating()
        };
        match cached(&self.volumes, key).await?.filter(is_due) {
            Some(volume) => objects::delete(&self.client, &key.path(VOLUMES), Deletion::unchanged(&volume)).await,
            None => Ok(Outcome::Done),
        }
    }
}
