//! PodGroups and CompositePodGroups: the pods that are scheduled together. Most of their validation is declared.

use apimachinery::{Value, compatibility::Change, meta::BadValue, object};
use registry::{
    features::{Feature, FeatureGate},
    printer::{AGE, Doc, Heading, NAME, NONE, Table, age, items, name, text, text_or},
    resource::WriteContext,
};

use crate::{
    defaults::{pointer, within},
    strategy::{FeatureRules, Rules, restore_metadata},
    validation::{Errors, Field},
};

/// Rules for v1alpha2 pod groups. As upstream, a manager owns the status that it sends to the main resource, which
/// ignores it.
pub(super) const V1ALPHA2_GROUPS: Rules =
    Rules { resets: &[("", &[]), ("status", &[&["metadata"], &["spec"]])], ..Rules::STATUS }
        .defaults(|group| within(group, "spec", |spec| pointer(spec, "disruptionMode", "Pod")))
        .status_update(|_, new, old| restore_metadata(new, old))
        .validate_status(status);

/// The change that removes [`PREEMPTION_DEFAULT`], so that a group's priority class can decide.
const NO_PREEMPTION_DEFAULT: Feature = Feature::Change(Change::GroupPreemptionPolicy);

/// The default that a group has under the gate PodGroupPreemptionPolicy.
const PREEMPTION_DEFAULT: &[FeatureRules] = &[FeatureRules::defaults(FeatureGate::PodGroupPreemptionPolicy, |group| {
    within(group, "spec", |spec| pointer(spec, "preemptionPolicy", "PreemptLowerPriority"));
})];

/// Rules for composite pod groups.
pub(super) const COMPOSITE_GROUPS: Rules =
    COMPOSITES.features(PREEMPTION_DEFAULT).when(NO_PREEMPTION_DEFAULT, &COMPOSITES);

/// Rules for pod groups.
pub(super) const GROUPS: Rules = LEAVES.features(PREEMPTION_DEFAULT).when(NO_PREEMPTION_DEFAULT, &LEAVES);

const COMPOSITES: Rules = Rules::STATUS
    .conditional()
    .defaults(|group| within(group, "spec", |spec| pointer(spec, "disruptionMode", object! { "single" => object! {} })))
    .status_alone()
    .validate(|_, group, errors| disruption_mode(&group.at("spec"), errors))
    .validate_update(|_, _, _, _| {})
    .validate_status(status);

const LEAVES: Rules = COMPOSITES.validate(leaf);

fn leaf(_cx: &WriteContext<'_>, group: &Field<'_>, errors: &mut Errors) {
    let spec = group.at("spec");
    if spec.at("parentCompositePodGroupName").is_set() && !spec.at("workloadRef").is_set() {
        spec.at("workloadRef").required("must be set when parentCompositePodGroupName is set", errors);
    }
    disruption_mode(&spec, errors);
}

/// Returns whether the pods of a group or template are scheduled all at once.
pub(super) fn is_gang(spec: &Field<'_>) -> bool {
    spec.at("schedulingPolicy").at("gang").is_set()
}

/// Returns whether the pods of a group or template are disrupted all at once.
pub(super) fn is_disrupted_whole(spec: &Field<'_>) -> bool {
    spec.at("disruptionMode").at("all").is_set()
}

/// Checks that only a gang is disrupted as a whole.
pub(super) fn disruption_mode(spec: &Field<'_>, errors: &mut Errors) {
    if errors.enabled(Change::ConsistentWorkloads) && is_disrupted_whole(spec) && !is_gang(spec) {
        let detail = r#"cannot have "all" disruption mode when scheduling policy is other than "gang""#;
        spec.at("disruptionMode").invalid_as(BadValue::Omitted, detail, errors);
    }
}

fn status(_cx: &WriteContext<'_>, new: &Field<'_>, _old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    status.at("conditions").standard_conditions(errors);
    let claims = items(new.value(), &["spec", "resourceClaims"]);
    let is_claim = |name: &str| claims.iter().any(|claim| claim.str_at(&["name"]).unwrap_or("") == name);
    status.at("resourceClaimStatuses").each(|claim| {
        let name = claim.at("name");
        if !is_claim(name.text()) {
            name.invalid_text("must match the name of an entry in `spec.resourceClaims`", errors);
        }
    });
}

const WORKLOAD: Heading = text("Workload", Doc::Text("Name of the referenced Workload object"));
const STATUS: Heading = text("Status", Doc::Text("Status of the PodGroup"));

/// Table for v1alpha2 pod groups.
pub(super) const V1ALPHA2_TABLE: Table = Table::new(
    &[NAME, text("Policy", Doc::Of("scheduling.v1alpha2.PodGroupSpec", "schedulingPolicy")), WORKLOAD, STATUS, AGE],
    |group, now| {
        let workload = text_or(group, &["spec", "podGroupTemplateRef", "workload", "workloadName"], NONE);
        vec![name(group), policy(group), workload, state(group, "PodGroupScheduled"), age(group, now)]
    },
);

/// Table for pod groups.
pub(super) const TABLE: Table = Table::new(
    &[NAME, text("Policy", Doc::Of("scheduling.v1beta1.PodGroupSpec", "schedulingPolicy")), WORKLOAD, STATUS, AGE],
    |group, now| {
        vec![name(group), policy(group), workload(group), state(group, "PodGroupInitiallyScheduled"), age(group, now)]
    },
);

/// Table for composite pod groups.
pub(super) const COMPOSITE_TABLE: Table = Table::new(
    &[NAME, text("Policy", Doc::Of("scheduling.v1alpha3.CompositePodGroupSpec", "schedulingPolicy")), WORKLOAD, AGE],
    |group, now| vec![name(group), policy(group), workload(group), age(group, now)],
);

fn policy(group: &Value) -> Value {
    Value::from(if is_gang(&Field::root(group).at("spec")) { "Gang" } else { "Basic" })
}

fn workload(group: &Value) -> Value {
    text_or(group, &["spec", "workloadRef", "workloadName"], NONE)
}

/// Returns the group's state. If conditions share a type, the last one wins.
fn state(group: &Value, scheduled: &str) -> Value {
    let last = |kind: &str| items(group, &["status", "conditions"]).iter().rfind(|c| c.str_at(&["type"]) == Some(kind));
    Value::from(match (last("DisruptionTarget"), last(scheduled)) {
        (Some(disrupted), _) => disrupted.str_at(&["reason"]).unwrap_or_default(),
        (None, Some(scheduled)) if scheduled.str_at(&["status"]) == Some("True") => "Scheduled",
        (None, Some(_)) => "Unschedulable",
        (None, None) => "Pending",
    })
}
