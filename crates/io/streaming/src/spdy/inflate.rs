//! Decompresses the peer's headers. All blocks on a connection share one zlib stream, primed with the dictionary.

use flate2::{Decompress, FlushDecompress, Status};

use super::{
    SpdyError,
    headers::{DICTIONARY, DICTIONARY_ID, MAX_BLOCK, write_stored},
};

/// Inflates blocks.
pub(super) struct Inflater {
    deflate: Decompress,
    /// The part of the two- or six-byte zlib header received so far, or `None` once it is complete.
    prelude: Option<Vec<u8>>,
}

impl Inflater {
    pub(super) fn new() -> Self {
        Self { deflate: Decompress::new(false), prelude: Some(Vec::new()) }
    }

    /// Inflates the input and appends it to `block`, enforcing the block size limit.
    pub(super) fn inflate(&mut self, mut input: &[u8], block: &mut Vec<u8>) -> Result<(), SpdyError> {
        while self.prelude.is_some() {
            let Some((first, rest)) = input.split_first() else { return Ok(()) };
            input = rest;
            self.begin(*first)?;
        }
        let mut output = [0; 4096];
        loop {
            let before = (self.deflate.total_in(), self.deflate.total_out());
            // A finished zlib stream cannot carry another block. Go's reader also fails there.
            let Ok(Status::Ok | Status::BufError) = self.deflate.decompress(input, &mut output, FlushDecompress::None)
            else {
                return Err(SpdyError::Protocol("flate: corrupt input"));
            };
            let read = (self.deflate.total_in() - before.0) as usize;
            let written = (self.deflate.total_out() - before.1) as usize;
            if read == 0 && written == 0 {
                return Ok(());
            }
            if block.len() + written > MAX_BLOCK {
                return Err(SpdyError::Protocol("invalid control frame"));
            }
            input = &input[read..];
            block.extend_from_slice(&output[..written]);
        }
    }

    /// Consumes one byte of the zlib header, which flate2's default backend rejects if it names a dictionary.
    fn begin(&mut self, byte: u8) -> Result<(), SpdyError> {
        let Some(prelude) = &mut self.prelude else { return Ok(()) };
        prelude.push(byte);
        let [format, flags, id @ ..] = prelude.as_slice() else { return Ok(()) };
        if format & 0x0f != 8 || format >> 4 > 7 || u16::from_be_bytes([*format, *flags]) % 31 != 0 {
            return Err(SpdyError::Protocol("zlib: invalid header"));
        }
        if flags & 0x20 == 0 {
            self.prelude = None;
            return Ok(());
        }
        let Ok(id) = <[u8; 4]>::try_from(id) else { return Ok(()) };
        if u32::from_be_bytes(id) != DICTIONARY_ID {
            return Err(SpdyError::Protocol("zlib: invalid dictionary"));
        }
        self.prelude = None;
        // A preset dictionary is the same as earlier output that is discarded.
        let mut dictionary = Vec::new();
        write_stored(&DICTIONARY, &mut dictionary);
        self.inflate(&dictionary, &mut Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spdy::headers::{BlockWriter, Headers};

    /// Two zlib-compressed blocks for the `error` and `data` streams of port 80, request 0. The second refers to the
    /// first and to the dictionary.
    const COMPRESSED: [&str; 2] = [
        "78f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024cc64610024398b209198094adc8c0600000000ffff",
        "c2aa15540a2512d209000000ffff",
    ];

    fn bytes(hex: &str) -> Vec<u8> {
        let pair = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
        (0..hex.len()).step_by(2).map(pair).collect()
    }

    #[test]
    fn compressed_blocks_are_read() {
        let mut inflater = Inflater::new();
        for (compressed, kind) in COMPRESSED.iter().zip(["error", "data"]) {
            let mut block = Vec::new();
            for byte in bytes(compressed) {
                inflater.inflate(&[byte], &mut block).expect("a block");
            }
            let headers = Headers::decode(&block, true).expect("headers");
            let found = ["streamtype", "port", "requestid"].map(|name| headers.get(name).unwrap_or_default());
            assert_eq!(found, [kind, "80", "0"]);
        }
    }

    #[test]
    fn what_is_written_is_read() {
        let (mut writer, mut inflater) = (BlockWriter::default(), Inflater::new());
        let long = "x".repeat(100_000);
        for value in ["", "a", &long, "b"] {
            let headers = Headers::of([("name", value)]);
            let mut block = Vec::new();
            inflater.inflate(&writer.write(&headers), &mut block).expect("a block");
            assert_eq!(Headers::decode(&block, true), Ok(headers));
        }
    }

    #[test]
    fn what_is_no_zlib_and_what_grows_without_end_is_refused() {
        let check = |input: &[u8], expect: &'static str| {
            let found = Inflater::new().inflate(input, &mut Vec::new());
            assert_eq!(found, Err(SpdyError::Protocol(expect)), "{input:?}");
        };
        check(&[0x79, 0x20], "zlib: invalid header");
        check(&[0x78, 0x20, 1, 2, 3, 4], "zlib: invalid dictionary");
        check(&[0x78, 0x9c, 0x07], "flate: corrupt input");
        let mut bomb = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::best());
        std::io::Write::write_all(&mut bomb, &vec![0; 4 << 20]).expect("compressed");
        let bomb = bomb.finish().expect("compressed");
        assert!(bomb.len() < 5000);
        check(&bomb, "invalid control frame");
    }
}
