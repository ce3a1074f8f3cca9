//! Detects writes that change only `managedFields` timestamps.

use super::managers::without_managers;
use crate::Value;

/// The result of comparing an object with its old state, and whether the fast or slow path decided it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compared {
    /// The `managedFields` show a real change, or have no timestamp change to undo.
    UnequalFast,
    /// The objects differ outside their managed fields.
    UnequalSlow,
    /// Only the `managedFields` timestamps differ.
    EqualSlow,
}

/// Restores the old timestamps if a write changed nothing else, making it a no-op. Both arguments are whole objects.
pub fn keep_times(old: &Value, new: &mut Value) -> Compared {
    let (Some(Value::Array(before)), Some(Value::Array(after))) =
        (old.at(&["metadata", "managedFields"]), new.at(&["metadata", "managedFields"]))
    else {
        return Compared::UnequalFast;
    };
    let pairs = || before.iter().zip(after.iter());
    let is_retimed = before.len() == after.len() && pairs().any(|(a, b)| a.get("time") != b.get("time"));
    if !is_retimed || !pairs().all(|(a, b)| is_same_but_time(a, b)) {
        return Compared::UnequalFast;
    }
    if without_managers(old) != without_managers(new) {
        return Compared::UnequalSlow;
    }
    new.set(&["metadata", "managedFields"], Value::Array(before.clone()));
    Compared::EqualSlow
}

/// Returns whether two `managedFields` entries are equal apart from their timestamps.
fn is_same_but_time(a: &Value, b: &Value) -> bool {
    let others = |entry: &Value| entry.as_object().map_or(0, |o| o.len() - usize::from(o.get("time").is_some()));
    let mut members = a.as_object().into_iter().flat_map(|members| members.iter());
    others(a) == others(b) && members.all(|(name, value)| *name == "time" || b.get(name) == Some(value))
}
