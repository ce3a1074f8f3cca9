//! The server for CRDs and custom resources, last in the server chain.

use std::{collections::HashMap, sync::Arc};

use arc_swap::ArcSwap;
use generic_server::{
    server::{Builder, GenericServer, ServerScope},
    table::{ResourceTable, TableEntry},
    tasks::Task,
};
use registry::{Backing, Lister, Registry, Resolver, admission::Admission};

use crate::{
    controller::{self, Acceptances, Controller, Refresh, Settle},
    definition,
    guard::{Guard, Safeguards},
    serving::{ConversionMetrics, Dependencies},
};

/// The inputs for building the apiextensions server.
pub struct ExtensionsBuilder<'a> {
    backing: &'a Backing,
    admission: &'a Arc<dyn Admission>,
    services: &'a Arc<Resolver>,
    table: &'a Arc<ArcSwap<ResourceTable>>,
    safeguards: Option<Safeguards>,
}

/// The apiextensions server and the handles that other components need.
pub struct ApiExtensions {
    /// The server.
    pub server: Arc<GenericServer>,
    /// The definitions.
    pub definitions: Arc<Registry>,
    /// The background tasks.
    pub tasks: Vec<Task>,
    /// The conversion metrics.
    pub metrics: Arc<ConversionMetrics>,
}

impl<'a> ExtensionsBuilder<'a> {
    /// `services` resolves conversion webhooks. `table` receives the CRD rows, and custom resource rows as they are added
    /// and removed.
    pub fn new(
        backing: &'a Backing,
        admission: &'a Arc<dyn Admission>,
        services: &'a Arc<Resolver>,
        table: &'a Arc<ArcSwap<ResourceTable>>,
    ) -> Self {
        Self { backing, admission, services, table, safeguards: None }
    }

    /// Has writes to CRDs checked against the stored objects.
    #[must_use]
    pub fn safeguards(self, safeguards: Safeguards) -> Self {
        Self { safeguards: Some(safeguards), ..self }
    }

    /// Builds the server. Requests that it does not handle get a 404.
    pub fn build(self) -> ApiExtensions {
        let Self { backing, admission, services, table, safeguards } = self;
        let mut row = definition::row();
        row.show_hash(&backing.settings.features);
        let lister = Lister::start(row.clone(), backing);
        let metrics = Arc::new(ConversionMetrics::new());
        let dependencies = Dependencies {
            backing: backing.clone(),
            admission: admission.clone(),
            services: services.clone(),
            metrics: metrics.clone(),
            definitions: lister.clone(),
            table: Arc::downgrade(table),
        };
        let protects_all = safeguards.as_ref().is_some_and(|safeguards| safeguards.protects_all);
        let admission: Arc<dyn Admission> = match safeguards {
            Some(safeguards) => Arc::new(Guard { dependencies: dependencies.clone(), safeguards }),
            None => admission.clone(),
        };
        let plain = Registry::new(lister, admission);
        let controller = Arc::new(Controller::new(Arc::new(plain.clone()), table.clone(), dependencies, protects_all));
        let definitions = Arc::new(plain.reserving(Arc::new(Acceptances(controller.clone()))));
        let entry = Arc::new(TableEntry {
            row,
            registry: Some(definitions.clone()),
            endpoints: HashMap::new(),
            after_write: Some(Arc::new(Settle(controller.clone()))),
            openapi: Default::default(),
        });
        let own = ResourceTable::new([entry].into_iter().filter(|e| backing.settings.serves(&e.row)));
        table.store(Arc::new(own.loading(Arc::new(Refresh(controller.clone())))));
        let server = Builder::new("apiextensions", ServerScope::Groups).table(table.clone()).build();
        ApiExtensions { server, definitions, tasks: controller::tasks(&controller), metrics }
    }
}
