//! Serves custom resources. Each served version of a CRD is one row in the resource table, and all share one registry.

mod columns;
mod conversion;
mod conversion_response;
mod jsonpath;
mod metrics;
mod rows;
mod strategy;
mod tables;
mod webhook;

use std::sync::Arc;

use apimachinery::{Str, Value};
use generic_server::table::TableEntry;
pub use metrics::ConversionMetrics;
use outbound::Resolver;
use registry::{Backing, Lister, Registry, admission::Admission, resource::Resource};
pub(crate) use tables::Tables;

use self::{strategy::CustomStrategy, webhook::Webhook};
use crate::definition::{CrdLister, Definition, ESTABLISHED, NAMES_ACCEPTED, Names, TERMINATING, is_true};

/// The dependencies for serving custom resources.
#[derive(Clone)]
pub(crate) struct Dependencies {
    /// The CRD lister.
    pub(crate) crds: Arc<CrdLister>,
    /// The storage for objects.
    pub(crate) backing: Backing,
    /// The admission chain for writes.
    pub(crate) admission: Arc<dyn Admission>,
    /// The service resolver for webhooks.
    pub(crate) services: Arc<Resolver>,
    pub(crate) metrics: Arc<ConversionMetrics>,
}

/// The resource that one CRD serves.
pub(crate) struct Served {
    uid: Str,
    group: Str,
    /// A counter of changes that affect the rows' schemas.
    generation: i64,
    names: Names,
    terminating: bool,
    registry: Arc<Registry>,
    strategy: Arc<CustomStrategy>,
    webhook: Option<Arc<Webhook>>,
    entries: Vec<Arc<TableEntry>>,
}

impl Served {
    /// Builds a CRD's served resource; `None` until its names are accepted. `revision` is the CRD's.
    pub(crate) fn new(definition: &Value, revision: u64, dependencies: &Dependencies) -> Option<Self> {
        if !is_true(definition, NAMES_ACCEPTED) && !is_true(definition, ESTABLISHED) {
            return None;
        }
        let view = Definition(definition);
        let names = view.accepted_names();
        let terminating = is_true(definition, TERMINATING);
        let strategy = Arc::new(CustomStrategy::new(view, &dependencies.crds));
        strategy.set_terminating(terminating);
        let webhook = Webhook::of(view, &strategy, &dependencies.services, &dependencies.metrics);
        let rows = shown(rows::rows(view, &names, terminating, &strategy, webhook.as_ref()), dependencies);
        let stored = rows.iter().find(|row| row.is_storage_version())?;
        let lister = Lister::custom(stored.clone(), &rows, revision, &dependencies.backing);
        let registry = Arc::new(Registry::new(lister, dependencies.admission.clone()));
        Some(Served {
            uid: view.uid(),
            group: view.group(),
            generation: view.generation(),
            entries: rows::entries(view, rows, &registry),
            names,
            terminating,
            registry,
            strategy,
            webhook,
        })
    }

    /// Applies a change to the CRD. Returns whether the rows changed.
    pub(crate) fn update(&mut self, definition: &Value, revision: u64, dependencies: &Dependencies) -> bool {
        let view = Definition(definition);
        if view.generation() != self.generation {
            if let Some(new) = Served::new(definition, revision, dependencies) {
                let old = std::mem::replace(self, new);
                old.stop();
            }
            return true;
        }
        let names = view.accepted_names();
        let terminating = is_true(definition, TERMINATING);
        if names == self.names && terminating == self.terminating {
            return false;
        }
        self.strategy.set_terminating(terminating);
        let rows = shown(rows::rows(view, &names, terminating, &self.strategy, self.webhook.as_ref()), dependencies);
        self.entries = rows::entries(view, rows, &self.registry);
        (self.names, self.terminating) = (names, terminating);
        true
    }

    /// Returns the CRD's UID.
    pub(crate) fn uid(&self) -> Str {
        self.uid.clone()
    }

    /// Returns the version names, if there are several.
    pub(crate) fn versions(&self) -> Vec<Str> {
        self.registry.versions().iter().map(|row| row.version.clone()).collect()
    }

    /// Returns the registry of its objects.
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Stops the watches and the cache after a grace period for in-flight requests.
    pub(crate) fn stop(self) {
        tokio::spawn(async move {
            tokio::time::sleep(rows::GRACE).await;
            self.registry.stop();
        });
    }
}

/// Adjusts how rows appear in discovery to this server's feature gates.
fn shown(mut rows: Vec<Resource>, dependencies: &Dependencies) -> Vec<Resource> {
    rows.iter_mut().for_each(|row| row.show_hash(&dependencies.backing.settings.features));
    rows
}
