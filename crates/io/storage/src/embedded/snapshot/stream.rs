//! The body of a snapshot of form 2: [`HEAD`], one Zstandard frame, and zeros up to the trailer.
//!
//! The frame holds the store's state table and then its rows. Numbers are little-endian, and a string of bytes follows
//! its length (32 bits).
//!
//! | Part | Fields |
//! |---|---|
//! | State | The number of entries (64 bits); for each a name, and a value (64 bits) |
//! | Each row, in order | Its revision (64 bits), its log record, and unless it is a delete, its value or [`DAMAGED`] |
//! | End | The revision 0 |
//!
//! A file's size limits what it may expand to, so a reader's memory and work are linear in its input. The writer adds
//! zeros to a file that would be too small for its content.

use std::io::{self, BufReader, Read, Write as _};

use super::{tables::Row, trailer::BLOCK};
use crate::{
    Error, Revision,
    embedded::{
        data_dir::{FIRST, check_version},
        disk::io_failed,
        format::{Record, STATE_APPLIED, STATE_FLOOR, STATE_FORMAT, STATE_GAP, STATE_JOURNAL, STATE_OLDEST},
    },
};

/// The first bytes. The `restore` of earlier releases reads the trailer only of a file that begins with `redb`, and
/// needs it to tell that the form is newer.
const HEAD: &[u8] = b"redb records, zstd\n";
/// Stands for the length of a value that the store could not read.
const DAMAGED: u32 = u32::MAX;
const LEVEL: i32 = 3;
/// The compression window is 2 MiB, and a reader allows no larger one.
const WINDOW_LOG: u32 = 21;
/// A file may expand to `SMALL` bytes plus `RATIO` times its size. A string longer than `SMALL` needs a file as large.
const SMALL: u64 = 16 << 20;
const RATIO: u64 = 128;
/// Clients read revisions as signed numbers, and a restored store needs room to go on.
const MAX_REVISION: Revision = (1 << 63) - (1 << 40);

/// The entries of a state table.
pub(super) type State = Vec<(String, u64)>;

/// Compresses rows into a buffer.
pub(super) struct Encoder {
    frame: zstd::Encoder<'static, Vec<u8>>,
    /// The bytes given to the frame so far, and the longest string among them.
    pub(super) uncompressed: u64,
    longest: u64,
    /// The bytes taken from the buffer.
    taken: u64,
    record: Vec<u8>,
}

impl Encoder {
    pub(super) fn new(state: &State) -> Result<Encoder, Error> {
        let mut frame = zstd::Encoder::new(HEAD.to_vec(), LEVEL).map_err(not_compressed)?;
        frame.include_checksum(true).and_then(|()| frame.window_log(WINDOW_LOG)).map_err(not_compressed)?;
        let mut encoder = Encoder { frame, uncompressed: 0, longest: 0, taken: 0, record: Vec::new() };
        encoder.write(&(state.len() as u64).to_le_bytes())?;
        for (name, value) in state {
            encoder.string(name.as_bytes())?;
            encoder.write(&value.to_le_bytes())?;
        }
        Ok(encoder)
    }

    pub(super) fn add(&mut self, row: &Row<'_>) -> Result<(), Error> {
        let mut record = std::mem::take(&mut self.record);
        row.record.encode(row.revision, &mut record);
        self.write(&row.revision.to_le_bytes())?;
        self.string(&record)?;
        self.record = record;
        match row.value {
            _ if row.record.delete => Ok(()),
            Some(value) => self.string(value),
            None => self.write(&DAMAGED.to_le_bytes()),
        }
    }

    /// Takes the output so far.
    pub(super) fn take(&mut self) -> Vec<u8> {
        self.taken += self.frame.get_ref().len() as u64;
        std::mem::take(self.frame.get_mut())
    }

    /// Ends the frame. Returns the remaining output, and the size that the body must have with its zeros.
    pub(super) fn finish(&mut self) -> Result<(Vec<u8>, u64), Error> {
        self.write(&0_u64.to_le_bytes())?;
        self.frame.do_finish().map_err(not_compressed)?;
        let rest = self.take();
        let for_all = self.uncompressed.saturating_sub(SMALL).div_ceil(RATIO);
        let for_longest = if self.longest > SMALL { self.longest } else { 0 };
        Ok((rest, self.taken.max(for_all).max(for_longest).next_multiple_of(BLOCK as u64)))
    }

    fn string(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let len = u32::try_from(bytes.len()).ok().filter(|len| *len != DAMAGED);
        let len = len.ok_or(Error::TooLarge { size: bytes.len(), limit: DAMAGED as usize - 1 })?;
        self.longest = self.longest.max(len.into());
        self.write(&len.to_le_bytes())?;
        self.write(bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.uncompressed += bytes.len() as u64;
        self.frame.write_all(bytes).map_err(not_compressed)
    }
}

fn not_compressed(error: io::Error) -> Error {
    Error::Unavailable(format!("cannot compress the snapshot: {error}"))
}

/// Reads rows one at a time. Whatever the encoder would not have written fails with [`Error::Corrupt`].
pub(super) struct Decoder<R: Read> {
    frame: BufReader<zstd::Decoder<'static, BufReader<R>>>,
    /// The bytes that the frame still has, according to the trailer.
    left: u64,
    /// The longest string allowed.
    longest: u64,
    /// The revisions of the previous row and of the snapshot.
    previous: Revision,
    newest: Revision,
}

impl<R: Read> Decoder<R> {
    /// Begins to read a body of `size` bytes, given the trailer's numbers.
    pub(super) fn new(mut body: R, size: u64, uncompressed: u64, newest: Revision) -> Result<(Self, State), Error> {
        if uncompressed > size.saturating_mul(RATIO).saturating_add(SMALL) {
            return Err(invalid("it expands to more than its size allows"));
        }
        let mut head = [0; HEAD.len()];
        body.read_exact(&mut head).map_err(not_read)?;
        if head != HEAD {
            return Err(invalid("its beginning is wrong"));
        }
        let mut frame = zstd::Decoder::new(body).map_err(not_read)?.single_frame();
        frame.window_log_max(WINDOW_LOG).map_err(not_read)?;
        let (frame, longest) = (BufReader::new(frame), size.max(SMALL));
        let mut decoder = Decoder { frame, left: uncompressed, longest, previous: 0, newest };
        let (mut state, mut name) = (State::new(), Vec::new());
        for _ in 0..decoder.number()? {
            let text = decoder.string(&mut name)?.and_then(|name| std::str::from_utf8(name).ok());
            let text = text.filter(|text| state.last().is_none_or(|(last, _)| last.as_str() < *text));
            state.push((text.ok_or_else(|| invalid("its state is wrong"))?.to_owned(), decoder.number()?));
        }
        decoder.check_state(&state)?;
        Ok((decoder, state))
    }

    /// Refuses a state from which no store could start, and limits the rows to those that it has applied.
    fn check_state(&mut self, state: &State) -> Result<(), Error> {
        let get = |wanted: &str| state.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value);
        check_version(get(STATE_FORMAT).ok_or_else(|| invalid("its state does not name a format"))?)?;
        let revisions = [STATE_APPLIED, STATE_FLOOR, STATE_OLDEST].into_iter().filter_map(get);
        if revisions.fold(self.newest, Revision::max) > MAX_REVISION {
            return Err(invalid("its revision is too high"));
        }
        let mut gaps = state.iter().filter_map(|(name, _)| name.strip_prefix(STATE_GAP));
        if gaps.any(|start| start.parse::<Revision>().is_err()) {
            return Err(invalid("a gap in its revisions is malformed"));
        }
        if get(STATE_JOURNAL).is_some() {
            self.newest = self.newest.min(get(STATE_APPLIED).unwrap_or(FIRST));
        }
        Ok(())
    }

    /// Passes each row to `visit` while that returns `true`.
    pub(super) fn each(mut self, mut visit: impl FnMut(Row<'_>) -> Result<bool, Error>) -> Result<(), Error> {
        let (mut record, mut value) = (Vec::new(), Vec::new());
        while let revision @ 1.. = self.number()? {
            if revision <= self.previous || revision > self.newest {
                return Err(invalid("its revisions are out of order"));
            }
            self.previous = revision;
            let record = Record::decode(revision, self.string(&mut record)?.unwrap_or_default())?;
            let value = if record.delete { None } else { self.string(&mut value)? };
            if !visit(Row { revision, record, value })? {
                return Ok(());
            }
        }
        // Reading to the end verifies the frame's checksum.
        match (self.left, self.frame.read(&mut [0]).map_err(not_read)?) {
            (0, 0) => Ok(()),
            _ => Err(invalid("its length is wrong")),
        }
    }

    fn number(&mut self) -> Result<u64, Error> {
        let mut bytes = [0; 8];
        self.fill(&mut bytes).map(|()| u64::from_le_bytes(bytes))
    }

    fn string<'a>(&mut self, buffer: &'a mut Vec<u8>) -> Result<Option<&'a [u8]>, Error> {
        let mut len = [0; 4];
        self.fill(&mut len)?;
        let len = match u32::from_le_bytes(len) {
            DAMAGED => return Ok(None),
            len if u64::from(len) > self.longest => return Err(invalid("a value is longer than its size allows")),
            len => len as usize,
        };
        if buffer.len() < len {
            *buffer = vec![0; len];
        }
        self.fill(&mut buffer[..len])?;
        Ok(Some(&buffer[..len]))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.left = self.left.checked_sub(bytes.len() as u64).ok_or_else(|| invalid("its length is wrong"))?;
        self.frame.read_exact(bytes).map_err(not_read)
    }
}

fn invalid(why: &str) -> Error {
    Error::Corrupt(format!("the snapshot is invalid: {why}"))
}

fn not_read(error: io::Error) -> Error {
    match error.raw_os_error() {
        Some(_) => io_failed(&error, "cannot read the snapshot"),
        None => invalid(&error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a body with these values at revisions from 2, and its size before compression.
    fn encode(values: &[Option<&[u8]>]) -> (Vec<u8>, u64) {
        encode_with(&[("format", 3)], values)
    }

    fn encode_with(state: &[(&str, u64)], values: &[Option<&[u8]>]) -> (Vec<u8>, u64) {
        let state: State = state.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect();
        let mut encoder = Encoder::new(&state).unwrap();
        for (revision, value) in (2..).zip(values.iter().copied()) {
            let (key, create_revision) = ("/key", 2);
            let record =
                Record { key, delete: false, create_revision, previous: 0, value_len: 0, written: 0, lifetime: None };
            encoder.add(&Row { revision, record, value }).unwrap();
        }
        let (mut body, size) = encoder.finish().unwrap();
        body.resize(size as usize, 0);
        (body, encoder.uncompressed)
    }

    fn decode(body: &[u8], uncompressed: u64) -> Result<Vec<Option<Vec<u8>>>, Error> {
        let (decoder, _) = Decoder::new(body, body.len() as u64, uncompressed, 100)?;
        let mut values = Vec::new();
        decoder.each(|row| {
            values.push(row.value.map(<[u8]>::to_vec));
            Ok(true)
        })?;
        Ok(values)
    }

    #[test]
    fn no_damage_is_misread() {
        let values = [Some(&b"first"[..]), None, Some(b""), Some(&[7; 3000])];
        let (mut body, uncompressed) = encode(&values);
        let expect = values.map(|value| value.map(<[u8]>::to_vec));
        assert_eq!(decode(&body, uncompressed).unwrap(), expect);
        let is_refused = |body: &[u8], uncompressed| matches!(decode(body, uncompressed), Err(Error::Corrupt(_)));
        assert!(is_refused(&body, uncompressed - 1) && is_refused(&body, uncompressed + 1));
        for at in 0..body.iter().rposition(|byte| *byte != 0).unwrap() {
            assert!(is_refused(&body[..at], uncompressed), "{at}");
            body[at] ^= 1 << (at % 8);
            assert!(is_refused(&body, uncompressed) || decode(&body, uncompressed).unwrap() == expect, "{at}");
            body[at] ^= 1 << (at % 8);
        }
    }

    #[test]
    fn expansion_is_bounded_by_size() {
        let zeros = vec![0; SMALL as usize + 1];
        let (many, one) = (vec![Some(&zeros[..1 << 20]); 20], vec![Some(&zeros[..])]);
        for (values, why) in [(many, "expands to more"), (one, "a value is longer")] {
            let (body, uncompressed) = encode(&values);
            assert_eq!(decode(&body, uncompressed).unwrap().len(), values.len(), "what was written is read");
            let refused = decode(&body[..body.len() - 2 * BLOCK], uncompressed).map(drop).unwrap_err().to_string();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn unusable_state_is_refused() {
        let read = |state: &[(&str, u64)]| {
            let (body, uncompressed) = encode_with(state, &[None]);
            decode(&body, uncompressed)
        };
        read(&[("applied", 2), ("format", 3), ("gap 3", 9), ("journal", u64::MAX)]).unwrap();
        assert!(matches!(read(&[("format", 99)]), Err(Error::NewerFormat { found: 99, .. })));
        for state in [
            &[("oldest", 1)][..],
            &[("applied", 1), ("format", 3), ("journal", 7)],
            &[("applied", 1 << 63), ("format", 3)],
            &[("floor", u64::MAX), ("format", 3)],
            &[("format", 3), ("oldest", u64::MAX)],
            &[("format", 3), ("gap x", 9)],
        ] {
            assert!(matches!(read(state), Err(Error::Corrupt(_))), "{state:?}");
        }
        let (body, uncompressed) = encode(&[]);
        assert!(Decoder::new(&body[..], body.len() as u64, uncompressed, Revision::MAX).is_err());
    }

    #[test]
    fn large_window_is_refused() {
        let mut frame = zstd::Encoder::new(HEAD.to_vec(), 1).unwrap();
        frame.window_log(WINDOW_LOG + 1).unwrap();
        frame.write_all(&[0; 16]).unwrap();
        let refused = decode(&frame.finish().unwrap(), 16).unwrap_err().to_string();
        assert!(refused.contains("too much memory"), "{refused}");
    }
}
