//! Gives the database's free pages back to the file system, without the room for a copy.
//!
//! While the engine is closed, it has no reader and no write under way. Every page that its last commit does not link
//! to is then free, and the next commit could overwrite it.

use std::io;

use super::{Shared, free_pages::PageMap, pages::Pages};

impl Shared {
    /// Trims the database but for the bytes that it keeps, unless a snapshot is reading its file. Reads of
    /// the store wait meanwhile, and nothing else may write to it. Returns whether it was tried.
    pub(crate) fn trim(&self, kept: u64) -> bool {
        if self.folder.unsynced_database().is_frozen() {
            return false;
        }
        let while_closed = || {
            match self.discard_free_pages(kept) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::Unsupported => self.room.pages.cannot_trim(),
                Err(error) => tracing::warn!(%error, "cannot release the database's free pages; check the disk"),
            }
            self.folder.reserve.fill();
        };
        // A failure to open is reported, and tried again before the next checkpoint.
        let _ = self.reopen_into(&mut self.engine.write(), while_closed);
        self.count_free_pages(kept);
        self.room.pages.trimmed(kept);
        true
    }

    fn discard_free_pages(&self, kept: u64) -> io::Result<()> {
        let (files, path) = (&self.folder.files, self.database_path());
        let file = files.open(&path)?;
        // The commit that is read here must be the one that a power loss leaves.
        self.folder.unsynced_database().mend(&*file)?;
        file.sync_data()?;
        let pages = Pages::of(file)?;
        let len = pages.len;
        let Some(map) = PageMap::read(&pages)? else { return Ok(()) };
        // The engine takes the whole file when it opens it.
        let map = map.resized(len);
        let kept = self.pages_to_keep(map.clone(), kept);
        files.discard(&path, &map.free_except(kept))
    }
}
