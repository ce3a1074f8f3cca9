//! The built-in API groups, one directory each.

pub(crate) mod admissionregistration;
pub mod apiserverinternal;
pub(crate) mod apps;
pub mod authentication;
pub(crate) mod authorization;
pub(crate) mod autoscaling;
pub(crate) mod batch;
pub(crate) mod certificates;
pub(crate) mod coordination;
pub(crate) mod core;
mod delegation;
pub(crate) mod discovery;
pub(crate) mod events;
pub(crate) mod flowcontrol;
pub(crate) mod lifecycle;
pub(crate) mod networking;
pub(crate) mod node;
pub(crate) mod policy;
pub mod rbac;
pub(crate) mod resource;
pub(crate) mod scheduling;
pub(crate) mod storage;
pub(crate) mod storagemigration;

pub use batch::schedule::CronSchedule;
pub use delegation::DELEGATION_ANNOTATIONS;
use registry::resource::Resource;

/// Returns the rows of all built-in groups except apiextensions.k8s.io and apiregistration.k8s.io, which have their own
/// servers, in the default release.
pub fn resources() -> Vec<Resource> {
    crate::resources_of(apimachinery::compatibility::DEFAULT)
}

/// Returns the rows of all releases.
pub(crate) fn declared() -> Vec<Resource> {
    [
        core::resources,
        admissionregistration::resources,
        apiserverinternal::resources,
        apps::resources,
        authentication::resources,
        authorization::resources,
        autoscaling::resources,
        batch::resources,
        certificates::resources,
        coordination::resources,
        discovery::resources,
        events::resources,
        flowcontrol::resources,
        lifecycle::resources,
        networking::resources,
        node::resources,
        policy::resources,
        rbac::resources,
        resource::resources,
        scheduling::resources,
        storage::resources,
        storagemigration::resources,
    ]
    .into_iter()
    .flat_map(|group| group())
    .collect()
}
