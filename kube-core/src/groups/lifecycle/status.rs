//! Validates an Eviction's status. Many parties write it, so the server holds them to the controller's protocol: the
//! responders become active one at a time, by priority, and an outcome is final.

use std::cmp::Reverse;

use apimachinery::Value;

use super::responders::{self, SKEW, is_well_formed, name, named, names, state, time};
use crate::{
    groups::core::pods::validation::internal::shown,
    validation::{Errors, Field, declared::unreserved_priority, shown_of},
};

/// The states of a responder whose turn is over.
const ENDED: &[&str] = &["Canceled", "Completed", "Interrupted"];
/// The seconds without a heartbeat after which a responder loses its turn.
const HEARTBEAT_TIMEOUT: i64 = 20 * 60;

/// Validates a status update at the time `now`, in seconds since the epoch.
pub(super) fn validate(status: &Field<'_>, old: &Field<'_>, now: i64, errors: &mut Errors) {
    let is_finished = outcome(&status.at("conditions"), old.at("conditions").items(), errors);
    let (targets, old_targets) = (status.at("targetResponders"), old.at("targetResponders"));
    let mut refuse = |why: &str| targets.invalid_as(shown("[]TargetResponder", targets.value()), why, errors);
    if !old_targets.is_empty() && targets.len() != old_targets.len() {
        refuse("must preserve the same length and the same keys");
    } else if !names(&old_targets).is_subset(&names(&targets)) {
        refuse("must preserve the same keys");
    } else if is_well_formed(&targets) {
        let turns = Turns { new: in_turn(targets.items()), old: in_turn(old_targets.items()), is_finished };
        for (turn, (i, value)) in turns.new.iter().enumerate() {
            let target = targets.index(*i);
            let Some(report) = named(status.at("responders").items(), name(value)) else {
                let quoted = apimachinery::go_text::quote(name(value));
                let detail = format!("{quoted} has to be tracked in status.responders first");
                target.invalid_as(shown("TargetResponder", value), detail, errors);
                continue;
            };
            priority(&target, errors);
            turns.check(turn, &target.at("state"), &Field::root(report), now, errors);
        }
    }
    responders::validate(&status.at("responders"), old.at("responders").items(), &targets, now, errors);
}

/// Validates the conditions, and returns whether the eviction has succeeded or failed.
fn outcome(conditions: &Field<'_>, old: &[Value], errors: &mut Errors) -> bool {
    conditions.standard_conditions(errors);
    let is_outcome = |condition: &&Value| {
        matches!(condition.str_at(&["type"]), Some("TargetEvicted" | "Failed"))
            && condition.str_at(&["status"]) == Some("True")
    };
    let mut is_finished = conditions.items().iter().any(|condition| is_outcome(&condition));
    for before in old.iter().filter(is_outcome) {
        let new = conditions.items().iter().find(|new| new.get("type") == before.get("type"));
        if new.is_none_or(|new| new.str_at(&["status"]) == Some("False") || new.get("reason") != before.get("reason")) {
            let detail =
                format!("{} condition status cannot be reverted", before.str_at(&["type"]).unwrap_or_default());
            conditions.invalid_as(
                shown_of("apimachinery.pkg.apis.meta.v1.Condition", conditions.value()),
                detail,
                errors,
            );
            is_finished = true;
        }
    }
    is_finished
}

fn priority(target: &Field<'_>, errors: &mut Errors) {
    let priority = target.at("priority");
    if name(target.value()) != "imperative-eviction.k8s.io/evictor" {
        unreserved_priority(&priority, errors);
    } else if priority.int().is_some_and(|priority| priority >= 0 && priority != 100) {
        priority.invalid("core k8s responder is expected to have priority: 100", errors);
    }
}

/// Returns the responders with their indexes: by priority, then by domain from its last label, then by key.
fn in_turn(targets: &[Value]) -> Vec<(usize, &Value)> {
    let mut sorted: Vec<_> = targets.iter().enumerate().collect();
    sorted.sort_by_cached_key(|&(_, target)| {
        let (domain, key) = name(target).split_once('/').unwrap_or((name(target), ""));
        (Reverse(target.get("priority").and_then(Value::as_i64)), domain.rsplit('.').collect::<Vec<_>>(), key)
    });
    sorted
}

/// The responders after and before an update, in turn. `old` is empty or as long as `new`.
struct Turns<'a> {
    new: Vec<(usize, &'a Value)>,
    old: Vec<(usize, &'a Value)>,
    is_finished: bool,
}

impl Turns<'_> {
    /// Returns the states that a responder may have, and why.
    fn allowed(&self, turn: usize) -> (Vec<&str>, &'static str) {
        const FINISHED: &str = "the eviction request has finished processing";
        let active = self.old.iter().position(|(_, target)| state(target) == "Active");
        let ending = active.filter(|active| state(self.new[*active].1) != "Active");
        let is_past = match active {
            Some(active) => turn < active,
            None => self.old.last().is_some_and(|(_, last)| self.is_finished || ENDED.contains(&state(last))),
        };
        let is_next = if self.old.is_empty() { turn == 0 } else { ending.is_some_and(|ending| turn == ending + 1) };
        match self.is_finished {
            _ if is_past => (vec![state(self.old[turn].1)], "final state is immutable"),
            _ if ending == Some(turn) => (ENDED.to_vec(), "this responder must reach a final state"),
            true if active == Some(turn) => (ENDED.to_vec(), FINISHED),
            false if active == Some(turn) => (vec!["Active"], "the eviction request stays active"),
            true if is_next => (vec!["Inactive"], FINISHED),
            false if is_next => (vec!["Active"], "this responder is next in line"),
            _ => (vec!["Inactive"], "the previously active has not finished processing"),
        }
    }

    /// Validates a responder's state against its turn and its own report.
    fn check(&self, turn: usize, state: &Field<'_>, report: &Field<'_>, now: i64, errors: &mut Errors) {
        let (allowed, why) = self.allowed(turn);
        if !allowed.contains(&state.text()) {
            return state.invalid_text(format!("must be one of: {}, because {why}", allowed.join(", ")), errors);
        }
        if report.at("completionTime").is_set() {
            return;
        }
        let heard = time(&report.at("startTime")).map(|start| time(&report.at("heartbeatTime")).unwrap_or(start));
        if state.text() != "Active" && !self.is_finished && heard.is_some_and(|at| now < at + HEARTBEAT_TIMEOUT - SKEW)
        {
            let detail = "must stay Active because the responder is in progress and it should report \
                          status.responders.heartbeatTime or status.responders.completionTime";
            state.forbidden(detail, errors);
        }
        if state.text() == "Completed" {
            let detail = "cannot become Completed because the responder didn't report status.responders.completionTime";
            state.invalid(detail, errors);
        }
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    const STARTED: &str = r#","startTime":"1970-01-01T00:00:00Z""#;
    const LATER: &str = r#","startTime":"1970-01-01T00:30:00Z""#;

    /// Returns a status with the states and reports of the first and the second responder, listed in reverse.
    fn status([first, report, second, other]: [&str; 4]) -> Value {
        let text = format!(
            r#"{{"targetResponders":[{{"name":"a.org/x","priority":1000,"state":"{second}"}},
                {{"name":"z.com/x","priority":1000,"state":"{first}"}}],
                "responders":[{{"name":"a.org/x"{other}}},{{"name":"z.com/x"{report}}}]}}"#
        );
        json::decode(text.as_bytes()).expect("JSON")
    }

    fn check(old: &Value, new: &Value, now: i64, expect: &[&str]) {
        let mut errors = Errors::default();
        validate(&Field::root(new), &Field::root(old), now, &mut errors);
        let found = errors.into_vec();
        let is_expected = found.iter().zip(expect).all(|(error, part)| error.to_string().contains(part));
        assert!(found.len() == expect.len() && is_expected, "{found:?}");
    }

    #[test]
    fn responders_act_in_turn() {
        let active = status(["Active", STARTED, "Inactive", ""]);
        check(&Value::Null, &active, 0, &[]);
        check(&Value::Null, &active, 60, &["must be set to the present time"]);
        check(&Value::Null, &status(["Inactive", "", "Active", STARTED]), 0, &["next in line", "has not finished"]);
        check(
            &active,
            &status(["Active", STARTED, "Inactive", STARTED]),
            0,
            &["must stay Active", "field is immutable"],
        );
    }

    #[test]
    fn only_a_silent_responder_is_interrupted() {
        let active = status(["Active", STARTED, "Inactive", ""]);
        check(&active, &status(["Interrupted", STARTED, "Active", STARTED]), 0, &["must stay Active"]);
        check(&active, &status(["Completed", STARTED, "Active", LATER]), 1800, &["cannot become Completed"]);
        let second = status(["Interrupted", STARTED, "Active", LATER]);
        check(&active, &second, 1800, &[]);
        check(&second, &status(["Canceled", STARTED, "Active", LATER]), 1800, &["final state is immutable"]);
    }
}
