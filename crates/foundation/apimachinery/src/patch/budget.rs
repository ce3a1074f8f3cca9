//! Per-patch limits on depth, copied bytes and moved items. Without them, a tiny patch could multiply the size of a
//! document.

use super::PatchError;
use crate::{Map, Value, json::max_depth};

/// The total size, as JSON, of all values that `copy` operations of one patch may duplicate. Upstream's limit.
pub(super) const MAX_COPIED_BYTES: usize = 3 * 1024 * 1024;

/// The maximum number of list items and object members that one patch may visit or shift. Enough for 10,000 operations
/// on lists of 10,000 items; about half a second of work.
const MAX_WORK: usize = 100_000_000;

/// The resources used so far by one patch.
#[derive(Default)]
pub(crate) struct Budget {
    copied: usize,
    work: usize,
}

impl Budget {
    /// Charges for shifting `items`.
    pub(crate) fn charge(&mut self, items: usize) -> Result<(), PatchError> {
        self.work = self.work.saturating_add(items);
        if self.work > MAX_WORK {
            return Err(PatchError::TooLarge("the operations of the patch move too much data".into()));
        }
        Ok(())
    }

    /// Charges for a strategic merge into a list, which hashes each item's key several times and sorts the items.
    pub(crate) fn charge_list(&mut self, items: &[Value], merge_key: Option<&str>) -> Result<(), PatchError> {
        let key_length = |item: &Value| item.str_at(merge_key.as_slice()).map_or(0, str::len);
        self.charge(items.iter().map(|item| 64 + key_length(item) / 4).sum())
    }

    /// Charges for a strategic merge into an object, which may copy and sort its members.
    pub(crate) fn charge_object(&mut self, members: &Map) -> Result<(), PatchError> {
        self.charge(members.keys().map(|key| 2 + key.len() / 32).sum())
    }

    /// Charges for copying `value`, by its JSON size.
    pub(crate) fn charge_copy(&mut self, value: &Value) -> Result<(), PatchError> {
        let left = MAX_COPIED_BYTES - self.copied;
        match json_size(value, left) {
            Some(size) => {
                self.copied += size;
                self.charge(size)
            }
            None => Err(PatchError::Unprocessable(format!(
                "Unable to complete the copy, the accumulated size increase of copy is above the limit of {MAX_COPIED_BYTES} bytes"
            ))),
        }
    }

    /// Rejects `value` if placing it at depth `at` would exceed the depth limit, and charges for the check. Otherwise
    /// copying a value into itself doubles its depth, and a later traversal overflows the stack.
    pub(crate) fn check_depth(&mut self, value: &Value, at: usize) -> Result<(), PatchError> {
        let mut seen = 0;
        let fits = at <= max_depth() && fits_depth(value, max_depth() - at, &mut seen);
        self.charge(seen)?;
        if fits { Ok(()) } else { Err(PatchError::Unprocessable("the patched object exceeded max depth".into())) }
    }
}

fn fits_depth(value: &Value, left: usize, seen: &mut usize) -> bool {
    *seen += 1;
    match value {
        Value::Array(items) => left > 0 && items.iter().all(|v| fits_depth(v, left - 1, seen)),
        Value::Object(members) => left > 0 && members.values().all(|v| fits_depth(v, left - 1, seen)),
        _ => true,
    }
}

/// Returns a value's JSON size, ignoring escapes, or none as soon as it exceeds `limit`.
fn json_size(value: &Value, limit: usize) -> Option<usize> {
    fn walk(value: &Value, left: &mut usize) -> Option<()> {
        let own = match value {
            Value::Null => 4,
            Value::Bool(b) => 5 - usize::from(*b),
            Value::Int(i) => i.checked_ilog10().map_or(2, |n| n as usize + 1),
            Value::Float(_) => 8,
            Value::String(s) => s.len() + 2,
            Value::Array(items) => items.len().max(1) + 1,
            Value::Object(members) => members.len().max(1) + 1,
        };
        *left = left.checked_sub(own)?;
        match value {
            Value::Array(items) => items.iter().try_for_each(|v| walk(v, left)),
            Value::Object(members) => members.iter().try_for_each(|(k, v)| {
                *left = left.checked_sub(k.len() + 3)?;
                walk(v, left)
            }),
            _ => Some(()),
        }
    }
    let mut left = limit;
    walk(value, &mut left)?;
    Some(limit - left)
}

#[cfg(test)]
mod tests {
    use crate::{array, object};

    #[test]
    fn the_size_is_that_of_the_compact_json() {
        let v = object! { "a" => array![1, 22, true], "b" => "x", "c" => object! {} };
        assert_eq!(super::json_size(&v, 1000), Some(r#"{"a":[1,22,true],"b":"x","c":{}}"#.len()));
        assert_eq!(super::json_size(&v, 10), None);
    }
}
