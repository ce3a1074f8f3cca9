//! The end of a snapshot file: a block that describes what precedes it, and the SHA-256 of all that.
//!
//! A truncated snapshot lacks the trailer, whatever the transport. Every form has the same magic text in the same
//! place, so a version that does not know a form can tell that it is newer. The file's size is what etcd's clients
//! expect of a file with a checksum: 32 bytes more than a multiple of 512.

use aws_lc_rs::digest::SHA256_OUTPUT_LEN;

use crate::{Error, Revision, embedded::format::VERSION};

/// The start of the block, followed by the form's number and a newline.
const MAGIC: &[u8] = b"kube-apiserver snapshot, form ";
/// The newest form of snapshots that this version writes and reads.
pub const NEWEST: u32 = 2;
pub(super) const BLOCK: usize = 512;
/// The offset of the numeric fields in the block.
const NUMBERS: usize = 64;
/// The size of the block and the checksum, in bytes.
pub(super) const SIZE: u64 = (BLOCK + SHA256_OUTPUT_LEN) as u64;
/// Stands for the checksum of a database whose blocks are shared with the store and were not read.
pub(super) const UNSUMMED: [u8; SHA256_OUTPUT_LEN] = [0; SHA256_OUTPUT_LEN];

/// What precedes a trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Form 1: the database file as of one commit.
    Database,
    /// Form 2: a [stream](super::stream) of records, of this many bytes before compression.
    Stream { uncompressed: u64 },
}

/// The content of the block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trailer {
    pub(super) form: Form,
    /// The number of bytes that precede it.
    pub(super) body: u64,
    /// The newest revision.
    pub(super) revision: Revision,
}

impl Trailer {
    pub(super) fn encode(&self) -> [u8; BLOCK] {
        let (form, uncompressed) = match self.form {
            Form::Database => (b"1\n", 0),
            Form::Stream { uncompressed } => (b"2\n", uncompressed),
        };
        let mut block = [0; BLOCK];
        let head = [MAGIC, form].concat();
        block[..head.len()].copy_from_slice(&head);
        let numbers = [self.body, self.revision, u64::from(VERSION), uncompressed];
        for (number, place) in numbers.iter().zip(block[NUMBERS..].as_chunks_mut().0) {
            *place = number.to_le_bytes();
        }
        let sum = crc32fast::hash(&block[..BLOCK - 4]);
        block[BLOCK - 4..].copy_from_slice(&sum.to_le_bytes());
        block
    }

    /// Reads the block of a file of `len` bytes. Fails with [`Error::Corrupt`] or [`Error::NewerSnapshot`].
    pub(super) fn decode(block: &[u8], len: u64) -> Result<Trailer, Error> {
        let cut = || Error::Corrupt("the file is truncated or is not a snapshot: its trailer is missing".into());
        let form = block.strip_prefix(MAGIC).ok_or_else(cut)?;
        let digits = form.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let form = std::str::from_utf8(&form[..digits]).ok().and_then(|form| form.parse::<u32>().ok());
        let form = form.filter(|form| *form > 0).ok_or_else(cut)?;
        let newer = |found, supported| Error::NewerSnapshot { found, supported };
        if form > NEWEST {
            return Err(newer(form, NEWEST));
        }
        let (summed, sum) = block.split_at(BLOCK - 4);
        if crc32fast::hash(summed).to_le_bytes() != sum {
            return Err(Error::Corrupt("its trailer is damaged".into()));
        }
        let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| block[NUMBERS + 8 * at + byte]));
        let [body, revision, format, uncompressed] = std::array::from_fn(number);
        if format > u64::from(VERSION) {
            return Err(newer(u32::try_from(format).unwrap_or(u32::MAX), VERSION));
        }
        if body.checked_add(SIZE) != Some(len) {
            return Err(Error::Corrupt(format!("wrong size: expected {body} bytes and a trailer, found {len}")));
        }
        let form = if form == 1 { Form::Database } else { Form::Stream { uncompressed } };
        Ok(Trailer { form, body, revision })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_truncated_from_newer() {
        for form in [Form::Database, Form::Stream { uncompressed: 99_000 }] {
            let trailer = Trailer { form, body: 8192, revision: 77 };
            let block = trailer.encode();
            assert_eq!(Trailer::decode(&block, 8192 + SIZE).expect("whole"), trailer);
            let refused = |block: &[u8], len: u64| Trailer::decode(block, len).expect_err("refused").to_string();
            assert!(refused(&block, 4096 + SIZE).contains("expected 8192 bytes"));
            assert!(refused(&[0; BLOCK], 8192 + SIZE).contains("truncated"));
            let mut damaged = block;
            damaged[NUMBERS] ^= 1;
            assert!(refused(&damaged, 8192 + SIZE).contains("damaged"));
            let mut newer = block;
            newer[MAGIC.len()] = b'7';
            assert_eq!(
                refused(&newer, 8192 + SIZE),
                "the snapshot is of a newer version: it has format 7, this version reads up to 2"
            );
            let mut newer = block;
            newer[NUMBERS + 16..NUMBERS + 24].copy_from_slice(&9_u64.to_le_bytes());
            let sum = crc32fast::hash(&newer[..BLOCK - 4]);
            newer[BLOCK - 4..].copy_from_slice(&sum.to_le_bytes());
            assert!(refused(&newer, 8192 + SIZE).contains("newer version: it has format 9"));
        }
    }
}
