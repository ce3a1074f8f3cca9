//! Converts cached objects for their readers, and keeps the results with the objects.
//!
//! A rule's result holds for good. A webhook can be replaced unnoticed, so its results expire. While it fails or hangs,
//! lists and watches get expired ones, as they would from upstream's cache: an operator that serves its own webhook can
//! start.

use std::{pin::pin, sync::Arc, time::Duration};

use apimachinery::{codec::scan, meta::status::Status, schema::raw};
use bytes::Bytes;
use futures_util::{StreamExt, future::try_join_all, stream, stream::BoxStream};
use parking_lot::Mutex;
use storage::cache::{Fields, Labels, Object};
use tokio::{
    sync::{Semaphore, oneshot},
    time::{Instant, timeout_at},
};

use super::{Lister, RESOURCE_VERSION, VersionForm, only};
use crate::{
    resource::{Converter, RemoteConversion, Resource},
    store::codec,
};

/// How long a webhook's result is served to lists and watches.
const MAX_AGE: Duration = Duration::from_secs(30);
/// How long its labels may rule an object out, for each object of the resource, if that is longer than [`MAX_AGE`].
/// Selective lists then cost the webhook 20 objects a second on average, however large the resource is.
const MAX_LABEL_AGE_PER_OBJECT: Duration = Duration::from_millis(50);
/// How long expired results are served after a failure, before the webhook is asked for them again.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a reader waits for expired results to be renewed: twice the time of the last late answer, within these bounds.
const RENEWAL_TIMEOUT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
const LATE: &str = "it has not answered yet";
/// The maximum objects and bytes per conversion batch.
const BATCH_OBJECTS: usize = 200;
const BATCH_BYTES: usize = 2 << 20;
/// The number of concurrent batches per list.
const BATCHES: usize = 2;
/// The number of locks. It is a prime, so that the batches of a list take different ones.
const LOCKS: usize = 17;

/// What the readers of a resource share about their calls to its converter.
pub(in crate::store) struct ConversionCalls {
    /// Single-flight locks: one caller converts a batch, and the others reuse the result.
    locks: [Semaphore; LOCKS],
    renewals: Mutex<Renewals>,
}

/// How the calls for expired results have fared.
#[derive(Default)]
struct Renewals {
    /// When one last failed or was overdue.
    failed_at: Option<Instant>,
    /// The time of the last late answer, unless one has failed since.
    took: Duration,
}

impl Default for ConversionCalls {
    fn default() -> Self {
        ConversionCalls { locks: std::array::from_fn(|_| Semaphore::new(1)), renewals: Mutex::default() }
    }
}

impl ConversionCalls {
    fn has_converted(&self, version: &VersionForm, object: &Object) -> bool {
        let Some(kept) = object.converted(version.form(0)) else { return false };
        let is_failing = || self.renewals.lock().failed_at.is_some_and(|at| at.elapsed() < RETRY_DELAY);
        !version.is_webhook || kept.at().elapsed() < MAX_AGE || is_failing()
    }

    fn known_in(&self, version: &VersionForm, object: &Object) -> Option<Bytes> {
        if self.has_converted(version, object) {
            return object.converted_json(version.form(0));
        }
        Some(object.json()).filter(|json| version.is_in(json))
    }

    /// Returns the lock of a batch, which is not empty.
    fn lock_of(&self, batch: &[Arc<Object>]) -> &Semaphore {
        &self.locks[batch[0].revision() as usize % LOCKS]
    }

    /// Returns the known results for a batch, and the objects that have none.
    fn look_up(&self, version: &VersionForm, batch: &[Arc<Object>]) -> (Vec<Option<Bytes>>, Vec<Arc<Object>>) {
        let found: Vec<_> = batch.iter().map(|object| self.known_in(version, object)).collect();
        let missing = batch.iter().zip(&found).filter(|(_, json)| json.is_none()).map(|(object, _)| object.clone());
        let missing = missing.collect();
        (found, missing)
    }

    /// Converts the objects of a batch that still have no result. The caller has its lock.
    async fn convert(
        &self,
        row: &Resource,
        version: &VersionForm,
        remote: &dyn RemoteConversion,
        batch: &[Arc<Object>],
    ) -> Result<Vec<Bytes>, Status> {
        let (found, missing) = self.look_up(version, batch);
        filled(found, ask(row, version, remote, &missing).await?)
    }
}

impl Lister {
    /// Returns an object's JSON in a version: as stored, from a recent conversion, or newly converted.
    pub async fn in_version(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        if !version.is_remote() {
            return self.by_rule_in_version(version, object, true);
        }
        match self.conversion_calls.known_in(version, object) {
            Some(json) => Ok(json),
            None => only(self.batch_in_version(version, std::slice::from_ref(object)).await?),
        }
    }

    /// Like [`Lister::in_version`], but a webhook is called even if it has converted the object before.
    pub async fn reconvert(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        match &version.converter {
            Converter::Remote(remote) if version.is_webhook && !version.is_in(&object.json()) => {
                only(ask(&self.row, version, &**remote, std::slice::from_ref(object)).await?)
            }
            _ => self.in_version(version, object).await,
        }
    }

    /// Returns an object's JSON in a locally converted version. `keep` caches the result with the object.
    pub fn by_rule_in_version(&self, version: &VersionForm, object: &Arc<Object>, keep: bool) -> Result<Bytes, Status> {
        match (self.conversion_calls.known_in(version, object), &version.converter) {
            (Some(json), _) => Ok(json),
            (None, Converter::Rule(rule)) => {
                let json = version.encode(&rule.from_storage(self.decode(&object.json())?));
                if keep {
                    object.keep_converted(version.form(0), Instant::now(), &json, None);
                }
                Ok(json)
            }
            (None, Converter::Remote(_)) => Err(Status::internal_error("no rule converts the object")),
        }
    }

    /// Streams the objects' JSON in a version, in order and in batches. No call is in flight between two items, so a
    /// consumer that stalls holds no lock.
    pub fn stream_in_version(
        self: &Arc<Self>,
        version: VersionForm,
        objects: Vec<Arc<Object>>,
    ) -> BoxStream<'static, Result<Vec<Bytes>, Status>> {
        let (lister, version) = (self.clone(), Arc::new(version));
        let convert = move |batches: Vec<Vec<Arc<Object>>>| {
            let (lister, version) = (lister.clone(), version.clone());
            async move {
                let calls: Vec<_> = batches.iter().map(|batch| lister.batch_in_version(&version, batch)).collect();
                Ok(try_join_all(calls).await?.into_iter().flatten().collect())
            }
        };
        stream::iter(batches(objects)).chunks(BATCHES).then(convert).boxed()
    }

    /// Returns whether every custom resource that the cache has read is stored in this version.
    pub fn stores_only(&self, version: &VersionForm) -> bool {
        self.form.has_read_only(&version.api_version)
    }

    /// Returns a test of whether an object `matches` in a version, by the labels and fields that a webhook last gave it.
    /// The test calls no webhook, and returns `None` if it would have to.
    pub fn selector_in<'a>(
        &self,
        version: &'a VersionForm,
        matches: impl Fn(&Object, &Labels, &Fields) -> bool + 'a,
    ) -> impl Fn(&Object) -> Option<bool> {
        let objects = u32::try_from(self.cache().volume().0).unwrap_or(u32::MAX);
        let (now, max_age) = (Instant::now(), MAX_AGE.max(MAX_LABEL_AGE_PER_OBJECT * objects));
        move |object: &Object| {
            let as_stored = || matches(object, object.labels(), object.fields());
            match object.converted(version.form(0)) {
                _ if !version.is_webhook => None,
                Some(kept) if now.duration_since(kept.at()) >= max_age => None,
                Some(kept) => match kept.selectable() {
                    Some((labels, fields)) => Some(matches(object, labels, fields)),
                    None => Some(as_stored()),
                },
                None => version.is_in(&object.json()).then(as_stored),
            }
        }
    }

    /// Returns whether a conversion of the object is kept, and may still be served.
    pub fn has_converted(&self, version: &VersionForm, object: &Object) -> bool {
        self.conversion_calls.has_converted(version, object)
    }

    #[boxed::future]
    async fn batch_in_version(&self, version: &VersionForm, batch: &[Arc<Object>]) -> Result<Vec<Bytes>, Status> {
        let Converter::Remote(remote) = &version.converter else {
            return batch.iter().map(|object| self.by_rule_in_version(version, object, false)).collect();
        };
        let calls = &self.conversion_calls;
        let (found, missing) = calls.look_up(version, batch);
        let expired: Option<Vec<Bytes>> = missing.iter().map(|object| object.converted_json(version.form(0))).collect();
        let converted = match expired {
            _ if missing.is_empty() => Vec::new(),
            Some(expired) => self.renew(version, remote.clone(), missing).await.unwrap_or(expired),
            None => {
                let _turn = calls.lock_of(&missing).acquire().await;
                calls.convert(&self.row, version, &**remote, &missing).await?
            }
        };
        filled(found, converted)
    }

    /// Converts objects whose results have expired. Returns `None` if the webhook fails or is late. The call outlives its
    /// reader, so that a hang is noticed even if clients give up first, and a slow webhook's answer is still kept.
    async fn renew(
        &self,
        version: &VersionForm,
        remote: Arc<dyn RemoteConversion>,
        batch: Vec<Arc<Object>>,
    ) -> Option<Vec<Bytes>> {
        let (calls, row, version) = (self.conversion_calls.clone(), self.row.clone(), version.clone());
        let (answer, answered) = oneshot::channel();
        tokio::spawn(async move {
            let (begun, (least, most)) = (Instant::now(), RENEWAL_TIMEOUT);
            let deadline = begun + (2 * calls.renewals.lock().took).clamp(least, most);
            let note_failure = |error: &str| {
                *calls.renewals.lock() = Renewals { failed_at: Some(Instant::now()), took: Duration::ZERO };
                tracing::warn!(resource = %row.qualified(), error, "conversion webhook failed, serving its earlier results");
            };
            let Ok(_turn) = timeout_at(deadline, calls.lock_of(&batch).acquire()).await else {
                return note_failure(LATE);
            };
            let mut call = pin!(calls.convert(&row, &version, &*remote, &batch));
            match timeout_at(deadline, &mut call).await {
                Ok(Ok(converted)) => drop(answer.send(converted)),
                Ok(Err(error)) => note_failure(&error.message),
                Err(_) => {
                    note_failure(LATE);
                    drop(answer);
                    if call.await.is_ok() {
                        *calls.renewals.lock() = Renewals { failed_at: None, took: begun.elapsed() };
                    }
                }
            }
        });
        answered.await.ok()
    }
}

/// Converts a batch remotely and keeps the results.
#[boxed::future]
async fn ask(
    row: &Resource,
    version: &VersionForm,
    remote: &dyn RemoteConversion,
    batch: &[Arc<Object>],
) -> Result<Vec<Bytes>, Status> {
    if batch.is_empty() {
        return Ok(Vec::new());
    }
    let mut values = Vec::with_capacity(batch.len());
    for object in batch {
        let mut value = raw::decode(&object.json()).map_err(Status::internal_error)?;
        value.remove_at(&RESOURCE_VERSION);
        values.push(value);
    }
    let begun = Instant::now();
    let converted = remote.convert(values, &version.api_version).await?;
    let kept = batch.iter().zip(converted).map(|(object, mut value)| {
        // An external object's need not be a number, or be there at all.
        if let Some(version) = scan::text(&object.json(), &RESOURCE_VERSION) {
            value.set(&RESOURCE_VERSION, &*version);
        }
        let json = version.encode(&value);
        let selectable = version.is_webhook.then(|| codec::selectable(&row.selectable_fields, &json));
        let selectable = selectable.transpose().map_err(|error| Status::internal_error(error.0))?;
        object.keep_converted(version.form(0), begun, &json, selectable);
        Ok(json)
    });
    kept.collect()
}

/// Puts converted objects into the gaps of a batch.
fn filled(found: Vec<Option<Bytes>>, converted: Vec<Bytes>) -> Result<Vec<Bytes>, Status> {
    let mut converted = converted.into_iter();
    let all: Option<_> = found.into_iter().map(|json| json.or_else(|| converted.next())).collect();
    all.ok_or_else(|| Status::internal_error("nothing converted"))
}

/// Divides objects into batches that are bounded in count and size.
fn batches(objects: Vec<Arc<Object>>) -> impl Iterator<Item = Vec<Arc<Object>>> {
    let mut objects = objects.into_iter().peekable();
    std::iter::from_fn(move || {
        let mut batch = vec![objects.next()?];
        let mut room = BATCH_BYTES.saturating_sub(batch[0].json_len());
        while let Some(object) = objects.next_if(|object| batch.len() < BATCH_OBJECTS && object.json_len() <= room) {
            room -= object.json_len();
            batch.push(object);
        }
        Some(batch)
    })
}
