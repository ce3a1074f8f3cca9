//! The branches of a backup: which one a generation stands for, their order, and where they parted.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};

use crate::{
    catalog::{Catalog, Chain},
    names::{GenerationId, Moment},
    time::Time,
};

pub(crate) struct Branch {
    pub(crate) head: GenerationId,
    pub(crate) end: Moment,
    /// The position of an earlier branch, and the last moment that both have.
    pub(crate) parted: Option<(usize, Moment)>,
    /// The generations that no earlier branch has.
    pub(crate) own: Vec<GenerationId>,
}

/// Returns the branches, each after the one that it parted from. Restarts and uploads do not change their order.
pub(crate) fn all(catalog: &Catalog) -> Vec<Branch> {
    // For each generation, the first branch that has it, and the moment up to which it does.
    let mut shared = BTreeMap::<GenerationId, (usize, Moment)>::new();
    let mut branches = Vec::<Branch>::new();
    for (position, head) in ordered_heads(catalog).into_iter().enumerate() {
        let end = catalog.generations[&head].end().unwrap_or_default();
        let mut branch = Branch { head, end, parted: None, own: Vec::new() };
        let parents = catalog.lineage(head).filter_map(|(_, it)| it.parent).map(|it| (it.generation, it.moment));
        for (id, left) in [(head, end)].into_iter().chain(parents) {
            if let Some((other, other_left)) = shared.get(&id) {
                branch.parted = Some((*other, left.min(*other_left)));
                break;
            }
            // Retention may have deleted the generation that both had.
            if !catalog.generations.contains_key(&id) && id.store != head.store {
                let other = branches.iter().position(|other| other.own.iter().any(|it| it.store == id.store));
                branch.parted = other.map(|other| (other, left));
            }
            shared.insert(id, (position, left));
            branch.own.push(id);
        }
        branches.push(branch);
    }
    branches
}

/// Orders the heads by descent. Only where that says nothing, the store whose backup begins earlier comes first.
fn ordered_heads(catalog: &Catalog) -> Vec<GenerationId> {
    let mut began = BTreeMap::<u32, Time>::new();
    for (id, generation) in &catalog.generations {
        if let Some(start) = generation.chains.values().find_map(Chain::start) {
            began.entry(id.store).or_insert(start.time);
        }
    }
    let mut heads = catalog.heads();
    heads.sort_by_cached_key(|head| {
        let mut path: Vec<_> = catalog.lineage(*head).collect();
        path.reverse();
        let origin = path[0].1.parent.map_or(path[0].0, |parent| parent.generation).store;
        let mut forks = vec![(began.get(&origin).copied(), origin)];
        for (id, generation) in &path {
            let Some(parent) = generation.parent.map(|parent| parent.generation) else { continue };
            if parent.store != id.store || catalog.replaced_by(generation).is_none() {
                forks.push((began.get(&id.store).copied(), id.store));
            }
        }
        (forks, path.iter().map(|(id, _)| *id).collect::<Vec<_>>())
    });
    heads
}

/// Reads the value of `restore --generation`, and returns the last generation that the named one's restarts have led
/// to. There are several if the disk was cloned.
///
/// A restored store is not followed: it may be a drill, and the original's name is the way to get past that.
pub(crate) fn follow(catalog: &Catalog, text: &str) -> Result<Vec<GenerationId>> {
    let named = GenerationId::parse(text).context("--generation: there is no such one; see `restore --list`")?;
    let is_deleted = |id| !catalog.generations.contains_key(&id);
    // A name outlives the retention of its generation, and of those that came next.
    let leads_back = |parent: GenerationId| {
        let is_later = parent.store == named.store && parent.number > named.number;
        is_deleted(named) && is_deleted(parent) && (parent == named || is_later)
    };
    // For each successor, the last generation up to it that has a chain.
    let (mut reached, mut ends) = (BTreeMap::new(), BTreeSet::new());
    for (id, generation) in catalog.generations.range(named..).take_while(|(id, _)| id.store == named.store) {
        let mut last = match catalog.replaced_by(generation) {
            _ if *id == named => None,
            Some(parent) if reached.contains_key(&parent) => reached[&parent],
            Some(parent) if leads_back(parent) => None,
            _ => continue,
        };
        if generation.end().is_some() {
            ends.insert(*id);
            if let Some(continued) = last.replace(*id) {
                ends.remove(&continued);
            }
        }
        reached.insert(*id, last);
    }
    if ends.is_empty() {
        ends.insert(catalog.find(text)?);
    }
    Ok(ends.into_iter().collect())
}

/// Says where there are later writes than those of a generation, as after a restore or a repair of its store.
pub(crate) fn later_writes(catalog: &Catalog, id: GenerationId) -> Option<String> {
    let end = catalog.generations.get(&id)?.end()?;
    let descends = |head| catalog.lineage(head).any(|(_, it)| catalog.replaced_by(it) == Some(id));
    let others = all(catalog).into_iter().filter(|it| it.head != id && (it.end.time > end.time || descends(it.head)));
    let latest = others.max_by_key(|branch| branch.end.time)?;
    Some(format!(
        "this store's backup ends at {}, and another store or a copy has uploaded later writes. If that one has taken \
         its place, pass --generation={}",
        end.time,
        catalog.describe(latest.head)
    ))
}
