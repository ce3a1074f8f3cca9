//! Decodes CBOR items into untyped values.

use std::{borrow::Cow, collections::HashSet};

use super::{error::CborError, head::*, scalar, time, wellformed};
use crate::{Map, Str, Value, go_text::quote, json::max_depth};

/// Decodes one document, an object or `null`. Duplicate map keys, non-string keys, numbers that do not fit in 64 bits,
/// and simple values other than `true`, `false` and `null` are errors; the first in the input is returned.
pub fn decode(bytes: &[u8]) -> Result<Value, CborError> {
    wellformed::check(bytes)?;
    let mut reader = Reader::new(bytes);
    reader.root()
}

/// A reader of well-formed CBOR. Methods advance past the item even on error, so that decoding can continue after it.
pub(super) struct Reader<'a> {
    data: &'a [u8],
    at: usize,
    /// The expected later encodings that tags set for byte strings, innermost last.
    pub(super) later: Vec<u64>,
    /// The number of open containers.
    depth: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(data: &'a [u8]) -> Self {
        Reader { data, at: 0, later: Vec::new(), depth: 0 }
    }

    /// Returns the head of the next item without consuming it.
    pub(super) fn peek(&self) -> Head {
        const NOTHING: Head = Head { major: PRIMITIVE, info: 22, argument: 22, size: 0 };
        Head::read(self.data.get(self.at..).unwrap_or_default()).unwrap_or(NOTHING)
    }

    pub(super) fn head(&mut self) -> Head {
        let head = self.peek();
        self.at += head.size;
        head
    }

    fn byte(&self) -> u8 {
        self.data.get(self.at).copied().unwrap_or(BREAK)
    }

    /// Returns whether the next item is `null` or `undefined`.
    pub(super) fn is_nil(&self) -> bool {
        matches!(self.byte(), 0xf6 | 0xf7)
    }

    /// Returns whether a break code is next, consuming it if so.
    pub(super) fn is_break(&mut self) -> bool {
        let ends = self.byte() == BREAK;
        self.at += usize::from(ends);
        ends
    }

    /// Skips one item.
    pub(super) fn skip(&mut self) {
        let mut left: Vec<Option<u64>> = vec![Some(1)];
        while let Some(last) = left.last_mut() {
            match last {
                Some(0) => {
                    left.pop();
                    continue;
                }
                Some(count) => *count -= 1,
                None if self.is_break() => {
                    left.pop();
                    continue;
                }
                None => {}
            }
            let mut head = self.head();
            while head.major == TAG {
                head = self.head();
            }
            match head.major {
                BYTES | TEXT | ARRAY | MAP if head.is_indefinite() => left.push(None),
                BYTES | TEXT => self.at = self.at.saturating_add(head.argument as usize).min(self.data.len()),
                ARRAY => left.push(Some(head.argument)),
                MAP => left.push(Some(head.argument.saturating_mul(2))),
                _ => {}
            }
            if self.at >= self.data.len() {
                return;
            }
        }
    }

    /// Opens a map or array and returns its entries, with their count if known.
    pub(super) fn entries(&mut self) -> Entries {
        let head = self.head();
        Entries { left: (!head.is_indefinite()).then_some(head.argument), index: 0 }
    }

    /// Skips the rest of a map, starting at the current key's value.
    pub(super) fn skip_rest(&mut self, entries: &mut Entries) {
        self.skip();
        while entries.next(self).is_some() {
            self.skip();
            self.skip();
        }
    }

    /// Skips self-described CBOR tags.
    pub(super) fn strip(&mut self) {
        while self.peek().major == TAG && self.peek().argument == TAG_SELF_DESCRIBED {
            self.head();
        }
    }

    /// Checks that known tags have content of the right type, and skips the item if not.
    pub(super) fn check_tags(&mut self) -> Result<(), CborError> {
        let before = self.at;
        while self.peek().major == TAG {
            let tag = self.head().argument;
            if let Err(error) = check_tag(tag, self.byte()) {
                self.skip();
                return Err(error);
            }
        }
        self.at = before;
        Ok(())
    }

    /// Reads the bytes of a byte string or text string.
    pub(super) fn bytes(&mut self) -> Cow<'a, [u8]> {
        let head = self.head();
        if !head.is_indefinite() {
            return Cow::Borrowed(self.take(head.argument));
        }
        let mut whole = Vec::new();
        while !self.is_break() && self.at < self.data.len() {
            let piece = self.head();
            whole.extend_from_slice(self.take(piece.argument));
        }
        Cow::Owned(whole)
    }

    fn take(&mut self, length: u64) -> &'a [u8] {
        let end = self.at.saturating_add(length as usize).min(self.data.len());
        let taken = self.data.get(self.at..end).unwrap_or_default();
        self.at = end;
        taken
    }

    /// Reads the bytes of a text string, each chunk of which must be UTF-8.
    pub(super) fn text_bytes(&mut self) -> Result<Cow<'a, [u8]>, CborError> {
        let head = self.peek();
        if !head.is_indefinite() {
            let text = self.bytes();
            return if std::str::from_utf8(&text).is_ok() { Ok(text) } else { Err(invalid_utf8()) };
        }
        self.head();
        let (mut whole, mut is_valid) = (Vec::new(), true);
        while !self.is_break() && self.at < self.data.len() {
            let piece = self.head();
            let piece = self.take(piece.argument);
            is_valid &= std::str::from_utf8(piece).is_ok();
            whole.extend_from_slice(piece);
        }
        if is_valid { Ok(Cow::Owned(whole)) } else { Err(invalid_utf8()) }
    }

    /// Enters a container, unless that exceeds the depth limit.
    pub(super) fn enter(&mut self) -> Result<(), CborError> {
        if self.depth >= max_depth() {
            self.skip();
            return Err(wellformed::too_deep());
        }
        self.depth += 1;
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Reads a document, which Go decodes into a map.
    fn root(&mut self) -> Result<Value, CborError> {
        const MAP_TYPE: &str = "map[string]interface {}";
        self.strip();
        self.check_tags()?;
        let before = self.later.len();
        while self.peek().major == TAG {
            self.tag();
        }
        let head = self.peek();
        let value = match head.major {
            MAP => self.object(),
            PRIMITIVE if head.info <= 24 && head.argument != 20 && head.argument != 21 => self.simple(head),
            major => {
                self.skip();
                Err(CborError::mismatch(name(major), MAP_TYPE))
            }
        };
        self.later.truncate(before);
        value
    }

    /// Consumes a tag. An expected later encoding stays in effect until `later` is truncated.
    pub(super) fn tag(&mut self) {
        let tag = self.head().argument;
        if matches!(tag, TAG_BASE64URL | TAG_BASE64 | TAG_BASE16) {
            self.later.push(tag);
        }
    }

    /// Reads the next item. Items in lists and maps may repeat the self-described CBOR tag.
    pub(super) fn any(&mut self) -> Result<Value, CborError> {
        self.strip();
        self.check_tags()?;
        let before = self.later.len();
        let value = loop {
            let head = self.peek();
            match head.major {
                TAG if matches!(head.argument, TAG_TIME | TAG_EPOCH) => break self.time(),
                TAG => self.tag(),
                _ => break self.untagged(head),
            }
        };
        self.later.truncate(before);
        value
    }

    fn untagged(&mut self, head: Head) -> Result<Value, CborError> {
        match head.major {
            POSITIVE | NEGATIVE => {
                self.head();
                scalar::integer(head).map(Value::Int)
            }
            BYTES => {
                let bytes = self.bytes();
                Ok(Value::String(scalar::text(&bytes, self.later.last().copied())))
            }
            TEXT => Ok(Value::String(scalar::text(&self.text_bytes()?, None))),
            ARRAY => self.list(),
            MAP => self.object(),
            _ => match head.float() {
                Some(f) => {
                    self.head();
                    Ok(Value::Float(f))
                }
                None => self.simple(head),
            },
        }
    }

    /// Reads `true`, `false` or `null`, and rejects anything else.
    pub(super) fn simple(&mut self, head: Head) -> Result<Value, CborError> {
        self.head();
        match head.argument {
            20 => Ok(Value::Bool(false)),
            21 => Ok(Value::Bool(true)),
            22 => Ok(Value::Null),
            value => {
                let why = format!("simple value {value} is not recognized");
                Err(CborError::unacceptable(name(PRIMITIVE), &why))
            }
        }
    }

    fn time(&mut self) -> Result<Value, CborError> {
        let is_text = self.head().argument == TAG_TIME;
        if is_text {
            let text = self.text_bytes()?;
            return time::of_text(&String::from_utf8_lossy(&text)).map(Value::from);
        }
        time::of_number(self.head()).map(Value::from)
    }

    fn list(&mut self) -> Result<Value, CborError> {
        self.enter()?;
        let mut entries = self.entries();
        let (mut items, mut wrong) = (Vec::new(), None);
        while entries.next(self).is_some() {
            match self.any() {
                Ok(item) if wrong.is_none() => items.push(item),
                Ok(_) => {}
                Err(error) => _ = wrong.get_or_insert(error),
            }
        }
        self.leave();
        items.shrink_to_fit();
        wrong.map_or(Ok(Value::from(items)), Err)
    }

    fn object(&mut self) -> Result<Value, CborError> {
        self.map(&mut Reader::any)
    }

    /// Reads a map with string keys, decoding values with `value`.
    pub(super) fn map(
        &mut self,
        value: &mut dyn FnMut(&mut Self) -> Result<Value, CborError>,
    ) -> Result<Value, CborError> {
        self.enter()?;
        let found = self.members(value);
        self.leave();
        found.map(|members| Value::Object(Map::from_entries(members)))
    }

    fn members(
        &mut self,
        value: &mut dyn FnMut(&mut Self) -> Result<Value, CborError>,
    ) -> Result<Vec<(Str, Value)>, CborError> {
        let mut entries = self.entries();
        let (mut members, mut known, mut wrong) = (Vec::new(), HashSet::new(), None);
        while let Some(index) = entries.next(self) {
            let key = match self.text() {
                Ok(key) => key,
                Err(error) => {
                    self.skip();
                    wrong.get_or_insert(error);
                    continue;
                }
            };
            match value(self) {
                Ok(_) if known.contains(&key) => {
                    while entries.next(self).is_some() {
                        self.skip();
                        self.skip();
                    }
                    return Err(CborError::duplicate(&quote(&key), index));
                }
                Ok(value) => {
                    known.insert(key.clone());
                    members.push((key, value));
                }
                Err(error) => _ = wrong.get_or_insert(error),
            }
        }
        members.shrink_to_fit();
        wrong.map_or(Ok(members), Err)
    }

    /// Reads a value of the Go type `string`.
    pub(super) fn text(&mut self) -> Result<Str, CborError> {
        self.strip();
        self.check_tags()?;
        let before = self.later.len();
        while self.peek().major == TAG {
            self.tag();
        }
        let later = self.later.last().copied();
        self.later.truncate(before);
        let head = self.peek();
        match head.major {
            BYTES => Ok(scalar::text(&self.bytes(), later)),
            TEXT => Ok(scalar::text(&self.text_bytes()?, None)),
            PRIMITIVE if head.float().is_none() => match self.simple(head)? {
                Value::Null => Ok(Str::default()),
                _ => Err(CborError::mismatch(name(PRIMITIVE), "string")),
            },
            major => {
                self.skip();
                Err(CborError::mismatch(name(major), "string"))
            }
        }
    }
}

/// A cursor over the entries of an array or map.
pub(super) struct Entries {
    left: Option<u64>,
    index: usize,
}

impl Entries {
    /// Returns the index of the next entry; `None` after the last.
    pub(super) fn next(&mut self, reader: &mut Reader<'_>) -> Option<usize> {
        match &mut self.left {
            Some(0) => return None,
            Some(left) => *left -= 1,
            None if reader.is_break() => return None,
            None => {}
        }
        // Well-formed input does not end before its items do.
        (reader.at < reader.data.len()).then(|| {
            self.index += 1;
            self.index - 1
        })
    }
}

fn invalid_utf8() -> CborError {
    CborError::Other("cbor: invalid UTF-8 string".into())
}

/// Checks that an item starting with this byte is valid content for a tag.
fn check_tag(tag: u64, first: u8) -> Result<(), CborError> {
    let major = first >> 5;
    let wanted = match tag {
        TAG_TIME if major != TEXT => "text string",
        TAG_EPOCH if !matches!(major, POSITIVE | NEGATIVE) && !matches!(first, 0xf9..=0xfb) => {
            "integer or floating-point number"
        }
        _ => return Ok(()),
    };
    let found = name(major);
    Err(CborError::Other(format!("cbor: tag number {tag} must be followed by {wanted}, got {found}")))
}
