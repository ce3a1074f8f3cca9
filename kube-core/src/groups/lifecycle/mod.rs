//! The lifecycle.k8s.io group: requests to evict a pod, and the evictions in which responders act on them in turn.
//! The validation of their specs is declared.

mod printers;
mod responders;
mod status;

use apimachinery::meta::{Timestamp, names};
use registry::{features::FeatureGate, resource::Resource};

use crate::{row::GroupVersion, strategy::Rules};

const V1ALPHA1: GroupVersion = GroupVersion("lifecycle.k8s.io", "v1alpha1");

const REQUESTS: Rules = Rules::WORKLOAD
    .conditional()
    .names(names::name_is_declared_subdomain)
    .status_alone()
    .validate_status(|_, new, _, errors| new.at("status").at("conditions").standard_conditions(errors));

const EVICTIONS: Rules = REQUESTS.validate_status(|_, new, old, errors| {
    status::validate(&new.at("status"), &old.at("status"), Timestamp::now().seconds(), errors);
});

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1ALPHA1
            .namespaced("evictionrequests", "EvictionRequest", "0sGDWzI0u0Q=")
            .table(printers::REQUESTS)
            .strategy(REQUESTS),
        V1ALPHA1.namespaced("evictions", "Eviction", "Un48RuLRFt0=").table(printers::EVICTIONS).strategy(EVICTIONS),
    ]
    .map(|row| row.status().gated(FeatureGate::EvictionRequestAPI).since(37).build())
    .into()
}
