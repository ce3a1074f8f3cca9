//! Which chains a store no longer needs, and how they are deleted.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;

use crate::{
    catalog::{Catalog, Chain},
    destination::Destination,
    names::{ChainId, GenerationId, Name},
    time::Time,
    timeline::{Span, Timeline},
};

/// The time for which an expired chain stays, so that a restore that has begun on it can download it.
const GRACE: Duration = Duration::from_secs(3600);

/// The times that must stay restorable.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub(crate) length: Duration,
    pub(crate) now: Time,
    /// The clock has not been set since this time.
    pub(crate) clock_set: Time,
}

/// The chains that are a generation's to delete, newest first.
pub(crate) struct Plan<'a> {
    pub(crate) kept: Vec<&'a Chain>,
    pub(crate) outdated: Vec<&'a Chain>,
}

/// A chain stays if the window needs it, if it has something that no newer one has, if a server is writing it, or if a
/// chain that stays continues it. Other stores' chains and those that a branch shares are not touched.
pub(crate) fn plan(catalog: &Catalog, head: GenerationId, open: Option<ChainId>, window: Window) -> Plan<'_> {
    let own: Vec<_> =
        unshared(catalog, head).iter().flat_map(|id| catalog.generations[id].chains.values().rev()).collect();
    let mut spans = Timeline::of(catalog, head).spans;
    spans.retain(|span| span.chain.id.generation.store == head.store);

    let first = window.first_chain(&spans);
    let mut outdated: BTreeSet<_> = own.iter().map(|chain| chain.id).filter(|id| Some(*id) < first).collect();
    for id in window.recent(&spans).chain(irreplaceable(&spans)).chain(open) {
        outdated.remove(&id);
    }
    spare_continued(catalog, &mut outdated);

    let (outdated, kept) = own.into_iter().partition(|chain| outdated.contains(&chain.id));
    Plan { kept, outdated }
}

/// Returns a generation, and its ancestors in the same store back to where a branch parted.
pub(crate) fn unshared(catalog: &Catalog, head: GenerationId) -> Vec<GenerationId> {
    let branches = catalog.heads_with(Some(head)).into_iter().filter(|id| *id != head && id.store == head.store);
    let shared: BTreeSet<_> = branches.flat_map(|id| catalog.lineage(id)).map(|(id, _)| id).collect();
    let mut own = Vec::new();
    for (id, generation) in catalog.lineage(head) {
        own.push(id);
        let is_own = |parent: GenerationId| parent.store == head.store && !shared.contains(&parent);
        if !catalog.replaced_by(generation).is_some_and(is_own) {
            break;
        }
    }
    own
}

impl Window {
    /// Returns the newest whole chain that began before the window. A step of the clock adds nothing to its age.
    fn first_chain(self, spans: &[Span<'_>]) -> Option<ChainId> {
        let newest = spans.last()?;
        let mut age = self.now.since(newest.end.time.max(self.clock_set));
        let (mut epoch, mut reached) = (newest.epoch, newest.end.time);
        for span in spans.iter().rev() {
            if span.epoch != epoch {
                (epoch, reached) = (span.epoch, span.end.time);
            }
            age += reached.since(span.start.time);
            reached = reached.min(span.start.time);
            // A step across a boot goes unnoticed, so the clock must agree once it is right again.
            if span.chain.is_whole() && age.min(self.now.since(span.start.time)) >= self.length {
                return Some(span.chain.id);
            }
        }
        None
    }

    /// Returns the chains that end in the window by today's clock, even if a later one claims to be older.
    fn recent(self, spans: &[Span<'_>]) -> impl Iterator<Item = ChainId> {
        let is_recent = move |time: Time| time <= self.now && self.now.since(time) < self.length;
        spans.iter().filter(move |span| is_recent(span.end.time)).map(|span| span.chain.id)
    }
}

/// Returns the chains that have other root keys, fewer unreadable objects or a later revision than all newer ones.
fn irreplaceable(spans: &[Span<'_>]) -> Vec<ChainId> {
    let (mut found, mut keys, mut fewest, mut latest) = (Vec::new(), BTreeSet::new(), u64::MAX, 0);
    for span in spans.iter().rev() {
        let Some((base, end)) = span.chain.root.zip(span.restorable_end()) else { continue };
        if keys.insert(base.keys) || base.unreadable < fewest || end.revision > latest {
            found.push(span.chain.id);
        }
        (fewest, latest) = (fewest.min(base.unreadable), latest.max(end.revision));
    }
    found
}

/// Takes out of a set the chains that any chain outside it builds on.
pub(crate) fn spare_continued(catalog: &Catalog, outdated: &mut BTreeSet<ChainId>) {
    for chain in catalog.chains().rev() {
        if let Some(after) = chain.after()
            && !outdated.contains(&chain.id)
        {
            outdated.remove(&after.chain);
        }
    }
}

impl<'a> Plan<'a> {
    /// Marks the outdated chains as expired, so that no restore begins on them, and returns those whose grace is over.
    /// A restore therefore needs no permission to write.
    pub(crate) fn expire(&self, now: Time, mark: &dyn Fn(&str) -> Result<()>) -> Result<Vec<&'a Chain>> {
        let mut due = Vec::new();
        for chain in &self.outdated {
            if chain.expired.is_empty() {
                mark(&Name::Expired(chain.id, now).to_string())?;
            } else if chain.expired.iter().any(|time| now.since(*time).max(time.since(now)) >= GRACE) {
                due.push(*chain);
            }
        }
        Ok(due)
    }

    /// Takes back the marks that a wrong clock or a shorter retention has left on chains that stay.
    pub(crate) fn revive(&self, destination: &dyn Destination) -> Result<()> {
        self.kept.iter().rev().try_for_each(|chain| delete_names(destination, marks(chain)))
    }

    /// Returns the names and sizes of the unfinished files that the generations before `head` have left.
    pub(crate) fn abandoned(&self, head: GenerationId) -> impl Iterator<Item = &(String, u64)> {
        let ended = self.kept.iter().chain(&self.outdated).filter(move |chain| chain.id.generation != head);
        ended.flat_map(|chain| &chain.partial)
    }
}

fn marks(chain: &Chain) -> Vec<String> {
    chain.expired.iter().map(|time| Name::Expired(chain.id, *time).to_string()).collect()
}

/// Deletes a chain from its end, so that an interruption leaves a shorter one.
pub(crate) fn delete_chain(destination: &dyn Destination, chain: &Chain) -> Result<()> {
    let objects = chain.objects.values().rev().map(|object| object.name.to_string());
    delete_names(destination, chain.partial.iter().map(|(name, _)| name.clone()).chain(objects).collect())?;
    delete_names(destination, [chain.others.clone(), marks(chain)].concat())
}

/// Deletes the earlier generations of a store that have no chain left, and link to none.
pub(crate) fn delete_emptied(
    destination: &dyn Destination,
    catalog: &Catalog,
    head: GenerationId,
    deleted: &[&Chain],
) -> Result<()> {
    let deleted: BTreeSet<_> = deleted.iter().map(|chain| chain.id).collect();
    let mut emptied = BTreeSet::new();
    for (id, generation) in
        catalog.generations.iter().filter(|(id, _)| id.store == head.store && id.number < head.number)
    {
        let is_gone = |id| emptied.contains(&id) || !catalog.generations.contains_key(&id);
        let is_link = generation.parent.is_some_and(|parent| !is_gone(parent.generation));
        if !is_link && generation.chains.values().all(|chain| deleted.contains(&chain.id)) {
            delete_link(destination, catalog, *id)?;
            emptied.insert(*id);
        }
    }
    Ok(())
}

/// Deletes the objects that tie a generation to its parent.
pub(crate) fn delete_link(destination: &dyn Destination, catalog: &Catalog, id: GenerationId) -> Result<()> {
    let generation = &catalog.generations[&id];
    let names =
        [generation.parent.map(|parent| Name::Parent(id, parent)), generation.is_branch.then_some(Name::Branch(id))];
    delete_names(destination, names.iter().flatten().map(Name::to_string).collect())
}

fn delete_names(destination: &dyn Destination, names: Vec<String>) -> Result<()> {
    if names.is_empty() { Ok(()) } else { destination.delete(names) }
}
