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
//! The rest of this crate is hidden here. Of the crates that it re-exports, only what the next two sections list is
//! supported. Everything else is public because kube-apiserver's crates use it, and changes without notice.
//!
//! ## Items of other crates
//!
//! | For | Items |
//! |---|---|
//! | Objects | All of [`apimachinery::meta`]; [`apimachinery::Value`], [`apimachinery::Map`], [`apimachinery::Str`], [`apimachinery::value::Path`], [`apimachinery::value::Segment`] |
//! | Requests | [`apimachinery::request::RequestInfo`], [`apimachinery::request::Route`], [`apimachinery::request::Verb`], [`apimachinery::request::Query`], [`apimachinery::codec::Media`], [`registry::options::WriteOptions`], [`registry::options::WriteKind`], [`registry::options::FieldValidation`], [`registry::options::DeleteOptions`], [`registry::options::Propagation`] |
//! | Flags | [`flags::Flag`], [`flags::ValueKind`], [`flags::Parsed`], [`flags::Effect`], [`flags::PortRange`], [`flags::SniPair`] |
//! | Authentication | [`auth::User`], [`authn::TokenAuthenticator`], [`authn::TokenOwner`], [`authn::TokenError`], [`authn::StaticTokens`], [`authn::RequestHeaderOptions`] |
//! | Authorization | [`auth::Authorizer`], [`auth::Attributes`], [`auth::Decision`], [`auth::Verdict`], [`auth::Mode`], [`auth::UserRules`], [`auth::ResourceRule`], [`auth::NonResourceRule`] |
//! | Admission | [`registry::admission::Admission`], [`registry::admission::Attributes`], [`registry::admission::Operation`], [`registry::admission::OperationOptions`], [`registry::admission::Steps`], [`registry::admission::WholeObjects`]; `FromCluster` of the crate `admission` |
//! | Auditing and tracing | [`audit::Level`], [`audit::backend::Format`], [`audit::backend::Limits`], [`audit::backend::LogFile`], [`audit::backend::Mode`], [`audit::backend::Batching`], [`traces::Destination`] |
//! | HTTPS clients | [`outbound::OutboundBody`], [`outbound::ResponseBody`] |
//!
//! ## Opaque handles
//!
//! You can name these types, pass them on, and print the errors. Their fields and methods are not supported.
//!
//! | For | Types |
//! |---|---|
//! | Storage | [`storage::Store`], [`storage::cache::Cache`], [`storage::encrypt::Encryption`], [`registry::Backing`], [`registry::Lister`], [`registry::resource::Resource`] |
//! | Parts of a server | [`audit::Auditor`], [`audit::Recorder`], [`authn::TokenBasis`], [`authn::TokenNotes`], [`outbound::Balancer`], [`outbound::ClusterClient`], [`registry::admission::Reinvocation`], [`registry::features::Versions`], [`registry::options::AskedOptions`] |
//! | Errors | [`authn::NoRandomNumbers`], [`authn::TokenFileError`], [`flags::FlagError`], [`outbound::CallError`], [`outbound::ClientError`], [`outbound::KubeconfigError`], [`outbound::SendError`], [`reload::LoadError`], [`storage::Error`], [`storage::encrypt::EncryptionError`], [`storage::encrypt::KmsError`], [`x509::RootsError`] |
#![cfg_attr(feature = "etcd", doc = "| With the feature `etcd` | [`storage::etcd::EtcdOptions`] |")]

#[doc(hidden)]
pub mod access_history;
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
mod relaying;
pub mod request;
pub mod resource;
pub mod response;
pub mod server;
#[doc(hidden)]
pub mod table;
pub mod tasks;
#[cfg(test)]
#[path = "../../crates/framework/registry/tests/rows/mod.rs"]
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
