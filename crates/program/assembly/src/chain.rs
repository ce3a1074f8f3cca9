//! The server chain: aggregator → kube-core → apiextensions → 404, built in reverse order.

pub(crate) mod activity;
mod admission_chain;
mod assembly;
mod auditing;
mod authorization;
pub(crate) mod continuous;
mod controllers;
pub mod encryption;
pub(crate) mod environment;
mod front;
mod health;
pub mod identity;
mod manifests_dir;
pub mod offline;
mod pages;
mod read_only;
mod refusals;
pub mod remotes;
mod restore_guard;
mod revocations;
mod servers;
pub mod stores;
pub mod trial;

use std::sync::Arc;

use ::controllers::PipelineSlot;
use anyhow::Result;
pub use assembly::registry_settings;
use assembly::{Assembly, Storage};
use configuration::config::Config;
pub use environment::Environment;
use generic_server::{
    server::{Builder, PreparedServer},
    tasks,
    transport::Lifecycle,
};
use manifests::ManifestsDir;
use outbound::egress::Egress;
use pki::Pki;
pub use refusals::{Refusal, RefusalLog};
use revocations::Revocation;
use storage::encrypt::Encryption;

/// The linked servers. Every configuration file has been read, and no task has written anything.
pub(crate) struct Assembled<'a> {
    assembly: Assembly<'a>,
    storage: Storage,
    front: Builder,
    revocation: Revocation,
    pipeline_slot: PipelineSlot,
    manifests: Option<Arc<ManifestsDir>>,
}

/// Opens the store unless it is `opened`, and builds and links the servers.
pub(crate) async fn assemble<'a>(
    config: &'a Config,
    pki: &'a Pki,
    lifecycle: &'a Lifecycle,
    environment: &'a Environment,
    opened: Option<stores::Stores>,
) -> Result<Assembled<'a>> {
    let assembly = Assembly::new(config, pki, lifecycle, environment)?;
    let manifests = assembly.manifests().await?;
    let storage = assembly.storage(opened).await?;
    let access = assembly.access(&storage)?;
    let revocation = Revocation::new(&assembly, &access)?;

    let extensions = assembly.apiextensions(&storage, &access);
    let (core, token_keys) = assembly.kube_core(&storage, &access, extensions.server.clone()).await?;
    let aggregator = assembly.aggregator(&storage, &access, core.server.clone())?;
    storage.share_watch_floor([&extensions.definitions, &aggregator.registry]);
    let (controllers, pipeline_slot) = assembly.controllers(&storage, &extensions, token_keys.clone())?;
    let applying = manifests.clone().map(|it| it.task(extensions.definitions.lister().clone()));
    let tasks = [core.tasks, extensions.tasks, aggregator.tasks, controllers];
    let tasks = tasks.into_iter().flatten().chain(applying).collect();

    let front = assembly
        .front(aggregator.builder, &core.registries, &storage, access, token_keys)?
        .authentication(assembly.authentication(core.tokens))
        .storage(storage.opened())
        .caches(storage.caches([&extensions.definitions, &aggregator.registry]))
        .tasks(if config.is_read_only { tasks::for_reads(tasks) } else { tasks });
    Ok(Assembled { assembly, storage, front, revocation, pipeline_slot, manifests })
}

impl Assembled<'_> {
    pub(crate) fn services(&self) -> Arc<registry::Lister> {
        self.storage.listers.of("", "services").clone()
    }

    /// Binds the port, records the version, and starts the background tasks.
    pub(crate) async fn prepare(self) -> Result<PreparedServer> {
        let Assembled { mut assembly, storage, front, revocation, pipeline_slot, manifests } = self;
        let listener = assembly.listener()?;
        stores::record_version(assembly.config, &storage.stores.main, assembly.lifecycle, assembly.environment).await?;

        let front = revocation.start(front, &assembly, &storage);
        let mut server = front.listener(listener).prepare().await?;
        pipeline_slot.open(&server.pipeline);
        assembly.connect(&mut server, &storage)?;
        if let Some(directory) = manifests {
            assembly.connect_manifests(directory, &server, &storage.backing);
        }
        Ok(server)
    }

    /// Ends a dry run. Returns what it takes to reach the real store and to decrypt its values.
    pub(crate) fn into_store_access(self) -> (Egress, Option<Arc<Encryption>>) {
        (self.assembly.egress, self.storage.backing.encryption)
    }
}
