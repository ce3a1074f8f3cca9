//! Encodes a [`Value`] as YAML in the layout of sigs.k8s.io/yaml: sorted keys, unindented lists, two spaces per level.

use super::{emit::Emitter, flow, order};
use crate::{Map, Str, Value, json::spelling::float_notations, value::write_float};

/// Encodes a document with a trailing newline.
pub fn encode(value: &Value) -> Vec<u8> {
    let mut emitter = Emitter::new();
    emitter.flow_from = flow::first_column(value);
    write(&mut emitter, value, Place { indent: 0, scalar_indent: 2, in_mapping: false });
    emitter.finish()
}

/// The position of a node.
#[derive(Clone, Copy)]
struct Place {
    /// The column where a collection's entries begin.
    indent: usize,
    /// The column of a scalar's continuation lines.
    scalar_indent: usize,
    /// Whether this is a mapping value, where a list is not indented further.
    in_mapping: bool,
}

fn write(emitter: &mut Emitter, value: &Value, place: Place) {
    match value {
        Value::String(_) | Value::Array(_) | Value::Object(_)
            if emitter.flow_from.is_some_and(|from| place.indent >= from) =>
        {
            emitter.indicator(&flow::text(value), true, false);
        }
        Value::Null => emitter.plain("null", place.scalar_indent, false),
        Value::Bool(b) => emitter.plain(if *b { "true" } else { "false" }, place.scalar_indent, false),
        Value::Int(i) => emitter.plain(itoa::Buffer::new().format(*i), place.scalar_indent, false),
        Value::Float(f) if let Some(&exact) = emitter.unsigned.get(&f.to_bits()) => {
            emitter.plain(itoa::Buffer::new().format(exact), place.scalar_indent, false);
        }
        Value::Float(f) => emitter.plain(&float(*f), place.scalar_indent, false),
        Value::String(s) => emitter.string(s, place.scalar_indent, false),
        Value::Array(items) if items.is_empty() => emitter.indicator("[]", true, false),
        Value::Object(members) if members.is_empty() => emitter.indicator("{}", true, false),
        Value::Array(items) => write_list(emitter, items, place),
        Value::Object(members) if let Some(text) = members.sent_text() => {
            let unsigned = |(bits, digits)| Some((bits, str::from_utf8(digits).ok()?.parse::<u64>().ok()?));
            emitter.unsigned = float_notations(text.as_bytes()).into_iter().filter_map(unsigned).collect();
            write_mapping(emitter, members, place.indent);
            emitter.unsigned.clear();
        }
        Value::Object(members) => write_mapping(emitter, members, place.indent),
    }
}

fn write_list(emitter: &mut Emitter, items: &[Value], place: Place) {
    let indent = if place.in_mapping && !emitter.indention { place.indent.saturating_sub(2) } else { place.indent };
    for item in items {
        emitter.indent(indent);
        emitter.indicator("-", true, true);
        write(emitter, item, Place { indent: indent + 2, scalar_indent: indent + 2, in_mapping: false });
    }
}

fn write_mapping(emitter: &mut Emitter, members: &Map, indent: usize) {
    let sorted: Vec<&(Str, Value)> = order::sort(members.iter().collect(), |(name, _)| name);
    let place = Place { indent: indent + 2, scalar_indent: indent + 2, in_mapping: true };
    for (name, value) in sorted {
        emitter.indent(indent);
        if Emitter::is_simple_key(name) {
            emitter.string(name, indent + 2, true);
            emitter.indicator(":", false, false);
        } else {
            emitter.indicator("?", true, true);
            emitter.string(name, indent + 2, false);
            emitter.indent(indent);
            emitter.indicator(":", true, true);
        }
        write(emitter, value, place);
    }
}

/// Formats a float as go-yaml does after reading it from JSON: as digits if they fit an unsigned integer, otherwise
/// with Go's `%g`.
pub(super) fn float(f: f64) -> String {
    let mut json = Vec::new();
    write_float(&mut json, f);
    let json = String::from_utf8(json).expect("numbers are ASCII");
    if json.parse::<u64>().is_ok() || json.parse::<i64>().is_ok() {
        return json;
    }
    general(format!("{f:e}"), || format!("{f}"))
}

/// Formats a 32-bit float with Go's `%g`, as used for float keys.
pub(super) fn general_float_32(f: f32) -> String {
    general(format!("{f:e}"), || format!("{f}"))
}

/// Reformats the shortest scientific notation, using decimal notation for exponents from -4 to 5.
fn general(scientific: String, decimal: impl FnOnce() -> String) -> String {
    let (digits, exponent) = scientific.split_once('e').expect("the e format has an e");
    let exponent: i32 = exponent.parse().expect("the e format ends in an integer");
    if (-4..6).contains(&exponent) {
        return decimal();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}
