//! The controllers that make the API self-contained: namespace deletion, garbage collection, and provisioning of the
//! service account and root CA that pods need.
//!
//! Controllers that create pods or need nodes (deployments, jobs, scheduling) are left to kube-controller-manager,
//! or to the crate `simulation`. While the former holds its lease, all controllers here stand down.
//!
//! ```
//! use kube_core::controllers::selection::Selection;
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
pub mod framework;
mod garbage;
mod hangs;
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
mod routing;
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

pub use client::PipelineSlot;
pub use options::ControllerOptions;
