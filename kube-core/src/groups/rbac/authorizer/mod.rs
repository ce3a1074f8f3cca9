//! The RBAC authorizer, which evaluates roles and bindings.
//!
//! Reads the same caches as every request, so a binding takes effect on the first request after its creation. The first
//! request that sees a new cache state updates the index. Caches of a remote store may lag, so a refusal is reconsidered
//! once they have caught up.

mod coverage;
mod escalation;
mod history;
mod policy;
mod rule;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use apimachinery::meta::Status;
use arc_swap::{ArcSwap, ArcSwapOption};
use async_trait::async_trait;
use auth::{
    Attributes, Authorizer, Decision, NonResourceRule, ResourceRule, SystemMasters, User, UserRules, aggregate,
};
pub(crate) use coverage::Coverage;
pub(crate) use escalation::{NoEscalation, same_but_for_owners};
use futures_util::future::try_join_all;
use parking_lot::Mutex;
pub(crate) use policy::RoleRef;
use policy::{Policy, States};
use registry::{Lister, Listers, read_error};
pub use rule::Rule;
use storage::cache::CacheError;

/// The authorizer of `--authorization-mode=RBAC`.
pub struct Rbac {
    /// Listers for cluster roles, cluster role bindings, roles and role bindings.
    sources: [Arc<Lister>; 4],
    policy: ArcSwapOption<Policy>,
    /// Held while the index is built or updated, to avoid duplicate work.
    making: Mutex<()>,
    /// The number of indexes made so far.
    version: AtomicU64,
    other_authorizers: Arc<ArcSwap<SystemMasters>>,
}

/// The rules that apply to a user, and the bound roles that do not exist.
pub(crate) struct Held {
    pub(crate) rules: Vec<Rule>,
    pub(crate) missing: Vec<RoleRef>,
}

impl Rbac {
    /// Creates an authorizer over a server's roles and bindings.
    pub fn new(listers: &Listers) -> Self {
        Rbac {
            sources: super::sources(listers),
            policy: ArcSwapOption::empty(),
            making: Mutex::default(),
            version: AtomicU64::new(0),
            other_authorizers: Arc::new(ArcSwap::from_pointee(SystemMasters(Vec::new()))),
        }
    }

    /// Returns the place for the server's authorizer chain without RBAC. What that chain allows, a user can read from
    /// before RBAC allowed it.
    pub fn other_authorizers(&self) -> &Arc<ArcSwap<SystemMasters>> {
        &self.other_authorizers
    }

    /// Returns the listers of the roles and bindings.
    pub fn sources(&self) -> &[Arc<Lister>] {
        &self.sources
    }

    /// Returns a number that is the same in two calls only if all decisions between them used the same policy.
    pub fn version(&self) -> u64 {
        // Without synced caches there is no index, and the first one changes the number.
        let _ = self.cached_policy();
        self.version.load(Ordering::SeqCst)
    }

    /// Returns the storage keys of a cached binding and its role that allow a request.
    pub fn granting_keys(&self, attributes: &Attributes<'_>) -> Option<[Arc<str>; 2]> {
        let policy = self.cached_policy().ok()?;
        let (binding, role) = policy.origin(policy.decide(attributes.user, attributes.info).ok()?);
        let [cluster_roles, _, roles, _] = &self.sources;
        let role = match &role.namespace {
            Some(namespace) => roles.key(namespace, &role.name),
            None => cluster_roles.key("", &role.name),
        };
        Some([binding, role.into()])
    }

    /// Returns the index for the latest cached state.
    ///
    /// # Errors
    /// 503 until the caches have synced.
    pub(crate) async fn policy(&self) -> Result<Arc<Policy>, Status> {
        if let Ok(policy) = self.cached_policy() {
            return Ok(policy);
        }
        Box::pin(try_join_all(self.sources.iter().map(|source| source.ready()))).await?;
        self.cached_policy().map_err(|error| read_error(&error))
    }

    fn states(&self) -> Result<States, CacheError> {
        let [a, b, c, d] = self.sources.each_ref().map(|source| source.cache().synced());
        Ok([a?, b?, c?, d?])
    }

    fn cached_policy(&self) -> Result<Arc<Policy>, CacheError> {
        let states = self.states()?;
        if let Some(policy) = self.policy.load_full().filter(|policy| policy.shows(&states)) {
            return Ok(policy);
        }
        let _making = self.making.lock();
        let policy = self.indexed(self.states()?);
        self.policy.store(Some(policy.clone()));
        Ok(policy)
    }

    /// Returns the index for the last state of each cache, even of one that is loading again.
    #[allow(clippy::disallowed_methods, reason = "a cache that has never loaded is empty, and so grants nothing")]
    fn last_policy(&self) -> Arc<Policy> {
        let _making = self.making.lock();
        let policy = self.indexed(self.sources.each_ref().map(|source| source.cache().latest()));
        self.policy.store(Some(policy.clone()));
        policy
    }

    fn is_reloading(&self) -> bool {
        self.states().is_err() && self.sources.iter().all(|source| source.cache().listed_at() > 0)
    }

    /// Returns the index for a state that includes the writes of other servers.
    async fn current_policy(&self) -> Result<Arc<Policy>, Status> {
        let [a, b, c, d] = self.sources.each_ref().map(|source| source.current());
        Ok(self.indexed(tokio::try_join!(a, b, c, d)?.into()))
    }

    fn indexed(&self, states: States) -> Arc<Policy> {
        let policy = match self.policy.load_full() {
            Some(policy) if policy.shows(&states) => return policy,
            Some(policy) => policy.mended(&self.sources, states),
            None => Policy::new(&self.sources, states),
        };
        self.version.fetch_add(1, Ordering::SeqCst);
        Arc::new(policy)
    }
}

impl Held {
    /// Returns all rules that apply to a user in a namespace.
    pub(crate) fn by(policy: &Policy, user: &User, namespace: &str) -> Self {
        let mut held = Held { rules: Vec::new(), missing: Vec::new() };
        for rules in policy.bound_rules(user, namespace) {
            match rules {
                Ok(rules) => held.rules.extend_from_slice(rules),
                Err(role) => held.missing.push(role.clone()),
            }
        }
        held
    }
}

fn is_liveness_probe(attributes: &Attributes<'_>) -> bool {
    !attributes.info.is_resource && matches!(attributes.info.path.split('/').nth(1), Some("livez" | "healthz"))
}

fn decide(policy: Result<Arc<Policy>, Status>, attributes: &Attributes<'_>) -> Decision {
    let policy = match policy {
        Ok(policy) => policy,
        Err(status) => return Decision::undecided(status.message),
    };
    match policy.decide(attributes.user, attributes.info) {
        Ok(grant) => Decision::allow(grant.reason()),
        Err(missing) if policy.may_hide_grant(&attributes.info.namespace, !missing.is_empty()) => {
            Decision::undecided("a stored role or binding is unreadable")
        }
        Err(missing) => {
            let reason = aggregate(&missing).map(|missing| format!("RBAC: {missing}"));
            Decision::no_opinion(reason.unwrap_or_default())
        }
    }
}

#[async_trait]
impl Authorizer for Rbac {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        // A probe that waited for the caches would have the server killed in the middle of its repair.
        if is_liveness_probe(attributes)
            && self.is_reloading()
            && let Ok(grant) = self.last_policy().decide(attributes.user, attributes.info)
        {
            return Decision::allow(grant.reason());
        }
        decide(self.policy().await, attributes)
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        if self.sources.iter().all(|source| source.cache().is_current()) {
            return None;
        }
        Some(decide(self.current_policy().await, attributes))
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        let held = match self.policy().await {
            Ok(policy) => Held::by(&policy, user, namespace),
            Err(status) => return UserRules { incomplete: true, errors: vec![status.message], ..UserRules::default() },
        };
        let errors = held.missing.iter().map(RoleRef::missing).collect();
        let mut rules = UserRules { errors, ..UserRules::default() };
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
