//! Passes the flags that concern the whole chain to the builder of its front.

use std::sync::Arc;

use admission::RestMapper;
use anyhow::Result;
use apimachinery::compatibility::NEWEST;
use authn::TokenAuthenticators;
use authz::config::AuthorizerType;
use configuration::config::Config;
use generic_server::{
    Options,
    pipeline::{Authentication, Cors},
    server::{Builder, PreparedServer},
    tracer::Exporting,
};
use kube_core::{groups::apiserverinternal::StorageVersionPublisher, service_accounts::KeySource};
use outbound::egress::{Egress, Network};
use registry::{
    Registries,
    features::{FeatureGate, Minor},
};
use traces::Tracer;

use super::{
    assembly::{Access, Assembly, Storage},
    auditing, health, identity, pages, refusals, remotes,
};
use crate::build_info;

impl Assembly<'_> {
    /// Makes the aggregator the front of the chain.
    pub(super) fn front(
        &self,
        aggregator: Builder,
        core: &Registries,
        storage: &Storage,
        access: Access,
        token_keys: KeySource,
    ) -> Result<Builder> {
        let Assembly { config, egress, server, metrics, lifecycle, tables, environment, .. } = self;
        let mut front = self.with_storage_versions(aggregator, core);
        if let Some(log) = self.activity() {
            front = log.in_front_of(front.build(), &storage.listers, RestMapper(tables.all()));
        }
        let mut front = pages::add(front, config, storage, tables.all(), token_keys);
        if let Some(log) = self.refusals() {
            front = front.unlisted("/debug/refusals", log.clone());
        }
        Ok(health::add(front, config, storage.backing.encryption.as_ref())
            .unlisted(status::PATH, Arc::new(self.status.clone()))
            .options(options(config))
            .lifecycle((*lifecycle).clone())
            .build_info(build_info::build(&config.version, config.versions))
            .metrics(metrics.clone(), config.shown_metrics.clone())
            .auditor(auditing::auditor(self)?)
            .tracing(environment.step(tracing(config, server, egress, metrics.registry()))?.flatten())
            .cors(environment.step(cors(config))?.flatten())
            .flow_control(access.flow_control)
            .authorizer(refusals::authorizer(access.authorizer, self.refusals())))
    }

    /// Publishes the versions that this server reads and writes, if that API is served, and holds writes back until
    /// then.
    fn with_storage_versions(&self, aggregator: Builder, core: &Registries) -> Builder {
        let publishes = self.config.features.enabled(FeatureGate::StorageVersionAPI) && !self.config.is_read_only;
        let registry = core.get("internal.apiserver.k8s.io", "storageversions");
        let Some(registry) = registry.filter(|_| publishes) else {
            return aggregator;
        };
        let publisher = StorageVersionPublisher::new(registry, RestMapper(self.tables.all()), &self.host);
        publisher.guarding(aggregator.build()).tasks([publisher.task()])
    }

    pub(super) fn authentication(&self, tokens: Arc<TokenAuthenticators>) -> Authentication {
        identity::authentication(self.config, self.pki, &self.authorities, tokens, &self.metrics)
    }

    /// Starts what needs the finished server: calls to itself, backups and the status report.
    pub(super) fn connect(&self, server: &mut PreparedServer, storage: &Storage) -> Result<()> {
        remotes::open_loopback(&self.egress, &server.pipeline);
        if !self.config.is_read_only {
            self.start_backups(server, storage)?;
        }
        let kubernetes = status::KubernetesVersion {
            served: Minor(self.config.versions.emulated).to_string(),
            origin: self.config.version_origin().to_owned(),
            newest: Minor(NEWEST).to_string(),
        };
        let parts = status::Server::new(server, self.tables.all(), &self.host, &self.config.version, kubernetes);
        let authorization = &self.config.authorization;
        // Only a webhook can deny what a later authorizer would allow.
        let mut types =
            authorization.authorizers.iter().map(|it| it.of_type).take_while(|it| *it != AuthorizerType::Webhook);
        let allows_all = types.any(|it| it == AuthorizerType::AlwaysAllow);
        // A configuration file may be reloaded with other authorizers.
        self.status.set_server(if allows_all && authorization.file.is_none() {
            parts.without_authorization()
        } else {
            parts
        });
        Ok(())
    }

    #[cfg_attr(not(feature = "continuous-backup"), allow(unused_variables, reason = "only it uses the source"))]
    fn start_backups(&self, server: &mut PreparedServer, storage: &Storage) -> Result<()> {
        let source = backup::serve(
            self.config,
            self.pki,
            (storage.stores.embedded.clone(), storage.backing.encryption.clone()),
            self.metrics.registry(),
            (&server.ready, self.lifecycle),
            super::continuous::schedule_encryptor(self.config)?,
        )?;
        #[cfg(feature = "continuous-backup")]
        if let Some((source, settings)) = source.zip(self.config.backups.continuous.clone()) {
            continuous_backup::Backup::open(settings, self.config)?.start(source, server)?;
        }
        Ok(())
    }
}

fn options(config: &Config) -> Options {
    let mut options = Options::default();
    let (requests, health) = (&mut options.requests, &mut options.health);
    requests.timeout = config.requests.timeout;
    requests.max_reads = config.requests.max_reads;
    requests.max_writes = config.requests.max_writes;
    requests.refused_until_ready = config.requests.refused_until_ready;
    health.store_timeout = config.storage.health_timeout;
    health.store_ready_timeout = config.storage.ready_timeout;
    health.livez_grace_period = config.requests.livez_grace_period;
    health.cache_sync_timeout = config.storage.initialization_timeout;
    health.object_count_period = config.storage.count_period;
    health.store_size_period = config.storage.size_period;
    options.profiling = config.profiling;
    options
}

/// Builds the configured tracer, and starts its exporter.
fn tracing(
    config: &Config,
    server: &str,
    egress: &Egress,
    metrics: &prometheus::Registry,
) -> Result<Option<(Tracer, Exporting)>> {
    let start = |tracing: &generic_server::tracer::Tracing| {
        tracing.start("apiserver", server, egress.to(Network::ControlPlane), metrics)
    };
    Ok(config.tracing.as_ref().map(start).transpose()?)
}

fn cors(config: &Config) -> Result<Option<Cors>> {
    let origins = &config.requests.cors_allowed_origins;
    if origins.is_empty() {
        return Ok(None);
    }
    Cors::new(origins).map(Some).map_err(|why| anyhow::anyhow!("--cors-allowed-origins: {why}"))
}
