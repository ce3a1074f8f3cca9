//! Makes the claims of pods' generic ephemeral volumes.

use std::sync::Arc;

use apimachinery::{
    Value, array,
    fields::items,
    meta::{Meta, status::Status},
    object,
};
use controllers::framework::{Backoff, ControllerContext, Events, Outcome, Queue, Ready, collection, objects::Key};

use super::{CLAIMS, claims_of, not_owner};
use crate::{
    controller::{Sources, cached, part, work},
    events::about,
};

struct Ephemeral {
    context: Arc<ControllerContext>,
    events: Events,
}

pub(crate) async fn run(context: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(Ephemeral { events: context.events("ephemeral_volume"), context: context.clone() });
    let queue = Queue::new("simulated_ephemeral_volumes", Backoff::default(), &context.metrics);
    let sources = Sources::new()
        .follow(context.lister("", CLAIMS.resource), |Key { namespace, name }, _, new| {
            // A claim is named POD-VOLUME, and both parts may have hyphens.
            for (end, _) in name.match_indices('-').filter(|_| new.is_none()) {
                queue.add(Key { namespace: namespace.clone(), name: name[..end].into() });
            }
        })
        .follow(context.lister("", "pods"), |key, old, new| {
            let created = new.filter(|new| old.is_none_or(|old| old.create_revision() != new.create_revision()));
            let volumes = created.map(|pod| part(pod, &["spec", "volumes"])).unwrap_or_default();
            if items(&volumes, &[]).iter().any(|volume| volume.get("ephemeral").is_some()) {
                queue.add(key);
            }
        });
    sources.run(work(&this, &queue, ready, Ephemeral::sync)).await;
}

impl Ephemeral {
    async fn sync(self: Arc<Self>, key: Key) -> Result<Outcome, Status> {
        let pod = cached(self.context.lister("", "pods"), &key).await?;
        let Some(pod) = pod.filter(|pod| !Meta::of(pod).is_terminating()) else { return Ok(Outcome::Done) };
        for (volume, name) in claims_of(&pod) {
            let Some(template) = volume.at(&["ephemeral", "volumeClaimTemplate"]) else { continue };
            let claim = Key { namespace: key.namespace.clone(), name };
            let failure = match cached(self.context.lister("", CLAIMS.resource), &claim).await? {
                Some(found) => not_owner(&found, &key.name, Meta::of(&pod).uid()),
                None => self.create(&pod, &claim, template.clone()).await.err(),
            };
            if let Some(why) = failure {
                let message = format!("ephemeral volume {}: {why}", volume.str_at(&["name"]).unwrap_or_default());
                self.events.make(&about("Pod", &pod), "Warning", "FailedBinding", &message).await;
                return Ok(Outcome::Retry);
            }
        }
        Ok(Outcome::Done)
    }

    async fn create(&self, pod: &Value, key: &Key, mut claim: Value) -> Result<(), String> {
        let owner = object! {
            "apiVersion" => "v1", "kind" => "Pod", "name" => Meta::of(pod).name(), "uid" => Meta::of(pod).uid(),
            "controller" => true, "blockOwnerDeletion" => true,
        };
        claim.set(&["metadata", "name"], &key.name);
        claim.set(&["metadata", "ownerReferences"], array![owner]);
        let created = self.context.client().create(&collection(CLAIMS, &key.namespace), &claim).await;
        created.map(drop).map_err(|status| format!("create PVC {}: {}", key.name, status.message))
    }
}
