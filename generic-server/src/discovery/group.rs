//! The groups and versions that each server contributes to discovery, and how they are merged.

use std::{collections::HashMap, sync::Arc};

use apimachinery::Str;
use registry::resource::{Resource, compare_versions};

use super::{Resources, priority};

/// An API group as served by one server, or merged across all servers.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The name; empty for the core group.
    pub name: Str,
    /// `groupPriorityMinimum`: groups sort by it, highest first, then by name.
    pub priority: i64,
    /// The versions.
    pub versions: Vec<Version>,
}

/// One version of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// The name.
    pub name: Str,
    /// `versionPriority`: versions sort by it, highest first, then most mature first.
    pub priority: i64,
    /// The served resources, or `None` if not yet known (a remote server that never responded). Such a version is
    /// listed in its group without resources.
    pub resources: Option<Arc<Resources>>,
    /// Whether the resources are up to date.
    pub freshness: Freshness,
}

/// Whether a version's discovery information is up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Freshness {
    /// Up to date.
    #[default]
    Current,
    /// The last known state of a server that is not responding.
    Stale,
}

impl Freshness {
    /// Returns the name used in documents.
    pub const fn name(self) -> &'static str {
        match self {
            Freshness::Current => "Current",
            Freshness::Stale => "Stale",
        }
    }
}

/// Returns the groups of a server's rows, with the priorities of local APIServices. Rows keep their order within a
/// version.
pub fn groups_of<'a>(rows: impl IntoIterator<Item = &'a Resource>) -> Vec<Group> {
    let mut versions: Vec<(&Str, &Str, Vec<&Resource>)> = Vec::new();
    let mut places: HashMap<(&Str, &Str), usize> = HashMap::new();
    for row in rows {
        let at = *places.entry((&row.group, &row.version)).or_insert(versions.len());
        match versions.get_mut(at) {
            Some((_, _, rows)) => rows.push(row),
            None => versions.push((&row.group, &row.version, vec![row])),
        }
    }
    merge(versions.into_iter().map(|(group, version, rows)| {
        let rank = priority(group, version);
        let version = Version {
            name: version.clone(),
            priority: rank.version,
            resources: Some(Arc::new(Resources::from_rows(rows))),
            freshness: Freshness::Current,
        };
        Group { name: group.clone(), priority: rank.group, versions: vec![version] }
    }))
}

/// Merges groups of the same name, keeping the highest priority. Among duplicate versions the first wins, with
/// resources from the first one that has them. The result is in discovery order.
pub(crate) fn merge(parts: impl IntoIterator<Item = Group>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    let mut places: HashMap<Str, usize> = HashMap::new();
    let mut version_places: HashMap<(usize, Str), usize> = HashMap::new();
    for part in parts {
        let at = *places.entry(part.name.clone()).or_insert(groups.len());
        if at == groups.len() {
            groups.push(Group { name: part.name, priority: part.priority, versions: Vec::new() });
        }
        let group = &mut groups[at];
        group.priority = group.priority.max(part.priority);
        for version in part.versions {
            let place = *version_places.entry((at, version.name.clone())).or_insert(group.versions.len());
            match group.versions.get_mut(place) {
                Some(known) => known.resources = known.resources.take().or(version.resources),
                None => group.versions.push(version),
            }
        }
    }
    groups.sort_by(|a, b| b.priority.cmp(&a.priority).then_with(|| a.name.cmp(&b.name)));
    for group in &mut groups {
        group.versions.sort_by(|a, b| b.priority.cmp(&a.priority).then_with(|| compare_versions(&a.name, &b.name)));
    }
    groups
}

impl Group {
    /// Adds the group's versions and resources that only another server has.
    pub(crate) fn complete(&mut self, other: &Group) {
        for version in &other.versions {
            match self.versions.iter_mut().find(|known| known.name == version.name) {
                None => self.versions.push(version.clone()),
                Some(known) => {
                    known.resources = match (known.resources.take(), &version.resources) {
                        (Some(own), Some(others)) => Some(Arc::new(own.with_others_of(others))),
                        (own, others) => own.or(others.clone()),
                    };
                }
            }
        }
        self.versions.sort_by(|a, b| b.priority.cmp(&a.priority).then_with(|| compare_versions(&a.name, &b.name)));
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::{Value, object};

    use super::*;

    fn group(name: &str, priority: i64, versions: &[(&str, i64)]) -> Group {
        let version = |(name, priority): &(&str, i64)| Version {
            name: Str::from(*name),
            priority: *priority,
            resources: None,
            freshness: Freshness::Stale,
        };
        Group { name: name.into(), priority, versions: versions.iter().map(version).collect() }
    }

    #[test]
    fn what_only_another_server_has_is_added() {
        let resources = |names: &[&str]| {
            let list: Value = names.iter().map(|name| object! { "resource" => *name, "scope" => "Cluster" }).collect();
            Some(Arc::new(Resources::from_aggregated(&list)))
        };
        let mut own = group("a", 1, &[("v1", 20)]);
        own.versions[0].resources = resources(&["x", "y"]);
        let mut other = group("a", 1, &[("v1", 20), ("v2", 30)]);
        other.versions[0].resources = resources(&["z", "y"]);
        own.complete(&other);
        let versions: Vec<&Str> = own.versions.iter().map(|version| &version.name).collect();
        assert_eq!(versions, ["v2", "v1"]);
        assert_eq!(own.versions[1].resources, resources(&["x", "y", "z"]));
    }

    #[test]
    fn groups_stand_by_priority_then_name_and_versions_by_priority_then_maturity() {
        let parts = [
            group("b", 1000, &[("v1", 100), ("v2beta1", 100)]),
            group("a", 1000, &[("v1", 100)]),
            group("b", 1000, &[("v2", 100), ("v1", 100)]),
            group("c", 2000, &[("v1", 15), ("v2", 30)]),
        ];
        let merged: Vec<(Str, Vec<Str>)> =
            merge(parts).into_iter().map(|g| (g.name, g.versions.into_iter().map(|v| v.name).collect())).collect();
        let expect = [("c", vec!["v2", "v1"]), ("a", vec!["v1"]), ("b", vec!["v2", "v1", "v2beta1"])];
        assert_eq!(merged, expect.map(|(g, vs)| (Str::from(g), vs.into_iter().map(Str::from).collect::<Vec<_>>())));
    }
}
