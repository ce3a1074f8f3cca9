//! Finds the chains that have a moment, and refuses gaps and forks.

use anyhow::{Context as _, Result, bail, ensure};

use crate::{
    catalog::{Catalog, Chain, Span},
    names::GenerationId,
    time::Time,
};

/// How to restore a moment.
pub(super) struct Choice<'a> {
    pub(super) head: GenerationId,
    /// `None` for the end of the chain.
    pub(super) at: Option<Time>,
    /// The time that this stands for.
    pub(super) time: Time,
    /// The chains that should have it, best first. There is at least one.
    pub(super) chains: Vec<&'a Chain>,
    /// The last earlier time that the other chains have.
    pub(super) fallback: Option<Time>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn choose(catalog: &Catalog, generation: Option<GenerationId>, at: Option<Time>) -> Result<Choice<'_>> {
    let heads = generation.map_or_else(|| catalog.heads(), |id| vec![id]);
    let mut choices: Vec<_> = heads.iter().map(|head| in_lineage(catalog, *head, at)).collect();
    // Forks agree on the times before they parted.
    let outcome = |choice: &Result<Choice<'_>>| choice.as_ref().ok().map(|it| (it.chains[0].id, it.time));
    if choices.windows(2).all(|pair| outcome(&pair[0]).is_some() && outcome(&pair[0]) == outcome(&pair[1])) {
        return choices.pop().context("it holds no backup")?;
    }
    let ends = heads.iter().filter_map(|id| Some((id, catalog.generations.get(id)?.end()?.time)));
    let flags: Vec<_> = ends.map(|(id, end)| format!("--generation={id} (up to {end})")).collect();
    bail!("it has {} forks, each with writes that the others lack; choose {}", heads.len(), flags.join(" or "))
}

fn in_lineage(catalog: &Catalog, head: GenerationId, asked: Option<Time>) -> Result<Choice<'_>> {
    let end = catalog.generations.get(&head).and_then(|generation| generation.end());
    let end = end.with_context(|| format!("generation {head} has no chain; see --list"))?;
    let (at, mut warnings) = (asked.filter(|at| *at < end.time), Vec::new());
    if let Some(asked) = asked.filter(|at| *at > end.time) {
        ensure!(asked <= Time::now(), "--at: {asked} is in the future; the backup ends at {}", end.time);
        warnings.push(format!("the backup ends at {}; any writes from then to {asked} were not uploaded", end.time));
    }
    let time = at.unwrap_or(end.time);
    let has_it = |Span { chain, from, to }: &Span<'_>| match at {
        Some(at) => (*from..=*to).contains(&at),
        None => chain.id.generation == head && chain.end().is_some_and(|it| it.revision == end.revision),
    };
    let (mut spans, others): (Vec<_>, Vec<_>) = catalog.spans(head).into_iter().partition(has_it);
    let fallback = others.iter().filter_map(Span::restorable_to).filter(|to| *to < time).max();
    if spans.is_empty() {
        let next = others.iter().map(|span| span.from).filter(|from| *from > time).min().unwrap_or(end.time);
        let Some(last) = fallback else { bail!("{time} is before the earliest moment that it has; pass --at={next}") };
        bail!(
            "{time} is in a gap, for which the writes were not uploaded or are gone; pass --at={last} or --at={next}"
        );
    }
    // A later base has the moment in its history, but its keys may be later ones.
    spans.sort_by_key(|span| span.chain.base.is_none_or(|(base, _)| base.moment.time > time));
    Ok(Choice { head, at, time, chains: spans.iter().map(|span| span.chain).collect(), fallback, warnings })
}
