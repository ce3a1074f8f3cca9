//! What the server gives to the controllers.

use std::sync::Arc;

use apimachinery::Str;
use arc_swap::ArcSwap;
use generic_server::table::ResourceTable;
use kube_core::{
    controllers::{authorities::Authorities, selection::Selection},
    service_accounts::KeySource,
};
use registry::{Lister, Listers};
use tokio::sync::watch;

use crate::client::PipelineSlot;

/// The settings and dependencies of the controllers.
pub struct ControllerOptions<'a> {
    /// The controllers to run.
    pub selection: &'a Selection,
    /// The entry point for their requests.
    pub pipeline_slot: PipelineSlot,
    /// The rows of all servers.
    pub tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    /// The listers for built-in kinds.
    pub listers: Listers,
    /// The CRD lister.
    pub definitions: Arc<Lister>,
    /// The metrics registry.
    pub metrics: &'a prometheus::Registry,
    /// Whether no other server can share this store.
    pub single: bool,
    /// This server's identity in leases.
    pub identity: Str,
    /// The PEM CA bundle that pods use to trust this server.
    pub root_ca: watch::Receiver<Str>,
    /// The keys that sign the tokens in Secrets.
    pub token_keys: KeySource,
    /// The CAs that sign certificate requests.
    pub authorities: Authorities,
}
