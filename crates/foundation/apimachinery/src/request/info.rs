//! The request info: the verb, resource and names of a request.

use super::Verb;
use crate::{
    Str,
    meta::{
        GvrRef,
        selector::{Requirement, Term},
    },
};

/// The request attributes shared by routing, authorization, metrics and audit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestInfo {
    /// The path, decoded.
    pub path: Str,
    /// Whether the path names a resource in a group version.
    pub is_resource: bool,
    /// The verb. For non-resource paths, see [`RequestInfo::verb_name`].
    pub verb: Verb,
    /// `api`, `apis` or empty.
    pub prefix: Str,
    /// The API group.
    pub group: Str,
    /// The API version.
    pub version: Str,
    /// The namespace; for the resource `namespaces` with a name, that name.
    pub namespace: Str,
    /// The resource's plural name.
    pub resource: Str,
    /// The subresource.
    pub subresource: Str,
    /// The object's name (for a collection request, the name its field selector pins).
    pub name: Str,
    /// The lowercase HTTP method, which is the verb for non-resource paths.
    pub method: Str,
    /// The rest of the path after the subresource (proxy paths).
    pub rest: Str,
    /// The collection or object named by the path alone.
    pub route: Route,
    /// The field selector terms of a collection request; empty if the selector is invalid.
    pub field_selector: Vec<Term>,
    /// The label selector requirements of a collection request; empty if the selector is invalid.
    pub label_selector: Vec<Requirement>,
}

/// The shape of a resource path, whether or not the resource exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// A non-resource path.
    #[default]
    None,
    /// A collection in all namespaces, or of a cluster-scoped resource.
    Cluster,
    /// A collection or object below `namespaces/NAME/`.
    Namespaced,
    /// A path with empty or too many segments.
    Malformed,
}

impl RequestInfo {
    /// Returns the group, version and resource.
    pub fn gvr(&self) -> GvrRef<'_> {
        GvrRef::new(&self.group, &self.version, &self.resource)
    }

    /// Returns whether the request selects only objects whose field has this value.
    pub fn pins(&self, field: &str, value: &str) -> bool {
        self.field_selector.iter().any(|term| term.equal && term.field == field && term.value == value)
    }

    /// Clears the field and label selectors.
    pub fn forget_selectors(&mut self) {
        self.field_selector.clear();
        self.label_selector.clear();
    }

    /// Returns the RBAC verb: the resource verb, or the lowercase method for other paths.
    pub fn verb_name(&self) -> &str {
        if self.is_resource && self.verb != Verb::Other { self.verb.name() } else { &self.method }
    }
}
