//! Strategies for roles and bindings.

use apimachinery::{Value, meta::names};

use super::validation;
use crate::{
    defaults::{each, text, within},
    strategy::Rules,
};

const GROUP: &str = "rbac.authorization.k8s.io";

/// Rules that accept any valid path segment as a name.
const NAMED: Rules = Rules::PLAIN.create_on_update().names(names::name_is_path_segment);

/// Rules for roles.
pub(super) const ROLES: Rules =
    NAMED.validate(validation::role).revalidate(|cx, new, _, errors| validation::role(cx, new, errors));

/// Rules for cluster roles.
pub(super) const CLUSTER_ROLES: Rules =
    NAMED.validate(validation::cluster_role).revalidate(|cx, new, _, errors| validation::cluster_role(cx, new, errors));

/// Rules for role bindings.
pub(super) const ROLE_BINDINGS: Rules = NAMED
    .defaults(binding)
    .validate(validation::role_binding)
    .revalidate(|cx, new, _, errors| validation::role_binding(cx, new, errors))
    .validate_update(validation::keeps_role);

/// Rules for cluster role bindings.
pub(super) const CLUSTER_ROLE_BINDINGS: Rules = NAMED
    .defaults(binding)
    .validate(validation::cluster_role_binding)
    .revalidate(|cx, new, _, errors| validation::cluster_role_binding(cx, new, errors))
    .validate_update(validation::keeps_role);

fn binding(binding: &mut Value) {
    within(binding, "roleRef", |role| text(role, "apiGroup", GROUP));
    each(binding, "subjects", |subject| {
        if let Some("User" | "Group") = subject.str_at(&["kind"]) {
            text(subject, "apiGroup", GROUP);
        }
    });
}
