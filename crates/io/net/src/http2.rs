//! The headers of HTTP/2 frames (RFC 9113, section 4.1).

#![allow(missing_docs, reason = "the RFC defines the frame types, flags and fields")]

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PUSH_PROMISE: u8 = 5;
pub const GOAWAY: u8 = 7;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;
pub const PADDED: u8 = 8;
pub const PRIORITY: u8 = 0x20;

pub const HEADER_LEN: usize = 9;
pub const PREFACE_LEN: usize = 24;

#[derive(Clone, Copy)]
pub struct Header {
    pub length: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl Header {
    pub fn new(length: usize, kind: u8, flags: u8, stream: u32) -> Self {
        Header { length, kind, flags, stream }
    }

    /// Reads the header that `bytes` begin with, if it is complete.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEADER_LEN>()?;
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        Some(Header::new(u32::from_be_bytes([0, a, b, c]) as usize, kind, flags, stream))
    }

    pub fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    pub fn encode(self) -> [u8; HEADER_LEN] {
        let [_, a, b, c] = (self.length as u32).to_be_bytes();
        let [d, e, f, g] = self.stream.to_be_bytes();
        [a, b, c, self.kind, self.flags, d, e, f, g]
    }
}
