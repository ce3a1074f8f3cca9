//! A control plane in memory for `validate`, without a port, files, keys, or any way to reach another server.

use std::sync::Arc;

use admission::RestMapper;
use anyhow::{Error, Result};
use configuration::config::Config;
use generic_server::{
    pipeline::{Authentication, Concurrency, Impersonation, Pipeline},
    server::{Builder, GenericServer, ServerScope},
    table::{Endpoints, ResourceTable, entries},
    tasks::Tasks,
    transport::Lifecycle,
};
use parking_lot::Mutex;
use pki::Pki;
use registry::{Listers, Registries};
use validate::engine::{Cluster, Collector};

use super::{
    Environment,
    assembly::{Access, Assembly, Storage},
};

/// Builds the servers as a dry run does, and has them create the objects that every cluster starts with.
#[boxed::future]
pub async fn cluster(config: &Config) -> Result<Cluster> {
    let collector = Collector::default();
    if !config.admission.configs.is_empty() {
        collector.keep_managed_fields();
    }
    let environment =
        Environment { dry_run: Some(Mutex::default()), collector: Some(collector.clone()), ..Environment::default() };
    let (pki, lifecycle) = (Pki::given(&config.pki()), Lifecycle::new(config.serving.shutdown.clone()));
    let assembly = Assembly::new(config, &pki, &lifecycle, &environment)?;
    let storage = assembly.storage(None).await?;
    // The other steps can only complain of the data directory, which is not used.
    take_errors(&environment);
    let access = assembly.access(&storage)?;
    take_errors(&environment).into_iter().next().map_or(Ok(()), Err)?;

    let extensions = assembly.apiextensions(&storage, &access);
    let (core, _) = assembly.kube_core(&storage, &access, extensions.server.clone()).await?;
    let front = assembly.api_services(&storage, &access, core.server);
    let (lasting, bootstrap) = (Tasks::start(extensions.tasks)?, Tasks::start(core.tasks)?);
    lasting.wait_started().await;
    bootstrap.wait_started().await;
    // They would go on to repair what documents change, at times of their own.
    bootstrap.stop().await;

    let pipeline = assembly.pipeline(front, assembly.authentication(core.tokens), access);
    let tables = RestMapper(assembly.tables.all());
    Ok(Cluster::new(Arc::new(pipeline), tables, storage.listers, storage.backing.store, collector))
}

fn take_errors(environment: &Environment) -> Vec<Error> {
    let errors = environment.dry_run.iter().map(|errors| errors.lock());
    errors.flat_map(|mut errors| std::mem::take(&mut *errors)).collect()
}

impl Assembly<'_> {
    /// Stands in for the aggregator: it stores APIServices, but never routes a request by them.
    fn api_services(&self, storage: &Storage, access: &Access, delegate: Arc<GenericServer>) -> Arc<GenericServer> {
        let (rows, tables) = (vec![aggregator::api_services()], self.tables);
        let registries = Registries::new(&Listers::start(&rows, &storage.backing), &access.admission);
        let entries = entries(rows, &storage.backing.settings, &registries, &Endpoints::new());
        tables.aggregator.store(Arc::new(ResourceTable::new(entries)));
        tables.custom.rcu(|custom| custom.behind(&[&tables.aggregator.load(), &tables.core.load()]));
        Builder::new("aggregator", ServerScope::Groups).table(tables.aggregator.clone()).delegate(delegate).build()
    }

    /// Builds the pipeline, which a builder does only along with a port.
    fn pipeline(&self, front: Arc<GenericServer>, authentication: Authentication, access: Access) -> Pipeline {
        Pipeline {
            front,
            auditor: None,
            authentication,
            tracer: None,
            impersonation: Impersonation::new(false, self.metrics.registry()),
            authorizer: access.authorizer,
            authorizes_selectors: false,
            concurrency: Concurrency::InFlight { reads: None, writes: None },
            ready: None,
            cors: None,
            request_timeout: self.config.requests.timeout,
            min_watch_timeout: self.config.requests.min_watch_timeout,
            compress: false,
            serves_cbor: false,
            parts_with_strangers: false,
            metrics: self.metrics.clone(),
            lifecycle: self.lifecycle.clone(),
        }
    }
}
