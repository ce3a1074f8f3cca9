//! Compares the permissions that a user needed with those that RBAC gave it.
//!
//! Each need is matched when it arises, so a later change to roles or bindings takes nothing from the proposal.

use std::collections::BTreeSet;

use apimachinery::request::{RequestInfo, Verb};
use kube_core::groups::rbac::PolicyRule as Rule;

use crate::{
    permission::{Permission, roles},
    policy::{Audience, Binding, Held},
    report::{ClientActivity, UnusedGrant},
};

/// The number of permissions that are kept for a user, and the number of its grants that are compared.
const MAX_PERMISSIONS: usize = 10_000;
/// From this number of permissions on, a grant with a wildcard is kept whole.
const MAX_NARROWED: usize = MAX_PERMISSIONS / 2;
/// The length in bytes of a permission's texts.
const MAX_SIZE: usize = 2048;

/// Why a permission is recorded, which matters if no binding grants it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// This server allowed it.
    Allowed,
    /// Other clusters require it for the same request.
    Elsewhere,
    /// The request may depend on it, so a user who has it keeps it.
    IfHeld,
}

/// The permissions that a user has needed.
#[derive(Clone, Default)]
pub(crate) struct Needs {
    proposed: BTreeSet<Permission>,
    /// The part of `proposed` that the user did not hold.
    lacking: BTreeSet<Permission>,
    /// The grants that allowed something.
    used: BTreeSet<Permission>,
    has_unknown_owner: bool,
    is_incomplete: bool,
}

impl Needs {
    pub(crate) fn add(&mut self, held: &Held, info: &RequestInfo, need: Need) {
        let mut rules = held.allowing(Audience::Own, info);
        if rules.is_empty() {
            if held.allows(Audience::Bootstrap, info) {
                return;
            }
            rules = held.allowing(Audience::Common, info);
        }
        let grants: Vec<_> =
            rules.iter().flat_map(|(binding, rule)| Permission::allowing(rule, &binding.namespace, info)).collect();
        // The roles keep the scope that the author chose, since a test's namespaces and names are not the users'.
        if let Some(grant) = grants.iter().max_by_key(|grant| (grant.name.is_none(), &grant.namespace)) {
            let narrowed = Permission::new(info, &grant.namespace, grant.name.clone());
            let has_room = self.proposed.len() < MAX_NARROWED && narrowed.size() <= MAX_SIZE;
            self.propose(if has_room || self.proposed.contains(&narrowed) { narrowed } else { grant.clone() });
        } else if held.is_admin || need != Need::IfHeld {
            let permission = unbound(held, info);
            self.propose(permission.clone());
            if need == Need::Elsewhere && !held.is_admin && !self.is_incomplete {
                self.lacking.insert(permission);
            }
        }
        let room = MAX_PERMISSIONS - self.used.len();
        self.used.extend(grants.into_iter().filter(|grant| grant.size() <= MAX_SIZE).take(room));
    }

    /// Keeps what a user must hold in order to grant these rules.
    pub(crate) fn add_rules(&mut self, held: &Held, rules: &[Rule], namespace: &str) {
        if rules.iter().map(Rule::count).fold(0, usize::saturating_add) > MAX_PERMISSIONS {
            self.is_incomplete = true;
            return;
        }
        for permission in rules.iter().flat_map(|rule| Permission::all_of(rule, namespace)) {
            self.add(held, &permission.request(), Need::IfHeld);
        }
    }

    /// Keeps every grant on finalizers, since any of them may be for an owner whose resource is unknown.
    pub(crate) fn add_unknown_owner(&mut self, held: &Held) {
        self.has_unknown_owner = true;
        for (_, grant) in own_grants(held).0 {
            if grant.target == "*" || grant.target.ends_with("/finalizers") {
                let info = RequestInfo { verb: Verb::Update, subresource: "finalizers".into(), ..grant.request() };
                self.add(held, &info, Need::IfHeld);
            }
        }
    }

    fn propose(&mut self, permission: Permission) {
        if self.proposed.len() < MAX_PERMISSIONS && permission.size() <= MAX_SIZE {
            self.proposed.insert(permission);
        } else if !self.proposed.contains(&permission) {
            self.is_incomplete = true;
        }
    }

    /// Fills in the part of a report that is about permissions.
    pub(crate) fn compare(&self, held: &Held, report: &mut ClientActivity) {
        let (grants, has_more) = own_grants(held);
        report.grants = grants.len();
        let mut warn = |caveat: &str| report.caveats.push(caveat.to_owned());
        if self.is_incomplete {
            warn("It needed more permissions than are kept, so the record is incomplete and gives no advice on roles.");
            return;
        }
        if has_more {
            warn("It has more grants than are compared, so the list of unused grants is incomplete.");
        }
        if self.has_unknown_owner {
            warn(
                "It set blockOwnerDeletion for an owner of an unknown kind. Check that it may update that kind's finalizers.",
            );
        }
        if !self.lacking.is_empty() {
            let shown = |lacking: &Permission| format!("{} {}", lacking.verb, lacking.shown_target());
            let lacking: BTreeSet<_> = self.lacking.iter().map(shown).collect();
            let lacking = Vec::from_iter(lacking).join(", ");
            warn(&format!("The roles add what it did not hold, but would need on some clusters: {lacking}."));
        }
        report.unused_grants = self.unused(grants);
        let caveats = if report.caveats.is_empty() { "" } else { " Read the report's caveats." };
        let description = format!("Covers only what the test suite exercised.{caveats}");
        report.sufficient_roles = roles(&self.proposed, &report.user, &description);
    }

    fn unused(&self, grants: Grants<'_>) -> Vec<UnusedGrant> {
        let (used, mut unused): (Vec<_>, Vec<_>) = grants.into_iter().partition(|(_, grant)| self.used.contains(grant));
        let used: Vec<_> = used.iter().map(|(_, grant)| (&grant.namespace, grant.rule())).collect();
        let is_covered = |info: &RequestInfo| {
            used.iter().any(|(scope, rule)| (scope.is_empty() || **scope == info.namespace) && rule.allows(info))
        };
        // Where the grant that was used is gone, any that may have taken its place counts as used.
        let unnamed = |of: &Permission| (Rule { names: Vec::new(), ..of.rule() }, of.request());
        let orphans: Vec<_> = self.proposed.iter().map(unnamed).filter(|(_, info)| !is_covered(info)).collect();
        let overlap = |a: &str, b: &str| a.is_empty() || b.is_empty() || a == b;
        unused.retain(|(_, grant)| {
            let (rule, info) = unnamed(grant);
            !orphans.iter().any(|(needed_rule, needed)| {
                overlap(&info.namespace, &needed.namespace)
                    && overlap(&info.name, &needed.name)
                    && (rule.allows(needed) || needed_rule.allows(&info))
            })
        });
        let mut unused: Vec<_> = unused.iter().map(|(binding, grant)| shown(binding, grant)).collect();
        unused.sort();
        unused
    }
}

/// Chooses the scope of a permission that no binding grants.
fn unbound(held: &Held, info: &RequestInfo) -> Permission {
    let is_bound_in = |namespace: &str| held.rules(Audience::Own).any(|(binding, _)| binding.namespace == namespace);
    let is_wide = held.is_admin || info.namespace == "*" || is_bound_in("") && !is_bound_in(&info.namespace);
    // Without a name, verbs such as `bind` and `impersonate` would make the user an administrator.
    let name = (info.verb == Verb::Other && !info.name.is_empty()).then(|| info.name.clone());
    Permission::new(info, if is_wide { "" } else { &info.namespace }, name)
}

type Grants<'a> = Vec<(&'a Binding, Permission)>;

/// Returns a user's own grants, and whether some were left out.
fn own_grants(held: &Held) -> (Grants<'_>, bool) {
    let (mut grants, mut has_more) = (Vec::new(), false);
    for (binding, rule) in held.rules(Audience::Own) {
        if rule.count() > MAX_PERMISSIONS - grants.len() {
            has_more = true;
        } else {
            grants.extend(Permission::all_of(rule, &binding.namespace).into_iter().map(|grant| (binding, grant)));
        }
    }
    (grants, has_more)
}

fn shown(binding: &Binding, grant: &Permission) -> UnusedGrant {
    let (namespace, name) = &binding.role;
    UnusedGrant {
        role: format!("{} {name}", if namespace.is_empty() { "ClusterRole" } else { "Role" }),
        namespace: grant.namespace.to_string(),
        resource: grant.shown_target(),
        verb: grant.verb.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::{meta::GvrRef, request::resource_info};

    use super::*;

    fn reader(namespace: &str, resource: &str) -> Held {
        let [verbs, groups, resources] = ["get", "", resource].map(|text| vec![text.into()]);
        let binding = Binding { namespace: namespace.into(), role: Default::default(), audience: Audience::Own };
        Held { roles: vec![(binding, [Rule { verbs, groups, resources, ..Rule::default() }].into())], is_admin: false }
    }

    /// Returns the report after reads of the resources `r0`, `r1` and so on.
    fn report(resources: usize, before: &Held, after: &Held) -> ClientActivity {
        let (mut needs, mut report) = (Needs::default(), ClientActivity::default());
        for number in 0..resources {
            let info = resource_info("get", GvrRef::new("", "v1", &format!("r{number}")));
            needs.add(before, &RequestInfo { namespace: "a".into(), ..info }, Need::Allowed);
        }
        needs.compare(after, &mut report);
        report
    }

    #[test]
    fn full_record_keeps_wildcard() {
        let held = reader("", "*");
        assert!(!report(2, &held, &held).sufficient_roles.contains('*'));
        assert!(report(MAX_PERMISSIONS + 1, &held, &held).sufficient_roles.contains(r#""resources":["*"]"#));
    }

    #[test]
    fn incomplete_record_gives_no_advice() {
        let held = Held { is_admin: true, ..reader("", "pods") };
        let report = report(MAX_PERMISSIONS + 1, &held, &held);
        assert_eq!((report.sufficient_roles.len(), report.unused_grants.len(), report.caveats.len()), (0, 0, 1));
    }

    #[test]
    fn replacement_grant_counts_as_used() {
        for (before, after, resource, unused) in
            [("a", "", "*", 0), ("", "a", "r0", 0), ("a", "b", "r0", 1), ("", "", "r1", 1)]
        {
            assert_eq!(report(1, &reader(before, "r0"), &reader(after, resource)).unused_grants.len(), unused);
        }
    }
}
