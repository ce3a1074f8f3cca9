//! Disruption budgets of v1beta1, whose empty selector selects nothing.

use apimachinery::{Value, array, object};

use crate::defaults::is_empty;

/// A label that no pod has. It expresses in one version what an empty selector means in the other: no pods in v1beta1,
/// and all pods in v1.
const MARKER: &str = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match";
const SELECTOR: [&str; 2] = ["spec", "selector"];
const EXPRESSIONS: [&str; 3] = ["spec", "selector", "matchExpressions"];

/// Converts the selector of a v1beta1 budget.
pub(super) fn from_v1beta1(budget: &mut Value) {
    let Some(selector) = budget.at(&SELECTOR).filter(|selector| !selector.is_null()) else { return };
    if is_empty(selector.get("matchLabels")) && is_empty(selector.get("matchExpressions")) {
        budget.set(&SELECTOR, matching_none());
    } else {
        drop_markers(budget);
    }
}

fn matching_none() -> Value {
    object! { "matchExpressions" => array![object! { "key" => MARKER, "operator" => "Exists" }] }
}

/// Drops the marker from a selector, unless it is all that the selector has.
pub(crate) fn drop_marker(budget: &mut Value) {
    if budget.at(&SELECTOR).is_some_and(|selector| !selector.semantic_eq(&matching_none())) {
        drop_markers(budget);
    }
}

fn drop_markers(budget: &mut Value) {
    let all = budget.at(&EXPRESSIONS).and_then(Value::as_array).unwrap_or_default();
    let kept: Vec<Value> = all.iter().filter(|term| term.str_at(&["key"]) != Some(MARKER)).cloned().collect();
    if kept.is_empty() {
        budget.remove_at(&EXPRESSIONS);
    } else if kept.len() < all.len() {
        budget.set(&EXPRESSIONS, kept);
    }
}
