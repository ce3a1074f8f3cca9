//! Explains why an apply fails when an object does not fit the version in which a manager last wrote it.
//!
//! Upstream's error names a field as undeclared, although the request's version declares it.

use crate::{Value, go_text::quote, json, object};

/// The most entries that one warning names. The next apply names the others.
const MAX_ENTRIES: usize = 10;

/// Returns the cause and the remedy, if the live object has managers in the version `unfit`.
pub(super) fn warning(live: &Value, unfit: &str, requested: &str) -> Option<String> {
    let entries = live.at(&["metadata", "managedFields"])?.as_array()?.iter().enumerate();
    let entries = entries.filter(|(_, entry)| entry.str_at(&["apiVersion"]) == Some(unfit));
    let (mut managers, mut patch) = (Vec::new(), Vec::new());
    for (index, entry) in entries.take(MAX_ENTRIES) {
        managers.push(quote(entry.str_at(&["manager"]).unwrap_or_default()));
        let path = format!("/metadata/managedFields/{index}/apiVersion");
        patch.push(object! { "op" => "replace", "path" => path, "value" => requested });
    }
    if patch.is_empty() || unfit == requested {
        return None;
    }
    Some(format!(
        "the object does not fit the schema of {unfit}, which metadata.managedFields records for {}; declare the field \
         in both versions of the CRD, or move those entries by sending this JSON patch to the object in {requested}: {}",
        managers.join(", "),
        String::from_utf8_lossy(&json::encode(&patch.into_iter().collect::<Value>())),
    ))
}
