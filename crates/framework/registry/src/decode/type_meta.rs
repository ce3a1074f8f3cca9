//! Detects a document's type as Go's decoder does before decoding the rest.

use std::collections::HashMap;

use apimachinery::{Value, codec::json::scan, meta::go_text::json_type_name};

/// The reason why a document's apiVersion and kind cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TypeMetaError {
    /// One of the two fields is not a string.
    #[error(
        "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go struct field .{key} of \
         type string"
    )]
    NotAString {
        /// The field's name.
        key: &'static str,
        /// The JSON type of its value.
        found: &'static str,
    },
    /// The document is malformed CBOR.
    #[error("unable to determine group/version/kind: {0}")]
    Cbor(#[from] apimachinery::codec::cbor::CborError),
}

/// Returns Go's type detection error for a kind or apiVersion that is not a string.
pub fn no_text_in(document: &Value) -> Option<String> {
    ["apiVersion", "kind"].into_iter().find_map(|key| type_text(document, key, None).err()).map(|why| why.to_string())
}

/// Returns a document's `kind` or `apiVersion`, or an empty string if absent. As in Go's type detection, field names
/// match case-insensitively and the last match wins: in the order of `text` if the document came from JSON, otherwise
/// in name order.
pub fn type_text(document: &Value, key: &'static str, text: Option<&[u8]>) -> Result<String, TypeMetaError> {
    let members = document.as_object().into_iter().flatten();
    let named = members.map(|(name, value)| (name.as_str(), value)).filter(|(name, _)| is_called(name, key));
    let mut named: Vec<(&str, &Value)> = named.collect();
    if let (2.., Some(text)) = (named.len(), text) {
        let order = scan::names(text);
        let spellings = order.iter().enumerate().filter(|(_, name)| is_called(name, key));
        let last: HashMap<&str, usize> = spellings.map(|(at, name)| (&**name, at)).collect();
        named.sort_by_key(|(name, _)| last.get(*name).copied());
    }
    let mut found = "";
    for (_, value) in named {
        match value {
            Value::Null => {}
            Value::String(text) => found = text,
            other => return Err(TypeMetaError::NotAString { key, found: json_type_name(other) }),
        }
    }
    Ok(found.to_owned())
}

/// Returns whether Go's decoder matches a member name to `key`: with case folding, including the Kelvin sign.
fn is_called(name: &str, key: &str) -> bool {
    match name.is_ascii() {
        true => name.eq_ignore_ascii_case(key),
        false => name.replace('\u{212a}', "k").replace('\u{17f}', "s").eq_ignore_ascii_case(key),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(text: &str, in_text: &str, by_name: &str) {
        let document = json::decode(text.as_bytes()).expect(text);
        let found = |text: Option<&[u8]>| type_text(&document, "kind", text).unwrap_or_else(|why| why.to_string());
        assert_eq!(found(Some(text.as_bytes())), in_text, "{text}");
        assert_eq!(found(None), by_name, "{text}");
    }

    #[test]
    fn the_last_member_of_the_name_in_any_case_is_the_kind() {
        check(r#"{"kind":"A"}"#, "A", "A");
        check(r#"{"KIND":"A"}"#, "A", "A");
        check("{\"\u{212a}ind\":\"A\"}", "A", "A");
        check(r#"{"kind":"A","KIND":"B"}"#, "B", "A");
        check(r#"{"KIND":"B","kind":"A","Kind":null}"#, "A", "A");
        check(r#"{"kinds":"A"}"#, "", "");
    }

    #[test]
    fn a_kind_is_a_string() {
        let why = "couldn't get version/kind; json parse error: json: cannot unmarshal number into Go struct field .kind of type string";
        check(r#"{"kind":"A","Kind":5}"#, why, why);
    }

    #[test]
    fn the_last_of_all_spellings_is_found_among_many_fields() {
        let spell = |bits: usize| -> String {
            let letters = "apiversion".char_indices();
            letters.map(|(i, c)| if bits & (1 << i) == 0 { c } else { c.to_ascii_uppercase() }).collect()
        };
        let names = (0..1024).map(spell).chain((0..100_000).map(|i| format!("{i:010}")));
        let fields: Vec<String> = names.map(|name| format!("{name:?}:{name:?}")).collect();
        let text = format!("{{{}}}", fields.join(","));
        let document = json::decode(text.as_bytes()).expect("valid JSON");
        assert_eq!(type_text(&document, "apiVersion", Some(text.as_bytes())).expect("a string"), "APIVERSION");
    }
}
