//! What a destination holds, by the names of its objects: generations, their descent, and the times of their chains.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};

use crate::{
    destination::{Destination, retried},
    names::{Base, ChainId, GenerationId, Moment, Name, Parent, Segment, format_of},
    time::Time,
};

#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) generations: BTreeMap<GenerationId, Generation>,
    /// The newest format that has objects.
    pub(crate) format: u32,
}

#[derive(Default)]
pub(crate) struct Generation {
    pub(crate) parent: Option<Parent>,
    pub(crate) chains: BTreeMap<u32, Chain>,
}

/// The objects of a chain, with their sizes.
pub(crate) struct Chain {
    pub(crate) id: ChainId,
    pub(crate) base: Option<(Base, u64)>,
    pub(crate) segments: BTreeMap<u32, (Segment, u64)>,
    /// The times of its [`Name::Expired`].
    pub(crate) expired: Vec<Time>,
}

/// The times for which a chain should have the state of a lineage.
pub(crate) struct Span<'a> {
    pub(crate) chain: &'a Chain,
    pub(crate) from: Time,
    pub(crate) to: Time,
}

impl Catalog {
    /// Lists a directory of a destination. Other programs' objects are ignored.
    pub(crate) fn read(destination: &dyn Destination, directory: &str) -> Result<Self> {
        let mut list = || {
            let mut catalog = Catalog::default();
            destination.list(directory, &mut |name, size| catalog.add(name, size)).map(|()| catalog)
        };
        retried(&mut list).context("cannot list")
    }

    pub(crate) fn add(&mut self, name: &str, size: u64) {
        self.format = self.format.max(format_of(name).filter(|_| name.ends_with(".age")).unwrap_or(0));
        match Name::parse(name) {
            Some(Name::Parent(id, parent)) => self.generations.entry(id).or_default().parent = Some(parent),
            Some(Name::Base(id, base)) => self.chain(id).base = Some((base, size)),
            Some(Name::Segment(id, segment)) => self.chain(id).segments.extend([(segment.number, (segment, size))]),
            Some(Name::Expired(id, time)) => self.chain(id).expired.push(time),
            None => {}
        }
    }

    /// Returns a chain, which is empty if it has no objects.
    pub(crate) fn chain(&mut self, id: ChainId) -> &mut Chain {
        let empty = || Chain { id, base: None, segments: BTreeMap::new(), expired: Vec::new() };
        self.generations.entry(id.generation).or_default().chains.entry(id.number).or_insert_with(empty)
    }

    /// Returns a generation and its ancestors, newest first.
    pub(crate) fn lineage(&self, id: GenerationId) -> impl Iterator<Item = (GenerationId, &Generation)> {
        let find = move |id| Some((id, self.generations.get(&id)?));
        std::iter::successors(find(id), move |(_, generation)| find(generation.parent?.generation))
    }

    /// Returns whether a generation has writes that its child lacks.
    fn went_on(&self, parent: Parent) -> bool {
        let end = self.generations.get(&parent.generation).and_then(Generation::end);
        end.is_some_and(|end| end.revision > parent.moment.revision)
    }

    /// Returns the generations whose last state no other continues. Several are forks.
    pub(crate) fn heads(&self) -> Vec<GenerationId> {
        let filled = self.generations.iter().filter(|(_, generation)| generation.end().is_some()).map(|(id, _)| *id);
        let (mut seen, mut continued) = (BTreeSet::new(), BTreeSet::new());
        for id in filled.clone() {
            let parents = self.lineage(id).take_while(|(id, _)| seen.insert(*id)).filter_map(|(_, it)| it.parent);
            continued.extend(parents.filter(|parent| !self.went_on(*parent)).map(|parent| parent.generation));
        }
        filled.filter(|id| !continued.contains(id)).collect()
    }

    /// Returns the spans of a generation and its ancestors, newest first.
    pub(crate) fn spans(&self, id: GenerationId) -> Vec<Span<'_>> {
        let (mut spans, mut handed_over, mut forked) = (Vec::new(), None::<Moment>, Time(u64::MAX));
        for (_, generation) in self.lineage(id) {
            for chain in generation.retained().rev() {
                let Some((from, end)) = chain.start().zip(chain.end()) else { continue };
                // An idle server uploads nothing, so only its successor can say for how long nothing changed.
                let end = handed_over.filter(|last| last.revision == end.revision).map_or(end, |last| last.max(end));
                spans.extend((from <= forked).then_some(Span { chain, from, to: end.time.min(forked) }));
            }
            handed_over = generation.parent.map(|parent| parent.moment);
            if let Some(parent) = generation.parent.filter(|parent| self.went_on(*parent)) {
                forked = forked.min(parent.moment.time);
            }
        }
        spans
    }
}

impl Generation {
    /// Returns the chains that have not expired, oldest first.
    pub(crate) fn retained(&self) -> impl DoubleEndedIterator<Item = &Chain> {
        self.chains.values().filter(|chain| chain.expired.is_empty())
    }

    pub(crate) fn end(&self) -> Option<Moment> {
        self.retained().filter_map(Chain::end).max()
    }
}

impl Chain {
    fn start(&self) -> Option<Time> {
        let first = self.segments.values().next().map(|(segment, _)| segment.moment.time);
        self.base.map(|(base, _)| base.since).or(first)
    }

    /// Returns the moment of the last object.
    pub(crate) fn end(&self) -> Option<Moment> {
        let last = self.segments.values().next_back().map(|(segment, _)| segment.moment);
        last.or(self.base.map(|(base, _)| base.moment))
    }

    /// Returns the segments before the first that is missing.
    pub(crate) fn unbroken(&self) -> impl Iterator<Item = (Segment, u64)> {
        (1..).map_while(|number| self.segments.get(&number).copied())
    }

    /// Returns the moment of the last object before the first that is missing.
    pub(crate) fn unbroken_end(&self) -> Option<Moment> {
        self.base.map(|(base, _)| self.unbroken().last().map_or(base.moment, |(segment, _)| segment.moment))
    }

    /// Names the first object that is missing, although a later one exists.
    pub(crate) fn missing(&self) -> Option<String> {
        let (directory, unbroken) = (self.id.directory(), self.unbroken().count());
        match self.base {
            None => Some(format!("the base of {directory} is missing, or its upload was not finished")),
            Some(_) => {
                (unbroken < self.segments.len()).then(|| format!("segment {} of {directory} is missing", unbroken + 1))
            }
        }
    }

    /// Returns the names and sizes of the base and the segments.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (Name, u64)> {
        let segments = self.segments.values().map(|(segment, size)| (Name::Segment(self.id, *segment), *size));
        self.base.map(|(base, size)| (Name::Base(self.id, base), size)).into_iter().chain(segments)
    }
}

impl Span<'_> {
    /// Returns the last time that needs no missing object.
    pub(crate) fn restorable_to(&self) -> Option<Time> {
        let end = self.chain.unbroken_end()?;
        Some(if Some(end) == self.chain.end() { self.to } else { end.time.min(self.to) })
    }
}
