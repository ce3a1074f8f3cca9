//! Builds an API server, or a chain of them, and runs it.
//!
//! ```no_run
//! use generic_server::{ApiServer, Options, resource::{ApiGroup, Resource}, server::NoClusterPolicies};
//!
//! #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
//! struct Note {
//!     text: String,
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), generic_server::ServerError> {
//!     let group = ApiGroup::new("example.com").resource(Resource::<Note>::stored("v1", "Note", "notes"));
//!     let server = ApiServer::builder("notes").options(Options::from_command_line());
//!     // With `admission::FromCluster` instead, the cluster's admission policies and webhooks apply to notes.
//!     server.admission_plugins(NoClusterPolicies).group(group).run().await
//! }
//! ```

mod admission;
#[doc(hidden)]
mod audit_mistakes;
pub mod auditing;
mod builder;
mod checks;
#[doc(hidden)]
pub mod encryption;
mod error;
mod pages;
mod prepare;
mod recommended;
mod running;
mod self_signed;
mod storage;
#[cfg(test)]
mod tests;

pub use admission::{NoClusterPolicies, PluginContext, PluginSet, StartedPlugins};
pub use auditing::AuditError;
pub use builder::Builder;
pub use error::ServerError;
#[doc(hidden)]
pub use prepare::PreparedServer;
pub use running::ApiServer;

pub use self::storage::Storage;
#[cfg(feature = "tracing")]
pub use crate::tracer::TracingError;
pub use crate::{
    delegation::{GenericServer, ServerScope},
    metrics::{Metrics, MetricsFilter},
    pages::Build,
    pipeline::{Cors, OriginError},
    transport::{Lifecycle, Listener, TlsError},
};
