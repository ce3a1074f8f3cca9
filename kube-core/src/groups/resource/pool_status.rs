//! ResourcePoolStatusRequests: one-time queries about a driver's pools, fulfilled by a controller.

use apimachinery::{Value, compatibility::Change};
use registry::{
    printer::{Doc, NAME, NONE, Table, holds, holds_any, integer, items, name, since, text, text_at},
    resource::WriteContext,
};

use crate::{
    defaults::{pointer, within},
    groups::core::pods::validation::internal::shown,
    strategy::{Rules, restore_metadata},
    validation::{Errors, Field},
};

/// Rules for pool status requests. Most of their validation is declared.
pub(super) const RULES: Rules = Rules::STATUS
    .returns_deleted()
    .conditional()
    .defaults(|request| within(request, "spec", |spec| pointer(spec, "limit", 100)))
    .status_alone()
    .status_update(|_, new, old| restore_metadata(new, old))
    .validate_status(status);

/// The condition of a provisional status, which has no results yet.
const WAITING: &str = "WaitingForPools";
/// The conditions of a final status.
const OUTCOMES: [&str; 2] = ["Complete", "Failed"];

/// Validates a status update. Only a provisional status can be replaced, and none can be cleared.
fn status(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (status, before) = (new.at("status"), old.at("status"));
    let can_wait = errors.enabled(Change::WaitingForPools);
    let replaces_provisional = can_wait && status.is_set() && is_provisional(old);
    if before.is_set() && !replaces_provisional {
        if !status.same(&before) {
            status.invalid_as(shown("ResourcePoolStatusRequestStatus", status.value()), "field is immutable", errors);
        }
    } else if status.is_set() {
        let conditions = status.at("conditions");
        conditions.standard_conditions(errors);
        if can_wait && holds(new.value(), WAITING) {
            no_results(new, errors);
        }
    }
}

fn is_provisional(request: &Field<'_>) -> bool {
    let mut results = Errors::default();
    no_results(request, &mut results);
    holds(request.value(), WAITING) && results.len() == 0
}

/// Checks that a request that waits for pools has no results.
fn no_results(request: &Field<'_>, errors: &mut Errors) {
    let status = request.at("status");
    if !status.at("pools").is_empty() {
        status.at("pools").forbidden("must be empty while WaitingForPools is True", errors);
    }
    if status.at("poolCount").int_or_zero() != 0 {
        status.at("poolCount").invalid("must be 0 while WaitingForPools is True", errors);
    }
    for outcome in OUTCOMES.into_iter().filter(|outcome| holds_any(request.value(), outcome)) {
        status.at("conditions").invalid_as(outcome, "must not be set while WaitingForPools is True", errors);
    }
}

/// Table of device counts.
pub(super) const TABLE: Table = Table::new(
    &[
        NAME,
        text("Driver", Doc::Text("The driver to query pools for.")),
        text("Total", Doc::Text("Total number of devices across all pools.")),
        text("Available", Doc::Text("Number of available devices across all pools.")),
        text("Allocated", Doc::Text("Number of allocated devices across all pools.")),
        text("Unavailable", Doc::Text("Number of unavailable devices across all pools.")),
        text("Errors", Doc::Text("Number of pools with validation errors.")),
        integer("Pools", Doc::Text("Total number of matching pools.")),
        text("Status", Doc::Text("Processing status.")),
        text("Completed", Doc::Text("Time since the observation completed.")),
    ],
    cells,
);

fn cells(request: &Value, now: i64) -> Vec<Value> {
    let pools = items(request, &["status", "pools"]);
    let count = request.at(&["status", "poolCount"]).and_then(Value::as_i64).unwrap_or(0);
    let of = |kind| registry::printer::condition(request, kind);
    // The first true condition determines the state.
    let conditions = items(request, &["status", "conditions"]);
    let decided = conditions.iter().find(|c| c.str_at(&["status"]) == Some("True")).and_then(|c| c.str_at(&["type"]));
    let complete = decided == Some("Complete") && holds(request, "Complete");
    let failed = decided == Some("Failed");
    let waiting = Change::WaitingForPools.applies() && holds(request, WAITING);
    let answered = request.get("status").is_some_and(|status| !status.is_null()) && !failed && !waiting;
    let sum = |member: &str| match answered {
        true => pools.iter().filter_map(|p| p.get(member)?.as_i64()).sum::<i64>().to_string(),
        false => "-".to_owned(),
    };
    let wrong = pools.iter().filter(|p| p.get("validationError").is_some_and(|e| !e.is_null())).count();
    let state = match (complete, failed) {
        _ if waiting => WAITING.to_owned(),
        (true, _) if count > pools.len() as i64 => format!("Complete ({}/{count} pools)", pools.len()),
        (true, _) => "Complete".to_owned(),
        (_, true) => "Failed".to_owned(),
        _ => "Pending".to_owned(),
    };
    let completed = of("Complete").filter(|_| complete).and_then(|c| c.str_at(&["lastTransitionTime"]));
    vec![
        name(request),
        text_at(request, &["spec", "driver"]),
        sum("totalDevices").into(),
        sum("availableDevices").into(),
        sum("allocatedDevices").into(),
        sum("unavailableDevices").into(),
        if answered { wrong.to_string() } else { "-".to_owned() }.into(),
        Value::Int(count),
        state.into(),
        completed.map_or_else(|| NONE.to_owned(), |time| since(Some(time), now)).into(),
    ]
}
