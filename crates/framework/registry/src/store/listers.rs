//! The stored resources of a server, by group and resource.

use std::{collections::HashMap, sync::Arc};

use apimachinery::meta::{GroupResource, GroupVersion};
use outbound::egress::Egress;

use super::{Backing, Lister, Registry};
use crate::{
    Resolver,
    admission::Admission,
    resource::{Enablement, Resource},
};

/// A map with one value per stored resource, keyed by group and plural name.
#[derive(Clone)]
pub struct ByResource<T>(HashMap<GroupResource, T>);

/// The lister of each stored resource.
pub type Listers = ByResource<Arc<Lister>>;

/// The registry of each stored resource.
pub type Registries = ByResource<Arc<Registry>>;

impl<T> Default for ByResource<T> {
    fn default() -> Self {
        ByResource(HashMap::new())
    }
}

impl<T> ByResource<T> {
    /// Returns a resource's entry, if present.
    pub fn get(&self, group: &str, plural: &str) -> Option<&T> {
        self.0.get(&GroupResource::new(group, plural))
    }

    /// Returns the entry of a resource that no flag can disable.
    ///
    /// # Panics
    /// If the resource does not exist. The names must be those of rows defined in the code.
    pub fn of(&self, group: &str, plural: &str) -> &T {
        self.get(group, plural).unwrap_or_else(|| panic!("no row of {plural} in the group {group:?} is stored"))
    }

    /// Returns all entries in arbitrary order.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.0.values()
    }
}

impl Listers {
    /// Starts a lister for each stored resource among the rows. A resource with only unserved alpha and beta versions
    /// gets none, and so costs nothing.
    pub fn start(rows: &[Resource], backing: &Backing) -> Self {
        Self::build(rows, backing, |row, served, others| Lister::start_versions(row, served, others, backing))
    }

    /// Like [`Listers::start`], but each cache starts on first use.
    pub fn idle(rows: &[Resource], backing: &Backing) -> Self {
        Self::build(rows, backing, |row, served, others| Lister::idle(row, served, &others, backing))
    }

    fn build(
        rows: &[Resource],
        backing: &Backing,
        lister: impl Fn(Resource, Vec<Resource>, Vec<Resource>) -> Arc<Lister>,
    ) -> Self {
        let settings = &backing.settings;
        let mut listers = HashMap::new();
        for row in stored_rows(rows) {
            let versions = rows.iter().filter(|r| r.storage_path == row.storage_path && r.is_stored()).cloned();
            let (served, others): (Vec<Resource>, Vec<Resource>) = versions.partition(|r| settings.serves(r));
            if served.is_empty() && others.iter().all(|r| Enablement::is_off_by_default(&r.version)) {
                continue;
            }
            let place = GroupResource::new(row.group.clone(), row.plural.clone());
            listers.insert(place, lister(row, served, others));
        }
        ByResource(listers)
    }

    /// Returns a resolver for services or, with `to_endpoints`, their endpoints, reached through `egress`.
    pub fn services(&self, to_endpoints: bool, egress: Egress) -> Arc<Resolver> {
        let (services, slices) = (self.of("", "services"), self.of("discovery.k8s.io", "endpointslices"));
        Arc::new(Resolver {
            services: services.cache().clone(),
            service_prefix: services.prefix().into(),
            slices: slices.cache().clone(),
            slice_prefix: slices.prefix().into(),
            to_endpoints,
            egress,
        })
    }
}

impl Registries {
    /// Creates a registry for each lister.
    pub fn new(listers: &Listers, admission: &Arc<dyn Admission>) -> Self {
        let registry = |lister: &Arc<Lister>| Arc::new(Registry::new(lister.clone(), admission.clone()));
        ByResource(listers.0.iter().map(|(place, lister)| (place.clone(), registry(lister))).collect())
    }

    /// Replaces a resource's registry, if the resource exists.
    pub fn change(&mut self, group: &str, plural: &str, change: impl FnOnce(Registry) -> Registry) {
        if let Some(registry) = self.0.get_mut(&GroupResource::new(group, plural)) {
            *registry = Arc::new(change(Registry::clone(registry)));
        }
    }
}

/// Returns a storage version row for each storage path, deriving it from another version if needed.
fn stored_rows(rows: &[Resource]) -> Vec<Resource> {
    let rows = rows.iter().filter(|row| row.is_stored());
    let mut stored: Vec<Resource> = rows.clone().filter(|row| row.is_storage_version()).cloned().collect();
    for row in rows {
        if !stored.iter().any(|known| known.storage_path == row.storage_path) {
            let GroupVersion { group, version } = row.storage_version.clone();
            stored.push(Resource { group, version, conversion: None, ..row.clone() });
        }
    }
    stored
}
