//! Finds the fields in which two states of one object differ.

use std::collections::BTreeSet;

use apimachinery::{Value, value::Path};

/// The most fields of each sort that are named for one object.
pub(super) const MAX_FIELDS: usize = 1000;
/// The most bytes of one member's name in a path.
const MAX_NAME: usize = 128;

/// The outermost fields that differ, with `[*]` for the items of a list.
#[derive(Default)]
pub(super) struct Difference {
    /// Stored values that are gone or replaced.
    pub(super) lost: BTreeSet<String>,
    /// Defaults that are new or have another value.
    pub(super) defaulted: BTreeSet<String>,
    /// Defaults that readers saw, but that were never stored.
    pub(super) undefaulted: BTreeSet<String>,
}

/// Returns the fields of a custom resource that `after` lacks or has another value for, apart from its type and metadata.
/// It names at most 1,000.
pub fn lost_fields(stored: &Value, after: &Value) -> BTreeSet<String> {
    let mut difference = Difference::default();
    difference.add(stored, stored, after);
    difference.lost
}

impl Difference {
    /// Adds the differences between two states that derive from the object `stored`.
    pub(super) fn add(&mut self, stored: &Value, before: &Value, after: &Value) {
        self.compare(Some(stored), Some(before), Some(after), &Path::ROOT);
    }

    fn compare(&mut self, stored: Option<&Value>, before: Option<&Value>, after: Option<&Value>, at: &Path<'_>) {
        let fields = match (before, after) {
            (Some(Value::Object(before)), Some(Value::Object(after))) => {
                if before.shares(after) {
                    return;
                }
                for name in before.keys().chain(after.keys().filter(|name| !before.contains_key(name))) {
                    if at.is_root() && matches!(name.as_str(), "apiVersion" | "kind" | "metadata") {
                        continue;
                    }
                    let at = at.field(&name[..name.floor_char_boundary(MAX_NAME)]);
                    self.compare(stored.and_then(|stored| stored.get(name)), before.get(name), after.get(name), &at);
                }
                return;
            }
            (Some(Value::Array(before)), Some(Value::Array(after))) => {
                let stored = stored.and_then(Value::as_array).unwrap_or_default();
                for i in 0..before.len().max(after.len()) {
                    self.compare(stored.get(i), before.get(i), after.get(i), &at.key("*"));
                }
                return;
            }
            // A webhook may write `2.0` as `2`.
            (Some(Value::Float(before)), Some(Value::Int(after))) if *before == *after as f64 => return,
            _ if before == after => return,
            (_, None) if stored.is_none() => &mut self.undefaulted,
            (_, Some(after)) if !after.is_null() && stored.is_none_or(Value::is_null) => &mut self.defaulted,
            // A stored value that the old schema hid is back.
            _ if before.is_none() || after == stored => return,
            _ => &mut self.lost,
        };
        if fields.len() < MAX_FIELDS {
            fields.insert(at.to_string());
        }
    }
}
