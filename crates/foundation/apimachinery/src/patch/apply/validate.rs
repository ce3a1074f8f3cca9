//! Validates a value against a type, with upstream's messages: `.spec.replicas: expected numeric (int or float), got
//! string`.

use super::{
    element::{display, field_key},
    items::item_key,
    types::{Atom, ListAtom, MapAtom, Scalar, Type},
};
use crate::{
    Map, Value,
    go_text::go_type,
    schema::ListType,
    value::{Seen, clipped},
};

/// Messages with their paths, which are built from the leaf up.
pub(super) struct Problems(Vec<(String, String)>);

/// The number of errors after which validation stops; one is enough to reject.
const ENOUGH: usize = 100;

/// The length after which a path gets no further prefix.
const MAX_PATH: usize = 16 << 10;

/// Validates a value against its type, with upstream's messages. Duplicate list items are allowed in stored objects but
/// not in applied configurations.
pub(super) fn validate(value: &Value, ty: Type<'_>, allow_duplicates: bool) -> Result<(), String> {
    let mut problems = Problems(Vec::new());
    Walk { allow_duplicates }.value(value, ty, &mut problems);
    problems.into_result()
}

impl Problems {
    fn add(&mut self, message: String) {
        if self.0.len() < ENOUGH {
            self.0.push((String::new(), message));
        }
    }

    /// Prepends `key` to the paths of the errors from `start` on.
    fn prefix(&mut self, start: usize, key: &str) {
        if start < self.0.len() {
            let shown = display(key);
            let shown = clipped(shown);
            for (path, _) in self.0[start..].iter_mut().filter(|(path, _)| path.len() < MAX_PATH) {
                path.insert_str(0, &shown);
            }
        }
    }

    fn into_result(self) -> Result<(), String> {
        let one = |(path, message): &(String, String)| {
            if path.is_empty() { message.clone() } else { format!("{path}: {message}") }
        };
        match self.0.as_slice() {
            [] => Ok(()),
            [only] => Err(one(only)),
            many => {
                let lines: Vec<String> = many.iter().map(|p| format!("  {}", one(p))).collect();
                Err(format!("errors:\n{}", lines.join("\n")))
            }
        }
    }
}

struct Walk {
    allow_duplicates: bool,
}

impl Walk {
    fn value(&self, value: &Value, ty: Type<'_>, problems: &mut Problems) {
        if problems.0.len() >= ENOUGH {
            return;
        }
        match ty.atom(Some(value)) {
            Atom::Scalar(scalar) => {
                if let Some(message) = scalar_problem(scalar, value) {
                    problems.add(message);
                }
            }
            Atom::List(list) => match value {
                Value::Array(items) => self.list(items, &list, problems),
                Value::Null => {}
                other => problems.add(format!("expected list, got {}", pointer(other))),
            },
            Atom::Map(map) => match value {
                Value::Object(members) => self.map(members, &map, problems),
                Value::Null => {}
                other => problems.add(format!("expected map, got {}", pointer(other))),
            },
        }
    }

    fn map(&self, members: &Map, map: &MapAtom<'_>, problems: &mut Problems) {
        let mut types = map.in_order();
        for (name, value) in members {
            let start = problems.0.len();
            let known = types.member(name);
            match known {
                Some((ty, _)) => self.value(value, ty, problems),
                None => problems.add("field not declared in schema".into()),
            }
            if problems.0.len() > start {
                problems.prefix(start, &field_key(name));
            }
            if known.is_none() {
                return;
            }
        }
    }

    fn list(&self, items: &[Value], list: &ListAtom<'_>, problems: &mut Problems) {
        if matches!(list.list_type, ListType::Atomic) {
            for (i, item) in items.iter().enumerate() {
                let start = problems.0.len();
                self.value(item, list.items, problems);
                if problems.0.len() > start {
                    problems.prefix(start, &format!("i:{i}"));
                }
            }
            return;
        }
        let mut keys = Vec::with_capacity(items.len());
        let keyed =
            items.iter().enumerate().try_for_each(|(i, item)| item_key(list, i, item).map(|key| keys.push(key)));
        let mut seen = Seen::default();
        for (key, item) in keys.iter().zip(items) {
            if !self.allow_duplicates && !seen.insert(key) {
                problems.add(format!("duplicate entries for key {}", display(key)));
            }
            let start = problems.0.len();
            self.value(item, list.items, problems);
            problems.prefix(start, key);
        }
        if let Err(e) = keyed {
            problems.add(format!("element {}: {e}", keys.len()));
        }
    }
}

/// Validates a scalar. Null is always valid.
pub(super) fn scalar_problem(scalar: Scalar, value: &Value) -> Option<String> {
    match (scalar, value) {
        (_, Value::Null)
        | (Scalar::String | Scalar::Any, Value::String(_))
        | (Scalar::Numeric | Scalar::Any, Value::Int(_) | Value::Float(_))
        | (Scalar::Boolean | Scalar::Any, Value::Bool(_)) => None,
        (Scalar::Numeric, _) => Some(format!("expected numeric (int or float), got {}", go_type(value))),
        (Scalar::String, _) => {
            Some(format!("expected string, got &value.valueUnstructured{{Value:{}}}", go_syntax(value)))
        }
        (Scalar::Boolean, _) => Some(format!("expected boolean, got {}", pointer(value))),
        (Scalar::Any, _) => Some(format!("expected any scalar, got {}", pointer(value))),
    }
}

/// Formats a pointer to a value like Go's `%v`.
fn pointer(value: &Value) -> String {
    format!("&{{{}}}", crate::patch::go_format(value))
}

/// Formats a value like Go's `%#v`.
fn go_syntax(value: &Value) -> String {
    match value {
        Value::String(s) => crate::meta::go_text::quote(s),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(go_syntax).collect();
            format!("[]interface {{}}{{{}}}", items.join(", "))
        }
        Value::Object(members) => {
            let members: Vec<String> =
                members.iter().map(|(k, v)| format!("{}:{}", crate::meta::go_text::quote(k), go_syntax(v))).collect();
            format!("map[string]interface {{}}{{{}}}", members.join(", "))
        }
        Value::Null => "interface {}(nil)".into(),
        scalar => crate::patch::go_format(scalar),
    }
}
