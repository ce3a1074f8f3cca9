//! The built-in API groups: one directory per group and one row per resource.
//!
//! ```
//! let pods = kube_core::resources().into_iter().find(|row| row.group.is_empty() && row.plural == "pods").unwrap();
//! assert!(pods.namespaced && pods.subresource("status").is_some());
//! ```

pub mod admission;
pub mod allocators;
pub mod capabilities;
mod compatible;
pub mod controllers;
mod conversion;
mod defaults;
pub mod groups;
pub mod kubelet_csr;
#[cfg(test)]
#[path = "../tests/integration/late/mod.rs"]
#[allow(dead_code, reason = "other tests tell caches of changes one by one")]
mod late;
pub mod leader_election;
mod namespaces;
pub mod node_authorizer;
pub mod node_selector;
mod printer;
mod retired;
mod review;
mod row;
mod server;
pub mod service_accounts;
pub mod simulated;
mod strategy;
pub mod subresources;
mod validation;
pub mod workload_pods;

pub use compatible::{resources_as, resources_for, resources_of};
pub use groups::{
    coordination::{LeadershipTimers, server_name},
    resources,
};
pub use server::{BuildError, CoreOptions, KubeCore, build};

/// The label of an object whose owner was lost to damage, and the annotation with its references to such owners.
pub const LOST_OWNER: &str = "kube-apiserver/lost-owner";
