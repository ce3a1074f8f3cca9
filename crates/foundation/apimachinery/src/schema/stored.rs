//! Reads a stored object lazily, so that a write or a table costs little for the parts that it leaves alone.
//!
//! One pass finds where each nested object ends. An object is parsed, one level at a time, when something reads it. For
//! as long as nothing modifies it, it is encoded by copying its text, and decoding and defaulting skip it.

use std::{ptr, sync::Arc};

use bytes::Bytes;

use super::{Schema, Shape};
use crate::{
    Map, Str, Value,
    json::{
        self, JsonError,
        simd::{Structure, plain_end, structure},
    },
    stacks::make_room,
    value::{MAX_DEFERRED_DEPTH, Source},
};

/// The size of the largest document that a write reads lazily. Its text counts against [`crate::value::Size::LIMIT`] with
/// its escapes, so it must be far below that.
const MAX_LEN: usize = 1 << 20;

/// Decodes an object of a built-in type, like [`json::decode`], but parses its parts only when they are read. Any part
/// that is kept holds the whole text in memory.
///
/// The object must be normalized (decoded, defaulted and settled), and the text must be the encoder's, except for the
/// order of the members of the object itself and of its metadata.
///
/// # Panics
/// Reading a part panics if its text is not JSON.
pub fn decode_stored(schema: &'static Schema, bytes: &Bytes) -> Result<Value, JsonError> {
    let read = || read_members(bytes, Some(schema.resolve()), Until::End);
    match (bytes.len() <= MAX_LEN && bytes.starts_with(b"{")).then(read).flatten() {
        Some((members, _)) => Ok(Value::Object(members)),
        None => json::decode(bytes),
    }
}

/// How far a text is read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Until {
    Metadata,
    End,
}

/// Reads the members of a document that follow the first byte, which is a brace or a comma. Also returns where they end.
pub(super) fn read_members(text: &Bytes, schema: Option<&'static Schema>, until: Until) -> Option<(Map, usize)> {
    let root = Part::new(&Arc::new(Document::index(text, until)?), 0, schema);
    let mut members = Map::from_sorted(root.parse());
    if let Some(Value::Object(metadata)) = members.get_mut("metadata")
        && let Some(source) = metadata.source()
    {
        *metadata = Map::from_sorted(source.parse());
    }
    Some((members, root.extent().end as usize))
}

/// Returns whether a value is an unmodified part of a stored object, where it had this resolved schema. A patch may have
/// moved it to a place of another type.
#[inline]
pub(super) fn is_normalized(schema: &Schema, value: &Value) -> bool {
    matches!(value, Value::Object(members) if members.source().is_some_and(|it| it.schema() == address(schema)))
}

fn address(schema: &Schema) -> usize {
    ptr::from_ref(schema).addr()
}

/// A text and its non-empty objects, in the order of their opening braces.
struct Document {
    text: Bytes,
    objects: Vec<Extent>,
}

#[derive(Clone, Copy, Default)]
struct Extent {
    start: u32,
    end: u32,
    /// The index of the first object after this one's end.
    next: u32,
    members: u32,
    /// The number of members and list items at all levels.
    values: u32,
}

/// An object or list whose end has not been reached.
#[derive(Clone, Copy, Default)]
struct Open {
    /// The object's index; `None` for a list.
    object: Option<u32>,
    /// The number of values in the enclosing container before it.
    siblings: u32,
}

impl Document {
    /// Finds the objects. Returns `None` unless the text is one compact object of moderate depth.
    fn index(text: &Bytes, until: Until) -> Option<Document> {
        let bytes = &text[..];
        if u32::try_from(bytes.len()).is_err() || !matches!(bytes, [b'{' | b',', b'"', ..]) {
            return None;
        }
        let most = if until == Until::Metadata { 128 } else { 2048 };
        let mut objects: Vec<Extent> = Vec::with_capacity((bytes.len() / 40).min(most));
        let mut open = [Open::default(); MAX_DEFERRED_DEPTH - 1]; // and one level of empty containers
        let (mut depth, mut here, mut all, mut carry) = (0usize, 0, 0, 0);
        for (offset, Structure { mut opens, closes, mut commas, is_compact }) in structure(bytes) {
            if !is_compact {
                return None;
            }
            if offset == 0 {
                (opens, commas) = (opens | 1, commas & !1);
            }
            let next_closes = u64::from(matches!(bytes.get(offset + 64), Some(b'}' | b']')));
            let empty = opens & (closes >> 1 | next_closes << 63);
            let mut stops = (opens | closes) & !(empty | empty << 1 | carry);
            carry = empty >> 63;
            while stops != 0 {
                let (pos, before) = (offset + stops.trailing_zeros() as usize, stops ^ (stops - 1));
                while commas & before != 0 {
                    (commas, here, all) = (commas & (commas - 1), here + 1, all + 1);
                }
                let (is_opening, is_object) = (opens & stops & before != 0, !matches!(bytes[pos], b'[' | b']'));
                stops &= !before;
                if is_opening {
                    *open.get_mut(depth)? = Open { object: is_object.then_some(objects.len() as u32), siblings: here };
                    if is_object {
                        objects.push(Extent { start: pos as u32, values: all, ..Extent::default() });
                    }
                    (depth, here, all) = (depth + 1, 1, all + 1);
                    continue;
                }
                depth -= 1;
                let Open { object, siblings } = open[depth];
                if object.is_some() != is_object {
                    return None;
                }
                if let Some(index) = object {
                    let next = objects.len() as u32;
                    let it = &mut objects[index as usize];
                    *it = Extent { end: pos as u32 + 1, next, members: here, values: all - it.values, ..*it };
                }
                if depth == 0 {
                    return (pos + 1 == bytes.len()).then(|| Document { text: text.clone(), objects });
                }
                here = siblings;
                if depth == 1
                    && until == Until::Metadata
                    && object.is_some_and(|it| bytes[..objects[it as usize].start as usize].ends_with(b"\"metadata\":"))
                {
                    objects[0] = Extent { end: pos as u32 + 1, members: here, ..objects[0] };
                    return Some(Document { text: text.clone(), objects });
                }
            }
            (here, all) = (here + commas.count_ones(), all + commas.count_ones());
        }
        None
    }
}

/// Returns the position of the quote that ends the string at `start`.
#[inline]
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut pos = plain_end(bytes, start + 1);
    loop {
        match *bytes.get(pos)? {
            b'"' => return Some(pos),
            b'\\' => pos = plain_end(bytes, pos + 2),
            _ => return None,
        }
    }
}

/// One object of a document.
struct Part {
    document: Arc<Document>,
    index: usize,
    /// Its resolved schema.
    schema: Option<&'static Schema>,
}

impl Part {
    fn new(document: &Arc<Document>, index: usize, schema: Option<&'static Schema>) -> Self {
        Part { document: document.clone(), index, schema }
    }

    fn extent(&self) -> Extent {
        self.document.objects[self.index]
    }

    fn schema_of(&self, member: &str) -> Option<&'static Schema> {
        match &self.schema?.shape {
            Shape::Object(object) => Some(object.field(member)?.schema.resolve()),
            Shape::Map(values) => Some(values.resolve()),
            _ => None,
        }
    }
}

impl Source for Part {
    fn text(&self) -> &[u8] {
        let Extent { start, end, .. } = self.extent();
        &self.document.text[start as usize..end as usize]
    }

    fn members(&self) -> Option<usize> {
        Some(self.extent().members as usize)
    }

    fn values(&self) -> usize {
        self.extent().values as usize
    }

    fn schema(&self) -> usize {
        self.schema.map_or(0, address)
    }

    fn parse(&self) -> Vec<(Str, Value)> {
        let Extent { start, end, members: count, .. } = self.extent();
        let mut cursor = Cursor { document: &self.document, pos: 0, end, object: 0, run: "", run_start: 0 };
        cursor.go_to(start, self.index + 1);
        let mut members = Vec::with_capacity(count as usize);
        for _ in 0..count {
            cursor.pos += 1; // the brace or a comma
            let name = cursor.string();
            cursor.pos += 1; // the colon
            let value = cursor.value(|| self.schema_of(&name));
            members.push((name, value));
        }
        Map::sorted(members)
    }
}

/// A position in one object of a document.
struct Cursor<'a> {
    document: &'a Arc<Document>,
    pos: usize,
    /// The end of the object.
    end: u32,
    /// The index of the next object.
    object: usize,
    /// The text up to that object. Only this much is checked as UTF-8, since the objects may never be read.
    run: &'a str,
    run_start: usize,
}

impl<'a> Cursor<'a> {
    fn go_to(&mut self, pos: u32, object: usize) {
        let stop = self.document.objects.get(object).map_or(self.end, |next| next.start.min(self.end));
        (self.pos, self.run_start, self.object) = (pos as usize, pos as usize, object);
        self.run = str::from_utf8(&self.document.text[pos as usize..stop as usize]).expect(TRUSTED);
    }

    #[inline(always)]
    fn text(&self, start: usize, end: usize) -> &'a str {
        &self.run[start - self.run_start..end - self.run_start]
    }

    #[inline]
    fn value(&mut self, schema: impl FnOnce() -> Option<&'static Schema>) -> Value {
        match &self.document.text[self.pos..] {
            [b'"', ..] => Value::String(self.string()),
            [b'{', b'}', ..] => {
                self.pos += 2;
                Value::object()
            }
            [b'{', ..] => {
                let part = Part::new(self.document, self.object, schema());
                let Extent { end, next, .. } = part.extent();
                self.go_to(end, next as usize);
                Value::Object(Map::deferred(part))
            }
            [b'[', ..] => self.list(schema()),
            rest => {
                let len = rest.iter().position(|byte| matches!(byte, b',' | b'}' | b']')).unwrap_or(rest.len());
                let text = self.text(self.pos, self.pos + len);
                self.pos += len;
                match text {
                    "true" => Value::Bool(true),
                    "false" => Value::Bool(false),
                    "null" => Value::Null,
                    number => number.parse().map_or_else(|_| scalar(number), Value::Int),
                }
            }
        }
    }

    fn list(&mut self, schema: Option<&'static Schema>) -> Value {
        let of_items = match schema.map(|schema| &schema.shape) {
            Some(Shape::List(items)) => Some(items.resolve()),
            _ => None,
        };
        let bytes = &self.document.text[..];
        let mut items = Vec::new();
        self.pos += usize::from(bytes[self.pos + 1] == b']');
        while bytes[self.pos] != b']' {
            self.pos += 1; // the bracket or a comma
            make_room(&mut items);
            items.push(self.value(|| of_items));
        }
        self.pos += 1;
        Value::Array(Arc::new(items))
    }

    #[inline(always)]
    fn string(&mut self) -> Str {
        let (bytes, start) = (&self.document.text[..], self.pos);
        let end = plain_end(bytes, start + 1);
        if bytes[end] == b'"' {
            self.pos = end + 1;
            return Str::new(self.text(start + 1, end));
        }
        self.escaped_string()
    }

    #[inline(never)]
    fn escaped_string(&mut self) -> Str {
        let start = self.pos;
        self.pos = string_end(&self.document.text, start).expect(TRUSTED) + 1;
        json::unquote(self.text(start, self.pos)).expect(TRUSTED)
    }
}

pub(super) const TRUSTED: &str = "the encoder writes JSON";

#[cold]
fn scalar(text: &str) -> Value {
    json::decode(text.as_bytes()).expect(TRUSTED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        meta::GvkRef,
        schema::{builtin, decode},
        value::Size,
    };

    fn pod() -> &'static Schema {
        builtin::schema_of(GvkRef::new("", "v1", "Pod")).expect("a kind")
    }

    fn read(text: &str) -> Value {
        decode_stored(pod(), &text.to_owned().into()).expect(text)
    }

    #[test]
    fn equals_the_eager_parser() {
        let deep = format!(r#"{{"a":{}1{}}}"#, "[".repeat(100), "]".repeat(100));
        for text in [
            r#"{"a":{"b":[[],[{"c":{}},{"d":[1,-2,0.5,1e+21]}],{}],"e\"":"\\\u003c}é"},"f":{"g":null},"h":[true,false]}"#,
            r#"{"a": {"b": 1}}"#,
            "{}",
            &deep,
        ] {
            let (lazy, eager) = (read(text), json::decode(text.as_bytes()).expect(text));
            assert_eq!(json::encode(&lazy), json::encode(&eager), "{text}");
            assert_eq!(Size::of(&lazy).map(|size| size.values), Size::of(&eager).map(|size| size.values), "{text}");
            assert_eq!(lazy, eager, "{text}");
        }
        for malformed in [r#"{"a":{"b":1}"#, r#"{"a":[1}}"#, r#"{"a":1}}"#, r#"{"a":"b}"#] {
            assert!(decode_stored(pod(), &malformed.into()).is_err(), "{malformed}");
        }
    }

    #[test]
    fn the_root_and_metadata_may_be_unsorted() {
        let object = read(r#"{"kind":"Pod","apiVersion":"v1","metadata":{"uid":"u","resourceVersion":"1"}}"#);
        let sorted = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"resourceVersion":"1","uid":"u"}}"#;
        assert_eq!(json::encode_text(&object), sorted);
    }

    #[test]
    fn a_modified_part_is_encoded_anew() {
        let old = read(r#"{"spec":{"os":{"name":"linux"},"securityContext":{"runAsUser":1}}}"#);
        let mut new = old.clone();
        new.set(&["spec", "securityContext", "runAsUser"], 2);
        assert_eq!(json::encode_text(&new), r#"{"spec":{"os":{"name":"linux"},"securityContext":{"runAsUser":2}}}"#);
        assert_eq!(old.at(&["spec", "securityContext", "runAsUser"]), Some(&Value::Int(1)));
        let is_stored = |name| new.at(&["spec", name]).and_then(Value::as_object).is_some_and(Map::is_stored);
        assert!(is_stored("os") && !is_stored("securityContext"));
    }

    #[test]
    fn a_part_moved_to_another_type_is_decoded() {
        let mut object = read(r#"{"spec":{"containers":null,"os":{"name":"linux"}}}"#);
        let os = object.at(&["spec", "os"]).cloned();
        object.set(&["spec", "securityContext"], os);
        let (object, unknown) = decode(pod(), object).expect("a pod");
        assert_eq!(unknown, ["spec.securityContext.name"]);
        assert!(object.at(&["spec", "os"]).and_then(Value::as_object).is_some_and(Map::is_stored));
    }
}
