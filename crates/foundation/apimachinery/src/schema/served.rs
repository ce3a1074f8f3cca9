//! Reads a served object for a table. What follows its metadata is not even scanned, unless something asks for it.

use std::sync::OnceLock;

use bytes::Bytes;

use super::{
    raw,
    stored::{TRUSTED, Until, read_members},
};
use crate::{
    Map, Str, Value,
    json::{self, JsonError},
    value::{Size, Source},
};

/// Like [`decode_stored`](super::decode_stored), for an object of any type and size that is only read. The result equals
/// [`raw::decode`]'s.
///
/// # Panics
/// Reading a part panics if its text is not JSON.
pub fn decode_served(bytes: &Bytes) -> Result<Value, JsonError> {
    let head = bytes.starts_with(b"{").then(|| read_members(bytes, None, Until::Metadata)).flatten();
    let Some((head, head_len)) = head else { return raw::decode(bytes) };
    let mut object = Value::Object(match &bytes[head_len..] {
        b"" | b"}" => head,
        _ => Map::deferred(Served { bytes: bytes.clone(), head, head_len, text: OnceLock::new() }),
    });
    raw::keep_text(&mut object, bytes);
    Ok(object)
}

struct Served {
    bytes: Bytes,
    /// The members up to the metadata, and the length of their text.
    head: Map,
    head_len: usize,
    /// The encoder's text, whose order differs from the served one.
    text: OnceLock<Vec<u8>>,
}

impl Served {
    fn whole(&self) -> Value {
        Value::Object(Map::from_sorted(self.parse()))
    }
}

impl Source for Served {
    fn text(&self) -> &[u8] {
        self.text.get_or_init(|| json::encode(&self.whole()))
    }

    fn values(&self) -> usize {
        Size::of(&self.whole()).unwrap_or(Size::LIMIT).values
    }

    fn schema(&self) -> usize {
        0
    }

    fn peek(&self, name: &str) -> Option<&Value> {
        self.head.get(name)
    }

    fn parse(&self) -> Vec<(Str, Value)> {
        let Some((rest, _)) = read_members(&self.bytes.slice(self.head_len..), None, Until::End) else {
            let mut whole = json::decode_own(str::from_utf8(&self.bytes).expect(TRUSTED));
            return std::mem::take(whole.make_object()).into_entries();
        };
        Map::sorted(self.head.iter().cloned().chain(rest.into_entries()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_read_without_the_rest() {
        let object = decode_served(&r#"{"kind":"A","apiVersion":"v1","metadata":{"name":"a"},"spec":[}"#.into());
        assert_eq!(object.expect("unread").str_at(&["metadata", "name"]), Some("a"));
    }

    #[test]
    fn unparsed_entries_are_ordered_like_parsed_ones() {
        let entry = r#"{"a\"":[{"b":1}],"fieldsV1":{"k:{\"a\":\"}\"}":{}},"manager":"\u003c,","time":null,"z":{}}"#;
        let text = format!(r#"{{"metadata":{{"managedFields":[{entry},{{}}],"ownerReferences":[{{"kind":"A"}}]}}}}"#);
        let [lazy, eager] = [decode_served(&text.clone().into()), json::decode(text.as_bytes())].map(|object| {
            let mut out = Vec::new();
            json::encode_part_into(&mut out, json::Part::Metadata, &object.expect("valid"), None);
            String::from_utf8(out).expect("text")
        });
        assert_eq!(lazy, eager);
        assert!(lazy.contains(r#"[{"manager":"\u003c,","time":null,"fieldsV1":{"#), "{lazy}");
    }

    #[test]
    fn equals_the_eager_parser() {
        let deep = format!(r#"{{"metadata":{{"a":1}},"z":{}1{}}}"#, "[".repeat(100), "]".repeat(100));
        for text in [
            r#"{"kind":"A","data":{"a":"b"},"metadata":{"uid":"u","name":"a"},"spec":{"a":[{"b":{}}]},"type":1}"#,
            r#"{"a\"metadata":{"a":1},"b":{"metadata":{"a":1}},"metadata":{},"z":[]}"#,
            r#"{"metadata":{"a":1}}"#,
            r#"{"metadata":{"a":1},"z": {"a": 1}}"#,
            r#"{"a":[1],"z":{"a":1}}"#,
            &deep,
        ] {
            let lazy = decode_served(&text.to_owned().into()).expect(text);
            let eager = json::decode(text.as_bytes()).expect(text);
            assert_eq!(json::encode_text(&lazy), json::encode_text(&eager));
            assert_eq!(Size::of(&lazy).map(|size| size.values), Size::of(&eager).map(|size| size.values), "{text}");
            assert_eq!(lazy, eager, "{text}");
        }
    }
}
