//! Reads the trees of a damaged database as far as they go, and searches the whole file for what they have lost.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    io,
    ops::{Range, RangeInclusive},
};

use redb::TableHandle as _;

use super::{Place, Version, revisions::Revisions};
use crate::{
    Revision,
    embedded::{
        data_dir::FIRST,
        format::{LOG, Record, STATE, STATE_APPLIED, STATE_GAP, STATE_JOURNAL, STATE_OLDEST, VALUES, decode_value},
        pages::{PAGE, Page, Pages, Tables, Tree, Visit, Widths, u64_at},
    },
};

/// A bound on revisions that leaves room to skip many more.
pub(super) const MAX_REVISION: Revision = 1 << 60;
/// The size of the largest unlinked page that is read, in bytes.
const MAX_PAGE: usize = 64 << 20;
/// The size of the largest record in which a flipped bit is searched, in bytes.
const MAX_MENDED: usize = 1024;

/// The content of the state table.
type State = BTreeMap<String, u64>;

/// What the trees of a database's newest usable commit hold.
#[derive(Default)]
pub(super) struct Trees {
    /// Whether that commit is the file's last, and its state is known.
    pub(super) is_current: bool,
    state: Option<State>,
    /// The revision up to which the tables were complete.
    pub(super) applied: Revision,
    /// The number of records that the log had.
    len: u64,
    /// The records in the log's intact pages, and those in its damaged ones.
    pub(super) records: BTreeMap<Revision, Version>,
    pub(super) mended: BTreeMap<Revision, Version>,
    pub(super) values: BTreeMap<Revision, Place>,
    /// The revisions that have an entry in the values' intact pages.
    valued: BTreeSet<Revision>,
    /// The revisions that fall into damaged pages of the log, and of the values.
    pub(super) holes: Revisions,
    pub(super) value_holes: Revisions,
}

impl Trees {
    /// Reads a file of the store with this ID, if that is known.
    pub(super) fn read(pages: &Pages, store: Option<u64>) -> io::Result<Trees> {
        let current = pages.header()?.catalogs().map(|[catalog, _]| pages.tables(catalog)).transpose()?.flatten();
        let (is_current, tables) = match current {
            Some(tables) => (true, tables),
            None => (false, newest_catalog(pages, store)?),
        };
        let mut trees = Trees { state: read_state(pages, &tables)?, ..Trees::default() };
        trees.is_current = is_current && trees.state(STATE_APPLIED).is_some();
        trees.len = tables.get(LOG.name()).map_or(0, |log| log.len);
        walk(pages, tables.get(LOG.name()), &mut |page, revisions| trees.take_records(&page, &revisions))?;
        walk(pages, tables.get(VALUES.name()), &mut |page, revisions| trees.take_values(&page, &revisions))?;
        let last_record = trees.records.last_key_value().map(|(revision, _)| *revision);
        trees.applied = trees.state(STATE_APPLIED).or(last_record).unwrap_or(FIRST);
        trees.holes.remove(0..FIRST + 1);
        trees.holes.remove(trees.applied + 1..Revision::MAX);
        Ok(trees)
    }

    fn take_records(&mut self, page: &Page, revisions: &RangeInclusive<Revision>) {
        for (revision, at) in entries(page) {
            match page.is_intact.then(|| Record::decode(revision, &page.bytes[at.clone()])) {
                Some(Ok(record)) => drop(self.records.insert(revision, record.into())),
                // The engine has rewritten a page that was damaged while it was open.
                Some(Err(_)) => self.holes.add(half_open(revisions)),
                None => {}
            }
            if !self.records.contains_key(&revision) {
                self.mended.extend(mend(revision, &page.bytes[at], revisions));
            }
        }
        if !page.is_intact {
            self.holes.add(half_open(revisions));
        }
    }

    fn take_values(&mut self, page: &Page, revisions: &RangeInclusive<Revision>) {
        self.values.extend(values(page));
        match page.is_intact {
            true => self.valued.extend(entries(page).map(|(revision, _)| revision)),
            false => self.value_holes.add(half_open(revisions)),
        }
    }

    pub(super) fn state(&self, name: &str) -> Option<u64> {
        self.state.as_ref()?.get(name).copied()
    }

    pub(super) fn store(&self) -> Option<u64> {
        self.state(STATE_JOURNAL)
    }

    pub(super) fn gaps(&self) -> Vec<Range<Revision>> {
        let gap = |(name, end): (&String, &u64)| Some(name.strip_prefix(STATE_GAP)?.parse().ok()?..*end);
        self.state.iter().flatten().filter_map(gap).collect()
    }

    /// Returns whether compaction may have dropped the value that was written at a revision.
    pub(super) fn may_have_dropped(&self, revision: Revision) -> bool {
        let is_old = self.state(STATE_OLDEST).is_none_or(|oldest| revision < oldest);
        revision <= self.applied && is_old && !self.valued.contains(&revision)
    }

    /// Returns the revisions that may have had a record in the log's damaged pages, given how many the others have.
    ///
    /// Among compacted revisions, those are the ones that still have a value, if the numbers then add up.
    pub(super) fn unaccounted(&self, intact: usize) -> Revisions {
        let (oldest, mut exact) = (self.state(STATE_OLDEST).unwrap_or(FIRST), self.holes.clone());
        exact.remove(0..oldest);
        self.gaps().into_iter().for_each(|gap| exact.remove(gap.start..gap.end + 1));
        for revision in self.valued.range(..oldest).filter(|revision| self.holes.contains(**revision)) {
            exact.add(*revision..revision + 1);
        }
        let count: u64 = exact.ranges().map(|range| range.end - range.start).sum();
        if count + intact as u64 == self.len { exact } else { self.holes.clone() }
    }
}

/// Searches all pages, linked or not, for intact values and for the records of the `wanted` revisions.
pub(super) fn scan(
    pages: &Pages,
    wanted: &Revisions,
    records: &mut BTreeMap<Revision, Version>,
    found: &mut BTreeMap<Revision, Place>,
) -> io::Result<()> {
    let mut offset = PAGE as u64;
    while offset < pages.len {
        let mut page = pages.peek(offset, Widths::HISTORY)?;
        let used = page.used().filter(|used| page.is_leaf() && (PAGE..MAX_PAGE).contains(used));
        // A page is aligned to its size, which bounds how often a byte is read.
        if let Some(used) = used.filter(|used| (offset - PAGE as u64).is_multiple_of(used.next_power_of_two() as u64)) {
            page.bytes = pages.bytes(offset, used as u64)?;
        }
        offset += PAGE as u64;
        for (revision, place) in values(&page) {
            if let Place::Database(bytes) = &place {
                // A client's value must not pass for a page.
                offset = offset.max(bytes.end.next_multiple_of(PAGE as u64));
            }
            found.entry(revision).or_insert(place);
        }
        for (revision, at) in entries(&page).filter(|(revision, _)| wanted.contains(*revision)) {
            if let Ok(record) = Record::decode(revision, &page.bytes[at]) {
                records.entry(revision).or_insert_with(|| record.into());
            }
        }
    }
    Ok(())
}

/// Searches all pages for the catalog of the newest commit whose state is intact. Returns no tables if there is none.
fn newest_catalog(pages: &Pages, store: Option<u64>) -> io::Result<Tables> {
    let (mut newest, mut best) = (Tables::new(), None);
    for offset in (PAGE as u64..pages.len).step_by(PAGE) {
        let page = pages.peek(offset, Widths::CATALOG)?;
        let tables: Tables = if page.count() == 3 { page.tables().collect() } else { continue };
        let (Some(log), Some(_)) = (tables.get(LOG.name()), tables.get(VALUES.name())) else { continue };
        let Some(state) = read_state(pages, &tables)? else { continue };
        // Later commits at the same revision only drop records.
        let age = Some((state.get(STATE_APPLIED).copied(), state.get(STATE_OLDEST).copied(), Reverse(log.len)));
        if age > best && store.is_none_or(|store| state.get(STATE_JOURNAL) == Some(&store)) {
            (newest, best) = (tables, age);
        }
    }
    Ok(newest)
}

/// Returns the state, or `None` if it is damaged.
fn read_state(pages: &Pages, tables: &Tables) -> io::Result<Option<State>> {
    let Some(tree) = tables.get(STATE.name()) else { return Ok(None) };
    let (mut state, mut is_intact) = (State::new(), true);
    pages.walk(*tree, &mut |page, _| {
        is_intact &= page.is_intact;
        let entry = |(name, at): (&[u8], Range<usize>)| {
            Some((std::str::from_utf8(name).ok()?.to_owned(), u64_at(&page.bytes[at], 0)?))
        };
        state.extend(page.entries().filter_map(entry));
    })?;
    Ok((is_intact && !state.is_empty()).then_some(state))
}

/// Walks a table that is keyed by revision. Its entry in the catalog may itself be damaged.
fn walk(pages: &Pages, tree: Option<&Tree>, visit: Visit<'_>) -> io::Result<()> {
    match tree.filter(|tree| tree.root.is_some() || tree.len == 0) {
        Some(tree) => pages.walk(Tree { widths: Widths::HISTORY, ..*tree }, visit),
        None => {
            let nothing = Page { offset: 0, bytes: vec![0; PAGE], widths: Widths::HISTORY, is_intact: false };
            visit(nothing, 0..=Revision::MAX);
            Ok(())
        }
    }
}

fn half_open(revisions: &RangeInclusive<Revision>) -> Range<Revision> {
    *revisions.start()..revisions.end().saturating_add(1)
}

/// Returns the revisions in a leaf, with the positions of their entries.
fn entries(page: &Page) -> impl Iterator<Item = (Revision, Range<usize>)> {
    page.entries().filter_map(|(key, at)| Some((u64_at(key, 0)?, at)))
}

/// Returns the intact values in a leaf.
fn values(page: &Page) -> impl Iterator<Item = (Revision, Place)> {
    entries(page)
        .filter(|(revision, at)| *revision > FIRST && decode_value(*revision, &page.bytes[at.clone()]).is_ok())
        .map(|(revision, at)| (revision, Place::Database(page.offset + at.start as u64..page.offset + at.end as u64)))
}

/// Decodes a record in which, or in whose revision, up to one bit has flipped. Without it, not even the key is known.
fn mend(revision: Revision, bytes: &[u8], range: &RangeInclusive<Revision>) -> Option<(Revision, Version)> {
    // The checksum cannot tell a bit of a revision from the same bit of its other half, or of the record's first bytes.
    // So the record must also be plausible.
    let decode = |revision, bytes: &[u8]| {
        let record = Record::decode(revision, bytes).ok()?;
        let is_plausible =
            range.contains(&revision) && record.previous < revision && record.create_revision <= revision;
        is_plausible.then(|| (revision, Version::from(record)))
    };
    decode(revision, bytes).or_else(|| {
        let mut flipped = bytes.to_vec();
        let of_record = (0..bytes.len() * 8).take_while(|_| bytes.len() <= MAX_MENDED).filter_map(|bit| {
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = decode(revision, &flipped);
            flipped[bit / 8] ^= 1 << (bit % 8);
            found
        });
        let mut found = (0..64).filter_map(|bit| decode(revision ^ (1 << bit), bytes)).chain(of_record);
        found.next().filter(|_| found.next().is_none())
    })
}
