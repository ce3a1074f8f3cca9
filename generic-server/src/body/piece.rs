//! Reusable pieces of documents. A piece is built once and shared by many responses, plain or compressed. A compressed
//! response concatenates compressed pieces, so only changed pieces are recompressed.

use std::{
    fmt,
    io::Write as _,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flate2::Crc;
use sirocco::{
    Format,
    deflate::{Level, Writer},
    inflate::Decoder,
};

/// The size at which content is split into pieces, which are decompressed one at a time.
pub(super) const LIMIT: usize = 64 * 1024;
/// The level of the pieces that are kept compressed, where memory counts for more than time.
const KEPT: Level = Level::new(8);
/// Setting up a compressor costs more than sending so few bytes.
const TINY: u16 = 512;
/// The empty final block that ends a deflate stream.
const LAST_BLOCK: [u8; 2] = [3, 0];
/// The header of a gzip member: deflate, no name, no time, an unknown system.
pub(super) const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// A part of a body, which is cached plain, compressed or both, or else built for each response.
#[derive(Debug)]
pub struct Piece {
    length: usize,
    text: Option<Bytes>,
    packed: OnceLock<Packed>,
    builder: Option<Builder>,
}

/// Returns the same text at each call.
struct Builder(Box<dyn Fn() -> Vec<u8> + Send + Sync>);

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Builder")
    }
}

/// Deflate blocks that reference no earlier data and end on a byte boundary.
#[derive(Debug)]
pub(super) struct Packed {
    pub(super) blocks: Bytes,
    crc: Crc,
}

impl Piece {
    /// Creates an uncompressed piece, which is compressed on first demand.
    pub fn plain(text: impl Into<Bytes>) -> Arc<Piece> {
        let text = text.into();
        Arc::new(Piece { length: text.len(), text: Some(text), packed: OnceLock::new(), builder: None })
    }

    /// Creates a piece that is stored compressed.
    fn packed(text: &[u8]) -> Arc<Piece> {
        let packed = Packed::of(text, KEPT);
        Arc::new(Piece { length: text.len(), text: None, packed: packed.into(), builder: None })
    }

    /// Creates a piece that keeps only its length. `build` must always return the same text.
    pub(crate) fn on_demand(length: usize, build: impl Fn() -> Vec<u8> + Send + Sync + 'static) -> Arc<Piece> {
        Arc::new(Piece { length, text: None, packed: OnceLock::new(), builder: Some(Builder(Box::new(build))) })
    }

    /// Returns whether [`Piece::text`] has to build the text, which is slow.
    pub(crate) fn is_on_demand(&self) -> bool {
        self.builder.is_some()
    }

    /// Returns the bytes of content that it keeps in memory.
    pub(crate) fn kept_len(&self) -> usize {
        self.text.as_ref().map_or(0, Bytes::len) + self.packed.get().map_or(0, |packed| packed.blocks.len())
    }

    /// Returns the uncompressed length in bytes.
    #[allow(clippy::len_without_is_empty, reason = "nobody asks for an empty one")]
    pub fn len(&self) -> usize {
        self.length
    }

    /// Returns the uncompressed content.
    pub fn text(&self) -> Bytes {
        match (&self.text, self.packed.get()) {
            (Some(text), _) => text.clone(),
            (None, Some(packed)) => packed.text(self.length),
            (None, None) => self.builder.as_ref().map(|builder| (builder.0)().into()).unwrap_or_default(),
        }
    }

    fn as_packed(&self) -> &Packed {
        self.packed.get_or_init(|| Packed::of(&self.text(), Level::FASTEST))
    }
}

impl Packed {
    pub(super) fn of(text: &[u8], level: Level) -> Packed {
        let blocks = stored_block(text, TINY).unwrap_or_else(|| Packed::deflate(text, level));
        let mut crc = Crc::new();
        crc.update(text);
        Packed { blocks: blocks.into(), crc }
    }

    fn deflate(text: &[u8], level: Level) -> Vec<u8> {
        let mut writer = Writer::new(Format::Deflate, level, Vec::new());
        writer.write_all(text).and_then(|()| writer.flush()).expect("a Vec takes all writes");
        let mut blocks = std::mem::take(writer.get_mut());
        blocks.shrink_to_fit();
        blocks
    }

    fn text(&self, length: usize) -> Bytes {
        let mut out = vec![0; length];
        let inflated =
            Decoder::new(Format::Deflate).decompress(&self.blocks, &mut out, false).map(|it| it.output.len());
        assert!(matches!(inflated, Ok(len) if len == length), "{inflated:?} of {length} bytes");
        out.into()
    }
}

/// Returns a text as a deflate block without compression, if it is shorter than `limit`.
pub(super) fn stored_block(text: &[u8], limit: u16) -> Option<Vec<u8>> {
    let length = u16::try_from(text.len()).ok().filter(|length| *length < limit)?;
    Some([&[0][..], &length.to_le_bytes(), &(!length).to_le_bytes(), text].concat())
}

/// Writes text as pieces that are cached in compressed form.
#[derive(Debug, Default)]
pub struct PieceWriter {
    pending: Vec<u8>,
    pieces: Vec<Arc<Piece>>,
}

impl PieceWriter {
    /// Appends what `write` writes.
    pub fn put(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.pending);
        if self.pending.len() >= LIMIT {
            self.flush();
        }
    }

    fn flush(&mut self) {
        for text in self.pending.chunks(LIMIT) {
            self.pieces.push(Piece::packed(text));
        }
        self.pending.clear();
    }

    /// Returns everything written as pieces.
    pub fn finish(mut self) -> Vec<Arc<Piece>> {
        self.flush();
        self.pieces
    }
}

/// Returns the end of a gzip member whose content has this checksum.
pub(super) fn trailer(crc: &Crc) -> Bytes {
    [&LAST_BLOCK[..], &crc.sum().to_le_bytes(), &crc.amount().to_le_bytes()].concat().into()
}

/// Returns these pieces as a gzip member chained from their cached blocks, and its length.
pub(super) fn gzip(pieces: Vec<Arc<Piece>>) -> (impl Iterator<Item = Bytes> + Send, u64) {
    let mut crc = Crc::new();
    let mut length = HEADER.len() + LAST_BLOCK.len() + 8;
    for piece in &pieces {
        let packed = piece.as_packed();
        crc.combine(&packed.crc);
        length += packed.blocks.len();
    }
    let blocks = pieces.into_iter().map(|piece| piece.as_packed().blocks.clone());
    let chain = std::iter::once(Bytes::from_static(&HEADER)).chain(blocks).chain(std::iter::once(trailer(&crc)));
    (chain, length as u64)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use http_body::Body as _;
    use http_body_util::BodyExt;

    use super::*;
    use crate::Body;

    fn noise(length: usize) -> Vec<u8> {
        (0..length as u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect()
    }

    #[tokio::test]
    async fn a_chain_of_pieces_is_sent_as_it_is_or_as_one_gzip_member() {
        let texts =
            [vec![b'a'; 5], noise(1), noise(LIMIT + 1), vec![b'b'; 3 * LIMIT], noise(3 * LIMIT), b"end".to_vec()];
        let mut writer = PieceWriter::default();
        texts.iter().for_each(|text| writer.put(|out| out.extend_from_slice(text)));
        let mut pieces = writer.finish();
        assert!(pieces.len() > 6 && pieces.iter().all(|piece| piece.len() <= LIMIT));
        pieces.insert(0, Piece::plain(b"begin".as_slice()));
        pieces.push(Piece::plain(Bytes::new()));
        let text = [b"begin".to_vec(), texts.concat()].concat();

        let body = Body::pieces(pieces.clone());
        assert_eq!(body.size_hint().exact(), Some(text.len() as u64));
        assert!(body.collect().await.expect("no error").to_bytes() == text);

        let body = Body::pieces(pieces).gzip();
        let length = body.size_hint().exact();
        let packed = body.collect().await.expect("no error").to_bytes();
        assert_eq!(length, Some(packed.len() as u64));
        let mut unpacked = Vec::new();
        flate2::read::GzDecoder::new(&packed[..]).read_to_end(&mut unpacked).expect("one member");
        assert!(unpacked == text);
    }

    #[tokio::test]
    async fn no_pieces_are_an_empty_body() {
        assert_eq!(Body::pieces(Vec::new()).collect().await.expect("no error").to_bytes(), Bytes::new());
    }
}
