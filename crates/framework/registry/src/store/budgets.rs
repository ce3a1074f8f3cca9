//! Bounds the bytes that a namespace's objects take in the embedded store, by an annotation of the namespace.
//!
//! A write is judged before it is sent to the store, so those in flight can overshoot the budget.

mod allowance;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, Weak},
};

use apimachinery::{
    codec::scan,
    meta::{
        Meta,
        status::{Quotes, Status},
    },
};
use auth::User;
use bytes::Bytes;
use parking_lot::Mutex;
use storage::{
    cache::{Object, Snapshot},
    growth::{Demand, Purpose},
    key_groups::{KeyGroups, Size},
};

use self::allowance::Allowance;
pub use self::allowance::Limit;
use super::{Derived, Lister, Write, backend::Subject, guaranteed_update::Current};

/// The annotation of a namespace that holds its budget, as a quantity.
pub const ANNOTATION: &str = "kube-apiserver/max-stored-bytes";

/// The most that the store adds to a key and its value, in bytes.
const RECORD_BYTES: usize = 64;

/// The budgets of a server's namespaces. Clones share their state. The default enforces nothing.
#[derive(Clone, Default)]
pub struct Budgets(Arc<Shared>);

#[derive(Default)]
struct Shared {
    are_unsupported: bool,
    /// It is weak, because that lister's settings hold the budgets.
    namespaces: OnceLock<Weak<Lister>>,
    allowances: Mutex<Derived<Arc<Allowance>>>,
    /// The store counts nothing until a budget or a report needs it.
    sizes: OnceLock<Option<Arc<KeyGroups>>>,
}

/// The sizes and budgets of all namespaces.
pub struct Overview {
    /// Those that have objects, in no order. It is empty if the store does not count them.
    pub sizes: Vec<(String, Size)>,
    /// Those that have the annotation, as far as they can be read.
    pub limits: BTreeMap<String, Limit>,
    /// Whether the store supports budgets.
    pub are_enforced: bool,
}

/// What a write stores.
#[derive(Clone, Copy)]
pub(super) enum Addition<'a> {
    /// A new object.
    Object(&'a Bytes),
    /// A new state. If it `is_release`, it removes a finalizer or an owner, and adds little.
    Change { current: &'a Current, stored: &'a Bytes, is_release: bool },
}

impl Budgets {
    /// Returns the budgets of a server whose store cannot count bytes by namespace, which etcd cannot.
    pub fn unsupported() -> Self {
        Budgets(Arc::new(Shared { are_unsupported: true, ..Shared::default() }))
    }

    /// Returns whether no budget could be enforced.
    pub fn are_unsupported(&self) -> bool {
        self.0.are_unsupported
    }

    /// Takes the budgets from these namespaces from now on.
    pub fn follow(&self, namespaces: &Arc<Lister>) {
        self.0.namespaces.get_or_init(|| Arc::downgrade(namespaces));
    }

    /// Returns the sizes and budgets of all namespaces.
    ///
    /// # Errors
    /// 503 if the namespaces or the store cannot be read.
    pub async fn overview(&self) -> Result<Overview, Status> {
        let namespaces = self.namespaces().ok_or_else(|| Status::service_unavailable("namespaces are not followed"))?;
        let sizes = self.sizes(&namespaces).await?.map(KeyGroups::all).unwrap_or_default();
        let snapshot = namespaces.cache().synced().map_err(|error| Status::service_unavailable(error.to_string()))?;
        let limits = self.with_allowances(&namespaces, &snapshot, |all| {
            all.values().flatten().map(|it| (it.namespace.clone(), it.limit)).collect()
        });
        Ok(Overview { sizes, limits, are_enforced: !self.are_unsupported() })
    }

    fn namespaces(&self) -> Option<Arc<Lister>> {
        self.0.namespaces.get()?.upgrade()
    }

    async fn allowance(&self, namespaces: &Lister, name: &str) -> Result<Option<Arc<Allowance>>, Status> {
        let cache = namespaces.cache();
        let cached = if cache.is_current() { cache.synced().ok() } else { None };
        let snapshot = match cached {
            Some(snapshot) => snapshot,
            None => Box::pin(namespaces.current()).await?,
        };
        self.with_allowances(namespaces, &snapshot, |all| {
            if all.is_empty() {
                return Ok(None);
            }
            Ok(all.get(&namespaces.key("", name)).transpose()?.cloned())
        })
    }

    fn with_allowances<T>(
        &self,
        namespaces: &Lister,
        snapshot: &Snapshot,
        read: impl FnOnce(&Derived<Arc<Allowance>>) -> T,
    ) -> T {
        let mut all = self.0.allowances.lock();
        all.update(namespaces, snapshot, |namespace, previous| allowance_of(namespaces, namespace, previous));
        read(&all)
    }

    async fn sizes(&self, namespaces: &Lister) -> Result<Option<&KeyGroups>, Status> {
        if let Some(sizes) = self.0.sizes.get() {
            return Ok(sizes.as_deref());
        }
        let root = format!("{}/", namespaces.root());
        let sizes = namespaces.store.key_groups(Box::new(move |key| namespace_of(key.strip_prefix(&root)?))).await;
        let sizes = sizes.map_err(|error| Status::service_unavailable(error.to_string()))?;
        Ok(self.0.sizes.get_or_init(|| sizes).as_deref())
    }
}

impl fmt::Debug for Budgets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budgets").field("are_unsupported", &self.are_unsupported()).finish_non_exhaustive()
    }
}

impl Lister {
    /// Like [`Lister::check_budget`], but spares the server's own user. That applies `--manifests-dir`, and a refusal there
    /// would stop the pruning in every namespace.
    pub(super) async fn check_budget_of(
        &self,
        write: &Write<'_>,
        subject: Subject<'_>,
        addition: Addition<'_>,
    ) -> Result<(), Status> {
        if write.user.name == User::LOOPBACK {
            return Ok(());
        }
        self.check_budget(write.namespace, subject, addition).await
    }

    /// Refuses a write for which its namespace's budget has no room, with 403.
    pub(super) async fn check_budget(
        &self,
        namespace: &str,
        subject: Subject<'_>,
        addition: Addition<'_>,
    ) -> Result<(), Status> {
        let budgets = &self.settings.budgets;
        if !self.row.namespaced || budgets.are_unsupported() || Purpose::current() != Purpose::Request {
            return Ok(());
        }
        let Some(namespaces) = budgets.namespaces() else { return Ok(()) };
        let Some(allowance) = budgets.allowance(&namespaces, namespace).await.transpose() else { return Ok(()) };
        let (before, after, is_release) = match addition {
            Addition::Object(stored) => (None, subject.key.len() + stored.len() + RECORD_BYTES, false),
            Addition::Change { current, stored, is_release } => {
                (Some(current.bytes.len() as u64), self.unwritten_len(stored, current)?, is_release)
            }
        };
        let demand = Demand::of(before, after as u64, Purpose::Request);
        let allowance = match (allowance, demand) {
            (_, Demand::Essential | Demand::Rewrite) | (Err(_), Demand::Small) => return Ok(()),
            (allowance, _) => allowance?,
        };
        let Some(sizes) = budgets.sizes(&namespaces).await? else { return Ok(()) };
        let (used, added) = (sizes.size(namespace).bytes, after as u64 - before.unwrap_or(0));
        let is_small = demand == Demand::Small || is_release;
        if allowance.fits(used, added) || is_small && allowance.take_reserve(used, added, is_release) {
            return Ok(());
        }
        let limited = match allowance.limit {
            Limit::Bytes(bytes) => bytes.to_string(),
            Limit::Malformed => "0, because the annotation is no valid quantity".to_owned(),
        };
        let why = format!(
            "exceeded the budget of namespace {namespace} ({ANNOTATION}), in bytes: requested: {added}, used: {used}, \
             limited: {limited}; delete objects, or ask for a larger budget"
        );
        Err(Status::forbidden(&self.group_resource(), subject.name, why).quoting(Quotes::Names))
    }

    /// Returns the length of a new state in the form of the current one, which has a resourceVersion.
    fn unwritten_len(&self, stored: &Bytes, current: &Current) -> Result<usize, Status> {
        let served = self.form.with_revision(stored, current.revision).map_err(|e| Status::internal_error(e.0))?;
        Ok(served.len())
    }
}

fn allowance_of(
    namespaces: &Lister,
    namespace: &Object,
    previous: Option<Arc<Allowance>>,
) -> Result<Option<Arc<Allowance>>, Status> {
    let json = namespace.json();
    if scan::field(&json, &["metadata", "annotations"]).is_none() {
        return Ok(None);
    }
    let value = namespaces.decode(&json)?;
    let Some(limit) = Meta::of(&value).annotation(ANNOTATION).map(Limit::of) else { return Ok(None) };
    // A team that may label its namespace must not renew its reserve that way.
    let kept = previous.filter(|previous| previous.limit == limit);
    Ok(Some(kept.unwrap_or_else(|| Arc::new(Allowance::new(namespace.name(), limit)))))
}

/// Returns the namespace in a key below the root. It does not depend on rows, so objects count even while their
/// resource is not served.
fn namespace_of(key: &str) -> Option<&str> {
    let (first, mut rest) = key.split_once('/')?;
    if matches!(first, "deletedkinds" | "ranges") {
        return None;
    }
    // These have a second segment in their path: `GROUP/PLURAL` and `services/specs`.
    if first.contains('.') || first == "services" {
        rest = rest.split_once('/')?.1;
    }
    Some(rest.split_once('/')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_namespaced_keys_have_a_namespace() {
        for key in ["pods/a/x", "services/specs/a/x", "services/endpoints/a/x", "example.com/widgets/a/x.y"] {
            assert_eq!(namespace_of(key), Some("a"), "{key}");
        }
        for key in
            ["namespaces/a", "example.com/widgets/a", "ranges/manifests/Pod./a:x", "deletedkinds/example.com/Widget"]
        {
            assert_eq!(namespace_of(key), None, "{key}");
        }
    }
}
