//! The rows of one API group.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use apimachinery::Str;
use imbl::{OrdMap, ordmap::DiffItem};

use super::TableEntry;
use crate::{discovery, discovery::Group};

/// The rows of one group: those that were given together, and custom resources that come and go one by one. Adding or
/// removing one of those takes logarithmic time.
#[derive(Default)]
pub struct GroupRows {
    given: Arc<Given>,
    /// The rows of each custom resource, by plural name.
    custom: OrdMap<Str, Versions>,
    /// The number of rows in each version.
    versions: BTreeMap<Str, usize>,
    /// All rows, collected when they are first listed.
    entries: OnceLock<Vec<Arc<TableEntry>>>,
    discovery: OnceLock<Vec<Group>>,
}

#[derive(Default)]
struct Given {
    /// The rows in their original order, which listings preserve.
    entries: Vec<Arc<TableEntry>>,
    /// The rows sorted by version and plural name.
    sorted: Vec<Arc<TableEntry>>,
}

/// The rows of one custom resource.
#[derive(Clone)]
struct Versions(Arc<[Arc<TableEntry>]>, Visibility);

/// Whether discovery and OpenAPI show a resource. Requests reach it either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// They show it.
    Listed,
    /// They leave it out.
    Unlisted,
}

/// Compares by identity, since replacing one resource in a group reuses all the others.
impl PartialEq for Versions {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Compares by identity, since replacing one group in a table reuses all the others.
impl PartialEq for GroupRows {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl GroupRows {
    /// Collects the rows of a single group.
    pub(super) fn new(entries: Vec<Arc<TableEntry>>) -> Self {
        let mut sorted = entries.clone();
        sorted.sort_by(|a, b| key(a).cmp(&key(b)));
        let mut versions = BTreeMap::new();
        entries.iter().for_each(|entry| *versions.entry(entry.row.version.clone()).or_default() += 1);
        GroupRows { given: Arc::new(Given { entries, sorted }), versions, ..GroupRows::default() }
    }

    /// Iterates over the rows that no CRD defines.
    pub(crate) fn given(&self) -> impl Iterator<Item = &Arc<TableEntry>> {
        self.given.entries.iter()
    }

    /// Returns a copy with the rows of one custom resource replaced.
    pub(super) fn with_custom(&self, plural: &Str, entries: Vec<Arc<TableEntry>>, visibility: Visibility) -> Self {
        let (mut custom, mut versions) = (self.custom.clone(), self.versions.clone());
        entries.iter().for_each(|entry| *versions.entry(entry.row.version.clone()).or_default() += 1);
        let old = match entries.is_empty() {
            true => custom.remove(plural),
            false => custom.insert(plural.clone(), Versions(entries.into(), visibility)),
        };
        for entry in old.iter().flat_map(|old| old.0.iter()) {
            versions.entry(entry.row.version.clone()).and_modify(|rows| *rows -= 1);
        }
        versions.retain(|_, rows| *rows > 0);
        GroupRows { given: self.given.clone(), custom, versions, ..GroupRows::default() }
    }

    /// Returns the plural names of the resources whose rows may differ from those in `before`.
    pub(super) fn changed_resources(&self, before: &GroupRows) -> BTreeSet<Str> {
        let plural = |item: DiffItem<'_, '_, Str, Versions>| match item {
            DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. } => {
                name.clone()
            }
        };
        let mut changed: BTreeSet<Str> = before.custom.diff(&self.custom).map(plural).collect();
        if !Arc::ptr_eq(&self.given, &before.given) {
            let given = self.given.entries.iter().chain(&before.given.entries);
            changed.extend(given.map(|entry| entry.row.plural.clone()));
        }
        changed
    }

    pub(super) fn get(&self, version: &str, plural: &str) -> Option<&Arc<TableEntry>> {
        match self.given.sorted.binary_search_by(|entry| key(entry).cmp(&(version, plural))) {
            Ok(at) => Some(&self.given.sorted[at]),
            Err(_) => self.custom.get(plural)?.0.iter().find(|entry| entry.row.version == version),
        }
    }

    pub(super) fn has_version(&self, version: &str) -> bool {
        self.versions.contains_key(version)
    }

    /// Returns the number of rows.
    pub(crate) fn size(&self) -> usize {
        self.versions.values().sum()
    }

    /// Returns the rows in their original order, followed by the custom resources in name order.
    pub fn entries(&self) -> &[Arc<TableEntry>] {
        if self.custom.is_empty() {
            return &self.given.entries;
        }
        let custom = || self.custom.values().flat_map(|versions| versions.0.iter());
        self.entries.get_or_init(|| self.given.entries.iter().chain(custom()).cloned().collect())
    }

    /// Iterates over the rows that discovery and OpenAPI show, in the order of [`GroupRows::entries`].
    pub(crate) fn listed(&self) -> impl Iterator<Item = &Arc<TableEntry>> {
        let custom = self.custom.values().filter(|Versions(_, visibility)| *visibility == Visibility::Listed);
        self.given().chain(custom.flat_map(|versions| versions.0.iter()))
    }

    /// Iterates over the rows of one resource, in all its versions.
    pub fn resource<'a>(&'a self, plural: &'a str) -> impl Iterator<Item = &'a Arc<TableEntry>> {
        let given = self.given.entries.iter().filter(move |entry| entry.row.plural == plural);
        given.chain(self.custom.get(plural).into_iter().flat_map(|versions| versions.0.iter()))
    }

    /// Iterates over the built-in rows.
    pub fn built_in(&self) -> impl Iterator<Item = &Arc<TableEntry>> {
        self.given.entries.iter().filter(|entry| entry.row.built_in)
    }

    /// Returns the distinct versions that have rows.
    pub fn versions(&self) -> impl Iterator<Item = &Str> {
        self.versions.keys()
    }

    /// Returns whether the group has built-in rows.
    pub fn is_built_in(&self) -> bool {
        self.built_in().next().is_some()
    }

    /// Returns the group's discovery information.
    pub(crate) fn discovery(&self) -> &[Group] {
        self.discovery.get_or_init(|| discovery::groups_of(self.listed().map(|e| &e.row)))
    }
}

fn key(entry: &TableEntry) -> (&str, &str) {
    (&entry.row.version, &entry.row.plural)
}
