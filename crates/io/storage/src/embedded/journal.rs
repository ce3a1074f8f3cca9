//! The journal: two fixed-size files. Appending a batch takes one write and one sync.
//!
//! A write is acknowledged once its frame is durable here; it reaches the database later, in a batch. The files are
//! alternating segments: when one is full and the other is fully checkpointed, writing continues at the start of the
//! other. Their blocks are written once in advance, so a sync need not write file system metadata.
//!
//! A frame never extends a file. Earlier releases let one that was larger than a segment do so; such a file is read
//! whole, and cut back once the database has its content.

use std::{io, path::Path};

use bytes::Bytes;

use super::{
    OpenFile,
    acknowledged::{ACKNOWLEDGED, Acknowledged},
    disk::io_failed,
    files::FileSystem,
    frame,
    frame::{BLOCK, Frame, Head},
    memtable::Entry,
};
use crate::{Error, Revision};

/// The segment file names.
pub(crate) const SEGMENTS: [&str; 2] = ["store.journal.0", "store.journal.1"];
/// The segment size in bytes.
pub(crate) const SEGMENT: usize = 4 << 20;
/// The start of a segment that has no frame yet, which tells it from one that was overwritten with zeros.
const UNUSED: &[u8] = b"kube-apiserver journal, unused\n";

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
    /// The file that notes the newest durable revision, unless it could not be created.
    acknowledged: Option<Box<dyn OpenFile>>,
}

struct Segment {
    file: Box<dyn OpenFile>,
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
            file.write(0, UNUSED)?;
            file.sync_data()
        };
        fill().map_err(|error| io_failed(&error, &path.display().to_string()))?;
    }
    files.sync_dir(dir).map_err(|error| io_failed(&error, &dir.display().to_string()))
}

/// A journal's files as found on disk.
pub(crate) struct Files {
    files: [Box<dyn OpenFile>; 2],
    contents: [Bytes; 2],
    store: u64,
}

impl Files {
    /// Opens and reads the files. Fails with [`Error::Corrupt`] if one is missing or truncated.
    pub(crate) fn open(dir: &Path, files: &dyn FileSystem, store: u64) -> Result<Files, Error> {
        Self::open_reading(dir, files, store, u64::MAX)
    }

    /// Opens files that [`make`] has just created, in which there is no frame to read.
    pub(crate) fn open_new(dir: &Path, files: &dyn FileSystem, store: u64) -> Result<Files, Error> {
        Self::open_reading(dir, files, store, BLOCK as u64)
    }

    fn open_reading(dir: &Path, files: &dyn FileSystem, store: u64, most: u64) -> Result<Files, Error> {
        let read = |name: &str| {
            let path = dir.join(name);
            let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
            let refuse = |what| Error::Corrupt(format!("{} {what}, so the newest writes may be lost", path.display()));
            let file = match files.open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(refuse("is missing")),
                opened => opened.map_err(tell)?,
            };
            let len = file.len().map_err(tell)?;
            if len < SEGMENT as u64 {
                return Err(refuse("is truncated"));
            }
            let mut content = vec![0; len.min(most) as usize];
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

    /// Opens the note of acknowledged revisions, or creates it unless a valid one `exists`. A store that has a note has
    /// no blank segment.
    pub(crate) fn open_note(&self, dir: &Path, files: &dyn FileSystem, exists: bool) -> io::Result<Box<dyn OpenFile>> {
        let path = dir.join(ACKNOWLEDGED);
        if exists {
            return files.open(&path);
        }
        for (file, _) in self.files.iter().zip(&self.contents).filter(|(_, content)| is_blank(content)) {
            file.write(0, UNUSED)?;
            file.sync_data()?;
        }
        let file = files.create(&path)?;
        Acknowledged { store: self.store, revision: 0 }.write(&*file)?;
        Ok(file)
    }

    /// Starts a journal with an empty segment numbered after `segment`. Everything in the files, up to `revision`, must
    /// already be in the database.
    pub(crate) fn into_journal(
        self,
        segment: u64,
        revision: Revision,
        acknowledged: Option<Box<dyn OpenFile>>,
    ) -> Journal {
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
            acknowledged,
        }
    }
}

impl Journal {
    /// Returns whether these entries fit into one frame.
    pub(crate) fn takes<'a>(entries: impl Iterator<Item = &'a Entry>) -> bool {
        frame::size(entries) <= SEGMENT as u64
    }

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
        if self.offset + self.frame.len() > SEGMENT {
            return Err(Error::TooLarge { size: self.frame.len(), limit: SEGMENT - self.offset });
        }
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
        self.acknowledge(self.written);
        Ok(())
    }

    /// Records that everything up to `revision` is durable, here or in the database.
    pub(crate) fn acknowledge(&mut self, revision: Revision) {
        (self.written, self.durable) = (revision, revision);
        if let Some(file) = &self.acknowledged {
            // A note that is behind or damaged only proves less.
            let _ = Acknowledged { store: self.store, revision }.write(&**file);
        }
    }

    /// Cuts back the files that an earlier release has extended. Their content must be in the database.
    pub(crate) fn trim(&self) {
        for Segment { file, .. } in &self.segments {
            if file.len().is_ok_and(|len| len > SEGMENT as u64) {
                // A longer file does no harm.
                let _ = file.set_len(SEGMENT as u64);
            }
        }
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

/// Returns whether a segment starts with zeros, and not with a frame or [`UNUSED`].
pub(crate) fn is_blank(content: &[u8]) -> bool {
    content.iter().take(UNUSED.len()).all(|byte| *byte == 0)
}

/// Returns all intact frames in a segment with their offsets, including those that earlier segment numbers have left.
pub(crate) fn frames(store: u64, content: &Bytes) -> Vec<(usize, Frame)> {
    let (mut frames, mut at) = (Vec::new(), 0);
    while at < content.len() {
        let frame = frame::decode(store, &content.slice(at..));
        let size = frame.as_ref().map_or(BLOCK, |frame| frame.size);
        frames.extend(frame.map(|frame| (at, frame)));
        at += size;
    }
    frames
}
