//! Flow style, for documents whose indentation would take far more memory than their content.
//!
//! Differs: upstream always writes block style, where one object can take gigabytes.

use std::fmt::Write as _;

use super::{
    emit::Emitter,
    encode::float,
    style::{is_break, is_printable},
};
use crate::{Value, json};

/// The most indentation, in bytes, that a document in block style may have.
const MAX_INDENTATION: usize = 32 << 20;

/// Returns the column from which a document needs flow style, if it does.
pub(super) fn first_column(document: &Value) -> Option<usize> {
    (indentation(document, 0) > MAX_INDENTATION).then_some(12)
}

/// Returns an upper bound on the indentation of a value that begins at `column`.
fn indentation(value: &Value, column: usize) -> usize {
    // Text may be folded at any space or line break.
    let folds = |text: &str| column * text.chars().filter(|c| *c == ' ' || is_break(*c)).count();
    column
        + match value {
            Value::String(text) => folds(text),
            Value::Array(items) => items.iter().map(|item| indentation(item, column + 2)).sum(),
            Value::Object(members) => members.iter().map(|(name, v)| folds(name) + indentation(v, column + 2)).sum(),
            _ => 0,
        }
}

/// Formats a value on one line.
pub(super) fn text(value: &Value) -> String {
    let mut out = String::new();
    write(&mut out, value);
    out
}

fn write(out: &mut String, value: &Value) {
    match value {
        Value::Array(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                out.push_str(if i == 0 { "" } else { ", " });
                write(out, item);
            }
            out.push(']');
        }
        Value::Object(members) => {
            out.push('{');
            for (i, (name, value)) in members.iter().enumerate() {
                out.push_str(if i == 0 { "" } else { ", " });
                out.push_str(if Emitter::is_simple_key(name) { "" } else { "? " });
                quote(out, name);
                out.push_str(": ");
                write(out, value);
            }
            out.push('}');
        }
        Value::String(text) => quote(out, text),
        Value::Float(number) => out.push_str(&float(*number)),
        scalar => out.push_str(&json::encode_text(scalar)),
    }
}

fn quote(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if is_printable(c) && !is_break(c) => out.push(c),
            c => write!(out, "\\u{:04x}", u32::from(c)).expect("a String takes all writes"),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use crate::{Value, array, codec::yaml, object};

    #[test]
    fn deep_wide_document_stays_small() {
        let odd = object! { "k".repeat(2000) => "a\n\"\\\u{7f}\u{85}😀", "n" => array![1.5, true, Value::Null, "1"] };
        let wide = object! { "odd" => odd, "text" => "a ".repeat(200_000) };
        let document = (0..100).fold(wide, |inner, _| object! { "a" => inner });
        let text = yaml::encode(&document);
        assert!(text.len() < 500_000, "{}", text.len());
        assert!(yaml::decode(&text).expect("YAML") == document);
    }
}
