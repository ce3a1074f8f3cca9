//! The chain as its parts, for a program that serves and stops it by itself.

use std::sync::Arc;

use anyhow::Result;
use audit::Auditor;
use configuration::config::Config;
use generic_server::{
    pipeline::Pipeline,
    server::PreparedServer,
    tasks::Tasks,
    tracer::Exporting,
    transport::{Lifecycle, Listener},
};
use pki::Pki;
use storage::Store;

use super::{Environment, assemble};

/// The server chain, ready to serve, and the components that must shut down with it.
pub struct Chain {
    /// The bound port.
    pub listener: Listener,
    /// The request entry point.
    pub pipeline: Arc<Pipeline>,
    /// Background tasks.
    pub tasks: Tasks,
    /// The auditor. Its backends are flushed after requests drain.
    pub auditor: Option<Arc<Auditor>>,
    /// The trace exporter, stopped after requests drain.
    pub exporting: Option<Exporting>,
    /// The main store, closed last.
    pub store: Arc<dyn Store>,
    /// Per-resource stores, closed with the main one.
    pub others: Vec<Arc<dyn Store>>,
}

/// Opens the store, builds and links the servers, binds the port, and starts the background tasks.
pub async fn build(config: &Config, pki: &Pki, lifecycle: &Lifecycle) -> Result<Chain> {
    let PreparedServer { listener, pipeline, tasks, exporting, mut stores, .. } =
        assemble(config, pki, lifecycle, &Environment::default()).await?.prepare().await?;
    let (auditor, store) = (pipeline.auditor.clone(), stores.remove(0));
    Ok(Chain { listener, pipeline, tasks, auditor, exporting, store, others: stores })
}
