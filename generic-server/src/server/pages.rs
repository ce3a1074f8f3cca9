//! The non-resource paths that the front of every chain has.

use std::{net::SocketAddr, sync::Arc};

use apimachinery::compatibility::version_of;
use arc_swap::ArcSwap;
use registry::{
    RegistrySettings,
    features::{FeatureGate, Minor},
};

use super::{Builder, checks::HealthEndpoints};
use crate::{
    delegation::GenericServer,
    flow_control::{Dumps, FlowControl},
    metrics::MetricsEndpoint,
    openapi::Described,
    pages::{Build, Discovery, DiscoveryPaths, Index, NoRemotes, NothingHere, OpenApi, Profiles, Statusz, Version},
    table::ResourceTable,
};

/// What the pages show.
pub(super) struct Pages<'a> {
    pub(super) settings: &'a RegistrySettings,
    /// The rows of all servers.
    pub(super) tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    pub(super) address: SocketAddr,
    pub(super) health: HealthEndpoints,
    pub(super) metrics: MetricsEndpoint,
    pub(super) build: &'a Build,
    pub(super) flow_control: Option<Arc<FlowControl>>,
    pub(super) profiling: bool,
}

impl Pages<'_> {
    /// Builds the front server with its pages.
    pub(super) fn attach(self, front: Builder) -> Arc<GenericServer> {
        front.build_cyclic(|front, server| self.add(front, Arc::new(Index(server.clone()))))
    }

    fn add(self, mut front: Builder, index: Arc<Index>) -> Builder {
        if front.server.chain().all(|server| server.versions.is_none()) {
            let discovery = Discovery::new(self.tables.clone(), Arc::new(NoRemotes), self.address.to_string().into());
            front = front.versions(Arc::new(DiscoveryPaths(discovery)));
        }
        let (features, versions) = (&self.settings.features, self.settings.versions);
        let described = Described {
            version: Minor(versions.emulated),
            cbor: features.enabled(FeatureGate::CBORServingAndStorage),
            enums: features.enabled(FeatureGate::OpenAPIEnums),
        };
        // The rows of custom resources carry their own schemas.
        let openapi = OpenApi::new(self.tables, Arc::new(|_| None), described);
        let version = Arc::new(Version::new(self.build));
        let HealthEndpoints { healthz, livez, readyz, slis } = self.health;
        for (path, health) in [("/healthz", healthz), ("/livez", livez), ("/readyz", readyz)] {
            front = front.path(path, health.clone()).prefix(format!("{path}/"), health);
        }
        front = front
            .unlisted("/", index.clone())
            .unlisted("/index.html", index.clone())
            .path("/version", version.clone())
            .unlisted("/version/", version)
            .prefix("/version/", Arc::new(NothingHere))
            .path("/openapi/v2", openapi.clone())
            .path("/openapi/v3", openapi.clone())
            .prefix("/openapi/v3/", openapi)
            .path("/metrics", Arc::new(self.metrics))
            .path("/metrics/slis", slis);
        if features.enabled(FeatureGate::ComponentStatusz) {
            front = front.path("/statusz", Arc::new(Statusz::new(version_of(versions.binary()), versions, index)));
        }
        if let Some(control) = self.flow_control {
            front = front.prefix("/debug/api_priority_and_fairness/", Arc::new(Dumps(control)));
        }
        if self.profiling {
            front = front.unlisted("/debug/pprof", Arc::new(Profiles)).prefix("/debug/pprof/", Arc::new(Profiles));
        }
        front
    }
}
