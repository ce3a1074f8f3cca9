//! Matches owner references with the keys of objects whose UIDs cannot be read.

use std::collections::{HashMap, HashSet};

use apimachinery::{Str, Value};

use crate::readable::Resources;

/// What is known of the place of an owner.
pub(super) struct Owner {
    pub(super) group: Str,
    name: Str,
    /// It is unknown if the owner's CRD is lost or unreadable.
    key: Option<String>,
}

/// Where the objects of each kind are stored.
pub(super) struct Kinds {
    prefix: String,
    /// The path below the prefix, and whether a namespace follows it, by group and kind.
    paths: HashMap<[Str; 2], (Str, bool)>,
}

impl Kinds {
    /// Returns the built-in kinds.
    pub(super) fn new(prefix: String) -> Self {
        let rows =
            kube_core::resources_of(apimachinery::compatibility::NEWEST).into_iter().filter(|row| row.is_stored());
        Kinds { prefix, paths: rows.map(|row| ([row.group, row.kind], (row.storage_path, row.namespaced))).collect() }
    }

    /// Adds the kind of a CRD.
    pub(super) fn define(&mut self, crd: &Value) {
        let text = |path: &[&str]| crd.str_at(path).unwrap_or_default();
        let (group, kind) = (text(&["spec", "group"]), text(&["status", "acceptedNames", "kind"]));
        let path = format!("{group}/{}", text(&["spec", "names", "plural"]));
        let is_namespaced = text(&["spec", "scope"]) == "Namespaced";
        self.paths.entry([group.into(), kind.into()]).or_insert((path.into(), is_namespaced));
    }

    /// Resolves an owner reference of an object in `namespace`.
    pub(super) fn owner(&self, reference: &Value, namespace: &str) -> Owner {
        let [api_version, kind, name] = ["apiVersion", "kind", "name"].map(|it| reference.str_at(&[it]).unwrap_or(""));
        let (prefix, group) = (&self.prefix, api_version.split_once('/').map_or("", |(group, _)| group));
        let key = self.paths.get(&[group, kind].map(Str::from)).map(|(path, is_namespaced)| {
            if *is_namespaced { format!("{prefix}{path}/{namespace}/{name}") } else { format!("{prefix}{path}/{name}") }
        });
        Owner { group: group.into(), name: name.into(), key }
    }
}

/// A set of keys, in which owners can be looked up.
#[derive(Default)]
pub(super) struct Keys {
    pub(super) all: HashSet<String>,
    /// The groups and names of their objects.
    names: HashSet<[Str; 2]>,
}

impl Keys {
    pub(super) fn insert(&mut self, key: &str, resources: &Resources) {
        self.all.insert(key.to_owned());
        if let Some(((group, _), (_, name))) = resources.of(key).zip(key.rsplit_once('/')) {
            self.names.insert([group.into(), name.into()]);
        }
    }

    /// Returns whether one of the keys may be the owner's.
    pub(super) fn may_have(&self, owner: &Owner) -> bool {
        match &owner.key {
            Some(key) => self.all.contains(key),
            None => self.names.contains(&[owner.group.clone(), owner.name.clone()]),
        }
    }
}
