//! Generates OpenAPI documents from the resource table's rows and their schemas.
//!
//! A document is never held whole. It is a chain of compressed pieces: those of the built-in rows, and one or two per
//! custom resource, built on first request and cached with the row. Beyond a budget, a row keeps only their lengths, and
//! each response builds them as it is sent. The hash that clients cache a document by is computed from the rows and
//! their schemas, so the index needs no documents.

mod budget;
pub(crate) mod cbor;
pub(crate) mod envelope;
mod gnostic;
pub(crate) mod members;
mod parameters;
pub(crate) mod paths;
pub(crate) mod remote;
pub(crate) mod row;
pub(crate) mod schemas;
mod shared;
pub(crate) mod v2;
pub(crate) mod v3;

pub use envelope::Described;
pub use remote::{InvalidDocument, RemoteSpec};
pub use row::{Published, RowParts};
