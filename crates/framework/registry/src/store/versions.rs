//! Converts objects to versions other than their storage version.

mod reads;
#[cfg(test)]
mod tests;

use apimachinery::{Str, Value, json, meta::status::Status};
use bytes::Bytes;
use storage::cache::{Fields, FormId, Labels};

pub(super) use self::reads::ConversionCalls;
use super::{Lister, codec, metadata};
use crate::resource::{Converter, Resource};

/// The number of form IDs per version.
const FORMS: u32 = 32;
/// The path of the resourceVersion, which stored objects omit.
const RESOURCE_VERSION: [&str; 2] = ["metadata", "resourceVersion"];

/// The representation of objects in a row's version, used when not all of them are stored in that version.
#[derive(Clone)]
pub struct VersionForm {
    api_version: Str,
    /// The byte prefix of objects in this version.
    head: Bytes,
    /// A 1-based index that distinguishes this version's forms from those of others.
    number: u32,
    converter: Converter,
    is_webhook: bool,
}

impl VersionForm {
    /// Returns the form of a row's version, or `None` if all objects are stored in it.
    pub fn of(row: &Resource, lister: &Lister) -> Option<Self> {
        let converter = row.conversion.clone()?;
        let at = lister.versions().iter().position(|r| r.version == row.version && r.group == row.group);
        let api_version = row.api_version();
        let head = if row.built_in { codec::head } else { codec::custom_head }(&row.kind, &api_version);
        let is_webhook = row.is_of_crd() && matches!(converter, Converter::Remote(_));
        Some(VersionForm { api_version, head, number: at.map_or(0, |i| i as u32) + 1, converter, is_webhook })
    }

    /// Returns the ID of one of this version's few forms; 0 is JSON.
    pub fn form(&self, form: u32) -> FormId {
        FormId(self.number * FORMS + form)
    }

    /// Returns whether conversion is remote.
    pub fn is_remote(&self) -> bool {
        matches!(self.converter, Converter::Remote(_))
    }

    /// Returns whether a CRD's webhook converts, so that an unchanged object may give another result next time.
    pub fn is_webhook(&self) -> bool {
        self.is_webhook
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
}

/// Returns the result of converting one object.
fn only<T>(converted: Vec<T>) -> Result<T, Status> {
    converted.into_iter().next().ok_or_else(|| Status::internal_error("nothing converted"))
}
