//! What a destination holds, by the names of its objects: generations, their descent, and their chains.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};

use crate::{
    destination::{Destination, retried},
    names::{After, Base, ChainId, FORMAT, GenerationId, Hash, Jump, Moment, Name, Parent, Writer, format_of},
    time::Time,
};

#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) generations: BTreeMap<GenerationId, Generation>,
    /// The newest format that has objects.
    format: u32,
    /// The number of names that were listed.
    pub(crate) listed: usize,
}

#[derive(Default)]
pub(crate) struct Generation {
    pub(crate) parent: Option<Parent>,
    /// Whether it has a [`Name::Branch`].
    pub(crate) is_branch: bool,
    pub(crate) chains: BTreeMap<u32, Chain>,
}

/// A base, an `after` object or a segment.
#[derive(Clone, Copy)]
pub(crate) struct Object {
    pub(crate) name: Name,
    pub(crate) moment: Moment,
    pub(crate) hash: Hash,
    pub(crate) size: u64,
}

pub(crate) struct Chain {
    pub(crate) id: ChainId,
    /// The segments by their numbers, and as number 0 the base or the `after` object.
    pub(crate) objects: BTreeMap<u32, Object>,
    /// The base that it builds on, unless an object from there to its beginning is missing.
    pub(crate) root: Option<Base>,
    pub(crate) jump: Option<Jump>,
    pub(crate) writer: Option<Writer>,
    /// The times of its [`Name::Expired`].
    pub(crate) expired: Vec<Time>,
    /// The names and sizes of the files of unfinished uploads.
    pub(crate) partial: Vec<(String, u64)>,
    /// The names of its other objects.
    pub(crate) others: Vec<String>,
    /// Whether two objects have one number, as when a machine was cloned with its memory.
    pub(crate) has_rivals: bool,
}

impl Catalog {
    /// Lists a directory of a destination. Other programs' objects are ignored.
    pub(crate) fn read(destination: &dyn Destination, directory: &str) -> Result<Self> {
        let mut list = || {
            let mut catalog = Catalog::default();
            destination.list(directory, &mut |name, size| catalog.add(name, size)).map(|()| catalog)
        };
        let mut catalog = retried(&mut list).context("cannot list")?;
        catalog.find_roots();
        Ok(catalog)
    }

    /// Lists a whole destination for a command. Fails if it has no backup that this version can read.
    pub(crate) fn of_backup(destination: &dyn Destination, url: &str) -> Result<Self> {
        let catalog = Catalog::read(destination, "").with_context(|| url.to_owned())?;
        let format = catalog.format;
        ensure!(
            format <= FORMAT,
            "a newer version wrote to {url} (format {format}, this version reads up to {FORMAT}); upgrade kube-apiserver"
        );
        ensure!(!catalog.heads().is_empty(), "{url} holds no backup; pass the server's --backup-url");
        Ok(catalog)
    }

    fn add(&mut self, text: &str, size: u64) {
        self.listed += 1;
        if text.ends_with(".age") {
            self.format = self.format.max(format_of(text).unwrap_or(0));
        }
        let Some(name) = Name::parse(text) else { return self.add_other(text, size) };
        let object = |moment, hash| Object { name, moment, hash, size };
        match name {
            Name::Parent(id, parent) => self.generations.entry(id).or_default().parent = Some(parent),
            Name::Branch(id) => self.generations.entry(id).or_default().is_branch = true,
            Name::Clock(id, jump) => {
                self.entry(id).jump = Some(jump);
                self.entry(id).others.push(text.to_owned());
            }
            Name::Base(id, base) => self.entry(id).insert(0, object(base.moment, base.hash)),
            Name::After(id, after) => self.entry(id).insert(0, object(after.moment, after.hash)),
            Name::Segment(id, segment) => self.entry(id).insert(segment.number, object(segment.moment, segment.hash)),
            Name::Expired(id, time) => self.entry(id).expired.push(time),
        }
    }

    fn add_other(&mut self, text: &str, size: u64) {
        let Some((id, file)) = ChainId::split(text) else { return };
        if let Some(writer) = Writer::parse(file) {
            let chain = self.entry(id);
            chain.writer = chain.writer.take().max(Some(writer));
            chain.others.push(text.to_owned());
        } else if file.ends_with(".partial") {
            self.entry(id).partial.push((text.to_owned(), size));
        }
    }

    fn entry(&mut self, id: ChainId) -> &mut Chain {
        self.generations.entry(id.generation).or_default().chains.entry(id.number).or_insert_with(|| Chain {
            id,
            objects: BTreeMap::new(),
            root: None,
            jump: None,
            writer: None,
            expired: Vec::new(),
            partial: Vec::new(),
            others: Vec::new(),
            has_rivals: false,
        })
    }

    fn find_roots(&mut self) {
        let mut earlier = BTreeMap::<ChainId, (Base, usize)>::new();
        for chain in self.generations.values_mut().flat_map(|generation| generation.chains.values_mut()) {
            chain.root = chain.base();
            if let Some(after) = chain.after()
                && let Some((root, unbroken)) = earlier.get(&after.chain)
                && *unbroken > after.segments as usize
            {
                chain.root = Some(*root);
            }
            if let Some(root) = chain.root {
                earlier.insert(chain.id, (root, chain.unbroken().count()));
            }
        }
    }

    /// Reads the value of `--generation`.
    pub(crate) fn find(&self, text: &str) -> Result<GenerationId> {
        let known = GenerationId::parse(text).filter(|id| self.generations.contains_key(id));
        known.context("--generation: there is no such one; see `restore --list`")
    }

    pub(crate) fn chain(&self, id: ChainId) -> Option<&Chain> {
        self.generations.get(&id.generation)?.chains.get(&id.number)
    }

    /// Returns all chains. One that continues another comes after it.
    pub(crate) fn chains(&self) -> impl DoubleEndedIterator<Item = &Chain> {
        self.generations.values().flat_map(|generation| generation.chains.values())
    }

    /// Returns the objects from a base up to a segment of a chain. If one is missing, it returns those before it, and
    /// names it.
    pub(crate) fn path(&self, id: ChainId, segments: u32) -> (Vec<Object>, Option<String>) {
        let before = |(id, _): &(ChainId, u32)| self.chain(*id)?.after().map(|after| (after.chain, after.segments));
        let parts: Vec<_> = std::iter::successors(Some((id, segments)), before).collect();
        let mut path = Vec::new();
        for (id, segments) in parts.into_iter().rev() {
            for number in 0..=segments {
                match self.chain(id).and_then(|chain| chain.objects.get(&number)) {
                    Some(object) => path.push(*object),
                    None => return (path, Some(missing(id, number as usize))),
                }
            }
        }
        (path, None)
    }

    /// Returns a generation and its ancestors, newest first.
    pub(crate) fn lineage(&self, id: GenerationId) -> impl Iterator<Item = (GenerationId, &Generation)> {
        let find = move |id| Some((id, self.generations.get(&id)?));
        std::iter::successors(find(id), move |(_, generation)| find(generation.parent?.generation))
    }

    /// Returns whether a generation has writes that its child lacks.
    pub(crate) fn went_on(&self, parent: Parent) -> bool {
        let end = self.generations.get(&parent.generation).and_then(Generation::end);
        end.is_some_and(|end| end.revision > parent.moment.revision)
    }

    /// Returns the generation whose place a child takes.
    pub(crate) fn replaced_by(&self, child: &Generation) -> Option<GenerationId> {
        let parent = child.parent?;
        (!child.is_branch && !self.went_on(parent)).then_some(parent.generation)
    }

    /// Returns the generations whose last state no other continues. Several are branches.
    pub(crate) fn heads(&self) -> Vec<GenerationId> {
        self.heads_with(None)
    }

    /// Returns what the heads will be once a generation has a chain.
    pub(crate) fn heads_with(&self, new: Option<GenerationId>) -> Vec<GenerationId> {
        let filled = self.generations.iter().filter(|(_, generation)| generation.end().is_some()).map(|(id, _)| *id);
        let filled: BTreeSet<_> = filled.chain(new).collect();
        let (mut seen, mut replaced) = (BTreeSet::new(), BTreeSet::new());
        for id in &filled {
            let unseen = self.lineage(*id).take_while(|(id, _)| seen.insert(*id));
            replaced.extend(unseen.filter_map(|(_, generation)| self.replaced_by(generation)));
        }
        filled.difference(&replaced).copied().collect()
    }

    /// Names a generation with its host, its number of objects and its end.
    pub(crate) fn describe(&self, id: GenerationId) -> String {
        let of_store = self.lineage(id).take_while(|(other, _)| other.store == id.store);
        let writer = of_store.flat_map(|(_, it)| it.chains.values().rev()).find_map(|chain| chain.writer.as_ref());
        let writer = match writer {
            Some(Writer { host, objects, .. }) => format!("host {host}, about {objects} objects"),
            None => "host unknown".to_owned(),
        };
        match self.generations.get(&id).and_then(Generation::end) {
            Some(end) => format!("{id} ({writer}, up to {})", end.time),
            None => format!("{id} ({writer})"),
        }
    }
}

impl Generation {
    /// Returns the moment with the last revision in the chains that have not expired.
    pub(crate) fn end(&self) -> Option<Moment> {
        let retained = self.chains.values().filter(|chain| chain.expired.is_empty());
        retained.filter_map(Chain::end).max_by_key(|end| end.revision)
    }
}

impl Chain {
    fn insert(&mut self, number: u32, object: Object) {
        if let Some(rival) = self.objects.insert(number, object).filter(|rival| rival.name != object.name) {
            self.others.push(rival.name.to_string());
            self.has_rivals = true;
        }
    }

    pub(crate) fn base(&self) -> Option<Base> {
        if let Name::Base(_, base) = self.objects.get(&0)?.name { Some(base) } else { None }
    }

    pub(crate) fn after(&self) -> Option<After> {
        if let Name::After(_, after) = self.objects.get(&0)?.name { Some(after) } else { None }
    }

    /// Returns the moment of the first object.
    pub(crate) fn start(&self) -> Option<Moment> {
        self.objects.values().next().map(|object| object.moment)
    }

    /// Returns the moment of the last object.
    pub(crate) fn end(&self) -> Option<Moment> {
        self.objects.values().next_back().map(|object| object.moment)
    }

    /// Returns its own objects before the first that is missing.
    pub(crate) fn unbroken(&self) -> impl Iterator<Item = &Object> {
        (0..).map_while(|number| self.objects.get(&number))
    }

    /// Returns whether all objects are listed that a restore of its end needs.
    pub(crate) fn is_whole(&self) -> bool {
        self.root.is_some() && self.unbroken().count() == self.objects.len()
    }

    /// Says why it is not whole.
    pub(crate) fn missing(&self) -> Option<String> {
        if self.is_whole() {
            None
        } else if self.root.is_none() && self.after().is_some() {
            Some("a part of what it continues is missing".to_owned())
        } else {
            Some(missing(self.id, self.unbroken().count()))
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.objects.values().map(|object| object.size).sum()
    }
}

fn missing(chain: ChainId, number: usize) -> String {
    match number {
        0 => format!("the base of {} is missing, or its upload was not finished", chain.directory()),
        _ => format!("segment {number} of {} is missing", chain.directory()),
    }
}

/// Formats a number of bytes.
pub(crate) fn shown_size(bytes: u64) -> String {
    let (unit, name) = if bytes < 1 << 20 { (1 << 10, "KiB") } else { (1 << 20, "MiB") };
    format!("{:.1} {name}", bytes as f64 / f64::from(unit))
}
