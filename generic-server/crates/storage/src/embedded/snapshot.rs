//! Snapshots: a point-in-time copy of the database file, with a trailer for integrity checks.
//!
//! A snapshot consists of the database pages, a trailer block describing them, and the SHA-256 of both. It is streamed
//! from the live database file ([`super::frozen`]), so there is no second copy and a reader needs memory for only one
//! piece. A truncated snapshot lacks the trailer, whatever the transport. Because it is the file itself, it includes
//! history and lifetimes, and a new store can share its blocks. Unused bytes are zeroed ([`super::scrub`]).
//!
//! The size is what etcd's clients expect of a file with a checksum: 32 bytes more than a multiple of 512.
//!
//! Snapshots of older formats have no trailer ([`super::legacy_snapshot`]).

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::SystemTime,
};

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;
use redb::{Database, StorageBackend};
use tokio::sync::oneshot;

use super::{
    Embedded, EmbeddedOptions, Shared, blocking,
    data_dir::{COPY, DATABASE, Folder, Opened, load},
    disk::{failed, io_failed, open_database, sound},
    disk_space, files,
    files::{FileSystem, parent},
    format::VERSION,
    frozen::Frozen,
    gaps,
    index::Index,
    journal::Files,
    legacy_snapshot,
    overlay::Overlay,
    request::Request,
    scrub::{self, Usage},
};
use crate::{Error, Revision};

/// The size of a piece, in bytes.
const PIECE: usize = 256 << 10;
/// The number of bytes written to a snapshot file between syncs. The journal's syncs may wait behind each.
const SYNC_EVERY: u64 = 8 << 20;
/// The start of the trailer block, followed by the format number and a newline.
const MAGIC: &[u8] = b"kube-apiserver snapshot, form ";
/// The format this version writes, and the newest it reads.
const FORM: u32 = 1;
const BLOCK: usize = 512;
/// The offset of the numeric fields in the trailer.
const NUMBERS: usize = 64;
const END: u64 = (BLOCK + SHA256_OUTPUT_LEN) as u64;
/// The checksum placeholder used when the pages are shared with the store and were not read.
const UNSUMMED: [u8; SHA256_OUTPUT_LEN] = [0; SHA256_OUTPUT_LEN];

/// A snapshot trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// The size of the preceding database, in bytes.
    pub(crate) pages: u64,
    /// The newest revision.
    pub(crate) revision: Revision,
}

impl End {
    fn encode(&self) -> [u8; BLOCK] {
        let mut block = [0; BLOCK];
        let head = [MAGIC, FORM.to_string().as_bytes(), b"\n"].concat();
        block[..head.len()].copy_from_slice(&head);
        let numbers = [self.pages, self.revision, u64::from(VERSION)];
        for (number, place) in numbers.iter().zip(block[NUMBERS..].chunks_exact_mut(8)) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        let sum = crc32fast::hash(&block[..BLOCK - 4]);
        block[BLOCK - 4..].copy_from_slice(&sum.to_le_bytes());
        block
    }

    fn decode(block: &[u8], len: u64) -> Result<End, Error> {
        let cut = || Error::Corrupt("the file is truncated or is not a snapshot: its trailer is missing".into());
        let form = block.strip_prefix(MAGIC).ok_or_else(cut)?;
        let digits = form.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let form = std::str::from_utf8(&form[..digits]).ok().and_then(|form| form.parse::<u32>().ok());
        let newer = |found, supported| Error::NewerSnapshot { found, supported };
        match form.ok_or_else(cut)? {
            FORM => {}
            found => return Err(newer(found, FORM)),
        }
        let (body, sum) = block.split_at(BLOCK - 4);
        if crc32fast::hash(body).to_le_bytes() != sum {
            return Err(Error::Corrupt("its trailer is damaged".into()));
        }
        let number = |at: usize| {
            let bytes = block[NUMBERS + 8 * at..NUMBERS + 8 * (at + 1)].try_into();
            bytes.map(u64::from_le_bytes).map_err(|_| cut())
        };
        let (pages, revision, format) = (number(0)?, number(1)?, number(2)?);
        if format > u64::from(VERSION) {
            return Err(newer(u32::try_from(format).unwrap_or(u32::MAX), VERSION));
        }
        match pages.checked_add(END) == Some(len) {
            true => Ok(End { pages, revision }),
            false => Err(Error::Corrupt(format!("wrong size: expected {pages} bytes and a trailer, found {len}"))),
        }
    }
}

/// What vouches for the content of a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// The checksum after the trailer, which may be the placeholder.
    Trailer([u8; SHA256_OUTPUT_LEN]),
    /// The engine's checksums, in a snapshot without a trailer.
    Engine,
}

/// Returns the size of the database in a snapshot file, in bytes. Fails if the file is truncated.
fn inspect(file: &dyn StorageBackend, path: &Path) -> Result<(u64, Proof), Error> {
    let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
    let len = file.len().map_err(tell)?;
    if legacy_snapshot::is_closed_database(file).map_err(tell)? {
        return Ok((len, Proof::Engine));
    }
    let mut bytes = [0; END as usize];
    let there = len.min(END);
    file.read(len - there, &mut bytes[..there as usize]).map_err(tell)?;
    let (block, sum) = bytes.split_at(BLOCK);
    let mut told = UNSUMMED;
    told.copy_from_slice(sum);
    Ok((End::decode(block, len)?.pages, Proof::Trailer(told)))
}

/// A snapshot being read.
pub struct Snapshot {
    frozen: Arc<Frozen>,
    end: End,
    /// The running checksum, or `None` once everything was read.
    sum: Option<Context>,
    /// The bytes in use, found by the first read.
    usage: Option<Usage>,
    /// The offset of the next piece.
    at: u64,
}

impl Snapshot {
    /// Returns the snapshot's newest revision.
    pub fn revision(&self) -> Revision {
        self.end.revision
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> u64 {
        self.end.pages + END
    }

    /// Returns the next piece of up to 256 KiB, or `None` at the end. Reads from disk on the caller's thread. After an
    /// error the output is unusable, and has no trailer to suggest otherwise.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(mut sum) = self.sum.take() else { return Ok(None) };
        let usage = match &self.usage {
            Some(usage) => usage,
            None => self.usage.insert(Usage::of(self.end.pages, &|at, page| self.frozen.peek(at, page))?),
        };
        let mut piece = self.frozen.read(PIECE)?;
        if piece.is_empty() {
            let block = self.end.encode();
            sum.update(&block);
            return Ok(Some([&block, sum.finish().as_ref()].concat().into()));
        }
        usage.scrub(self.at, &mut piece);
        self.at += piece.len() as u64;
        sum.update(&piece);
        self.sum = Some(sum);
        Ok(Some(piece.into()))
    }

    fn write(mut self, files: &dyn FileSystem, path: &Path) -> Result<(), Error> {
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let (file, mut at) = (files.create(path).map_err(tell)?, 0);
        while let Some(piece) = self.next_piece()? {
            file.write(at, &piece).map_err(tell)?;
            at += piece.len() as u64;
            if at.is_multiple_of(SYNC_EVERY) {
                file.sync_data().map_err(tell)?;
            }
        }
        file.sync_data().map_err(tell)
    }
}

/// A request to freeze the database, or to share its blocks with the named file.
pub(crate) struct Freeze {
    pub(crate) share: Option<PathBuf>,
    pub(crate) answer: oneshot::Sender<Result<Frost, Error>>,
}

/// The database at the time it was frozen.
pub(crate) struct Frost {
    frozen: Arc<Frozen>,
    revision: Revision,
    shared: bool,
}

impl Freeze {
    /// Freezes the database. Runs on the checkpoint thread, right after a commit.
    pub(crate) fn act(self, shared: &Shared, revision: Revision) {
        let frost = shared.freeze(revision, self.share.as_deref());
        // The caller may be gone.
        let _ = self.answer.send(frost);
    }

    /// Fails the request.
    pub(crate) fn refuse(self, error: Error) {
        let _ = self.answer.send(Err(error));
    }
}

impl Shared {
    fn freeze(&self, revision: Revision, share: Option<&Path>) -> Result<Frost, Error> {
        let (files, path) = (&self.folder.files, self.database_path());
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let frozen = Frozen::new(files.open(&path).map_err(tell)?, files.clone(), self.folder.dir.join(KEPT));
        let frozen = Arc::new(frozen.map_err(tell)?);
        let shared = share.map_or(Ok(false), |to| files.share(&path, to)).map_err(tell)?;
        if !shared {
            self.folder.unsynced_database().freeze(&frozen);
        }
        Ok(Frost { frozen, revision, shared })
    }
}

/// The spill file for blocks overwritten while a snapshot is read. It is unlinked immediately.
pub(crate) const KEPT: &str = "store.kept";

/// A fork of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The newest revision in it.
    pub revision: Revision,
    /// Its size in bytes.
    pub size: u64,
    /// Whether it shares its blocks with the store and so took no space.
    pub shared: bool,
}

impl Embedded {
    async fn frost(&self, share: Option<PathBuf>) -> Result<Frost, Error> {
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Freeze(Freeze { share, answer })).await?;
        answered.await.unwrap_or(Err(Error::Closed))
    }

    /// Returns a snapshot to read while the store stays online. It includes all acknowledged writes.
    pub async fn read_snapshot(&self) -> Result<Snapshot, Error> {
        Ok(self.frost(None).await?.snapshot())
    }

    /// Writes a snapshot to a new file while the store stays online, and returns its revision.
    pub async fn snapshot(&self, file: PathBuf) -> Result<Revision, Error> {
        self.check_room(&file)?;
        let snapshot = self.read_snapshot().await?;
        let (files, revision) = (self.shared.folder.files.clone(), snapshot.revision());
        let write = move || {
            let tell = |error: io::Error| io_failed(&error, &file.display().to_string());
            let partial = partial(&file);
            let written = snapshot.write(&*files, &partial).and_then(|()| {
                files.rename(&partial, &file).map_err(tell)?;
                files.sync_dir(parent(&file)).map_err(tell)
            });
            if written.is_err() {
                // The partial file is useless whether or not it can be removed.
                let _ = files.remove(&partial);
            }
            written.map(|()| revision)
        };
        blocking(write).await
    }

    /// Makes later forks that share their blocks leave out deleted data, as all other snapshots do. They then take one
    /// read of the file.
    pub fn scrub_forks(&self) {
        self.shared.scrubs_forks.store(true, Ordering::Relaxed);
    }

    /// Creates a snapshot in a new file. If the file system can share blocks with the store, this takes no time or
    /// space; otherwise the data is copied. The file may not survive a power loss.
    pub async fn fork(&self, file: PathBuf) -> Result<Fork, Error> {
        self.check_room(&file)?;
        let partial = partial(&file);
        let frost = self.frost(Some(partial.clone())).await?;
        let (files, scrubs) = (self.shared.folder.files.clone(), self.shared.scrubs_forks.load(Ordering::Relaxed));
        let finish = move || {
            let fork = Fork { revision: frost.revision, size: frost.frozen.len() + END, shared: frost.shared };
            let tell = |error: io::Error| io_failed(&error, &file.display().to_string());
            let written = match frost.shared {
                true => {
                    let end = [&frost.end().encode()[..], &UNSUMMED].concat();
                    files.open(&partial).map_err(tell).and_then(|made| {
                        if scrubs {
                            scrub_file(&*made, &file)?;
                        }
                        made.write(frost.frozen.len(), &end).map_err(tell)
                    })
                }
                false => frost.snapshot().write(&*files, &partial),
            };
            let written = written.and_then(|()| files.rename(&partial, &file).map_err(tell));
            if written.is_err() {
                let _ = files.remove(&partial);
            }
            written.map(|()| fork)
        };
        blocking(finish).await
    }

    fn check_room(&self, file: &Path) -> Result<(), Error> {
        let shared = &self.shared;
        shared.open()?;
        disk_space::check_file(&*shared.folder.files, parent(file), disk_space::on_disk(shared))
    }
}

impl Frost {
    fn end(&self) -> End {
        End { pages: self.frozen.len(), revision: self.revision }
    }

    fn snapshot(self) -> Snapshot {
        Snapshot { end: self.end(), frozen: self.frozen, sum: Some(Context::new(&SHA256)), usage: None, at: 0 }
    }
}

/// Zeroes the unused bytes of a database file. Blocks that need no change are not written, and so stay shared.
pub(crate) fn scrub_file(file: &dyn StorageBackend, path: &Path) -> Result<(), Error> {
    let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
    let len = file.len().map_err(tell)?;
    let (usage, mut block) = (Usage::of(len, &|at, page| file.read(at, page).map_err(tell))?, [0; scrub::BLOCK]);
    for at in (0..len).step_by(scrub::BLOCK) {
        file.read(at, &mut block).map_err(tell)?;
        if usage.scrub(at, &mut block) {
            file.write(at, &block).map_err(tell)?;
        }
    }
    Ok(())
}

fn partial(file: &Path) -> PathBuf {
    let mut partial = file.as_os_str().to_owned();
    partial.push(".partial");
    partial.into()
}

/// Initializes a data directory from a snapshot unless it already contains a store, and returns whether it did.
///
/// Unlike with [`EmbeddedOptions::from_snapshot`], revisions continue right after the snapshot's. This is for stores
/// whose revisions no client sees.
pub fn start_from(snapshot: &Path, dir: &Path) -> Result<bool, Error> {
    let folder = Folder::take(dir, EmbeddedOptions::default().files)?;
    if folder.is_used()? {
        return Ok(false);
    }
    folder.open_as(snapshot, 0, "", None)?.database.close().map_err(failed)?;
    Ok(true)
}

/// Returns whether a directory contains a store.
pub fn holds_store(dir: &Path) -> bool {
    dir.join(DATABASE).exists()
}

/// Verifies that a file is an intact snapshot. Reads the whole file if it has a checksum.
///
/// Fails with [`Error::Corrupt`] or [`Error::NewerSnapshot`].
pub fn verify(snapshot: &Path) -> Result<(), Error> {
    let tell = |error: io::Error| io_failed(&error, &snapshot.display().to_string());
    let file = files::open_to_read(snapshot).map_err(tell)?;
    let (pages, told) = match inspect(&*file, snapshot)? {
        (_, Proof::Engine) => return legacy_snapshot::verify(snapshot),
        (_, Proof::Trailer(UNSUMMED)) => return Ok(()),
        (pages, Proof::Trailer(told)) => (pages, told),
    };
    let mut sum = Context::new(&SHA256);
    io::copy(&mut io::Read::take(File::open(snapshot).map_err(tell)?, pages + BLOCK as u64), &mut Summing(&mut sum))
        .map_err(tell)?;
    match sum.finish().as_ref() == told {
        true => Ok(()),
        false => Err(Error::Corrupt("checksum mismatch".into())),
    }
}

struct Summing<'a>(&'a mut Context);

impl io::Write for Summing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens a snapshot without modifying it.
pub(crate) fn open_snapshot(path: &Path) -> Result<Database, Error> {
    open_snapshot_in(files::open_to_read(path).map_err(|error| io_failed(&error, &path.display().to_string()))?, path)
}

/// Opens the snapshot that `file` holds, without modifying it. `path` names it in errors.
pub(crate) fn open_snapshot_in(file: Box<dyn StorageBackend>, path: &Path) -> Result<Database, Error> {
    let name = path.display().to_string();
    let (pages, _) = inspect(&*file, path)?;
    let overlay = Overlay::new(file, pages);
    sound(&name, || redb::Builder::new().set_cache_size(1 << 20).create_with_backend(overlay).map_err(failed))
}

/// Rejects a snapshot whose keys all lie outside `prefix`: the caller would see an empty store.
pub(crate) fn check_prefix(index: &Index, prefix: &str) -> Result<(), Error> {
    if index.count(prefix) > 0 || index.count("") == 0 {
        return Ok(());
    }
    Err(Error::Corrupt(format!("it has no keys under {prefix}: it was saved from etcd, or with another key prefix")))
}

impl Folder {
    /// Initializes this unused directory from a snapshot and opens the store. The directory stays unused after an
    /// error. Given the time, it leaves a gap after the snapshot's revisions.
    pub(crate) fn open_as(
        &self,
        snapshot: &Path,
        cache: usize,
        prefix: &str,
        now: Option<SystemTime>,
    ) -> Result<Opened, Error> {
        self.begin_as(snapshot, cache, prefix, now).inspect_err(|_| {
            // The next startup recreates it.
            let _ = self.files.remove(&self.dir.join(COPY));
        })
    }

    fn begin_as(&self, snapshot: &Path, cache: usize, prefix: &str, now: Option<SystemTime>) -> Result<Opened, Error> {
        let copy = &self.dir.join(COPY);
        let tell = |error: io::Error| io_failed(&error, &snapshot.display().to_string());
        let from = files::open_to_read(snapshot).map_err(tell)?;
        let (pages, proof) = inspect(&*from, snapshot)?;
        if proof == Proof::Engine {
            legacy_snapshot::verify(snapshot)?;
        }
        let files = &*self.files;
        let told = |error: io::Error| io_failed(&error, &copy.display().to_string());
        match files.share(snapshot, copy).map_err(told)? {
            true => files.open(copy).and_then(|copy| copy.set_len(pages)).map_err(told)?,
            false => {
                disk_space::check_file(files, &self.dir, pages)?;
                copy_pages(&*from, pages, &*files.create(copy).map_err(told)?).map_err(told)?;
            }
        }
        // A commit's sync also persists everything that was copied.
        let database = open_database(files, copy, cache, &self.unsynced_database())?;
        let mut loaded = load(&database)?;
        check_prefix(&loaded.index, prefix)?;
        let gap = now.map(|now| gaps::after(loaded.index.revision, now));
        loaded.index.revision = gap.as_ref().map_or(loaded.index.revision, |gap| gap.end);
        let number = self.add_journal(&database, loaded.index.revision, gap.as_ref())?;
        loaded.state.applied = loaded.index.revision;
        loaded.index.gaps.extend(gap);
        self.put_in_place(copy)?;
        self.sync()?;
        let journal = Files::open(&self.dir, files, number)?;
        self.write_format()?;
        if proof == Proof::Engine {
            tracing::info!(to = VERSION, "upgraded the storage format of the restored snapshot");
        }
        Ok(Opened { database, loaded, journal })
    }
}

fn copy_pages(from: &dyn StorageBackend, len: u64, to: &dyn StorageBackend) -> io::Result<()> {
    let mut piece = vec![0; PIECE];
    for at in (0..len).step_by(PIECE) {
        let piece = &mut piece[..PIECE.min((len - at) as usize)];
        from.read(at, piece)?;
        to.write(at, piece)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_snapshot_tells_what_is_missing_and_what_is_newer() {
        let end = End { pages: 8192, revision: 77 };
        let block = end.encode();
        assert_eq!(End::decode(&block, 8192 + END).expect("whole"), end);
        let refused = |block: &[u8], len: u64| End::decode(block, len).expect_err("refused").to_string();
        assert!(refused(&block, 4096 + END).contains("expected 8192 bytes"));
        assert!(refused(&[0; BLOCK], 8192 + END).contains("truncated"));
        let mut damaged = block;
        damaged[NUMBERS] ^= 1;
        assert!(refused(&damaged, 8192 + END).contains("damaged"));
        let mut newer = block;
        newer[MAGIC.len()] = b'7';
        assert_eq!(
            refused(&newer, 8192 + END),
            "the snapshot is of a newer version: it has format 7, this version reads up to 1"
        );
        let mut newer = block;
        newer[NUMBERS + 16..NUMBERS + 24].copy_from_slice(&9_u64.to_le_bytes());
        let sum = crc32fast::hash(&newer[..BLOCK - 4]);
        newer[BLOCK - 4..].copy_from_slice(&sum.to_le_bytes());
        assert!(refused(&newer, 8192 + END).contains("newer version: it has format 9"));
    }
}
