//! PersistentVolumes and PersistentVolumeClaims.

use apimachinery::{
    Value,
    meta::{TimeForm, Timestamp},
    object,
};
use registry::{features::FeatureGate, resource::WriteContext};

use super::{claims_validation, pods::volumes, volumes_validation};
use crate::{
    defaults::{part, pointer, round, text, within},
    strategy::{Rules, restore},
};

/// The rules for persistent volume claims.
pub(super) const CLAIMS: Rules = Rules {
    defaults: claim,
    on_read: |claim, _| within(claim, "spec", join_sources),
    create: create_claim,
    update: update_claim,
    validate: claims_validation::create,
    validate_update: Some(claims_validation::update),
    validate_status: claims_validation::status,
    warn: claims_validation::warnings,
    ..Rules::STATUS.returns_deleted()
};

/// The rules for persistent volumes.
pub(super) const VOLUMES: Rules = Rules {
    defaults: volume,
    create: create_volume,
    status_update: update_volume_status,
    validate: volumes_validation::create,
    revalidate: Some(volumes_validation::revalidate),
    validate_update: Some(volumes_validation::update),
    warn: volumes_validation::warnings,
    ..Rules::STATUS.returns_deleted()
};

/// Applies defaults to a claim.
pub(crate) fn claim(claim: &mut Value) {
    within(claim, "spec", spec);
    let status = part(claim, "status");
    text(status, "phase", "Pending");
    round(status, "capacity");
    round(status, "allocatedResources");
}

/// Applies defaults to a claim spec, including an ephemeral volume's.
pub(crate) fn spec(spec: &mut Value) {
    pointer(spec, "volumeMode", "Filesystem");
    within(spec, "resources", |resources| {
        round(resources, "limits");
        round(resources, "requests");
    });
}

/// Applies defaults to a persistent volume.
fn volume(volume: &mut Value) {
    text(part(volume, "status"), "phase", "Pending");
    let spec = part(volume, "spec");
    text(spec, "persistentVolumeReclaimPolicy", "Retain");
    pointer(spec, "volumeMode", "Filesystem");
    round(spec, "capacity");
    volumes::source(spec);
}

fn create_claim(cx: &WriteContext<'_>, claim: &mut Value) {
    claim.set(&["status"], object! { "phase" => "Pending" });
    drop_foreign_source(cx, claim, None);
    within(claim, "spec", |spec| {
        drop_unknown_source(spec);
        join_sources(spec);
    });
}

fn update_claim(cx: &WriteContext<'_>, claim: &mut Value, old: &Value) {
    drop_foreign_source(cx, claim, Some(old));
    if ["dataSource", "dataSourceRef"].into_iter().all(|source| old.at(&["spec", source]).is_none_or(Value::is_null)) {
        within(claim, "spec", drop_unknown_source);
    }
    within(claim, "spec", join_sources);
}

/// Drops a `dataSource` of a kind that only `dataSourceRef` may name, as servers did before that field existed.
fn drop_unknown_source(spec: &mut Value) {
    let is_alone = spec.get("dataSourceRef").is_none_or(Value::is_null);
    if is_alone && spec.get("dataSource").is_some_and(|source| !is_old_source(source)) {
        spec.make_object().remove("dataSource");
    }
}

/// Drops a cross-namespace data source unless the gate is on or the claim already has a source.
fn drop_foreign_source(cx: &WriteContext<'_>, claim: &mut Value, old: Option<&Value>) {
    const SOURCE: [&str; 2] = ["spec", "dataSourceRef"];
    let is_foreign =
        claim.str_at(&["spec", "dataSourceRef", "namespace"]).is_some_and(|namespace| !namespace.is_empty());
    let has_source = old.and_then(|old| old.at(&SOURCE)).is_some_and(|source| !source.is_null());
    if is_foreign && !has_source && !cx.features.enabled(FeatureGate::CrossNamespaceVolumeDataSource) {
        claim.remove_at(&SOURCE);
    }
}

/// Returns whether the source is a claim or snapshot, the only kinds `dataSource` supports. Others belong in
/// `dataSourceRef`.
fn is_old_source(source: &Value) -> bool {
    let group = source.str_at(&["apiGroup"]).unwrap_or_default();
    match source.str_at(&["kind"]).unwrap_or_default() {
        "PersistentVolumeClaim" => group.is_empty(),
        "VolumeSnapshot" => group == "snapshot.storage.k8s.io",
        _ => false,
    }
}

/// Syncs the two data source fields, which are aliases unless the newer one names a namespace.
fn join_sources(spec: &mut Value) {
    let (old, new) = (spec.get("dataSource"), spec.get("dataSourceRef"));
    match (old.filter(|v| !v.is_null()), new.filter(|v| !v.is_null())) {
        (Some(old), None) => spec.set(&["dataSourceRef"], old.clone()),
        (None, Some(new)) if new.str_at(&["namespace"]).is_none_or(str::is_empty) => {
            let mut local = new.clone();
            local.remove_at(&["namespace"]);
            spec.set(&["dataSource"], local);
        }
        _ => {}
    }
}

fn now() -> String {
    Timestamp::now().text(TimeForm::Seconds)
}

fn create_volume(_cx: &WriteContext<'_>, volume: &mut Value) {
    volume.set(&["status"], object! { "phase" => "Pending", "lastPhaseTransitionTime" => now() });
}

/// Maintains the phase transition time, unless the client changing the phase provides one.
fn update_volume_status(_cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    let time = ["status", "lastPhaseTransitionTime"];
    if new.at(&["status", "phase"]) == old.at(&["status", "phase"]) {
        if new.at(&time).is_none_or(Value::is_null) {
            restore(new, old, &time);
        }
    } else if new.at(&time).is_none_or(Value::is_null) || new.at(&time) == old.at(&time) {
        new.set(&time, now());
    }
}
