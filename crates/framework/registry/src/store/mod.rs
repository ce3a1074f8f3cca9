//! The registry of one stored resource: reads from the watch cache, writes through the strategy into the store.

mod as_sent;
mod backend;
mod backing;
mod beyond_yaml;
pub mod budgets;
mod codec;
mod complete;
mod consult;
mod corrupt;
mod create;
mod delete;
mod derived;
mod encoded;
mod expiry;
pub mod external;
pub mod field_manager;
mod guaranteed_update;
mod hidden_fields;
mod internal_writes;
mod lister;
mod listers;
mod lossy;
pub mod metadata;
mod metrics;
mod reserve;
mod rewrite;
mod span;
mod storage_write;
#[cfg(test)]
mod tests;
mod timestamp_comparison;
mod update;
mod validate;
mod versions;

use std::{ops::Deref, sync::Arc};

use apimachinery::{
    Value,
    codec::json,
    meta::{
        Cause,
        status::{Quotes, Status},
    },
};
use audit::Recorder;
use auth::User;
use backend::Committed;
pub use backing::{Backing, Placement, RegistrySettings};
use bytes::Bytes;
pub use codec::StoredForm;
pub use complete::{Complete, Previous};
pub use consult::{Consult, ValidationRequest};
pub use delete::Deleted;
pub use derived::Derived;
pub use expiry::{Generation, WatchFloor};
pub use internal_writes::Place;
pub use lister::{Lister, read_error};
pub use listers::{ByResource, Listers, Registries};
pub use metadata::{AFTER_ADMISSION, note_repeated_owners, wipe_system_fields};
pub use metrics::{RecentOperations, recent_operations, register_storage_operations};
pub use reserve::{Reclaimed, Reservation, Reserve};
pub use rewrite::Preconditions;
use storage::Error as StoreError;
pub use timestamp_comparison::register_timestamp_comparisons;
pub use update::{Change, Replace, ReplaceOrCreate};
pub use validate::findings_of_new;
pub use versions::VersionForm;

pub use crate::decode::defaulted;
use crate::{
    admission::{Admission, Attributes, Operation, OperationOptions, Reinvocation},
    options::WriteOptions,
    resource::{Resource, WriteContext},
};

const ETCD_TOO_LARGE: &str = "etcdserver: request is too large";
/// The largest message that upstream's etcd client sends, and the start of its error for a larger one.
const GRPC_LIMIT: usize = 2 << 20;
const GRPC_TOO_LARGE: &str = "rpc error: code = ResourceExhausted desc = trying to send message larger than max";
const ETCD_NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
/// The reason of the cause in the 503 of a full store.
pub const STORE_FULL: &str = "StoreFull";

/// Write access to one stored resource: its [lister](Lister), admission, and validation that needs more than the object
/// itself. It is lightweight, and several registries may share one lister.
#[derive(Clone)]
pub struct Registry {
    lister: Arc<Lister>,
    admission: Arc<dyn Admission>,
    /// The pools that objects reserve from, if the kind has any.
    reserve: Option<Arc<dyn Reserve>>,
    /// Rules that look beyond the object, if the kind has any.
    consult: Option<Arc<dyn Consult>>,
    /// The kind's own last step of a write, if it has one.
    complete: Option<Arc<dyn Complete>>,
}

/// A registry delegates reads to its lister.
impl Deref for Registry {
    type Target = Lister;

    fn deref(&self) -> &Lister {
        &self.lister
    }
}

/// The context of a write in the registry: its user, options, and target.
pub struct Write<'a> {
    /// The request's row, which may not be the storage version.
    pub row: &'a Resource,
    /// The namespace; empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The subresource; empty for the resource itself.
    pub subresource: &'a str,
    /// The requesting user.
    pub user: &'a User,
    /// The audit recorder.
    pub audit: &'a Recorder,
    /// The options.
    pub options: &'a WriteOptions,
    /// Warnings for the client, in order.
    pub warnings: &'a mut Vec<String>,
}

impl<'a> Write<'a> {
    /// Returns the write's admission attributes.
    fn attributes<'b>(&self, operation: Operation, name: &'b str, old: Option<&'b Value>) -> Attributes<'b>
    where
        'a: 'b,
    {
        Attributes {
            operation,
            row: self.row,
            namespace: self.namespace,
            name,
            subresource: self.subresource,
            user: self.user,
            audit: self.audit,
            dry_run: self.options.dry_run,
            options: OperationOptions::Write(self.options),
            old,
            rounds: Reinvocation::default(),
        }
    }

    fn context<'b>(&'b self, settings: &'b RegistrySettings) -> WriteContext<'b> {
        WriteContext {
            group: &self.row.group,
            version: &self.row.version,
            namespace: self.namespace,
            subresource: self.subresource,
            user: self.user,
            features: &settings.features,
        }
    }
}

/// The result of a write: an object as it is stored, or as it would be (dry run).
#[derive(Clone, Debug)]
pub struct Written {
    /// JSON in the storage version.
    pub bytes: Bytes,
    /// Whether the object is new.
    pub created: bool,
}

impl Registry {
    /// Creates the write side of a lister, guarded by `admission`.
    pub fn new(lister: Arc<Lister>, admission: Arc<dyn Admission>) -> Self {
        Registry { lister, admission, reserve: None, consult: None, complete: None }
    }

    /// Sets the pools that objects reserve from.
    pub fn reserving(self, pools: Arc<dyn Reserve>) -> Self {
        Registry { reserve: Some(pools), ..self }
    }

    /// Sets additional rules that validate writes.
    pub fn consulting(self, rules: Arc<dyn Consult>) -> Self {
        Registry { consult: Some(rules), ..self }
    }

    /// Sets the step that turns a valid object into the one to store.
    pub fn completing(self, step: Arc<dyn Complete>) -> Self {
        Registry { complete: Some(step), ..self }
    }

    /// Returns the lister.
    pub fn lister(&self) -> &Arc<Lister> {
        &self.lister
    }

    /// Returns the TTL of an object written now.
    fn ttl(&self) -> Option<std::time::Duration> {
        Some(self.settings.event_ttl).filter(|ttl| self.row.strategy.traits().expires && !ttl.is_zero())
    }

    /// Returns the written object from the cache, or builds it if the cache has not caught up.
    fn written(&self, key: &str, stored: &Bytes, committed: Committed, created: bool) -> Result<Written, Status> {
        let Committed { revision, json, .. } = committed;
        if let Some(bytes) = json {
            return Ok(Written { bytes, created });
        }
        let cached = self.cache().synced().ok().and_then(|snapshot| snapshot.get(key)?.object().cloned());
        let bytes = match cached.filter(|object| object.revision() == revision) {
            Some(object) => object.json(),
            None => self.form.with_revision(stored, revision).map_err(|e| Status::internal_error(e.0))?,
        };
        Ok(Written { bytes, created })
    }

    /// Rejects, before encoding, a custom resource that defaulting has grown far beyond any store's limit.
    fn check_size(&self, object: &Value) -> Result<(), Status> {
        const FAR_TOO_LARGE: usize = 6 << 20; // four times etcd's limit
        if !self.row.built_in && json::is_longer_than(object, FAR_TOO_LARGE) {
            return Err(Status::request_entity_too_large("etcdserver: request is too large"));
        }
        Ok(())
    }
}

impl Lister {
    /// Converts a failed write into an error for the client.
    fn store_error(&self, error: StoreError, verb: &str, name: &str) -> Status {
        let quotes = if matches!(error, StoreError::Corrupt(_)) { Quotes::Content } else { Quotes::Names };
        let status = match error {
            StoreError::Conflict { .. } => Status::stale(&self.group_resource(), name),
            // Upstream passes etcd's refusals on as they are.
            StoreError::TooLarge { limit: 0, size } if size > GRPC_LIMIT => {
                Status::unknown_error(format!("{GRPC_TOO_LARGE} ({size} vs. {GRPC_LIMIT})"))
            }
            StoreError::TooLarge { limit: 0, .. } => Status::unknown_error(ETCD_TOO_LARGE),
            StoreError::NoSpace(why) if why == ETCD_NO_SPACE => Status::unknown_error(why),
            StoreError::TooLarge { .. } => {
                Status::request_entity_too_large(format!("etcdserver: request is too large ({error})"))
            }
            StoreError::InvalidKey(_) => Status::bad_request(error.to_string()),
            // No Retry-After, on which clients would send the request again.
            StoreError::Timeout(why) => Status::timeout(
                format_args!("the storage did not confirm the {verb} of {} {name:?}: {why}", self.group_resource()),
                0,
            ),
            StoreError::NoSpace(_) => {
                Status::service_unavailable(error.to_string()).with_cause(Cause::new(STORE_FULL, ""))
            }
            StoreError::Unavailable(_) | StoreError::Closed | StoreError::Locked(_) => {
                Status::service_unavailable(error.to_string())
            }
            StoreError::Compacted { .. }
            | StoreError::FutureRevision { .. }
            | StoreError::Corrupt(_)
            | StoreError::NewerFormat { .. }
            | StoreError::NewerSnapshot { .. }
            | StoreError::NoTimes => Status::internal_error(error),
        };
        status.quoting(quotes)
    }
}
