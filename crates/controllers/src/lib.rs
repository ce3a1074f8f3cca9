//! The controllers that make the API self-contained: namespace deletion, garbage collection, and provisioning of the
//! service account and root CA that pods need.
//!
//! Controllers that create pods or need nodes (deployments, jobs, scheduling) are left to kube-controller-manager,
//! or to the crate `simulation`. While the former holds its lease, all controllers here stand down.
//!
//! ```
//! use controllers::Selection;
//!
//! let selection = Selection::parse(&["*", "-namespace-controller"]).unwrap();
//! assert!(selection.has("garbage-collector-controller") && !selection.has("namespace-controller"));
//! ```

mod attributes_class_protection;
mod bootstrap_tokens;
mod certificates;
mod client;
mod context;
mod disruption;
mod endpoints;
mod events;
mod families;
mod follow;
#[doc(hidden)]
pub mod framework;
mod garbage;
mod kinds;
mod leadership;
mod legacy_tokens;
mod migrations;
mod namespace;
mod objects;
mod options;
mod per_namespace;
mod ready;
mod remote;
mod resource_quota;
mod role_aggregation;
mod root_ca;
mod runner;
mod service_accounts;
mod storage_versions;
mod term;
mod token_secrets;
mod ttl_after_finished;
mod unused_claims;
mod volume_protection;
mod work;
mod workqueue;

use apimachinery::Str;
pub use client::PipelineSlot;
use framework::Framework;
use generic_server::tasks::Task;
pub use kube_core::LOST_OWNER;
use kube_core::service_accounts::KeySource;
pub use options::ControllerOptions;
pub use settings::{
    authorities::{Authorities, AuthorityError, AuthorityFiles},
    controllers::names,
    selection::{Selection, UnknownController},
};
use tokio::sync::watch;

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
    Framework::new(options, token_keys, root_ca).selected().map(|(tasks, _)| tasks).unwrap_or_default()
}
