//! What each cluster of Flux has of its own. Another may have a source of the same name that follows another
//! branch, or a webhook that this one lacks.

use std::collections::HashSet;

use apimachinery::{fields::text, meta::Meta};

use super::{Walk, flux, unit::Unit};
use crate::variables;

impl Walk<'_> {
    /// Notes the GitRepositories of a rendered unit.
    pub(super) fn note_sources(&mut self, cluster: usize, unit: &Unit) {
        let objects = self.builder.built[&unit.recipe()].iter().map(|(document, _)| &document.value);
        for mut source in objects.filter(|object| text(object, &["kind"]) == "GitRepository").cloned() {
            if let Some(variables) = self.variables(&self.clusters[cluster], unit) {
                variables::substitute(&mut source, &variables);
            }
            self.clusters[cluster].sources.push(source);
        }
    }

    /// Marks the bootstrapped clusters without a mutator, if it is known where all mutators of the tree go.
    pub(super) fn locate_mutators(&mut self) {
        let (mut delivered, mut receivers) = (HashSet::new(), HashSet::new());
        for cluster in self.clusters.iter().filter(|cluster| self.entries[cluster.address.entry].is_bootstrap()) {
            let documents = cluster.units.iter().flat_map(|(_, documents)| documents);
            for mutator in documents.filter(|document| flux::is_mutator(&document.value)) {
                delivered.insert(Meta::of(&mutator.value).name());
                receivers.insert(cluster.address.entry);
            }
        }
        if self.request.assumes_post_build
            || flux::mutators(&self.builder.tree).any(|mutator| !delivered.contains(Meta::of(mutator).name()))
        {
            return;
        }
        for cluster in &mut self.clusters {
            let entry = cluster.address.entry;
            cluster.lacks_mutator = self.entries[entry].is_bootstrap() && !receivers.contains(&entry);
        }
    }

    /// Reports the paths that were not found. A unit that was rendered later may have shown that one is a mistake.
    pub(super) fn report_unresolved(&mut self) {
        for (at, object, why) in self.unresolved.drain(..) {
            let cluster = &mut self.clusters[at.cluster];
            let why = flux::directory(&self.builder.tree, &object, &cluster.sources, &at.file).err().unwrap_or(why);
            cluster.units[at.unit].1[at.document].findings.push(why.finding());
        }
    }
}
