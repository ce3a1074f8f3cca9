//! Explains the applies that fail because of the version in which a manager last wrote, and names a remedy.

use super::{field_set::FieldSet, reconcile::shown};
use crate::{Value, go_text::quote, json, object};

/// The most entries that one message names. The next apply names the others.
const MAX_ENTRIES: usize = 10;
/// The memory for the fields that one message names.
const MAX_FIELD_BYTES: usize = 4 << 10;

/// Returns the cause and the remedy, if the live object has managers in the version `unfit`.
pub(super) fn warning(live: &Value, unfit: &str, requested: &str) -> Option<String> {
    let (managers, patch) = moving_patch(live, unfit, requested)?;
    Some(format!(
        "the object does not fit the schema of {unfit}, which metadata.managedFields records for {managers}; give the \
         field one type in both versions of the CRD, or move those entries by sending this JSON patch to the object in \
         {requested}: {patch}"
    ))
}

/// Returns the refusal of an apply that omits `fields`, which its manager may have set in the version `removed`.
pub(super) fn renamed(live: &Value, fields: &FieldSet, removed: &str, requested: &str) -> String {
    let mut room = MAX_FIELD_BYTES;
    let fields: Vec<String> = fields.paths(&mut room).iter().map(|path| shown(path)).collect();
    let (_, patch) = moving_patch(live, removed, requested).unwrap_or_default();
    format!(
        "cannot tell whether this apply withdraws {}, because its manager last applied fields of other names in {removed}, \
         which the CRD no longer has; apply them once, remove them with a patch, or leave them without an owner by \
         sending this JSON patch to the object in {requested}: {patch}",
        fields.join(", ")
    )
}

/// Returns the managers in the version `from`, and a JSON patch that moves their entries.
fn moving_patch(live: &Value, from: &str, to: &str) -> Option<(String, String)> {
    let entries = live.at(&["metadata", "managedFields"])?.as_array()?.iter().enumerate();
    let entries = entries.filter(|(_, entry)| entry.str_at(&["apiVersion"]) == Some(from));
    let (mut managers, mut patch) = (Vec::new(), Vec::new());
    for (index, entry) in entries.take(MAX_ENTRIES) {
        managers.push(quote(entry.str_at(&["manager"]).unwrap_or_default()));
        let path = format!("/metadata/managedFields/{index}/apiVersion");
        patch.push(object! { "op" => "replace", "path" => path, "value" => to });
    }
    if patch.is_empty() || from == to {
        return None;
    }
    let patch = json::encode(&patch.into_iter().collect::<Value>());
    Some((managers.join(", "), String::from_utf8_lossy(&patch).into_owned()))
}
