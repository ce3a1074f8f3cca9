//! What the targets for the store's files share: a database to damage, and the checksum of a record.

use std::sync::LazyLock;

use crate::format::{LOG, Record, STATE, STATE_FORMAT, SUM, VALUES, encode_value, value_sum};

/// Returns the revisions and keys of the database, which are enough for a branch page. Each key is its own value.
pub fn keys() -> impl Iterator<Item = (u64, String)> {
    (2..14).map(|revision| (revision, format!("/{revision:02}").repeat(130)))
}

/// Returns a closed database of format 2. Each four bytes of `edits` are a page in use, an offset, and bits to flip.
pub fn damaged(edits: &[u8]) -> Vec<u8> {
    static INTACT: LazyLock<Vec<u8>> = LazyLock::new(|| intact().expect("a database"));
    let mut bytes = INTACT.clone();
    let mut pages: Vec<_> = bytes.chunks_mut(4096).filter(|page| page[0] != 0).collect();
    let count = pages.len();
    for &[page, low, high, flip] in edits.as_chunks().0 {
        pages[usize::from(page) % count][usize::from(u16::from_le_bytes([low, high])) % 4096] ^= flip;
    }
    bytes
}

fn intact() -> anyhow::Result<Vec<u8>> {
    let file = tempfile::NamedTempFile::new()?;
    let mut database = redb::Database::create(&file)?;
    let write = database.begin_write()?;
    write.open_table(STATE)?.insert(STATE_FORMAT, 2)?;
    for (revision, key) in keys() {
        let (key, mut record, mut value) = (key.as_str(), Vec::new(), vec![0; key.len() + SUM]);
        let value_len = key.len() as u32;
        Record { key, delete: false, create_revision: revision, previous: 0, value_len, written: 0, lifetime: None }
            .encode(revision, &mut record);
        encode_value(revision, key.as_bytes(), value_sum(key.as_bytes()), &mut value);
        write.open_table(LOG)?.insert(revision, &*record)?;
        write.open_table(VALUES)?.insert(revision, &*value)?;
    }
    write.commit()?;
    database.compact(redb::CompactionMode::Balanced)?;
    drop(database);
    Ok(std::fs::read(file)?)
}

/// Takes the next `N` bytes.
pub fn take<const N: usize>(bytes: &mut &mut [u8]) -> Option<[u8; N]> {
    bytes.split_off_mut(..N)?.first_chunk().copied()
}

/// Takes a record that follows its length, and corrects its checksum.
pub fn seal_record<'a>(revision: u64, bytes: &mut &'a mut [u8]) -> Option<Record<'a>> {
    let length = u32::from_le_bytes(take(bytes)?);
    let record = bytes.split_off_mut(..length as usize)?;
    let (body, sum) = record.split_last_chunk_mut()?;
    let mut hasher = crc32fast::Hasher::new_with_initial(revision as u32 ^ (revision >> 32) as u32);
    hasher.update(body);
    *sum = hasher.finalize().to_le_bytes();
    Record::decode(revision, record).ok()
}
