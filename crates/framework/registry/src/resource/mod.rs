//! The resource table, with one row per resource. Routes, discovery verbs, OpenAPI paths, Table columns, metric labels
//! and authorization attributes are all derived from it.

mod columns;
mod conversion;
mod declared_metadata;
mod emulation;
mod enablement;
mod registered;
mod row;
mod strategy;
mod traits;
mod version_name;

pub use columns::{Column, Printer};
pub use conversion::{Conversion, Converter, RemoteConversion};
pub use emulation::Emulation;
pub use enablement::{Enablement, EnablementError};
pub(crate) use registered::REGISTERED;
pub use registered::registered_in;
pub use row::{Availability, Deprecation, Resource, SelectableField, Subresource, SubresourceKind, UnknownField};
pub use strategy::{Strategy, WriteContext};
pub use traits::{Generation, KindTraits, MetadataRevalidation};
pub use version_name::compare_versions;
