//! Refuses writes to a built-in resource until this server has published its storage version, so that a migration
//! knows every version in which objects may be stored.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use admission::RestMapper;
use apimachinery::{
    meta::Status,
    request::{RequestInfo, Verb},
};
use async_trait::async_trait;
use generic_server::{
    endpoint::{Endpoint, VersionEndpoints},
    request::Request,
    response::Response,
};
use parking_lot::Mutex;
use registry::resource::Resource;

/// The progress of publishing the storage versions.
pub(super) struct Precondition {
    pub(super) tables: RestMapper,
    /// The result of the last attempt, by the StorageVersion's name.
    attempts: Mutex<HashMap<String, Result<(), String>>>,
    is_complete: AtomicBool,
}

impl Precondition {
    pub(super) fn new(tables: RestMapper) -> Self {
        Precondition { tables, attempts: Mutex::default(), is_complete: AtomicBool::new(false) }
    }

    /// Records an attempt to publish a StorageVersion. One success is enough.
    pub(super) fn record(&self, name: String, result: Result<(), String>) {
        let mut attempts = self.attempts.lock();
        if attempts.get(&name) != Some(&Ok(())) {
            attempts.insert(name, result);
        }
    }

    /// Records that all are published.
    pub(super) fn complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }
}

impl VersionEndpoints for Precondition {
    fn endpoint(&self, request: &Request) -> Option<Arc<dyn Endpoint>> {
        let info = &request.info;
        if self.is_complete.load(Ordering::Acquire) || is_exempt(info) {
            return None;
        }
        let entry = self.tables.0.iter().find_map(|table| table.load().get(info.gvr()).cloned())?;
        let row = Some(&entry.row).filter(|row| row.built_in && row.is_stored())?;
        let error = match self.attempts.lock().get(&name_of(row)) {
            Some(Ok(())) => return None,
            Some(Err(error)) => error.clone(),
            None => "<nil>".to_owned(),
        };
        let resource =
            if row.group.is_empty() { row.plural.to_string() } else { format!("{}.{}", row.plural, row.group) };
        Some(Arc::new(Refusal(format!(
            "wait for storage version registration to complete for resource: {resource}, last seen error: {error}"
        ))))
    }
}

/// Returns the name of a resource's StorageVersion. Resources that share storage have one, under their storage group.
pub(super) fn name_of(row: &Resource) -> String {
    let group = row.storage_version.group.as_str();
    format!("{}.{}", if group.is_empty() { "core" } else { group }, row.plural)
}

/// Returns whether a request writes nothing, or writes what publishing itself needs.
fn is_exempt(info: &RequestInfo) -> bool {
    let resource = (info.gvr().group, info.gvr().resource);
    !info.is_resource
        || matches!(info.verb, Verb::Get | Verb::List | Verb::Watch)
        || resource == ("internal.apiserver.k8s.io", "storageversions")
        || resource == ("coordination.k8s.io", "leases") && info.namespace == "kube-system"
}

struct Refusal(String);

#[async_trait]
impl Endpoint for Refusal {
    async fn serve(&self, _: Request) -> Result<Response, Status> {
        Err(Status::service_unavailable(self.0.clone()))
    }
}
