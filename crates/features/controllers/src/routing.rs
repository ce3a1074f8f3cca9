//! The group versions that APIServices hand to aggregated servers. An APIService alone decides that, whatever CRD or
//! built-in kind has the same group and version.

use std::sync::Arc;

use apimachinery::{
    Str,
    meta::{GrRef, GroupVersion},
};
use registry::{Derived, Lister};

/// The resource that the routing is read from.
pub(crate) const API_SERVICES: GrRef<'static> = GrRef::new("apiregistration.k8s.io", "apiservices");

/// The routing at one moment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Routing {
    aggregated: Vec<GroupVersion>,
    /// Whether an APIService is unreadable, and so may point to another server.
    has_unreadable: bool,
}

impl Routing {
    /// Returns whether the requests for a group version go to an aggregated server.
    pub(crate) fn is_aggregated(&self, group: &str, version: &str) -> bool {
        self.aggregated.iter().any(|it| it.group == group && it.version == version)
    }

    /// Returns whether any version of a group is aggregated.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.aggregated.iter().any(|it| it.group == group)
    }

    /// Returns whether any APIService points to another server, or may do so.
    pub(crate) fn may_have_servers(&self) -> bool {
        self.has_unreadable || !self.aggregated.is_empty()
    }

    /// Iterates over the groups with a version that only one of two routings hands to an aggregated server.
    pub(crate) fn changed_groups<'a>(&'a self, before: &'a Routing) -> impl Iterator<Item = &'a Str> {
        let added = self.aggregated.iter().filter(|it| !before.aggregated.contains(it));
        let removed = before.aggregated.iter().filter(|it| !self.aggregated.contains(it));
        added.chain(removed).map(|it| &it.group)
    }
}

/// Reads the routing from the cache of APIServices.
#[derive(Default)]
pub(crate) struct RoutingReader(Derived<GroupVersion>);

impl RoutingReader {
    /// Returns the routing if the APIService of an aggregated server has changed since the last call, even if only in
    /// its status. The APIServices of CRDs cause no change, and neither does a cache that is being refilled.
    pub(crate) fn changed(&mut self, services: &Lister) -> Option<Arc<Routing>> {
        let snapshot = services.cache().synced().ok()?;
        if !self.0.update(services, &snapshot, |service, _| Ok(aggregator::proxied_version(service))) {
            return None;
        }

        let aggregated = self.0.values().flatten().cloned().collect();
        let has_unreadable = self.0.values().any(|version| version.is_err());
        Some(Arc::new(Routing { aggregated, has_unreadable }))
    }
}
