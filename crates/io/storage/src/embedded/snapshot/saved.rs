//! Reads a saved snapshot of any form, which may be only a part of a file, as in a backup.

use std::{
    io::{self, Read as _},
    ops::{ControlFlow, Range},
    path::{Path, PathBuf},
    sync::Arc,
};

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;

use super::{
    PIECE,
    stream::{Decoder, State},
    tables::{Row, Tables, Unmodified},
    trailer::{self, BLOCK, Form, Trailer, UNSUMMED},
};
use crate::{
    Error, KeyValue, Revision,
    embedded::{
        OpenFile,
        data_dir::load,
        disk::io_failed,
        files,
        format::{STATE_FLOOR, STATE_OLDEST},
        index::Index,
        integrity, legacy_snapshot,
        pages::Pages,
    },
};

/// The first entry of a backup, which is a tar archive, and the entry that holds its snapshot.
const BACKUP_MANIFEST: &[u8] = b"manifest.json";
const BACKUP_SNAPSHOT: &[u8] = b"store.snapshot";

/// Verifies that a file is an intact snapshot, or a backup that holds one. Reads all of it if it has a checksum.
///
/// Fails with [`Error::Corrupt`] or [`Error::NewerSnapshot`].
pub fn verify(snapshot: &Path) -> Result<(), Error> {
    Saved::verified(snapshot).map(drop)
}

/// Verifies a file like [`verify`], and returns a key's current value in it. A damaged value is empty. Blocks.
pub fn value_in_snapshot(snapshot: &Path, key: &str) -> Result<Option<Bytes>, Error> {
    let mut found = None;
    Saved::verified(snapshot)?.content()?.each(|current, row| {
        if *current == *key {
            found = Some(Bytes::copy_from_slice(row.value.unwrap_or_default()));
        }
        Ok(found.is_none())
    })?;
    Ok(found)
}

/// What [`salvage_snapshot`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Salvaged {
    /// The snapshot's revision.
    pub revision: Revision,
    /// The current keys that were not visited, because their values are damaged.
    pub damaged: Vec<Arc<str>>,
}

/// Passes each current key of the snapshot at the bytes `part` of a file to `visit`, until that breaks, and returns the
/// snapshot's revision. Verifies every record and each value that it reads, but not the checksum of the whole, which
/// [`verify`] does. Blocks, and holds one value at a time.
///
/// Fails with [`Error::Corrupt`], also for a damaged value, or with [`Error::NewerSnapshot`].
pub fn scan_snapshot(
    path: &Path,
    part: Range<u64>,
    visit: &mut dyn FnMut(&KeyValue) -> ControlFlow<()>,
) -> Result<Revision, Error> {
    let Salvaged { revision, damaged } = salvage_snapshot(path, part, visit)?;
    damaged.first().map_or(Ok(revision), |key| Err(Error::Corrupt(format!("the value of key {key} is damaged"))))
}

/// Like [`scan_snapshot`], but goes on past damaged values, and returns their keys.
pub fn salvage_snapshot(
    path: &Path,
    part: Range<u64>,
    visit: &mut dyn FnMut(&KeyValue) -> ControlFlow<()>,
) -> Result<Salvaged, Error> {
    let file = files::open_to_read(path).map_err(|error| io_failed(&error, &path.display().to_string()))?;
    let (content, mut damaged) = (Saved::at(Part::new(file.into(), part), path)?.content()?, Vec::new());
    content.each(|key, Row { revision: mod_revision, record, value }| {
        let Some(value) = value.map(Bytes::copy_from_slice) else {
            damaged.push(key);
            return Ok(true);
        };
        Ok(visit(&KeyValue { key, value, create_revision: record.create_revision, mod_revision }).is_continue())
    })?;
    Ok(Salvaged { revision: content.index.revision, damaged })
}

/// A snapshot in a file.
pub(crate) struct Saved {
    pub(super) path: PathBuf,
    pub(super) part: Part,
    /// The trailer and the checksum after it. Snapshots of store formats 1 and 2 have neither.
    pub(super) end: Option<(Trailer, [u8; SHA256_OUTPUT_LEN])>,
}

impl Saved {
    /// Opens a snapshot or the snapshot in a backup, and verifies its checksum, or those of its pages.
    pub(crate) fn verified(path: &Path) -> Result<Saved, Error> {
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let file: Arc<dyn OpenFile> = files::open_to_read(path).map_err(tell)?.into();
        let range = locate(&*file).map_err(tell)?.ok_or_else(|| {
            Error::Corrupt("the file is a backup, but it is truncated or its snapshot is missing".into())
        })?;
        let saved = Saved::at(Part::new(file, range), path)?;
        match saved.end {
            None => legacy_snapshot::verify(Box::new(saved.part.clone()), path)?,
            Some((Trailer { form: Form::Database, .. }, UNSUMMED)) => {
                let pages = Pages::of(Box::new(saved.part.clone())).map_err(tell)?;
                if let Some(damage) = integrity::damage_in_commit(&pages).map_err(tell)? {
                    return Err(Error::Corrupt(damage));
                }
            }
            Some((Trailer { body, .. }, expected)) => {
                let mut sum = Context::new(&SHA256);
                let update = |_, piece: &[u8]| {
                    sum.update(piece);
                    Ok(())
                };
                saved.part.pieces(body + BLOCK as u64, update).map_err(tell)?;
                if sum.finish().as_ref() != expected {
                    return Err(Error::Corrupt("checksum mismatch".into()));
                }
            }
        }
        Ok(saved)
    }

    /// Reads the trailer. Fails if the snapshot is truncated or too new.
    fn at(part: Part, path: &Path) -> Result<Saved, Error> {
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let mut end = None;
        if !legacy_snapshot::is_closed_database(&part).map_err(tell)? {
            let (mut bytes, len) = ([0; trailer::SIZE as usize], part.size());
            let there = len.min(trailer::SIZE);
            part.read(len - there, &mut bytes[..there as usize]).map_err(tell)?;
            end = Some((Trailer::decode(&bytes[..BLOCK], len)?, std::array::from_fn(|at| bytes[BLOCK + at])));
        }
        Ok(Saved { path: path.to_owned(), part, end })
    }

    /// Returns the size without the trailer, in bytes.
    pub(super) fn body(&self) -> u64 {
        self.end.map_or(self.part.size(), |(trailer, _)| trailer.body)
    }

    /// Begins to read the rows. Returns `None` if the snapshot is a database.
    pub(super) fn stream(&self) -> Result<Option<(Decoder<impl io::Read>, State)>, Error> {
        let Some((Trailer { form: Form::Stream { uncompressed }, body, revision }, _)) = self.end else {
            return Ok(None);
        };
        Decoder::new(Sequential(self.part.clone()).take(body), body, uncompressed, revision).map(Some)
    }

    /// Fails if a fork has opened at an earlier commit. No checksum covers the bit that selects the commit.
    pub(super) fn check_commit(&self, loaded: &Index) -> Result<(), Error> {
        match self.end {
            Some((Trailer { revision, .. }, UNSUMMED)) if loaded.revision < revision => {
                Err(Error::Corrupt(format!("it is damaged: it ends before its revision {revision}")))
            }
            _ => Ok(()),
        }
    }

    /// Reads and verifies every record.
    pub(crate) fn content(self) -> Result<Content, Error> {
        let Some((rows, state)) = self.stream()? else {
            let database =
                Unmodified::open(Box::new(self.part.clone()), self.body(), &self.path.display().to_string())?;
            let index = load(database.database())?.index;
            self.check_commit(&index)?;
            return Ok(Content { index, source: Source::Database(database) });
        };
        // Only the current keys are of interest, so the index drops all history as it goes.
        let mut index = Index::new(0, Revision::MAX);
        rows.each(|row| {
            let key = index.key(row.record.key).unwrap_or_else(|| row.record.key.into());
            index.apply(row.revision, &row.record, key);
            index.drop_garbage(usize::MAX, Revision::MAX);
            Ok(true)
        })?;
        let bounds = state.iter().filter(|(name, _)| [STATE_FLOOR, STATE_OLDEST].contains(&name.as_str()));
        let newest = self.end.map(|(trailer, _)| trailer.revision);
        index.revision = bounds.map(|(_, revision)| *revision).chain(newest).fold(index.revision, Revision::max);
        Ok(Content { index, source: Source::Stream(self) })
    }
}

/// Returns the bytes of a file that should be a snapshot: all, unless it is a backup. `None` is a backup without one.
fn locate(file: &dyn OpenFile) -> io::Result<Option<Range<u64>>> {
    let (len, mut header, mut at) = (file.len()?, tar::Header::new_old(), 0);
    while at + BLOCK as u64 <= len {
        file.read(at, header.as_mut_bytes())?;
        if at == 0 && header.path_bytes() != BACKUP_MANIFEST {
            break;
        }
        let start = at + BLOCK as u64;
        let Some(size) = header.entry_size().ok().filter(|size| *size <= len - start) else { return Ok(None) };
        if header.path_bytes() == BACKUP_SNAPSHOT {
            return Ok(Some(start..start + size));
        }
        at = start + size.next_multiple_of(BLOCK as u64);
    }
    Ok((at == 0).then_some(0..len))
}

/// The current keys of a snapshot.
pub(crate) struct Content {
    pub(crate) index: Index,
    source: Source,
}

enum Source {
    Database(Unmodified),
    Stream(Saved),
}

impl Content {
    /// Passes each current key and its row to `visit` while that returns `true`, in the order of their revisions.
    pub(crate) fn each(&self, mut visit: impl FnMut(Arc<str>, Row<'_>) -> Result<bool, Error>) -> Result<(), Error> {
        let mut keys = self.index.all();
        keys.sort_unstable_by_key(|key| key.revision);
        match &self.source {
            Source::Database(database) => {
                let tables = Tables::open(database.begin_read()?)?;
                for found in keys {
                    if !tables.row(found.revision, |row| visit(found.key, row))?? {
                        break;
                    }
                }
                Ok(())
            }
            Source::Stream(saved) => {
                let mut keys = keys.into_iter().peekable();
                let current = |row: Row<'_>| match keys.next_if(|found| found.revision == row.revision) {
                    Some(found) => visit(found.key, row),
                    None => Ok(true),
                };
                saved.stream()?.map_or(Ok(()), |(rows, _)| rows.each(current))
            }
        }
    }
}

/// A read-only range of a file.
#[derive(Clone, Debug)]
pub(super) struct Part {
    file: Arc<dyn OpenFile>,
    pub(super) range: Range<u64>,
}

impl Part {
    pub(super) fn new(file: Arc<dyn OpenFile>, range: Range<u64>) -> Part {
        Part { file, range }
    }

    fn size(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }

    /// Passes the first `len` bytes to `take` piece by piece, with their offsets.
    pub(super) fn pieces(&self, len: u64, mut take: impl FnMut(u64, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut piece = vec![0; PIECE];
        for at in (0..len).step_by(PIECE) {
            let piece = &mut piece[..(len - at).min(PIECE as u64) as usize];
            self.read(at, piece)?;
            take(at, piece)?;
        }
        Ok(())
    }
}

impl OpenFile for Part {
    fn len(&self) -> io::Result<u64> {
        Ok(self.size())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(self.range.start.saturating_add(offset), out)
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

/// Reads a part from its start to its end.
struct Sequential(Part);

impl io::Read for Sequential {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = self.0.size().min(out.len() as u64);
        self.0.read(0, &mut out[..len as usize])?;
        self.0.range.start += len;
        Ok(len as usize)
    }
}
