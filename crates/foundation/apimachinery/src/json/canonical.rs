//! Recognizes field sets that are written just as the encoder would write them, so that their text can be copied.

use std::ops::Range;

use super::{
    decode_own,
    simd::{first_difference, special_end},
};
use crate::{
    Map, Str, Value,
    value::{MAX_DEFERRED_DEPTH, Source},
};

/// Returns the length of the field set that `text` starts with, and the number of its members at all levels.
///
/// Returns `None` unless it is an object of nothing but objects, and [`encode`](super::encode()) would write these very
/// bytes for it. A name must be ASCII and have no escape but `\"`, which covers nearly all field sets.
pub(crate) fn field_set(text: &[u8]) -> Option<(usize, usize)> {
    let mut members = 0;
    let end = object(text, 0, 1, &mut members)?;
    Some((end, members))
}

/// Returns the end of the object at `start`.
fn object(text: &[u8], start: usize, depth: usize, members: &mut usize) -> Option<usize> {
    if depth == MAX_DEFERRED_DEPTH / 2 || text.get(start) != Some(&b'{') {
        return None;
    }
    if text.get(start + 1) == Some(&b'}') {
        return Some(start + 2);
    }
    let mut pos = start + 1;
    let mut previous = None;
    loop {
        let name = name_at(text, pos)?;
        pos = name.end + 1;
        if previous.replace(name.clone()).is_some_and(|previous| !is_before(text, previous, name)) {
            return None;
        }
        pos = match text.get(pos..)? {
            [b':', b'{', b'}', ..] => pos + 3,
            [b':', ..] => object(text, pos + 1, depth + 1, members)?,
            _ => return None,
        };
        *members += 1;
        match text.get(pos)? {
            b',' => pos += 1,
            b'}' => return Some(pos + 1),
            _ => return None,
        }
    }
}

/// Returns the place between the quotes of the name at `start`.
#[inline(always)]
fn name_at(text: &[u8], start: usize) -> Option<Range<usize>> {
    if text.get(start) != Some(&b'"') {
        return None;
    }
    let mut end = start + 1;
    loop {
        end = special_end(text, end);
        match text.get(end..)? {
            [b'"', ..] => return Some(start + 1..end),
            [b'\\', b'"', ..] => end += 2,
            _ => return None,
        }
    }
}

/// Returns whether one name sorts before another. In both, a backslash stands for the quote that follows it.
#[inline(always)]
fn is_before(text: &[u8], first: Range<usize>, second: Range<usize>) -> bool {
    let unescaped = |at: usize| if text[at] == b'\\' { b'"' } else { text[at] };
    let shorter = first.len().min(second.len());
    match first_difference(text, first.start, second.start, shorter) {
        Some(at) => unescaped(first.start + at) < unescaped(second.start + at),
        None => first.len() < second.len(),
    }
}

/// Decodes a text that is one such field set. It is parsed only if something reads it.
pub(crate) fn decode_field_set(text: &[u8]) -> Option<Value> {
    let (_, values) = field_set(text).filter(|(len, values)| *len == text.len() && *values > 0)?;
    Some(Encoded::value(str::from_utf8(text).ok()?, values))
}

/// A non-empty object, as the encoder writes it.
pub(crate) struct Encoded {
    text: Box<str>,
    values: usize,
}

impl Encoded {
    /// Returns the object of a text that has this many members and list items, at all levels.
    pub(crate) fn value(text: &str, values: usize) -> Value {
        Value::Object(Map::deferred(Encoded { text: text.into(), values }))
    }
}

impl Source for Encoded {
    fn text(&self) -> &[u8] {
        self.text.as_bytes()
    }

    fn values(&self) -> usize {
        self.values
    }

    fn schema(&self) -> usize {
        0
    }

    fn parse(&self) -> Vec<(Str, Value)> {
        std::mem::take(decode_own(&self.text).make_object()).into_entries()
    }
}
