//! `restore URL --list`.

use crate::{
    catalog::{Catalog, Chain},
    names::GenerationId,
    time::Time,
};

pub(super) fn lines(catalog: &Catalog) -> Vec<String> {
    let mut generations: Vec<_> = catalog.generations.iter().filter(|(_, it)| !it.chains.is_empty()).collect();
    generations.sort_by_key(|(id, _)| id.number);
    let (mut lines, mut total) = (Vec::new(), 0);
    for (id, generation) in generations {
        let parent = generation.parent.map(|it| format!(" continues {} from {}", it.generation, it.moment.time));
        lines.push(format!("Generation {id}{}", parent.unwrap_or_default()));
        for chain in generation.chains.values() {
            total += chain.objects().map(|(_, size)| size).sum::<u64>();
            lines.push(format!("  chain {}: {}", chain.id.number, describe(chain)));
        }
    }
    lines.push(format!("Total size: {}", size(total)));
    let heads = catalog.heads();
    for head in &heads {
        let fork = if heads.len() > 1 { format!(" with --generation={head}") } else { String::new() };
        lines.extend(times(catalog, *head).iter().map(|(from, to)| format!("Restorable{fork}: {from} to {to}")));
    }
    lines
}

fn describe(chain: &Chain) -> String {
    let mut parts = Vec::new();
    if let Some((base, bytes)) = chain.base {
        parts.push(format!("base of {} ({})", base.moment.time, size(bytes)));
        parts.extend((base.unreadable > 0).then(|| format!("{} unreadable objects", base.unreadable)));
    }
    if let Some((last, _)) = chain.segments.values().next_back() {
        let bytes = chain.segments.values().map(|(_, size)| size).sum();
        parts.push(format!("{} segments up to {} ({})", chain.segments.len(), last.moment.time, size(bytes)));
    }
    parts.extend(if chain.expired.is_empty() { chain.missing() } else { Some("expired".to_owned()) });
    parts.join(", ")
}

/// Returns the times that a lineage has, in order. There is a gap between any two.
pub(super) fn times(catalog: &Catalog, head: GenerationId) -> Vec<(Time, Time)> {
    let mut times: Vec<_> = catalog.spans(head).iter().filter_map(|it| Some((it.from, it.restorable_to()?))).collect();
    times.sort_unstable();
    let mut joined: Vec<(Time, Time)> = Vec::new();
    for (from, to) in times {
        match joined.last_mut() {
            Some((_, end)) if from <= *end => *end = to.max(*end),
            _ => joined.push((from, to)),
        }
    }
    joined
}

fn size(bytes: u64) -> String {
    let (unit, name) = if bytes < 1 << 20 { (1 << 10, "KiB") } else { (1 << 20, "MiB") };
    format!("{:.1} {name}", bytes as f64 / f64::from(unit))
}
