//! The note of the newest acknowledged revision, kept outside the journal.
//!
//! A journal cannot prove its own end: a last frame that was damaged looks like one that was never completed. So the
//! writer notes each revision here once it is durable. The note itself is never synced. It may therefore be behind after
//! a power loss, or missing, as in the directories of earlier releases, but it is never ahead.

use std::{io, path::Path};

use super::{OpenFile, files::FileSystem};
use crate::Revision;

/// The note's file name.
pub(crate) const ACKNOWLEDGED: &str = "store.acknowledged";
const SIZE: usize = 20;

/// The content of a note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledged {
    /// The store ID.
    pub(crate) store: u64,
    pub(crate) revision: Revision,
}

impl Acknowledged {
    /// Reads the note of a directory. Returns `None` if it is missing or damaged.
    pub(crate) fn read(dir: &Path, files: &dyn FileSystem) -> Option<Acknowledged> {
        let mut bytes = [0; SIZE];
        files.open(&dir.join(ACKNOWLEDGED)).and_then(|file| file.read(0, &mut bytes)).ok()?;
        let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte]));
        Some(Acknowledged { store: number(0), revision: number(8) }).filter(|note| note.encode() == bytes)
    }

    /// Overwrites the note in its open file.
    pub(crate) fn write(self, file: &dyn OpenFile) -> io::Result<()> {
        file.write(0, &self.encode())
    }

    fn encode(self) -> [u8; SIZE] {
        let mut bytes = [0; SIZE];
        bytes[..8].copy_from_slice(&self.store.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.revision.to_le_bytes());
        let sum = crc32fast::hash(&bytes[..16]);
        bytes[16..].copy_from_slice(&sum.to_le_bytes());
        bytes
    }
}
