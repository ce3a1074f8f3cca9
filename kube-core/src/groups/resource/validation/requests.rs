//! Validates device requests of claims.

use std::collections::{HashMap, HashSet};

use apimachinery::{Value, fields::items};
use registry::features::FeatureGate;

use super::{capacity, config, list, named, names, selector, taints, texts};
use crate::validation::{Errors, Field};

/// Maximum number of requests or request references.
pub(super) const MAX_ITEMS: usize = 32;
const MAX_ALTERNATIVES: usize = 8;
const MAX_CONSTRAINTS: usize = 32;
const MAX_SELECTORS: usize = 32;

/// Device allocation modes.
const MODES: &[&str] = &["All", "ExactCount"];

/// A claim's request names, each with its subrequest names.
pub(super) struct Requests<'a>(HashMap<&'a str, HashSet<&'a str>>);

impl<'a> Requests<'a> {
    /// Collects the names from a claim's `devices`.
    pub(super) fn of(devices: &Field<'a>) -> Self {
        let name = |named: &'a Value| named.get("name").and_then(Value::as_str).unwrap_or_default();
        let requests = devices.value().get("requests").and_then(Value::as_array).unwrap_or_default();
        let alternatives = |request: &'a Value| {
            request.get("firstAvailable").and_then(Value::as_array).unwrap_or_default().iter().map(name).collect()
        };
        Requests(requests.iter().map(|request| (name(request), alternatives(request))).collect())
    }

    /// Validates a reference to a request or to one of its subrequests.
    pub(super) fn reference(&self, name: &Field<'_>, errors: &mut Errors) {
        let unknown =
            "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        let segments: Vec<&str> = name.text().split('/').collect();
        if segments.len() > 2 {
            return name.invalid_text(unknown, errors);
        }
        for segment in &segments {
            let segment = Value::from(*segment);
            names::label(&name.with(&segment), errors);
        }
        let known = self.0.get(segments[0]);
        if !known.is_some_and(|alternatives| segments.get(1).is_none_or(|name| alternatives.contains(name))) {
            name.invalid_text(unknown, errors);
        }
    }

    /// Validates the request references in `holder`.
    pub(super) fn references(&self, holder: &Field<'_>, errors: &mut Errors) {
        texts(&holder.at("requests"), MAX_ITEMS, |name, errors| self.reference(&name, errors), errors);
    }
}

/// Validates a claim's `devices`. `old` has those of the stored template in an update, and is null otherwise.
pub(super) fn devices(devices: &Field<'_>, old: &Value, errors: &mut Errors) {
    let requests = Requests::of(devices);
    let request = |item: Field<'_>, errors: &mut Errors| request(&item, namesake(old, "requests", &item), errors);
    named(&devices.at("requests"), MAX_ITEMS, "name", request, errors);
    let constraint = |item: Field<'_>, errors: &mut Errors| constraint(&item, &requests, errors);
    list(&devices.at("constraints"), MAX_CONSTRAINTS, constraint, errors);
    let config = |item: Field<'_>, errors: &mut Errors| {
        requests.references(&item, errors);
        config::opaque(&item, false, errors);
    };
    list(&devices.at("config"), config::MAX_ITEMS, config, errors);
    super::derived::attributes(devices, errors);
}

/// Returns the first item in a list of `old` that has the name of `item`, or null.
fn namesake<'a>(old: &'a Value, list: &str, item: &Field<'_>) -> &'a Value {
    let name = item.value().get("name");
    items(old, &[list]).iter().find(|other| other.get("name") == name).unwrap_or(&Value::Null)
}

fn request(request: &Field<'_>, old: &Value, errors: &mut Errors) {
    names::label(&request.at("name"), errors);
    let (exactly, alternatives) = (request.at("exactly"), request.at("firstAvailable"));
    match (exactly.is_set(), !alternatives.is_empty()) {
        (false, false) => request.required("exactly one of `exactly` or `firstAvailable` is required", errors),
        (true, true) => {
            let detail = "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set";
            request.invalid_as(Value::Null, detail, errors);
        }
        (true, false) => choice(&exactly, old.get("exactly").unwrap_or(&Value::Null), errors),
        (false, true) => {
            let alternative = |item: Field<'_>, errors: &mut Errors| {
                names::label(&item.at("name"), errors);
                choice(&item, namesake(old, "firstAvailable", &item), errors);
            };
            named(&alternatives, MAX_ALTERNATIVES, "name", alternative, errors);
        }
    }
}

/// Validates the device selection and count.
fn choice(choice: &Field<'_>, old: &Value, errors: &mut Errors) {
    choice.at("deviceClassName").check_given(apimachinery::meta::names::dns1123_subdomain, errors);
    selectors(&choice.at("selectors"), false, errors);
    let (mode, count) = (choice.at("allocationMode"), choice.at("count"));
    match mode.text() {
        "All" if count.int_or_zero() != 0 => {
            count.invalid("must not be specified when allocationMode is 'All'", errors);
        }
        "ExactCount" if count.int_or_zero() <= 0 => {
            count.invalid_as(count.int_or_zero(), "must be greater than zero", errors);
        }
        _ => mode.one_of(MODES, errors),
    }
    choice.at("tolerations").each(|toleration| taints::toleration(&toleration, errors));

    // A template cannot change, so one that was stored with invalid names must stay updatable.
    let wanted = choice.at("capacity");
    let amounts = wanted.at("requests");
    if !old.at(&["capacity", "requests"]).is_some_and(|before| amounts.value().semantic_eq(before)) {
        capacity::amount_names(&amounts, errors);
    }
}

/// Validates device selector expressions.
pub(super) fn selectors(selectors: &Field<'_>, stored: bool, errors: &mut Errors) {
    let selector = |selector: Field<'_>, errors: &mut Errors| {
        let cel = selector.at("cel");
        if !cel.is_set() {
            return cel.required("", errors);
        }
        selector::expression(&cel.at("expression"), stored, errors);
    };
    list(selectors, MAX_SELECTORS, selector, errors);
}

fn constraint(constraint: &Field<'_>, requests: &Requests<'_>, errors: &mut Errors) {
    requests.references(constraint, errors);
    let (same, distinct) = (constraint.at("matchAttribute"), constraint.at("distinctAttribute"));
    if same.is_set() {
        names::fully_qualified(&same, errors);
    } else if distinct.is_set() {
        names::fully_qualified(&distinct, errors);
    } else if !errors.enabled(FeatureGate::DRAConsumableCapacity) {
        same.required("", errors);
    } else {
        let detail =
            "exactly one of \"matchAttribute\" or \"distinctAttribute\" is required, but multiple fields are set";
        constraint.required(detail, errors);
    }
}
