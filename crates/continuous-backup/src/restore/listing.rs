//! `restore URL --list`.

use crate::{
    catalog::{Catalog, Chain, shown_size},
    time::Time,
    timeline::Timeline,
};

pub(super) fn lines(catalog: &Catalog) -> Vec<String> {
    let mut generations: Vec<_> = catalog.generations.iter().filter(|(_, it)| !it.chains.is_empty()).collect();
    generations.sort_by_key(|(id, _)| id.number);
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
    let heads = catalog.heads();
    for head in &heads {
        let timeline = Timeline::of(catalog, *head);
        if timeline.was_clock_set() {
            lines.push("The server's clock was set. A time that it may have shown twice needs --revision.".to_owned());
        }
        let branch = if heads.len() > 1 { format!(" with --generation={head}") } else { String::new() };
        lines.extend(times(&timeline).iter().map(|(from, to)| format!("Restorable{branch}: {from} to {to}")));
    }
    lines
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
