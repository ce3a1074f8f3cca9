//! The chains of a generation and its ancestors, in the order of descent, with the times that each has.
//!
//! An *epoch* lasts until the server's clock is set. Times can be compared only within one.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    catalog::{Catalog, Chain},
    names::{GenerationId, Moment},
    time::Time,
};

/// How far a segment's time may be ahead of a later base's by the same clock.
const TOLERANCE: Duration = Duration::from_secs(1);

pub(crate) struct Timeline<'a> {
    /// Oldest first, including those that have expired.
    pub(crate) spans: Vec<Span<'a>>,
    /// The first and last time that the clock may have shown in each epoch.
    shown: BTreeMap<usize, (Time, Time)>,
}

/// The part of a chain that belongs to a lineage.
#[derive(Clone, Copy)]
pub(crate) struct Span<'a> {
    pub(crate) chain: &'a Chain,
    pub(crate) epoch: usize,
    /// The first time that it has. Those before `start` are in the history of its base.
    pub(crate) from: Time,
    pub(crate) start: Moment,
    pub(crate) end: Moment,
}

/// A chain, with what its generation's parent and descendants say about it.
struct Place<'a> {
    chain: &'a Chain,
    /// The last time of the parent, for a generation's first chain.
    not_before: Option<Time>,
    /// The moment that the child continues, for a generation's last chain.
    handed_over: Option<Moment>,
    /// Where the lineage branched from this generation.
    cut: Option<Moment>,
}

impl<'a> Timeline<'a> {
    pub(crate) fn of(catalog: &'a Catalog, head: GenerationId) -> Self {
        let mut timeline = Timeline { spans: Vec::new(), shown: BTreeMap::new() };
        let (mut epoch, mut announced) = (0, None);
        for place in places(catalog, head).iter().rev() {
            match place.chain.jump {
                // Each attempt at a new chain repeats the announcement.
                Some(jump) if announced == Some(jump) => {}
                Some(jump) => {
                    if timeline.shown.contains_key(&epoch) {
                        timeline.show(epoch, jump.from);
                    }
                    (epoch, announced) = (epoch + 1, Some(jump));
                    timeline.show(epoch, jump.to);
                }
                None if place.contradicts(catalog, timeline.spans.last()) => epoch += 1,
                None => {}
            }
            let Some(span) = place.span(epoch) else { continue };
            if span.chain.expired.is_empty() {
                timeline.show(epoch, span.from);
                timeline.show(epoch, span.end.time);
            }
            timeline.spans.push(span);
        }
        // A quiet server uploads nothing, so its clock may have got anywhere.
        timeline.show(epoch, Time(u64::MAX));
        timeline
    }

    fn show(&mut self, epoch: usize, time: Time) {
        let (from, to) = self.shown.entry(epoch).or_insert((time, time));
        (*from, *to) = (time.min(*from), time.max(*to));
    }

    /// Returns the epochs in which the clock may have shown a time.
    pub(crate) fn epochs_at(&self, time: Time) -> Vec<usize> {
        self.shown.iter().filter(|(_, (from, to))| (*from..=*to).contains(&time)).map(|(epoch, _)| *epoch).collect()
    }

    pub(crate) fn was_clock_set(&self) -> bool {
        self.shown.len() > 1
    }

    /// Returns the spans that have not expired, oldest first.
    pub(crate) fn retained(&self) -> impl DoubleEndedIterator<Item = Span<'a>> {
        self.spans.iter().filter(|span| span.chain.expired.is_empty()).copied()
    }

    /// Returns the flag that restores a moment.
    pub(crate) fn flag(&self, moment: Moment) -> String {
        if self.was_clock_set() { format!("--revision={}", moment.revision) } else { format!("--at={}", moment.time) }
    }
}

/// Returns the chains of a lineage, newest first.
fn places(catalog: &Catalog, head: GenerationId) -> Vec<Place<'_>> {
    let (mut places, mut handed_over, mut cut) = (Vec::new(), None, None::<Moment>);
    for (_, generation) in catalog.lineage(head) {
        for (index, chain) in generation.chains.values().enumerate().rev() {
            let not_before = if index == 0 { generation.parent.map(|parent| parent.moment.time) } else { None };
            let place = Place { chain, not_before, handed_over: handed_over.take(), cut };
            if !place.is_beyond_cut() {
                places.push(place);
            }
        }
        handed_over = generation.parent.map(|parent| parent.moment);
        if let Some(parent) = generation.parent.filter(|parent| catalog.went_on(*parent)) {
            cut = Some(cut.map_or(parent.moment, |cut| cut.min(parent.moment)));
        }
    }
    places
}

impl<'a> Place<'a> {
    fn is_beyond_cut(&self) -> bool {
        let Some((cut, start)) = self.cut.zip(self.chain.start()) else { return false };
        let is_in_history = self.chain.base().is_some_and(|base| (base.since..=start.time).contains(&cut.time));
        start.revision > cut.revision && !is_in_history
    }

    /// Returns whether the names show that the clock was set. Earlier releases did not announce that.
    fn contradicts(&self, catalog: &Catalog, previous: Option<&Span<'_>>) -> bool {
        if let Some(after) = self.chain.after() {
            let continued = catalog.chain(after.chain).and_then(|chain| chain.objects.get(&after.segments));
            return continued.is_some_and(|object| object.moment != after.moment);
        }
        let Some(start) = self.chain.start() else { return false };
        let earlier = previous.and_then(|span| {
            let mut moments = span.chain.objects.values().map(|object| object.moment);
            moments.rfind(|moment| moment.revision < start.revision && moment.revision <= span.end.revision)
        });
        earlier.map(|moment| moment.time).max(self.not_before).is_some_and(|time| time.since(start.time) > TOLERANCE)
    }

    fn span(&self, epoch: usize) -> Option<Span<'a>> {
        let (chain, mut start, mut end) = (self.chain, self.chain.start()?, self.chain.end()?);
        if chain.after().is_some() {
            start.time.0 += 1;
        }
        // An idle server uploads nothing, so only its successor can say for how long nothing changed.
        if let Some(last) = self.handed_over.filter(|last| last.revision == end.revision) {
            end = end.max(last);
        }
        if let Some(cut) = self.cut.filter(|cut| cut.revision < end.revision) {
            end = Moment { time: end.time.min(cut.time), ..cut };
            // A chain that begins at the branch may have its times from another clock.
            if start.revision == cut.revision && chain.jump.is_some() {
                end.time = end.time.min(chain.start()?.time);
            }
        }
        Some(Span { chain, epoch, from: chain.base().map_or(start.time, |base| base.since), start, end })
    }
}

impl Span<'_> {
    pub(crate) fn has(&self, time: Time) -> bool {
        (self.from..=self.end.time).contains(&time)
    }

    /// Returns the last moment that needs no missing object.
    pub(crate) fn restorable_end(&self) -> Option<Moment> {
        if self.chain.is_whole() {
            return Some(self.end);
        }
        self.chain.root.and(self.chain.unbroken().last()).map(|object| object.moment.min(self.end))
    }
}
