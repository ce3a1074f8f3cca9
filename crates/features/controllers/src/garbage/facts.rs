//! The object fields that the garbage collector uses.

use apimachinery::{
    Str, Value,
    codec::json,
    json::scan,
    meta::{Meta, accessor::OwnerReference},
};

/// The finalizer that holds an object until its dependents no longer reference it.
pub(super) const ORPHAN: &str = "orphan";
/// The finalizer that holds an object until its blocking dependents are gone.
pub(super) const FOREGROUND: &str = "foregroundDeletion";

/// A dependent's reference to an owner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reference {
    pub(super) api_version: Str,
    pub(super) kind: Str,
    pub(super) name: Str,
    pub(super) uid: Str,
    /// Whether the owner's foreground deletion waits for the dependent.
    pub(super) blocks: bool,
}

impl Reference {
    fn of(reference: OwnerReference<'_>) -> Self {
        Reference {
            api_version: reference.api_version().into(),
            kind: reference.kind().into(),
            name: reference.name().into(),
            uid: reference.uid().into(),
            blocks: reference.blocks_owner_deletion(),
        }
    }

    /// Returns the owner's group and version.
    pub(super) fn group_version(&self) -> (&str, &str) {
        self.api_version.split_once('/').unwrap_or(("", &self.api_version))
    }
}

/// The fields of an object relevant to garbage collection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) uid: Str,
    pub(super) owners: Vec<Reference>,
    pub(super) deleting: bool,
    /// Whether it has the orphan finalizer.
    pub(super) orphan: bool,
    /// Whether it has the foreground deletion finalizer.
    pub(super) foreground: bool,
}

impl Facts {
    /// Extracts the facts from an encoded object, scanning only its metadata.
    pub(super) fn read(object: &[u8]) -> Self {
        const PATHS: [&[&str]; 2] = [&["metadata", "ownerReferences"], &["metadata", "finalizers"]];
        let Some((meta, fields)) = scan::metadata_and_fields(object, &PATHS) else { return Facts::default() };
        let list = |at: usize| fields[at].and_then(|text| json::decode(text).ok());
        let owners = list(0).unwrap_or(Value::Null);
        let finalizers = list(1).unwrap_or(Value::Null);
        let has = |name| finalizers.as_array().unwrap_or_default().iter().any(|f| f.as_str() == Some(name));
        Facts {
            uid: meta.uid.unwrap_or_default().into(),
            owners: owners.as_array().unwrap_or_default().iter().map(|o| Reference::of(OwnerReference(o))).collect(),
            deleting: meta.deletion_timestamp.is_some(),
            orphan: has(ORPHAN),
            foreground: has(FOREGROUND),
        }
    }

    /// Extracts the facts from a decoded object.
    pub(super) fn of(object: &Value) -> Self {
        let meta = Meta::of(object);
        Facts {
            uid: meta.uid().into(),
            owners: meta.owner_references().map(Reference::of).collect(),
            deleting: meta.is_terminating(),
            orphan: meta.has_finalizer(ORPHAN),
            foreground: meta.has_finalizer(FOREGROUND),
        }
    }

    /// Returns whether the object is terminating and orphans its dependents.
    pub(super) fn orphans(&self) -> bool {
        self.deleting && self.orphan
    }

    /// Returns whether the object is terminating and waits for its dependents.
    pub(super) fn waits(&self) -> bool {
        self.deleting && self.foreground
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_says_what_the_tree_says() {
        let text = br#"{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"x","uid":"u","deletionTimestamp":"2026-01-01T00:00:00Z","finalizers":["orphan","a/b"],"ownerReferences":[{"apiVersion":"v1","kind":"Pod","name":"p","uid":"o","blockOwnerDeletion":true},{"apiVersion":"apps/v1","kind":"X","name":"q","uid":"o2"}]},"data":{"a":"b"}}"#;
        let read = Facts::read(text);
        assert_eq!(read, Facts::of(&json::decode(text).expect("JSON")));
        assert!(read.orphans() && !read.waits() && read.owners[0].blocks && !read.owners[1].blocks);
        assert_eq!(Facts::read(br#"{"metadata":{"name":"x","ownerReferences":null}}"#), Facts::default());
        assert_eq!(Facts::read(b"not JSON"), Facts::default());
    }
}
