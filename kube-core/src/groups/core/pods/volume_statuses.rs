//! A pod's `status.volumeStatuses`, whose items have one member for each of two feature gates.

use std::collections::HashSet;

use apimachinery::{
    Value,
    fields::{has, items, text},
    meta::names,
};
use registry::features::{FeatureGate, Features};

use super::validation::{scope::name, volume_health};
use crate::validation::{Errors, Field};

const STATUSES: [&str; 2] = ["status", "volumeStatuses"];

fn has_health(status: &Value) -> bool {
    has(status, &["healthStatus"])
}

fn has_phase(status: &Value) -> bool {
    !text(status, &["hostPhase"]).is_empty()
}

/// Drops the members that neither a gate nor the old pod allows, and the items that had nothing else.
///
/// DynamicNodeLocalEphemeralVolumes cannot be enabled, so only a pod that was stored with a host phase may have one.
pub(super) fn drop_disabled(features: &Features, new: &mut Value, old: &Value) {
    let Some(sent) = new.at(&STATUSES).and_then(Value::as_array) else { return };
    let before = items(old, &STATUSES);
    let allows_health = features.enabled(FeatureGate::CSIVolumeHealth) || before.iter().any(has_health);
    let allows_phase = before.iter().any(has_phase);

    let mut kept = Vec::new();
    if allows_health || allows_phase {
        for status in sent {
            let mut allowed = status.clone();
            if !allows_health {
                allowed.remove_at(&["healthStatus"]);
            }
            if !allows_phase {
                allowed.remove_at(&["hostPhase"]);
            }
            let had_only_name = !has_health(status) && !has_phase(status);
            if had_only_name || has_health(&allowed) || has_phase(&allowed) {
                kept.push(allowed);
            }
        }
    }

    if kept.is_empty() {
        new.remove_at(&STATUSES);
    } else {
        new.set(&STATUSES, kept);
    }
}

/// Validates the statuses of the volumes in a spec. The other rules for them are declared.
pub(super) fn validate(statuses: &Field<'_>, spec: &Value, old: &Value, errors: &mut Errors) {
    if statuses.is_empty() {
        return;
    }

    let volumes: HashSet<&str> = items(spec, &["volumes"]).iter().map(name).collect();
    let reported: HashSet<&str> = items(old, &STATUSES).iter().map(name).collect();
    statuses.each(|status| {
        let volume = status.at("name");
        if !volume.is_empty() && !volumes.contains(volume.text()) {
            // A volume that has left the spec keeps its host phase until the kubelet has unmounted it.
            if has_health(status.value()) || !has_phase(status.value()) {
                volume.not_found(errors);
            } else if !reported.contains(volume.text()) {
                volume.check(names::dns1123_label, errors);
            }
        }
        volume_health(&status.at("healthStatus"), errors);
    });
}
