//! Reads the values that upstream has stored compressed (KEP-6264). This server writes none.
//!
//! Such a value is a zero byte, `k8s`, the number of an algorithm, a little-endian CRC-32C of all other bytes, and a
//! body. No encoding of an object begins with a zero byte. Encryption wraps the whole value.
//!
//! Stores pass these values on as they are, and a reader unpacks one at a time, since each can grow a thousandfold.

use std::borrow::Cow;

use flate2::{Decompress, FlushDecompress, Status};

/// How a compressed value begins.
pub(crate) const MAGIC: &[u8; 4] = b"\0k8s";
/// The algorithm whose body is the plain value.
const VERBATIM: u8 = 0;
/// The algorithm whose body is the plain value's length as a varint, and then raw DEFLATE.
const DEFLATE: u8 = 1;
/// The most bytes that a value may inflate to.
const MAX_INFLATED_BYTES: usize = (1536 - 64) << 10;

/// Why a compressed value cannot be read. Clients see the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// The stored bytes are damaged.
    #[error("storage compression frame failed its checksum")]
    Checksum,
    /// The bytes are as they were written, but break the format.
    #[error("malformed storage compression frame")]
    Malformed,
    /// The bytes are as they were written, probably by a later release.
    #[error("unsupported storage compression algorithm")]
    UnknownAlgorithm,
}

/// Returns whether a decrypted value has to be [unpacked](unpack) before it is decoded.
pub fn is_compressed(stored: &[u8]) -> bool {
    stored.first() == Some(&0)
}

/// Returns the plain bytes of a decrypted value. One that is not compressed is returned as it is.
///
/// # Errors
/// The value is compressed, and is damaged, malformed or of an unknown algorithm.
pub fn unpack(stored: &[u8]) -> Result<Cow<'_, [u8]>, UnpackError> {
    if !is_compressed(stored) {
        return Ok(Cow::Borrowed(stored));
    }

    let frame = CompressedValue::split(stored).ok_or(UnpackError::Checksum)?;
    if crc32c([&frame.magic[..], &[frame.algorithm][..], frame.body]) != frame.checksum {
        return Err(UnpackError::Checksum);
    }
    if frame.magic != MAGIC {
        return Err(UnpackError::Malformed);
    }

    match frame.algorithm {
        VERBATIM => Ok(Cow::Borrowed(frame.body)),
        DEFLATE => inflate(frame.body).map(Cow::Owned).ok_or(UnpackError::Malformed),
        _ => Err(UnpackError::UnknownAlgorithm),
    }
}

/// Returns the bytes that a decrypted value takes while it is read, without unpacking it. That is never less than its
/// stored size.
pub fn unpacked_size(stored: &[u8]) -> usize {
    let deflated = CompressedValue::split(stored).filter(|frame| frame.magic == MAGIC && frame.algorithm == DEFLATE);
    let declared = deflated.and_then(|frame| split_length(frame.body));
    declared.map_or(0, |(length, _)| length).max(stored.len())
}

/// The parts of a compressed value, none of which has been checked.
struct CompressedValue<'a> {
    magic: &'a [u8; 4],
    algorithm: u8,
    checksum: u32,
    body: &'a [u8],
}

impl<'a> CompressedValue<'a> {
    fn split(stored: &'a [u8]) -> Option<Self> {
        let (magic, rest) = stored.split_first_chunk::<4>()?;
        let (&algorithm, rest) = rest.split_first()?;
        let (checksum, body) = rest.split_first_chunk::<4>()?;
        Some(CompressedValue { magic, algorithm, checksum: u32::from_le_bytes(*checksum), body })
    }
}

/// Returns the declared length and the DEFLATE stream. The length must be within bounds, and in its shortest form.
fn split_length(body: &[u8]) -> Option<(usize, &[u8])> {
    let mut stream = body;
    let length = prost::encoding::decode_varint(&mut stream).ok()?;
    let is_shortest = body.len() - stream.len() == prost::encoding::encoded_len_varint(length);
    let length = usize::try_from(length).ok()?;
    (is_shortest && (1..=MAX_INFLATED_BYTES).contains(&length)).then_some((length, stream))
}

/// Inflates a body, whose stream must give exactly the declared length and end with the body.
fn inflate(body: &[u8]) -> Option<Vec<u8>> {
    let (length, stream) = split_length(body)?;

    // The output never grows. Its spare byte reveals a stream that is longer than declared.
    let mut plain = vec![0; length + 1];
    let mut inflater = Decompress::new(false);
    let status = inflater.decompress(stream, &mut plain, FlushDecompress::Finish).ok()?;
    plain.truncate(length);

    let is_exact = inflater.total_out() == length as u64 && inflater.total_in() == stream.len() as u64;
    (status == Status::StreamEnd && is_exact).then_some(plain)
}

/// Computes the CRC-32C of these parts in a row. crc32fast has only the polynomial of IEEE, and not Castagnoli's.
fn crc32c(parts: [&[u8]; 3]) -> u32 {
    let step = |crc: u32, byte: &u8| CRC_TABLE[usize::from(crc as u8 ^ *byte)] ^ (crc >> 8);
    !parts.into_iter().flatten().fold(u32::MAX, step)
}

/// The remainder of each byte by Castagnoli's polynomial, with its bits reversed.
static CRC_TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < table.len() {
        let mut crc = byte as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = (crc >> 1) ^ (0x82F6_3B78 * (crc & 1));
            bit += 1;
        }
        table[byte] = crc;
        byte += 1;
    }
    table
};

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::DeflateEncoder};

    use super::*;

    fn framed(magic: &[u8; 4], algorithm: u8, body: &[u8]) -> Vec<u8> {
        let checksum = crc32c([&magic[..], &[algorithm][..], body]);
        [&magic[..], &[algorithm][..], &checksum.to_le_bytes()[..], body].concat()
    }

    fn deflated(declared_length: usize, plain: &[u8]) -> Vec<u8> {
        let mut body = Vec::new();
        prost::encoding::encode_varint(declared_length as u64, &mut body);
        let mut encoder = DeflateEncoder::new(body, Compression::fast());
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    }

    /// Compresses a value as upstream does.
    pub(crate) fn pack(plain: &[u8]) -> Vec<u8> {
        framed(MAGIC, DEFLATE, &deflated(plain.len(), plain))
    }

    #[test]
    fn checksum_is_crc32c() {
        // The check value in the catalogue of CRC algorithms.
        assert_eq!(crc32c([&b"1234"[..], &b"5"[..], &b"6789"[..]]), 0xE306_9283);
    }

    #[test]
    fn intact_values_unpack() {
        for length in [1, 127, 128, 40_000, MAX_INFLATED_BYTES] {
            let plain = vec![b'a'; length];
            for stored in [plain.clone(), framed(MAGIC, VERBATIM, &plain), pack(&plain)] {
                assert!(unpack(&stored).unwrap()[..] == plain[..], "{length}");
                assert_eq!(unpacked_size(&stored), length.max(stored.len()));
            }
        }
    }

    #[test]
    fn any_damage_fails_the_checksum() {
        let stored = pack(b"a line that repeats, a line that repeats");
        for at in 1..stored.len() {
            let mut flipped = stored.clone();
            flipped[at] ^= 1;
            assert_eq!(unpack(&flipped), Err(UnpackError::Checksum), "byte {at}");
            assert_eq!(unpack(&stored[..at]), Err(UnpackError::Checksum), "length {at}");
        }
    }

    #[test]
    fn intact_frames_are_not_called_damaged() {
        assert_eq!(unpack(&framed(MAGIC, 2, b"body")), Err(UnpackError::UnknownAlgorithm));
        assert_eq!(unpack(&framed(b"\0k9s", VERBATIM, b"body")), Err(UnpackError::Malformed));

        let whole = deflated(4, b"text");
        let too_large = vec![0; MAX_INFLATED_BYTES + 1];
        let bodies = [
            ("no length", Vec::new()),
            ("empty value", deflated(0, b"")),
            ("padded length", [&[0x84, 0][..], &whole[1..]].concat()),
            ("shorter than declared", deflated(5, b"text")),
            ("longer than declared", deflated(3, b"text")),
            ("far longer than declared", deflated(3, &too_large)),
            ("above the limit", deflated(too_large.len(), &too_large)),
            ("cut off", whole[..whole.len() - 1].to_vec()),
            ("bytes after the stream", [&whole[..], &[0][..]].concat()),
        ];
        for (case, body) in bodies {
            assert_eq!(unpack(&framed(MAGIC, DEFLATE, &body)), Err(UnpackError::Malformed), "{case}");
        }
    }
}
