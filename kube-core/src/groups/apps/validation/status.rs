//! Validates the counts in the status of workloads.

use super::Cx;
use crate::{
    groups::delegation::{self, TEMPLATE_ANNOTATIONS},
    validation::{Errors, Field},
};

const OVER_REPLICAS: &str = "cannot be greater than status.replicas";

pub(crate) fn deployment_status(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    delegation::unchanged(new, old, &TEMPLATE_ANNOTATIONS, errors);
    let status = new.at("status");
    let counts = [
        "observedGeneration",
        "replicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
        "unavailableReplicas",
        "terminatingReplicas",
        "collisionCount",
    ];
    status.none_negative(&counts, errors);
    within_replicas(&status, &["updatedReplicas", "readyReplicas", "availableReplicas"], errors);
    available_are_ready(&status, "cannot be greater than readyReplicas", errors);
    collisions_grow(&status, &old.at("status"), errors);
}

fn within_replicas(status: &Field<'_>, counts: &[&str], errors: &mut Errors) {
    let replicas = status.at("replicas").int_or_zero();
    for count in counts {
        status.at(count).at_most(replicas, OVER_REPLICAS, errors);
    }
}

fn available_are_ready(status: &Field<'_>, detail: &str, errors: &mut Errors) {
    status.at("availableReplicas").at_most(status.at("readyReplicas").int_or_zero(), detail, errors);
}

fn collisions_grow(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (count, before) = (new.at("collisionCount"), old.at("collisionCount"));
    // An unset count is less than any value.
    if before.int().is_some_and(|before| count.int().is_none_or(|count| count < before)) {
        count.invalid_as(count.int_or_zero(), "cannot be decremented", errors);
    }
}

pub(crate) fn replica_set_status(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    delegation::unchanged(new, old, &TEMPLATE_ANNOTATIONS, errors);
    let status = new.at("status");
    let counts = [
        "replicas",
        "fullyLabeledReplicas",
        "readyReplicas",
        "availableReplicas",
        "terminatingReplicas",
        "observedGeneration",
    ];
    status.none_negative(&counts, errors);
    within_replicas(&status, &["fullyLabeledReplicas", "readyReplicas", "availableReplicas"], errors);
    available_are_ready(&status, "cannot be greater than readyReplicas", errors);
}

pub(crate) fn daemon_set_status(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    let counts = [
        "currentNumberScheduled",
        "numberMisscheduled",
        "desiredNumberScheduled",
        "numberReady",
        "observedGeneration",
        "updatedNumberScheduled",
        "numberAvailable",
        "numberUnavailable",
        "collisionCount",
    ];
    status.none_negative(&counts, errors);
    collisions_grow(&status, &old.at("status"), errors);
}

pub(crate) fn stateful_set_status(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    let counts = ["replicas", "readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"];
    status.none_negative(&counts, errors);
    status.none_negative(&["observedGeneration", "collisionCount"], errors);
    within_replicas(&status, &counts[1..], errors);
    available_are_ready(&status, "cannot be greater than status.readyReplicas", errors);
    collisions_grow(&status, &old.at("status"), errors);
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{Rule, check},
        *,
    };

    #[test]
    fn collisions_are_only_ever_more() {
        let rule: Rule = |both, errors| collisions_grow(&both.at("new"), &both.at("old"), errors);
        check(rule, r#"{"new":{"collisionCount":2},"old":{"collisionCount":1}}"#, &[]);
        check(rule, r#"{"new":{"collisionCount":-2},"old":{}}"#, &[]);
        let shrunk = "new.collisionCount: Invalid value: 0: cannot be decremented";
        check(rule, r#"{"new":{},"old":{"collisionCount":0}}"#, &[shrunk]);
    }
}
