//! The content of a segment, before it is encrypted: one Zstandard frame. README.md has its layout.

use std::io::{self, BufRead, BufReader, Read, Write};

use storage::embedded::LogEntry;

use crate::names::Name;

/// Every write pays for this, and higher levels gain little on objects that repeat within the window.
const LEVEL: i32 = 1;
const WINDOW_LOG: u32 = 21;
/// Stands for the length of the value in a delete.
const DELETED: u32 = u32::MAX;
/// The longest key or value that is read, in bytes. The store's own limits are far lower.
const MAX_STRING: u32 = 64 << 20;

/// Compresses into memory.
pub(crate) type Encoder = zstd::Encoder<'static, Vec<u8>>;

/// Returns the line that a segment or an `after` object begins with.
pub(crate) fn first_line(previous: &Name) -> String {
    format!("kube-apiserver segment after {previous}\n")
}

/// Begins the segment that follows an object. That name has a hash, which makes the chain one of hashes.
pub(crate) fn begin(previous: &Name) -> io::Result<Encoder> {
    let mut frame = zstd::Encoder::new(Vec::new(), LEVEL)?;
    frame.window_log(WINDOW_LOG)?;
    frame.include_checksum(true)?;
    frame.write_all(first_line(previous).as_bytes())?;
    Ok(frame)
}

/// Appends an entry.
pub(crate) fn encode(entry: &LogEntry<'_>, out: &mut Vec<u8>) {
    for number in [entry.revision, entry.time, entry.create_revision, entry.ttl] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    for string in [Some(entry.key.as_bytes()), entry.value] {
        out.extend_from_slice(&string.map_or(DELETED, |bytes| bytes.len() as u32).to_le_bytes());
        out.extend_from_slice(string.unwrap_or_default());
    }
}

/// Reads the entries of a segment one at a time.
pub(crate) struct Decoder<'a> {
    frame: BufReader<zstd::Decoder<'static, &'a [u8]>>,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl<'a> Decoder<'a> {
    /// Fails unless the segment follows `previous`.
    pub(crate) fn new(content: &'a [u8], previous: &Name) -> io::Result<Self> {
        let mut frame = zstd::Decoder::with_buffer(content)?;
        frame.window_log_max(WINDOW_LOG)?;
        let (mut frame, expected, mut line) = (BufReader::new(frame), first_line(previous), Vec::new());
        frame.by_ref().take(expected.len() as u64).read_to_end(&mut line)?;
        if line != expected.as_bytes() {
            return Err(io::Error::other("it does not follow the previous object"));
        }
        Ok(Decoder { frame, key: Vec::new(), value: Vec::new() })
    }

    pub(crate) fn next_entry(&mut self) -> io::Result<Option<LogEntry<'_>>> {
        if self.frame.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut numbers = [[0; 8]; 4];
        self.frame.read_exact(numbers.as_flattened_mut())?;
        let [revision, time, create_revision, ttl] = numbers.map(u64::from_le_bytes);
        let key = string(&mut self.frame, &mut self.key)?.and_then(|key| std::str::from_utf8(key).ok());
        let key = key.ok_or_else(|| io::Error::other("a key is invalid"))?;
        Ok(Some(LogEntry {
            revision,
            time,
            create_revision,
            ttl,
            key,
            value: string(&mut self.frame, &mut self.value)?,
        }))
    }
}

fn string<'a>(frame: &mut dyn Read, buffer: &'a mut Vec<u8>) -> io::Result<Option<&'a [u8]>> {
    let mut length = [0; 4];
    frame.read_exact(&mut length)?;
    match u32::from_le_bytes(length) {
        DELETED => return Ok(None),
        length @ ..=MAX_STRING => buffer.resize(length as usize, 0),
        _ => return Err(io::Error::other("a value is too long")),
    }
    frame.read_exact(buffer)?;
    Ok(Some(buffer))
}
