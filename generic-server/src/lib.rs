//! A library for Kubernetes API servers, on which kube-apiserver's own three are built.
//!
//! To write an aggregated API server, define your resources with [`resource`], and give them to an [`ApiServer`]
//! ([`server`] has an example). `docs/library.md` in the repository is the guide.
//!
//! | Cargo feature | Adds | Default |
//! |---|---|---|
//! | `etcd` | etcd as a store. etcd-client then needs `protoc`, or the patch that the guide shows | off |
//! | `jemalloc` | With `profiling`, builds and links jemalloc. kube-apiserver sets it; other programs need not | off |
//! | `profiling` | CPU and heap profiles at `/debug/pprof` | on |
//! | `tracing` | The export of OpenTelemetry traces | on |
//!
//! The other modules are the parts of such a server: transport, request pipeline, handlers, discovery, OpenAPI, tasks.
//!
//! ```
//! use generic_server::negotiate::{Form, Offer, negotiate};
//!
//! let accept = "application/json;as=Table;g=meta.k8s.io;v=v1,application/json";
//! let accepted = negotiate(Some(accept), None, None, &Offer::OBJECTS).unwrap();
//! assert_eq!(accepted.form, Form::Table { beta: false });
//! assert!(negotiate(Some("text/html"), None, None, &Offer::OBJECTS).is_none());
//! ```

mod activity;
mod body;
#[doc(hidden)]
pub mod config_files;
pub mod custom;
mod delegated;
mod delegation;
pub mod discovery;
pub mod endpoint;
pub mod flow_control;
pub mod handlers;
pub mod health;
pub mod logging;
mod memory;
pub mod metrics;
pub mod negotiate;
pub mod offload;
pub mod openapi;
pub mod options;
pub mod pages;
pub mod pipeline;
pub mod proxy;
mod recorded;
pub mod request;
pub mod resource;
pub mod response;
pub mod server;
pub mod table;
pub mod tasks;
#[cfg(test)]
#[path = "../crates/registry/tests/rows/mod.rs"]
mod testing;
#[cfg(feature = "tracing")]
pub mod tracer;
pub mod transport;
mod unauthenticated;

pub use ::{apimachinery, audit, auth, authn, flags, registry, storage};
pub use async_trait::async_trait;
pub use body::{Body, BodyError, Piece, PieceWriter};
pub use delegated::DelegationError;
pub use options::Options;
pub use server::{ApiServer, ServerError, Storage};
