//! Validates what an Eviction's responders report about their own progress.

use std::collections::HashSet;

use apimachinery::Value;
use registry::printer::seconds;

use crate::{
    groups::core::pods::validation::internal::shown,
    validation::{Errors, Field},
};

/// The seconds by which a responder's clock may differ from the server's.
pub(super) const SKEW: i64 = 30;
/// A pod's responders, and the default one.
const MAX_RESPONDERS: usize = 11;
const TEN_YEARS: i64 = 10 * 365 * 24 * 60 * 60;

pub(super) fn name(responder: &Value) -> &str {
    responder.str_at(&["name"]).unwrap_or_default()
}

pub(super) fn state(target: &Value) -> &str {
    target.str_at(&["state"]).unwrap_or_default()
}

pub(super) fn names<'a>(list: &Field<'a>) -> HashSet<&'a str> {
    list.items().iter().map(name).collect()
}

pub(super) fn named<'a>(list: &'a [Value], wanted: &str) -> Option<&'a Value> {
    list.iter().rfind(|responder| name(responder) == wanted)
}

pub(super) fn time(time: &Field<'_>) -> Option<i64> {
    seconds(time.text())
}

/// Returns whether a list is short enough and has no duplicates. Otherwise the declared rules report it.
pub(super) fn is_well_formed(list: &Field<'_>) -> bool {
    list.len() <= MAX_RESPONDERS && names(list).len() == list.len()
}

/// Validates the reports. Each target has one, and only the active one may change it.
pub(super) fn validate(reports: &Field<'_>, old: &[Value], targets: &Field<'_>, now: i64, errors: &mut Errors) {
    let mut refuse = |why: &str| reports.invalid_as(shown("[]ResponderStatus", reports.value()), why, errors);
    if reports.len() != targets.len() {
        refuse("must be the same length as status.targetResponders and contain the same keys");
    } else if !names(targets).is_subset(&names(reports)) {
        refuse("must contain the same keys as status.targetResponders");
    } else if is_well_formed(reports) {
        reports.each_item(|report, value| {
            let is_active = named(targets.items(), name(value)).is_some_and(|target| state(target) == "Active");
            let old = Field::root(named(old, name(value)).unwrap_or(&Value::Null));
            if !is_active && old.is_set() && !report.same(&old) {
                return report.invalid_as(shown("ResponderStatus", value), "field is immutable", errors);
            }
            if is_active && !report.at("startTime").is_set() && !old.at("startTime").is_set() {
                report.at("startTime").required("is required for an active responder", errors);
            }
            times(&report, &old, now, errors);
        });
    }
}

/// Validates the times that an update sets.
fn times(report: &Field<'_>, old: &Field<'_>, now: i64, errors: &mut Errors) {
    let start = report.at("startTime");
    for member in ["startTime", "heartbeatTime", "expectedCompletionTime", "completionTime"] {
        let (field, before) = (report.at(member), time(&old.at(member)));
        if member == "heartbeatTime" && before.is_some() && !field.is_set() {
            field.required("is required once set", errors);
        }
        let Some(at) = time(&field).filter(|at| Some(*at) != before) else { continue };
        let detail = match member {
            // The declared rules refuse these changes.
            "startTime" | "completionTime" if before.is_some() => continue,
            _ if !start.is_set() => format!("cannot be set before {start} is set"),
            "heartbeatTime" if Some(at) < before => "cannot be decreased".to_owned(),
            _ if Some(at) < time(&start) => format!("must occur after {start}"),
            "expectedCompletionTime" if at <= now - SKEW => "cannot be set to the past time".to_owned(),
            "expectedCompletionTime" if at > now + TEN_YEARS => "must complete within 10 years".to_owned(),
            "expectedCompletionTime" => continue,
            _ if at <= now - SKEW || at > now + SKEW => "must be set to the present time".to_owned(),
            _ => continue,
        };
        field.invalid(detail, errors);
    }
}
