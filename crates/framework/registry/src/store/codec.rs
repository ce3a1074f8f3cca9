//! Encodes objects for storage and converts stored bytes to response bytes.
//!
//! An object is stored as JSON that starts with its kind and apiVersion (so a list can send just the rest) and has no
//! resourceVersion. That is spliced in once, at the end of the metadata, when the revision is known. Custom resources
//! are stored the same way but sent with apiVersion first, as upstream does.
//!
//! A built-in object is [normalized](Normalizer) before it is stored, and [sealed](Seal). A custom resource is sealed if
//! it fits its schema, and the seal names that schema. Values without an intact seal are normalized, or pruned and
//! defaulted, on their way into the cache. So is protobuf, unless it is one of this server's [`own_writes`].

mod built_in;
mod custom;
mod layout;
mod malformed;
mod normalize;
mod own_writes;
mod seal;
mod summary;

use std::sync::atomic::Ordering::Relaxed;

use apimachinery::{
    Value,
    codec::{json, protobuf, text},
    schema,
};
use bytes::Bytes;
use storage::{
    Revision,
    cache::{Decode, DecodeError, Decoded, Fields, Labels, Previous},
    compressed,
    limits::MAX_VALUE,
};

use self::{
    built_in::BuiltIn,
    custom::Custom,
    layout::{Layout, json_after},
    normalize::{Normalizer, read_untyped},
    own_writes::{Known, PendingWrite},
    seal::Seal,
    summary::Summary,
};
pub(super) use self::{
    layout::{custom_head, encode_after, head},
    seal::edition,
};
use crate::resource::{Resource, SelectableField};

/// The storage format of one resource.
pub enum StoredForm {
    /// Built-in objects, stored as sealed JSON.
    Json(BuiltIn),
    /// Built-in objects, stored as protobuf. That has no seal, so every other reader normalizes it.
    Protobuf(BuiltIn),
    /// Custom resources.
    Custom(Custom),
    /// Objects without a built-in type or a CRD, such as the copies of a cluster's. They are served as they were stored.
    Untyped(Layout, Normalizer),
}

impl StoredForm {
    /// Creates the form of a row's objects in its storage version. `versions` holds the rows of all versions, for
    /// reading objects stored in another one.
    pub fn new(row: &Resource, versions: &[Resource]) -> Self {
        if row.built_in {
            return Self::Json(BuiltIn::new(row, versions));
        }
        let layout = Layout::new(row);
        let normalizer = Normalizer::new(row, layout.api_version.clone(), versions);
        Self::Untyped(layout, normalizer)
    }

    /// Like [`StoredForm::new`], for a built-in row whose store gets protobuf.
    pub(super) fn protobuf(row: &Resource, versions: &[Resource]) -> Self {
        Self::Protobuf(BuiltIn::new(row, versions))
    }

    /// Creates the form of custom resources. Objects written under the same text of `schemas` need not be parsed.
    pub(super) fn custom(row: &Resource, versions: &[Resource], schemas: Option<&[u8]>) -> Self {
        Self::Custom(Custom::new(row, versions, schemas))
    }

    fn layout(&self) -> &Layout {
        match self {
            Self::Json(BuiltIn { layout, .. })
            | Self::Protobuf(BuiltIn { layout, .. })
            | Self::Custom(Custom { layout, .. })
            | Self::Untyped(layout, _) => layout,
        }
    }

    /// Returns the seal of the values that need no parsing.
    fn seal(&self) -> Option<&Seal> {
        match self {
            Self::Json(form) | Self::Protobuf(form) => Some(&form.seal),
            Self::Custom(form) => form.seal.as_ref(),
            Self::Untyped(..) => None,
        }
    }

    /// Returns whether these are custom resources, and none has been read in another version.
    pub(super) fn has_read_only(&self, api_version: &str) -> bool {
        matches!(self, Self::Custom(form) if form.has_read_only(api_version))
    }

    /// Returns a custom resource's prefix in responses, which differs from the stored one.
    fn sent_head(&self, stored: &[u8]) -> Option<&[u8]> {
        if let Self::Custom(form) = self { form.sent_head(stored) } else { None }
    }

    /// Returns whether the bytes have a prefix that this server writes.
    fn is_own(&self, stored: &[u8]) -> bool {
        stored.starts_with(self.head()) || self.sent_head(stored).is_some()
    }

    /// Returns an object's prefix.
    fn head_of(&self, object: &Value) -> &Bytes {
        match self {
            Self::Custom(form) if let Some(head) = form.head_of(object) => head,
            _ => self.head(),
        }
    }

    /// Returns the prefix of every object. A list of built-in objects sends the rest after a `{`.
    pub fn head(&self) -> &Bytes {
        &self.layout().head
    }

    /// Encodes an object for the store.
    pub fn encode(&self, object: &Value) -> Bytes {
        encode_after(self.head_of(object), object, false)
    }

    /// Turns an object into what readers would see, and encodes it so that they need not parse it. A form without a seal
    /// only encodes it.
    pub fn encode_normalized(&self, object: &mut Value) -> Bytes {
        match self {
            Self::Json(form) => form.encode(object, |_| true),
            // This server must not serve anything else than the other readers do.
            Self::Protobuf(form) => form.encode(object, |object| form.normalizer.leaves_unchanged(object)),
            Self::Custom(Custom { seal: Some(_), .. }) if let Ok((stored, read)) = self.encode_bare(object.clone()) => {
                *object = read;
                stored
            }
            Self::Custom(_) | Self::Untyped(..) => self.encode(object),
        }
    }

    /// Turns sealed JSON into protobuf, if a reader would only turn that back into the same JSON. The write's own event
    /// then gets the JSON.
    pub(super) fn transcode(&self, json: &Bytes) -> Option<PendingWrite<'_>> {
        let Self::Protobuf(form) = self else { return None };
        form.seal.open(json)?;
        Some(form.layout.own_writes.add_protobuf(protobuf::transcode_lossless(json)?, json.clone()))
    }

    /// Decodes served bytes for a write that changes a part of them. A built-in object is parsed only as far as it is
    /// read.
    pub(super) fn decode_lazily(&self, served: &Bytes) -> Result<Value, json::JsonError> {
        match self {
            _ if schema::raw::is_in(&self.layout().api_version, &self.layout().kind) => schema::raw::decode(served),
            Self::Json(form) | Self::Protobuf(form) if let Some(schema) = form.normalizer.built_in_type() => {
                schema::decode_stored(schema, served)
            }
            _ => json::decode(served),
        }
    }

    /// Returns whether bytes that this form has encoded would be served as `served`, given the same revision.
    pub(super) fn is_served_as(&self, stored: &[u8], served: &[u8], revision: Revision) -> bool {
        let sent_head = self.sent_head(stored).unwrap_or_default();
        let (stored, Some(served)) = (&stored.trim_ascii_end()[sent_head.len()..], served.strip_prefix(sent_head))
        else {
            return false;
        };
        let splice = format!(",\"resourceVersion\":\"{revision}\"");
        if served.len() != stored.len() + splice.len() {
            return false;
        }
        let same =
            32 * stored.as_chunks::<32>().0.iter().zip(served.as_chunks::<32>().0).take_while(|(a, b)| a == b).count();
        let same = same + stored[same..].iter().zip(&served[same..]).take_while(|(a, b)| a == b).count();
        served[same..].strip_prefix(splice.as_bytes()) == Some(&stored[same..])
    }

    /// Returns whether every object read so far is stored just as readers see it.
    pub(super) fn is_verbatim(&self) -> bool {
        matches!(self, Self::Json(form) | Self::Protobuf(form) if !form.has_read_unsealed.load(Relaxed))
    }

    /// Returns whether any object read so far had fields that only another release knows. Readers do not see those.
    pub(super) fn has_read_foreign(&self) -> bool {
        matches!(self, Self::Json(form) | Self::Protobuf(form) if form.normalizer.has_read_foreign.load(Relaxed))
    }

    /// Adds such fields of a stored value to the one that replaces it. It then has no seal, so that they stay hidden.
    pub(super) fn keeping_foreign(&self, new: &Bytes, old: &[u8]) -> Bytes {
        match self {
            Self::Json(form) | Self::Protobuf(form)
                if self.has_read_foreign()
                    && let Ok(old) = compressed::unpack(old)
                    && let Some(whole) = form.normalizer.with_foreign(new, &old) =>
            {
                self.encode(&whole)
            }
            _ => new.clone(),
        }
    }

    /// Encodes an unstored object for a response, keeping the version it came with.
    pub fn encode_unstored(&self, object: &Value) -> Bytes {
        let head = self.head_of(object);
        encode_after(self.sent_head(head).unwrap_or(head), object, true)
    }

    /// Encodes a custom resource as it is, and seals it if readers would leave it so. One that was converted from another
    /// version has that version's defaults rather than its own, and gets the schema's at read time. Returns the bytes
    /// and the object that readers see.
    pub fn encode_bare(&self, object: Value) -> Result<(Bytes, Value), DecodeError> {
        let mut read = object.clone();
        if let Self::Custom(form) = self {
            form.bring_up_to_date(&mut read)?;
        }
        if read == object {
            let (json, metadata_end) = json_after(self.head_of(&object), &object, false);
            // The seal must not be what makes an object too large.
            if let Self::Custom(Custom { layout, seal: Some(seal), .. }) = self
                && json.len() + seal::LEN <= MAX_VALUE
            {
                return Ok((layout.sealed(seal, json, &object, metadata_end), object));
            }
            return Ok((json.into(), object));
        }
        // The other order of its first members tells earlier releases to parse it.
        let mut bare = object;
        bare.remove_at(&["metadata", "resourceVersion"]);
        Ok((json::encode(&bare).into(), read))
    }

    /// Returns whether two stored values hold the same object in the same version, before any defaults and regardless
    /// of encoding. If `stored` is protobuf, only what protobuf can hold is compared.
    pub fn same(&self, stored: &[u8], other: &[u8]) -> bool {
        // A Go server that does not compress rewrites such a value too, so that a migration leaves none behind.
        if compressed::is_compressed(stored) {
            return false;
        }
        let read = |bytes: &[u8]| {
            let mut object = match bytes.starts_with(protobuf::MAGIC) {
                true => protobuf::decode(bytes).ok()?,
                false => read_untyped(bytes).ok()?,
            };
            object.remove_at(&["metadata", "resourceVersion"]);
            Some(object)
        };
        let read_other = || match stored.starts_with(protobuf::MAGIC) {
            true => read(&protobuf::encode(&read(other)?).ok()?),
            false => read(other),
        };
        stored == other || read(stored).is_some_and(|stored| Some(stored) == read_other())
    }

    /// Splices the revision into bytes that this form has encoded.
    pub fn with_revision(&self, stored: &Bytes, revision: Revision) -> Result<Bytes, DecodeError> {
        let is_sealable = self.seal().is_some() && self.is_own(stored);
        Ok(if is_sealable { self.read_encoded(stored, revision) } else { self.read(stored, revision, &|| None) }?.bytes)
    }

    /// Reads what this form has encoded, whose seal needs no check.
    fn read_encoded(&self, stored: &[u8], revision: Revision) -> Result<Decoded, DecodeError> {
        self.read_own_json(stored, revision).map_or_else(|| self.read_form(stored.trim_ascii_end(), revision), Ok)
    }

    /// Reads any stored value. `previous` may return the served JSON of another state of the object.
    fn read(&self, stored: &[u8], revision: Revision, previous: Previous<'_>) -> Result<Decoded, DecodeError> {
        let verbatim = match self {
            _ if !self.is_own(stored) => None,
            _ if let Some(decoded) = self.read_own_json(stored, revision) => return Ok(decoded),
            Self::Untyped(..) => Some(stored),
            _ => self.seal().and_then(|seal| seal.open(stored)),
        };
        match verbatim {
            Some(json) => self.read_form(json, revision),
            None => {
                let object = self.rewrite(stored, previous)?;
                let (json, metadata_end) = json_after(self.head_of(&object), &object, false);
                match Summary::of_tree(&self.layout().fields, &object, metadata_end) {
                    Some(summary) => Ok(self.served(&json, summary, revision)),
                    None => self.read_form(&json, revision),
                }
            }
        }
    }

    /// Like [`StoredForm::read`], and notes what the cache's users must learn about the value.
    fn read_for_cache(
        &self,
        key: &str,
        stored: &[u8],
        revision: Revision,
        previous: Previous<'_>,
    ) -> Result<Decoded, DecodeError> {
        let (decoded, is_replaced) = text::noting_replacement(|| self.read(stored, revision, previous));
        if is_replaced {
            tracing::warn!(key, "stored object has text that is not valid UTF-8, serving it with U+FFFD");
        }
        if let (Self::Custom(form), Ok(decoded)) = (self, &decoded) {
            form.note_read(&decoded.bytes);
        }
        decoded
    }

    /// Reads a value that this form has just sealed.
    fn read_own_json(&self, stored: &[u8], revision: Revision) -> Option<Decoded> {
        let Known::Summary(summary) = self.layout().own_writes.take(stored)? else { return None };
        Some(self.served(stored.trim_ascii_end(), summary, revision))
    }

    fn read_form(&self, stored: &[u8], revision: Revision) -> Result<Decoded, DecodeError> {
        Ok(self.served(stored, Summary::of_json(&self.layout().fields, stored)?, revision))
    }

    fn served(&self, stored: &[u8], summary: Summary, revision: Revision) -> Decoded {
        layout::served(stored, self.sent_head(stored).unwrap_or_default(), summary, revision)
    }

    /// Normalizes bytes from another writer (compression, protobuf, CBOR, a different member order or version, an embedded
    /// resourceVersion, other defaults).
    fn rewrite(&self, stored: &[u8], previous: Previous<'_>) -> Result<Value, DecodeError> {
        self.layout().check_decrypted(stored)?;
        let plain = compressed::unpack(stored).map_err(|error| DecodeError(error.to_string()))?;
        let stored: &[u8] = &plain;
        match self {
            Self::Json(form) | Self::Protobuf(form) => {
                form.note_unsealed();
                form.normalizer.read(stored, previous)
            }
            Self::Custom(form) => form.read(stored),
            Self::Untyped(_, normalizer) => normalizer.read(stored, previous),
        }
    }
}

impl Decode for StoredForm {
    fn decode(&self, key: &str, value: &Bytes, revision: Revision) -> Result<Decoded, DecodeError> {
        self.read_for_cache(key, value, revision, &|| None)
    }

    fn decode_event(
        &self,
        key: &str,
        value: &Bytes,
        revision: Revision,
        previous: Previous<'_>,
    ) -> Result<(Decoded, Option<Bytes>), DecodeError> {
        if let Self::Protobuf(form) = self
            && value.starts_with(protobuf::MAGIC)
            && let Some(Known::Json(json)) = form.layout.own_writes.take(value)
        {
            form.note_unsealed();
            let decoded = self.read_encoded(&json, revision)?;
            return Ok((decoded, protobuf::with_resource_version(value, revision).map(Bytes::from)));
        }
        Ok((self.read_for_cache(key, value, revision, previous)?, None))
    }

    fn may_compress(&self) -> bool {
        match self {
            Self::Json(BuiltIn { normalizer, .. })
            | Self::Protobuf(BuiltIn { normalizer, .. })
            | Self::Untyped(_, normalizer) => !normalizer.strategy.is_confidential(),
            Self::Custom(form) => !form.is_confidential,
        }
    }
}

/// Extracts the labels and these fields' values from an object's JSON, for selectors.
pub(super) fn selectable(fields: &[SelectableField], bytes: &[u8]) -> Result<(Labels, Fields), DecodeError> {
    Summary::of_json(fields, bytes).map(|summary| (summary.labels, summary.fields))
}
