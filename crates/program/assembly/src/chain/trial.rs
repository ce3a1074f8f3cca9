//! A read-only server without clients of its own, which `check --compare` asks in process.

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use admission::WebhookInventory;
use anyhow::{Context as _, Result, ensure};
use authn::oidc::Issuers;
use configuration::config::Config;
use generic_server::{pipeline::Pipeline, transport::Lifecycle};
use outbound::egress::Egress;
use pki::Pki;
use registry::Resolver;

use super::{Environment, assemble};

/// How long the caches may take to load.
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The server, and its ways to other servers. It runs until its runtime ends.
pub struct TrialServer {
    /// The entry point of requests.
    pub pipeline: Arc<Pipeline>,
    /// The admission webhooks.
    pub webhooks: WebhookInventory,
    /// The identity providers, if there are any.
    pub issuers: Option<Arc<Issuers>>,
    /// The way to Services.
    pub resolver: Arc<Resolver>,
    /// The proxies of outbound connections.
    pub egress: Egress,
}

impl TrialServer {
    /// Starts a server with the settings of a live one, and waits for its caches.
    #[boxed::future]
    pub async fn start(config: &Config) -> Result<Self> {
        ensure!(config.storage.etcd.is_some(), "--etcd-servers is not set");
        let mut config = config.clone().into_read_only();
        // A chain is prepared with a port. No connection to this one is accepted, and it closes at the return.
        (config.serving.bind.address, config.serving.bind.port) = (Ipv4Addr::LOCALHOST.into(), 0);
        // The live server audits and traces the same requests.
        (config.audit.log, config.audit.webhook, config.tracing) = (None, None, None);
        // An unreadable object prevents readiness, and the rest is still worth comparing.
        config.requests.refused_until_ready = false;
        config.storage.initialization_timeout = LOAD_TIMEOUT;

        let (pki, _) = Pki::inspect(&config.pki());
        let (lifecycle, environment) = (Lifecycle::new(config.serving.shutdown.clone()), Environment::default());
        let chain = assemble(&config, &pki, &lifecycle, &environment, None).await?;
        let (webhooks, issuers) = (chain.assembly.webhooks.get().cloned(), chain.assembly.issuers.get().cloned());
        let (resolver, egress) = (chain.storage.resolver.clone(), chain.assembly.egress.clone());
        let server = chain.prepare().await?;
        tokio::time::timeout(LOAD_TIMEOUT, server.tasks.wait_started()).await.context("cannot load the objects")?;
        Ok(Self { pipeline: server.pipeline, webhooks: webhooks.unwrap_or_default(), issuers, resolver, egress })
    }
}
