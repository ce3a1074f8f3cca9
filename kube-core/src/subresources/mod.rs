//! Subresources that are not stored: connections to kubelets, pods and services, and create-only requests.

pub mod connect;
pub(crate) mod create_only;
