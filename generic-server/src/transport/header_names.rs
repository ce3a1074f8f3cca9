//! Counts the distinct header names of HTTP/1.1 requests before hyper parses them.
//!
//! hyper limits only the number of lines, and panics if several thousand names crowd its table. A pipelined head may start
//! anywhere, so this looks for heads in all that a client sends.

use std::{
    collections::HashSet,
    hash::{BuildHasher as _, DefaultHasher, Hasher as _},
};

use super::refuse::MAX_HEADERS;

/// The state of one connection.
#[derive(Default)]
pub(super) struct HeaderNames {
    /// The last eight bytes of the current line, which in a request line are the protocol.
    tail: u64,
    line: Line,
    /// The hashes of the current head's names, up to one more than the limit.
    names: HashSet<u64>,
}

#[derive(Default)]
enum Line {
    #[default]
    OutsideHead,
    Name(DefaultHasher),
    Value,
}

impl HeaderNames {
    /// Notes bytes from the client, and returns whether they complete a head with too many names.
    pub(super) fn exceed_limit(&mut self, bytes: &[u8]) -> bool {
        for &byte in bytes {
            match byte {
                b'\r' => {}
                b'\n' if self.tail == 0 && self.names.len() > MAX_HEADERS => return true,
                b'\n' => self.end_line(),
                _ => self.push(byte),
            }
        }
        false
    }

    fn push(&mut self, byte: u8) {
        self.tail = self.tail << 8 | u64::from(byte);
        let Line::Name(name) = &mut self.line else { return };
        if byte != b':' {
            return name.write_u8(byte.to_ascii_lowercase());
        }
        if self.names.len() <= MAX_HEADERS {
            self.names.insert(name.finish());
        }
        self.line = Line::Value;
    }

    fn end_line(&mut self) {
        let is_request_line = std::mem::take(&mut self.tail).to_be_bytes().starts_with(b"HTTP/1.");
        let is_header = matches!(self.line, Line::Value);
        if !is_header {
            self.names = HashSet::new();
        }
        self.line = if is_header || is_request_line {
            Line::Name(self.names.hasher().build_hasher())
        } else {
            Line::OutsideHead
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_names_of_each_head() {
        let lines = |count: usize| (0..count).map(|n| format!("a{n}: b:c\r\nA{n}:\n")).collect::<Vec<_>>().concat();
        let head = |count: usize| format!("GET / HTTP/1.1\r\n{}\r\n", lines(count));
        for (text, expect) in [
            (head(MAX_HEADERS), false),
            (head(MAX_HEADERS + 1), true),
            (head(MAX_HEADERS) + &head(MAX_HEADERS).replace('a', "x").replace('A', "X"), false),
            (head(1) + "a body" + &head(MAX_HEADERS + 1), true),
            (head(1) + &lines(MAX_HEADERS + 1) + "\n", false),
        ] {
            for size in [1, 7, text.len()] {
                let mut names = HeaderNames::default();
                assert_eq!(text.as_bytes().chunks(size).any(|chunk| names.exceed_limit(chunk)), expect);
            }
        }
    }
}
