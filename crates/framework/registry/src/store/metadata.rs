//! Maintains server-managed `metadata` fields on create and update.

use apimachinery::{
    Map, Str, Value,
    meta::{TimeForm, Timestamp, go_text},
    value::{Content, Seen},
};

/// Returns the current time as an object timestamp.
pub(super) fn now() -> Value {
    Value::from(Timestamp::now().text(TimeForm::Seconds))
}

/// Generates a uid.
pub(super) fn new_uid() -> Value {
    Value::from(uuid::Uuid::new_v4().to_string())
}

/// Returns an object's mutable metadata, creating it if absent.
pub(super) fn metadata_mut(object: &mut Value) -> &mut Map {
    object.at_mut(&["metadata"]).make_object()
}

/// Returns a string member of the metadata; empty if absent.
pub(super) fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object.str_at(&["metadata", key]).unwrap_or("")
}

/// Clears the fields of a new object that only the server may set.
pub fn wipe_system_fields(object: &mut Value) {
    let metadata = metadata_mut(object);
    for key in ["creationTimestamp", "uid", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"] {
        metadata.remove(key);
    }
}

/// Clears the deletion of an object that an update creates. Differs: v1.36 creates it as terminating.
pub(super) fn wipe_deletion(object: &mut Value) {
    let metadata = metadata_mut(object);
    metadata.remove("deletionTimestamp");
    metadata.remove("deletionGracePeriodSeconds");
}

/// Sets the fields of a new object that not even admission may choose.
pub(super) fn fill_system_fields(object: &mut Value) {
    let metadata = metadata_mut(object);
    metadata.insert("creationTimestamp", now());
    metadata.insert("uid", new_uid());
}

/// Copies members from the stored object into an update: some always, others only if the client omitted them.
pub(super) fn carry_over(new: &mut Value, old: &Value) {
    apimachinery::schema::raw::carry_over(new, old);
    let metadata = metadata_mut(new);
    for key in ["uid", "deletionGracePeriodSeconds"] {
        if let (None, Some(value)) = (metadata.get(key), old.at(&["metadata", key])) {
            metadata.insert(key, value.clone());
        }
    }
    if let Some(value) = old.at(&["metadata", "deletionTimestamp"]) {
        metadata.insert("deletionTimestamp", value.clone()); // deletion cannot be undone
    }
    for key in ["creationTimestamp", "generation"] {
        match old.at(&["metadata", key]) {
            Some(value) => {
                metadata.insert(key, value.clone());
            }
            None => {
                metadata.remove(key);
            }
        }
    }
}

/// Puts back the managedFields from before admission if it left them invalid. Returns the warning for the client.
pub(super) fn restore_damaged_managers(object: &mut Value, before: Option<Value>) -> Option<String> {
    const PATH: [&str; 2] = ["metadata", "managedFields"];
    let error = match (object.at(&PATH), &before) {
        (Some(Value::Array(after)), Some(Value::Array(before))) if std::sync::Arc::ptr_eq(after, before) => {
            return None;
        }
        (after, before) if after == before.as_ref() => return None,
        (after, _) => apimachinery::patch::apply::check(after).err()?,
    };
    match before {
        Some(managers) => object.set(&PATH, managers),
        None => drop(object.remove_at(&PATH)),
    }
    Some(format!(
        ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating \
         admission controller; please fix your requests: {error}"
    ))
}

/// Drops managedFields to shrink the object. Returns whether there were any.
pub(super) fn forget_managers(object: &mut Value) -> bool {
    object.remove_at(&["metadata", "managedFields"]).is_some()
}

/// Returns whether the object has finalizers.
pub(super) fn has_finalizers(object: &Value) -> bool {
    object.at(&["metadata", "finalizers"]).and_then(Value::as_array).is_some_and(|f| !f.is_empty())
}

/// Returns whether deletion has begun.
pub(super) fn is_deleting(object: &Value) -> bool {
    object.at(&["metadata", "deletionTimestamp"]).is_some()
}

/// Returns the generation.
pub(super) fn generation(object: &Value) -> i64 {
    object.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or(0)
}

/// Returns whether two objects are equal, ignoring the resourceVersion.
pub(super) fn unchanged(new: &Value, old: &Value) -> bool {
    fn all_but<'a>(object: Option<&'a Value>, name: &'a str) -> impl Iterator<Item = &'a (Str, Value)> {
        object.and_then(Value::as_object).into_iter().flatten().filter(move |(key, _)| key != name)
    }
    all_but(Some(new), "metadata").eq(all_but(Some(old), "metadata"))
        && all_but(new.get("metadata"), "resourceVersion").eq(all_but(old.get("metadata"), "resourceVersion"))
        && apimachinery::schema::raw::is_same_text(new, old)
}

/// The phrase in the warning for duplicate owners found after admission or introduced by a patch.
pub const AFTER_ADMISSION: &str = " after mutating admission happens";

/// Deduplicates owner references, keeping the first. A warning names the duplicates and says `when` they were found.
pub fn note_repeated_owners(object: &mut Value, when: &str, warnings: &mut Vec<String>) {
    let Some(owners @ [_, _, ..]) = object.at(&["metadata", "ownerReferences"]).and_then(Value::as_array) else {
        return;
    };
    let mut owner_seen = Seen::default();
    let (kept, again): (Vec<&Value>, Vec<&Value>) = owners.iter().partition(|owner| owner_seen.insert(Content(owner)));
    if again.is_empty() {
        return;
    }
    let repeated: Vec<&str> = again.into_iter().map(|owner| owner.str_at(&["uid"]).unwrap_or("")).collect();
    let kept: Vec<Value> = kept.into_iter().cloned().collect();
    warnings.push(format!(
        ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, and may reject \
         such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
        repeated.join(", ")
    ));
    object.set(&["metadata", "ownerReferences"], kept);
}
/// Returns the resourceVersion in a client's object; 0 if unset.
pub(super) fn asked_version(object: &Value) -> Result<u64, String> {
    match text(object, "resourceVersion") {
        "" => Ok(0),
        version => parse_version(version).map_err(|why| why.to_string()),
    }
}

/// A resourceVersion that is not a number. Messages match those of Go's strconv.
#[derive(Debug, thiserror::Error)]
pub enum ResourceVersionError {
    /// It is not a sequence of digits.
    #[error("strconv.ParseUint: parsing {}: invalid syntax", go_text::quote(.0))]
    Syntax(String),
    /// It does not fit in 64 bits.
    #[error("strconv.ParseUint: parsing {}: value out of range", go_text::quote(.0))]
    Range(String),
}

/// Parses a resourceVersion as a number.
pub fn parse_version(text: &str) -> Result<u64, ResourceVersionError> {
    let digits = if text.starts_with('+') { "" } else { text };
    digits.parse().map_err(|error: std::num::ParseIntError| match error.kind() {
        std::num::IntErrorKind::PosOverflow => ResourceVersionError::Range(text.to_owned()),
        _ => ResourceVersionError::Syntax(text.to_owned()),
    })
}
