//! Tombstones of deleted CRDs.
//!
//! A reference to a kind that is not served proves nothing about its owner, since the kind may be served later. The
//! dependents of a deleted CRD's objects may still be waiting for the garbage collector when the CRD is gone, so the
//! store remembers for a while where its objects were, and when they went. A live restore and a migration write keys in
//! another order, so that moment is part of the value.

use std::time::Duration;

use apimachinery::{
    Value,
    codec::{json, scan},
    meta::{Timestamp, status::Status},
    object,
};
use storage::growth::Purpose;
use storage::{Error, Expect, KeyValue, Revision, cache::CacheError};

use crate::store::{Lister, read_error};

/// How long a tombstone is kept.
const TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// These methods belong to the lister of CRDs.
impl Lister {
    /// Leaves a tombstone for a CRD whose objects have been deleted. Does nothing if this CRD already has one.
    #[boxed::future]
    pub async fn record_deleted_kind(&self, definition: &Value) -> Result<(), Status> {
        let text = |path: &[&str]| definition.str_at(path).unwrap_or_default();
        let (group, kind) = (text(&["spec", "group"]), text(&["status", "acceptedNames", "kind"]));
        if kind.is_empty() {
            return Ok(()); // it never had objects
        }
        let mut tombstone = object! {
            "uid" => text(&["metadata", "uid"]),
            "plural" => text(&["spec", "names", "plural"]),
            "scope" => text(&["spec", "scope"]),
        };
        let key = self.tombstone_key(group, kind);
        loop {
            let (found, revision) = self.store.get(&key).await.map_err(failed)?;
            let expect = match found {
                Some(found) if is_of(&found, definition) => return Ok(()),
                Some(found) => Expect::Revision(found.mod_revision),
                None => Expect::Absent,
            };
            tombstone.set(&["time"], Timestamp::now().seconds());
            tombstone.set(&["revision"], revision.cast_signed());
            match Purpose::Server.of(self.store.put(&key, json::encode(&tombstone).into(), expect, Some(TTL))).await {
                Err(Error::Conflict { .. }) => {}
                written => return written.map(drop).map_err(failed),
            }
        }
    }

    /// Removes the tombstone of a CRD that has come back with its UID. Its next deletion would otherwise pass for
    /// the recorded one, and spare the dependents that are newer than that.
    #[boxed::future]
    pub async fn forget_deleted_kind(&self, definition: &Value) -> Result<(), Status> {
        let text = |path: &[&str]| definition.str_at(path).unwrap_or_default();
        // It may be back as it was before its names were accepted.
        let accepted = Some(text(&["status", "acceptedNames", "kind"])).filter(|kind| !kind.is_empty());
        let key = self.tombstone_key(text(&["spec", "group"]), accepted.unwrap_or(text(&["spec", "names", "kind"])));
        let Some(found) = self.read_key(&key).await?.filter(|found| is_of(found, definition)) else { return Ok(()) };
        Purpose::Server.of(self.store.delete(&key, found.mod_revision)).await.map(drop).map_err(failed)
    }

    /// Returns whether an owner's CRD was deleted after the time and the revision at which a dependent was `created`, and
    /// the store has nothing in the owner's place. `namespace` is that of the dependent.
    #[boxed::future]
    pub async fn is_deleted_with_kind(
        &self,
        (group, kind): (&str, &str),
        (namespace, name): (&str, &str),
        created: (Option<Timestamp>, Revision),
    ) -> Result<bool, Status> {
        let Some(found) = self.read_key(&self.tombstone_key(group, kind)).await? else { return Ok(false) };
        let tombstone = json::decode(&found.value).map_err(Status::internal_error)?;
        if !is_after((&tombstone, found.mod_revision), created) {
            return Ok(false);
        }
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

    pub(in crate::store) fn root(&self) -> &str {
        let prefix = self.prefix();
        &prefix[..prefix.len() - self.below_root(prefix).len()]
    }

    async fn read_key(&self, key: &str) -> Result<Option<KeyValue>, Status> {
        self.store.get(key).await.map(|(found, _)| found).map_err(failed)
    }
}

/// Returns whether a stored tombstone is that of this very CRD.
fn is_of(tombstone: &KeyValue, definition: &Value) -> bool {
    scan::text(&tombstone.value, &["uid"]).is_some_and(|uid| Some(&*uid) == definition.str_at(&["metadata", "uid"]))
}

/// Returns whether a tombstone, stored at a revision, is known to be later than a dependent's creation.
fn is_after((tombstone, stored): (&Value, Revision), (time, revision): (Option<Timestamp>, Revision)) -> bool {
    let number = |member| tombstone.get(member).and_then(Value::as_i64);
    match (number("time").zip(time), number("revision").map(i64::cast_unsigned)) {
        (Some((deleted, created)), _) if deleted != created.seconds() => deleted > created.seconds(),
        // Within one second only revisions can tell. A recorded one that is not below the key's is another store's.
        (_, Some(recorded)) => revision <= recorded && recorded < stored,
        // Earlier releases recorded neither.
        (_, None) => revision < stored,
    }
}

fn failed(error: Error) -> Status {
    read_error(&CacheError::Store(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_survives_rewritten_keys() {
        let tombstone = object! { "time" => 100, "revision" => 50 };
        let after = |stored, time, revision| is_after((&tombstone, stored), (Some(Timestamp::new(time, 0)), revision));
        for (stored, revision) in [(51, 40), (51, 60), (90, 60), (90, 95), (7, 3), (3, 7)] {
            assert!(after(stored, 99, revision) && !after(stored, 101, revision), "{stored} {revision}");
        }
        assert!(after(51, 100, 50) && after(90, 100, 50));
        assert!(!after(51, 100, 52) && !after(90, 100, 52) && !after(7, 100, 3));
        let old = |revision| is_after((&object! {}, 51), (Some(Timestamp::new(100, 0)), revision));
        assert!(old(50) && !old(52));
    }
}
