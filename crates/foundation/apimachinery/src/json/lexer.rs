//! Lexes JSON strings, numbers and literals, with Go's error messages for unexpected bytes.

use std::{borrow::Cow, cell::Cell};

use super::{JsonError, error::Context, simd::plain_end};
use crate::{Str, Value};

/// An error, boxed so that successful results are cheap to move.
pub(super) type Fault = Box<JsonError>;

/// A cursor over a JSON text.
pub(super) struct Lexer<'a> {
    bytes: &'a [u8],
    /// The same bytes, if all valid UTF-8; otherwise each string is repaired individually.
    text: Option<&'a str>,
    pos: usize,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Lexer { bytes, text: std::str::from_utf8(bytes).ok(), pos: 0 }
    }

    /// Returns the next non-whitespace byte without consuming it.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        while let Some(&b) = self.bytes.get(self.pos) {
            if !matches!(b, b' ' | b'\n' | b'\t' | b'\r') {
                return Some(b);
            }
            self.pos += 1;
        }
        None
    }

    /// Consumes the byte returned by [`Lexer::peek`].
    #[inline]
    pub(super) fn bump(&mut self) {
        self.pos += 1;
    }

    /// Builds Go's error for the byte at the cursor.
    #[cold]
    pub(super) fn refuse(&self, phrase: &'static str) -> Fault {
        self.refuse_in(Context::Plain(phrase))
    }

    #[cold]
    fn refuse_in(&self, context: Context) -> Fault {
        match self.bytes.get(self.pos) {
            Some(&byte) => Box::new(JsonError::Invalid { byte, context, offset: self.pos }),
            None => Box::new(JsonError::UnexpectedEnd),
        }
    }

    /// Reads `true`, `false` or `null`, starting at its first byte.
    pub(super) fn literal(&mut self, word: &'static str) -> Result<(), Fault> {
        for &expected in word.as_bytes() {
            if self.bytes.get(self.pos) != Some(&expected) {
                return Err(self.refuse_in(Context::Literal { word, expected }));
            }
            self.pos += 1;
        }
        Ok(())
    }

    /// Reads a string, starting at its opening quote.
    #[inline(always)] // so that the result is built in place
    pub(super) fn string(&mut self) -> Result<Str, Fault> {
        self.pos += 1;
        let start = self.pos;
        self.pos = plain_end(self.bytes, start);
        match (self.bytes.get(self.pos), self.text) {
            (Some(b'"'), Some(text)) => {
                let s = Str::new(&text[start..self.pos]);
                self.pos += 1;
                Ok(s)
            }
            (Some(b'"' | b'\\'), _) => self.escaped_string(start).map(Str::from),
            _ => Err(self.refuse("in string literal")),
        }
    }

    /// Reads the rest of a string with escapes or invalid UTF-8, starting at the first backslash or the end.
    #[cold]
    fn escaped_string(&mut self, start: usize) -> Result<String, Fault> {
        let mut out = String::with_capacity(self.pos - start + 64); // room for the usual key of a field set
        out.push_str(&self.slice(start, self.pos));
        loop {
            match self.bytes.get(self.pos) {
                Some(b'"') => {
                    self.pos += 1;
                    return Ok(out);
                }
                Some(b'\\') => {
                    self.pos += 1;
                    self.escape(&mut out)?;
                }
                _ => return Err(self.refuse("in string literal")),
            }
            let start = self.pos;
            self.pos = plain_end(self.bytes, start);
            out.push_str(&self.slice(start, self.pos));
        }
    }

    fn escape(&mut self, out: &mut String) -> Result<(), Fault> {
        let c = match self.bytes.get(self.pos) {
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(&c @ (b'"' | b'\\' | b'/')) => char::from(c),
            Some(b'u') => {
                self.pos += 1;
                let c = self.code_point()?;
                out.push(c);
                return Ok(());
            }
            _ => return Err(self.refuse("in string escape code")),
        };
        self.pos += 1;
        out.push(c);
        Ok(())
    }

    /// Reads the digits after `\u`, including the second half of a surrogate pair. Lone surrogates become U+FFFD, as in
    /// Go.
    fn code_point(&mut self) -> Result<char, Fault> {
        let first = self.hex4()?;
        if (0xd800..0xdc00).contains(&first) && self.bytes[self.pos..].starts_with(b"\\u") {
            let back = self.pos;
            self.pos += 2;
            let second = self.hex4()?;
            if (0xdc00..0xe000).contains(&second) {
                let c = 0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00);
                return Ok(char::from_u32(c).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            self.pos = back;
        }
        Ok(char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn hex4(&mut self) -> Result<u32, Fault> {
        let mut n = 0;
        for _ in 0..4 {
            let digit = self.bytes.get(self.pos).and_then(|&b| char::from(b).to_digit(16));
            let Some(digit) = digit else { return Err(self.refuse("in \\u hexadecimal character escape")) };
            n = n * 16 + digit;
            self.pos += 1;
        }
        Ok(n)
    }

    /// Reads a number, starting at its sign or first digit.
    pub(super) fn number(&mut self) -> Result<Value, Fault> {
        let start = self.pos;
        let negative = self.bytes.get(self.pos) == Some(&b'-');
        if negative {
            self.pos += 1;
        }
        match self.bytes.get(self.pos) {
            Some(b'0') => self.pos += 1,
            Some(b'1'..=b'9') => self.digits(),
            _ => return Err(self.refuse("in numeric literal")),
        }
        let mut integer = true;
        if self.bytes.get(self.pos) == Some(&b'.') {
            integer = false;
            self.pos += 1;
            self.some_digits("after decimal point in numeric literal")?;
        }
        if matches!(self.bytes.get(self.pos), Some(b'e' | b'E')) {
            integer = false;
            self.pos += 1;
            if matches!(self.bytes.get(self.pos), Some(b'+' | b'-')) {
                self.pos += 1;
            }
            self.some_digits("in exponent of numeric literal")?;
        }
        let text = std::str::from_utf8(&self.bytes[start..self.pos]).expect("digits, signs and points are ASCII");
        if integer && let Ok(i) = text.parse() {
            return Ok(Value::Int(i));
        }
        match text.parse::<f64>() {
            Ok(f) if f.is_finite() => Ok(Value::Float(f)),
            _ => Err(Box::new(JsonError::NumberRange(text.to_owned()))),
        }
    }

    fn digits(&mut self) {
        while matches!(self.bytes.get(self.pos), Some(b'0'..=b'9')) {
            self.pos += 1;
        }
    }

    fn some_digits(&mut self, phrase: &'static str) -> Result<(), Fault> {
        if !matches!(self.bytes.get(self.pos), Some(b'0'..=b'9')) {
            return Err(self.refuse(phrase));
        }
        self.digits();
        Ok(())
    }

    /// Returns the bytes between two ASCII bytes as a string. As in Go, each invalid UTF-8 byte becomes U+FFFD.
    #[inline]
    fn slice(&self, start: usize, end: usize) -> Cow<'a, str> {
        match self.text {
            Some(text) => Cow::Borrowed(&text[start..end]),
            None => Cow::Owned(mend_utf8(&self.bytes[start..end])),
        }
    }
}

thread_local! {
    static MENDED: Cell<u64> = const { Cell::new(0) };
}

/// Returns the number of strings in which this thread has replaced bytes.
pub(crate) fn mended_strings() -> u64 {
    MENDED.get()
}

/// Replaces each byte that is not UTF-8 with U+FFFD.
#[cold]
pub(crate) fn mend_utf8(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        out.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    MENDED.set(MENDED.get() + u64::from(out.len() != bytes.len()));
    out
}
