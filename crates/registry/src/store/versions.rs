//! Converts objects to versions other than their storage version.
//!
//! Conversion results are cached with the object, so it is converted once for all readers and watchers.

use std::{iter::Peekable, sync::Arc, vec};

use apimachinery::{Str, Value, codec::scan, json, meta::status::Status};
use bytes::Bytes;
use futures_util::{StreamExt, stream, stream::BoxStream};
use storage::cache::{Fields, FormId, Labels, Object};
use tokio::sync::Semaphore;

use super::{Lister, codec, metadata};
use crate::resource::{Conversion, Converter, RemoteConversion, Resource};

/// The number of form IDs per version.
const FORMS: u32 = 32;
/// The maximum objects and bytes per conversion batch.
const BATCH_OBJECTS: usize = 200;
const BATCH_BYTES: usize = 2 << 20;
/// The number of concurrent batches per list.
const BATCHES: usize = 2;
/// The path of the resourceVersion, which stored objects omit.
const RESOURCE_VERSION: [&str; 2] = ["metadata", "resourceVersion"];
/// The number of locks. Callers waiting for the same object share one.
const LOCKS: usize = 16;

/// Single-flight locks: one caller converts an object to a version, and the others reuse the result.
pub(super) struct ConversionLocks([Semaphore; LOCKS]);

impl Default for ConversionLocks {
    fn default() -> Self {
        ConversionLocks(std::array::from_fn(|_| Semaphore::new(1)))
    }
}

/// The representation of objects in a row's version, used when not all of them are stored in that version.
#[derive(Clone)]
pub struct VersionForm {
    api_version: Str,
    /// The byte prefix of objects in this version.
    head: Bytes,
    /// A 1-based index that distinguishes this version's forms from those of others.
    number: u32,
    converter: Converter,
}

impl VersionForm {
    /// Returns the form of a row's version, or `None` if all objects are stored in it.
    pub fn of(row: &Resource, lister: &Lister) -> Option<Self> {
        let converter = row.conversion.clone()?;
        let at = lister.versions().iter().position(|r| r.version == row.version && r.group == row.group);
        let api_version = row.api_version();
        let head = if row.built_in { codec::head } else { codec::custom_head }(&row.kind, &api_version);
        Some(VersionForm { api_version, head, number: at.map_or(0, |i| i as u32) + 1, converter })
    }

    /// Returns the ID of one of this version's few forms; 0 is JSON.
    pub fn form(&self, form: u32) -> FormId {
        FormId(self.number * FORMS + form)
    }

    /// Returns whether conversion is remote.
    pub fn is_remote(&self) -> bool {
        matches!(self.converter, Converter::Remote(_))
    }

    /// Returns the length of the common prefix of objects in this version.
    pub fn head_len(&self) -> usize {
        self.head.len()
    }

    /// Returns whether an object is in this version.
    fn is_in(&self, bytes: &[u8]) -> bool {
        bytes.starts_with(&self.head)
    }

    pub(super) fn encode(&self, object: &Value) -> Bytes {
        codec::encode_after(&self.head, object, true)
    }
}

impl Lister {
    /// Returns an object's JSON in a version: as stored, from a cached conversion, or newly converted.
    pub async fn in_version(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        if let Some(bytes) = self.known_in(version, object) {
            return Ok(bytes);
        }
        let remote = match &version.converter {
            Converter::Rule(rule) => return self.keep_in(version, object, self.by_rule(version, &**rule, object)?),
            Converter::Remote(remote) => remote,
        };
        let door = &self.conversion_locks.0[object.revision() as usize % LOCKS];
        let _turn = door.acquire().await.map_err(Status::internal_error)?;
        if let Some(bytes) = self.known_in(version, object) {
            return Ok(bytes);
        }
        self.ask_one(version, &**remote, object).await
    }

    /// Like [`Lister::in_version`], but a webhook is called even if it has converted the object before.
    pub(super) async fn reconvert(&self, version: &VersionForm, object: &Arc<Object>) -> Result<Bytes, Status> {
        match &version.converter {
            Converter::Remote(remote) if !version.is_in(&object.json()) => {
                self.ask_one(version, &**remote, object).await
            }
            _ => self.in_version(version, object).await,
        }
    }

    #[boxed::future]
    async fn ask_one(
        &self,
        version: &VersionForm,
        remote: &dyn RemoteConversion,
        object: &Arc<Object>,
    ) -> Result<Bytes, Status> {
        let batch = [(0, object.clone())];
        let converted = self.ask(version, remote, &batch).await?;
        converted.into_iter().next().map(|(_, bytes)| bytes).ok_or_else(|| Status::internal_error("nothing converted"))
    }

    /// Returns an object's JSON in a locally converted version. `keep` caches the result with the object.
    pub fn by_rule_in_version(&self, version: &VersionForm, object: &Arc<Object>, keep: bool) -> Result<Bytes, Status> {
        match (self.known_in(version, object), &version.converter) {
            (Some(bytes), _) => Ok(bytes),
            (None, Converter::Rule(rule)) => {
                let bytes = self.by_rule(version, &**rule, object)?;
                if keep { self.keep_in(version, object, bytes) } else { Ok(bytes) }
            }
            (None, Converter::Remote(_)) => Err(Status::internal_error("no rule converts the object")),
        }
    }

    /// Streams the objects' JSON in a version, in order and in batches. Only the next few batches are converted ahead
    /// of the consumer.
    pub fn stream_in_version(
        self: &Arc<Self>,
        version: VersionForm,
        objects: Vec<Arc<Object>>,
    ) -> BoxStream<'static, Result<Vec<Bytes>, Status>> {
        let (lister, version) = (self.clone(), Arc::new(version));
        let mut objects = objects.into_iter().peekable();
        let batches = {
            let (lister, version) = (lister.clone(), version.clone());
            std::iter::from_fn(move || Batch::take(&mut objects, |object| lister.known_in(&version, object)))
        };
        let convert = move |batch| {
            let (lister, version) = (lister.clone(), version.clone());
            async move { lister.batch_in_version(&version, batch).await }
        };
        stream::iter(batches).map(convert).buffered(BATCHES).boxed()
    }

    #[boxed::future]
    async fn batch_in_version(&self, version: &VersionForm, batch: Batch) -> Result<Vec<Bytes>, Status> {
        let Batch { mut found, missing } = batch;
        if missing.is_empty() {
            return Ok(found);
        }
        let converted = match &version.converter {
            Converter::Remote(remote) => self.ask(version, &**remote, &missing).await?,
            Converter::Rule(rule) => {
                let convert = |(i, object): (usize, Arc<Object>)| Ok((i, self.by_rule(version, &**rule, &object)?));
                missing.into_iter().map(convert).collect::<Result<_, Status>>()?
            }
        };
        for (i, bytes) in converted {
            found[i] = bytes;
        }
        Ok(found)
    }

    /// Extracts the labels and selectable fields of an object in this version of the resource.
    pub fn selectable(&self, row: &Resource, bytes: &[u8]) -> Result<(Labels, Fields), Status> {
        codec::selectable(&row.selectable_fields, bytes).map_err(|e| Status::internal_error(e.0))
    }

    /// Converts the JSON of an uncached object.
    pub async fn bytes_in_version(&self, version: &VersionForm, bytes: &Bytes) -> Result<Bytes, Status> {
        if version.is_in(bytes) {
            return Ok(bytes.clone());
        }
        let object = self.decode(bytes)?;
        Ok(version.encode(&self.convert_stored(&version.converter, &version.api_version, object).await?))
    }

    /// Converts a stored object to a row's version.
    pub async fn value_in_version(&self, row: &Resource, object: Value) -> Result<Value, Status> {
        match &row.conversion {
            Some(converter) => self.convert_stored(converter, &row.api_version(), object).await,
            None => Ok(object),
        }
    }

    /// Converts the object of a write in progress to a row's version, for admission and field management.
    ///
    /// A custom resource keeps the fields that this version lacks, because it is going to be converted back. It is pruned
    /// only on its way into and out of the store.
    ///
    /// # Errors
    /// A conversion webhook fails.
    #[boxed::future]
    pub async fn value_of_request(&self, row: &Resource, object: Value) -> Result<Value, Status> {
        let api_version = row.api_version();
        if object.str_at(&["apiVersion"]) == Some(&api_version) {
            return Ok(object);
        }
        match &row.conversion {
            Some(Converter::Remote(remote)) => only(remote.convert_unpruned(vec![object], &api_version).await?),
            Some(Converter::Rule(rule)) if row.is_of_crd() => Ok(rule.from_sibling(object)),
            _ => self.value_as(row, object).await,
        }
    }

    /// Converts an object from any version of the resource to what readers of a row's version see.
    ///
    /// # Errors
    /// A conversion webhook fails.
    pub async fn value_as(&self, row: &Resource, object: Value) -> Result<Value, Status> {
        let is_in = |row: &Resource| object.str_at(&["apiVersion"]) == Some(&row.api_version());
        if is_in(row) {
            return Ok(object);
        }
        // A detour through the storage version would cost a custom resource the fields that only the other two have.
        if let Some(converter) = &row.conversion
            && (row.is_of_crd() || matches!(converter, Converter::Remote(_)))
        {
            return self.convert(converter, &row.api_version(), object).await;
        }
        let stored = match self.versions().iter().find(|row| is_in(row)) {
            Some(from) => self.in_stored_version(from, object).await?,
            None => object,
        };
        self.value_in_version(row, stored).await
    }

    /// Converts an object from a row's version to the storage version.
    pub(super) async fn in_stored_version(&self, row: &Resource, object: Value) -> Result<Value, Status> {
        match &row.conversion {
            None => Ok(object),
            Some(Converter::Rule(rule)) => Ok(rule.to_storage(object)),
            Some(converter) => self.convert_stored(converter, &self.row.api_version(), object).await,
        }
    }

    /// Returns the bytes to store for a validated object, and the object that readers will see. Built-in objects are
    /// validated in the storage version.
    ///
    /// # Errors
    /// The conversion fails, or the object nests too deeply to be read back.
    pub(super) async fn to_be_stored(&self, row: &Resource, object: Value) -> Result<(Bytes, Value), Status> {
        let (stored, mut read) = self.encode_for_store(row, object).await?;
        // Each level takes two bytes.
        if stored.len() <= 2 * json::max_depth() || !json::is_deeper_than(&read, json::max_depth()) {
            return Ok((stored, read));
        }
        // Field sets lie a few levels deeper than the fields they name.
        metadata::forget_managers(&mut read);
        if json::is_deeper_than(&read, json::max_depth()) {
            return Err(Status::bad_request(format!("the object exceeded max depth of {}", json::max_depth())));
        }
        Ok((self.form.encode_normalized(&mut read), read))
    }

    async fn encode_for_store(&self, row: &Resource, mut object: Value) -> Result<(Bytes, Value), Status> {
        let is_stored_version = row.version == self.row.version;
        if self.row.built_in || is_stored_version && !self.row.strategy.leaves_defaults_to_readers(&row.version) {
            return Ok((self.form.encode_normalized(&mut object), object));
        }
        let object = if is_stored_version { object } else { self.in_stored_version(row, object).await? };
        // Readers apply the defaults of the storage version without a limit.
        apimachinery::schema::try_apply_defaults(&self.row.schema, &mut object.clone())
            .map_err(Status::request_entity_too_large)?;
        self.form.encode_bare(object).map_err(|e| Status::internal_error(e.0))
    }

    #[boxed::future]
    async fn convert(&self, converter: &Converter, api_version: &str, object: Value) -> Result<Value, Status> {
        if object.str_at(&["apiVersion"]) == Some(api_version) {
            return Ok(object);
        }
        match converter {
            Converter::Rule(rule) => Ok(rule.from_storage(object)),
            Converter::Remote(remote) => only(remote.convert(vec![object], api_version).await?),
        }
    }

    /// Converts an object entering or leaving the store, where it has no resourceVersion.
    async fn convert_stored(
        &self,
        converter: &Converter,
        api_version: &str,
        mut object: Value,
    ) -> Result<Value, Status> {
        let revision = object.remove_at(&RESOURCE_VERSION);
        let mut converted = self.convert(converter, api_version, object).await?;
        if let Some(revision) = revision {
            converted.set(&RESOURCE_VERSION, revision);
        }
        Ok(converted)
    }

    fn known_in(&self, version: &VersionForm, object: &Arc<Object>) -> Option<Bytes> {
        Some(object.json())
            .filter(|json| version.is_in(json))
            .or_else(|| self.cache().kept_form(object, version.form(0)))
    }

    fn keep_in(&self, version: &VersionForm, object: &Arc<Object>, bytes: Bytes) -> Result<Bytes, Status> {
        self.cache().form(object, version.form(0), |_| Ok(bytes))
    }

    fn by_rule(&self, version: &VersionForm, rule: &dyn Conversion, object: &Object) -> Result<Bytes, Status> {
        Ok(version.encode(&rule.from_storage(self.decode(&object.json())?)))
    }

    /// Converts a batch remotely and caches the results.
    async fn ask(
        &self,
        version: &VersionForm,
        remote: &dyn RemoteConversion,
        batch: &[(usize, Arc<Object>)],
    ) -> Result<Vec<(usize, Bytes)>, Status> {
        let bare = |(_, object): &(usize, Arc<Object>)| {
            let mut value = self.decode(&object.json())?;
            value.remove_at(&RESOURCE_VERSION);
            Ok(value)
        };
        let values = batch.iter().map(bare).collect::<Result<Vec<_>, Status>>()?;
        let converted = remote.convert(values, &version.api_version).await?;
        let kept = batch.iter().zip(converted).map(|((i, object), mut value)| {
            // An external object's need not be a number, or be there at all.
            if let Some(version) = scan::text(&object.json(), &RESOURCE_VERSION) {
                value.set(&RESOURCE_VERSION, &*version);
            }
            Ok((*i, self.keep_in(version, object, version.encode(&value))?))
        });
        kept.collect()
    }
}

/// Returns the result of converting one object.
pub(super) fn only<T>(converted: Vec<T>) -> Result<T, Status> {
    converted.into_iter().next().ok_or_else(|| Status::internal_error("nothing converted"))
}

/// Objects converted together, bounded in count and size.
struct Batch {
    /// Each object's JSON, or empty if not yet known.
    found: Vec<Bytes>,
    /// The objects still to convert, with their positions.
    missing: Vec<(usize, Arc<Object>)>,
}

impl Batch {
    /// Takes the next batch; `None` at the end.
    fn take(
        objects: &mut Peekable<vec::IntoIter<Arc<Object>>>,
        known: impl Fn(&Arc<Object>) -> Option<Bytes>,
    ) -> Option<Batch> {
        objects.peek()?;
        let mut batch = Batch { found: Vec::new(), missing: Vec::new() };
        let mut room = BATCH_BYTES;
        let fits = |object: &Arc<Object>, batch: &Batch, room: usize| {
            batch.found.is_empty() || batch.missing.len() < BATCH_OBJECTS && object.json_len() <= room
        };
        while let Some(object) = objects.next_if(|object| fits(object, &batch, room)) {
            room = room.saturating_sub(object.json_len());
            let bytes = known(&object);
            if bytes.is_none() {
                batch.missing.push((batch.found.len(), object));
            }
            batch.found.push(bytes.unwrap_or_default());
        }
        Some(batch)
    }
}
