//! Validates the strategies by which workloads replace their pods.

use std::num::IntErrorKind;

use apimachinery::meta::{
    BadValue, FieldError,
    int_or_percent::{validate_at_most_100_percent, validate_int_or_percent},
    names,
};
use registry::features::FeatureGate;

use crate::validation::{Errors, Field, Go, Member, shown};

const ROLLING: &[Member] =
    &[Member("MaxUnavailable", "maxUnavailable", Go::Number), Member("MaxSurge", "maxSurge", Go::Number)];
const STRATEGY: &[Member] =
    &[Member("Type", "type", Go::Text), Member("RollingUpdate", "rollingUpdate", Go::Pointer(ROLLING))];
const SET_ROLLING: &[Member] =
    &[Member("Partition", "partition", Go::Number), Member("MaxUnavailable", "maxUnavailable", Go::Plain)];
const SET_STRATEGY: &[Member] =
    &[Member("Type", "type", Go::Text), Member("RollingUpdate", "rollingUpdate", Go::Pointer(SET_ROLLING))];

pub(super) fn deployment_strategy(strategy: &Field<'_>, errors: &mut Errors) {
    let rolling = strategy.at("rollingUpdate");
    match strategy.at("type").text() {
        "Recreate" if rolling.is_set() => {
            rolling.forbidden("may not be specified when strategy `type` is 'Recreate'", errors);
        }
        "Recreate" => {}
        "RollingUpdate" if !rolling.is_set() => {
            rolling.required("this should be defaulted and never be nil", errors);
        }
        "RollingUpdate" => {
            let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
            share(&unavailable, errors);
            share(&surge, errors);
            if amount(&unavailable) == 0 && amount(&surge) == 0 {
                unavailable.invalid("may not be 0 when `maxSurge` is 0", errors);
            }
            errors.extend(validate_at_most_100_percent(unavailable.value(), unavailable));
        }
        _ => unknown_strategy(strategy, &["Recreate", "RollingUpdate"], errors),
    }
}

fn unknown_strategy(strategy: &Field<'_>, supported: &[&str], errors: &mut Errors) {
    errors.push(FieldError::not_supported(strategy, shown(strategy.value(), STRATEGY), supported));
}

/// Validates a non-negative integer or percentage.
fn share(field: &Field<'_>, errors: &mut Errors) {
    errors.extend(validate_int_or_percent(field.value(), field));
}

/// Returns the integer, or the numeric part of a percentage.
fn amount(field: &Field<'_>) -> i64 {
    field.int().unwrap_or_else(|| {
        let text = field.text();
        let digits = if names::percent(text).is_empty() { text.trim_end_matches('%') } else { text };
        match digits.parse::<i64>() {
            Ok(number) => number,
            Err(error) if matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) => i64::MAX,
            Err(_) => 0,
        }
    })
}

pub(super) fn daemon_set_strategy(strategy: &Field<'_>, errors: &mut Errors) {
    match strategy.at("type").text() {
        "OnDelete" => {}
        "RollingUpdate" => {
            let rolling = strategy.at("rollingUpdate");
            if !rolling.is_set() {
                rolling.required("", errors);
                return;
            }
            let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
            share(&unavailable, errors);
            share(&surge, errors);
            errors.extend(validate_at_most_100_percent(unavailable.value(), unavailable));
            errors.extend(validate_at_most_100_percent(surge.value(), surge));
            match (amount(&unavailable) != 0, amount(&surge) != 0) {
                (true, true) => surge.invalid("may not be set when maxUnavailable is non-zero", errors),
                (false, false) => unavailable.required("cannot be 0 when maxSurge is 0", errors),
                _ => {}
            }
        }
        _ => unknown_strategy(strategy, &["RollingUpdate", "OnDelete"], errors),
    }
}

pub(super) fn stateful_set_strategy(strategy: &Field<'_>, old_type: Option<&str>, errors: &mut Errors) {
    let rolling = strategy.at("rollingUpdate");
    let may_recreate = errors.enabled(FeatureGate::StatefulSetRecreateStrategy) || old_type == Some("Recreate");
    let kind = strategy.at("type").text();
    let is_plain = kind == "OnDelete" || (kind == "Recreate" && may_recreate);
    match kind {
        "" => strategy.required("", errors),
        _ if is_plain && rolling.is_set() => {
            let detail = "only allowed for updateStrategy 'RollingUpdate'";
            rolling.invalid_as(shown(rolling.value(), SET_ROLLING), detail, errors);
        }
        _ if is_plain => {}
        "RollingUpdate" => {
            rolling.at("partition").non_negative(errors);
            let unavailable = rolling.at("maxUnavailable");
            if unavailable.is_set() {
                share(&unavailable, errors);
                if amount(&unavailable) == 0 {
                    unavailable.invalid("cannot be 0", errors);
                }
                errors.extend(validate_at_most_100_percent(unavailable.value(), unavailable));
            }
        }
        _ => {
            let shown: BadValue = shown(strategy.value(), SET_STRATEGY);
            let known = if may_recreate {
                "'RollingUpdate', 'OnDelete', or 'Recreate'"
            } else {
                "'RollingUpdate' or 'OnDelete'"
            };
            strategy.invalid_as(shown, format!("must be {known}"), errors);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{Rule, check},
        *,
    };

    #[test]
    fn a_deployment_replaces_its_pods_one_way() {
        let rule: Rule = deployment_strategy;
        check(rule, r#"{"type":"RollingUpdate","rollingUpdate":{"maxSurge":1,"maxUnavailable":"25%"}}"#, &[]);
        check(
            rule,
            r#"{"type":"RollingUpdate","rollingUpdate":{"maxSurge":"0%","maxUnavailable":0}}"#,
            &["rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0"],
        );
        check(
            rule,
            r#"{"type":"Recreate","rollingUpdate":{}}"#,
            &["rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'"],
        );
        check(
            rule,
            r#"{"type":"Canary"}"#,
            &[
                r#"<nil>: Unsupported value: {"Type":"Canary","RollingUpdate":null}: supported values: "Recreate", "RollingUpdate""#,
            ],
        );
    }

    #[test]
    fn a_daemon_set_has_either_more_or_fewer_pods_during_an_update() {
        let rule: Rule = daemon_set_strategy;
        check(rule, r#"{"type":"RollingUpdate","rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}"#, &[]);
        check(
            rule,
            r#"{"type":"RollingUpdate","rollingUpdate":{"maxSurge":"10%","maxUnavailable":1}}"#,
            &[r#"rollingUpdate.maxSurge: Invalid value: "10%": may not be set when maxUnavailable is non-zero"#],
        );
        check(
            rule,
            r#"{"type":"RollingUpdate","rollingUpdate":{"maxSurge":0,"maxUnavailable":0}}"#,
            &["rollingUpdate.maxUnavailable: Required value: cannot be 0 when maxSurge is 0"],
        );
    }
}
