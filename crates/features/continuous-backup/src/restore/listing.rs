//! `restore URL --list`.

use std::collections::BTreeMap;

use crate::{
    branches::{self, Branch},
    catalog::{Catalog, Chain, shown_size},
    time::Time,
    timeline::Timeline,
};

pub(crate) fn lines(catalog: &Catalog) -> Vec<String> {
    let mut generations: Vec<_> = catalog.generations.iter().filter(|(_, it)| !it.chains.is_empty()).collect();
    let branches = branches::all(catalog);
    let positions: BTreeMap<_, _> =
        branches.iter().enumerate().flat_map(|(position, it)| it.own.iter().map(move |id| (*id, position))).collect();
    generations.sort_by_key(|(id, _)| (positions.get(*id), id.number));
    let mut lines = Vec::new();
    for (id, generation) in generations {
        let verb = if catalog.replaced_by(generation).is_some() { "continues" } else { "is a branch of" };
        let parent = generation.parent.map(|it| format!(" {verb} {} from {}", it.generation, it.moment.time));
        lines.push(format!("Generation {}{}", catalog.describe(*id), parent.unwrap_or_default()));
        lines.extend(
            generation.chains.values().map(|chain| format!("  chain {}: {}", chain.id.number, describe(chain))),
        );
    }
    lines.push(format!("Total size: {}", shown_size(catalog.chains().map(Chain::size).sum())));
    for (position, Branch { head, .. }) in branches.iter().enumerate() {
        if branches.len() > 1 {
            lines.push(heading(&branches, position));
        }
        let timeline = Timeline::of(catalog, *head);
        if timeline.was_clock_set() {
            lines.push("The server's clock was set. A time that it may have shown twice needs --revision.".to_owned());
        }
        let branch = if branches.len() > 1 { format!(" with --generation={head}") } else { String::new() };
        lines.extend(times(&timeline).iter().map(|(from, to)| format!("Restorable{branch}: {from} to {to}")));
    }
    lines
}

/// An idle server uploads nothing, so the last upload is the only sign of which branch is still written.
fn heading(branches: &[Branch], position: usize) -> String {
    let Branch { end, parted, .. } = &branches[position];
    let origin = match parted {
        Some((other, at)) => format!("parted from branch {} at {} (revision {}), ", other + 1, at.time, at.revision),
        None if position > 0 => "has no uploads in common with those above, ".to_owned(),
        None => String::new(),
    };
    let is_latest = branches.iter().all(|other| other.end.time <= end.time);
    let mark = if is_latest { " (the most recently written branch)" } else { "" };
    format!("Branch {}: {origin}last written at {}{mark}", position + 1, end.time)
}

fn describe(chain: &Chain) -> String {
    let mut parts = Vec::new();
    if let Some(base) = chain.base() {
        parts.push(format!("base of {} ({})", base.moment.time, shown_size(chain.objects[&0].size)));
        parts.extend((base.unreadable > 0).then(|| format!("{} unreadable objects", base.unreadable)));
    }
    if let Some(after) = chain.after() {
        parts.push(format!("after chain {} of {}", after.chain.number, after.chain.generation));
    }
    let segments = || chain.objects.range(1..).map(|(_, segment)| segment);
    if let Some(last) = segments().next_back() {
        let size = shown_size(segments().map(|segment| segment.size).sum());
        parts.push(format!("{} segments up to {} ({size})", segments().count(), last.moment.time));
    }
    if let Some((start, end)) = chain.start().zip(chain.end()) {
        parts.push(format!("revisions {}-{}", start.revision, end.revision));
    }
    parts.extend(if chain.expired.is_empty() { chain.missing() } else { Some("expired".to_owned()) });
    parts.join(", ")
}

/// Returns the times that a lineage has, in the order of its writes. Between any two is a gap or a step of the clock.
pub(crate) fn times(timeline: &Timeline<'_>) -> Vec<(Time, Time)> {
    let times = timeline.retained().filter_map(|span| Some((span.epoch, span.from, span.restorable_end()?.time)));
    let mut times: Vec<_> = times.filter(|(_, from, to)| from <= to).collect();
    times.sort_unstable();
    let mut joined: Vec<(usize, Time, Time)> = Vec::new();
    for (epoch, from, to) in times {
        match joined.last_mut() {
            Some((last, _, end)) if *last == epoch && from.0 <= end.0 + 1 => *end = to.max(*end),
            _ => joined.push((epoch, from, to)),
        }
    }
    joined.into_iter().map(|(_, from, to)| (from, to)).collect()
}
