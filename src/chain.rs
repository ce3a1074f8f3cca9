//! The server chain: aggregator → kube-core → apiextensions → 404, built in reverse order.

pub(crate) mod admission_chain;
mod assembly;
pub(crate) mod auditing;
pub(crate) mod authorization;
pub(crate) mod controllers;
pub(crate) mod encryption;
mod front;
mod health;
pub(crate) mod identity;
mod pages;
mod parts;
pub(crate) mod remotes;
mod servers;
pub(crate) mod stores;
mod uncached;

use anyhow::Result;
use assembly::Assembly;
pub(crate) use assembly::{Environment, settings};
pub(crate) use front::tracing;
use generic_server::{server::PreparedServer, transport::Lifecycle};
pub use parts::{Chain, build};

use crate::{config::Config, pki::Pki};

/// Opens the store, builds and links the servers, binds the port, and starts the background tasks.
pub(crate) async fn prepare(
    config: &Config,
    pki: &Pki,
    lifecycle: &Lifecycle,
    environment: &Environment,
) -> Result<PreparedServer> {
    let mut assembly = Assembly::new(config, pki, lifecycle, environment)?;
    let storage = assembly.storage().await?;
    let access = assembly.access(&storage)?;

    let extensions = assembly.apiextensions(&storage, &access);
    let (core, token_keys) = assembly.kube_core(&storage, &access, extensions.server.clone()).await?;
    let aggregator = assembly.aggregator(&storage, &access, core.server.clone())?;
    let (controllers, pipeline_slot) = assembly.controllers(&storage, &extensions, token_keys)?;

    let server = assembly
        .front(aggregator.builder, &core.registries, &storage, access)?
        .authentication(assembly.authentication(core.tokens))
        .storage(storage.opened())
        .caches(storage.caches([&extensions.definitions, &aggregator.registry]))
        .tasks([core.tasks, extensions.tasks, aggregator.tasks, controllers].into_iter().flatten())
        .listener(assembly.listener()?) // every configuration file has been read, and no task has written anything
        .prepare()
        .await?;

    pipeline_slot.open(&server.pipeline);
    assembly.connect(&server, &storage)?;
    Ok(server)
}
