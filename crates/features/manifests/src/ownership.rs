//! Makes a manifest the only owner of its fields.
//!
//! A forced apply takes only the fields whose values it changes. It shares the others with whoever wrote them first, and
//! a shared field stays in the object when it leaves the manifest.

use apimachinery::{
    Map, Value,
    fields::{items, text},
};

const MANAGED_FIELDS: &[&str] = &["metadata", "managedFields"];
/// Where an entry of `managedFields` has its annotations.
const OWNED_ANNOTATIONS: &[&str] = &["fieldsV1", "f:metadata", "f:annotations"];
/// The annotations that kubectl and Helm write when they apply an object on the client side.
const CLIENT_SIDE_MARKS: [&str; 2] =
    ["f:kubectl.kubernetes.io/last-applied-configuration", "f:meta.helm.sh/release-name"];
/// The metadata that has no owner.
const UNOWNED: [&str; 5] = ["name", "namespace", "creationTimestamp", "generation", "selfLink"];

/// Returns an object's `managedFields` without the others' shares in what `manager` has applied, if they have any.
pub(crate) fn exclusive(object: &Value, manager: &str) -> Option<Vec<Value>> {
    let before = items(object, MANAGED_FIELDS);
    let own = before.iter().find(|entry| applier(entry) == Some(manager))?.get("fieldsV1")?;
    let mut after = before.to_vec();
    after.retain_mut(|entry| {
        // A controller that applies a field wants it to stay, and so does an autoscaler.
        let keeps_share = applier(entry).is_some_and(|name| name != "kubectl") || entry.get("subresource").is_some();
        if !keeps_share && let Some(fields) = entry.get_mut("fieldsV1") {
            let Some(rest) = without(fields, own) else { return false };
            *fields = rest;
        }
        true
    });
    (after != before).then_some(after)
}

/// Returns whether `manager` has applied an object, and all other writes went through subresources.
pub(crate) fn is_only_writer(object: &Value, manager: &str) -> bool {
    let mut writers = items(object, MANAGED_FIELDS).iter().filter(|entry| entry.get("subresource").is_none());
    writers.next().and_then(applier) == Some(manager) && writers.next().is_none()
}

/// Returns a manager other than `manager` that applies an object, on the server or on the client side. A controller
/// that applies only a subresource, such as the status, does not count.
pub(crate) fn other_applier<'a>(object: &'a Value, manager: &str) -> Option<&'a str> {
    items(object, MANAGED_FIELDS)
        .iter()
        .filter(|entry| entry.get("subresource").is_none())
        .filter(|entry| applier(entry).is_some() || applies_on_client_side(entry))
        .map(|entry| text(entry, &["manager"]))
        .find(|name| *name != manager)
}

fn applies_on_client_side(entry: &Value) -> bool {
    entry.at(OWNED_ANNOTATIONS).is_some_and(|owned| CLIENT_SIDE_MARKS.iter().any(|mark| owned.get(mark).is_some()))
}

fn applier(entry: &Value) -> Option<&str> {
    if entry.str_at(&["operation"]) == Some("Apply") { entry.str_at(&["manager"]) } else { None }
}

/// Subtracts one FieldsV1 tree from another. Unlike a difference of sets, it also takes what would keep a remnant of a
/// removed field alive: a parent that has nothing else, and the defaults in a list item, such as those of a probe.
fn without(theirs: &Value, own: &Value) -> Option<Value> {
    let mut rest = Vec::new();
    for (key, child) in theirs.as_object()?.iter() {
        let kept = match own.get(key) {
            Some(_) if key.starts_with("k:") && child.get(".").is_some() => None,
            Some(own) if key.as_str() != "." => without(child, own),
            _ => Some(child.clone()),
        };
        rest.extend(kept.map(|child| (key.clone(), child)));
    }
    rest.iter().any(|(key, _)| key.as_str() != ".").then(|| Map::from_entries(rest).into())
}

/// Returns whether an apply would do nothing but give the object's defaults to the manager `before-first-apply`. That
/// happens if the manifest has no field to own, so that its first apply left no `managedFields`.
pub(crate) fn has_nothing_to_own(manifest: &Value, live: &Value) -> bool {
    let is_unowned = |name: &str, value: &Value| match name {
        "apiVersion" | "kind" => true,
        "metadata" => value.as_object().is_some_and(|it| it.keys().all(|key| UNOWNED.contains(&key.as_str()))),
        "status" => value.as_object().is_some_and(Map::is_empty) || live.get(name) == Some(value),
        _ => false,
    };
    items(live, MANAGED_FIELDS).is_empty()
        && manifest.as_object().is_some_and(|members| members.iter().all(|(name, value)| is_unowned(name, value)))
}
