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

mod codec;
mod columns;
mod compile;
mod computed;
mod context;
mod definition;
mod error;
mod group;
mod structural;
mod subresource;
#[cfg(test)]
mod tests;

pub use apimachinery::meta::{field_error::FieldError, status::Status};
pub use codec::{Object, ObjectMeta};
pub use columns::Cell;
pub(crate) use compile::Compiled;
pub use context::RequestContext;
pub use definition::Resource;
pub use error::{DefinitionError, DefinitionFault};
pub use group::ApiGroup;
pub(crate) use group::claim_names;
