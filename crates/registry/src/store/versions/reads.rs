//! Converts cached objects for their readers, and keeps the results with the objects.
//!
//! A rule's result holds for good. A webhook can be replaced unnoticed, so its results expire. While it fails, lists and
//! watches get expired ones, as they would from upstream's cache: an operator that serves its own webhook can start.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use apimachinery::{codec::scan, meta::status::Status};
use bytes::Bytes;
use futures_util::{StreamExt, future::try_join_all, stream, stream::BoxStream};
use storage::cache::{Fields, Labels, Object};
use tokio::{sync::Semaphore, time::Instant};

use super::{Lister, RESOURCE_VERSION, VersionForm, only};
use crate::resource::{Converter, RemoteConversion};

/// How long a webhook's result is served to lists and watches.
const MAX_AGE: Duration = Duration::from_secs(30);
/// How long its labels may rule an object out, for each object of the resource, if that is longer than [`MAX_AGE`].
/// Selective lists then cost the webhook 20 objects a second on average, however large the resource is.
const MAX_LABEL_AGE_PER_OBJECT: Duration = Duration::from_millis(50);
/// How long expired results are served after a failure, before the webhook is asked for them again.
const RETRY_DELAY: Duration = Duration::from_secs(10);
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
    /// When a batch last failed.
    failed_at: Mutex<Option<Instant>>,
}

impl Default for ConversionCalls {
    fn default() -> Self {
        ConversionCalls { locks: std::array::from_fn(|_| Semaphore::new(1)), failed_at: Mutex::default() }
    }
}

impl ConversionCalls {
    fn failed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.failed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lister {
    /// Returns an object's JSON in a version: as stored, from a recent conversion, or newly converted.
    pub async fn in_version(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        if !version.is_remote() {
            return self.by_rule_in_version(version, object, true);
        }
        match self.known_in(version, object) {
            Some(json) => Ok(json),
            None => only(self.batch_in_version(version, std::slice::from_ref(object)).await?),
        }
    }

    /// Like [`Lister::in_version`], but a webhook is called even if it has converted the object before.
    pub async fn reconvert(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        match &version.converter {
            Converter::Remote(remote) if version.is_webhook && !version.is_in(&object.json()) => {
                only(self.ask(version, &**remote, &[object]).await?)
            }
            _ => self.in_version(version, object).await,
        }
    }

    /// Returns an object's JSON in a locally converted version. `keep` caches the result with the object.
    pub fn by_rule_in_version(&self, version: &VersionForm, object: &Arc<Object>, keep: bool) -> Result<Bytes, Status> {
        match (self.known_in(version, object), &version.converter) {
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
    /// consumer that stalls holds no lock, and none of the webhook's slots.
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
        let Some(kept) = object.converted(version.form(0)) else { return false };
        let is_failing = || self.conversion_calls.failed_at().is_some_and(|at| at.elapsed() < RETRY_DELAY);
        !version.is_webhook || kept.at().elapsed() < MAX_AGE || is_failing()
    }

    fn known_in(&self, version: &VersionForm, object: &Object) -> Option<Bytes> {
        if self.has_converted(version, object) {
            return object.converted_json(version.form(0));
        }
        Some(object.json()).filter(|json| version.is_in(json))
    }

    #[boxed::future]
    async fn batch_in_version(&self, version: &VersionForm, batch: &[Arc<Object>]) -> Result<Vec<Bytes>, Status> {
        let Converter::Remote(remote) = &version.converter else {
            return batch.iter().map(|object| self.by_rule_in_version(version, object, false)).collect();
        };
        let mut found: Vec<Option<Bytes>> = batch.iter().map(|object| self.known_in(version, object)).collect();
        if let Some(first) = found.iter().position(Option::is_none) {
            let lock = &self.conversion_calls.locks[batch[first].revision() as usize % LOCKS];
            let _turn = lock.acquire().await.map_err(Status::internal_error)?;
            let mut missing = Vec::new();
            for (json, object) in found.iter_mut().zip(batch) {
                *json = json.take().or_else(|| self.known_in(version, object));
                if json.is_none() {
                    missing.push(object);
                }
            }
            let converted = self.ask_or_expired(version, &**remote, &missing).await?;
            for (gap, json) in found.iter_mut().filter(|json| json.is_none()).zip(converted) {
                *gap = Some(json);
            }
        }
        found.into_iter().map(|json| json.ok_or_else(|| Status::internal_error("nothing converted"))).collect()
    }

    async fn ask_or_expired(
        &self,
        version: &VersionForm,
        remote: &dyn RemoteConversion,
        batch: &[&Arc<Object>],
    ) -> Result<Vec<Bytes>, Status> {
        let error = match self.ask(version, remote, batch).await {
            Ok(converted) => return Ok(converted),
            Err(error) => error,
        };
        let expired: Option<Vec<Bytes>> = batch.iter().map(|object| object.converted_json(version.form(0))).collect();
        let Some(expired) = expired else { return Err(error) };
        *self.conversion_calls.failed_at() = Some(Instant::now());
        let resource = self.group_resource();
        tracing::warn!(%resource, error = error.message, "conversion webhook failed, serving its earlier results");
        Ok(expired)
    }

    /// Converts a batch remotely and keeps the results.
    #[boxed::future]
    async fn ask(
        &self,
        version: &VersionForm,
        remote: &dyn RemoteConversion,
        batch: &[&Arc<Object>],
    ) -> Result<Vec<Bytes>, Status> {
        if batch.is_empty() {
            return Ok(Vec::new());
        }
        let mut values = Vec::with_capacity(batch.len());
        for object in batch {
            let mut value = self.decode(&object.json())?;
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
            let selectable = if version.is_webhook { Some(self.selectable(&self.row, &json)?) } else { None };
            object.keep_converted(version.form(0), begun, &json, selectable);
            Ok(json)
        });
        kept.collect()
    }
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
