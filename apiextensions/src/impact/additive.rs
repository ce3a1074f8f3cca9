//! Recognizes the changes of a CRD whose schemas lose no more than before.

use std::collections::HashMap;

use apimachinery::{Map, Str, Value};

use super::loss::is_zero;
use crate::definition::Definition;

const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";
const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const OTHERS: &str = "additionalProperties";

/// Returns whether writes pass through no further conversions, and each schema keeps what it kept.
pub(crate) fn is_additive(old: Definition<'_>, new: Definition<'_>) -> bool {
    if old.has_conversion_webhook() != new.has_conversion_webhook()
        || old.preserves_unknown_fields() != new.preserves_unknown_fields()
    {
        return false;
    }
    let earlier: HashMap<_, _> = old.versions().map(|version| (version.name(), version)).collect();
    new.versions().filter(|version| version.is_served() || version.is_storage()).all(|new| {
        earlier.get(&new.name()).is_some_and(|old| {
            old.is_storage() == new.is_storage()
                && (old.is_served() || !new.is_served())
                && keeps_values(old.schema(), new.schema(), false)
        })
    })
}

/// Compares the keywords that prune or default. The items of a list inherit whether it preserves unknown fields.
fn keeps_values(old: Option<&Value>, new: Option<&Value>, in_preserving_list: bool) -> bool {
    let (Some(old @ Value::Object(_)), Some(new @ Value::Object(_))) = (old, new) else { return old == new };
    let has = |schema: &Value, keyword: &str| schema.get(keyword).and_then(Value::as_bool) == Some(true);
    // A default replaces a zero that the webhook omits.
    if new.get("default").is_some_and(|default| !is_zero(default, None) && old.get("default") != Some(default))
        || has(old, EMBEDDED) != has(new, EMBEDDED)
        || ["nullable", PRESERVES].into_iter().any(|keyword| has(old, keyword) && !has(new, keyword))
    {
        return false;
    }
    let preserves = in_preserving_list || has(old, PRESERVES);
    // Where unknown fields were kept, declaring one begins to prune its members.
    let kept_unknown = preserves || old.get(OTHERS).is_some();
    if kept_unknown
        && properties(new).any(|(name, new)| !is_scalar(new) && old.at(&["properties", name.as_str()]).is_none())
    {
        return false;
    }
    properties(old).all(|(name, old)| keeps_values(Some(old), new.at(&["properties", name.as_str()]), false))
        && keeps_values(old.get("items"), new.get("items"), preserves)
        && keeps_values(old.get(OTHERS), new.get(OTHERS), false)
}

fn is_scalar(schema: &Value) -> bool {
    matches!(schema.str_at(&["type"]), Some("string" | "integer" | "number" | "boolean"))
}

fn properties(schema: &Value) -> impl Iterator<Item = &(Str, Value)> {
    schema.get("properties").and_then(Value::as_object).into_iter().flat_map(Map::iter)
}
