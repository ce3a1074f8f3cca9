//! Validates pod volumes, each of which must have exactly one source.

use apimachinery::{
    Value,
    compatibility::Change,
    fields::{has, items, text},
    meta::{FieldError, FieldErrorKind, go_text::quote, names},
};

use super::{
    projected,
    scope::{Scope, name},
    sources,
};
use crate::validation::{Errors, Field, Seen};

type Rule = fn(&Field<'_>, &mut Errors);

/// A volume source: its member, and upstream's names for it in multiple-source errors and in validation errors.
struct Source(&'static str, &'static str, &'static str, Rule);

/// Volume sources in upstream's order and spelling. `emptyDir` precedes them all.
const SOURCES: &[Source] = &[
    Source("hostPath", "hostPath", "hostPath", sources::host_path),
    Source("gitRepo", "gitRepo", "gitRepo", sources::git_repo),
    Source("gcePersistentDisk", "gcePersistentDisk", "persistentDisk", sources::gce_disk),
    Source("awsElasticBlockStore", "awsElasticBlockStore", "awsElasticBlockStore", sources::aws_disk),
    Source("secret", "secret", "secret", sources::secret),
    Source("nfs", "nfs", "nfs", sources::nfs),
    Source("iscsi", "iscsi", "iscsi", sources::iscsi),
    Source("glusterfs", "glusterfs", "glusterfs", sources::glusterfs),
    Source("flocker", "flocker", "flocker", sources::flocker),
    Source("persistentVolumeClaim", "persistentVolumeClaim", "persistentVolumeClaim", sources::claim),
    Source("rbd", "rbd", "rbd", sources::rbd),
    Source("cinder", "cinder", "cinder", sources::cinder),
    Source("cephfs", "cephFS", "cephfs", sources::cephfs),
    Source("quobyte", "quobyte", "quobyte", sources::quobyte),
    Source("downwardAPI", "downwarAPI", "downwardAPI", projected::downward),
    Source("fc", "fc", "fc", sources::fibre_channel),
    Source("flexVolume", "flexVolume", "flexVolume", sources::flex),
    Source("configMap", "configMap", "configMap", sources::config_map),
    Source("azureFile", "azureFile", "azureFile", sources::azure_file),
    Source("vsphereVolume", "vsphereVolume", "vsphereVolume", sources::vsphere),
    Source("photonPersistentDisk", "photonPersistentDisk", "photonPersistentDisk", sources::photon),
    Source("portworxVolume", "portworxVolume", "portworxVolume", sources::portworx),
    Source("azureDisk", "azureDisk", "azureDisk", sources::azure_disk),
    Source("storageos", "storageos", "storageos", sources::storage_os),
    Source("projected", "projected", "projected", projected::projected),
    Source("scaleIO", "scaleIO", "scaleIO", sources::scale_io),
    Source("csi", "csi", "csi", sources::csi),
    Source("ephemeral", "ephemeral", "ephemeral", sources::ephemeral),
    Source("image", "image", "image", sources::image),
];

const TOO_MANY: &str = "may not specify more than 1 volume type";

/// Validates a spec's volumes and returns the valid ones for containers to reference.
pub(super) fn volumes<'a>(volumes: &Field<'_>, scope: &Scope<'a>, errors: &mut Errors) -> Vec<(&'a str, &'a Value)> {
    let is_generated = generated_claims(volumes, scope.pod_name());
    let (mut seen, mut fine) = (Seen::default(), Vec::with_capacity(volumes.len()));
    for (i, value) in items(scope.spec, &["volumes"]).iter().enumerate() {
        let volume = volumes.index(i);
        let before = errors.len();
        source(&volume, value, scope, errors);
        let field = volume.at("name");
        field.check_given(names::dns1123_label, errors);
        if seen.contains(name(value)) {
            field.duplicate_text(errors);
        }
        if errors.len() == before {
            seen.insert(name(value));
            fine.push((name(value), value));
        }
        let claim = volume.at("persistentVolumeClaim");
        let claim_name = claim.at("claimName");
        if claim.is_set() && is_generated(claim_name.text()) {
            claim_name.invalid_text("must not reference a PVC that gets created for an ephemeral volume", errors);
        }
    }
    fine
}

/// Returns a test for the names of the claims that the pod's ephemeral volumes generate.
fn generated_claims(volumes: &Field<'_>, pod: &str) -> impl Fn(&str) -> bool {
    let ephemeral = volumes.items().iter().filter(|volume| !pod.is_empty() && has(volume, &["ephemeral"]));
    let names: std::collections::HashSet<&str> = ephemeral.map(name).collect();
    move |claim| claim.strip_prefix(pod).and_then(|rest| rest.strip_prefix('-')).is_some_and(|it| names.contains(it))
}

fn source(volume: &Field<'_>, value: &Value, scope: &Scope<'_>, errors: &mut Errors) {
    let mut found = has(value, &["emptyDir"]);
    if found {
        let folder = volume.at("emptyDir");
        let limit = folder.at("sizeLimit");
        if limit.text().starts_with('-') {
            limit.forbidden("SizeLimit field must be a valid resource quantity", errors);
        }
        if folder.at("mode").int().is_some_and(|mode| !(0..=0o1777).contains(&mode)) {
            folder.at("mode").invalid("must be a number between 0 and 01777 (octal), both inclusive", errors);
        }
    }
    for Source(member, one_too_many, place, rule) in SOURCES {
        let Some(held) = value.get(member).filter(|v| !v.is_null()) else { continue };
        if found {
            volume.at(one_too_many).forbidden(TOO_MANY, errors);
        } else {
            let filter = tolerated(member, scope, errors);
            errors.ignoring(filter.as_slice(), |errors| rule(&volume.at(place).with(held), errors));
            if *member == "ephemeral" {
                claim_name(volume, scope, errors);
            }
        }
        if *member == "iscsi" {
            initiator(volume, held, errors);
        }
        found = true;
    }
    if !found {
        volume.required("must specify a volume type", errors);
    }
}

/// Returns a filter for the violations that older versions accepted and an update may keep.
fn tolerated(member: &str, scope: &Scope<'_>, errors: &Errors) -> Option<fn(&FieldError) -> bool> {
    match member {
        "projected" if scope.tolerates(projected::has_odd_token_path) => {
            Some(|error| error.field.ends_with(".projected.path") && error.kind == FieldErrorKind::Invalid)
        }
        "image" if may_omit_reference(scope, errors) => Some(|error| error.field.ends_with(".image.reference")),
        _ => None,
    }
}

/// Validates the name of the claim generated for the volume.
fn claim_name(volume: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let (pod, field) = (scope.pod_name(), volume.at("name"));
    // The pod's name may be huge, and each volume repeats it.
    if pod.is_empty() || field.text().is_empty() || errors.is_full() {
        return;
    }
    let claim = format!("{pod}-{}", field.text());
    for message in names::dns1123_subdomain(&claim) {
        field.invalid(format!("PVC name {}: {message}", quote(&claim)), errors);
    }
}

fn initiator(volume: &Field<'_>, iscsi: &Value, errors: &mut Errors) {
    let field = volume.at("name");
    if has(iscsi, &["initiatorName"]) && field.text().len() + 1 + text(iscsi, &["targetPortal"]).len() > 64 {
        let detail = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if \
                      iscsi.initiatorName is specified.";
        field.invalid_text(detail, errors);
    }
}

/// Returns whether an image volume needs no reference. A template used to leave it to whoever makes its pods.
fn may_omit_reference(scope: &Scope<'_>, errors: &Errors) -> bool {
    if !errors.enabled(Change::RequiredImageVolumeReference) {
        return !scope.is_pod();
    }
    let is_unnamed = |volume: &Value| volume.get("image").is_some_and(|image| text(image, &["reference"]).is_empty());
    scope.tolerates(|old| items(old, &["volumes"]).iter().any(is_unnamed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_tolerated_token_paths_hides_no_other_error() {
        let spec = |last_expiry: u32| -> Value {
            let token = |expiry| format!(r#"{{"serviceAccountToken":{{"path":"/a","expirationSeconds":{expiry}}}}}"#);
            let sources = format!("{}{}", format!("{},", token(600)).repeat(20_000), token(last_expiry));
            let spec = format!(r#"{{"volumes":[{{"name":"v","projected":{{"sources":[{sources}]}}}}]}}"#);
            apimachinery::json::decode(spec.as_bytes()).expect("valid JSON")
        };
        let refused = |new: &Value, old: Option<&Value>| -> Vec<String> {
            let mut errors = Errors::default();
            volumes(&Field::root(new).at("volumes"), &Scope::new(new, old, None), &mut errors);
            errors.into_vec().into_iter().map(|error| error.field).collect()
        };
        let old = spec(600);
        assert_eq!(refused(&old, None)[0], "volumes[0].projected.path");
        assert_eq!(refused(&old, Some(&old)), [""; 0]);
        let expiry = "volumes[0].projected.sources[20000].serviceAccountToken.expirationSeconds";
        assert_eq!(refused(&spec(1), Some(&old)), [expiry]);
    }
}
