//! Recognizes the changes of a CRD that cannot make a conversion lose more than before.

use std::collections::HashMap;

use apimachinery::{Map, Str, Value};

use crate::definition::Definition;

const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";
const OTHERS: &str = "additionalProperties";

/// Returns whether writes pass through the same webhook and no further versions, and each schema keeps what it kept.
pub(crate) fn is_additive(old: Definition<'_>, new: Definition<'_>) -> bool {
    // An installer often resets the `caBundle`, which does not make it another webhook.
    let is_same_webhook = ["url", "service"].into_iter().all(|address| {
        let path = ["spec", "conversion", "webhook", "clientConfig", address];
        old.0.at(&path) == new.0.at(&path)
    });
    if !is_same_webhook || old.preserves_unknown_fields() != new.preserves_unknown_fields() {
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
    if ["default", "x-kubernetes-embedded-resource"].into_iter().any(|keyword| old.get(keyword) != new.get(keyword))
        || ["nullable", PRESERVES].into_iter().any(|keyword| has(old, keyword) && !has(new, keyword))
    {
        return false;
    }
    let preserves = in_preserving_list || has(old, PRESERVES);
    // Where unknown fields were kept, declaring one begins to prune it.
    let kept_unknown = preserves || old.get(OTHERS).is_some();
    if kept_unknown && properties(new).any(|(name, _)| old.at(&["properties", name.as_str()]).is_none()) {
        return false;
    }
    properties(old).all(|(name, old)| keeps_values(Some(old), new.at(&["properties", name.as_str()]), false))
        && keeps_values(old.get("items"), new.get("items"), preserves)
        && keeps_values(old.get(OTHERS), new.get(OTHERS), false)
}

fn properties(schema: &Value) -> impl Iterator<Item = &(Str, Value)> {
    schema.get("properties").and_then(Value::as_object).into_iter().flat_map(Map::iter)
}
