//! NamespaceLifecycle: rejects creates in missing or terminating namespaces, and protects some namespaces from
//! deletion.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{Str, Value, codec::scan, meta::status::Status};
use async_trait::async_trait;
use parking_lot::Mutex;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};
use storage::cache::Object;

/// The namespaces that the server itself needs.
const IMMORTAL: [&str; 3] = ["default", "kube-system", "kube-public"];

/// How long recently deleted namespaces are tracked, and how many (same as upstream).
const DELETED_FOR: Duration = Duration::from_secs(30);
const MAX_DELETED: usize = 100;

/// The NamespaceLifecycle admission plugin.
pub struct NamespaceLifecycle {
    namespaces: Arc<Lister>,
    deleted: JustDeleted,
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
    /// Creates the plugin from a namespace lister.
    pub fn new(namespaces: Arc<Lister>) -> Self {
        NamespaceLifecycle { namespaces, deleted: JustDeleted::default() }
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
