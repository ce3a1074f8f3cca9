//! Holds the disk's reserve in a file, where no other program can take it, and lends it to commits.

use std::sync::atomic::Ordering::Relaxed;

use super::{Shared, disk::is_out_of_space, disk_space::RESERVE};
use crate::Error;

/// The name of the file, whose content is never read.
const FILE: &str = "store.reserve";
/// The steps in which the file takes what space there is, in bytes.
const STEP: u64 = 256 << 10;
/// What a file that has never had the space leaves for the other files of a start, in bytes.
const SPARED: u64 = 1 << 20;

impl Shared {
    /// Runs `write`, which needs up to `bytes` of the disk. No other write to the database may run meanwhile.
    pub(crate) fn using_reserve<T>(&self, bytes: u64, write: impl FnOnce() -> T) -> T {
        let (files, held) = (&self.folder.files, self.room.reserved.load(Relaxed));
        let lacking = match self.troubles.worst() {
            // The file system's figure was wrong, as under a quota.
            Some((_, Error::NoSpace(_))) => held,
            _ => files.free(&self.folder.dir).map_or(0, |free| bytes.saturating_sub(free)).min(held),
        };
        if lacking > 0 {
            // If this fails, so may the write, which reports it.
            let _ = files.open(&self.folder.dir.join(FILE)).and_then(|file| file.set_len(held - lacking));
            self.measure_reserve();
        }
        let written = write();
        self.fill_reserve(held);
        written
    }

    /// Takes over the file of the last run, and fills it.
    pub(crate) fn open_reserve(&self) {
        self.measure_reserve();
        self.fill_reserve(0);
    }

    /// Grows the file towards its full size, and takes the disk's last bytes to get back to `before`.
    fn fill_reserve(&self, before: u64) {
        let (files, held) = (&self.folder.files, self.room.reserved.load(Relaxed));
        if held >= RESERVE {
            return;
        }
        let spare = files.free(&self.folder.dir).unwrap_or(0).saturating_sub(SPARED);
        let mut wanted = held.saturating_add(spare).clamp(before, RESERVE);
        while wanted > held {
            match files.allocate(&self.folder.dir.join(FILE), wanted) {
                Err(error) if is_out_of_space(&error) => {
                    wanted = wanted.saturating_sub(STEP);
                }
                // Without the file, the store still keeps its own writes from the reserve.
                _ => break,
            }
        }
        self.measure_reserve();
    }

    fn measure_reserve(&self) {
        let (files, path) = (&self.folder.files, self.folder.dir.join(FILE));
        let held = if path.exists() { files.used(&path).unwrap_or(0) } else { 0 };
        self.room.reserved.store(held.min(RESERVE), Relaxed);
    }
}
