//! Serves custom resources. Each served version of a CRD is one row in the resource table, and all share one registry.

mod conversion;
mod conversion_response;
mod create_gate;
mod generation;
mod inspect;
mod metrics;
mod rows;
mod schemas;
mod strategy;
mod tables;
mod webhook;

use std::sync::{Arc, Weak};

use apimachinery::{
    Str,
    meta::{GroupResource, Meta},
};
use arc_swap::ArcSwap;
use bytes::Bytes;
pub(crate) use create_gate::CreateGate;
use generic_server::{
    custom::CustomStrategy,
    table::{ResourceTable, TableEntry, Visibility},
};
use histograms::owned::Owner;
pub use inspect::{Inspection, inspect};
pub(crate) use inspect::{idle_lister, unserved_rows, unserved_webhook};
pub use metrics::ConversionMetrics;
use registry::{Backing, Lister, Registry, Resolver, admission::Admission, resource::Resource};
use storage::cache::{CacheLineage, Object};
pub(crate) use tables::Tables;

use self::{generation::ServedGeneration, schemas::Schemas, webhook::Webhook};
use crate::definition::{
    Definition, ESTABLISHED, NAMES_ACCEPTED, Names, STORAGE_MIGRATED, TERMINATING, condition, has_bad_ca_bundle,
    is_true,
};

/// The storage paths of built-in resources that have the form of a custom resource's.
const BUILT_IN_PATHS: [&str; 2] =
    ["apiextensions.k8s.io/customresourcedefinitions", "apiregistration.k8s.io/apiservices"];

/// The dependencies for serving custom resources.
#[derive(Clone)]
pub(crate) struct Dependencies {
    /// The storage for objects.
    pub(crate) backing: Backing,
    /// The admission chain for writes.
    pub(crate) admission: Arc<dyn Admission>,
    /// The service resolver for webhooks.
    pub(crate) services: Arc<Resolver>,
    pub(crate) metrics: Arc<ConversionMetrics>,
    /// The lister of CRDs.
    pub(crate) definitions: Arc<Lister>,
    /// The table that has their rows.
    pub(crate) table: Weak<ArcSwap<ResourceTable>>,
}

/// The resource that one CRD serves.
pub(crate) struct Served {
    uid: Str,
    schemas: Arc<Schemas>,
    generation: Arc<ServedGeneration>,
    creates: Arc<CreateGate>,
    /// The caches of all its specs.
    lineage: Arc<CacheLineage>,
    names: Names,
    terminating: bool,
    visibility: Visibility,
    registry: Arc<Registry>,
    strategy: Arc<CustomStrategy>,
    webhook: Option<Arc<Webhook>>,
    /// Keeps the series of the webhook's conversions.
    _series: Vec<Owner>,
    entries: Vec<Arc<TableEntry>>,
}

impl Served {
    /// Builds the served resource of a CRD, given its JSON and what was served for its previous spec. `crd` is its
    /// stored state, unless it is about to be created.
    ///
    /// Returns `None` until its names are accepted, and if its objects would be those of a built-in resource.
    pub(crate) fn new(
        view: Definition<'_>,
        crd: Option<&Object>,
        text: &Bytes,
        previous: Option<&Served>,
        dependencies: &Dependencies,
    ) -> Option<Self> {
        if !has_names(view) {
            return None;
        }
        let (names, terminating) = (view.accepted_names(), is_terminating(view));
        let gate = || CreateGate::new(GroupResource::new(view.group(), view.asked_names().plural));
        let creates = previous.map_or_else(gate, |previous| previous.creates.clone());
        creates.set_closed(terminating);
        let schemas = Schemas::new(view, text.clone());
        let strategy = strategy::of(view, &schemas, creates.clone());
        let webhook = Webhook::of(view, &strategy, &dependencies.services, &dependencies.metrics);
        let rows = shown(rows::rows(view, &names, terminating, &strategy, webhook.as_ref()), dependencies);
        let stored = rows.iter().find(|row| row.is_storage_version())?;
        if BUILT_IN_PATHS.contains(&stored.storage_path.as_str()) {
            return None;
        }
        let lister = Lister::of_schemas(stored.clone(), &rows, &schemas.fingerprint(), &dependencies.backing);
        let generation = ServedGeneration::new(crd, &schemas, &lister, dependencies);
        lister.set_generation(generation.clone());
        let lineage = previous.map(|previous| previous.lineage.clone()).unwrap_or_default();
        lister.set_lineage(lineage.clone());
        if let Some(previous) = previous {
            previous.generation.replaced.cancel();
            previous.registry.mark_outdated();
        }
        let registry = Arc::new(Registry::new(lister, dependencies.admission.clone()).reserving(creates.clone()));
        let converted = webhook.iter().flat_map(|_| view.versions());
        Some(Served {
            _series: converted
                .map(|version| dependencies.metrics.owner(Meta::of(view.0).name(), &version.name()))
                .collect(),
            uid: view.uid(),
            entries: rows::entries(view, rows, &registry, &schemas),
            schemas,
            generation,
            creates,
            lineage,
            names,
            terminating,
            visibility: visibility(view),
            registry,
            strategy,
            webhook,
        })
    }

    /// Returns whether this is the JSON of the CRD that is served.
    pub(crate) fn is_of(&self, text: &[u8]) -> bool {
        self.schemas.has_text(text)
    }

    /// Returns whether a CRD with this JSON has the spec that is served.
    pub(crate) fn has_spec_of(&self, view: Definition<'_>, text: &[u8]) -> bool {
        self.schemas.are_of(view, text)
    }

    /// Applies a change that left the CRD's spec alone. Returns whether the rows changed.
    pub(crate) fn update(&mut self, view: Definition<'_>, text: &Bytes, dependencies: &Dependencies) -> bool {
        self.share(text);
        let (names, terminating) = (view.accepted_names(), is_terminating(view));
        if names == self.names && terminating == self.terminating && visibility(view) == self.visibility {
            return false;
        }
        self.creates.set_closed(terminating);
        let rows = shown(rows::rows(view, &names, terminating, &self.strategy, self.webhook.as_ref()), dependencies);
        self.entries = rows::entries(view, rows, &self.registry, &self.schemas);
        (self.names, self.terminating, self.visibility) = (names, terminating, visibility(view));
        true
    }

    /// Keeps this JSON of the CRD, whose spec is the one served, in place of an older copy.
    pub(crate) fn share(&self, text: &Bytes) {
        self.schemas.share(text.clone());
    }

    /// Returns the CRD's UID.
    pub(crate) fn uid(&self) -> Str {
        self.uid.clone()
    }

    /// Returns the registry of its objects.
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Returns the gate that creates pass.
    pub(crate) fn creates(&self) -> &Arc<CreateGate> {
        &self.creates
    }

    /// Stops the watches and the cache after a grace period for in-flight requests.
    pub(crate) fn stop(self) {
        tokio::spawn(async move {
            tokio::time::sleep(rows::GRACE).await;
            self.registry.stop();
            if let Some(webhook) = &self.webhook {
                webhook.close();
            }
        });
    }
}

/// Returns whether a CRD has the accepted names that serving it requires.
pub(crate) fn has_names(definition: Definition<'_>) -> bool {
    is_true(definition.0, NAMES_ACCEPTED) || is_true(definition.0, ESTABLISHED)
}

/// Lists a CRD that is established or about to be, so that no client sees the condition and then misses the resource.
fn visibility(definition: Definition<'_>) -> Visibility {
    if is_true(definition.0, ESTABLISHED) || !has_bad_ca_bundle(definition.0) {
        Visibility::Listed
    } else {
        Visibility::Unlisted
    }
}

/// Returns whether `--migrate-custom-resources` has ever begun on a CRD, on any replica.
pub(crate) fn is_migrated(definition: Definition<'_>) -> bool {
    condition(definition.0, STORAGE_MIGRATED).is_some()
}

fn is_terminating(definition: Definition<'_>) -> bool {
    is_true(definition.0, TERMINATING) || definition.is_deleting()
}

/// Adjusts how rows appear in discovery to this server's feature gates.
fn shown(mut rows: Vec<Resource>, dependencies: &Dependencies) -> Vec<Resource> {
    rows.iter_mut().for_each(|row| row.show_hash(&dependencies.backing.settings.features));
    rows
}
