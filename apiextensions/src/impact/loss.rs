//! Tells the values that a conversion webhook loses from those that it only writes differently.
//!
//! A webhook decodes objects into the types of its language. Go's omit zero values, and have one spelling for each
//! duration, quantity and time.

use std::collections::BTreeSet;

use apimachinery::{
    Value,
    meta::{GoDuration, Quantity, TimeForm, Timestamp},
    schema::{Schema, Shape},
    value::Path,
};

/// The most fields that are named for one object.
pub(super) const MAX_FIELDS: usize = 100;

/// The states of a value on its way to the storage version and back.
#[derive(Clone, Copy)]
struct States<'a> {
    before: &'a Value,
    /// What the webhook alone makes of it.
    bare: Option<&'a Value>,
    /// What it is with pruning and defaults.
    after: Option<&'a Value>,
    schema: Option<&'a Schema>,
    /// Whether it is an optional field of a struct. No type omits the values of a map or the items of a list.
    is_optional: bool,
    /// The zeros that the other version's schema removed from the webhook's result, under whatever name.
    pruned: &'a [Value],
}

/// Returns the fields of `before` that are gone or mean something else in `after`, with `[*]` for the items of a list.
/// `bare` is the result of the same round trip without pruning and defaults. All are in the version of `schema`.
pub(crate) fn lost_on_round_trip(
    schema: &Schema,
    before: &Value,
    bare: &Value,
    after: &Value,
    pruned: &[Value],
) -> BTreeSet<String> {
    let mut lost = BTreeSet::new();
    States { before, bare: Some(bare), after: Some(after), schema: Some(schema), is_optional: false, pruned }
        .compare(&Path::ROOT, &mut lost);
    // Webhooks keep data of their own here, so a value may change.
    for member in ["labels", "annotations"] {
        let keys = before.at(&["metadata", member]).and_then(Value::as_object).into_iter().flat_map(|all| all.keys());
        let gone = keys.filter(|key| after.at(&["metadata", member, key.as_str()]).is_none());
        lost.extend(gone.take(MAX_FIELDS).map(|key| format!("metadata.{member}[{key}]")));
    }
    lost
}

/// Adds to `zeros` each kind of zero that `returned` has in a place that `declared` lacks.
pub(super) fn find_pruned_zeros(returned: &Value, declared: Option<&Value>, zeros: &mut Vec<Value>) {
    match returned {
        Value::Object(members) if !members.is_empty() => {
            for (name, member) in members {
                find_pruned_zeros(member, declared.and_then(|declared| declared.get(name)), zeros);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            let declared = declared.and_then(Value::as_array).unwrap_or_default();
            for (i, item) in items.iter().enumerate() {
                find_pruned_zeros(item, declared.get(i), zeros);
            }
        }
        leaf => {
            if declared.is_none() && (leaf.as_object().is_some() || is_zero(leaf, None)) && !zeros.contains(leaf) {
                zeros.push(leaf.clone());
            }
        }
    }
}

impl States<'_> {
    fn is_omitted(self) -> bool {
        self.bare.is_none_or(|bare| bare.is_null() && !self.before.is_null())
    }

    fn compare(self, at: &Path<'_>, lost: &mut BTreeSet<String>) {
        let is_kept = match (self.before, self.after) {
            (before, Some(after)) if before == after => true,
            (before, after) if self.is_omitted() => {
                is_zero(before, self.schema)
                    && after.map_or(self.is_optional, |after| is_zero(after, self.schema))
                    && !self.pruned.contains(before)
            }
            (Value::Object(before), Some(Value::Object(after))) => {
                for (name, before) in before.iter().filter(|(name, _)| !at.is_root() || name.as_str() != "metadata") {
                    let (schema, is_optional) = member(self.schema, name);
                    let bare = self.bare.and_then(|bare| bare.get(name));
                    States { before, bare, after: after.get(name), schema, is_optional, ..self }
                        .compare(&at.field(name), lost);
                }
                true
            }
            (Value::Array(before), Some(Value::Array(after))) if before.len() == after.len() => {
                let schema = match self.schema.map(|schema| &schema.shape) {
                    Some(Shape::List(items)) => Some(&**items),
                    _ => None,
                };
                let bare = self.bare.and_then(Value::as_array).unwrap_or_default();
                for (i, before) in before.iter().enumerate() {
                    States { before, bare: bare.get(i), after: after.get(i), schema, is_optional: false, ..self }
                        .compare(&at.key("*"), lost);
                }
                true
            }
            (before, after) => after.is_some_and(|after| is_respelled(before, after, self.schema)),
        };
        if !is_kept && lost.len() < MAX_FIELDS {
            lost.insert(at.to_string());
        }
    }
}

/// Returns a member's schema, and whether it is known to be an optional field.
pub(super) fn member<'a>(parent: Option<&'a Schema>, name: &str) -> (Option<&'a Schema>, bool) {
    match parent.map(|parent| &parent.shape) {
        Some(Shape::Map(values)) => (Some(&**values), false),
        Some(Shape::Object(object)) => match object.field(name) {
            Some(field) => (Some(&field.schema), !field.required),
            None => (object.additional.as_deref(), false),
        },
        _ => (None, false),
    }
}

/// A struct is never a zero: that `selfSigned: {}` is present has a meaning. Without a schema, any object may be one.
pub(super) fn is_zero(value: &Value, schema: Option<&Schema>) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(yes) => !yes,
        Value::Int(number) => *number == 0,
        Value::Float(number) => *number == 0.0,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => {
            members.is_empty() && schema.is_some_and(|schema| matches!(schema.shape, Shape::Map(_)))
        }
    }
}

fn is_respelled(before: &Value, after: &Value, schema: Option<&Schema>) -> bool {
    let is_same_quantity = || are_equal(Quantity::from_value(before), Quantity::from_value(after));
    match (before, after) {
        (Value::Null, after) => is_zero(after, schema),
        (Value::Int(whole), Value::Float(number)) | (Value::Float(number), Value::Int(whole)) => {
            number.fract() == 0.0 && *number as i128 == i128::from(*whole)
        }
        (Value::Int(_) | Value::Float(_), Value::String(_)) => is_same_quantity(),
        (Value::String(before), Value::String(after)) => {
            // Without a unit, `1.10` and `007` may be a version and an ID.
            let may_be_quantity = schema.is_some_and(|schema| matches!(schema.shape, Shape::IntOrString))
                || [before, after].iter().any(|text| text.ends_with(char::is_alphabetic));
            are_equal(GoDuration::parse(before), GoDuration::parse(after))
                || are_equal(Timestamp::parse(before, TimeForm::Seconds), Timestamp::parse(after, TimeForm::Seconds))
                || may_be_quantity && is_same_quantity()
        }
        _ => false,
    }
}

fn are_equal<T: PartialEq, E>(one: Result<T, E>, other: Result<T, E>) -> bool {
    matches!((one, other), (Ok(one), Ok(other)) if one == other)
}

#[cfg(test)]
mod tests {
    use apimachinery::{json, schema::structural};

    use super::*;

    const SCHEMA: &str = r#"{"type":"object","required":["needed"],"properties":{
        "a":{},"b":{},"c":{},"d":{},"e":{"type":"object","properties":{"f":{}}},"g":{},"needed":{},
        "list":{"type":"array","items":{"type":"object","properties":{"c":{}}}},
        "amount":{"x-kubernetes-int-or-string":true},
        "map":{"type":"object","additionalProperties":{"type":"string"}}}}"#;

    /// Takes the members of the three objects.
    #[track_caller]
    fn check(before: &str, bare: &str, after: &str, expected: &str) {
        let schema = structural::parse(&json::decode(SCHEMA.as_bytes()).unwrap());
        let [one, two, three] =
            [before, bare, after].map(|text| json::decode(format!("{{{text}}}").as_bytes()).unwrap());
        assert_eq!(
            Vec::from_iter(lost_on_round_trip(&schema, &one, &two, &three, &[])).join(" "),
            expected,
            "{before}"
        );
    }

    #[test]
    fn respelling_is_no_loss() {
        for (before, after) in [
            (r#""a":false,"b":0,"c":"","d":[],"e":{"f":0},"g":null,"map":{}"#, r#""e":{}"#),
            (r#""list":[{"b":"90s","c":false}]"#, r#""list":[{"b":"1m30s","new":1}]"#),
            (r#""a":"1024Mi","b":"0.5","c":2,"amount":"1.0""#, r#""a":"1Gi","b":"500m","c":"2","amount":"1""#),
            (r#""a":"2026-01-01T01:00:00.000+01:00","b":2.0"#, r#""a":"2026-01-01T00:00:00Z","b":2"#),
            (r#""a":[],"b":null"#, r#""a":null,"b":0"#),
        ] {
            check(before, after, after, "");
        }
    }

    #[test]
    fn other_value_is_lost() {
        for (before, after, lost) in [
            (r#""a":true,"b":{"c":1},"d":[0],"map":{"k":""}"#, "", "a b d map"),
            (r#""a":{},"b":{"c":false},"d":{}"#, r#""d":null"#, "a b d"),
            (r#""a":{"free":false},"needed":0"#, r#""a":{}"#, "a.free needed"),
            (r#""a":[0,1],"map":{"k":""}"#, r#""a":[1],"map":{}"#, "a map.k"),
            (r#""a":[{"b":"90s"}],"c":"1G""#, r#""a":[{"b":"1m"}],"c":"1Gi""#, "a[*].b c"),
            (r#""a":"1.10","b":"007","c":"2","d":false"#, r#""a":"1.1","b":"7","c":2,"d":true"#, "a b c d"),
            (r#""a":"2026-01-01T00:00:00.5Z""#, r#""a":"2026-01-01T00:00:00Z""#, "a"),
            (r#""a":9007199254740993"#, r#""a":9007199254740992.0"#, "a"),
            (r#""metadata":{"labels":{"k":""}}"#, r#""metadata":{}"#, "metadata.labels[k]"),
        ] {
            check(before, after, after, lost);
        }
    }

    #[test]
    fn defaulted_zero_is_lost() {
        check(r#""a":false,"b":[],"c":{},"d":null"#, "", r#""a":true,"b":[1],"c":{"e":1},"d":1"#, "a b c d");
        check(r#""a":false"#, "", r#""a":false"#, "");
        check(r#""c":{}"#, r#""c":{}"#, r#""c":{"e":1}"#, "");
    }
}
