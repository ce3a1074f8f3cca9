//! Renders the HelmReleases of clusters. They wait until nothing else is due, because any unit may hold their sources
//! and values.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use apimachinery::{Value, fields::text, meta::Meta};

use super::{
    Cluster, MAX_CHAIN, Walk,
    helm_release::{Chart, HelmRelease, REFERRED, Referred, not_rendered},
    unit::Unit,
};
use crate::{input::InputError, outcome::Finding, threads, variables};

/// Where a HelmRelease or a Kustomization is among the clusters' documents.
#[derive(Clone)]
pub(super) struct Waiting {
    pub(super) cluster: usize,
    pub(super) unit: usize,
    pub(super) document: usize,
    pub(super) file: PathBuf,
}

impl Walk<'_> {
    /// Returns the units of the waiting HelmReleases, each with its cluster. `depth` is their place in a chain.
    pub(super) fn render_releases(&mut self, depth: usize) -> Result<Vec<(usize, Unit)>, InputError> {
        let waiting = std::mem::take(&mut self.waiting);
        let mut units = self.units_of_releases(&waiting, depth);
        let mut addressed = Vec::new();
        for (at, unit) in waiting.iter().zip(&mut units) {
            if let Ok((unit, _)) = unit {
                addressed.push((self.address(self.clusters[at.cluster].address.clone(), unit), unit));
            }
        }
        self.build(addressed)?;
        let mut due = Vec::new();
        for (at, unit) in waiting.into_iter().zip(units) {
            let cluster = &mut self.clusters[at.cluster];
            let findings = &mut cluster.units[at.unit].1[at.document].findings;
            match unit {
                Err(finding) => findings.push(finding),
                Ok((unit, missing)) => {
                    findings.extend(missing.into_iter().chain(self.builder.failures.get(&unit.recipe()).cloned()));
                    let address = cluster.address.clone();
                    due.extend(self.send(address, unit));
                }
            }
        }
        Ok(due)
    }

    fn units_of_releases(&self, waiting: &[Waiting], depth: usize) -> Vec<Result<(Unit, Vec<Finding>), Finding>> {
        let mut referred = BTreeMap::new();
        for at in waiting {
            referred.entry(at.cluster).or_insert_with(|| self.referred(&self.clusters[at.cluster]));
        }
        let releases = waiting.iter().map(|at| {
            let cluster = &self.clusters[at.cluster];
            let (unit, documents) = &cluster.units[at.unit];
            if unit.is_fragment {
                return Err(not_rendered("its kustomization was not built"));
            }
            if depth >= MAX_CHAIN {
                return Err(not_rendered(format!("it ends a chain of {MAX_CHAIN}")));
            }
            let (object, unknown) = self.as_received(cluster, unit, &documents[at.document].value);
            Ok(HelmRelease {
                object,
                unknown,
                file: &at.file,
                tree: &self.builder.tree,
                referred: &referred[&at.cluster],
            })
        });
        let (releases, request) = (releases.collect::<Vec<_>>(), self.request);
        // The charts are fetched side by side.
        threads::map(releases.iter().flatten().flat_map(HelmRelease::chart).collect(), |(chart, _)| {
            if let Chart::Remote(chart) = chart {
                drop(request.charts.get(request.renderer, &chart));
            }
        });
        releases.into_iter().map(|release| release?.unit(request)).collect()
    }

    fn referred(&self, cluster: &Cluster) -> Referred {
        let is_referred = |object: &&Value| REFERRED.contains(&text(object, &["kind"]));
        let mut objects: Vec<_> = self.request.context.iter().filter(is_referred).cloned().collect();
        for (unit, documents) in &cluster.units {
            let written = documents.iter().map(|document| &document.value).filter(is_referred);
            objects.extend(written.map(|object| self.as_received(cluster, unit, object).0));
        }
        let key = |object: &Value| {
            let namespace = object.str_at(&["metadata", "namespace"]).unwrap_or(self.request.namespace);
            [text(object, &["kind"]), namespace, Meta::of(object).name()].map(str::to_owned)
        };
        objects.into_iter().map(|object| (key(&object), object)).collect()
    }

    /// Returns an object with its variables and its namespace, and what it has stand-ins for.
    fn as_received(&self, cluster: &Cluster, unit: &Unit, written: &Value) -> (Value, BTreeSet<String>) {
        let mut object = written.clone();
        let mut unknown = unit.release().map(|release| release.unknown.clone()).unwrap_or_default();
        if let Some(variables) = self.variables(cluster, unit) {
            unknown.extend(variables::substitute(&mut object, &variables));
        }
        if Meta::of(&object).namespace().is_empty() {
            object.set(&["metadata", "namespace"], unit.namespace.as_deref().unwrap_or(self.request.namespace));
        }
        (object, unknown)
    }
}
