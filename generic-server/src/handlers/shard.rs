//! Collection sharding: `shardSelector=shardRange(object.metadata.uid, '0x0000000000000000', '0x8000000000000000')`
//! selects objects whose UID hashes into a range, so several clients can split a collection. Requires the
//! ShardedListAndWatch feature gate.

use apimachinery::{Str, Value, codec::json::scan, go_text::quote};
use cel::syntax::{
    ast::{Call, Expr, ExprKind, Literal, operator},
    parse,
};
use storage::cache::Object;

/// One more than the greatest hash.
const END: &str = "0x10000000000000000";
/// The number of digits in a hash.
const DIGITS: usize = 16;

/// The field that is hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    Uid,
    Namespace,
}

/// A range of hashes with an exclusive end.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    start: Str,
    end: Str,
    /// The numeric bounds.
    numbers: std::ops::Range<u128>,
}

/// A selection by hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shard {
    key: Key,
    ranges: Vec<Range>,
}

impl Shard {
    /// Parses a selector.
    ///
    /// # Errors
    /// Returns upstream's message if the selector is invalid.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() {
            return Err("empty shard selector is not allowed; omit the parameter for unfiltered lists".to_owned());
        }
        let parsed = parse(text).map_err(|issues| {
            let first = issues.iter().next().map(|issue| issue.message.clone()).unwrap_or_default();
            format!("CEL parse error: {first}")
        })?;
        let mut found = Vec::new();
        collect(&parsed.expr, &mut found)?;
        let [(key, _), others @ ..] = found.as_slice() else { return Err("no shard range".to_owned()) };
        if let Some((other, _)) = others.iter().find(|(other, _)| other != key) {
            return Err(format!(
                "all shard ranges must use the same field, got {:?} and {:?}",
                key.path(),
                other.path()
            ));
        }
        Ok(Shard { key: *key, ranges: found.into_iter().map(|(_, range)| range).collect() })
    }

    /// Returns whether an object is in the shard.
    pub(super) fn matches(&self, object: &Object) -> bool {
        match self.key {
            Key::Namespace => self.has(object.namespace().unwrap_or("")),
            Key::Uid => self.has(&scan::text(&object.json(), &["metadata", "uid"]).unwrap_or_default()),
        }
    }

    /// Returns whether an uncached object is in the shard.
    pub(super) fn matches_value(&self, object: &Value) -> bool {
        let member = if self.key == Key::Uid { "uid" } else { "namespace" };
        self.has(object.str_at(&["metadata", member]).unwrap_or_default())
    }

    fn has(&self, value: &str) -> bool {
        let hash = u128::from(apimachinery::fnv::fnv1a::<u64>(value.as_bytes()));
        self.ranges.iter().any(|range| range.numbers.contains(&hash))
    }

    /// Formats the selector for list metadata.
    pub(super) fn text(&self) -> String {
        let one = |range: &Range| format!("shardRange({}, '{}', '{}')", self.key.path(), range.start, range.end);
        self.ranges.iter().map(one).collect::<Vec<_>>().join(" || ")
    }
}

impl Key {
    fn path(self) -> &'static str {
        match self {
            Key::Uid => "object.metadata.uid",
            Key::Namespace => "object.metadata.namespace",
        }
    }
}

/// Collects the ranges of one or more `shardRange` calls joined by `||`.
fn collect(expr: &Expr, found: &mut Vec<(Key, Range)>) -> Result<(), String> {
    let ExprKind::Call(call) = &expr.kind else {
        return Err(format!("unexpected expression kind {}; expected shardRange() call or || operator", kind(expr)));
    };
    match (call.function.as_str(), call.args.as_slice()) {
        (operator::OR, [left, right]) => {
            collect(left, found)?;
            collect(right, found)
        }
        ("shardRange", _) => {
            found.push(range(call)?);
            Ok(())
        }
        (other, _) => Err(format!("unsupported function {other:?}; only shardRange() and || are allowed")),
    }
}

fn range(call: &Call) -> Result<(Key, Range), String> {
    let [path, start, end] = call.args.as_slice() else {
        return Err(format!("shardRange() requires exactly 3 arguments, got {}", call.args.len()));
    };
    let path = field_path(path).map_err(|why| format!("shardRange() first argument: {why}"))?;
    let key = [Key::Uid, Key::Namespace].into_iter().find(|key| key.path() == path).ok_or_else(|| {
        format!("unsupported field path {}; supported: object.metadata.uid, object.metadata.namespace", quote(&path))
    })?;
    let (start, first) = hexadecimal(start, "hexStart")?;
    let (end, last) = hexadecimal(end, "hexEnd")?;
    if first >= last {
        return Err(format!("shard range start {start} must be less than end {end}"));
    }
    Ok((key, Range { start, end, numbers: first..last }))
}

fn field_path(expr: &Expr) -> Result<String, String> {
    match &expr.kind {
        ExprKind::Ident(name) => Ok(name.to_string()),
        ExprKind::Select(select) if !select.test => Ok(format!("{}.{}", field_path(&select.operand)?, select.field)),
        _ => Err(format!("expected field path (e.g. object.metadata.uid), got expression kind {}", kind(expr))),
    }
}

fn hexadecimal(expr: &Expr, name: &str) -> Result<(Str, u128), String> {
    let text = match &expr.kind {
        ExprKind::Literal(Literal::String(text)) => text.clone(),
        ExprKind::Literal(other) => return Err(format!("{name} must be a string literal, got {}", go_type(other))),
        _ => return Err(format!("{name} must be a string literal (e.g. '0xff'), got expression kind {}", kind(expr))),
    };
    let Some(digits) = text.strip_prefix("0x") else {
        return Err(format!("{name} must have '0x' prefix, got {}", quote(&text)));
    };
    if digits.is_empty() {
        return Err(format!("{name}: hex value is required after '0x'"));
    }
    if digits.len() > DIGITS + 1 {
        return Err(format!(
            "{name}: hex value too long ({} chars, max {}): {}",
            digits.len(),
            DIGITS + 1,
            quote(digits)
        ));
    }
    if let Some(odd) = digits.chars().find(|c| !matches!(c, '0'..='9' | 'a'..='f')) {
        return Err(format!("{name}: invalid hex character {} in {}", quote(&odd.to_string()), quote(&text)));
    }
    if digits.len() > DIGITS && text != *END {
        return Err(format!("{name}: 17-digit hex value must be '{END}' (2^64), got {}", quote(&text)));
    }
    if digits.len() < DIGITS {
        let meant = format!("0x{digits:0>DIGITS$}");
        let found = text.as_str();
        return Err(format!(
            "{name} must be a 0x-prefixed 16-digit hex value, got {found:?} (did you mean {meant:?}?)"
        ));
    }
    let number = u128::from_str_radix(digits, 16).map_err(|error| error.to_string())?;
    Ok((text, number))
}

/// Returns upstream's number for an expression kind.
fn kind(expr: &Expr) -> u8 {
    match &expr.kind {
        ExprKind::Call(_) => 1,
        ExprKind::Fold(_) => 2,
        ExprKind::Ident(_) => 3,
        ExprKind::List(_) => 4,
        ExprKind::Literal(_) => 5,
        ExprKind::Map(_) => 6,
        ExprKind::Select(_) => 7,
        ExprKind::Struct(_) => 8,
    }
}

/// Returns the Go type name of a literal.
fn go_type(literal: &Literal) -> &'static str {
    match literal {
        Literal::Null => "structpb.NullValue",
        Literal::Bool(_) => "bool",
        Literal::Int(_) => "int64",
        Literal::Uint(_) => "uint64",
        Literal::Double(_) => "float64",
        Literal::String(_) => "string",
        Literal::Bytes(_) => "[]uint8",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_halves_hold_every_object_once() {
        let half = |range: &str| Shard::parse(&format!("shardRange(object.metadata.uid, {range})")).expect("a range");
        let first = half("'0x0000000000000000', '0x8000000000000000'");
        let second = half("'0x8000000000000000', '0x10000000000000000'");
        for uid in ["", "a", "f8f61e6b-74b1-4e2c-b1f5-5a8b0a0f6d2b", "00000000-0000-0000-0000-000000000000"] {
            assert!(first.has(uid) != second.has(uid), "{uid}");
        }
    }

    #[test]
    fn ranges_are_joined_and_told_as_they_were_asked_for() {
        let text = "shardRange(object.metadata.namespace, '0x0000000000000000', '0x4000000000000000') || \
                    shardRange(object.metadata.namespace, '0xc000000000000000', '0x10000000000000000')";
        let shard = Shard::parse(text).expect("two ranges");
        assert_eq!(shard.text(), text);
        assert_eq!(shard.ranges.len(), 2);
    }

    #[test]
    fn what_is_no_selector_is_refused_in_upstreams_words() {
        let check = |text: &str, expect: &str| assert_eq!(Shard::parse(text), Err(expect.to_owned()), "{text}");
        check(" ", "empty shard selector is not allowed; omit the parameter for unfiltered lists");
        check("true", "unexpected expression kind 5; expected shardRange() call or || operator");
        check("size('a')", "unsupported function \"size\"; only shardRange() and || are allowed");
        check("shardRange()", "shardRange() requires exactly 3 arguments, got 0");
        let with = |range: &str| format!("shardRange(object.metadata.uid, {range})");
        check(
            "shardRange(object.metadata.name, '0x0', '0x1')",
            "unsupported field path \"object.metadata.name\"; supported: object.metadata.uid, object.metadata.namespace",
        );
        check(
            &with("'0x0', '0x1'"),
            "hexStart must be a 0x-prefixed 16-digit hex value, got \"0x0\" (did you mean \"0x0000000000000000\"?)",
        );
        check(&with("1, 2"), "hexStart must be a string literal, got int64");
        check(&with("'1', '2'"), "hexStart must have '0x' prefix, got \"1\"");
        check(
            &with("'0x0000000000000000', '0x20000000000000000'"),
            "hexEnd: 17-digit hex value must be '0x10000000000000000' (2^64), got \"0x20000000000000000\"",
        );
        check(
            &with("'0x8000000000000000', '0x8000000000000000'"),
            "shard range start 0x8000000000000000 must be less than end 0x8000000000000000",
        );
        let (uid, namespace) = (
            with("'0x0000000000000000', '0x8000000000000000'"),
            "shardRange(object.metadata.namespace, '0x0000000000000000', '0x8000000000000000')",
        );
        check(
            &format!("{uid} || {namespace}"),
            "all shard ranges must use the same field, got \"object.metadata.uid\" and \"object.metadata.namespace\"",
        );
    }
}
