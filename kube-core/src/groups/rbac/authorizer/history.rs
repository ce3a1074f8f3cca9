//! Finds when RBAC began to allow a request.
//!
//! A grant has allowed the request since the later write of its binding and its role. The search goes to the revision before
//! that write, looks for a grant there, and repeats this until there is none. The store keeps old roles and bindings for as
//! long as any other old version, so nothing has to be remembered, and every replica and restart finds the same answer.

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::meta::Status;
use async_trait::async_trait;
use auth::{Attributes, Authorizer as _};
use generic_server::access_history::AccessHistory;
use registry::{Lister, read_error};
use storage::{
    Revision,
    cache::{CacheEntry, CacheError, Object, ReadAt, Snapshot},
};
use tokio::time::{Instant, timeout_at};

use super::{
    Rbac, RoleRef, Rule,
    policy::{Policy, is_subject, namespace_of},
};

/// How long a search may read old roles and bindings.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait]
impl AccessHistory for Rbac {
    fn shares_revisions_with(&self, resource: &Lister) -> bool {
        let placement = &resource.settings().placement;
        resource.is_in_store() && self.sources.iter().all(|own| placement.is_in_same_store(&own.row, &resource.row))
    }

    fn unchanged_since(&self, attributes: &Attributes<'_>) -> Option<Revision> {
        let policy = self.cached_policy().ok()?;
        Some(GrantSearch { rbac: self, policy: &policy, attributes }.oldest_present()?.written)
    }

    async fn began_after(&self, attributes: &Attributes<'_>, revision: Revision) -> Result<Option<Revision>, Status> {
        // The other authorizers may call a webhook, so they come last for a user who has a grant.
        let others = self.other_authorizers.load_full();
        let has_grant = self.granting_keys(attributes).is_some();
        if !has_grant && others.authorize(attributes).await.is_allowed() {
            return Ok(None);
        }

        let policy = self.policy().await?;
        let search = GrantSearch { rbac: self, policy: &policy, attributes };
        let began = search.began_after(revision).await.map_err(|error| read_error(&error))?;
        if began.is_some() && has_grant && others.authorize(attributes).await.is_allowed() {
            return Ok(None);
        }
        Ok(began)
    }
}

/// A version of a binding which, with a version of its role, allows the request.
struct DatedGrant {
    binding: Arc<Object>,
    /// The revision that wrote the later of the two.
    written: Revision,
}

/// The search for the grants that allow one request.
struct GrantSearch<'a> {
    rbac: &'a Rbac,
    policy: &'a Policy,
    attributes: &'a Attributes<'a>,
}

/// One of the four resources of RBAC, and its state in the present policy.
struct Source<'a> {
    lister: &'a Lister,
    present: &'a Snapshot,
}

impl GrantSearch<'_> {
    /// Returns the revision at which access began, if that is after `revision`.
    async fn began_after(&self, revision: Revision) -> Result<Option<Revision>, CacheError> {
        let cache = self.rbac.sources[0].cache();
        let Some(mut grant) = self.oldest_present() else {
            // The grant was withdrawn after it had allowed the request, and may have been new.
            let withdrawn = self.policy.states().iter().map(Snapshot::revision).max().unwrap_or_default();
            return Ok(Some(withdrawn).filter(|withdrawn| *withdrawn > revision));
        };

        let deadline = Instant::now() + SEARCH_TIMEOUT;
        loop {
            // A restore writes its keys one by one, so it may bring back a binding before it removes a Secret.
            let began = cache.end_of_commit(grant.written).await?;
            if began <= revision {
                return Ok(None);
            }
            // Access counts only as far back as it can be proved. At worst, a client has to list again.
            let Ok(Ok(Some(earlier))) = timeout_at(deadline, self.preceding(&grant)).await else {
                return Ok(Some(began));
            };
            grant = earlier;
        }
    }

    /// Returns the present grant that has been unchanged for the longest time.
    fn oldest_present(&self) -> Option<DatedGrant> {
        let dated = self.policy.allowing(self.attributes.user, self.attributes.info).filter_map(|grant| {
            let (binding_key, role) = self.policy.origin(grant);
            let [_, cluster_bindings, _, bindings] = self.policy.states();
            let binding = cluster_bindings.get(&binding_key).or_else(|| bindings.get(&binding_key))?.object()?;
            let (roles, role_key) = self.locate(role);
            let written = binding.revision().max(roles.present.get(&role_key)?.revision());
            Some(DatedGrant { binding: binding.clone(), written })
        });
        dated.min_by_key(|grant| grant.written)
    }

    /// Returns a grant that allowed the request just before another was written.
    async fn preceding(&self, later: &DatedGrant) -> Result<Option<DatedGrant>, CacheError> {
        let at = later.written.saturating_sub(1);
        let mut refusing_roles = HashSet::new();

        // Most writes leave the grant in place.
        let source = self.bindings(later.binding.namespace().unwrap_or_default());
        if let Some(binding) = source.version_at(later.binding.key(), at).await?
            && let Some(grant) = self.through(binding, at, &mut refusing_roles).await?
        {
            return Ok(Some(grant));
        }

        // Another binding may have allowed the request, also one that has been deleted since.
        let own_namespace = Some(namespace_of(self.attributes.info)).filter(|namespace| !namespace.is_empty());
        for namespace in own_namespace.into_iter().chain([""]) {
            for binding in self.bindings(namespace).all_at(namespace, at).await? {
                if let Some(grant) = self.through(binding, at, &mut refusing_roles).await? {
                    return Ok(Some(grant));
                }
                tokio::task::consume_budget().await;
            }
        }
        Ok(None)
    }

    /// Returns the grant of a binding, if it allowed the request at a revision. Many bindings may name one role, which is
    /// read only once.
    async fn through(
        &self,
        binding: Arc<Object>,
        at: Revision,
        refusing_roles: &mut HashSet<RoleRef>,
    ) -> Result<Option<DatedGrant>, CacheError> {
        let namespace = binding.namespace().unwrap_or_default();
        let Ok(decoded) = self.bindings(namespace).lister.decode(&binding.json()) else { return Ok(None) };
        let name = RoleRef::of_binding(&decoded, namespace);
        if refusing_roles.contains(&name) || !is_subject(self.attributes.user, &decoded, namespace) {
            return Ok(None);
        }

        let (roles, key) = self.locate(&name);
        if let Some(role) = roles.version_at(&key, at).await?
            && let Ok(decoded) = roles.lister.decode(&role.json())
            && Rule::all_of(&decoded).iter().any(|rule| rule.allows(self.attributes.info))
        {
            return Ok(Some(DatedGrant { written: binding.revision().max(role.revision()), binding }));
        }
        refusing_roles.insert(name);
        Ok(None)
    }

    /// Returns the role bindings, or the cluster role bindings if the namespace is empty.
    fn bindings(&self, namespace: &str) -> Source<'_> {
        let [_, cluster_bindings, _, bindings] = self.sources();
        if namespace.is_empty() { cluster_bindings } else { bindings }
    }

    /// Returns a role's resource and its key.
    fn locate(&self, role: &RoleRef) -> (Source<'_>, String) {
        let [cluster_roles, _, roles, _] = self.sources();
        let source = if role.namespace.is_some() { roles } else { cluster_roles };
        let key = source.lister.key(role.namespace.as_deref().unwrap_or_default(), &role.name);
        (source, key)
    }

    fn sources(&self) -> [Source<'_>; 4] {
        std::array::from_fn(|at| Source { lister: &self.rbac.sources[at], present: &self.policy.states()[at] })
    }
}

impl Source<'_> {
    /// Returns an object as it was at a revision, if it existed and is readable.
    async fn version_at(&self, key: &str, at: Revision) -> Result<Option<Arc<Object>>, CacheError> {
        let entry = match self.present.get(key) {
            Some(unchanged) if unchanged.revision() <= at => Some(unchanged.clone()),
            _ => self.lister.cache().get(key, ReadAt::Exact(at)).await?,
        };
        Ok(entry.as_ref().and_then(CacheEntry::object).cloned())
    }

    /// Returns the readable objects of a namespace as they were at a revision.
    async fn all_at(&self, namespace: &str, at: Revision) -> Result<Vec<Arc<Object>>, CacheError> {
        let prefix = self.lister.namespace_prefix(namespace);
        let state = self.lister.cache().read_prefix(ReadAt::Exact(at), &prefix, 0).await?;
        Ok(state.range(&prefix, None).filter_map(CacheEntry::object).cloned().collect())
    }
}
