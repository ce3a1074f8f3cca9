//! Looks at the destination now and then: whether it still has the last upload, who else writes there, and what can go.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, Error, Result};

use super::generation::Generation;
use crate::{
    catalog::{Catalog, Object},
    comparison,
    names::{ChainId, GenerationId, Name},
    position::Tip,
    retention::{self, Window},
};

/// The number of names that one request lists.
const PAGE: usize = 1000;

/// What has become of the last upload.
pub(super) enum Verdict {
    Intact,
    Lost(ChainId, Error),
    /// The destination did not answer.
    Unknown(Error),
}

/// What one look passes to the next.
#[derive(Default)]
pub(super) struct Survey {
    /// The branches that have been logged.
    branches: Vec<GenerationId>,
    /// The chain of the last full listing, and the number of looks that need only list that chain. On average, full
    /// listings then cost one request for each look.
    brief: Option<(ChainId, usize)>,
}

impl Survey {
    /// Passes its verdict to `tell`, and then cleans up. `base` is that of the open chain.
    pub(super) fn run(&mut self, generation: &Generation, base: Option<Object>, tell: &dyn Fn(Verdict)) -> Result<()> {
        let tip = generation.position().tip;
        if let Some((chain, left @ 1..)) = self.brief.take()
            && let Some((tip, base)) = tip.zip(base)
            && tip.chain == chain
            && !generation.needs_space.load(Relaxed)
            && has_ends(generation, base, tip).unwrap_or(false)
        {
            self.brief = Some((chain, left - 1));
            tell(Verdict::Intact);
            return Ok(());
        }
        let mut catalog = match generation.list() {
            Ok(catalog) => catalog,
            Err(error) => {
                tell(Verdict::Unknown(error));
                return Ok(());
            }
        };
        self.brief = tip.map(|tip| (tip.chain, catalog.listed / PAGE));
        let loss = tip.and_then(|tip| Some(Verdict::Lost(tip.chain, comparison::path_to(&catalog, tip).err()?)));
        let claimed = claim(generation, &mut catalog);
        self.warn_of_branches(generation, &catalog);
        tell(loss.or(claimed.err().map(Verdict::Unknown)).unwrap_or(Verdict::Intact));
        clean(generation, &catalog).context("cannot delete old chains")
    }

    pub(super) fn warn_of_branches(&mut self, generation: &Generation, catalog: &Catalog) {
        let mut branches = catalog.heads_with(Some(generation.id));
        branches.retain(|id| *id != generation.id);
        if branches != self.branches
            && let Some(warning) = comparison::describe_branches(catalog, Some(generation.id), &branches)
        {
            tracing::warn!(warning, "continuous backup needs attention");
        }
        self.branches = branches;
    }
}

/// Returns whether the destination has a base, and the last chain that builds on it.
fn has_ends(generation: &Generation, base: Object, tip: Tip) -> Result<bool> {
    let destination = &*generation.backup.destination;
    let catalog = Catalog::read(destination, &tip.chain.directory())?;
    let Some(chain) = catalog.chain(tip.chain) else { return Ok(false) };
    if chain.base().is_some() {
        return Ok(comparison::path_to(&catalog, tip).is_ok());
    }
    let last_byte = destination.get(&base.name.to_string(), base.size - 1..base.size)?;
    let is_listed = chain.unbroken().count() > tip.segments as usize && chain.expired.is_empty() && !chain.has_rivals;
    Ok(is_listed && last_byte.is_some_and(|bytes| !bytes.is_empty()))
}

/// Turns the generations that claim to have replaced this one into branches: it was only quiet.
fn claim(generation: &Generation, catalog: &mut Catalog) -> Result<()> {
    let claimants = catalog.generations.iter().filter(|(_, it)| catalog.replaced_by(it) == Some(generation.id));
    for id in claimants.map(|(id, _)| *id).collect::<Vec<_>>() {
        // After a shutdown, the successor may be this server's next start.
        if !generation.canceled.is_cancelled() {
            generation.mark(&Name::Branch(id).to_string()).context("a copy of this store has taken over its backup")?;
            catalog.generations.entry(id).or_default().is_branch = true;
        }
    }
    Ok(())
}

fn clean(generation: &Generation, catalog: &Catalog) -> Result<()> {
    let (destination, position) = (&*generation.backup.destination, generation.position());
    let (length, now) = (generation.backup.settings.retention, position.clock.wall);
    let window = Window { length, now, clock_set: position.clock_set() };
    let plan = retention::plan(catalog, generation.id, position.tip.map(|tip| tip.chain), window);
    // A full destination has no room for marks, and today's writes matter more than a restore beyond the retention.
    let due = if generation.needs_space.swap(false, Relaxed) {
        plan.outdated.clone()
    } else {
        plan.expire(now, &|name| generation.mark(name)).unwrap_or_else(|_| plan.outdated.clone())
    };
    plan.revive(destination)?;
    plan.abandoned(generation.id).try_for_each(|(name, _)| destination.delete(vec![name.clone()]))?;
    due.iter().try_for_each(|chain| retention::delete_chain(destination, chain))?;
    retention::delete_emptied(destination, catalog, generation.id, &due)
}
