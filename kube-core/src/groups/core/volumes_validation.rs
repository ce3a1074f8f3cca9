//! Validates v1 PersistentVolumes.

use apimachinery::{
    Value,
    meta::{FieldError, names},
};
use registry::{
    features::{FeatureGate, Features},
    resource::WriteContext,
};

use super::{
    claims_validation::class_warning,
    pods::{
        validation::{diff, internal, node_selector, sources},
        warnings::{of_node_selector, old_source},
    },
};
use crate::{
    defaults::{each, within},
    validation::{Errors, Field},
};

type Rule = fn(&Field<'_>, &mut Errors);

/// Volume sources, in the order upstream checks them.
const SOURCES: &[(&str, Rule)] = &[
    ("hostPath", sources::host_path),
    ("gcePersistentDisk", sources::gce_disk),
    ("awsElasticBlockStore", sources::aws_disk),
    ("glusterfs", glusterfs),
    ("flocker", sources::flocker),
    ("nfs", sources::nfs),
    ("rbd", sources::rbd),
    ("quobyte", sources::quobyte),
    ("cephfs", sources::cephfs),
    ("iscsi", sources::iscsi),
    ("cinder", cinder),
    ("fc", sources::fibre_channel),
    ("flexVolume", sources::flex),
    ("azureFile", azure_file),
    ("vsphereVolume", sources::vsphere),
    ("photonPersistentDisk", sources::photon),
    ("portworxVolume", sources::portworx),
    ("azureDisk", sources::azure_disk),
    ("scaleIO", sources::scale_io),
    ("local", local),
    ("storageos", storage_os),
    ("csi", csi),
];

const MODES: &[&str] = &["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];

/// Validates a new volume.
pub(super) fn create(_cx: &WriteContext<'_>, volume: &Field<'_>, errors: &mut Errors) {
    whole(volume, None, errors);
    mount_options(volume, errors);
}

/// Validates an updated volume as a new one.
pub(super) fn revalidate(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    whole(new, Some(old), errors);
    mount_options(new, errors);
}

/// Validates the spec. Invalid label values in its node affinity may stay if the old volume has some.
fn whole(volume: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let rule = |errors: &mut Errors| spec(&volume.at("spec"), Some(volume.at("metadata").at("name").text()), errors);
    let Some(old) = old else { return rule(errors) };
    let is_value = |error: &FieldError| error.field.contains(".matchExpressions[") && error.field.contains(".values[");
    let mut before = errors.afresh();
    node_selector(&old.at("spec").at("nodeAffinity").at("required"), &|| false, &mut before);
    if before.into_vec().iter().any(is_value) {
        errors.ignoring(&[is_value], rule);
    } else {
        rule(errors);
    }
}

const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
/// The sources that take the annotation.
const WITH_MOUNT_OPTIONS: [&str; 13] = [
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "nfs",
    "rbd",
    "quobyte",
    "iscsi",
    "cinder",
    "cephfs",
    "azureFile",
    "vsphereVolume",
    "azureDisk",
    "photonPersistentDisk",
];

fn mount_options(volume: &Field<'_>, errors: &mut Errors) {
    if !WITH_MOUNT_OPTIONS.iter().any(|source| volume.at("spec").at(source).is_set()) {
        let why = "may not specify mount options for this volume type";
        volume.at("metadata").at("annotations").at(MOUNT_OPTIONS).forbid(why, errors);
    }
}

/// Validates a volume spec, either standalone (with a name) or inline in an attachment.
pub(crate) fn spec(spec: &Field<'_>, name: Option<&str>, errors: &mut Errors) {
    let (is_inline, name) = (name.is_none(), name.unwrap_or_default());
    let not_inline = |member: &'static str, errors: &mut Errors| {
        let field = spec.at(member);
        if is_inline && field.is_set() && (member == "claimRef" || !field.is_empty()) {
            field.forbidden("may not be specified in the context of inline volumes", errors);
        }
    };
    not_inline("claimRef", errors);
    not_inline("capacity", errors);
    if is_inline && !spec.at("csi").is_set() {
        spec.at("csi").required("has to be specified in the context of inline volumes", errors);
    }
    access_modes(&spec.at("accessModes"), errors);
    let policy = spec.at("persistentVolumeReclaimPolicy");
    if !is_inline {
        capacity(&spec.at("capacity"), errors);
        if !policy.is_empty() {
            policy.one_of(&["Delete", "Recycle", "Retain"], errors);
        }
    } else if !policy.is_empty() && policy.text() != "Retain" {
        policy.forbidden("may only be Retain in the context of inline volumes", errors);
    }
    let affinity = spec.at("nodeAffinity");
    if affinity.is_set() && is_inline {
        affinity.forbidden("may not be specified in the context of inline volumes", errors);
    } else if affinity.is_set() {
        let required = affinity.at("required");
        if required.is_set() {
            node_selector(&required, &|| false, errors);
        } else {
            required.required("must specify required node constraints", errors);
        }
    }
    source(spec, name, affinity.is_set() && !is_inline, errors);
    if spec.value().str_at(&["hostPath", "path"]).is_some_and(is_root) && policy.text() == "Recycle" {
        policy.forbidden("may not be 'recycle' for a hostPath mount of '/'", errors);
    }
    not_inline("storageClassName", errors);
    let mode = spec.at("volumeMode");
    if !is_inline {
        spec.at("storageClassName").check_some(names::dns1123_subdomain, errors);
        mode.some_one_of(&["Block", "Filesystem"], errors);
    } else if mode.is_set() && mode.text() != "Filesystem" {
        mode.forbidden("may not specify volumeMode other than Filesystem in the context of inline volumes", errors);
    }
    let class = spec.at("volumeAttributesClassName");
    if class.is_set() && !is_inline {
        if class.is_empty() {
            class.required("an empty string is disallowed", errors);
        } else {
            class.check(names::dns1123_subdomain, errors);
        }
        if !spec.at("csi").is_set() {
            spec.at("csi").required("has to be specified when using volumeAttributesClassName", errors);
        }
    }
}

/// Returns whether a path is the root after Go-style cleaning.
fn is_root(path: &str) -> bool {
    let mut depth = 0_usize;
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => depth = depth.saturating_sub(1),
            _ => depth += 1,
        }
    }
    path.starts_with('/') && depth == 0
}

fn access_modes(modes: &Field<'_>, errors: &mut Errors) {
    if modes.is_empty() {
        modes.required("", errors);
    }
    let (mut once_pod, mut others) = (false, false);
    modes.each(|mode| {
        modes.with(mode.value()).one_of(MODES, errors);
        once_pod |= mode.text() == "ReadWriteOncePod";
        others |= mode.text() != "ReadWriteOncePod" && MODES.contains(&mode.text());
    });
    if once_pod && others {
        modes.forbidden("may not use ReadWriteOncePod with other access modes", errors);
    }
}

fn capacity(capacity: &Field<'_>, errors: &mut Errors) {
    if capacity.is_empty() {
        capacity.required("", errors);
    }
    if capacity.len() != 1 || !capacity.at("storage").is_set() {
        errors.push(FieldError::not_supported(capacity, capacity.value(), ["storage"]));
    }
    capacity.each_key(|_, amount| {
        let quantity = amount.quantity();
        amount.valid_capacity(errors);
        if quantity.sign() <= 0 {
            amount.invalid_as(quantity.text(), "must be greater than zero", errors);
        }
    });
}

fn source(spec: &Field<'_>, volume: &str, has_affinity: bool, errors: &mut Errors) {
    let mut found = false;
    for (member, rule) in SOURCES {
        let source = spec.at(member);
        if !source.is_set() {
            continue;
        }
        // Upstream allows `flexVolume` alongside other sources.
        if std::mem::replace(&mut found, true) && *member != "flexVolume" {
            // Match upstream's spelling of this path.
            let shown = if *member == "cephfs" { "cephFS" } else { *member };
            spec.at(shown).forbidden("may not specify more than 1 volume type", errors);
            continue;
        }
        match *member {
            // Match upstream's spelling of this path too.
            "gcePersistentDisk" => rule(&spec.at("persistentDisk").with(source.value()), errors),
            "iscsi" => sources::iscsi_of_volume(&source, volume, errors),
            _ => rule(&source, errors),
        }
        if *member == "local" && !has_affinity {
            spec.at("nodeAffinity").required("Local volume requires node affinity", errors);
        }
    }
    if !found {
        spec.required("must specify a volume type", errors);
    }
}

fn glusterfs(source: &Field<'_>, errors: &mut Errors) {
    sources::glusterfs(source, errors);
    let namespace = source.at("endpointsNamespace");
    if namespace.is_set() {
        if namespace.is_empty() {
            namespace.invalid("if the endpointnamespace is set, it must be a valid namespace name", errors);
        } else {
            namespace.check(names::dns1123_label, errors);
        }
    }
}

fn secret_reference(secret: &Field<'_>, errors: &mut Errors) {
    if secret.is_set() {
        secret.at("name").is_given(errors);
        secret.at("namespace").is_given(errors);
    }
}

fn cinder(source: &Field<'_>, errors: &mut Errors) {
    source.at("volumeID").is_given(errors);
    secret_reference(&source.at("secretRef"), errors);
}

fn azure_file(source: &Field<'_>, errors: &mut Errors) {
    source.at("secretName").is_given(errors);
    source.at("shareName").is_given(errors);
    let namespace = source.at("secretNamespace");
    if namespace.is_set() {
        namespace.is_given(errors);
    }
}

fn local(source: &Field<'_>, errors: &mut Errors) {
    let path = source.at("path");
    if path.is_given(errors) && path.text().split('/').any(|part| part == "..") {
        path.invalid("must not contain '..'", errors);
    }
}

fn storage_os(source: &Field<'_>, errors: &mut Errors) {
    source.at("volumeName").check_given(names::dns1123_label, errors);
    source.at("volumeNamespace").check_some(names::dns1123_label, errors);
    secret_reference(&source.at("secretRef"), errors);
}

fn csi(source: &Field<'_>, errors: &mut Errors) {
    sources::csi_driver(&source.at("driver"), errors);
    source.at("volumeHandle").is_given(errors);
    for secret in
        ["controllerPublishSecretRef", "controllerExpandSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"]
    {
        let secret = source.at(secret);
        if secret.is_set() {
            secret.at("name").check_given(names::dns1123_subdomain, errors);
            secret.at("namespace").check_given(names::dns1123_label, errors);
        }
    }
}

/// Validates an update. The volume source is immutable.
pub(super) fn update(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    whole(new, Some(old), errors);
    let secret = ["csi", "controllerExpandSecretRef"];
    let only_sources = |volume: &Value| {
        let mut spec = Value::object();
        for (member, _) in SOURCES {
            if let Some(source) = volume.at(&["spec", member]).filter(|source| !source.is_null()) {
                spec.set(&[member], source.clone());
            }
        }
        spec
    };
    let (mut now, before) = (only_sources(new.value()), only_sources(old.value()));
    if before.get("csi").is_some() && before.at(&secret).is_none() {
        now.remove_at(&secret); // it may be set later
    }
    if !now.semantic_eq(&before) {
        let pretty = |sources: &Value| internal::pretty("PersistentVolumeSource", sources);
        let difference = diff::between(&pretty(&before), &pretty(&now));
        let why = "spec.persistentvolumesource is immutable after creation";
        errors.push(FieldError::forbidden("spec.persistentvolumesource", format!("{why}\n{difference}")));
    }
    let (spec, old_spec) = (new.at("spec"), old.at("spec"));
    let mode = spec.at("volumeMode");
    if !mode.same(&old_spec.at("volumeMode")) {
        errors.push(FieldError::invalid("volumeMode", mode.value(), "field is immutable"));
    }
    let affinity = spec.at("nodeAffinity");
    let may_move = errors.enabled(FeatureGate::MutablePVNodeAffinity);
    if !may_move
        && old_spec.at("nodeAffinity").is_set()
        && !is_same_affinity(affinity.value(), old_spec.at("nodeAffinity").value())
    {
        let shown = internal::shown("*VolumeNodeAffinity", affinity.value());
        let why = "field is immutable, except for updating from beta label to GA";
        errors.push(FieldError::invalid("nodeAffinity", shown, why));
    }
    let (class, old_class) = (spec.at("volumeAttributesClassName"), old_spec.at("volumeAttributesClassName"));
    if !class.same(&old_class) && !errors.enabled(FeatureGate::VolumeAttributesClass) {
        class.forbidden("update is forbidden when the VolumeAttributesClass feature gate is disabled", errors);
    }
    if old_class.is_set() && !class.is_set() {
        class.forbidden("update from non-nil value to nil is forbidden", errors);
    }
}

/// The beta labels that a volume's node affinity may replace, and their successors.
const GRADUATED: [(&str, &str); 5] = [
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
];

/// Returns whether a node affinity is unchanged, except for beta labels replaced by their successors.
fn is_same_affinity(new: &Value, old: &Value) -> bool {
    let mut old = old.clone();
    let mut terms = new.at(&["required", "nodeSelectorTerms"]).and_then(Value::as_array).unwrap_or_default().iter();
    within(&mut old, "required", |required| {
        each(required, "nodeSelectorTerms", |term| {
            let now = terms.next().and_then(|term| term.get("matchExpressions")).and_then(Value::as_array);
            let mut keys = now.unwrap_or_default().iter().map(|requirement| requirement.str_at(&["key"]));
            each(term, "matchExpressions", |requirement| {
                // As upstream, the successor of any other key is the empty one, which has its own error.
                let graduated = GRADUATED.into_iter().find(|(beta, _)| requirement.str_at(&["key"]) == Some(*beta));
                let successor = graduated.map_or("", |(_, successor)| successor);
                if keys.next().flatten() == Some(successor) {
                    requirement.set(&["key"], successor);
                }
            });
        });
    });
    new.semantic_eq(&old)
}

/// Volume sources that trigger a warning, in upstream's order.
const OLD_SOURCES: [&str; 6] = ["cephfs", "photonPersistentDisk", "scaleIO", "storageos", "glusterfs", "rbd"];

/// Returns warnings for a volume.
pub(super) fn warnings(_features: &Features, volume: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = class_warning(volume);
    if volume.at(&["metadata", "annotations", MOUNT_OPTIONS]).is_some() {
        out.push(format!(
            "metadata.annotations[{MOUNT_OPTIONS}]: deprecated since v1.31; use \"mountOptions\" attribute instead"
        ));
    }
    if volume.str_at(&["spec", "persistentVolumeReclaimPolicy"]) == Some("Recycle") {
        out.push(
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach \
             is to use dynamic provisioning."
                .to_owned(),
        );
    }
    let root = Field::root(volume);
    let spec = root.at("spec");
    let affinity = spec.at("nodeAffinity");
    out.extend(of_node_selector(&affinity.at("required")));
    for member in OLD_SOURCES.into_iter().filter(|member| spec.at(member).is_set()) {
        out.extend(old_source(member).map(|(shown, what)| format!("{}: {what}", spec.at(shown))));
    }

    out
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn volume(source: &str) -> Value {
        let text = format!(r#"{{"spec":{{"accessModes":["ReadWriteOnce"],"capacity":{{"storage":"1"}},{source}}}}}"#);
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    fn check(source: &str, expect: &[&str]) {
        let volume = volume(source);
        let mut errors = Errors::default();
        spec(&Field::root(&volume).at("spec"), Some(""), &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(texts, expect, "{source}");
    }

    #[test]
    fn secrets_of_drivers_are_named_as_secrets_are() {
        let driver = r#""driver":"d.test","volumeHandle":"h""#;
        check(&format!(r#""csi":{{{driver},"nodePublishSecretRef":{{"name":"a.b","namespace":"n"}}}}"#), &[]);
        check(
            &format!(r#""csi":{{{driver},"nodeExpandSecretRef":{{"namespace":"n"}}}}"#),
            &["spec.csi.nodeExpandSecretRef.name: Required value"],
        );
        check(
            r#""hostPath":{"path":"/a"},"cephfs":{"monitors":["m"]}"#,
            &["spec.cephFS: Forbidden: may not specify more than 1 volume type"],
        );
    }

    #[test]
    fn sources_that_are_on_their_way_out_bring_warnings() {
        let said = |source: &str| warnings(&Features::default(), &volume(source), None);
        assert_eq!(said(r#""rbd":{}"#), ["spec.rbd: deprecated in v1.28, non-functional in v1.31+"]);
        assert_eq!(said(r#""storageos":{}"#), ["spec.storageOS: deprecated in v1.22, non-functional in v1.25+"]);
        assert!(said(r#""flocker":{}"#).is_empty() && said(r#""csi":{}"#).is_empty());
    }
}
