//! The units that go to one cluster.
//!
//! A destination such as `in-cluster` means another cluster to each instance of Argo CD. So Applications that nothing
//! applies together begin apart, and are merged unless they are alternatives.

use std::collections::{BTreeMap, HashMap, HashSet};

use apimachinery::{Value, fields::text, meta::Meta};

use super::{argo, is_kustomization, owner_name, standing::Entry, unit::Unit};
use crate::document::Document;

/// Tells a cluster from the others.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Address {
    /// The index of the entry that leads to it.
    pub(super) entry: usize,
    /// The Application or set that does, if the entry is a directory of plain files.
    pub(super) root: String,
    /// Empty for the cluster that the entry itself is applied to.
    pub(super) destination: String,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) address: Address,
    pub(super) units: Vec<(Unit, Vec<Document>)>,
    /// The deployers that have been followed.
    pub(super) followed: HashSet<String>,
    /// Its ConfigMaps and Secrets.
    pub(super) settings: Vec<Value>,
    /// Its GitRepositories.
    pub(super) sources: Vec<Value>,
    /// The namespaces that Argo CD creates with labels or annotations.
    pub(super) namespaces: Vec<Document>,
    /// Whether all that may give its Kustomizations a `postBuild` goes to other clusters.
    pub(super) lacks_mutator: bool,
    pub(super) is_deployed: bool,
}

impl Cluster {
    fn is_of_argo(&self) -> bool {
        let owners = || self.units.iter().map(|(unit, _)| &unit.owner);
        owners().any(argo::is_application) && !owners().any(is_kustomization)
    }

    /// Returns what a cluster has only once: its deployers and its workloads.
    fn marks(&self) -> HashSet<String> {
        let mut marks = HashSet::new();
        for (unit, documents) in self.units.iter().filter(|(unit, _)| !unit.owner.is_null()) {
            marks.insert(owner_name(&unit.owner));
            for Document { value, .. } in documents {
                let (kind, meta) = (text(value, &["kind"]), Meta::of(value));
                let namespace =
                    if meta.namespace().is_empty() { unit.namespace.as_deref() } else { Some(meta.namespace()) };
                if ["DaemonSet", "Deployment", "StatefulSet"].contains(&kind) {
                    marks.insert(format!("{kind} {namespace:?} {}", meta.name()));
                }
            }
        }
        marks
    }
}

/// Merges the clusters of one destination: first those of each entry, and then those of all.
pub(super) fn merged(clusters: Vec<Cluster>, entries: &[Entry]) -> Vec<Cluster> {
    let within = merge_by(clusters, entries, |address| (address.entry, address.destination.clone()));
    let (of_argo, mut all): (Vec<_>, Vec<_>) =
        within.into_iter().partition(|cluster| cluster.is_deployed && cluster.is_of_argo());
    all.extend(merge_by(of_argo, entries, |address| address.destination.clone()));
    // The first CRD of a kind serves the clusters that lack one.
    all.sort_by_key(|cluster| (!cluster.is_deployed, cluster.address.entry));
    all
}

fn merge_by<K: Ord>(clusters: Vec<Cluster>, entries: &[Entry], key: impl Fn(&Address) -> K) -> Vec<Cluster> {
    let mut groups: BTreeMap<K, Vec<Cluster>> = BTreeMap::new();
    for cluster in clusters {
        groups.entry(key(&cluster.address)).or_default().push(cluster);
    }
    for group in groups.values_mut().filter(|group| group.len() > 1 && !has_alternatives(group, entries)) {
        for other in group.split_off(1) {
            group[0].address.root.clear();
            group[0].units.extend(other.units);
            group[0].settings.extend(other.settings);
            group[0].namespaces.extend(other.namespaces);
        }
    }
    groups.into_values().flatten().collect()
}

/// Returns whether two clusters have the same mark, or come from one chart with different values.
fn has_alternatives(group: &[Cluster], entries: &[Entry]) -> bool {
    let (mut marks, mut directories) = (HashSet::new(), HashMap::new());
    group.iter().any(|cluster| {
        let entry = cluster.address.entry;
        *directories.entry(&entries[entry].unit.directory).or_insert(entry) != entry
            || cluster.marks().into_iter().any(|mark| !marks.insert(mark))
    })
}
