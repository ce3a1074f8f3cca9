//! A shortcut for YAML that is compact JSON, which is how client libraries send an applied configuration.

use crate::{Value, json};

/// The length of a key that YAML accepts even if all of it is escaped.
const MAX_KEY: usize = 128;

/// Decodes an object on one line, if JSON and YAML are sure to agree about it and it loses nothing.
pub(super) fn decode(bytes: &[u8]) -> Option<Value> {
    let line = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let is_printable = || line.iter().fold(true, |all, byte| all & (b' '..=b'~').contains(byte));
    // YAML has no surrogate pairs.
    let has_surrogate =
        || memchr::memchr_iter(b'\\', line).any(|at| matches!(line.get(at + 1..at + 3), Some([b'u', b'd' | b'D'])));
    if !line.starts_with(b"{\"") || !is_printable() || has_surrogate() {
        return None;
    }
    let (value, duplicates) = json::decode_strict(line).ok()?;
    (duplicates.is_empty() && is_unambiguous(&value)).then_some(value)
}

/// Returns whether a value has no long keys and no floats, since YAML makes integers of the whole ones.
fn is_unambiguous(value: &Value) -> bool {
    match value {
        Value::Float(_) => false,
        Value::Array(items) => items.iter().all(is_unambiguous),
        Value::Object(members) => members.iter().all(|(key, value)| key.len() <= MAX_KEY && is_unambiguous(value)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::yaml;

    #[test]
    fn agrees_with_the_yaml_parser() {
        for text in [
            r##"{"a":{"<<":{"b":-0},"on":[true,null,"yes",{}]},"c":"\u003c\/\b\"#: {","d": [ 1 ]}"##,
            "{\"a\":9223372036854775807}\n",
        ] {
            assert_eq!(decode(text.as_bytes()), Some(yaml::decode(text.as_bytes()).expect(text)), "{text}");
        }
    }

    #[test]
    fn leaves_differences_to_the_yaml_parser() {
        let long_key = format!(r#"{{"{}":1}}"#, "k".repeat(2000));
        for text in [
            r#"{"a":1.0}"#,
            r#"{"a":1,"a":2}"#,
            r#"{"a":"\ud83d\ude00"}"#,
            "{\"a\":\"\u{85}\"}",
            "{\"a\"\n:1}",
            &long_key,
        ] {
            assert_eq!(decode(text.as_bytes()), None, "{text}");
        }
    }
}
