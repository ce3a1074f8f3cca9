//! Workloads: trees of templates for pod groups. The rules for single templates are declared.

use std::collections::HashSet;

use apimachinery::{Value, compatibility::Change, meta::BadValue};
use registry::{
    features::FeatureGate,
    printer::{AGE, NAME, Table, age, items, name},
};

use super::groups::{disruption_mode, is_disrupted_whole, is_gang};
use crate::{
    defaults::{each, within},
    strategy::{FeatureRules, Rules},
    validation::{Errors, Field, shown_of},
};

const LEAVES: &str = "podGroupTemplates";
const COMPOSITES: &str = "compositePodGroupTemplates";
/// The levels of a tree, including its leaves. There was one less before [`Change::FiveLevelWorkloads`].
const MAX_DEPTH: usize = 5;

/// Rules for workloads. The table of gated fields cannot follow a recursive type.
pub(super) const RULES: Rules = Rules::PLAIN
    .conditional()
    .validate(|_, workload, errors| validate(workload, WorkloadWrite::Create, errors))
    .validate_update(|_, workload, _, errors| validate(workload, WorkloadWrite::Update, errors))
    .features(&[PREEMPTION, CLAIMS]);

const PREEMPTION: FeatureRules = FeatureRules {
    gate: FeatureGate::PodGroupPreemptionPolicy,
    default: |_| {},
    take: |new, old| take(new, old, "preemptionPolicy"),
};

const CLAIMS: FeatureRules = FeatureRules {
    gate: FeatureGate::DRAWorkloadResourceClaims,
    default: |_| {},
    take: |new, old| take(new, old, "resourceClaims"),
};

/// An update skips some rules about immutable fields, which workloads of earlier releases may break.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WorkloadWrite {
    Create,
    Update,
}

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

fn validate(workload: &Field<'_>, write: WorkloadWrite, errors: &mut Errors) {
    let spec = workload.at("spec");
    unique_names(&spec, spec.value(), &mut HashSet::new(), errors);

    let levels = if errors.enabled(Change::FiveLevelWorkloads) { MAX_DEPTH } else { MAX_DEPTH - 1 };
    spec.at(COMPOSITES).each(|template| {
        if has_composites_at(template.value(), levels - 1) {
            let shown = shown_of("scheduling.v1beta1.CompositePodGroupTemplate", template.at(COMPOSITES).value());
            template.invalid_as(shown, format!("maximum template hierarchy depth is {levels}"), errors);
        }
    });

    one_priority(&spec, write, errors);
    spec.at(LEAVES).each(|template| own_policies(&template, write, errors));
    spec.at(COMPOSITES).each(|template| composite(&template, write, errors));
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

/// Checks that all templates have the same priority, and the same preemption policy if the workload is new.
fn one_priority(spec: &Field<'_>, write: WorkloadWrite, errors: &mut Errors) {
    fn priority(template: &Value) -> (&str, Option<i64>) {
        (template.str_at(&["priorityClassName"]).unwrap_or_default(), template.get("priority").and_then(Value::as_i64))
    }
    let leaves = spec.at(LEAVES).items();
    let Some(first) = leaves.first().or(spec.at(COMPOSITES).items().first()) else { return };

    let is_consistent = errors.enabled(Change::ConsistentWorkloads);
    let compares_preemption = is_consistent && write == WorkloadWrite::Create;
    let differs = |template: &Value| {
        priority(template) != priority(first)
            || (compares_preemption && template.str_at(&["preemptionPolicy"]) != first.str_at(&["preemptionPolicy"]))
    };
    if !any(spec.value(), &differs) {
        return;
    }

    let detail = if is_consistent {
        "all priority, priorityClassName, and preemptionPolicy values must be identical, detected multiple values"
    } else if leaves.iter().any(differs) {
        "detected multiple priority configurations"
    } else {
        "all priority and priorityClassName values must be identical, detected multiple values"
    };
    spec.invalid_as(Value::Null, detail, errors);
}

/// Checks that a new template's policies fit each other.
fn own_policies(template: &Field<'_>, write: WorkloadWrite, errors: &mut Errors) {
    if write == WorkloadWrite::Create {
        disruption_mode(template, errors);
    }
}

/// Validates a composite template and all templates below it.
fn composite(template: &Field<'_>, write: WorkloadWrite, errors: &mut Errors) {
    if template.at(LEAVES).is_empty() && template.at(COMPOSITES).is_empty() {
        let detail = "must have at least one child PodGroupTemplate or CompositePodGroupTemplate";
        template.invalid_as(template.at("name").text(), detail, errors);
    }
    own_policies(template, write, errors);

    template.at(COMPOSITES).each(|child| {
        follows_parent(&child, template, errors);
        composite(&child, write, errors);
    });
    template.at(LEAVES).each(|child| {
        follows_parent(&child, template, errors);
        own_policies(&child, write, errors);
    });
}

/// Checks that a child is scheduled and disrupted as a whole where its parent is.
fn follows_parent(child: &Field<'_>, parent: &Field<'_>, errors: &mut Errors) {
    if !errors.enabled(Change::ConsistentWorkloads) {
        return;
    }
    let mut demand = |member: &str, setting: &str| {
        let detail = format!("must have {setting} when parent compositePodGroupTemplate has {setting}");
        child.at(member).invalid_as(BadValue::Omitted, detail, errors);
    };
    if is_gang(parent) && !is_gang(child) {
        demand("schedulingPolicy", r#""gang" scheduling policy"#);
    }
    if is_disrupted_whole(parent) && !is_disrupted_whole(child) {
        demand("disruptionMode", r#""all" disruption mode"#);
    }
}
