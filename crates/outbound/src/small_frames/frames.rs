//! Splits bytes into HTTP/2 frames (RFC 9113, section 4.1).

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const GOAWAY: u8 = 7;
pub(super) const CONTINUATION: u8 = 9;
pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;

const HEADER_LEN: usize = 9;
const PREFACE_LEN: usize = 24;

#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

impl Header {
    fn decode([a, b, c, kind, flags, stream @ ..]: [u8; HEADER_LEN]) -> Self {
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        Header { length: u32::from_be_bytes([0, a, b, c]) as usize, kind, flags, stream }
    }

    pub(super) fn encode(self) -> [u8; HEADER_LEN] {
        let [_, a, b, c] = (self.length as u32).to_be_bytes();
        let [d, e, f, g] = self.stream.to_be_bytes();
        [a, b, c, self.kind, self.flags, d, e, f, g]
    }
}

pub(super) enum Piece<'a> {
    Header(Header),
    /// A part of the last header's payload.
    Payload(&'a [u8]),
}

/// A position in one direction of a connection.
#[derive(Default)]
pub(super) struct Splitter {
    header: [u8; HEADER_LEN],
    filled: usize,
    /// The payload that is yet to come.
    pub(super) left: usize,
}

impl Splitter {
    /// Returns a splitter that takes the client's preface for a payload.
    pub(super) fn of_client() -> Self {
        Splitter { left: PREFACE_LEN, ..Splitter::default() }
    }

    /// Takes the next piece from `bytes`. Returns `None` once they are used up.
    pub(super) fn take<'a>(&mut self, bytes: &mut &'a [u8]) -> Option<Piece<'a>> {
        if bytes.is_empty() {
            return None;
        }
        let wanted = if self.left > 0 { self.left } else { HEADER_LEN - self.filled };
        let part = bytes.split_off(..wanted.min(bytes.len()))?;
        if self.left > 0 {
            self.left -= part.len();
            return Some(Piece::Payload(part));
        }
        self.header[self.filled..][..part.len()].copy_from_slice(part);
        self.filled = (self.filled + part.len()) % HEADER_LEN;
        if self.filled > 0 {
            return None;
        }
        let header = Header::decode(self.header);
        self.left = header.length;
        Some(Piece::Header(header))
    }
}
