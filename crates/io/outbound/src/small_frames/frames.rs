//! Splits bytes into HTTP/2 frames (RFC 9113, section 4.1).

use net::http2::{HEADER_LEN, Header, PREFACE_LEN};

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
        let header = Header::parse(&self.header)?;
        self.left = header.length;
        Some(Piece::Header(header))
    }
}
