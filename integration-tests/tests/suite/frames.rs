//! Writes and reads HTTP/2 frames (RFC 9113), for tests of what no HTTP library would send.

use std::io::{self, Read};

use net::http2::{HEADER_LEN, Header, PREFACE_LEN};

pub(crate) const PREFACE: &[u8; PREFACE_LEN] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(crate) const PING: u8 = 6;
pub(crate) const WINDOW_UPDATE: u8 = 8;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&Header::new(payload.len(), kind, flags, stream).encode(), payload].concat()
}

pub(crate) fn read_frame(from: &mut impl Read) -> io::Result<(Header, Vec<u8>)> {
    let mut header = [0; HEADER_LEN];
    from.read_exact(&mut header)?;
    let header = Header::parse(&header).expect("a whole header");
    let mut payload = vec![0; header.length];
    from.read_exact(&mut payload)?;
    Ok((header, payload))
}

/// Encodes a header field's name or value (RFC 7541, section 5.2).
pub(crate) fn hpack_string(text: &str) -> Vec<u8> {
    let mut encoded = vec![text.len().min(127) as u8];
    if let Some(mut rest) = text.len().checked_sub(127) {
        while rest >= 128 {
            encoded.push(rest as u8 | 128);
            rest >>= 7;
        }
        encoded.push(rest as u8);
    }
    encoded.extend_from_slice(text.as_bytes());
    encoded
}
