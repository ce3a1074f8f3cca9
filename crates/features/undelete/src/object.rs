//! An object of the past.

use std::{fmt, sync::Arc};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
    meta::{GrRef, GroupResource},
};
use bytes::Bytes;

pub(crate) const NAMESPACES: GrRef<'static> = GrRef::new("", "namespaces");
pub(crate) const DEFINITIONS: GrRef<'static> = GrRef::new("apiextensions.k8s.io", "customresourcedefinitions");
pub(crate) const SERVICES: GrRef<'static> = GrRef::new("", "services");
pub(crate) const PODS: GrRef<'static> = GrRef::new("", "pods");
pub(crate) const ACCOUNTS: GrRef<'static> = GrRef::new("", "serviceaccounts");
pub(crate) const RBAC: &str = "rbac.authorization.k8s.io";
const SECRETS: GrRef<'static> = GrRef::new("", "secrets");
const CLUSTER_ROLES: GrRef<'static> = GrRef::new(RBAC, "clusterroles");
const TOKEN_TYPES: [&str; 2] = ["kubernetes.io/service-account-token", "bootstrap.kubernetes.io/token"];

/// What a key says about its object.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) key: Arc<str>,
    pub(crate) resource: GroupResource,
    /// Empty if the resource is cluster-scoped.
    pub(crate) namespace: Str,
    pub(crate) name: Str,
}

impl Place {
    pub(crate) fn is(&self, resource: GrRef<'_>) -> bool {
        self.resource.as_ref() == resource
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.resource, self.namespace, self.name)
    }
}

/// A decrypted value.
#[derive(Clone)]
pub(crate) struct Content {
    /// The bytes as the server has encoded them.
    pub(crate) stored: Bytes,
    /// The same object as JSON, which they usually are.
    pub(crate) json: Bytes,
}

impl Content {
    /// Returns the string at a path, or an empty one.
    pub(crate) fn text(&self, path: &[&str]) -> Str {
        scan::text(&self.json, path).map(|text| Str::from(&*text)).unwrap_or_default()
    }

    pub(crate) fn uid(&self) -> Str {
        self.text(&["metadata", "uid"])
    }

    pub(crate) fn is_being_deleted(&self) -> bool {
        !self.text(&["metadata", "deletionTimestamp"]).is_empty()
    }

    /// Decodes the part at a path, which is null if it is missing.
    pub(crate) fn part(&self, path: &[&str]) -> Value {
        scan::field(&self.json, path).and_then(|part| json::decode(part).ok()).unwrap_or_default()
    }

    pub(crate) fn value(&self) -> Value {
        json::decode(&self.json).unwrap_or_default()
    }

    /// Returns whether the object is an account, a token, a role or a binding.
    pub(crate) fn gives_access(&self, place: &Place) -> bool {
        place.resource.group == RBAC
            || place.is(ACCOUNTS)
            || place.is(SECRETS) && TOKEN_TYPES.contains(&&*self.text(&["type"]))
    }

    /// Returns the lists and maps from which an update can remove access, in an order that is fixed for each resource.
    pub(crate) fn grants(&self, place: &Place) -> Vec<Value> {
        if !self.gives_access(place) {
            return Vec::new();
        }

        let mut grants = Vec::from(["rules", "subjects", "aggregationRule", "data"].map(|member| self.part(&[member])));
        // A label can aggregate the rules into other roles.
        if place.is(CLUSTER_ROLES) {
            grants.push(self.part(&["metadata", "labels"]));
        }
        grants
    }

    pub(crate) fn owners(&self) -> Vec<Owner> {
        let references = scan::field(&self.json, &["metadata", "ownerReferences"]).unwrap_or_default();
        let owner = |reference| {
            let text = |member| scan::text(reference, &[member]).map(|text| Str::from(&*text)).unwrap_or_default();
            let group = text("apiVersion").split_once('/').map_or("", |(group, _)| group).into();
            Owner { group, kind: text("kind"), name: text("name"), uid: text("uid") }
        };
        scan::items(references).map(owner).collect()
    }
}

/// An owner reference.
pub(crate) struct Owner {
    pub(crate) group: Str,
    pub(crate) kind: Str,
    pub(crate) name: Str,
    pub(crate) uid: Str,
}

/// An object that may come back.
pub(crate) struct Object {
    pub(crate) place: Place,
    pub(crate) uid: Str,
    pub(crate) owners: Vec<Owner>,
    pub(crate) content: Content,
}
