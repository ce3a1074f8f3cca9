//! Tells the monitors when an APIService, a Service or an EndpointSlice that concerns them changes.

use std::{collections::HashMap, sync::Arc};

use apimachinery::Str;
use outbound::ServiceRef;
use registry::Resolver;
use storage::cache::{Cache, EventType, Everything, Followed, Follower, Scope, WatchEvent};
use tokio::sync::watch;

use crate::{autoregister::group_version, backends::Backends};

/// The label by which an EndpointSlice names its Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// The subscriptions of the monitors. The caches are followed only while there are any.
pub(crate) struct Triggers {
    /// The APIServices, the Services and the EndpointSlices.
    caches: [Arc<Cache>; 3],
    followers: Option<[Follower; 3]>,
    /// By the Service's namespace and name.
    senders: HashMap<(Str, Str), watch::Sender<()>>,
}

impl Triggers {
    pub(crate) fn new(api_services: &Arc<Cache>, resolver: &Resolver) -> Self {
        let caches = [api_services.clone(), resolver.services.clone(), resolver.slices.clone()];
        Triggers { caches, followers: None, senders: HashMap::new() }
    }

    /// Returns a signal for the changes that concern the backends behind a Service.
    pub(crate) fn subscribe(&mut self, service: &ServiceRef) -> watch::Receiver<()> {
        self.senders.entry((service.namespace.clone(), service.name.clone())).or_default().subscribe()
    }

    /// Forgets the Services whose subscribers are gone.
    pub(crate) fn prune(&mut self) {
        self.senders.retain(|_, sender| !sender.is_closed());
    }

    /// Waits for one change, and signals it to those it concerns. Cancel safe.
    pub(crate) async fn relay(&mut self, backends: &Backends) {
        if self.senders.is_empty() {
            self.followers = None;
            return std::future::pending().await;
        }
        let follow = |cache: &Arc<Cache>| cache.follow(Scope::All, Arc::new(Everything));
        let [api_services, services, slices] = self.followers.get_or_insert_with(|| self.caches.each_ref().map(follow));
        let (changed, followed) = tokio::select! {
            Some(followed) = api_services.next() => (Changed::ApiService, followed),
            Some(followed) = services.next() => (Changed::Service, followed),
            Some(followed) = slices.next() => (Changed::Slice, followed),
            else => std::future::pending().await,
        };
        let Followed::Event(WatchEvent::Object { kind, object, .. }) = followed else {
            return self.senders.values().for_each(|sender| sender.send_replace(()));
        };
        let named = |name: &str| (Str::from(object.namespace().unwrap_or_default()), Str::from(name));
        let service = match changed {
            // One that is recreated with the same spec keeps its backend, but has lost its condition.
            Changed::ApiService if kind == EventType::Added => backends
                .find(&group_version(object.name()))
                .map(|backend| (backend.service.namespace.clone(), backend.service.name.clone())),
            Changed::ApiService => None,
            Changed::Service => Some(named(object.name())),
            Changed::Slice => object.labels().get(SERVICE_NAME).map(named),
        };
        if let Some(sender) = service.and_then(|service| self.senders.get(&service)) {
            sender.send_replace(());
        }
    }
}

enum Changed {
    ApiService,
    Service,
    Slice,
}
