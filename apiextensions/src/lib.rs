//! CustomResourceDefinitions and the resources they define.
//!
//! A CRD is an ordinary object (`definition`). The `controller` accepts its names, establishes it and cleans up after
//! it; `serving` turns it into rows of the resource table, one per served version, sharing one registry.
//! All of this completes before the write that changed the CRD returns. Before that write, the `guard` warns of its
//! [`impact`] on the stored objects, or refuses it.
//!
//! ```
//! let row = apiextensions::row();
//! assert_eq!((row.api_version().as_str(), row.kind.as_str()), ("apiextensions.k8s.io/v1", "CustomResourceDefinition"));
//! ```

mod controller;
mod definition;
mod guard;
pub mod impact;
mod server;
mod serving;

pub use definition::{command_to_end_allowed_loss, row};
pub use guard::Safeguards;
pub use server::{ApiExtensions, ExtensionsBuilder};
pub use serving::{ConversionMetrics, Inspection, inspect};
