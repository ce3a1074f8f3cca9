//! NamespaceLifecycle: rejects creates in missing or terminating namespaces, protects some namespaces from deletion, and
//! keeps a new namespace from inheriting the objects of a deleted one.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{
    Str, Value,
    codec::scan,
    meta::{
        names,
        status::{Quotes, Status},
    },
};
use async_trait::async_trait;
use parking_lot::Mutex;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};
use storage::cache::Object;

use super::Leftovers;

/// The namespaces that the server itself needs.
const IMMORTAL: [&str; 3] = ["default", "kube-system", "kube-public"];

/// How long recently deleted namespaces are tracked, and how many (same as upstream).
const DELETED_FOR: Duration = Duration::from_secs(30);
const MAX_DELETED: usize = 100;

/// The NamespaceLifecycle admission plugin.
pub struct NamespaceLifecycle {
    namespaces: Arc<Lister>,
    deleted: JustDeleted,
    leftovers: Option<Leftovers>,
}

/// Namespaces that this server recently started deleting, newest last. The cache may not reflect this yet.
#[derive(Default)]
struct JustDeleted(Mutex<VecDeque<(Instant, Str)>>);

impl JustDeleted {
    fn note(&self, name: &str) {
        let mut all = self.0.lock();
        all.retain(|(at, other)| at.elapsed() < DELETED_FOR && other != name);
        if all.len() == MAX_DELETED {
            all.pop_front();
        }
        all.push_back((Instant::now(), name.into()));
    }

    fn has(&self, name: &str) -> bool {
        let all = self.0.lock();
        all.iter().any(|(at, deleted)| deleted == name && at.elapsed() < DELETED_FOR)
    }
}

impl NamespaceLifecycle {
    /// Creates the plugin from a namespace lister. Without `leftovers`, any namespace may be created.
    pub fn new(namespaces: Arc<Lister>, leftovers: Option<Leftovers>) -> Self {
        NamespaceLifecycle { namespaces, deleted: JustDeleted::default(), leftovers }
    }

    /// Refuses to create a namespace while objects of an earlier one with its name remain. Differs: upstream gives those
    /// objects to the new tenant, and their RoleBindings give the old tenant access to the new one's.
    async fn refuse_leftovers(&self, a: &Attributes<'_>, object: &Value) -> Result<(), Status> {
        let Some(leftovers) = &self.leftovers else { return Ok(()) };
        // A name that is yet to be generated is new, and validation refuses an invalid one.
        if !names::dns1123_label(a.name).is_empty() || !leftovers.can_block(a.name).await? {
            return Ok(());
        }

        // The store refuses a second namespace of a name by itself, but a terminating one may be gone by then.
        let existing = self.namespaces.find_in_store("", a.name).await?;
        if existing.is_some_and(|namespace| !is_terminating(&namespace)) {
            return Ok(());
        }
        let counts = leftovers.count(a.name).await?;
        if counts.is_empty() {
            return Ok(());
        }

        // The objects belong to a namespace that is still being deleted, or that another client has just created.
        if let Some(namespace) = self.namespaces.find_in_store("", a.name).await? {
            let mut status = Status::already_exists(&self.namespaces.group_resource(), a.name);
            if is_terminating(&namespace) {
                status.message.insert_str(0, "object is being deleted: ");
            }
            return Err(status);
        }

        let counts: Vec<_> = counts.iter().map(|(resource, count)| format!("{resource}: {count}")).collect();
        let why = format!(
            "objects of an earlier namespace with this name remain ({}), and the new namespace would inherit them; \
             delete them first with `kubectl delete --namespace={} RESOURCE --all`, add `--force` for pods whose \
             node is gone, and remove any finalizers that hold them. If a resource is no longer served, or an \
             APIService hides its stored objects, serve it again to delete them, or delete its CRD",
            counts.join(", "),
            a.name
        );
        Err(a.forbidden(object, why).quoting(Quotes::Names))
    }

    /// Returns the cached namespace, falling back to the store if the cached state is in doubt or would cause a
    /// rejection.
    async fn namespace(&self, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let is_current = self.namespaces.cache().is_current();
        match self.namespaces.find("", name).await? {
            Some(known) if !is_current && (is_terminating(&known) || self.deleted.has(name)) => {
                self.namespaces.find_in_store("", name).await
            }
            found => Ok(found),
        }
    }
}

fn is_terminating(namespace: &Object) -> bool {
    scan::field(&namespace.json(), &["status", "phase"]).is_some_and(|raw| raw == b"\"Terminating\"")
}

#[async_trait]
impl Admission for NamespaceLifecycle {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let is_namespace = a.row.group.is_empty() && a.row.plural == "namespaces";
        if is_namespace {
            if a.operation == Operation::Delete && a.subresource.is_empty() && IMMORTAL.contains(&a.name) {
                return Err(a.forbidden(object, "this namespace may not be deleted"));
            }
            if a.operation == Operation::Delete {
                self.deleted.note(a.name);
            }
            if a.operation == Operation::Create {
                // Boxed, so that the future of every other write stays small.
                Box::pin(self.refuse_leftovers(a, object)).await?;
            }
            return Ok(());
        }
        // Local access reviews may name nonexistent namespaces. Deletes and updates only affect existing objects.
        if a.namespace.is_empty() || a.operation != Operation::Create || a.row.group == "authorization.k8s.io" {
            return Ok(());
        }
        let found = self.namespace(a.namespace).await?;
        let Some(namespace) = found else {
            return Err(Status::not_found(&self.namespaces.group_resource(), a.namespace));
        };
        if is_terminating(&namespace) {
            return Err(a.namespace_terminating(object));
        }
        Ok(())
    }
}
