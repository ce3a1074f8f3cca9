//! Tombstones of deleted CRDs.
//!
//! A reference to a kind that is not served proves nothing about its owner, since the kind may be served later. The
//! dependents of a deleted CRD's objects may still be waiting for the garbage collector when the CRD is gone, so the
//! store remembers for a while where its objects were.

use std::time::Duration;

use apimachinery::{Value, codec::json, meta::status::Status, object};
use storage::{Error, Expect, KeyValue, Revision, cache::CacheError};

use crate::store::{Lister, read_error};

/// How long a tombstone is kept.
const TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// These methods belong to the lister of CRDs.
impl Lister {
    /// Leaves a tombstone for a CRD whose objects have been deleted. Does nothing if this CRD already has one.
    pub async fn record_deleted_kind(&self, definition: &Value) -> Result<(), Status> {
        let text = |path: &[&str]| definition.str_at(path).unwrap_or_default();
        let (group, kind) = (text(&["spec", "group"]), text(&["status", "acceptedNames", "kind"]));
        if kind.is_empty() {
            return Ok(()); // it never had objects
        }
        let tombstone = json::encode(&object! {
            "uid" => text(&["metadata", "uid"]),
            "plural" => text(&["spec", "names", "plural"]),
            "scope" => text(&["spec", "scope"]),
        });
        let key = self.tombstone_key(group, kind);
        loop {
            let expect = match self.read_key(&key).await? {
                Some(found) if found.value == tombstone => return Ok(()),
                Some(found) => Expect::Revision(found.mod_revision),
                None => Expect::Absent,
            };
            match self.store.put(&key, tombstone.clone().into(), expect, Some(TTL)).await {
                Err(Error::Conflict { .. }) => {}
                written => return written.map(drop).map_err(failed),
            }
        }
    }

    /// Returns whether an owner's CRD was deleted after revision `since`, and the store has nothing in the owner's
    /// place. `namespace` is that of the dependent.
    pub async fn is_deleted_with_kind(
        &self,
        (group, kind): (&str, &str),
        (namespace, name): (&str, &str),
        since: Revision,
    ) -> Result<bool, Status> {
        let found = self.read_key(&self.tombstone_key(group, kind)).await?;
        let Some(found) = found.filter(|found| found.mod_revision > since) else { return Ok(false) };
        let tombstone = json::decode(&found.value).map_err(Status::internal_error)?;
        let objects = format!("{}/{group}/{}", self.root(), tombstone.str_at(&["plural"]).unwrap_or_default());
        let key = match tombstone.str_at(&["scope"]) {
            Some("Cluster") => format!("{objects}/{name}"),
            _ if namespace.is_empty() => return Ok(false),
            _ => format!("{objects}/{namespace}/{name}"),
        };
        Ok(self.read_key(&key).await?.is_none())
    }

    /// No resource has this prefix: the groups of CRDs contain a dot.
    fn tombstone_key(&self, group: &str, kind: &str) -> String {
        format!("{}/deletedkinds/{group}/{kind}", self.root())
    }

    fn root(&self) -> &str {
        let prefix = self.prefix();
        &prefix[..prefix.len() - self.below_root(prefix).len()]
    }

    async fn read_key(&self, key: &str) -> Result<Option<KeyValue>, Status> {
        self.store.get(key).await.map(|(found, _)| found).map_err(failed)
    }
}

fn failed(error: Error) -> Status {
    read_error(&CacheError::Store(error))
}
