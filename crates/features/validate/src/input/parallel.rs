//! Parses the documents of one file on several cores, and stops them all at a limit.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use parking_lot::{Mutex, MutexGuard};

use super::{
    InputError, MAX_BYTES, counted,
    file::SourceFile,
    parse::{self, Object},
    skip,
    split::Piece,
};
use crate::threads;

/// The text that a thread takes at once. A smaller file is not worth another thread.
const SHARE: usize = 32 << 10;
/// Larger documents are parsed one at a time, since their values can take fifty times as much.
const LARGE: usize = 256 << 10;

/// Waits until a document of this length may be parsed.
pub(super) fn turn(len: usize) -> Option<MutexGuard<'static, ()>> {
    static PARSING_LARGE: Mutex<()> = Mutex::new(());
    (len > LARGE).then(|| PARSING_LARGE.lock())
}

/// A file that is being parsed. The totals include the files before it.
pub(super) struct Parsing<'a> {
    pub(super) file: &'a SourceFile,
    pub(super) path: &'a Path,
    /// The objects that the input still has room for.
    pub(super) room: AtomicUsize,
    /// The length of the text, with what aliases repeat.
    pub(super) bytes: AtomicUsize,
    /// The memory of the values, as [`counted::shed`] estimates it.
    pub(super) memory: AtomicUsize,
    pub(super) has_manifest: AtomicBool,
}

impl Parsing<'_> {
    /// Returns the objects of the documents, in their order.
    pub(super) fn objects(&self, mut pieces: &[Piece]) -> Result<Vec<Object>, InputError> {
        let mut shares = Vec::new();
        while let Some(first) = pieces.first() {
            let count = pieces.partition_point(|piece| piece.range.start < first.range.start + SHARE);
            shares.extend(pieces.split_off(..count));
        }
        let has_failed = AtomicBool::new(false);
        let parse = |share: &[Piece]| {
            let mut objects = Vec::new();
            for piece in share.iter().take_while(|_| !has_failed.load(Relaxed)) {
                let _turn = turn(piece.range.len());
                objects.extend(self.document(piece).inspect_err(|_| has_failed.store(true, Relaxed))?);
            }
            Ok(objects)
        };
        let parsed: Result<Vec<_>, InputError> = threads::map(shares, parse).into_iter().collect();
        Ok(parsed?.into_iter().flatten().collect())
    }

    fn document(&self, piece: &Piece) -> Result<Vec<Object>, InputError> {
        let too_many = || InputError::TooMany(self.file.name.clone());
        let (room, mut objects) = (self.room.load(Relaxed), Vec::new());
        if counted::is_long_list(&self.file.text[piece.range.clone()], room) {
            return Err(too_many());
        }
        let repeated = parse::objects(self.file, piece, &mut objects, room);
        if self.bytes.fetch_add(repeated, Relaxed) + repeated > MAX_BYTES {
            return Err(InputError::TooLarge(self.file.name.clone()));
        }
        self.room.try_update(Relaxed, Relaxed, |room| room.checked_sub(objects.len())).map_err(|_| too_many())?;
        if !self.has_manifest.load(Relaxed) && skip::has_manifest(self.path, &self.file.text, &objects) {
            self.has_manifest.store(true, Relaxed);
        }
        counted::shed(&mut objects, &self.memory);
        Ok(objects)
    }
}
