//! Formats values as Go does in messages: quoted strings, numbers and JSON.

use std::{fmt::Write, sync::LazyLock};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regex_syntax::hir::{Class, ClassUnicodeRange, Hir, HirKind};

use crate::Value;

/// Returns the length that counts toward a limit in bytes. U+FFFD counts as the one byte that it replaces in a string
/// that is not UTF-8, which upstream keeps: a client may have cut its text at the limit, in the middle of a character.
pub fn counted_len(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { text.len() - 2 * text.matches(char::REPLACEMENT_CHARACTER).count() }
}

/// Returns an I/O error's message without the code that Rust appends: `Permission denied`.
pub fn io_message(error: &std::io::Error) -> String {
    let mut text = error.to_string();
    text.truncate(text.find(" (os error").unwrap_or(text.len()));
    text
}

/// Formats an I/O error as Go does: `permission denied`.
pub fn io_error(error: &std::io::Error) -> String {
    io_message(error).to_lowercase()
}

/// Quotes a string like Go's `%q`: double quotes, with Go's escapes for control and unprintable characters.
pub fn quote(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            ' '..='~' => out.push(c),
            '\x07' => out.push_str("\\a"),
            '\x08' => out.push_str("\\b"),
            '\x0c' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\x0b' => out.push_str("\\v"),
            c if c < '\u{80}' => push_escape(&mut out, format_args!("\\x{:02x}", c as u32)),
            c if is_print(c) => out.push(c),
            c if c <= '\u{ffff}' => push_escape(&mut out, format_args!("\\u{:04x}", c as u32)),
            c => push_escape(&mut out, format_args!("\\U{:08x}", c as u32)),
        }
    }
    out.push('"');
    out
}

/// Displays a string as [`quote`] does, for a message that may never be formatted.
#[derive(Clone, Copy, Debug)]
pub struct Quoted<'a>(pub &'a str);

impl std::fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&quote(self.0))
    }
}

fn push_escape(out: &mut String, args: std::fmt::Arguments<'_>) {
    out.write_fmt(args).expect("writing to a String does not fail");
}

/// Escapes `&`, `<` and `>`, as upstream does in its errors. That suffices for the content of an HTML element.
pub fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Percent-encodes the key of a user's `extra` for the name of a header, as client-go does.
pub fn escape_header_key(key: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'!')
        .remove(b'#')
        .remove(b'$')
        .remove(b'&')
        .remove(b'\'')
        .remove(b'*')
        .remove(b'+')
        .remove(b'-')
        .remove(b'.')
        .remove(b'^')
        .remove(b'_')
        .remove(b'`')
        .remove(b'|')
        .remove(b'~');
    utf8_percent_encode(key, ESCAPED).to_string()
}

/// Returns whether Go's unicode.IsPrint accepts the character: letters, marks, numbers, punctuation, symbols, and no
/// space except U+0020.
pub fn is_print(c: char) -> bool {
    if c < '\u{80}' {
        return (' '..='~').contains(&c);
    }
    static PRINTABLE: LazyLock<Vec<ClassUnicodeRange>> =
        LazyLock::new(|| match regex_syntax::parse(r"[\pL\pM\pN\pP\pS]").map(Hir::into_kind) {
            Ok(HirKind::Class(Class::Unicode(class))) => class.ranges().to_vec(),
            _ => unreachable!("it is a class"),
        });
    PRINTABLE.get(PRINTABLE.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
}

/// Formats a float like Go's `%v`: the shortest digits, with an exponent below 1e-4 and from 1e6 up.
pub fn float(f: f64) -> String {
    let size = f.abs();
    if f == 0.0 || (1e-4..1e6).contains(&size) {
        return f.to_string();
    }
    if f.is_nan() {
        return "NaN".to_owned();
    }
    if f.is_infinite() {
        return if f > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    let text = format!("{f:e}");
    let (digits, exponent) = text.split_once('e').expect("the e format has an e");
    match exponent.strip_prefix('-') {
        Some(e) => format!("{digits}e-{e:0>2}"),
        None => format!("{digits}e+{exponent:0>2}"),
    }
}

/// Lowers a string like Go's strings.ToLower, which maps each character to exactly one.
pub fn to_lower(text: &str) -> String {
    text.chars().map(|c| c.to_lowercase().next().unwrap_or(c)).collect()
}

/// Parses a boolean like Go's strconv.ParseBool.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Returns the type that Go decodes a value into, as `%T` prints it.
pub fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Int(_) => "int64",
        Value::Float(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// Returns Go's name for the type of a JSON value.
pub fn json_type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Int(_) | Value::Float(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// The error for a document that has no type because it is not an object. Displays as Go's type detection error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go value of type struct {{ APIVersion \
     string \"json:\\\"apiVersion,omitempty\\\"\"; Kind string \"json:\\\"kind,omitempty\\\"\" }}"
)]
pub struct NotAnObject {
    /// The actual type, as Go names it.
    pub found: &'static str,
}

/// A type mismatch between a value and its field. Displays Go's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("json: cannot unmarshal {found} into Go struct field {field} of type {expected}")]
pub struct WrongType {
    /// The actual type, as Go names it.
    pub found: &'static str,
    /// The field, as Go names it: `Policy.spec`.
    pub field: String,
    /// The expected Go type.
    pub expected: String,
}

impl WrongType {
    /// Creates the error for a value that does not match its field's type.
    pub fn of(found: &Value, field: impl Into<String>, expected: impl Into<String>) -> Self {
        WrongType { found: json_type_name(found), field: field.into(), expected: expected.into() }
    }

    /// Reads the parts of the error from a decoder's message. Another message is kept whole as the expected type.
    pub fn from_message(message: &str) -> Self {
        let parts = message.strip_prefix("json: cannot unmarshal ").and_then(|rest| {
            let (found, rest) = rest.split_once(" into Go struct field ")?;
            let found = ["bool", "number", "string", "array", "object"].into_iter().find(|name| *name == found)?;
            Some((found, rest.split_once(" of type ")?))
        });
        let (found, (field, expected)) = parts.unwrap_or(("value", ("", message)));
        WrongType { found, field: field.to_owned(), expected: expected.to_owned() }
    }
}

impl NotAnObject {
    /// Creates the error for a non-object document.
    pub fn of(document: &Value) -> Self {
        NotAnObject { found: json_type_name(document) }
    }
}

/// Returns Go's error message for reading the type of a document that is not an object.
pub fn no_type_in(document: &Value) -> String {
    NotAnObject::of(document).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_as_go_quotes_it() {
        for (text, want) in [
            ("", r#""""#),
            ("a \"b\" \\", r#""a \"b\" \\""#),
            ("\n\t\x01\x7f\x07", r#""\n\t\x01\x7f\a""#),
            ("grüße ✓ 😀", "\"grüße ✓ 😀\""),
            ("e\u{301}", "\"e\u{301}\""),
            ("a\u{200b}b\u{a0}", r#""a\u200bb\u00a0""#),
            ("\u{e0001}", r#""\U000e0001""#),
        ] {
            assert_eq!(quote(text), want);
            assert_eq!(Quoted(text).to_string(), want);
        }
    }

    #[test]
    fn floats_print_as_in_go() {
        for (f, want) in [
            (0.35, "0.35"),
            (2.0, "2"),
            (0.0001, "0.0001"),
            (0.00001, "1e-05"),
            (999_999.0, "999999"),
            (1e6, "1e+06"),
            (1e21, "1e+21"),
        ] {
            assert_eq!(float(f), want);
        }
    }
}
