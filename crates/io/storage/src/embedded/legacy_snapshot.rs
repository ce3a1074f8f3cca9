//! Snapshots of formats 1 and 2, which have no trailer: each is a closed database that names no journal.
//!
//! The engine's header gives the file's length, and its checksums cover every page in use. A later snapshot that has
//! lost its trailer, like the database of a data directory, names a journal and is refused.
//!
//! The engine has no interface to its header, which is why its version is pinned.

use std::{io, path::Path};

use redb::ReadableDatabase;

use super::{
    OpenFile,
    data_dir::read_state,
    disk::{failed, io_failed, sound},
    engine_file::database_in,
    overlay::Overlay,
};
use crate::Error;

/// The size of the engine's header: a fixed part and two commit slots.
const HEADER: usize = SLOTS + 2 * SLOT;
const MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";
/// The offsets of the flags, the layout and the commit slots in the header.
const FLAGS: usize = 9;
const LAYOUT: usize = 12;
const SLOTS: usize = 64;
const SLOT: usize = 128;
/// The flags: which slot is current, whether the file is open, and whether the engine trusts that slot.
const PRIMARY: u8 = 1;
const RECOVERY_REQUIRED: u8 = 2;
const TWO_PHASE_COMMIT: u8 = 4;
/// The size of a page in bytes, and of a full region in pages.
const PAGE: u32 = 4096;
const REGION: u32 = 1 << 20;

/// Returns whether a file is a closed database with the length that its header gives.
pub(crate) fn is_closed_database(file: &dyn OpenFile) -> io::Result<bool> {
    let (len, mut header) = (file.len()?, [0; HEADER]);
    if len < HEADER as u64 {
        return Ok(false);
    }
    file.read(0, &mut header)?;
    let number = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| header[LAYOUT + 4 * at + byte]));
    let [page, region_header, region, full_regions, trailing_pages] = std::array::from_fn(number);
    let pages = 1 + u64::from(full_regions) * u64::from(REGION) + u64::from(trailing_pages);
    Ok(header.starts_with(MAGIC)
        && header[FLAGS] & !(PRIMARY | TWO_PHASE_COMMIT) == 0
        && (page, region_header, region) == (PAGE, 0, REGION)
        && pages.checked_mul(PAGE.into()) == Some(len))
}

/// Verifies every page of a closed database, and that it is a snapshot. Fails with [`Error::Corrupt`].
pub(crate) fn verify(file: Box<dyn OpenFile>, path: &Path) -> Result<(), Error> {
    let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
    let (len, mut header) = (file.len().map_err(tell)?, [0; HEADER]);
    file.read(0, &mut header).map_err(tell)?;
    // The engine follows the pointers of a closed file unchecked. After a crash it checks each page first, and falls
    // back to the other slot. So it is shown a crash, and the same commit in both slots.
    let (first, second) = (SLOTS, SLOTS + SLOT);
    let (primary, other) = if header[FLAGS] & PRIMARY == 0 { (first, second) } else { (second, first) };
    header.copy_within(primary..primary + SLOT, other);
    header[FLAGS] = RECOVERY_REQUIRED;
    let overlay = Overlay::new(file, len);
    overlay.write(0, &header).map_err(tell)?;
    let journal = sound("it is damaged", || {
        let database = database_in(overlay, 1 << 20)?;
        Ok(read_state(&database.begin_read().map_err(failed)?)?.journal)
    })?;
    match journal {
        None => Ok(()),
        Some(_) => {
            Err(Error::Corrupt("it is the database of a data directory, not a snapshot, and lacks the journal".into()))
        }
    }
}
