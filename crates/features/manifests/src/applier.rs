//! Applies the manifests that have changed, and keeps those that the server has not accepted yet.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
    sync::OnceLock,
    time::Duration,
};

use apimachinery::{Value, meta::Status};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};
use validate::{
    Finding,
    input::{Reader, deploy::Remark},
};

use crate::{
    client::Client,
    contents::{Contents, Key, Manifest, outcome, warning},
    obstacles,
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
}

/// What has become of a manifest that the server has not refused.
enum Sent {
    /// With the server's warnings.
    Applied(Vec<String>),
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
        let broken: HashSet<&Path> = contents.errors.iter().map(|error| Path::new(&error.file)).collect();
        let hashes: HashMap<_, _> = contents.manifests.iter().map(|manifest| (&manifest.key, &manifest.hash)).collect();
        // A file that cannot be read still speaks for its objects.
        self.applied.retain(|key, Applied { hash, file }| {
            hashes.get(key).is_some_and(|new| *new == hash)
                || Path::new(file).ancestors().any(|path| broken.contains(path))
        });
        self.pending = std::mem::take(&mut contents.manifests);
        self.pending.retain(|manifest| !self.applied.contains_key(&manifest.key));
        self.reader = std::mem::take(&mut contents.reader);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Tries each pending manifest once. If that stalls, `on_stall` gets the remarks so far, and the pass goes on.
    pub(crate) async fn pass(&mut self, client: &Client, on_stall: impl Fn(Vec<Remark>)) -> Pass {
        let (mut outcomes, mut waited, before) = (Vec::new(), Duration::ZERO, self.pending.len());
        for rank in self.pending.chunk_by(|a, b| a.rank == b.rank) {
            let attempts: Vec<_> = rank.iter().map(|manifest| attempt(client, manifest, &self.deadline)).collect();
            let mut attempts = stream::iter(attempts).buffer_unordered(CONCURRENCY);
            while let Some((Manifest { document, key, hash, .. }, result, took)) = attempts.next().await {
                let was_stalled = waited >= STALLED_AFTER;
                let findings = match result {
                    Ok(Sent::Withheld(obstacle)) => vec![obstacle],
                    Ok(Sent::Applied(warnings)) => {
                        let file = self.reader.file_of(document.origin).to_owned();
                        self.applied.insert(key.clone(), Applied { hash: hash.clone(), file });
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
    manifest: &'a Manifest,
    deadline: &OnceLock<Instant>,
) -> (&'a Manifest, Result<Sent, Status>, Duration) {
    let object = &manifest.document.value;
    loop {
        let start = Instant::now();
        let result = send(client, object).await;
        let is_transient = result.as_ref().is_err_and(|status| client.is_transient(object, status));
        if !is_transient || *deadline.get_or_init(|| Instant::now() + TRANSIENT_TIMEOUT) <= Instant::now() {
            return (manifest, result, start.elapsed());
        }
        sleep(TRANSIENT_PAUSE).await;
    }
}

async fn send(client: &Client, object: &Value) -> Result<Sent, Status> {
    match obstacles::find(client, object).await? {
        Some(obstacle) => Ok(Sent::Withheld(obstacle)),
        None => client.apply_as_owner(object).await.map(Sent::Applied),
    }
}
