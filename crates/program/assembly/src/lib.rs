//! Builds kube-apiserver from its configuration: [`chain`] links the three servers, and [`instance`] runs them.
//!
//! This crate is a part of the binary, and not a supported interface.

pub mod build_info;
pub mod chain;
mod idle;
pub mod instance;
mod service_address;

pub use service_address::cluster_ips;
