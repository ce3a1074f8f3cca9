//! The fields that an update changes. Values are never kept, since they may be secret.

use apimachinery::Value;

/// The number of fields that are named for one update.
const MAX_FIELDS: usize = 16;
/// The length of a path at which the comparison goes no deeper.
const MAX_PATH: usize = 200;
/// The server changes these because of other changes.
const DERIVED: [&str; 3] = [".metadata.managedFields", ".metadata.resourceVersion", ".metadata.generation"];

/// Returns paths such as `.status.conditions[Ready].status`.
pub(crate) fn changed_fields(old: &Value, new: &Value) -> Vec<String> {
    let mut found = Vec::new();
    compare("", old, new, &mut found);
    found
}

/// Returns a condition's type, which says more than its index.
fn name_of(condition: &Value) -> Option<&str> {
    condition.str_at(&["type"])
}

fn compare(path: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
    if found.len() >= MAX_FIELDS || DERIVED.contains(&path) || old == new {
        return;
    }
    match (old, new) {
        (Value::Object(before), Value::Object(after)) if path.len() < MAX_PATH => {
            for name in after.keys().chain(before.keys().filter(|name| !after.contains_key(name))) {
                let [old, new] = [before, after].map(|members| members.get(name).unwrap_or(&Value::Null));
                compare(&format!("{path}.{name}"), old, new, found);
            }
        }
        (Value::Array(before), Value::Array(after)) if path.len() < MAX_PATH && before.len() == after.len() => {
            for (index, (old, new)) in before.iter().zip(after.iter()).enumerate() {
                let name = name_of(old).filter(|name| name_of(new) == Some(*name) && path.ends_with(".conditions"));
                let place = name.map_or_else(|| index.to_string(), str::to_owned);
                compare(&format!("{path}[{place}]"), old, new, found);
            }
        }
        _ => found.push(path[..path.floor_char_boundary(MAX_PATH)].to_owned()),
    }
}
