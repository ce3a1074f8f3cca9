//! Reads the fields of valid objects, in which a zero is left out, and edits their conditions.

use apimachinery::{
    Value,
    codec::json,
    json::scan,
    meta::{TimeForm, Timestamp, int_or_percent::IntOrPercent},
    object,
};

/// Accessors for fields that may be absent.
pub(super) trait Fields {
    /// Returns a copy of a field, or null.
    fn part(&self, path: &[&str]) -> Value;
    fn number(&self, path: &[&str]) -> Option<i64>;
    /// Returns a number, or 0.
    fn int(&self, path: &[&str]) -> i64;
    /// Returns a string, or an empty one.
    fn text(&self, path: &[&str]) -> &str;
    fn is_true(&self, path: &[&str]) -> bool;
    fn items(&self, path: &[&str]) -> &[Value];
    /// Returns a time in seconds since the epoch.
    fn time(&self, path: &[&str]) -> Option<i64>;
    /// Returns a number or a percentage, or 0.
    fn amount(&self, path: &[&str]) -> Amount;
}

impl Fields for Value {
    fn part(&self, path: &[&str]) -> Value {
        self.at(path).cloned().unwrap_or_default()
    }

    fn number(&self, path: &[&str]) -> Option<i64> {
        self.at(path)?.as_i64()
    }

    fn int(&self, path: &[&str]) -> i64 {
        self.number(path).unwrap_or(0)
    }

    fn text(&self, path: &[&str]) -> &str {
        self.str_at(path).unwrap_or_default()
    }

    fn is_true(&self, path: &[&str]) -> bool {
        self.at(path) == Some(&Value::Bool(true))
    }

    fn items(&self, path: &[&str]) -> &[Value] {
        self.at(path).and_then(Value::as_array).unwrap_or_default()
    }

    fn time(&self, path: &[&str]) -> Option<i64> {
        Timestamp::parse(self.str_at(path)?, TimeForm::Seconds).ok().map(Timestamp::seconds)
    }

    fn amount(&self, path: &[&str]) -> Amount {
        Amount(self.at(path).and_then(|amount| IntOrPercent::from_value(amount).ok()))
    }
}

/// A number of pods, or a percentage of them.
#[derive(Clone, Copy)]
pub(super) struct Amount(Option<IntOrPercent>);

impl Amount {
    pub(super) fn rounded_up(self, total: i64) -> i64 {
        self.0.map_or(0, |amount| amount.rounded_up(total))
    }

    pub(super) fn rounded_down(self, total: i64) -> i64 {
        self.0.map_or(0, |amount| amount.rounded_down(total))
    }
}

/// Parses one field of a stored object, and nothing else. Returns null if it is absent.
pub(super) fn scanned(object: &[u8], path: &[&str]) -> Value {
    scan::field(object, path).and_then(|field| json::decode(field).ok()).unwrap_or_default()
}

/// Counts items, as the number that a status holds.
pub(super) fn count(items: impl IntoIterator) -> i64 {
    items.into_iter().fold(0, |count, _| count + 1)
}

/// Converts a count to a length. A negative one is 0.
pub(super) fn length(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

pub(super) fn timestamp(seconds: i64) -> String {
    Timestamp::new(seconds, 0).text(TimeForm::Seconds)
}

/// Returns the condition of a type from a status.
pub(super) fn condition<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    status.items(&["conditions"]).iter().find(|condition| condition.text(&["type"]) == kind)
}

/// Like [`condition`], but only if it is true.
pub(super) fn true_condition<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    condition(status, kind).filter(|condition| condition.text(&["status"]) == "True")
}

pub(super) fn new_condition(kind: &str, state: &str, reason: &str, message: &str, now: i64) -> Value {
    object! {
        "type" => kind, "status" => state, "reason" => reason, "message" => message,
        "lastTransitionTime" => timestamp(now),
    }
}

/// Removes the condition of a type, and appends its replacement, if any.
pub(super) fn replace_condition(status: &mut Value, kind: &str, new: Option<Value>) {
    let others = status.items(&["conditions"]).iter().filter(|condition| condition.text(&["type"]) != kind);
    let conditions: Value = others.cloned().chain(new).collect();
    status.set(&["conditions"], conditions);
}

/// Returns whether two statuses are stored alike.
pub(super) fn is_same_status(one: &Value, other: &Value) -> bool {
    let is_zero = |value: &Value| match value {
        Value::Null | Value::Int(0) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    };
    let is_within = |part: &Value, whole: &Value| {
        part.as_object().into_iter().flatten().all(|(name, value)| is_zero(value) || whole.get(name) == Some(value))
    };
    is_within(one, other) && is_within(other, one)
}
