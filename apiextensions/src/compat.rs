//! What exists only for programs that were written against a release.
#![allow(deprecated, reason = "these items use each other")]

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{Value, schema::Schema};
use arc_swap::ArcSwap;
use generic_server::table::ResourceTable;
use outbound::Resolver;
use registry::{Backing, admission::Admission};

use crate::{ApiExtensions, ExtensionsBuilder, Safeguards, impact::lost_on_round_trip};

/// The inputs for building the apiextensions server.
#[deprecated(note = "use `ExtensionsBuilder`")]
pub struct ExtensionsOptions<'a> {
    /// The storage for its objects.
    pub backing: &'a Backing,
    /// The admission chain for writes.
    pub admission: &'a Arc<dyn Admission>,
    /// The service resolver for conversion webhooks.
    pub services: &'a Arc<Resolver>,
    /// The table that receives the CRD rows, and custom resource rows as they are added and removed.
    pub table: &'a Arc<ArcSwap<ResourceTable>>,
}

/// Builds the server. Requests that it does not handle get a 404.
#[deprecated(note = "use `ExtensionsBuilder`")]
pub fn build(options: ExtensionsOptions<'_>) -> ApiExtensions {
    builder(options).build()
}

/// Like [`build`], but writes to CRDs are checked against the stored objects.
#[deprecated(note = "use `ExtensionsBuilder::safeguards`")]
pub fn build_guarded(options: ExtensionsOptions<'_>, safeguards: Safeguards) -> ApiExtensions {
    builder(options).safeguards(safeguards).build()
}

fn builder(options: ExtensionsOptions<'_>) -> ExtensionsBuilder<'_> {
    ExtensionsBuilder::new(options.backing, options.admission, options.services, options.table)
}

/// Returns the fields of `before` that are gone or mean something else in `after`, with `[*]` for the items of a list.
/// `bare` is the result of the same round trip without pruning and defaults. All are in the version of `schema`.
#[deprecated(note = "use `impact::round_trip`")]
pub fn lost_by_webhook(schema: &Schema, before: &Value, bare: &Value, after: &Value) -> BTreeSet<String> {
    lost_on_round_trip(schema, before, bare, after, &[])
}
