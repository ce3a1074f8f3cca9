//! Gives each of the three servers, and the controllers, their options.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use ::controllers::PipelineSlot;
use aggregator::Aggregator;
use anyhow::{Context as _, Result};
use apiextensions::{ApiExtensions, ExtensionsBuilder, Safeguards};
use apimachinery::meta::ip::Cidr;
use configuration::config::Config;
use generic_server::{server::GenericServer, tasks::Task};
use kube_core::{
    KubeCore,
    allocators::{self, Reconciler},
    service_accounts::KeySource,
};

use super::{
    assembly::{Access, Assembly, Storage},
    controllers::controllers,
    identity, remotes,
};

impl Assembly<'_> {
    pub(super) fn apiextensions(&self, storage: &Storage, access: &Access) -> ApiExtensions {
        let mut builder =
            ExtensionsBuilder::new(&storage.backing, &access.admission, &storage.resolver, &self.tables.custom);
        // `validate` compares CRDs itself, to report at the objects' lines.
        if self.environment.collector.is_none() {
            let mut safeguards = Safeguards::new(access.authorizer.clone());
            safeguards.warns = self.config.custom_resources.warns_of_changes;
            safeguards.protects_all = self.config.custom_resources.protects_all;
            builder = builder.safeguards(safeguards);
        }
        let extensions = builder.build();
        storage.definitions.get_or_init(|| extensions.definitions.lister().clone());
        extensions.metrics.register(self.metrics.registry());
        extensions
    }

    /// Also returns the keys of service account tokens.
    pub(super) async fn kube_core(
        &self,
        storage: &Storage,
        access: &Access,
        delegate: Arc<GenericServer>,
    ) -> Result<(KubeCore, KeySource)> {
        let Assembly { config, pki, egress, metrics, address, environment, .. } = self;
        let service_accounts = identity::service_accounts(config, pki, metrics, environment).await?;
        let kubelets = environment.step(remotes::kubelets(config, pki, egress, metrics.registry()))?;
        let keys = service_accounts.keys.clone();
        let options = kube_core::CoreOptions {
            backing: &storage.backing,
            listers: &storage.listers,
            admission: &access.admission,
            authorizer: &access.authorizer,
            table: &self.tables.core,
            delegate,
            network: &service_network(config, address.port()),
            tokens: identity::bearer_tokens(self)?,
            service_accounts,
            metrics: metrics.registry(),
            trust: self.authorities.trust.clone(),
            own_authorities: identity::own_authorities(config, environment),
            kubelets: kubelets.unwrap_or_default(),
            address: identity::external_address(config, *address),
            peer_address: remotes::peer_address(config, address.port()),
            host: self.host.clone(),
            leadership: config.leadership,
            flow_control: access.flow_control.as_ref(),
        };
        let core = kube_core::build(options);
        Ok((core.map_err(|why| anyhow::anyhow!("cannot load the kubelet client certificate or CA: {why}"))?, keys))
    }

    pub(super) fn aggregator(
        &self,
        storage: &Storage,
        access: &Access,
        delegate: Arc<GenericServer>,
    ) -> Result<Aggregator> {
        let Assembly { config, egress, server, metrics, tables, address, environment, .. } = self;
        let client = environment.step(remotes::proxy_client(self.pki))?.unwrap_or_default();
        let peers =
            remotes::peers(config, &storage.listers, egress, (server, &client, address.port()), metrics.registry());
        let peers = environment.step(peers)?.flatten();
        let options = aggregator::AggregatorOptions {
            backing: &storage.backing,
            admission: &access.admission,
            table: tables.aggregator.clone(),
            delegate,
            core: tables.core.clone(),
            custom: tables.custom.clone(),
            resolver: storage.resolver.clone(),
            client: client.clone(),
            address: identity::external_address(config, *address),
            rejects_redirects: config.proxying.reject_redirects,
            peers,
        };
        let aggregator = aggregator::build(options).map_err(|why| anyhow::anyhow!("--peer-ca-file: {why}"))?;
        let available = aggregator::Availability::new(aggregator.registry.cache().clone());
        metrics.registry().register(Box::new(available)).context("cannot register APIService metrics")?;
        Ok(aggregator)
    }

    pub(super) fn controllers(
        &self,
        storage: &Storage,
        extensions: &ApiExtensions,
        keys: KeySource,
    ) -> Result<(Vec<Task>, PipelineSlot)> {
        let sources = (&storage.listers, extensions.definitions.lister(), self.tables.all());
        let built =
            controllers(self.config, self.pki, sources, keys, (self.metrics.registry(), &self.environment.backlog));
        Ok(self.environment.step(built)?.unwrap_or_default())
    }
}

/// Builds the settings for service address and port allocation.
fn service_network(config: &Config, port: u16) -> allocators::NetworkSettings {
    let address = config.serving.public_address();
    let ranges = config.services.cluster_ip_ranges.iter();
    allocators::NetworkSettings {
        ranges: ranges.map(|range| Cidr { ip: range.network, prefix: range.prefix }).collect(),
        node_ports: config.services.node_ports,
        // Do not publish an address that others cannot reach as a service endpoint.
        reconciler: if address.is_some() { config.services.reconciler } else { Reconciler::None },
        address: address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        port,
        kubernetes_node_port: config.services.kubernetes_node_port,
    }
}
