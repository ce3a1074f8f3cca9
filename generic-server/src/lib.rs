//! A library for Kubernetes API servers, on which kube-apiserver's own three are built.
//!
//! To write an aggregated API server, define your resources with [`resource`], and give them to an [`ApiServer`]
//! ([`server`] has an example). `docs/guides/library.md` in the repository is the guide.
//!
//! | Cargo feature | Adds | Default |
//! |---|---|---|
//! | `etcd` | etcd as a store. etcd-client then needs `protoc`, or the patch that the guide shows | off |
//! | `jemalloc` | With `profiling`, builds and links jemalloc. kube-apiserver sets it; other programs need not | off |
//! | `profiling` | CPU and heap profiles at `/debug/pprof` | on |
//! | `tracing` | The export of OpenTelemetry traces | on |
//!
//! # The supported surface
//!
//! | Module | For |
//! |---|---|
//! | [`server`], [`options`] | Building, configuring and running a server |
//! | [`resource`] | Resources, their versions, backends and subresources |
//! | [`endpoint`], [`request`], [`response`] | Handlers of paths and streams |
//! | [`tasks`], [`health`] | Background work and health checks |
//!
//! Of the re-exported crates, `apimachinery::meta` and the items that these modules name are supported, such as
//! `auth::Authorizer` and `registry::admission::Admission`. Everything else is public only because kube-apiserver's
//! crates use it, and this crate's share of it is hidden here. What a release had keeps working, but may be deprecated.

mod activity;
mod body;
mod compress;
#[doc(hidden)]
pub mod config_files;
#[doc(hidden)]
pub mod custom;
mod delegated;
mod delegation;
#[doc(hidden)]
pub mod discovery;
pub mod endpoint;
#[doc(hidden)]
pub mod flow_control;
#[doc(hidden)]
pub mod grants;
#[doc(hidden)]
pub mod handlers;
pub mod health;
#[doc(hidden)]
pub mod logging;
mod memory;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod negotiate;
#[doc(hidden)]
pub mod offload;
#[doc(hidden)]
pub mod openapi;
pub mod options;
mod pace;
#[doc(hidden)]
pub mod pages;
#[doc(hidden)]
pub mod pipeline;
#[doc(hidden)]
pub mod proxy;
mod recorded;
pub mod request;
pub mod resource;
pub mod response;
pub mod server;
#[doc(hidden)]
pub mod table;
pub mod tasks;
#[cfg(test)]
#[path = "../../crates/registry/tests/rows/mod.rs"]
mod testing;
#[cfg(feature = "tracing")]
#[doc(hidden)]
pub mod tracer;
#[doc(hidden)]
pub mod transport;
mod unauthenticated;
mod watch_seat;

pub use ::{apimachinery, audit, auth, authn, flags, outbound, registry, reload, storage, traces, x509};
pub use async_trait::async_trait;
pub use body::{Body, BodyError, Piece, PieceWriter};
pub use delegated::DelegationError;
pub use options::Options;
pub use server::{ApiServer, ServerError, Storage};
