//! Writes list items in the negotiated form and encoding.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::{Media, cbor, json, protobuf, yaml},
    meta::status::Status,
};
use bytes::Bytes;
use registry::{Lister, VersionForm};
use storage::cache::{FormId, Object};

use super::{
    super::{View, decode, decode_lazily, unservable},
    items::Item,
};
use crate::negotiate::Form;

/// A writer of items in the negotiated form.
pub(super) struct Writer {
    pub(super) view: View,
    pub(super) lister: Arc<Lister>,
    /// Whether other forms are cached with the objects.
    pub(super) keep: bool,
    /// The reference time for ages in tables, in seconds.
    pub(super) now: i64,
}

impl Writer {
    /// Appends an item.
    pub(super) fn write(&self, item: &Item, first: bool, out: &mut Vec<u8>) -> Result<(), Status> {
        let (accepted, built_in) = (self.view.accepted, self.view.entry.row.built_in);
        if accepted.media == Media::Protobuf {
            return self.message(item, |message| protobuf::put_item(out, message));
        }
        let json = self.json(item)?;
        if accepted.media == Media::Yaml {
            out.extend(yaml::encode(&Value::from(vec![self.value(&json)?])));
            return Ok(());
        }
        if accepted.media == Media::Cbor {
            let whole = built_in && matches!(accepted.form, Form::Whole | Form::Aggregated { .. });
            cbor::put(out, &self.value(&json)?, whole.then(|| &*self.view.entry.row.schema));
            return Ok(());
        }
        if !first {
            out.push(b',');
        }
        match accepted.form {
            _ if accepted.pretty => {
                out.extend_from_slice(b"\n    ");
                json::encode_part_into(out, part_of(accepted.form), &self.value(&json)?, Some(2));
            }
            Form::Whole | Form::Aggregated { .. } if built_in => {
                let skip = self.view.version.as_ref().map_or(self.lister.head_len(), VersionForm::head_len);
                out.push(b'{');
                out.extend_from_slice(json.get(skip..).unwrap_or_default());
            }
            Form::Whole | Form::Aggregated { .. } => out.extend_from_slice(&json),
            Form::MetadataList { beta } | Form::Metadata { beta } => {
                out.extend_from_slice(&self.view.metadata_document(&json, self.version_end(item), beta)?);
            }
            Form::Table { .. } => json::encode_part_into(out, json::Part::Row, &self.value(&json)?, None),
        }
        Ok(())
    }

    /// Returns the size by which the work on an object of this size is offloaded.
    pub(super) fn weight(&self, size: usize) -> usize {
        let accepted = self.view.accepted;
        let is_copied =
            self.view.is_stored() && !accepted.pretty && matches!(accepted.media, Media::Json | Media::Protobuf);
        // These forms skip most of an object, but each column of a table may search it.
        match accepted.form {
            Form::Metadata { .. } | Form::MetadataList { .. } if is_copied => size / 2,
            Form::Table { .. } if is_copied => size * self.view.printer.columns().len().clamp(4, 8) / 8,
            _ => size,
        }
    }

    /// Returns an object's JSON in the requested version.
    fn json(&self, item: &Item) -> Result<Bytes, Status> {
        match item {
            Item::Json(json) | Item::Message(json) => Ok(json.clone()),
            Item::Cached(object) => match &self.view.version {
                Some(version) => {
                    // A CRD's versions are all in everyday use, and what is kept for them is a few bytes of delta.
                    let keep = self.keep || !self.view.entry.row.built_in;
                    self.lister.by_rule_in_version(version, object, keep)
                }
                None => Ok(object.json()),
            },
        }
    }

    /// Returns where the resourceVersion ends in an item's JSON, if that is the cache's own.
    fn version_end(&self, item: &Item) -> Option<usize> {
        match item {
            Item::Cached(object) if self.view.is_stored() => object.version_end(),
            _ => None,
        }
    }

    /// Builds an item's value for non-protobuf output.
    fn value(&self, json: &Bytes) -> Result<Value, Status> {
        match self.view.accepted.form {
            Form::Table { .. } => Ok(self.view.table_row(&decode_lazily(json)?, self.now)),
            Form::MetadataList { beta } | Form::Metadata { beta } => {
                decode(&self.view.metadata_document(json, None, beta)?)
            }
            Form::Whole | Form::Aggregated { .. } => {
                let mut value = decode(json)?;
                if self.view.entry.row.built_in {
                    let object = value.make_object();
                    object.remove("kind");
                    object.remove("apiVersion");
                }
                Ok(value)
            }
        }
    }

    /// Lends an item's protobuf message to `take`, either cached with the object or newly encoded.
    pub(super) fn message<T>(&self, item: &Item, mut take: impl FnMut(&[u8]) -> T) -> Result<T, Status> {
        if let Item::Message(message) = item {
            return Ok(take(message));
        }
        if let Some(kept) = self.kept(item)? {
            return Ok(take(protobuf::envelope(&kept).map_err(Status::internal_error)?.raw));
        }
        let json = match self.view.accepted.form {
            Form::MetadataList { beta } | Form::Metadata { beta } => {
                self.view.metadata_document(&self.json(item)?, self.version_end(item), beta)?
            }
            _ => self.json(item)?,
        };
        match protobuf::transcode_message(&json, &mut take) {
            Some(taken) => Ok(taken),
            None => Ok(take(&protobuf::message_of(&decode(&json)?).map_err(|error| unservable(&json, error))?)),
        }
    }

    /// Returns an item's envelope if it is cached, or if this list caches it.
    fn kept(&self, item: &Item) -> Result<Option<Bytes>, Status> {
        let (Item::Cached(object), Some(form)) = (item, self.view.item_form()) else { return Ok(None) };
        let cache = self.lister.cache();
        if let Some(kept) = cache.kept_form(object, form) {
            return Ok(Some(kept));
        }
        let encode = |object: &Object| self.view.encode_cached(object, &self.json(item)?, true);
        if self.view.bulk_form().is_some() && object.accepts_form() {
            return encode(object).map(Some);
        }
        self.keep.then(|| cache.form(object, form, encode)).transpose()
    }

    /// Encodes a cached object for the size of its protobuf message, which is memoized because it never changes.
    pub(super) fn measure(&self, object: &Arc<Object>) -> Result<usize, Status> {
        let len = self.message(&Item::Cached(object.clone()), <[u8]>::len)?;
        self.view.note_len(object, len);
        Ok(len)
    }
}

impl View {
    /// Returns the cached form that holds a list item's message: the single-object form.
    fn item_form(&self) -> Option<FormId> {
        let form = match self.accepted.form {
            Form::MetadataList { beta } => Form::Metadata { beta },
            form => form,
        };
        self.form_id_of(form)
    }
}

/// Returns the type of a list item, which determines its member order.
fn part_of(form: Form) -> json::Part {
    match form {
        Form::Table { .. } => json::Part::Row,
        Form::MetadataList { .. } | Form::Metadata { .. } => json::Part::Metadata,
        Form::Whole | Form::Aggregated { .. } => json::Part::Object,
    }
}
