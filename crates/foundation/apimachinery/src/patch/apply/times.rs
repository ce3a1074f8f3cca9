//! Detects writes that change only `managedFields` timestamps.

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
    if !is_retimed || !pairs().all(|(a, b)| is_same_but("time", a, b)) {
        return Compared::UnequalFast;
    }
    let metadata = old.get("metadata").zip(new.get("metadata"));
    if !is_same_but("metadata", old, new) || !metadata.is_some_and(|(a, b)| is_same_but("managedFields", a, b)) {
        return Compared::UnequalSlow;
    }
    new.set(&["metadata", "managedFields"], Value::Array(before.clone()));
    Compared::EqualSlow
}

/// Returns whether two objects are equal apart from one member.
fn is_same_but(member: &str, a: &Value, b: &Value) -> bool {
    let [a, b] = [a, b].map(|value| value.as_object().into_iter().flatten().filter(|(name, _)| name != member));
    a.eq(b)
}
