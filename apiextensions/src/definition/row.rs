//! The CustomResourceDefinition row.

use std::sync::Arc;

use apimachinery::{
    Str,
    meta::{GroupVersion, GroupVersionKind, GvkRef},
    request::Verbs,
    schema::{Schema, Shape, builtin},
};
use registry::resource::{Availability, Resource, Subresource, SubresourceKind, UnknownField};

use super::{printer, strategy::DefinitionStrategy};

const GROUP: &str = "apiextensions.k8s.io";
const KIND: &str = "CustomResourceDefinition";

/// Returns the CustomResourceDefinition row.
pub fn row() -> Resource {
    let (group, version, kind) = (Str::new_static(GROUP), Str::new_static("v1"), Str::new_static(KIND));
    let id = builtin::by_gvk(GvkRef::new(GROUP, "v1", KIND)).expect("the facts table has definitions");
    Resource {
        plural: Str::new_static("customresourcedefinitions"),
        singular: Str::new_static("customresourcedefinition"),
        list_kind: Str::new_static("CustomResourceDefinitionList"),
        short_names: vec![Str::new_static("crd"), Str::new_static("crds")],
        categories: vec![Str::new_static("api-extensions")],
        namespaced: false,
        verbs: Verbs::STANDARD,
        // Hash the version that upstream reports as its preferred storage version.
        storage_version_hash: Some(generic_server::custom::storage_hash(GvkRef::new(GROUP, "v1beta1", KIND))),
        subresources: vec![Subresource {
            name: Str::new_static("status"),
            kind: SubresourceKind::Status,
            response_kind: GroupVersionKind::new(group.clone(), version.clone(), kind.clone()),
            verbs: Verbs::STATUS,
            gate: None,
        }],
        schema: Schema::of(Shape::Ref(id)).into(),
        built_in: true,
        storage_path: Str::new_static("apiextensions.k8s.io/customresourcedefinitions"),
        storage_version: GroupVersion::new(group.clone(), version.clone()),
        conversion: None,
        strategy: Arc::new(DefinitionStrategy),
        printer: printer::definitions(),
        selectable_fields: Vec::new(),
        unknown_field: UnknownField::default(),
        deprecation: None,
        availability: Availability::default(),
        group,
        version,
        kind,
    }
}
