//! Encodes a [`Value`] as compact JSON, with sorted fields and Go's escapes and number formats.

use super::simd::needs_no_escape;
use crate::{Map, Value, value::write_float};

/// Encodes a value as compact JSON, without a trailing newline.
pub fn encode(value: &Value) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    encode_into(&mut out, value);
    out
}

/// Appends a value as compact JSON.
pub fn encode_into(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Array(items) => {
            out.push(b'[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                encode_into(out, item);
            }
            out.push(b']');
        }
        Value::Object(members) => encode_members(out, members),
        scalar => write_scalar(out, scalar),
    }
}

/// Returns whether the compact encoding exceeds roughly `limit` bytes. Stops at the limit, because a small document can
/// become a huge value when a default is applied to each of many items.
pub fn is_longer_than(value: &Value, limit: usize) -> bool {
    fn take(value: &Value, left: usize) -> Option<usize> {
        match value {
            Value::Array(items) => {
                items.iter().try_fold(left.checked_sub(2)?, |left, item| take(item, left.checked_sub(1)?))
            }
            Value::Object(members) => members
                .iter()
                .try_fold(left.checked_sub(2)?, |left, (name, value)| take(value, left.checked_sub(name.len() + 4)?)),
            Value::String(text) => left.checked_sub(text.len() + 2),
            _ => left.checked_sub(1),
        }
    }
    take(value, limit).is_none()
}

fn encode_members(out: &mut Vec<u8>, members: &Map) {
    if let Some(source) = members.source() {
        return out.extend_from_slice(source.text());
    }
    if members.is_empty() {
        return out.extend_from_slice(b"{}");
    }
    for (i, (name, value)) in members.iter().enumerate() {
        write_quoted(out, [if i == 0 { b'{' } else { b',' }, b'"'], name);
        match value {
            Value::String(text) => write_quoted(out, *b":\"", text),
            // Half of a field set is these.
            Value::Object(inner) if inner.shares(&Map::new()) => out.extend_from_slice(b":{}"),
            _ => {
                out.push(b':');
                encode_into(out, value);
            }
        }
    }
    out.push(b'}');
}

/// Encodes a value with two-space indentation and no trailing newline (`?pretty=true`).
pub fn encode_pretty(value: &Value) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    write_pretty(&mut out, value, 0);
    out
}

/// Appends the indented encoding of a value at nesting depth `level`.
pub(crate) fn encode_pretty_into(out: &mut Vec<u8>, value: &Value, level: usize) {
    write_pretty(out, value, level);
}

fn write_pretty(out: &mut Vec<u8>, value: &Value, level: usize) {
    match value {
        Value::Array(items) if !items.is_empty() => {
            for (i, item) in items.iter().enumerate() {
                out.push(if i == 0 { b'[' } else { b',' });
                new_line(out, level + 1);
                write_pretty(out, item, level + 1);
            }
            new_line(out, level);
            out.push(b']');
        }
        Value::Object(members) if let Some(source) = members.source().filter(|source| source.sent().is_some()) => {
            super::verbatim::indent(out, &String::from_utf8_lossy(source.text()), level);
        }
        Value::Object(members) if !members.is_empty() => {
            for (i, (name, value)) in members.iter().enumerate() {
                out.push(if i == 0 { b'{' } else { b',' });
                new_line(out, level + 1);
                write_string(out, name);
                out.extend_from_slice(b": ");
                write_pretty(out, value, level + 1);
            }
            new_line(out, level);
            out.push(b'}');
        }
        other => encode_into(out, other),
    }
}

/// Differs: indentation ends after 16 MiB of output, because many deeply nested values would take gigabytes.
pub(super) fn new_line(out: &mut Vec<u8>, level: usize) {
    if out.len() > 16 << 20 {
        return;
    }
    out.push(b'\n');
    out.resize(out.len() + 2 * level, b' ');
}

fn write_scalar(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Bool(true) => out.extend_from_slice(b"true"),
        Value::Bool(false) => out.extend_from_slice(b"false"),
        Value::Int(i) => out.extend_from_slice(itoa::Buffer::new().format(*i).as_bytes()),
        Value::Float(f) => write_float(out, *f),
        Value::String(s) => write_string(out, s),
        Value::Null | Value::Array(_) | Value::Object(_) => out.extend_from_slice(b"null"),
    }
}

/// Appends a quoted string. Escapes `<`, `>`, `&`, U+2028 and U+2029 for HTML safety, as Go does.
pub fn write_string(out: &mut Vec<u8>, s: &str) {
    write_quoted(out, *b"\"", s);
}

/// Appends `head`, which has the opening quote, then the escaped text and the closing quote.
#[inline(always)] // most strings are short, and take fewer instructions than a call
pub(crate) fn write_quoted<const H: usize>(out: &mut Vec<u8>, head: [u8; H], text: &str) {
    /// Copies the first and last `N` bytes, which may overlap, over a run of quotes.
    #[inline(always)]
    fn by_ends<const N: usize, const H: usize>(out: &mut Vec<u8>, head: [u8; H], bytes: &[u8]) {
        let (start, len) = (out.len(), bytes.len());
        out.extend_from_slice(&[b'"'; 32]);
        if let Some(room) = out.last_chunk_mut::<32>() {
            room[..H].copy_from_slice(&head);
            room[H..H + N].copy_from_slice(&bytes[..N]);
            room[H + len - N..H + len].copy_from_slice(&bytes[len - N..]);
        }
        out.truncate(start + H + len + 1);
    }
    // A buffer of exactly the needed size must not grow.
    let has_room = out.capacity() - out.len() >= 32;
    match text.len() {
        8..=16 if has_room && needs_no_escape(text) => by_ends::<8, H>(out, head, text.as_bytes()),
        4..8 if has_room && needs_no_escape(text) => by_ends::<4, H>(out, head, text.as_bytes()),
        _ => {
            out.extend_from_slice(&head);
            write_rest(out, text);
        }
    }
}

/// Appends what follows a string's opening quote.
#[inline(never)]
fn write_rest(out: &mut Vec<u8>, text: &str) {
    if !needs_no_escape(text) {
        return write_escaped(out, text.as_bytes());
    }
    out.reserve(text.len() + 1);
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

#[inline(never)]
fn write_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let mut start = 0;
    for (i, &b) in bytes.iter().enumerate() {
        if !STOPS[usize::from(b)] {
            continue;
        }
        let separator = b == 0xe2;
        if separator && !matches!(bytes.get(i + 1..i + 3), Some([0x80, 0xa8 | 0xa9])) {
            continue;
        }
        out.extend_from_slice(&bytes[start..i]);
        start = i + 1;
        match b {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            _ if separator => {
                out.extend_from_slice(b"\\u202");
                out.push(HEX[usize::from(bytes[i + 2] & 0xf)]);
                start = i + 3;
            }
            _ => {
                out.extend_from_slice(b"\\u00");
                out.push(HEX[usize::from(b >> 4)]);
                out.push(HEX[usize::from(b & 0xf)]);
            }
        }
    }
    out.extend_from_slice(&bytes[start..]);
    out.push(b'"');
}

/// Bytes that may need escaping: control characters, quotes, HTML characters, and the first byte of U+2028 and U+2029.
const STOPS: [bool; 256] = {
    let mut table = [false; 256];
    let mut i = 0;
    while i < 0x20 {
        table[i] = true;
        i += 1;
    }
    table[b'"' as usize] = true;
    table[b'\\' as usize] = true;
    table[b'<' as usize] = true;
    table[b'>' as usize] = true;
    table[b'&' as usize] = true;
    table[0xe2] = true;
    table
};

/// Encodes a value as a string like Go's json.Marshal: compact, keys sorted, with `<`, `>`, `&`, U+2028 and U+2029
/// escaped.
pub fn encode_text(value: &Value) -> String {
    super::verbatim::without_trailers(String::from_utf8(encode(value)).expect("JSON text is UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{array, object};

    fn text(bytes: Vec<u8>) -> String {
        String::from_utf8(bytes).expect("JSON is UTF-8")
    }

    #[test]
    fn what_is_too_long_is_known_before_it_is_written() {
        let big = Value::from("x".repeat(1000));
        let many: Value = (0..1_000_000).map(|_| big.clone()).collect();
        assert!(is_longer_than(&many, 1 << 20));
        assert!(!is_longer_than(&array![1, "abc", object! { "k" => true }], 40));
        assert!(is_longer_than(&array![1, "abc", object! { "k" => true }], 10));
    }

    #[test]
    fn values_are_written_like_gos() {
        for (value, want) in [
            (Value::Null, "null"),
            (Value::Float(2.0), "2"),
            (Value::Int(-7), "-7"),
            (
                Value::from("a\"\\\n\r\t\u{8}\u{c}\u{1}\u{7f}<>&é\u{2028}\u{2029}\u{2030}"),
                "\"a\\\"\\\\\\n\\r\\t\\b\\f\\u0001\u{7f}\\u003c\\u003e\\u0026é\\u2028\\u2029\u{2030}\"",
            ),
            (object! {"b" => array![1, "x", Value::Null], "a" => object! {}}, r#"{"a":{},"b":[1,"x",null]}"#),
        ] {
            assert_eq!(text(encode(&value)), want);
        }
    }

    #[test]
    fn escapes_are_found_at_every_position() {
        for odd in (0..128).map(char::from).chain(['é', '\u{2028}', '\u{2030}']) {
            for (before, after) in (0..20).flat_map(|before| (0..20).map(move |after| (before, after))) {
                let string = format!("{}{odd}{}", "a".repeat(before), "a".repeat(after));
                let (mut fast, mut plain) = (Vec::with_capacity(64), vec![b'"']);
                write_string(&mut fast, &string);
                write_escaped(&mut plain, string.as_bytes());
                assert_eq!(fast, plain, "{string:?}");
            }
        }
    }

    #[test]
    fn the_deepest_values_are_written() {
        let text = "[".repeat(super::super::MAX_DEPTH) + &"]".repeat(super::super::MAX_DEPTH);
        let value = super::super::decode(text.as_bytes()).expect("JSON");
        assert_eq!(encode(&value), text.as_bytes());
        assert!(encode_pretty(&value).len() > text.len());
    }

    #[test]
    fn compact_text_is_gos() {
        let value = object! { "b" => array!["x<y&z", 1, 2.5], "a" => Value::Null };
        assert_eq!(encode_text(&value), r#"{"a":null,"b":["x\u003cy\u0026z",1,2.5]}"#);
    }

    #[test]
    fn pretty_text_is_indented() {
        let value =
            object! {"a" => array![], "b" => object! {"c" => array![1, object! {"d" => "e"}]}, "f" => object! {}};
        let want = r#"{
  "a": [],
  "b": {
    "c": [
      1,
      {
        "d": "e"
      }
    ]
  },
  "f": {}
}"#;
        assert_eq!(text(encode_pretty(&value)), want);
    }
}
