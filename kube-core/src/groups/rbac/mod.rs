//! The rbac.authorization.k8s.io group: roles and role bindings.

mod authorizer;
mod bootstrap;
mod printers;
mod rules;
mod validation;

use std::sync::Arc;

use auth::Authorizer;
pub use authorizer::Rbac;
pub use authorizer::Rule as PolicyRule;
pub(crate) use authorizer::{Rule, same_but_for_owners};
pub(crate) use bootstrap::node_rules;
use generic_server::tasks::Task;
use registry::{ByResource, Registries, admission::Admission, resource::Resource};

use crate::row::{GroupVersion, Row};

const GROUP: &str = "rbac.authorization.k8s.io";

const V1: GroupVersion = GroupVersion(GROUP, "v1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1.cluster("clusterrolebindings", "ClusterRoleBinding", "48tpQ8gZHFc=")
            .table(printers::CLUSTER_ROLE_BINDINGS)
            .strategy(rules::CLUSTER_ROLE_BINDINGS),
        V1.cluster("clusterroles", "ClusterRole", "bYE5ZWDrJ44=").strategy(rules::CLUSTER_ROLES),
        V1.namespaced("rolebindings", "RoleBinding", "eGsCzGH6b1g=")
            .table(printers::ROLE_BINDINGS)
            .strategy(rules::ROLE_BINDINGS),
        V1.namespaced("roles", "Role", "7FuwZcIIItM=").strategy(rules::ROLES),
    ]
    .into_iter()
    .map(Row::build)
    .collect()
}

/// Returns the entries for cluster roles, cluster role bindings, roles and role bindings.
fn sources<T: Clone>(all: &ByResource<T>) -> [T; 4] {
    ["clusterroles", "clusterrolebindings", "roles", "rolebindings"].map(|plural| all.of(GROUP, plural).clone())
}

/// Creates the default roles and bindings.
pub(crate) fn bootstrap(registries: &Registries) -> Task {
    bootstrap::bootstrap_roles(sources(registries))
}

/// Returns the privilege escalation check. It is not a plugin and is always enabled.
pub fn no_escalation(rbac: Arc<Rbac>, authorizer: Arc<dyn Authorizer>) -> Arc<dyn Admission> {
    Arc::new(authorizer::NoEscalation { rbac, authorizer })
}
