//! Adjusts rows to the flags: adds the defaults of enabled features and selects storage versions that older servers can
//! read (`--min-compatibility-version`).

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::{Change, OLDEST_EXACT},
    meta::{GroupVersion, ip::Family},
};
use aws_lc_rs::digest;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use registry::{
    RegistrySettings,
    features::{Features, Versions},
    resource::{Conversion, Converter, Resource, SelectableField, compare_versions},
};

use crate::{conversion::renamed, groups::core::services::SERVICES, strategy::KindStrategy};

/// The storage versions that later releases chose: the release, the resource, a version that differs from the declared
/// one only in name, and when it is used.
const MOVED: &[(u32, &str, &str, MoveCondition)] = &[
    (37, "devicetaintrules", "resource.k8s.io/v1beta2", MoveCondition::Compatible),
    (37, "mutatingadmissionpolicies", "admissionregistration.k8s.io/v1", MoveCondition::Compatible),
    (37, "mutatingadmissionpolicybindings", "admissionregistration.k8s.io/v1", MoveCondition::Compatible),
    (38, "compositepodgroups", "scheduling.k8s.io/v1beta1", MoveCondition::Always),
];

/// When a release uses the storage version that it chose.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MoveCondition {
    /// If the oldest compatible server can read it.
    Compatible,
    /// Whatever that server can read, as upstream does for a resource that was alpha.
    Always,
}

/// Returns the rows of a release's server, with its default features and the declared storage versions.
pub fn resources_of(release: u32) -> Vec<Resource> {
    let (mut rows, features) = (declared_in(release), Features::of_release(release));
    for row in &mut rows {
        row.strategy = row.strategy.with_features(&features).unwrap_or_else(|| row.strategy.clone());
    }
    rows
}

/// Returns the rows that a release has, with its types and deprecations. The one that emulates earlier versions also
/// has their rows.
fn declared_in(release: u32) -> Vec<Resource> {
    let mut rows = crate::groups::declared();
    rows.retain(|row| {
        row.availability.introduced <= release && (release == OLDEST_EXACT || !row.availability.is_gone(release))
    });
    for row in &mut rows {
        crate::row::use_type_of_release(row, release);
        row.subresources.retain(|sub| sub.gate.and_then(Change::named).is_none_or(|change| change.since() <= release));
        row.deprecation.take_if(|it| crate::row::deprecated_in(it) > Some(release));
        if row.version.contains("alpha") && Change::UndatedAlphaRemoval.since() <= release {
            crate::row::drop_removal_date(row);
        }
    }
    rows
}

/// Applies [`MOVED`].
fn move_storage(rows: &mut [Resource], versions: Versions) {
    for (_, plural, api_version, condition) in MOVED.iter().filter(|(since, ..)| *since <= versions.binary()) {
        let all = || rows.iter().filter(|row| row.plural == *plural);
        let from = all().find(|row| row.is_storage_version()).cloned();
        let to = all().find(|row| row.api_version() == *api_version).cloned();
        if let Some((from, to)) = from.zip(to)
            && (*condition == MoveCondition::Always || to.availability.introduced <= versions.compatible)
        {
            rows.iter_mut().filter(|row| row.plural == *plural).for_each(|row| store_in(row, &from, &to));
        }
    }
}

/// Returns the rows for a server with the given settings, whose services prefer IPv4.
pub fn resources_as(settings: &RegistrySettings) -> Vec<Resource> {
    resources_for(settings, Family::V4)
}

/// Returns the rows for a server with the given settings and primary family of service addresses. Headless services
/// that were stored without a family are read with that one.
pub fn resources_for(settings: &RegistrySettings, family: Family) -> Vec<Resource> {
    let mut rows = declared_in(settings.versions.binary());
    for row in rows.iter_mut().filter(|row| row.group.is_empty() && row.plural == "services") {
        let strategy = KindStrategy::new(SERVICES, row.schema.clone(), row.strategy.traits().metadata_revalidation);
        row.strategy = Arc::new(strategy.with_family(family));
    }
    for pods in rows.iter_mut().filter(|row| row.group.is_empty() && row.plural == "pods") {
        pods.subresources
            .retain(|sub| !settings.disabled_pod_subresources.iter().any(|name| name.as_str() == sub.name.as_str()));
    }
    let mut rows = stored_for(with_features(rows, &settings.features), settings.versions.compatible);
    move_storage(&mut rows, settings.versions);
    rows.iter_mut().for_each(|row| row.show_hash(&settings.features));
    rows
}

/// Adjusts the rows' subresources, rules, selectors and columns to the enabled features.
fn with_features(mut rows: Vec<Resource>, features: &Features) -> Vec<Resource> {
    for row in &mut rows {
        row.subresources.retain(|sub| features.allows(sub.gate));
        if let Some(strategy) = row.strategy.with_features(features) {
            row.strategy = strategy;
        }
        match row.plural.as_str() {
            "resourceslices" if features.enabled(Change::PoolNameSelector) => {
                row.selectable_fields.push(SelectableField::new("spec.pool.name"));
            }
            "storageclasses" if features.enabled(Change::EffectiveDefaultClass) => {
                row.printer = crate::groups::storage::effective_default(row.printer.clone());
            }
            _ => {}
        }
    }
    rows
}

/// Switches the rows to storage versions that Kubernetes 1.`compatible` supports. Leaves alone resources unknown to
/// that release, and those already stored in a non-preferred version for the sake of older servers.
fn stored_for(mut rows: Vec<Resource>, compatible: u32) -> Vec<Resource> {
    let is_too_new = |row: &&Resource| {
        row.is_stored() && row.is_storage_version() && row.availability.introduced > compatible && is_best(row, &rows)
    };
    let moves: Vec<(Resource, Resource)> = rows
        .iter()
        .filter(is_too_new)
        .filter_map(|row| Some((row.clone(), known_to(compatible, row, &rows)?)))
        .collect();
    for (from, to) in moves {
        let siblings = rows.iter_mut().filter(|row| row.storage_path == from.storage_path && row.group == from.group);
        siblings.for_each(|row| store_in(row, &from, &to));
    }
    rows
}

fn siblings<'a>(row: &'a Resource, rows: &'a [Resource]) -> impl Iterator<Item = &'a Resource> {
    rows.iter().filter(|other| other.storage_path == row.storage_path && other.group == row.group)
}

/// Returns whether this is the resource's highest-priority version.
fn is_best(row: &Resource, rows: &[Resource]) -> bool {
    siblings(row, rows).all(|other| compare_versions(&row.version, &other.version).is_le())
}

/// Returns the highest-priority version that differs only in name and that an older server supports.
fn known_to(compatible: u32, stored: &Resource, rows: &[Resource]) -> Option<Resource> {
    let same = |row: &&Resource| matches!(&row.conversion, Some(Converter::Rule(rule)) if rule.renames());
    let known = siblings(stored, rows).filter(same).filter(|row| row.availability.introduced <= compatible);
    known.min_by(|a, b| compare_versions(&a.version, &b.version)).cloned()
}

/// Sets a row's storage version to `to`, which differs from `from` only in name.
fn store_in(row: &mut Resource, from: &Resource, to: &Resource) {
    row.storage_version = GroupVersion::new(to.group.clone(), to.version.clone());
    row.storage_version_hash = Some(storage_version_hash(to));
    if row.version == to.version {
        row.conversion = None;
        // Gated fields are listed only for the usual storage version, so its strategy has to stay in charge.
        row.strategy = from.strategy.clone();
        return;
    }
    let further = match row.conversion.take() {
        Some(Converter::Rule(rule)) => Some(rule),
        _ => None,
    };
    let through = Through { further, own: from.api_version(), stored: to.api_version() };
    row.conversion = Some(Converter::Rule(Arc::new(through)));
}

/// A conversion through an intermediate version that is renamed for storage.
struct Through {
    /// The conversion to `own`, if that is not the row's version.
    further: Option<Arc<dyn Conversion>>,
    own: Str,
    stored: Str,
}

impl Conversion for Through {
    fn from_storage(&self, object: Value) -> Value {
        let object = renamed(object, self.own.clone());
        match &self.further {
            Some(rule) => rule.from_storage(object),
            None => object,
        }
    }

    fn to_storage(&self, object: Value) -> Value {
        let object = match &self.further {
            Some(rule) => rule.to_storage(object),
            None => object,
        };
        renamed(object, self.stored.clone())
    }

    fn with_defaults(&self, mut object: Value, default: &dyn Fn(&mut Value)) -> Value {
        if let Some(rule) = &self.further {
            return rule.with_defaults(object, default);
        }
        default(&mut object);
        renamed(object, self.own.clone())
    }
}

/// Returns the storage version hash for discovery. It is equal on servers that use the same storage version.
fn storage_version_hash(row: &Resource) -> Str {
    let text = format!("{}/{}/{}", row.group, row.version, row.kind);
    let digest = digest::digest(&digest::SHA256, text.as_bytes());
    Str::from(BASE64_STANDARD.encode(&digest.as_ref()[..8]))
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    fn row(rows: &[Resource], api_version: &str, plural: &str) -> Resource {
        let found = rows.iter().find(|row| row.api_version() == api_version && row.plural == plural);
        found.expect("it is in the table").clone()
    }

    #[test]
    fn hashes_are_of_the_group_version_and_kind_that_are_stored() {
        let rows = crate::resources();
        for row in rows.iter().filter(|row| row.is_stored()) {
            let GroupVersion { group, version } = row.storage_version.clone();
            // Events are hashed under the group they are stored in.
            let stored = Resource { group, version, ..row.clone() };
            assert_eq!(row.storage_version_hash, Some(storage_version_hash(&stored)), "{row:?}");
        }
    }

    #[test]
    fn objects_are_stored_in_a_version_that_the_oldest_server_knows() {
        let check = |compatible: u32, api_version: &str, plural: &str, expect: &str| {
            let rows = stored_for(crate::resources(), compatible);
            let GroupVersion { group, version } = row(&rows, api_version, plural).storage_version;
            assert_eq!(format!("{group}/{version}"), expect, "{plural} for 1.{compatible}");
        };
        for compatible in [34, 35, 36] {
            check(compatible, "storage.k8s.io/v1", "volumeattributesclasses", "storage.k8s.io/v1");
            check(compatible, "resource.k8s.io/v1beta1", "resourceclaims", "resource.k8s.io/v1");
        }
        check(33, "storage.k8s.io/v1", "volumeattributesclasses", "storage.k8s.io/v1beta1");
        check(33, "resource.k8s.io/v1", "resourceclaims", "resource.k8s.io/v1beta2");
        check(33, "resource.k8s.io/v1beta1", "resourceclaims", "resource.k8s.io/v1beta2");
        // Pinned storage versions and resources unknown to older servers are unchanged.
        let policies = "admissionregistration.k8s.io/v1beta1";
        check(33, "admissionregistration.k8s.io/v1", "mutatingadmissionpolicies", policies);
        check(33, "storagemigration.k8s.io/v1beta1", "storageversionmigrations", "storagemigration.k8s.io/v1beta1");
    }

    #[test]
    fn every_version_is_converted_to_the_stored_one_and_back() {
        let rows = stored_for(crate::resources(), 33);
        for api_version in ["resource.k8s.io/v1", "resource.k8s.io/v1beta2", "resource.k8s.io/v1beta1"] {
            let row = row(&rows, api_version, "resourceclaims");
            let request = if api_version.ends_with("v1beta1") {
                object! { "name" => "r", "deviceClassName" => "c" }
            } else {
                object! { "name" => "r", "exactly" => object! { "deviceClassName" => "c" } }
            };
            let object = object! {
                "apiVersion" => api_version,
                "kind" => "ResourceClaim",
                "spec" => object! { "devices" => object! { "requests" => apimachinery::array![request] } },
            };
            let Some(Converter::Rule(rule)) = &row.conversion else {
                assert_eq!(api_version, "resource.k8s.io/v1beta2");
                continue;
            };
            let stored = rule.to_storage(object.clone());
            assert_eq!(stored.str_at(&["apiVersion"]), Some("resource.k8s.io/v1beta2"));
            let request = stored.at(&["spec", "devices", "requests"]).and_then(Value::as_array).expect("requests");
            assert_eq!(request[0].str_at(&["exactly", "deviceClassName"]), Some("c"));
            assert_eq!(rule.from_storage(stored), object);
        }
    }
}
