//! Converts Workloads and PodGroups between v1alpha2, which only 1.36 has, and the versions that replaced it.

use apimachinery::{Value, object};

use super::rename;
use crate::defaults::{each, within};

/// The disruption modes: v1alpha2's value, and the later versions' member.
const MODES: [(&str, &str); 2] = [("Pod", "single"), ("PodGroup", "all")];

pub(super) fn from_v1alpha2(object: &mut Value) {
    each_group(object, |group| {
        if let Some((_, member)) = MODES.iter().find(|(value, _)| group.str_at(&["disruptionMode"]) == Some(*value)) {
            group.remove_at(&["disruptionMode"]);
            group.set(&["disruptionMode", *member], object! {});
        }
        if let Some(mut reference) = group.remove_at(&["podGroupTemplateRef", "workload"]) {
            rename(&mut reference, "podGroupTemplateName", "templateName");
            group.set(&["workloadRef"], reference);
        }
    });
}

/// The members that v1alpha2 lacks stay, as its foreign fields.
pub(super) fn to_v1alpha2(object: &mut Value) {
    each_group(object, |group| {
        let mode = group.remove_at(&["disruptionMode"]).unwrap_or_default();
        if let Some((value, _)) = MODES.iter().find(|(_, member)| mode.get(member).is_some()) {
            group.set(&["disruptionMode"], *value);
        }
        if let Some(mut reference) = group.remove_at(&["workloadRef"]) {
            rename(&mut reference, "templateName", "podGroupTemplateName");
            group.set(&["podGroupTemplateRef", "workload"], reference);
        }
    });
}

/// Applies a rule to a PodGroup's spec, or to a Workload's templates.
fn each_group(object: &mut Value, rule: fn(&mut Value)) {
    within(object, "spec", |spec| {
        rule(spec);
        each(spec, "podGroupTemplates", rule);
    });
}
