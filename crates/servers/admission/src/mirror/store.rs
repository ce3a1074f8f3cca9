//! One resource of a cluster as a read-only store: a range is a list, a watch is a watch, and a revision is a
//! resourceVersion. It does only what a watch cache asks of a store, which also owns the retries.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{Meta, names},
};
use async_trait::async_trait;
use bytes::Bytes;
use generic_server::offload;
use outbound::{Call, CallError, ClusterClient, WatchLines};
use parking_lot::Mutex;
use registry::{StoredForm, resource::Resource};
use storage::{Error, Event, Expect, KeyValue, Range, RangeResult, Revision, Sink, Store, Watch};
use tokio::sync::watch;

use super::row::{Collection, escape};

/// The objects in one page of a list.
const PAGE: usize = 100;
/// The size of a page or an event, in bytes.
const MAX_ANSWER: usize = 256 << 20;
pub(super) const READ: Call = Call { timeout: Duration::from_secs(30), limit: MAX_ANSWER };
/// How long one watch lasts.
const WATCH_FOR: Duration = Duration::from_secs(300);
/// How often a resource that the cluster does not serve is looked for again.
const LOOK_AGAIN: Duration = Duration::from_secs(30);
/// The revision of a resource that the cluster does not serve.
const UNSERVED: Revision = 1;

pub(super) struct ClusterStore {
    this: Weak<Self>,
    cluster: Arc<ClusterClient>,
    /// The resource's name in logs.
    name: Str,
    /// The URL paths that may serve it, the preferred one first.
    paths: Vec<String>,
    /// The prefix of its keys.
    prefix: String,
    form: StoredForm,
    /// The position in `paths` of the one that was listed.
    listed: Mutex<Option<usize>>,
    is_unserved: AtomicBool,
    /// Whether the cluster has been away since the last list, and so may have been restored from a backup.
    was_away: AtomicBool,
    /// The last failure since a watch was last opened.
    failure: watch::Sender<Option<CallError>>,
}

impl ClusterStore {
    pub(super) fn new(cluster: Arc<ClusterClient>, collection: Collection, row: &Resource) -> Arc<Self> {
        Arc::new_cyclic(|this| ClusterStore {
            this: this.clone(),
            cluster,
            name: row.qualified(),
            paths: collection.paths(),
            prefix: format!("/{}/", row.storage_path),
            form: StoredForm::new(row, &[]),
            listed: Mutex::default(),
            is_unserved: AtomicBool::new(false),
            was_away: AtomicBool::new(false),
            failure: watch::Sender::new(None),
        })
    }

    /// Waits until the last attempt to list and watch is one that failed.
    pub(super) async fn failure(&self) -> CallError {
        let mut failure = self.failure.subscribe();
        let failed = failure.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        failed.expect("the store has the sender")
    }

    /// Returns whether the last list found that the cluster does not serve the resource.
    pub(super) fn is_unserved(&self) -> bool {
        self.is_unserved.load(Relaxed)
    }

    /// Records a failure to list or watch, and logs it unless it repeats the last one.
    fn failed(&self, error: CallError) -> Error {
        if error.code() == Some(410) {
            return Error::Compacted { oldest: 0 };
        }
        self.was_away.fetch_or(error.code() != Some(403), Relaxed);
        if self.failure.send_replace(Some(error.clone())).as_ref() != Some(&error) {
            let next =
                if error.code() == Some(403) { "give this server's user a role that allows it" } else { "retrying" };
            tracing::warn!(resource = %self.name, %error, "cannot list and watch in the cluster for admission; {next}");
        }
        Error::Unavailable(error.to_string())
    }

    /// Reads a document; `None` for a 404.
    async fn read(&self, path: &str) -> Result<Option<Value>, CallError> {
        self.cluster.get(path, READ).await?.map(|text| parse(&text)).transpose()
    }

    /// Returns the first of the paths that the cluster serves, with the start of its list.
    async fn first_page(&self, limit: usize) -> Result<Option<(usize, Value)>, CallError> {
        for (index, path) in self.paths.iter().enumerate() {
            if let Some(page) = self.read(&format!("{path}?limit={limit}")).await? {
                return Ok(Some((index, page)));
            }
        }
        // A proxy in front of a cluster that is down may answer 404 too, which must not remove the policies.
        self.read("/api").await?.map(|_| None).ok_or_else(|| CallError::of_answer("not a Kubernetes API server"))
    }

    async fn list(&self) -> Result<RangeResult, CallError> {
        let first = self.first_page(PAGE).await?;
        *self.listed.lock() = first.as_ref().map(|(index, _)| *index);
        self.was_away.store(false, Relaxed);
        self.is_unserved.store(first.is_none(), Relaxed);
        let Some((index, mut page)) = first else {
            tracing::info!(resource = %self.name, "the cluster does not serve this resource, so it has no objects");
            return Ok(RangeResult { revision: UNSERVED, ..RangeResult::default() });
        };
        let mut all = RangeResult { revision: revision_of(&page)?, ..RangeResult::default() };
        loop {
            for object in page.get("items").and_then(Value::as_array).unwrap_or_default() {
                all.items.push(self.stored(object)?);
            }
            let Some(token) = page.str_at(&["metadata", "continue"]).filter(|token| !token.is_empty()) else { break };
            let next = format!("{}?limit={PAGE}&continue={}", self.paths[index], escape(token));
            page = self.read(&next).await?.ok_or_else(|| CallError::of_answer("the resource is no longer served"))?;
        }
        all.items.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(all)
    }

    fn stored(&self, object: &Value) -> Result<KeyValue, CallError> {
        let (meta, revision) = (Meta::of(object), revision_of(object)?);
        let key = match meta.namespace() {
            "" => format!("{}{}", self.prefix, meta.name()),
            namespace => format!("{}{namespace}/{}", self.prefix, meta.name()),
        };
        let value = self.form.encode(object);
        Ok(KeyValue { key: key.into(), value, create_revision: revision, mod_revision: revision })
    }

    /// Opens a watch; `None` if the resource is still not served.
    async fn open(&self, after: Revision) -> Result<Option<WatchLines>, Error> {
        // A cluster that was upgraded or restored may accept the watch, and never send what has changed.
        let now = self.first_page(1).await.map_err(|error| self.failed(error))?;
        let current = now.as_ref().map_or(Ok(UNSERVED), |(_, page)| revision_of(page));
        let current = current.map_err(|error| self.failed(error))?;
        let listed = *self.listed.lock();
        if now.map(|(index, _)| index) != listed || current < after || self.was_away.load(Relaxed) {
            return Err(Error::Compacted { oldest: current });
        }
        let Some(index) = listed else { return Ok(None) };
        let path = format!(
            "{}?watch=true&allowWatchBookmarks=true&resourceVersion={after}&timeoutSeconds={}",
            self.paths[index],
            WATCH_FOR.as_secs()
        );
        let lines = self.cluster.watch(&path, READ, WATCH_FOR + READ.timeout).await;
        lines.map(Some).map_err(|error| self.failed(error))
    }

    /// Passes events on until the watch ends. Returns [`Error::Compacted`] if the resource has to be listed again.
    async fn follow(&self, mut lines: WatchLines, mut after: Revision, sink: &dyn Sink) -> Result<(), Error> {
        while let Some(line) = lines.next().await.map_err(|error| self.failed(error))? {
            let event = parse(&line).map_err(|error| self.failed(error))?;
            let object = event.get("object").unwrap_or(&Value::Null);
            match event.str_at(&["type"]).unwrap_or_default() {
                "BOOKMARK" => {
                    after = after.max(revision_of(object).map_err(|error| self.failed(error))?);
                    sink.progress(after);
                }
                change @ ("ADDED" | "MODIFIED" | "DELETED") => {
                    let KeyValue { key, value, create_revision, mod_revision: revision } =
                        self.stored(object).map_err(|error| self.failed(error))?;
                    // The cache would take it for a repetition.
                    if revision <= after {
                        return Err(Error::Compacted { oldest: revision });
                    }
                    let value = (change != "DELETED").then_some(value);
                    sink.apply(&[Event { revision, key, value, previous: None, create_revision }]);
                    after = revision;
                }
                _ if object.get("code").and_then(Value::as_i64) == Some(410) => {
                    return Err(Error::Compacted { oldest: after });
                }
                _ => {
                    let why = object.str_at(&["message"]).unwrap_or("the watch sent an unknown event");
                    return Err(self.failed(CallError::of_answer(why)));
                }
            }
        }
        Ok(())
    }
}

pub(super) fn parse(text: &[u8]) -> Result<Value, CallError> {
    offload::once(text.len(), || json::decode(text)).map_err(CallError::of_answer)
}

fn revision_of(object: &Value) -> Result<Revision, CallError> {
    let revision = object.str_at(&["metadata", "resourceVersion"]).and_then(|version| version.parse().ok());
    revision.ok_or_else(|| CallError::of_answer("the answer has no numeric resourceVersion"))
}

fn unsupported<T>() -> Result<T, Error> {
    Err(Error::Unavailable("a cluster's resource can only be listed and watched".to_owned()))
}

#[async_trait]
impl Store for ClusterStore {
    /// Reads a namespace, the only kind that is looked up when the cache lacks it.
    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        let Some(name) = key.strip_prefix(&self.prefix).filter(|name| names::dns1123_label(name).is_empty()) else {
            return Ok((None, 0));
        };
        let found = self.read(&format!("{}/{name}", self.paths[0])).await;
        let found = found.and_then(|found| found.map(|object| self.stored(&object)).transpose());
        let found = found.map_err(|error| Error::Unavailable(error.to_string()))?;
        let revision = found.as_ref().map_or(0, |found| found.mod_revision);
        Ok((found, revision))
    }

    /// Reads all objects, whatever the limit: the cluster cannot start a list at a key.
    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        if range.prefix != self.prefix || range.start.is_some() || range.at.is_some() {
            return unsupported();
        }
        self.list().await.map_err(|error| self.failed(error))
    }

    async fn watch(&self, _prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        let (lines, store) = (self.open(after).await?, self.this.upgrade().ok_or(Error::Closed)?);
        if self.failure.send_replace(None).is_some() {
            tracing::info!(resource = %self.name, "watching in the cluster for admission");
        }
        let task = tokio::spawn(async move {
            let follow = async {
                let Some(lines) = lines else {
                    tokio::time::sleep(LOOK_AGAIN).await;
                    return Ok(());
                };
                store.follow(lines, after, &*sink).await
            };
            match supervisor::catch(&format!("cluster-watch {}", store.name), follow).await {
                Ok(Ok(())) => sink.closed(Error::Unavailable("the watch has ended".to_owned())),
                Ok(Err(error)) => sink.closed(error),
                Err(_) => sink.panicked(),
            }
        });
        Ok(Watch::new(move || task.abort()))
    }

    async fn put(&self, _: &str, _: Bytes, _: Expect, _: Option<Duration>) -> Result<Revision, Error> {
        unsupported()
    }

    async fn delete(&self, _: &str, _: Revision) -> Result<Revision, Error> {
        unsupported()
    }

    async fn count(&self, _: &str) -> Result<usize, Error> {
        unsupported()
    }

    async fn revision(&self) -> Result<Revision, Error> {
        unsupported()
    }

    async fn request_progress(&self, _: &str) -> Result<(), Error> {
        unsupported()
    }

    async fn compact(&self, _: Revision) -> Result<(), Error> {
        unsupported()
    }

    async fn compacted_revision(&self) -> Result<Revision, Error> {
        unsupported()
    }

    async fn health(&self) -> Result<(), Error> {
        unsupported()
    }

    async fn size(&self) -> Result<u64, Error> {
        unsupported()
    }

    async fn close(&self) {}
}
