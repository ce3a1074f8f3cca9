//! What this process has seen of etcd's history, kept in order to notice when etcd no longer has that history: after a
//! restore from a snapshot, or when another cluster answers at the same address.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use etcd_client::{GetOptions, KvClient, ResponseHeader};
use parking_lot::Mutex;

use super::{
    convert::{Failure, failure, revision_of},
    own_writes::OwnWrites,
};
use crate::{Epoch, Event, Guarantees, KeyValue, Revision};

/// One unbroken history. Connections and watches belong to one, and end with it.
pub(super) struct History {
    pub(super) epoch: Epoch,
    pub(super) own: OwnWrites,
    cluster: OnceLock<u64>,
    /// The highest revision in any response.
    revision: AtomicU64,
    /// The highest revision that etcd is known to be compacted to.
    compacted: AtomicU64,
    /// The newest put and the newest delete. A store that has both also has everything before them.
    newest: Mutex<[Option<Change>; 2]>,
    /// The keys that are never deleted, each with its newest state that was seen.
    permanent: Vec<(String, Mutex<Option<KeyValue>>)>,
}

#[derive(Clone)]
struct Change {
    key: Arc<str>,
    revision: Revision,
    value: Option<Bytes>,
}

impl History {
    /// Starts a history that is known to hold from revision `start`.
    pub(super) fn new(start: Revision, permanent_keys: &[String]) -> Self {
        let epoch = Epoch::starting_at(start);
        let (revision, compacted) = Default::default();
        History {
            epoch,
            own: OwnWrites::default(),
            cluster: OnceLock::new(),
            revision,
            compacted,
            newest: Mutex::default(),
            permanent: permanent_keys.iter().map(|key| (key.clone(), Mutex::default())).collect(),
        }
    }

    /// Returns the newest compaction seen, or 0.
    pub(super) fn compacted(&self) -> Revision {
        self.compacted.load(Ordering::Relaxed)
    }

    /// Records the ID of the cluster that holds this history, unless it is known.
    pub(super) fn saw_cluster(&self, cluster: u64) {
        self.cluster.get_or_init(|| cluster);
    }

    /// Returns that ID.
    pub(super) fn cluster(&self) -> Option<u64> {
        self.cluster.get().copied()
    }

    /// Records a compaction.
    pub(super) fn saw_compaction(&self, revision: Revision) {
        self.compacted.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the highest revision seen. A linearizable read that is sent after this call cannot report a lower one.
    pub(super) fn revision(&self) -> Revision {
        self.revision.load(Ordering::SeqCst)
    }

    /// Returns the revision of the newest put seen, up to which [`History::contradiction`] verifies the history.
    pub(super) fn verifiable(&self) -> Revision {
        self.newest.lock()[0].as_ref().map_or(0, |put| put.revision)
    }

    /// Records a response's revision, and returns it.
    pub(super) fn saw(&self, header: Option<&ResponseHeader>) -> Revision {
        self.saw_revision(revision_of(header))
    }

    /// Records a revision that etcd has reached, and returns it.
    pub(super) fn saw_revision(&self, revision: Revision) -> Revision {
        self.revision.fetch_max(revision, Ordering::SeqCst);
        revision
    }

    /// Records the events of a watch.
    pub(super) fn saw_events(&self, events: &[Event]) {
        for event in events.iter().filter(|event| self.permanent.iter().any(|(key, _)| **key == *event.key)) {
            let Event { key, value: Some(value), create_revision, revision, .. } = event.clone() else { continue };
            self.saw_if_permanent(&KeyValue { key, value, create_revision, mod_revision: revision });
        }
        for is_put in [true, false] {
            if let Some(event) = events.iter().rfind(|event| event.value.is_some() == is_put) {
                self.keep(Change { key: event.key.clone(), revision: event.revision, value: event.value.clone() });
            }
        }
    }

    /// Records the result of a range read.
    pub(super) fn saw_values(&self, values: &[KeyValue]) {
        values.iter().for_each(|kv| self.saw_if_permanent(kv));
        if let Some(kv) = values.iter().max_by_key(|kv| kv.mod_revision) {
            self.keep(Change { key: kv.key.clone(), revision: kv.mod_revision, value: Some(kv.value.clone()) });
        }
    }

    /// Records the state of a key, if that is a permanent one.
    pub(super) fn saw_if_permanent(&self, kv: &KeyValue) {
        if let Some((_, seen)) = self.permanent.iter().find(|(key, _)| **key == *kv.key) {
            let mut seen = seen.lock();
            if seen.as_ref().is_none_or(|seen| seen.mod_revision < kv.mod_revision) {
                // A shared value would keep its whole response in memory.
                *seen = Some(KeyValue { value: Bytes::copy_from_slice(&kv.value), ..kv.clone() });
            }
        }
    }

    fn keep(&self, change: Change) {
        let mut newest = self.newest.lock();
        let kept = &mut newest[usize::from(change.value.is_none())];
        if kept.as_ref().is_none_or(|kept| kept.revision < change.revision) {
            *kept = Some(change);
        }
    }

    /// Returns how the header of a linearizable read contradicts this history, if it does. `seen` is
    /// [`History::revision`] from before the read.
    pub(super) fn header_contradiction(
        &self,
        seen: Revision,
        header: Option<&ResponseHeader>,
        guarantees: Guarantees,
    ) -> Option<String> {
        let (cluster, revision) = (header.map_or(0, ResponseHeader::cluster_id), revision_of(header));
        if let Some(known) = self.cluster.get().filter(|known| **known != cluster) {
            return Some(format!("the cluster ID is {cluster:x}, and was {known:x}"));
        }
        (guarantees.current_revisions && revision < seen).then(|| format!("the revision is {revision}, and was {seen}"))
    }

    /// Returns how a member's data contradicts the newest changes seen, if it does. This notices a restored store that
    /// has already passed the old revision.
    pub(super) async fn contradiction(
        &self,
        kv: &mut KvClient,
        guarantees: Guarantees,
    ) -> Result<Option<String>, Failure> {
        let changes = self.newest.lock().clone();
        let mut is_verified = false;
        for Change { key, revision, value } in changes.into_iter().flatten() {
            let then = GetOptions::new().with_revision(revision as i64);
            let (answer, is_exact) = match kv.get(&*key, Some(then)).await.map_err(failure) {
                Ok(answer) => (answer, true),
                Err(Failure::Compacted) => (kv.get(&*key, None).await.map_err(failure)?, false),
                // The read of a deleted key finds nothing, so a stale revision may be all that refuses it.
                Err(Failure::FutureRevision) if value.is_none() && !guarantees.current_revisions => continue,
                Err(Failure::FutureRevision) => return Ok(Some(format!("revision {revision} is gone"))),
                Err(failed) => return Err(failed),
            };
            let agrees = match answer.kvs().first() {
                Some(found) if found.mod_revision() as Revision == revision => value.as_deref() == Some(found.value()),
                Some(found) => found.mod_revision() as Revision > revision,
                None => value.is_none() || !is_exact,
            };
            if !agrees {
                return Ok(Some(format!("the change to {key} at revision {revision} is gone")));
            }
            is_verified |= is_exact && value.is_some();
        }
        if is_verified { Ok(None) } else { self.permanent_key_contradiction(kv).await }
    }

    /// Returns how a member's permanent keys contradict those seen, if they do. After a compaction, any other key may
    /// simply have been deleted, or created again.
    async fn permanent_key_contradiction(&self, kv: &mut KvClient) -> Result<Option<String>, Failure> {
        for (key, seen) in &self.permanent {
            let Some(seen) = seen.lock().clone() else { continue };
            let answer = kv.get(key.as_str(), None).await.map_err(failure)?;
            let agrees = answer.kvs().first().is_some_and(|found| {
                let written = found.mod_revision() as Revision;
                found.create_revision() as Revision == seen.create_revision
                    && (written > seen.mod_revision || written == seen.mod_revision && seen.value == found.value())
            });
            if !agrees {
                return Ok(Some(format!("the change to {key} at revision {} is gone", seen.mod_revision)));
            }
        }
        Ok(None)
    }
}
