//! Resources that are Rust types. Their schemas come from `schemars`, and the handlers are those of custom resources.
//!
//! ```
//! use generic_server::resource::{ApiGroup, FieldError, Resource};
//! use schemars::JsonSchema;
//! use serde::{Deserialize, Serialize};
//!
//! /// A lamp in the house.
//! #[derive(Serialize, Deserialize, JsonSchema)]
//! struct Lamp {
//!     spec: LampSpec,
//! }
//!
//! #[derive(Serialize, Deserialize, JsonSchema)]
//! struct LampSpec {
//!     room: String,
//! }
//!
//! let lamps = Resource::<Lamp>::stored("v1", "Lamp", "lamps")
//!     .column("Room", |lamp| lamp.spec.room.clone())
//!     .validation(|new, old| match old {
//!         Some(old) if old.spec.room != new.spec.room => vec![FieldError::forbidden("spec.room", "is immutable")],
//!         _ => Vec::new(),
//!     });
//! assert!(ApiGroup::new("house.example.com").resource(lamps).check().is_ok());
//! ```

mod backend;
mod codec;
mod columns;
mod compile;
mod connect;
mod context;
mod declared;
mod definition;
mod difference;
mod error;
mod event_log;
mod generate;
mod group;
mod handle;
mod metadata;
mod partial;
mod quantity;
mod round_trip;
mod routes;
mod rules;
mod session;
mod strategic;
mod structural;
mod subresource;
#[cfg(test)]
mod tests;
mod variants;

pub use apimachinery::meta::{field_error::FieldError, status::Status};
pub use backend::{Backend, Metadata, Page};
pub use codec::{Object, ObjectMeta};
pub use columns::Cell;
pub(crate) use compile::Compiled;
pub use connect::ProxyTarget;
pub use context::RequestContext;
pub use definition::Resource;
pub use error::{DefinitionError, DefinitionFault};
pub use event_log::EventLog;
pub use group::ApiGroup;
pub(crate) use group::claim_names;
pub use handle::Handle;
pub use outbound::{HttpsClient, Identity, Trust, client as https_client};
pub use registry::external::{Event, ListQuery};
pub use round_trip::RoundTripError;
