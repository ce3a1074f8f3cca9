//! Strategies for the storage.k8s.io kinds.

use apimachinery::{Value, array, compatibility::Change};
use registry::{
    features::{Feature, FeatureGate, Features},
    resource::WriteContext,
};

use super::validation;
use crate::{
    defaults::{is_empty, pointer, round, within},
    groups::core::pods::{volumes, warnings::renamed},
    strategy::{FeatureRules, Rules, restore},
    validation::Field,
};

/// Rules for storage classes.
pub(super) const STORAGE_CLASSES: Rules = Rules { warn: class_warnings, ..CLASSES };

const CLASSES: Rules = Rules::PLAIN
    .returns_deleted()
    .defaults(|class| {
        pointer(class, "reclaimPolicy", "Delete");
        pointer(class, "volumeBindingMode", "Immediate");
    })
    .validate(validation::class)
    .revalidate(|cx, new, _, errors| validation::class(cx, new, errors))
    .validate_update(validation::class_update);

/// Returns warnings for deprecated node labels in a storage class.
fn class_warnings(_features: &Features, class: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    Field::root(class).at("allowedTopologies").each(|topology| {
        topology.at("matchLabelExpressions").each(|requirement| {
            let key = requirement.at("key");
            out.extend(renamed(key.text()).map(|what| format!("{key}: {what}")));
        });
    });
    out
}

/// Warns of deprecated node labels in a capacity's topology.
fn capacity_warnings(_features: &Features, capacity: &Value, _old: Option<&Value>) -> Vec<String> {
    let (capacity, mut out) = (Field::root(capacity), Vec::new());
    let topology = capacity.at("nodeTopology");
    topology.at("matchExpressions").each(|requirement| {
        let key = requirement.at("key");
        out.extend(renamed(key.text()).map(|what| format!("{key}: {} is {what}", key.text())));
    });
    let labels = topology.at("matchLabels");
    out.extend(labels.keys().filter_map(|key| Some(format!("{labels}.{key}: {}", renamed(key)?))));
    out
}

/// Rules for CSI drivers.
pub(super) const CSI_DRIVERS: Rules = Rules::PLAIN
    .conditional()
    .returns_deleted()
    .defaults(driver)
    .features(&[
        FeatureRules::defaults(FeatureGate::SELinuxMountReadWriteOncePod, |driver| {
            within(driver, "spec", |spec| pointer(spec, "seLinuxMount", false));
        }),
        FeatureRules::defaults(FeatureGate::VolumeLimitScaling, |driver| {
            within(driver, "spec", |spec| pointer(spec, "preventPodSchedulingIfMissing", false));
        }),
    ])
    .update(update_driver)
    .warn(driver_warnings)
    .validate(validation::driver)
    .validate_update(validation::driver_update);

/// Returns warnings for a driver with new token requests.
fn driver_warnings(features: &Features, driver: &Value, old: Option<&Value>) -> Vec<String> {
    if !features.enabled(FeatureGate::CSIServiceAccountTokenSecrets) {
        return Vec::new();
    }
    let tokens = |driver: &Value| driver.at(&["spec", "tokenRequests"]).cloned().unwrap_or_default();
    let requests = tokens(driver);
    let in_secrets = driver.at(&["spec", "serviceAccountTokenInSecrets"]).is_some_and(|v| !v.is_null());
    let changed = !old.is_some_and(|old| tokens(old).semantic_eq(&requests));
    if in_secrets || is_empty(Some(&requests)) || !changed {
        return Vec::new();
    }
    vec![
        "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging \
         of tokens in volume attributes"
            .to_owned(),
    ]
}

/// Rules for CSI nodes.
pub(super) const CSI_NODES: Rules = STATELESS_NODES.when(Feature::Change(Change::CSINodeStatus), &NODES_WITH_STATUS);
const NODES_WITH_STATUS: Rules = STATELESS_NODES.with_status().status_alone().validate_status(super::health::status);
const STATELESS_NODES: Rules =
    Rules::PLAIN.conditional().returns_deleted().validate(validation::node).validate_update(validation::node_update);

/// Rules for volume attachments.
pub(super) const ATTACHMENTS: Rules = Rules::STATUS
    .conditional()
    .returns_deleted()
    .status_alone()
    .defaults(attachment)
    .validate(validation::attachment)
    .validate_update(validation::attachment_update)
    .validate_status(validation::attachment_status);

/// Rules for storage capacities.
pub(super) const CAPACITIES: Rules = Rules::PLAIN
    .conditional()
    .validate(validation::capacity)
    .revalidate(validation::capacity_again)
    .validate_update(validation::capacity_update)
    .warn(capacity_warnings);

/// Rules for volume attributes classes.
pub(super) const ATTRIBUTES_CLASSES: Rules =
    Rules::PLAIN.returns_deleted().validate(validation::attributes).validate_update(validation::attributes_update);

fn attachment(attachment: &mut Value) {
    let inline = |volume: &mut Value| {
        round(volume, "capacity");
        volumes::source(volume);
    };
    within(attachment, "spec", |spec| within(spec, "source", |source| within(source, "inlineVolumeSpec", inline)));
}

fn driver(driver: &mut Value) {
    within(driver, "spec", |spec| {
        pointer(spec, "attachRequired", true);
        pointer(spec, "podInfoOnMount", false);
        pointer(spec, "storageCapacity", false);
        pointer(spec, "fsGroupPolicy", "ReadWriteOnceWithFSType");
        if is_empty(spec.get("volumeLifecycleModes")) {
            spec.set(&["volumeLifecycleModes"], array!["Persistent"]);
        }
        pointer(spec, "requiresRepublish", false);
    });
}

/// Increments a driver's generation when its spec changes. A new driver has no generation.
fn update_driver(_cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    let generation = ["metadata", "generation"];
    restore(new, old, &generation);
    let spec = |driver: &Value| driver.get("spec").cloned().unwrap_or_default();
    if !spec(new).semantic_eq(&spec(old)) {
        let before = old.at(&generation).and_then(Value::as_i64).unwrap_or(0);
        new.set(&generation, before + 1);
    }
}
