//! A point-in-time view of the database file during writes. Data is saved before it is overwritten.
//!
//! Only blocks that are overwritten are copied. They go to an unlinked file, so a slow reader costs disk space rather
//! than memory, and at most the file's size. A reader can never fail a write: if a block cannot be preserved, the
//! reader gets the error. Unlike a read transaction, the view stays valid if the database is replaced or reopened.

use std::{collections::BTreeMap, fmt, io, ops::Range, path::PathBuf, sync::Arc};

use parking_lot::Mutex;

use super::{OpenFile, files::FileSystem};

/// The unit of preservation, in bytes. Engine pages span one or more such blocks.
const BLOCK: u64 = 4096;

/// A point-in-time view of a file; see the module documentation.
pub(crate) struct Frozen {
    file: Box<dyn OpenFile>,
    len: u64,
    files: Arc<dyn FileSystem>,
    /// The path of the spill file for preserved blocks.
    spill: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// A map from each preserved block's number to its block number in the spill file.
    kept: BTreeMap<u64, u64>,
    blocks: u64,
    room: Option<Box<dyn OpenFile>>,
    failed: Option<String>,
}

impl Frozen {
    /// Freezes a file's current state. It must not be written until the writers know of this view
    /// ([`super::disk::Unsynced::freeze`]).
    pub(crate) fn new(file: Box<dyn OpenFile>, files: Arc<dyn FileSystem>, spill: PathBuf) -> io::Result<Frozen> {
        let len = file.len()?;
        Ok(Frozen { file, len, files, spill, state: Mutex::default() })
    }

    /// Returns the file's length when it was frozen, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.len
    }

    /// Preserves a range that is about to be overwritten or truncated.
    pub(crate) fn keep(&self, range: Range<u64>) {
        let mut state = self.state.lock();
        if state.failed.is_some() {
            return;
        }
        for block in range.start / BLOCK..range.end.min(self.len).div_ceil(BLOCK) {
            if state.kept.contains_key(&block) {
                continue;
            }
            if let Err(error) = self.keep_block(&mut state, block) {
                tracing::warn!(%error, "snapshot aborted: cannot save overwritten pages; free disk space and retry");
                *state = State { failed: Some(error.to_string()), ..State::default() };
                return;
            }
        }
    }

    fn keep_block(&self, state: &mut State, block: u64) -> io::Result<()> {
        let start = block * BLOCK;
        let mut content = vec![0; BLOCK.min(self.len - start) as usize];
        self.file.read(start, &mut content)?;
        let room = match &state.room {
            Some(room) => room,
            None => {
                let room = self.files.create(&self.spill)?;
                // An open file remains usable after it is unlinked.
                self.files.remove(&self.spill)?;
                state.room.insert(room)
            }
        };
        room.write(state.blocks * BLOCK, &content)?;
        state.kept.insert(block, state.blocks);
        state.blocks += 1;
        Ok(())
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").field("len", &self.len).finish_non_exhaustive()
    }
}

impl OpenFile for Frozen {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn read(&self, start: u64, out: &mut [u8]) -> io::Result<()> {
        let (state, end) = (self.state.lock(), start + out.len() as u64);
        if let Some(why) = &state.failed {
            return Err(io::Error::other(format!("snapshot aborted: cannot save overwritten pages: {why}")));
        }
        // Anything truncated in the meantime was preserved.
        let there = self.file.len()?.clamp(start, end) - start;
        self.file.read(start, &mut out[..there as usize])?;
        if let Some(room) = &state.room {
            for (block, slot) in state.kept.range(start / BLOCK..end.div_ceil(BLOCK)) {
                let (from, to) = (start.max(block * BLOCK), end.min((block + 1) * BLOCK));
                room.read(slot * BLOCK + from % BLOCK, &mut out[(from - start) as usize..(to - start) as usize])?;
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

#[cfg(test)]
mod tests {
    use super::{super::files::LocalFiles, *};

    fn frozen(blocks: u64) -> (tempfile::TempDir, Box<dyn OpenFile>, Frozen) {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("file");
        let file = LocalFiles.create(&path).expect("made");
        for block in 0..blocks {
            file.write(block * BLOCK, &[block as u8 + 1; BLOCK as usize]).expect("written");
        }
        let handle = LocalFiles.open(&path).expect("open");
        let frozen = Frozen::new(handle, Arc::new(LocalFiles), dir.path().join("kept")).expect("frozen");
        (dir, file, frozen)
    }

    fn write(frozen: &Frozen, file: &dyn OpenFile, range: Range<u64>) {
        frozen.keep(range.clone());
        file.write(range.start, &vec![0xff; (range.end - range.start) as usize]).expect("written");
    }

    #[test]
    fn what_is_overwritten_or_cut_off_is_read_as_it_was() {
        let (dir, file, frozen) = frozen(8);
        write(&frozen, &*file, 10..20);
        write(&frozen, &*file, 2 * BLOCK - 1..4 * BLOCK + 1);
        write(&frozen, &*file, 9 * BLOCK..11 * BLOCK);
        frozen.keep(5 * BLOCK..u64::MAX);
        file.set_len(5 * BLOCK).expect("cut");
        let mut found = vec![0; 8 * BLOCK as usize];
        for (at, piece) in (0..).step_by(5000).zip(found.chunks_mut(5000)) {
            frozen.read(at, piece).expect("read");
        }
        let expect: Vec<u8> = (1..=8).flat_map(|n| [n; BLOCK as usize]).collect();
        assert!(found == expect);
        let left: Vec<_> = std::fs::read_dir(dir.path()).expect("a folder").flatten().map(|e| e.file_name()).collect();
        assert_eq!(left, ["file"], "what is kept has no name");
    }

    #[test]
    fn a_reader_is_told_that_something_could_not_be_kept_and_the_writer_is_not() {
        let (dir, file, mut frozen) = frozen(2);
        frozen.spill = dir.path().join("no folder/kept");
        write(&frozen, &*file, 0..1);
        assert!(frozen.read(0, &mut [0]).is_err());
    }
}
