//! The source of a kind's objects: this server's store or an aggregated API server.

use std::sync::Arc;

use apimachinery::{Str, meta::GrRef};

use super::graph::Kind;
use crate::{kinds::StoredKind, remote::Resource};

/// A kind whose objects are collected.
#[derive(Clone)]
pub(super) enum Source {
    /// A kind read from its watch cache.
    Own(Arc<StoredKind>),
    /// A kind read from an aggregated server.
    Remote(Arc<Resource>),
}

/// Equality ignores the version.
impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Kind for Source {
    fn name(&self) -> GrRef<'_> {
        match self {
            Source::Own(kind) => GrRef::new(&kind.group, &kind.plural),
            Source::Remote(resource) => GrRef::new(&resource.group, &resource.plural),
        }
    }

    fn is_aggregated(&self) -> bool {
        matches!(self, Source::Remote(_))
    }
}

impl Source {
    /// Returns the kind.
    pub(super) fn kind(&self) -> &Str {
        match self {
            Source::Own(kind) => &kind.kind,
            Source::Remote(resource) => &resource.kind,
        }
    }

    /// Returns the apiVersion, such as `v1` or `apps/v1`.
    pub(super) fn api_version(&self) -> Str {
        match self {
            Source::Own(kind) => kind.api_version(),
            Source::Remote(resource) => resource.api_version(),
        }
    }

    /// Returns the path of an object.
    pub(super) fn path(&self, namespace: &str, name: &str) -> String {
        match self {
            Source::Own(kind) => kind.path(namespace, name),
            Source::Remote(resource) => resource.path(namespace, name),
        }
    }
}
