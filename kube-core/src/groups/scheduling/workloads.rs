//! Workloads: trees of templates for pod groups. The rules for single templates are declared.

use std::collections::HashSet;

use apimachinery::Value;
use registry::{
    features::FeatureGate,
    printer::{AGE, NAME, Table, age, items, name},
    resource::WriteContext,
};

use crate::{
    defaults::{each, within},
    strategy::{FeatureRules, Rules},
    validation::{Errors, Field, shown_of},
};

const LEAVES: &str = "podGroupTemplates";
const COMPOSITES: &str = "compositePodGroupTemplates";
/// The levels of a tree, including its leaves.
const MAX_DEPTH: usize = 4;

/// Rules for workloads. The table of gated fields cannot follow a recursive type.
pub(super) const RULES: Rules = Rules::PLAIN.conditional().validate(validate).features(&[
    FeatureRules {
        gate: FeatureGate::PodGroupPreemptionPolicy,
        default: |_| {},
        take: |new, old| take(new, old, "preemptionPolicy"),
    },
    FeatureRules {
        gate: FeatureGate::DRAWorkloadResourceClaims,
        default: |_| {},
        take: |new, old| take(new, old, "resourceClaims"),
    },
]);

/// Table for workloads.
pub(super) const TABLE: Table = Table::new(&[NAME, AGE], |workload, now| vec![name(workload), age(workload, now)]);

/// Drops a member from all templates, unless the old workload had it.
fn take(new: &mut Value, old: Option<&Value>, member: &str) {
    fn remove(parent: &mut Value, member: &str) {
        parent.remove_at(&[member]);
        for list in [LEAVES, COMPOSITES] {
            each(parent, list, |template| remove(template, member));
        }
    }
    if !old.and_then(|old| old.get("spec")).is_some_and(|spec| any(spec, &|template| template.get(member).is_some())) {
        within(new, "spec", |spec| remove(spec, member));
    }
}

/// Returns whether a template below the parent passes the test.
fn any(parent: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
    items(parent, &[LEAVES]).iter().chain(items(parent, &[COMPOSITES])).any(|child| test(child) || any(child, test))
}

fn validate(_cx: &WriteContext<'_>, workload: &Field<'_>, errors: &mut Errors) {
    let spec = workload.at("spec");
    unique_names(&spec, spec.value(), &mut HashSet::new(), errors);
    spec.at(COMPOSITES).each(|template| {
        if has_composites_at(template.value(), MAX_DEPTH - 1) {
            let shown = shown_of("scheduling.v1beta1.CompositePodGroupTemplate", template.at(COMPOSITES).value());
            template.invalid_as(shown, format!("maximum template hierarchy depth is {MAX_DEPTH}"), errors);
        }
    });
    one_priority(&spec, errors);
    no_childless(&spec, errors);
}

/// Reports names that another list has. The declared rules report duplicates within a list.
fn unique_names<'a>(parent: &Field<'_>, value: &'a Value, taken: &mut HashSet<&'a str>, errors: &mut Errors) {
    for list in [LEAVES, COMPOSITES] {
        parent.at(list).each(|template| {
            if taken.contains(template.at("name").text()) {
                template.at("name").duplicate_text(errors);
            }
        });
        taken.extend(items(value, &[list]).iter().map(|template| template.str_at(&["name"]).unwrap_or_default()));
    }
    for (i, child) in items(value, &[COMPOSITES]).iter().enumerate() {
        unique_names(&parent.at(COMPOSITES).index(i), child, taken, errors);
    }
}

fn has_composites_at(template: &Value, depth: usize) -> bool {
    depth == 0 || items(template, &[COMPOSITES]).iter().any(|child| has_composites_at(child, depth - 1))
}

fn one_priority(spec: &Field<'_>, errors: &mut Errors) {
    fn priority(template: &Value) -> (&str, Option<i64>) {
        (template.str_at(&["priorityClassName"]).unwrap_or_default(), template.get("priority").and_then(Value::as_i64))
    }
    let leaves = spec.at(LEAVES).items();
    let Some(first) = leaves.first().or(spec.at(COMPOSITES).items().first()) else { return };
    let differs = |template: &Value| priority(template) != priority(first);
    if leaves.iter().any(differs) {
        spec.invalid_as(Value::Null, "detected multiple priority configurations", errors);
    } else if any(spec.value(), &differs) {
        let detail = "all priority and priorityClassName values must be identical, detected multiple values";
        spec.invalid_as(Value::Null, detail, errors);
    }
}

fn no_childless(parent: &Field<'_>, errors: &mut Errors) {
    parent.at(COMPOSITES).each(|template| {
        if template.at(LEAVES).is_empty() && template.at(COMPOSITES).is_empty() {
            let detail = "must have at least one child PodGroupTemplate or CompositePodGroupTemplate";
            template.invalid_as(template.at("name").text(), detail, errors);
        }
        no_childless(&template, errors);
    });
}
