//! Protobuf for cached objects: one encoding for a write's response and its watch events, one that compressed objects
//! keep for lists, and remembered lengths, since a list starts with its total length.

use std::sync::Arc;

use apimachinery::{
    codec::{Media, protobuf, scan},
    meta::status::Status,
};
use bytes::Bytes;
use registry::Lister;
use storage::cache::{FormId, Object};

use super::View;
use crate::negotiate::Form;

/// The object note that holds the size of its protobuf message.
const NOTE_WHOLE: usize = 0;
/// The object note that holds the size of its metadata's protobuf message.
const NOTE_METADATA: usize = 1;

impl View {
    /// Like [`View::encode_one`] for a cached object, whose JSON in the requested version is `json`.
    pub(in crate::handlers) fn encode_cached(
        &self,
        object: &Object,
        json: &Bytes,
        columns: bool,
    ) -> Result<Bytes, Status> {
        let encoded = self.encode_one(json, columns)?;
        self.note_len_of(object, &encoded);
        if let Some(form) = self.bulk_form() {
            object.offer_form(form, &encoded);
        }
        Ok(encoded)
    }

    /// Like [`View::encode_cached`] for an object that was just written. The writer and the watchers share the result.
    pub(in crate::handlers) fn encode_changed(
        &self,
        lister: &Lister,
        object: &Arc<Object>,
        json: &Bytes,
        columns: bool,
    ) -> Result<Bytes, Status> {
        let encode = |object: &Object| self.encode_cached(object, json, columns);
        let Some(form) = self.shared_form() else { return encode(object) };
        let encoded = lister.cache().recent_form(object, form, encode)?;
        // The cache may have had it from the store.
        if self.noted_len(object).is_none() {
            self.note_len_of(object, &encoded);
        }
        Ok(encoded)
    }

    /// Returns the cached object that has these very bytes, if its encoding in this view is shared.
    pub(super) fn shared_object(&self, lister: &Lister, json: &Bytes) -> Option<Arc<Object>> {
        self.shared_form()?;
        let key = match &self.named {
            (namespace, name) if !name.is_empty() => {
                lister.key(if lister.row.namespaced { namespace.as_str() } else { "" }, name)
            }
            _ => {
                let metadata = scan::metadata(json)?;
                lister.key(metadata.namespace.as_deref().unwrap_or_default(), metadata.name.as_deref()?)
            }
        };
        let snapshot = lister.cache().synced().ok()?;
        snapshot.get(&key)?.object().filter(|object| object.json() == json).cloned()
    }

    /// Returns the form's cache ID if it is the one that kubelets and controllers both write and watch in.
    fn shared_form(&self) -> Option<FormId> {
        self.form_id().filter(|_| self.media() == Media::Protobuf && self.accepted.form == Form::Whole)
    }

    /// Returns the form's cache ID if it is the one that compressed objects keep.
    pub(super) fn bulk_form(&self) -> Option<FormId> {
        self.shared_form().filter(|_| self.is_stored())
    }

    /// Notes that very many objects are read in this view, so that the next such read finds their encodings kept.
    pub(in crate::handlers) fn expect_bulk(&self, lister: &Lister) {
        if self.bulk_form().is_some() {
            lister.cache().compress_soon();
        }
    }

    /// Returns the length of an object's message in this view, if it has been encoded before.
    pub(super) fn noted_len(&self, object: &Object) -> Option<usize> {
        let len = object.note(self.note()?);
        (len > 0).then_some(len as usize)
    }

    /// Remembers the length of an object's message in this view.
    pub(super) fn note_len(&self, object: &Object, len: usize) {
        if let (Some(note), Ok(len)) = (self.note(), u32::try_from(len)) {
            object.set_note(note, len);
        }
    }

    fn note_len_of(&self, object: &Object, encoded: &[u8]) {
        if self.media() == Media::Protobuf
            && let Ok(envelope) = protobuf::envelope(encoded)
        {
            self.note_len(object, envelope.raw.len());
        }
    }

    fn note(&self) -> Option<usize> {
        match self.accepted.form {
            _ if !self.is_stored() => None,
            Form::Whole | Form::Aggregated { .. } => Some(NOTE_WHOLE),
            Form::Metadata { .. } | Form::MetadataList { .. } => Some(NOTE_METADATA),
            Form::Table { .. } => None,
        }
    }
}
