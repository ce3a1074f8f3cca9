//! Applies the manifests that have changed, and keeps those that the server has not accepted yet.

use std::{
    collections::{HashMap, HashSet},
    sync::OnceLock,
    time::Duration,
};

use apimachinery::meta::Status;
use futures_util::{StreamExt as _, stream};
use storage::RestoredKeys;
use tokio::time::{Instant, sleep};
use validate::{
    Finding,
    input::{Reader, deploy::Remark},
};

use crate::{
    client::Client,
    contents::{Contents, Manifest, outcome, warning},
    key::Key,
    marks::Marks,
    obstacles,
    summaries::Summary,
};

/// How many objects are applied at once, so that those which wait for one webhook wait together.
const CONCURRENCY: usize = 8;
/// The time that objects may spend on webhooks and backends that fail, added up, before a pass counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(30);
/// For how long after the first transient error such objects are retried in their place, which holds readiness back.
const TRANSIENT_TIMEOUT: Duration = Duration::from_secs(60);
const TRANSIENT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Applier {
    /// What this process has applied. It does not look at these objects again, so replicas never undo each other in turns.
    applied: HashMap<Key, Applied>,
    pending: Vec<Manifest>,
    /// The text of the pending manifests.
    reader: Reader,
    /// When those retries end, at the latest with the first pass.
    deadline: OnceLock<Instant>,
}

struct Applied {
    hash: String,
    file: String,
    uid: String,
    /// The object's key in the store, unless an aggregated server keeps the object.
    store_key: Option<String>,
}

/// What has become of a manifest that the server has not refused.
enum Sent {
    /// With the object's UID, and the server's warnings.
    Applied(String, Vec<String>),
    Withheld(Finding),
}

/// The result of trying each pending manifest once.
pub(crate) struct Pass {
    pub(crate) accepted: usize,
    /// The time spent on requests that ended in a server error.
    pub(crate) waited: Duration,
    /// The refusals, and the warnings about what was accepted.
    pub(crate) remarks: Vec<Remark>,
}

impl Applier {
    /// Makes the manifests pending that differ from what was applied, and takes them out of `contents`.
    pub(crate) fn update(&mut self, contents: &mut Contents) {
        if !contents.kustomizations.is_empty() {
            (self.pending, self.reader) = Default::default();
            return;
        }
        self.applied.retain(|key, Applied { hash, file, .. }| match contents.described.get(key) {
            Some(new) if new.hash == *hash => {
                file.clone_from(&new.file);
                true
            }
            _ => contents.is_broken(file),
        });
        self.pending = std::mem::take(&mut contents.manifests);
        self.pending.retain(|manifest| !self.applied.contains_key(&manifest.key));
        self.reader = std::mem::take(&mut contents.reader);
    }

    /// Forgets that restored objects have been applied, so that the next update makes their manifests pending.
    pub(crate) fn forget(&mut self, restored: RestoredKeys) {
        match restored {
            RestoredKeys::All => *self = Applier::default(),
            RestoredKeys::Only(keys) => {
                let keys: HashSet<&str> = keys.iter().map(|key| &**key).collect();
                self.applied.retain(|_, applied| applied.store_key.as_deref().is_none_or(|key| !keys.contains(key)));
            }
        }
    }

    /// Returns whether all documents of a file are in effect, so that it need not be parsed again.
    pub(crate) fn has_applied(&self, file: &Summary) -> bool {
        file.objects.iter().all(|object| self.applied.get(&object.key).is_some_and(|it| it.hash == object.hash))
    }

    /// Returns the UIDs of the objects that are in effect.
    pub(crate) fn uids(&self) -> impl Iterator<Item = &str> {
        self.applied.values().map(|applied| applied.uid.as_str())
    }

    pub(crate) fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Tries each pending manifest once. If that stalls, `on_stall` gets the remarks so far, and the pass goes on.
    pub(crate) async fn pass(&mut self, client: &Client, marks: &Marks, on_stall: impl Fn(Vec<Remark>)) -> Pass {
        let (mut outcomes, mut waited, before) = (Vec::new(), Duration::ZERO, self.pending.len());
        for rank in self.pending.chunk_by(|a, b| a.rank == b.rank) {
            let attempts: Vec<_> =
                rank.iter().map(|manifest| attempt(client, marks, manifest, &self.deadline)).collect();
            let mut attempts = stream::iter(attempts).buffer_unordered(CONCURRENCY);
            while let Some((Manifest { document, key, hash, file, .. }, result, took)) = attempts.next().await {
                let was_stalled = waited >= STALLED_AFTER;
                let findings = match result {
                    Ok(Sent::Withheld(obstacle)) => vec![obstacle],
                    Ok(Sent::Applied(uid, warnings)) => {
                        let store_key = client.store_key(key);
                        let applied = Applied { hash: hash.clone(), file: file.clone(), uid, store_key };
                        self.applied.insert(key.clone(), applied);
                        warnings.into_iter().map(warning).collect()
                    }
                    Err(status) => {
                        if status.code >= 500 {
                            waited += took;
                        }
                        client.explain(&document.value, &status)
                    }
                };
                outcomes.push(outcome(document, findings));
                if waited >= STALLED_AFTER && !was_stalled {
                    on_stall(self.reader.remarks(outcomes.clone()));
                }
            }
        }
        self.deadline = Instant::now().into();
        let remarks = self.reader.remarks(outcomes);
        self.pending.retain(|manifest| !self.applied.contains_key(&manifest.key));
        if self.is_done() {
            self.reader = Reader::default();
        }
        Pass { accepted: before - self.pending.len(), waited, remarks }
    }
}

/// Applies a manifest. Also returns how long its last request took.
async fn attempt<'a>(
    client: &Client,
    marks: &Marks,
    manifest: &'a Manifest,
    deadline: &OnceLock<Instant>,
) -> (&'a Manifest, Result<Sent, Status>, Duration) {
    let object = &manifest.document.value;
    loop {
        let start = Instant::now();
        let result = send(client, marks, manifest).await;
        let is_transient = result.as_ref().is_err_and(|status| client.is_transient(object, status));
        if !is_transient || *deadline.get_or_init(|| Instant::now() + TRANSIENT_TIMEOUT) <= Instant::now() {
            return (manifest, result, start.elapsed());
        }
        sleep(TRANSIENT_PAUSE).await;
    }
}

async fn send(client: &Client, marks: &Marks, manifest: &Manifest) -> Result<Sent, Status> {
    let object = &manifest.document.value;
    match obstacles::find(client, object).await? {
        Some(obstacle) => Ok(Sent::Withheld(obstacle)),
        None => {
            let (uid, warnings) = client.apply_as_owner(object, marks, &manifest.file).await?;
            Ok(Sent::Applied(uid, warnings))
        }
    }
}
