//! The runtime cost of calls, which is upstream's.
//!
//! Differs: upstream charges some calls far less than they take (nested comparisons, calls on `dyn` values) and relies
//! on the request's timeout. Here that is counted as *work* and charged at a low rate, so that no expression can run
//! long or fill the memory.

use crate::{
    cost::{CHARACTER, CHECK, LIST, PATTERN_CHARACTER, compares_sizes, selector},
    library::{formats, includes},
    syntax::ast::operator,
    value::Value,
};

/// The units of work that cost 1. A unit is about one value compared, or one byte produced.
pub(super) const WORK_PER_COST: u64 = 50;
/// The work of an evaluation that costs nothing.
pub(super) const FREE_WORK: u64 = 1000;
/// The work of copying a list item.
pub(super) const COPY: u64 = 3;
/// The bytes that are compared in one unit of work.
const BYTES: u64 = 16;
/// Stands for the overloads of `startsWith` and `endsWith`, where their cost is that of the argument.
pub(super) const AFFIX: &str = "string_affix";

fn size(value: &Value) -> u64 {
    match value {
        Value::Optional(Some(inner)) => size(inner),
        other => other.size().unwrap_or(1),
    }
}

fn scaled(n: u64, factor: f64) -> u64 {
    (n as f64 * factor).ceil() as u64
}

fn matching(text: &Value, pattern: u64) -> u64 {
    scaled(size(text) + 1, CHARACTER).saturating_mul(scaled(pattern, PATTERN_CHARACTER))
}

/// Returns the cost of a call. `id` is empty if the overload was not known before evaluation.
pub(super) fn cost(function: &str, id: &str, args: &[Value]) -> u64 {
    match (function, args) {
        (operator::EQUALS, [Value::Opaque(_), _]) => 1,
        ("check", _) => CHECK,
        ("fieldSelector" | "labelSelector", [_, text]) => selector(size(text)),
        ("isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf", [of, ..]) => traversal(of),
        ("url" | "lowerAscii" | "upperAscii" | "substring" | "trim" | "jsonpatch.escapeKey", [of, ..])
        | ("isIP" | "isCIDR" | "cidr" | "quantity" | "isQuantity" | "semver" | "isSemver", [of, ..]) => {
            scaled(size(of), CHARACTER)
        }
        ("ip", [of]) if id != "cidr_ip" => scaled(size(of), CHARACTER),
        ("ip.isCanonical" | "replace" | "split", [of, ..]) => scaled(size(of), 2.0 * CHARACTER),
        ("join", [list, separator @ ..]) => {
            let between = separator.first().map_or(0, size).saturating_mul(size(list).saturating_sub(1));
            let items = list.items().into_iter().flatten().flatten().map(|item| size(&item));
            scaled(items.fold(between, u64::saturating_add), 2.0 * CHARACTER)
        }
        ("find" | "findAll", [text, pattern, ..]) => matching(text, size(pattern)),
        ("containsIP" | "containsCIDR", [of, other, ..]) => {
            let parsed = if id.ends_with("_string") { scaled(size(other), CHARACTER) } else { 0 };
            let masked = if function == "containsCIDR" { scaled(size(of), CHARACTER) + 1 } else { 0 };
            scaled(2 * size(of), CHARACTER) + masked + parsed
        }
        ("validate", [format, text]) => matching(text, formats::pattern_size(format)),
        _ => of_overload(id, args),
    }
}

fn of_overload(id: &str, args: &[Value]) -> u64 {
    let list = |items: u64| items.saturating_add(1 + LIST);
    let count = |n: i64| u64::try_from(n).unwrap_or(0);
    match (id, args) {
        (
            "starts_with_string" | "ends_with_string" | "string_to_bytes" | "bytes_to_string" | "string_format"
            | "strings_quote",
            [of, ..],
        ) => scaled(size(of), CHARACTER),
        (AFFIX, [_, affix]) => scaled(size(affix), CHARACTER),
        (includes::GENERAL, [of, _]) => traversal(of),
        ("in_list", [_, list]) => size(list),
        ("matches_string", [text, pattern]) => matching(text, size(pattern)),
        ("contains_string", [text, part]) => {
            scaled(size(text), CHARACTER).saturating_mul(scaled(size(part), CHARACTER))
        }
        ("add_string" | "add_bytes", [a, b]) => scaled(size(a) + size(b), CHARACTER),
        (_, [a, b]) if compares_sizes(id) => scaled(size(a).min(size(b)), CHARACTER),
        ("list_sets_contains_list" | "list_sets_intersects_list", [a, b]) => 1 + size(a) * size(b),
        ("list_sets_equivalent_list", [a, b]) => 1 + 2 * size(a) * size(b),
        ("lists_range", [Value::Int(n)]) => list(count(*n)),
        ("list_slice", [of, Value::Int(from), Value::Int(to)]) => {
            list(count(*to).min(size(of)).saturating_sub(count(*from)))
        }
        ("list_reverse" | "list_flatten", [of]) => list(size(of)),
        ("list_flatten_int", [of, Value::Int(depth)]) => list(size(of).saturating_mul(count(*depth))),
        (_, [.., of]) if id == "list_distinct" || id.ends_with("_sort") || id.ends_with("_sortByAssociatedKeys") => {
            let of_text = matches!(of.item(0), Some(Ok(Value::String(_) | Value::Bytes(_))));
            list(((size(of) * size(of)) as f64 * if of_text { 2.0 + CHARACTER } else { 2.0 }) as u64)
        }
        _ => 1,
    }
}

/// Returns the cost of traversing a whole value.
fn traversal(value: &Value) -> u64 {
    match value {
        Value::String(s) => (s.len() as f64 * CHARACTER) as u64,
        Value::Bytes(b) => (b.len() as f64 * CHARACTER) as u64,
        other => match (other.items(), other.keys()) {
            (Some(items), _) => items.map(|item| item.map_or(1, |item| traversal(&item))).sum(),
            (_, Some(keys)) => {
                let value = |key| other.entry(key).and_then(Result::ok).map_or(1, |value| traversal(&value));
                keys.iter().map(|key| traversal(&key.value()) + value(key)).sum()
            }
            _ => 1,
        },
    }
}

/// Returns the work of a call that its cost may not cover. Counting stops beyond `most`.
pub(super) fn work(function: &str, args: &[Value], most: u64) -> u64 {
    let weight = |value: &Value| value.weight(BYTES, most);
    let nested = |list: &Value| weight(list).saturating_sub(size(list));
    match (function, args) {
        (_, [Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Double(_), ..]) if function != operator::IN => 0,
        (operator::ADD, [Value::String(a), Value::String(b)]) => (a.len() + b.len()) as u64,
        (operator::ADD, [Value::Bytes(a), Value::Bytes(b)]) => (a.len() + b.len()) as u64,
        (operator::ADD, [a, b]) => COPY * (size(a) + size(b)),
        (operator::EQUALS | operator::NOT_EQUALS, [Value::String(_), _] | [_, Value::Null]) => 0,
        (operator::EQUALS | operator::NOT_EQUALS, [a, b]) if size(a) == size(b) => weight(a),
        (operator::IN, [wanted, list]) if list.items().is_some() => size(list).saturating_mul(weight(wanted)),
        ("replace", [Value::String(text), Value::String(old), Value::String(new), limit @ ..]) => {
            let limit = if let [Value::Int(limit)] = limit { usize::try_from(*limit).ok() } else { None };
            let times = text.matches(old.as_str()).take(limit.unwrap_or(usize::MAX)).count();
            (times as u64).saturating_mul(new.len() as u64)
        }
        ("format", [_, list]) => list.weight(1, most),
        ("isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes" | "join", [list, ..]) => {
            weight(list)
        }
        ("flatten" | "optional.unwrap" | "unwrapOpt", [list, ..]) => COPY * list.weight(u64::MAX, most),
        ("sort" | "@sortByAssociatedKeys", [.., keys]) => weight(keys) * u64::from(size(keys).max(1).ilog2()),
        ("distinct", [list]) => nested(list).saturating_mul(size(list)),
        ("sets.contains" | "sets.intersects" | "sets.equivalent", [a, b]) => {
            nested(a).saturating_mul(size(b)).min(nested(b).saturating_mul(size(a)))
        }
        (_, [text @ (Value::String(_) | Value::Bytes(_)), ..]) if function.starts_with('_') => weight(text),
        ("string" | "bytes" | "charAt" | "isURL", [text, ..]) => weight(text),
        _ => 0,
    }
}
