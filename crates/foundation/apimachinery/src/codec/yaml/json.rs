//! Reads a YAML document that is a JSON object, which is how client libraries send an applied configuration.
//!
//! Differs: upstream reads it as YAML 1.1, which is no superset of JSON. That changes U+0085, and the spaces around
//! U+2028 and U+2029. It refuses U+007F to U+009F, surrogate pairs, long keys, and a line break before a colon.

use std::collections::HashSet;

use encoding_rs::UTF_8;

use super::resolve::Scalar;
use crate::{Str, Value, go_text::quote, json};

/// Decodes a JSON object, and returns whether it has duplicate keys. Returns `None` for any other text.
pub(super) fn decode(bytes: &[u8]) -> Option<(Value, bool)> {
    let (text, is_malformed) = UTF_8.decode_with_bom_removal(bytes);
    let bytes = text.as_bytes();
    if is_malformed || !bytes.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let (value, duplicates) = json::decode_strict(bytes).ok()?;
    Some((if has_float(&value) { with_integers(&value) } else { value }, !duplicates.is_empty()))
}

fn has_float(value: &Value) -> bool {
    match value {
        Value::Float(_) => true,
        Value::Array(items) => items.iter().any(has_float),
        Value::Object(members) => members.values().any(has_float),
        _ => false,
    }
}

/// Makes integers of whole floats, as YAML does.
fn with_integers(value: &Value) -> Value {
    match value {
        Value::Float(f) => Scalar::Float(*f).into_value().unwrap_or_default(),
        Value::Array(items) => items.iter().map(with_integers).collect(),
        Value::Object(members) => Value::Object(members.iter().map(|(k, v)| (k.clone(), with_integers(v))).collect()),
        other => other.clone(),
    }
}

/// An open object or list.
#[derive(Default)]
struct Open {
    keys: HashSet<Str>,
    /// The report of the current key, which is due once its value ends.
    duplicate: Option<String>,
}

/// Reports up to `max` duplicate keys of valid JSON as go-yaml does, each with the line on which its value begins.
pub(super) fn duplicates(bytes: &[u8], max: usize) -> Vec<String> {
    let (mut found, mut open) = (Vec::new(), Vec::<Open>::new());
    let (mut at, mut line, mut string) = (0, 1, 0..0);
    while at < bytes.len() && found.len() < max {
        match (bytes[at], open.last_mut()) {
            (b'\n', _) => line += 1,
            (b'{' | b'[', _) => open.push(Open::default()),
            (b'}' | b']', _) => found.extend(open.pop().and_then(|closed| closed.duplicate)),
            (b',', Some(current)) => found.extend(current.duplicate.take()),
            (b'"', _) => {
                let start = at;
                at += 1;
                while let Some(byte) = bytes.get(at).filter(|byte| **byte != b'"') {
                    // YAML 1.1 breaks lines at U+0085, U+2028 and U+2029 too.
                    line += usize::from(matches!(bytes[at..], [0xc2, 0x85, ..] | [0xe2, 0x80, 0xa8 | 0xa9, ..]));
                    at += if *byte == b'\\' { 2 } else { 1 };
                }
                string = start..at + 1;
            }
            (b':', Some(current)) => {
                let key = json::decode(&bytes[string.clone()]).unwrap_or_default();
                if let Some(key) = current.keys.replace(key.as_shared_str().cloned().unwrap_or_default()) {
                    let space = bytes[at + 1..].iter().take_while(|byte| byte.is_ascii_whitespace());
                    let line = line + space.filter(|byte| **byte == b'\n').count();
                    current.duplicate = Some(format!("line {line}: key {} already set in map", quote(&key)));
                }
            }
            _ => {}
        }
        at += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::{
        codec::yaml::{decode, decode_fully},
        json,
    };

    #[test]
    fn agrees_with_the_yaml_parser() {
        for text in [
            r##"{"a":{"<<":{"b":-0},"on":[true,null,"yes",{}]},"c":"\u003c\/\b\"#: {","d": [ 1 ]}"##,
            "{\"a\":9223372036854775807}\n",
            r#"{"a":[1.0,1.5,1e3,-0.0,1E+30,9223372036854775808],"b":1e400}"#,
            r#"{"a":[1.0,1.5,1e3,-0.0,1E+30,9223372036854775808]}"#,
            "{\"a\":1,\"\\u0061\":\n{\"b\\\"\":\"\\\\\",\n\"b\\\"\":[{\"a\":\":\"}]},\n\"a\":2}",
        ] {
            // The comment makes it YAML only.
            assert_eq!(decode_fully(text.as_bytes()), decode_fully(format!("{text} #").as_bytes()), "{text}");
        }
    }

    #[test]
    fn json_keeps_its_meaning() {
        let characters = (' '..='\u{a0}').chain("\u{2028}\u{2029}\u{feff}\u{fffe}\u{ffff}\u{1f680}".chars());
        let strings = characters.filter(|c| !matches!(c, '"' | '\\')).map(|c| format!("a {c} b"));
        for string in strings.chain([r"\ud83d\ude00".to_owned(), r"\ud83d".to_owned(), "k".repeat(2000)]) {
            for rest in ["", r#","f":0.5"#, r#","d":1,"d":2"#] {
                let text = format!("\t{{\"{string}\"\r\n:\n\t\"{string}\"{rest}}}\n");
                let expected = json::decode(text.as_bytes()).expect("JSON");
                assert_eq!(decode(text.as_bytes()).as_ref(), Ok(&expected), "{text:?}");
                let decoded = decode_fully(text.as_bytes()).expect("JSON");
                assert_eq!(decoded.value, expected, "{text:?}");
                assert_eq!(decoded.duplicates.is_some(), rest.contains('d'), "{text:?}");
                assert_eq!(decoded.warnings.len(), usize::from(string == r"\ud83d"), "{text:?}");
            }
        }
    }
}
