//! The storagemigration.k8s.io group: requests to rewrite objects in the current storage version.

mod rules;

use apimachinery::Value;
use registry::{
    features::FeatureGate,
    printer::{Doc, Table, items, name, text},
    resource::Resource,
};

use crate::row::{GroupVersion, Row};

const V1: GroupVersion = GroupVersion("storagemigration.k8s.io", "v1");
const V1BETA1: GroupVersion = GroupVersion("storagemigration.k8s.io", "v1beta1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [migrations(V1).renamed_from(V1BETA1).since(37), migrations(V1BETA1).since(35).deprecated_since(37, Some(V1))]
        .map(Row::build)
        .into()
}

fn migrations(version: GroupVersion) -> Row {
    version
        .cluster("storageversionmigrations", "StorageVersionMigration", "pCjmmKOkLy4=")
        .table(TABLE)
        .strategy(rules::RULES)
        .status()
        .gated(FeatureGate::StorageVersionMigrator)
}

/// Table showing the migrated resource and its progress.
const TABLE: Table = Table::new(
    &[
        text("Name", Doc::Of("apimachinery.pkg.apis.meta.v1.ObjectMeta", "name")),
        text("Resource", Doc::Text("GroupResource to migrate")),
        text("Status", Doc::Text("Status of the migration")),
    ],
    |migration, _| {
        let of = |member| migration.str_at(&["spec", "resource", member]).unwrap_or_default();
        let resource = match of("group") {
            "" => of("resource").to_owned(),
            group => format!("{}.{group}", of("resource")),
        };
        let is_state = |c: &&Value| {
            let state = matches!(c.str_at(&["type"]), Some("Running" | "Failed" | "Succeeded"));
            state && c.str_at(&["status"]) == Some("True")
        };
        let state = items(migration, &["status", "conditions"]).iter().rfind(is_state);
        let state = state.and_then(|c| c.str_at(&["type"])).unwrap_or("Unknown");
        vec![name(migration), resource.into(), state.into()]
    },
);
