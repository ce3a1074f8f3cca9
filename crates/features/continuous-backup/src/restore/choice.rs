//! Finds the chains that have a moment, and refuses gaps, branches and ambiguous times.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use storage::Revision;

use crate::{
    branches,
    catalog::Catalog,
    names::{GenerationId, Moment},
    time::Time,
    timeline::{Span, Timeline},
};

/// The state that is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Newest,
    Time(Time),
    Revision(Revision),
}

impl Target {
    /// Returns whether it lacks some of the writes up to a moment.
    pub(super) fn is_before(self, moment: Moment) -> bool {
        match self {
            Target::Newest => false,
            Target::Time(time) => time < moment.time,
            Target::Revision(revision) => revision < moment.revision,
        }
    }

    /// Returns whether it may need later writes than those up to a moment.
    pub(super) fn is_after(self, moment: Moment) -> bool {
        match self {
            Target::Newest => true,
            Target::Time(time) => time > moment.time,
            Target::Revision(revision) => revision > moment.revision,
        }
    }
}

/// How to restore a moment.
pub(crate) struct Choice<'a> {
    pub(crate) head: GenerationId,
    pub(super) timeline: Timeline<'a>,
    pub(crate) target: Target,
    /// The chains that should have it, best first. There is at least one.
    pub(crate) spans: Vec<Span<'a>>,
    /// Whether the clock showed the time more than once. `spans` then has one for each.
    pub(crate) is_ambiguous: bool,
    pub(crate) warnings: Vec<String>,
}

/// Chooses in the lineage of exactly this generation, or else in any branch.
pub(crate) fn choose(catalog: &Catalog, generation: Option<GenerationId>, target: Target) -> Result<Choice<'_>> {
    match generation {
        Some(id) => in_lineage(catalog, id, target),
        None => among(catalog, branches::all(catalog).iter().map(|branch| branch.head).collect(), target),
    }
}

/// Chooses in the branch that `--generation` names.
pub(crate) fn choose_named<'a>(catalog: &'a Catalog, name: &str, target: Target) -> Result<Choice<'a>> {
    let heads = branches::follow(catalog, name)?;
    // Clones agree on all that the named generation has itself.
    if heads.len() > 1
        && let Ok(own) = catalog.find(name).and_then(|id| in_lineage(catalog, id, target))
        && own.target != Target::Newest
    {
        return Ok(own);
    }
    let mut choice = among(catalog, heads, target)?;
    if choice.target == Target::Newest {
        choice.warnings.extend(branches::later_writes(catalog, choice.head));
    }
    Ok(choice)
}

fn among(catalog: &Catalog, heads: Vec<GenerationId>, target: Target) -> Result<Choice<'_>> {
    let mut choices: Vec<_> = heads.iter().map(|head| in_lineage(catalog, *head, target)).collect();
    // Branches agree on the moments before they parted.
    let outcome = |choice: &Result<Choice<'_>>| {
        choice.as_ref().ok().filter(|it| !it.is_ambiguous).map(|it| (it.spans[0].chain.id, it.target))
    };
    if choices.windows(2).all(|pair| outcome(&pair[0]).is_some() && outcome(&pair[0]) == outcome(&pair[1])) {
        return choices.pop().context("it holds no backup")?;
    }
    let flags: Vec<_> = heads.iter().map(|id| format!("--generation={}", catalog.describe(*id))).collect();
    bail!("it has {} branches, which different stores or copies wrote; choose {}", heads.len(), flags.join(" or "))
}

fn in_lineage(catalog: &Catalog, head: GenerationId, target: Target) -> Result<Choice<'_>> {
    let end = catalog.generations.get(&head).and_then(|generation| generation.end());
    let end = end.with_context(|| format!("generation {head} has no chain; see --list"))?;
    let timeline = Timeline::of(catalog, head);
    let mut choice = Choice { head, timeline, target, spans: Vec::new(), is_ambiguous: false, warnings: Vec::new() };
    match target {
        Target::Newest => choice.find_newest(end),
        Target::Time(time) => choice.find_time(catalog, time, end)?,
        Target::Revision(revision) => choice.find_revision(revision, end)?,
    }
    Ok(choice)
}

impl<'a> Choice<'a> {
    /// Returns the spans that pass a test, best first.
    fn ranked(&self, has_it: impl Fn(&Span<'_>) -> bool) -> Vec<Span<'a>> {
        let (later, mut spans): (Vec<_>, Vec<_>) =
            self.timeline.retained().filter(has_it).partition(|span| self.target.is_before(span.start));
        spans.reverse();
        // A later base has the moment in its history. The first is the most likely to have its keys too.
        spans.extend(later);
        spans.sort_by_key(|span| span.chain.root.is_none());
        spans
    }

    fn find_newest(&mut self, end: Moment) {
        self.target = Target::Newest;
        self.spans = self.ranked(|span| span.chain.id.generation == self.head && span.end.revision == end.revision);
    }

    fn find_revision(&mut self, revision: Revision, end: Moment) -> Result<()> {
        ensure!(revision <= end.revision, "--revision: the backup ends at revision {}", end.revision);
        // Names do not say at which revision a history begins, but no later one reaches further back.
        let next = self.timeline.retained().find(|span| {
            span.chain.base().is_some() && span.start.revision > revision && span.end.revision >= revision
        });
        let is_next = |span: &Span<'_>| next.is_some_and(|next| next.chain.id == span.chain.id);
        self.spans = self.ranked(|span| (span.start.revision..=span.end.revision).contains(&revision) || is_next(span));
        ensure!(!self.spans.is_empty(), "--revision: no chain has revision {revision}; see --list");
        Ok(())
    }

    fn find_time(&mut self, catalog: &Catalog, time: Time, end: Moment) -> Result<()> {
        let epochs = self.timeline.epochs_at(time);
        if epochs.len() > 1 {
            self.spans = epochs.iter().filter_map(|epoch| self.nearest(*epoch, time)).collect();
            self.is_ambiguous = true;
        } else {
            self.spans = self.ranked(|span| span.has(time));
        }
        if !self.spans.is_empty() {
            // A clock that was set back may repeat a time of the store that this one was repaired from.
            let is_reset = self.timeline.spans.first().is_some_and(|first| first.epoch < self.spans[0].epoch);
            if is_reset && !self.is_ambiguous && unrelated_at(catalog, self.head, time).is_some() {
                self.spans.truncate(1);
                self.is_ambiguous = true;
            }
            return Ok(());
        }
        // If the clock is behind what it once showed, the last writes may be later than they claim.
        let last_epoch = self.timeline.spans.last().map_or(0, |span| span.epoch);
        let is_behind = self.timeline.retained().any(|span| span.epoch < last_epoch && span.end.time > end.time);
        if time < end.time || is_behind || epochs != [last_epoch] {
            return Err(self.gap(time));
        }
        if let Some(other) = unrelated_at(catalog, self.head, time) {
            bail!(
                "{time} is ambiguous: this store's backup ends at {}, but it may have come from another store that has \
                 that time. Pass --revision={} for its newest state, or --generation={}",
                end.time,
                end.revision,
                catalog.describe(other)
            );
        }
        ensure!(time <= Time::now(), "--at: {time} is in the future; the backup ends at {}", end.time);
        self.warnings
            .push(format!("the backup ends at {}; any writes from then to {time} were not uploaded", end.time));
        self.find_newest(end);
        Ok(())
    }

    /// Returns the last span of an epoch that began by a time, or else its first.
    fn nearest(&self, epoch: usize, time: Time) -> Option<Span<'a>> {
        let spans = || self.timeline.retained().filter(|span| span.epoch == epoch && span.chain.root.is_some());
        spans().rfind(|span| span.start.time <= time).or_else(|| spans().next())
    }

    /// Returns the refusal of a time that no chain has, with the nearest moments.
    fn gap(&self, time: Time) -> anyhow::Error {
        let spans = || self.timeline.retained().filter(|span| span.chain.root.is_some());
        let last =
            spans().filter_map(|span| span.restorable_end()).filter(|end| end.time < time).max_by_key(|end| end.time);
        let starts = spans().map(|span| Moment { time: span.from, ..span.start });
        let next = starts
            .filter(|start| start.time > time && last.is_none_or(|last| start.revision >= last.revision))
            .min_by_key(|start| start.time);
        let newest = || spans().filter_map(|span| span.restorable_end()).max();
        let mut flags: Vec<_> =
            [last, next.or_else(newest)].into_iter().flatten().map(|moment| self.timeline.flag(moment)).collect();
        flags.dedup();
        let why = if flags.is_empty() {
            return anyhow!("no moment can be restored; see --list");
        } else if last.is_none() {
            "before the earliest moment that it has"
        } else if self.timeline.was_clock_set() {
            "in a gap: the server's clock was set, or the writes were not uploaded or are gone"
        } else {
            "in a gap, for which the writes were not uploaded or are gone"
        };
        anyhow!("{time} is {why}; pass {}", flags.join(" or "))
    }

    /// Returns the last moment before the target in the chains that pass a test, and were not chosen.
    pub(super) fn fallback(&self, is_usable: impl Fn(&Span<'_>) -> bool) -> Option<Moment> {
        let best = self.spans[0];
        let others = self.timeline.retained().filter(|span| self.spans.iter().all(|it| it.chain.id != span.chain.id));
        let earlier =
            others.filter(|span| span.epoch < best.epoch || span.epoch == best.epoch && self.target.is_after(span.end));
        earlier.filter(is_usable).filter_map(|span| span.restorable_end()).max()
    }
}

/// Returns a branch that has a time, and that no parent links to `head`. Only their clocks could say which came first, as
/// after a repair.
pub(super) fn unrelated_at(catalog: &Catalog, head: GenerationId, time: Time) -> Option<GenerationId> {
    let root = |id| catalog.lineage(id).last().map(|(root, _)| root);
    let has_it = |id| Timeline::of(catalog, id).retained().any(|span| span.has(time));
    catalog.heads().into_iter().find(|other| root(*other) != root(head) && has_it(*other))
}

/// Returns the revisions of a history that a time may stand for, in order. Several mean that the clock was set.
pub(crate) fn candidates(history: &[Moment], time: Time) -> Vec<Moment> {
    let is_earlier = |write: &&Moment| (Time(1)..=time).contains(&write.time);
    let first = history.iter().take_while(|write| write.time <= time).filter(is_earlier).last();
    let closest = history.iter().filter(is_earlier).max_by_key(|write| write.time);
    let mut found: Vec<_> = [first, closest, history.iter().rfind(is_earlier)].into_iter().flatten().copied().collect();
    found.sort_unstable();
    found.dedup();
    found
}

/// Returns the refusal of a time that stands for several moments.
pub(super) fn ambiguous(time: Time, moments: &[Moment]) -> anyhow::Error {
    let flags: Vec<_> = moments.iter().map(|it| format!("--revision={} (as of {})", it.revision, it.time)).collect();
    anyhow!(
        "{time} is ambiguous, because the server's clock was set; pass one of these, oldest first: {}",
        flags.join(" or ")
    )
}
