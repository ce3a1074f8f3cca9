//! The `prune` command: frees space without a server, and without writing anything.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, ensure};

use crate::{
    catalog::{Catalog, Chain, shown_size},
    destination::{self, Destination},
    names::GenerationId,
    retention::{self, Window},
};

/// What [`prune()`] deletes.
#[derive(Clone, Copy)]
pub enum Outdated<'a> {
    /// What a server with this retention would have expired at each branch's last upload. No clock is read.
    Beyond(Duration),
    /// The branch or the replaced store that ends with this generation.
    Generation(&'a str),
}

/// Deletes a part of a backup, and passes a line about each chain to `say`. A dry run only does the latter. Blocks.
pub fn prune(url: &str, outdated: Outdated<'_>, is_dry_run: bool, say: &dyn Fn(&str)) -> Result<()> {
    let destination = destination::open(url)?;
    let catalog = Catalog::of_backup(&*destination, url)?;
    let (destination, verb) = if is_dry_run { (None, "Would delete") } else { (Some(&*destination), "Deleted") };
    let mut pruning = Pruning { catalog: &catalog, destination, verb, say, freed: 0 };
    match outdated {
        Outdated::Beyond(length) => catalog.heads().into_iter().try_for_each(|head| pruning.beyond(head, length))?,
        Outdated::Generation(text) => pruning.generation(catalog.find(text)?)?,
    }
    say(&format!("{verb} {} in all.", shown_size(pruning.freed)));
    Ok(())
}

struct Pruning<'a> {
    catalog: &'a Catalog,
    /// `None` in a dry run.
    destination: Option<&'a dyn Destination>,
    verb: &'a str,
    say: &'a dyn Fn(&str),
    freed: u64,
}

impl Pruning<'_> {
    fn beyond(&mut self, head: GenerationId, length: Duration) -> Result<()> {
        let catalog = self.catalog;
        let now = catalog.generations[&head].end().unwrap_or_default().time;
        let plan = retention::plan(catalog, head, None, Window { length, now, clock_set: now });
        for (name, size) in plan.abandoned(head) {
            self.delete(&|destination| destination.delete(vec![name.clone()]))?;
            self.count(name, *size);
        }
        self.chains(&plan.outdated)?;
        self.delete(&|destination| retention::delete_emptied(destination, catalog, head, &plan.outdated))
    }

    fn generation(&mut self, last: GenerationId) -> Result<()> {
        let catalog = self.catalog;
        let heads = catalog.heads();
        let mut linking = BTreeSet::new();
        for head in heads.iter().filter(|head| **head != last) {
            let lineage: Vec<_> = catalog.lineage(*head).map(|(id, _)| id).collect();
            let is_its_past = head.store == last.store && lineage.contains(&last) && !heads.contains(&last);
            ensure!(
                !is_its_past,
                "{last} is no branch, but an earlier run of {head}; prune it by --backup-url-retention"
            );
            linking.extend(lineage);
        }
        let own = retention::unshared(catalog, last);
        let chains: Vec<_> = own.iter().flat_map(|id| catalog.generations[id].chains.values().rev()).collect();
        let mut ids: BTreeSet<_> = chains.iter().map(|chain| chain.id).collect();
        retention::spare_continued(catalog, &mut ids);
        ensure!(
            ids.len() == chains.len(),
            "another branch builds on a base of {last}; try again when its retention has passed"
        );
        let remains = |chain: &Chain| chain.is_whole() && chain.expired.is_empty() && !ids.contains(&chain.id);
        ensure!(catalog.chains().any(remains), "nothing could be restored without {last}");

        (self.say)(&format!("Generation {}", catalog.describe(last)));
        self.chains(&chains)?;
        let has_ancestors = catalog.lineage(last).count() > own.len();
        for id in own.iter().filter(|id| !has_ancestors || !linking.contains(*id)) {
            self.delete(&|destination| retention::delete_link(destination, catalog, *id))?;
        }
        Ok(())
    }

    fn chains(&mut self, chains: &[&Chain]) -> Result<()> {
        for chain in chains {
            self.delete(&|destination| retention::delete_chain(destination, chain))?;
            let end = chain.end().map(|end| format!(", up to {}", end.time)).unwrap_or_default();
            self.count(&format!("{}{end}", chain.id.directory()), chain.size());
        }
        Ok(())
    }

    fn delete(&self, delete: &dyn Fn(&dyn Destination) -> Result<()>) -> Result<()> {
        let Some(destination) = self.destination else { return Ok(()) };
        delete(destination).context("cannot delete")
    }

    fn count(&mut self, what: &str, size: u64) {
        (self.say)(&format!("{} {what} ({})", self.verb, shown_size(size)));
        self.freed += size;
    }
}
