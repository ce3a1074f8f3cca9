//! Gives an address to each Service of type LoadBalancer that has no class.

use std::sync::Arc;

use apimachinery::{
    array,
    fields::items,
    json::scan,
    meta::{GvrRef, Meta, status::Status},
    object,
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Events, Outcome, Queue, Ready,
    objects::{Key, written},
};
use parking_lot::Mutex;
use registry::Lister;

use crate::{
    addresses::{self, Pool},
    controller::{Sources, cached, part, patch_of, work},
    events::about,
};

const SERVICES: GvrRef<'static> = GvrRef::new("", "v1", "services");
const INGRESS: &[&str] = &["status", "loadBalancer", "ingress"];

struct LoadBalancers {
    services: Arc<Lister>,
    client: Client,
    events: Events,
    pool: Mutex<Pool>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(LoadBalancers {
        services: shared.lister("", "services").clone(),
        client: shared.client(),
        events: shared.events("service-controller"),
        pool: Mutex::new(Pool::new(addresses::OF_BALANCERS)),
    });
    let queue = Queue::new("simulated_load_balancers", Backoff::default(), &shared.metrics);
    let sources = Sources::new().follow(&this.services, |key, old, new| {
        let mut states = old.into_iter().chain(new);
        if states.any(|service| scan::text(&service.json(), &["spec", "type"]).as_deref() == Some("LoadBalancer")) {
            let ingress = new.map(|service| part(service, INGRESS));
            if let Some(address) = ingress.as_ref().and_then(|ingress| ingress.as_array()?.first()?.str_at(&["ip"])) {
                this.pool.lock().hold(&key, address);
            }
            queue.add(key);
        }
    });
    sources.run(work(&this, &queue, ready, LoadBalancers::sync)).await;
}

impl LoadBalancers {
    async fn sync(self: Arc<Self>, key: Key) -> Result<Outcome, Status> {
        let service = cached(&self.services, &key).await?;
        let Some(service) = service.filter(|service| service.str_at(&["spec", "type"]) == Some("LoadBalancer")) else {
            self.pool.lock().release(&key);
            return Ok(Outcome::Done);
        };
        let has_class = service.at(&["spec", "loadBalancerClass"]).is_some();
        if has_class || Meta::of(&service).is_terminating() || !items(&service, INGRESS).is_empty() {
            return Ok(Outcome::Done);
        }
        let asked = service.str_at(&["spec", "loadBalancerIP"]).and_then(|ip| ip.parse::<std::net::IpAddr>().ok());
        let address = match asked {
            Some(address) => address.to_string(),
            None => self.pool.lock().take(&key)?.to_string(),
        };
        let status = object! { "loadBalancer" => object! { "ingress" => array![object! { "ip" => address }] } };
        let path = format!("{}/status", key.path(SERVICES));
        let result = self.client.merge(&path, &patch_of(&service, "status", status)).await;
        if result.is_ok() {
            let service = about("Service", &service);
            self.events.make(&service, "Normal", "EnsuredLoadBalancer", "Ensured load balancer").await;
        }
        written(result)
    }
}
