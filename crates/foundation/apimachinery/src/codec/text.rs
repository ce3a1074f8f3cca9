//! Text as editors save it: UTF-8 or UTF-16, with or without a byte order mark, with any line ends.

use std::fmt;

use encoding_rs::UTF_8;

use crate::json;

/// A part of a text that is ignored, or read otherwise than it was probably meant. It never quotes a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The 1-based line.
    pub line: usize,
    /// What is wrong there.
    pub cause: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause)
    }
}

/// Decodes a text file to UTF-8 without a byte order mark, with `\n` ending its lines. Bytes that are not text become
/// U+FFFD, with a warning.
pub fn decode(bytes: &[u8]) -> (String, Option<Warning>) {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    // An editor may have added a second mark. If a lone CR ended no line, a comment would hide the lines after it.
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let warning = is_malformed.then(|| {
        let before = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        invalid(before.as_bytes(), encoding.name())
    });
    (text, warning)
}

/// Returns a warning if decoding this JSON replaces characters with U+FFFD: bytes that are not UTF-8, or the escape of
/// half a surrogate pair.
pub fn replaced_in_json(bytes: &[u8]) -> Option<Warning> {
    if let Err(error) = std::str::from_utf8(bytes) {
        return Some(invalid(&bytes[..error.valid_up_to()], "UTF-8"));
    }
    json::verbatim::unpaired_surrogate(bytes).map(|at| invalid(&bytes[..at], "Unicode (an unpaired surrogate)"))
}

/// The warning for a binary document in which [`noting_replacement`] has noted one.
pub const REPLACED: &str = "text that is not valid UTF-8 is replaced with U+FFFD";

/// Runs a decoder of protobuf, CBOR or JSON. Also returns whether it replaced bytes that are not UTF-8 with U+FFFD.
pub fn noting_replacement<T>(decode: impl FnOnce() -> T) -> (T, bool) {
    let before = json::mended_strings();
    let decoded = decode();
    (decoded, json::mended_strings() != before)
}

/// Builds the warning for malformed text that follows `before`.
fn invalid(before: &[u8], encoding: &str) -> Warning {
    let line = 1 + memchr::memchr_iter(b'\n', before).count();
    Warning { line, cause: format!("text that is not valid {encoding} is replaced with U+FFFD") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_and_line_ends_agree() {
        let units = || "\u{feff}é\r\n😀\r".encode_utf16();
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in
            ["é\n😀\n".as_bytes(), "\u{feff}é\r😀\r\n".as_bytes(), "\u{feff}\u{feff}é\n😀\n".as_bytes(), &little, &big]
        {
            assert_eq!(decode(bytes), ("é\n😀\n".to_owned(), None), "{bytes:?}");
        }
    }

    #[test]
    fn malformed_text_is_reported() {
        assert_eq!(decode(b"a\rcaf\xe9").1.map(|warning| warning.line), Some(2));
        assert_eq!(decode(b"\xff\xfea\0b").1.map(|warning| warning.line), Some(1));
        let line = |json: &[u8]| replaced_in_json(json).map(|warning| warning.line);
        assert_eq!(line(b"[\n\"caf\xe9\"]"), Some(2));
        assert_eq!(line(br#""\ud83d""#), Some(1));
        assert_eq!(line(br#""\\\ude00""#), Some(1));
        assert_eq!(line(br#""\ud83d\ude00 \\ud83d \ud55c \u00e9""#), None);
    }
}
