//! The internal.apiserver.k8s.io group: the versions in which each API server stores and serves each resource.

mod precondition;
mod publish;
mod rules;

pub use publish::{StorageVersionPublisher, of_servers};
use registry::{
    printer::{AGE, Doc, NAME, Table, UNSET, age, items, name, some_of, text},
    resource::Resource,
};

use crate::row::{GroupVersion, Row};

const V1ALPHA1: GroupVersion = GroupVersion("internal.apiserver.k8s.io", "v1alpha1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1ALPHA1.cluster("storageversions", "StorageVersion", "c8YZt5U0nPk=").table(TABLE).strategy(rules::RULES).status()]
        .into_iter()
        .map(Row::build)
        .collect()
}

const STATUS: &str = "apiserverinternal.v1alpha1.StorageVersionStatus";

/// The table for storage versions.
const TABLE: Table = Table::new(
    &[
        NAME,
        text("CommonEncodingVersion", Doc::Of(STATUS, "commonEncodingVersion")),
        text("StorageVersions", Doc::Of(STATUS, "storageVersions")),
        AGE,
    ],
    |version, now| {
        let of = |server: &apimachinery::Value| {
            let text = |member| server.str_at(&[member]).unwrap_or_default();
            format!("{}={}", text("apiServerID"), text("encodingVersion"))
        };
        let servers: Vec<String> = items(version, &["status", "storageVersions"]).iter().map(of).collect();
        let common = version.str_at(&["status", "commonEncodingVersion"]).unwrap_or(UNSET);
        let servers = if servers.is_empty() { UNSET.to_owned() } else { some_of(&servers, 3, ",") };
        vec![name(version), common.into(), servers.into(), age(version, now)]
    },
);
