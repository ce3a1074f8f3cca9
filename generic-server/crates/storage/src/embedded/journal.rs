//! The journal: two fixed-size files. Appending a batch takes one write and one sync.
//!
//! A write is acknowledged once its frame is durable here; it reaches the database later, in a batch. The files are
//! alternating segments: when one is full and the other is fully checkpointed, writing continues at the start of the
//! other. Their blocks are written once in advance, so a sync need not write file system metadata.

use std::{io, path::Path};

use bytes::Bytes;
use redb::StorageBackend;

use super::{
    disk::io_failed,
    files::FileSystem,
    frame,
    frame::{BLOCK, Frame, Head},
    memtable::Entry,
};
use crate::{Error, Revision};

/// The segment file names.
pub(crate) const SEGMENTS: [&str; 2] = ["store.journal.0", "store.journal.1"];
/// The segment size in bytes. The largest frame fits easily; see the writer's batch limits.
pub(crate) const SEGMENT: usize = 4 << 20;

/// The journal, open for writing.
pub(crate) struct Journal {
    segments: [Segment; 2],
    /// The index of the segment being written.
    active: usize,
    /// The active segment's number.
    number: u64,
    /// The offset of the next frame.
    offset: usize,
    /// The store ID.
    store: u64,
    /// The buffer for the next frame.
    frame: Vec<u8>,
    /// The newest revision written, and the newest known to be durable.
    written: Revision,
    durable: Revision,
    /// Bytes written since the counter was last reset.
    since: usize,
}

struct Segment {
    file: Box<dyn StorageBackend>,
    /// The newest revision that it holds.
    last: Revision,
}

/// Creates empty segment files, replacing any existing ones.
pub(crate) fn make(dir: &Path, files: &dyn FileSystem) -> Result<(), Error> {
    for name in SEGMENTS {
        let path = dir.join(name);
        let fill = || {
            let file = files.create(&path)?;
            for at in (0..SEGMENT).step_by(1 << 18) {
                file.write(at as u64, &[0; 1 << 18])?;
            }
            file.sync_data()
        };
        fill().map_err(|error| io_failed(&error, &path.display().to_string()))?;
    }
    files.sync_dir(dir).map_err(|error| io_failed(&error, &dir.display().to_string()))
}

/// A journal's files as found on disk.
pub(crate) struct Files {
    files: [Box<dyn StorageBackend>; 2],
    contents: [Bytes; 2],
    store: u64,
}

impl Files {
    /// Opens and reads the files. Fails with [`Error::Corrupt`] if one is missing or truncated.
    pub(crate) fn open(dir: &Path, files: &dyn FileSystem, store: u64) -> Result<Files, Error> {
        Self::open_reading(dir, files, store, SEGMENT)
    }

    /// Opens files that [`make`] has just created, in which there is nothing to read.
    pub(crate) fn open_new(dir: &Path, files: &dyn FileSystem, store: u64) -> Result<Files, Error> {
        Self::open_reading(dir, files, store, 0)
    }

    fn open_reading(dir: &Path, files: &dyn FileSystem, store: u64, length: usize) -> Result<Files, Error> {
        let read = |name: &str| {
            let path = dir.join(name);
            let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
            let refuse = |what| Error::Corrupt(format!("{} {what}, though the store has a journal", path.display()));
            let file = match files.open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(refuse("is missing")),
                opened => opened.map_err(tell)?,
            };
            if file.len().map_err(tell)? != SEGMENT as u64 {
                return Err(refuse("has the wrong size"));
            }
            let mut content = vec![0; length];
            file.read(0, &mut content).map_err(tell)?;
            Ok((file, Bytes::from(content)))
        };
        let ((first, one), (second, two)) = (read(SEGMENTS[0])?, read(SEGMENTS[1])?);
        Ok(Files { files: [first, second], contents: [one, two], store })
    }

    /// Returns the store ID that the frames carry.
    pub(crate) fn store(&self) -> u64 {
        self.store
    }

    /// Returns the files' contents, in name order.
    pub(crate) fn contents(&self) -> &[Bytes; 2] {
        &self.contents
    }

    /// Starts a journal with an empty segment numbered after `segment`. Everything in the files, up to `revision`, must
    /// already be in the database.
    pub(crate) fn into_journal(self, segment: u64, revision: Revision) -> Journal {
        let [first, second] = self.files.map(|file| Segment { file, last: 0 });
        Journal {
            segments: [first, second],
            active: 0,
            number: segment + 1,
            offset: 0,
            store: self.store,
            frame: Vec::new(),
            written: revision,
            durable: revision,
            since: 0,
        }
    }
}

impl Journal {
    /// Encodes the next frame. The entries have consecutive revisions starting at `first`.
    pub(crate) fn encode<'a>(&mut self, first: Revision, floor: Revision, entries: impl Iterator<Item = &'a Entry>) {
        let head = Head { store: self.store, segment: self.number, first, durable: self.durable, floor };
        frame::encode(&head, entries, &mut self.frame);
    }

    /// Returns whether the frame fits, given that the database is complete up to `applied`. May switch segments. After
    /// an error, nothing may be written before [`Self::renew`].
    pub(crate) fn make_room(&mut self, applied: Revision) -> Result<bool, Error> {
        if self.offset + self.frame.len() <= SEGMENT {
            return Ok(true);
        }
        let other = 1 - self.active;
        if self.segments[other].last > applied {
            return Ok(false);
        }
        if self.is_dirty() {
            self.sync()?;
        }
        self.begin(other);
        frame::set_segment(&mut self.frame, self.number);
        Ok(true)
    }

    /// Writes the frame, which becomes durable after a sync. After an error, nothing may be written before
    /// [`Self::renew`].
    pub(crate) fn write(&mut self, last: Revision) -> Result<(), Error> {
        let segment = &mut self.segments[self.active];
        // Set this first, since even a failed write may reach the disk.
        segment.last = last;
        segment.file.write(self.offset as u64, &self.frame).map_err(|error| self.failed(&error))?;
        self.offset += self.frame.len();
        self.since += self.frame.len();
        self.written = last;
        Ok(())
    }

    /// Syncs written frames to disk. After an error, nothing may be written before [`Self::renew`].
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        self.segments[self.active].file.sync_data().map_err(|error| self.failed(&error))?;
        self.durable = self.written;
        Ok(())
    }

    /// Returns whether there are unsynced writes.
    pub(crate) fn is_dirty(&self) -> bool {
        self.written > self.durable
    }

    /// Returns the bytes written since [`Self::forget_written`].
    pub(crate) fn written_bytes(&self) -> usize {
        self.since
    }

    /// Resets the count of bytes written.
    pub(crate) fn forget_written(&mut self) {
        self.since = 0;
    }

    /// Resumes in the other segment after a failure, once the database is complete up to `revision`, the newest
    /// acknowledged one. The segment starts with a frame that invalidates anything left by the failed write.
    pub(crate) fn renew(&mut self, revision: Revision, floor: Revision) -> Result<(), Error> {
        self.segments.iter_mut().for_each(|segment| segment.last = 0);
        self.begin(1 - self.active);
        (self.written, self.durable) = (revision, revision);
        self.encode(revision + 1, floor, std::iter::empty());
        self.write(revision)?;
        self.sync()
    }

    fn begin(&mut self, segment: usize) {
        self.active = segment;
        self.number += 1;
        self.offset = 0;
    }

    fn failed(&self, error: &io::Error) -> Error {
        io_failed(error, SEGMENTS[self.active])
    }
}

/// Returns a segment's leading frames that are intact and share one segment number, and their end offset.
pub(crate) fn walk(store: u64, content: &Bytes) -> (Vec<Frame>, usize) {
    let (mut frames, mut at) = (Vec::<Frame>::new(), 0);
    while at < content.len() {
        let Some(frame) = frame::decode(store, &content.slice(at..)) else { break };
        if frames.first().is_some_and(|first| first.head.segment != frame.head.segment) {
            break;
        }
        at += frame.size;
        frames.push(frame);
    }
    (frames, at)
}

/// Returns the offsets and headers of all intact frames in a segment, regardless of segment number.
pub(crate) fn heads(store: u64, content: &Bytes) -> impl Iterator<Item = (usize, Head)> {
    let blocks = (0..content.len()).step_by(BLOCK);
    blocks.filter_map(move |at| frame::decode_head(store, &content[at..]).map(|head| (at, head)))
}
