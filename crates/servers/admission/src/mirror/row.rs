//! What a mirror copies.

use std::sync::Arc;

use apimachinery::{
    Str,
    meta::GroupVersion,
    request::{Verb, Verbs},
    schema::{LazySchema, Schema, Shape},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use registry::{
    printer,
    resource::{Availability, Resource, Strategy, UnknownField},
};

/// A resource of the cluster.
pub(crate) struct Collection {
    pub(crate) group: Str,
    /// Versions of the same shape, the preferred one first.
    pub(crate) versions: Vec<Str>,
    pub(crate) plural: Str,
    pub(crate) kind: Str,
    pub(crate) namespaced: bool,
}

/// The rules of a kind that is never written.
struct ReadOnly;

impl Strategy for ReadOnly {}

impl Collection {
    /// Returns the URL path of all objects, in each version.
    pub(super) fn paths(&self) -> Vec<String> {
        let path = |version: &Str| format!("{}/{}", version_path(&self.group, version), escape(&self.plural));
        self.versions.iter().map(path).collect()
    }

    /// Returns a row without a schema, so that objects stay as the cluster sends them.
    pub(crate) fn row(&self) -> Resource {
        let Collection { group, versions, plural, kind, namespaced } = self;
        Resource {
            group: group.clone(),
            version: versions[0].clone(),
            plural: plural.clone(),
            singular: kind.to_ascii_lowercase().into(),
            kind: kind.clone(),
            list_kind: format!("{kind}List").into(),
            short_names: Vec::new(),
            categories: Vec::new(),
            namespaced: *namespaced,
            verbs: Verbs::of(&[Verb::Get, Verb::List, Verb::Watch]),
            storage_version_hash: None,
            subresources: Vec::new(),
            schema: LazySchema::from(Schema::of(Shape::Any)),
            built_in: false,
            storage_path: plural.clone(),
            storage_version: GroupVersion::new(group.clone(), versions[0].clone()),
            conversion: None,
            strategy: Arc::new(ReadOnly),
            printer: printer::metadata().printer(),
            selectable_fields: Vec::new(),
            unknown_field: UnknownField::default(),
            deprecation: None,
            availability: Availability::default(),
        }
    }
}

/// Returns the URL path of a group version.
pub(super) fn version_path(group: &str, version: &str) -> String {
    match group {
        "" => format!("/api/{}", escape(version)),
        group => format!("/apis/{}/{}", escape(group), escape(version)),
    }
}

/// Escapes a segment of a URL's path, or a value in its query.
pub(super) fn escape(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}
