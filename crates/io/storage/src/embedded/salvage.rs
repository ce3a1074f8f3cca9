//! Finds what is left of a damaged store, without the engine and without changing a file.
//!
//! Each record and value has a checksum that includes its revision, so it is recognized wherever it is found: in the
//! trees, in a page that nothing links to any more, or in the journal. But unlinked pages also hold what was deleted long
//! ago. They therefore fill only the holes that damage has left in the trees, and the end of the log.

mod database;
pub(super) mod revisions;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;

use self::{database::Trees, revisions::Revisions};
use super::{
    OpenFile,
    acknowledged::Acknowledged,
    data_dir::{DATABASE, FIRST, FORMAT, Folder, check_version},
    disk::io_failed,
    files,
    format::{Lifetime, Record, STATE_FLOOR, STATE_FORMAT, STATE_OLDEST, SUM, decode_value, value_sum},
    frame::{self, BLOCK},
    journal::{self, SEGMENT, SEGMENTS},
    pages::Pages,
    read_only::OverlayFiles,
};
use crate::{Error, Revision};

/// A record that owns its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) key: Arc<str>,
    /// The length of the value, or `None` for a delete.
    pub(crate) value_len: Option<u32>,
    pub(crate) create_revision: Revision,
    pub(crate) previous: Revision,
    pub(crate) written: u64,
    pub(crate) lifetime: Option<Lifetime>,
}

impl From<Record<'_>> for Version {
    fn from(Record { key, delete, create_revision, previous, value_len, written, lifetime }: Record<'_>) -> Version {
        let value_len = (!delete).then_some(value_len);
        Version { key: key.into(), value_len, create_revision, previous, written, lifetime }
    }
}

/// Where an intact value is.
enum Place {
    /// The bytes of the database file that hold it and its checksum.
    Database(Range<u64>),
    Journal(Bytes),
}

/// What is left of a store.
pub(crate) struct Remains {
    pages: Pages,
    pub(crate) records: BTreeMap<Revision, Version>,
    values: BTreeMap<Revision, Place>,
    /// The records that compaction may have dropped, because their keys were deleted later.
    pub(crate) doubtful: BTreeSet<Revision>,
    /// The revisions whose records are gone, and may have been their keys' last.
    pub(crate) lost: Revisions,
    pub(crate) gaps: Vec<Range<Revision>>,
    /// The newest revision of which there is a trace, and the highest that may have been issued.
    pub(crate) last: Revision,
    pub(crate) floor: Revision,
    /// Writes from this revision on have not yet let compaction drop their predecessors.
    pub(crate) retained: Revision,
    /// Whether the files show that nothing was acknowledged after `last`.
    pub(crate) is_end_known: bool,
}

impl Remains {
    /// Reads all files of a store. Fails only if there is none, if one cannot be opened, or with [`Error::NewerFormat`].
    pub(crate) fn find(dir: &Path) -> Result<Remains, Error> {
        if !SEGMENTS.iter().chain(&[DATABASE, FORMAT]).any(|name| dir.join(name).exists()) {
            return Err(Error::Unavailable(format!("there is no store in {}", dir.display())));
        }
        let tell = |error: io::Error| io_failed(&error, &format!("cannot read {}", dir.display()));
        let segment = |name| open(&dir.join(name)).and_then(|file| Ok(file.bytes(0, u64::MAX).map_err(tell)?.into()));
        let segments: [Bytes; 2] = [segment(SEGMENTS[0])?, segment(SEGMENTS[1])?];
        let folder = Folder::unlocked(dir, Arc::new(OverlayFiles::default()));
        let note = Acknowledged::read(dir, &*folder.files);
        let mut blocks = segments.iter().flat_map(|all| (0..all.len()).step_by(BLOCK).map(move |at| &all[at..]));
        let store = blocks.find_map(frame::store_of).or(note.map(|note| note.store));

        let pages = open(&dir.join(DATABASE))?;
        let mut trees = Trees::read(&pages, store).map_err(tell)?;
        match (trees.state(STATE_FORMAT), folder.read_format()) {
            (Some(format), _) => check_version(format)?,
            (None, Err(error @ Error::NewerFormat { .. })) => return Err(error),
            (None, _) => {}
        }
        let store = trees.store().or(store);
        let note = note.filter(|note| Some(note.store) == store);
        let is_whole = |segment: &Bytes| segment.len() >= SEGMENT && !journal::is_blank(segment);
        let mut remains = Remains {
            records: std::mem::take(&mut trees.records),
            values: BTreeMap::new(),
            doubtful: BTreeSet::new(),
            lost: Revisions::default(),
            gaps: trees.gaps(),
            last: trees.applied.max(note.map_or(FIRST, |note| note.revision)),
            floor: trees.state(STATE_FLOOR).unwrap_or(FIRST),
            retained: trees.state(STATE_OLDEST).filter(|_| trees.is_current).map_or(Revision::MAX, |oldest| oldest + 1),
            is_end_known: note.is_some() && segments.iter().all(is_whole),
            pages,
        };
        let journaled = store.map(|store| remains.read_journal(store, &segments)).unwrap_or_default();
        remains.fill_holes(trees, journaled).map_err(tell)?;
        Ok(remains)
    }

    /// Returns whether a revision's record and value were both found.
    pub(crate) fn has_value(&self, revision: Revision) -> bool {
        let len = self.values.get(&revision).map(|place| match place {
            Place::Database(bytes) => bytes.end - bytes.start - SUM as u64,
            Place::Journal(value) => value.len() as u64,
        });
        len.is_some() && len == self.records.get(&revision).and_then(|version| version.value_len).map(u64::from)
    }

    /// Reads a value that was found.
    pub(crate) fn value(&self, revision: Revision) -> Result<Bytes, Error> {
        match &self.values[&revision] {
            Place::Journal(value) => Ok(value.clone()),
            Place::Database(Range { start, end }) => {
                let stored = self.pages.bytes(*start, end - start).map_err(|error| io_failed(&error, DATABASE))?;
                Ok(Bytes::copy_from_slice(decode_value(revision, &stored[..(end - start) as usize])?))
            }
        }
    }

    /// Returns the writes in all intact frames, whatever is missing between them.
    fn read_journal(&mut self, store: u64, segments: &[Bytes; 2]) -> Journaled {
        let mut frames: Vec<_> = segments.iter().flat_map(|segment| journal::frames(store, segment)).collect();
        frames.sort_by_key(|(offset, frame)| (frame.head.segment, *offset));
        let mut writes = Journaled::new();
        for (_, frame) in frames {
            (self.last, self.floor) = (self.last.max(frame.head.durable), self.floor.max(frame.head.floor));
            // A failed write may have left these revisions, which were then reissued.
            writes.split_off(&frame.head.first);
            for (revision, entry) in (frame.head.first..).zip(frame.entries) {
                let version = entry.record().into();
                let value = entry.value.filter(|(value, sum)| value_sum(value) == *sum);
                writes.insert(revision, (version, value.map(|(value, _)| value)));
            }
        }
        self.last = self.last.max(writes.last_key_value().map_or(FIRST, |(revision, _)| *revision));
        writes
    }

    /// Adds the records that the log's tree lacks, locates the values, and works out what is still missing.
    fn fill_holes(&mut self, mut trees: Trees, journaled: Journaled) -> io::Result<()> {
        // Pages beyond a known end are those of a commit that failed.
        let end = if trees.is_current { self.last + 1 } else { database::MAX_REVISION };
        let mut holes = trees.holes.clone();
        holes.add(trees.applied + 1..end);
        let mut unlinked = std::mem::take(&mut trees.mended);
        self.values = std::mem::take(&mut trees.values);
        database::scan(&self.pages, &holes, &mut unlinked, &mut self.values)?;
        for (revision, (version, value)) in journaled {
            if revision > trees.applied || holes.contains(revision) && !unlinked.contains_key(&revision) {
                unlinked.insert(revision, version.clone());
            }
            if self.records.get(&revision).or(unlinked.get(&revision)) == Some(&version) {
                self.values.extend(value.map(|value| (revision, Place::Journal(value))));
            }
        }
        self.lost = trees.unaccounted(self.records.len());
        for (revision, version) in unlinked {
            if version.value_len.is_some() && trees.may_have_dropped(revision) {
                // Compaction drops a record and its value together.
                if !trees.value_holes.contains(revision) {
                    continue;
                }
                self.doubtful.insert(revision);
            }
            self.last = self.last.max(revision);
            self.records.insert(revision, version);
        }
        self.lost.add(trees.applied + 1..self.last + 1);
        // A gap's end has no record either.
        self.gaps.iter().for_each(|gap| self.lost.remove(gap.start..gap.end + 1));
        for (revision, version) in &self.records {
            // The loss of a write that a known one replaced costs only history.
            for known in [*revision, version.previous, version.create_revision] {
                self.lost.remove(known..known + 1);
            }
        }
        Ok(())
    }
}

/// The journal's records, each with its value.
type Journaled = BTreeMap<Revision, (Version, Option<Bytes>)>;

/// Opens a file for reading. A missing one is empty.
fn open(path: &Path) -> Result<Pages, Error> {
    let file = match files::open_to_read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => files::open_to_read(Path::new("/dev/null")),
        opened => opened,
    };
    let pages = file.and_then(|file| Pages::of(Box::new(BadBlocks(file))));
    pages.map_err(|error| io_failed(&error, &format!("cannot open {}", path.display())))
}

/// A read-only file in which the blocks that the disk cannot read are zeros.
#[derive(Debug)]
struct BadBlocks(Box<dyn OpenFile>);

impl OpenFile for BadBlocks {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if self.0.read(offset, out).is_err() {
            for (block, at) in out.chunks_mut(BLOCK).zip((offset..).step_by(BLOCK)) {
                if self.0.read(at, block).is_err() {
                    block.fill(0);
                }
            }
        }
        Ok(())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _offset: u64, _data: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
