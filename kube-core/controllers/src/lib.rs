//! The controllers that make the API self-contained: namespace deletion, garbage collection, and provisioning of the
//! service account and root CA that pods need.
//!
//! Controllers that create pods or need nodes (deployments, jobs, scheduling) are left to kube-controller-manager.
//! While it holds its lease, all controllers here stand down.
//!
//! ```
//! use controllers::Selection;
//!
//! let selection = Selection::parse(&["*", "-namespace-controller"]).unwrap();
//! assert!(selection.has("garbage-collector-controller") && !selection.has("namespace-controller"));
//! ```

mod attributes_class_protection;
mod authorities;
mod bootstrap_tokens;
mod certificates;
mod client;
mod context;
mod disruption;
mod endpoints;
mod events;
mod families;
mod follow;
mod garbage;
mod kinds;
mod leadership;
mod legacy_tokens;
mod migrations;
mod names;
mod namespace;
mod objects;
mod per_namespace;
mod ready;
mod remote;
mod resource_quota;
mod role_aggregation;
mod root_ca;
mod runner;
mod selection;
mod service_accounts;
mod storage_versions;
mod term;
mod token_secrets;
mod ttl_after_finished;
mod volume_protection;
mod workqueue;

use std::sync::{Arc, Weak};

use apimachinery::Str;
use arc_swap::ArcSwap;
pub use authorities::{Authorities, AuthorityError, AuthorityFiles};
pub use client::PipelineSlot;
use context::ControllerContext;
use families::Families;
use generic_server::{table::ResourceTable, tasks::Task};
use kinds::Kinds;
use kube_core::service_accounts::KeySource;
use leadership::Election;
pub use names::names;
use registry::{Lister, Listers};
pub use selection::{Selection, UnknownController};
use tokio::sync::watch;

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
    pub root_ca: Str,
    /// The CAs that sign certificate requests.
    pub authorities: Authorities,
}

/// Builds the tasks for the selected controllers. Returns an empty list if none are selected. The token
/// controller needs a key, and so is left out: see [`build_signing`].
#[deprecated(note = "use `build_reloading`")]
pub fn build(options: ControllerOptions<'_>) -> Vec<Task> {
    let (_, root_ca) = watch::channel(options.root_ca.clone());
    tasks(options, None, &root_ca)
}

/// Like [`build`], but includes the controller that fills in token Secrets, signed with these keys.
#[deprecated(note = "use `build_reloading`")]
pub fn build_signing(options: ControllerOptions<'_>, token_keys: KeySource) -> Vec<Task> {
    let (_, root_ca) = watch::channel(options.root_ca.clone());
    build_reloading(options, token_keys, root_ca)
}

/// Like [`build_signing`], but publishes the latest value of `root_ca` in place of [`ControllerOptions::root_ca`].
pub fn build_reloading(
    options: ControllerOptions<'_>,
    token_keys: KeySource,
    root_ca: watch::Receiver<Str>,
) -> Vec<Task> {
    tasks(options, Some(&token_keys), &root_ca)
}

fn tasks(options: ControllerOptions<'_>, token_keys: Option<&KeySource>, root_ca: &watch::Receiver<Str>) -> Vec<Task> {
    if options.selection.is_empty() {
        return Vec::new();
    }
    let (kinds, listers) = (Arc::new(Kinds::new(options.tables)), Arc::new(options.listers));
    let (metrics, families) = (workqueue::Metrics::new(options.metrics), Families::new(options.metrics));
    let election = Election {
        leases: listers.of("coordination.k8s.io", "leases").clone(),
        pipeline_slot: options.pipeline_slot.clone(),
        single: options.single,
        identity: options.identity,
    };
    let (election, leadership) = leadership::task(election);
    let authorities = Arc::new(options.authorities);
    let mut tasks = vec![election];
    for controller in names::NAMES.iter().filter(|controller| options.selection.has(controller.name)) {
        if controller.name == token_secrets::NAME && token_keys.is_none() {
            continue;
        }
        let shared = ControllerContext {
            pipeline_slot: options.pipeline_slot.clone(),
            account: controller.account,
            kinds: kinds.clone(),
            listers: listers.clone(),
            definitions: options.definitions.clone(),
            metrics: metrics.clone(),
            families: families.clone(),
            single: options.single,
            root_ca: options.root_ca.clone(),
            root_ca_updates: root_ca.clone(),
            authorities: authorities.clone(),
            token_keys: token_keys.cloned(),
            term: Weak::new(),
        };
        tasks.push(runner::task(controller, shared, leadership.clone()));
    }
    tasks
}
