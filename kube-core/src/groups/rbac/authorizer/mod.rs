//! The RBAC authorizer, which evaluates roles and bindings.
//!
//! Reads the same caches as every request, so a binding takes effect on the first request after its creation. The first
//! request that sees a new cache state updates the index.

mod coverage;
mod escalation;
mod policy;
mod rule;

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, NonResourceRule, ResourceRule, User, UserRules, aggregate};
pub(crate) use coverage::Coverage;
pub(crate) use escalation::{NoEscalation, same_but_for_owners};
pub(crate) use policy::RoleRef;
use policy::{Policy, States};
use registry::{Lister, Listers};
pub(crate) use rule::Rule;

/// The authorizer of `--authorization-mode=RBAC`.
pub struct Rbac {
    /// Listers for cluster roles, cluster role bindings, roles and role bindings.
    sources: [Arc<Lister>; 4],
    policy: ArcSwapOption<Policy>,
    /// Held while the index is built or updated, to avoid duplicate work.
    making: Mutex<()>,
}

/// The rules that apply to a user, and any resolution errors.
pub(crate) struct Held {
    pub(crate) rules: Vec<Rule>,
    pub(crate) errors: Vec<String>,
}

impl Rbac {
    /// Creates an authorizer over a server's roles and bindings.
    pub fn new(listers: &Listers) -> Self {
        Rbac { sources: super::sources(listers), policy: ArcSwapOption::empty(), making: Mutex::default() }
    }

    /// Returns the index for the latest state.
    fn policy(&self) -> Arc<Policy> {
        let sources = &self.sources;
        let states: States = sources.each_ref().map(|registry| registry.cache().latest());
        if let Some(policy) = self.policy.load_full().filter(|policy| policy.shows(&states)) {
            return policy;
        }
        let _making = self.making.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let states: States = sources.each_ref().map(|registry| registry.cache().latest());
        if let Some(policy) = self.policy.load_full().filter(|policy| policy.shows(&states)) {
            return policy;
        }
        let policy = match self.policy.load_full() {
            Some(policy) => policy.mended(sources, states),
            None => Policy::new(sources, states),
        };
        let policy = Arc::new(policy);
        self.policy.store(Some(policy.clone()));
        policy
    }

    /// Returns all rules that apply to a user in a namespace.
    pub(crate) fn held(&self, user: &User, namespace: &str) -> Held {
        let mut held = Held { rules: Vec::new(), errors: Vec::new() };
        let policy = self.policy();
        for rules in policy.bound_rules(user, namespace) {
            match rules {
                Ok(rules) => held.rules.extend_from_slice(rules),
                Err(missing) => held.errors.push(missing),
            }
        }
        held
    }

    /// Returns a role's rules, if the role exists.
    pub(crate) fn role(&self, role: &RoleRef) -> Option<Vec<Rule>> {
        self.policy().role(role).map(<[Rule]>::to_vec)
    }

    fn decide(&self, attributes: &Attributes<'_>) -> Decision {
        let policy = self.policy();
        match policy.decide(attributes.user, attributes.info) {
            Ok(grant) => Decision::allow(grant.reason()),
            Err(missing) => {
                let reason = aggregate(&missing).map(|missing| format!("RBAC: {missing}"));
                Decision::no_opinion(reason.unwrap_or_default())
            }
        }
    }
}

#[async_trait]
impl Authorizer for Rbac {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        self.decide(attributes)
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        let held = self.held(user, namespace);
        let mut rules = UserRules { errors: held.errors, ..UserRules::default() };
        for rule in held.rules {
            if !rule.resources.is_empty() {
                rules.resource.push(ResourceRule {
                    verbs: rule.verbs.clone(),
                    api_groups: rule.groups,
                    resources: rule.resources,
                    resource_names: rule.names,
                });
            }
            if !rule.paths.is_empty() {
                rules.non_resource.push(NonResourceRule { verbs: rule.verbs, urls: rule.paths });
            }
        }
        rules
    }
}
