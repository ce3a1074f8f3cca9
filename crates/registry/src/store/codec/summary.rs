//! What the cache needs to know of a stored object. The encoder hands it over, so that the JSON is not scanned again.

use std::{
    borrow::Cow,
    collections::HashMap,
    sync::{Arc, Weak},
};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
};
use bytes::Bytes;
use parking_lot::Mutex;
use storage::cache::{DecodeError, Fields, Labels};

use super::seal;
use crate::resource::SelectableField;

/// An object's values for selectors, and the place for its resourceVersion.
pub(super) struct Summary {
    /// The offset of the metadata's closing brace.
    pub(super) metadata_end: usize,
    pub(super) labels: Labels,
    pub(super) fields: Fields,
}

impl Summary {
    pub(super) fn of_json(fields: &[SelectableField], bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut paths: Vec<&[Str]> = Vec::with_capacity(fields.iter().map(|field| field.paths.len()).sum());
        paths.extend(fields.iter().flat_map(|field| &field.paths).map(Vec::as_slice));
        let (metadata, found) =
            scan::metadata_and_fields(bytes, &paths).ok_or_else(|| DecodeError("no metadata".into()))?;
        let mut found = found.into_iter();
        let fields = fields
            .iter()
            .map(|field| select(field, found.by_ref().take(field.paths.len()).flatten().map(text_of_json)));
        Ok(Summary {
            metadata_end: metadata.range.end - 1,
            labels: metadata.labels.iter().map(|(k, v)| (k, v)).collect(),
            fields: fields.collect(),
        })
    }

    /// Returns what [`Summary::of_json`] finds in an object's JSON, or `None` if that fails.
    pub(super) fn of_tree(fields: &[SelectableField], object: &Value, metadata_end: usize) -> Option<Self> {
        let labels = object.get("metadata")?.as_object()?.get("labels").and_then(Value::as_object);
        let labels = labels.map_or(&[][..], |labels| labels.iter().as_slice());
        let at = |path: &Vec<Str>| path.first().and(path.iter().try_fold(object, |value, name| value.get(name)));
        labels.iter().all(|(_, value)| value.as_str().is_some()).then(|| Summary {
            metadata_end,
            labels: labels.iter().map(|(key, value)| (key, value.as_str().unwrap_or_default())).collect(),
            fields: fields.iter().map(|field| select(field, field.paths.iter().filter_map(at).map(text_of))).collect(),
        })
    }
}

/// Returns the first non-empty value among a selectable field's paths.
fn select<'a>(field: &'a SelectableField, values: impl Iterator<Item = Cow<'a, str>>) -> Cow<'a, str> {
    // Consume all of this field's values, since the next field's may follow them.
    values.filter(|text| !text.is_empty()).reduce(|first, _| first).unwrap_or(Cow::Borrowed(&field.default))
}

fn text_of(value: &Value) -> Cow<'_, str> {
    match value {
        Value::String(text) => Cow::Borrowed(text),
        Value::Null => Cow::default(),
        other => json::encode_text(other).into(),
    }
}

fn text_of_json(raw: &[u8]) -> Cow<'_, str> {
    scan::text(raw, &[]).unwrap_or_else(|| match json::decode(raw) {
        Ok(Value::String(text)) => text.to_string().into(),
        Ok(Value::Null) | Err(_) => Cow::default(),
        Ok(_) => String::from_utf8_lossy(raw),
    })
}

/// The summaries of sealed values on their way through the store, by checksum. Each lives only as long as its value, and
/// one that is displaced merely costs a scan.
#[derive(Default)]
pub(super) struct InFlight(Mutex<HashMap<u32, Weak<Summarized>>>);

struct Summarized {
    sealed: Vec<u8>,
    summary: Mutex<Option<Summary>>,
}

struct Owner(Arc<Summarized>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0.sealed
    }
}

impl InFlight {
    /// Returns the bytes for the store, and keeps their summary.
    pub(super) fn put(&self, sealed: Vec<u8>, summary: Option<Summary>) -> Bytes {
        let value = Arc::new(Summarized { sealed, summary: Mutex::new(summary) });
        let checksum = checksum(&value.sealed);
        let mut values = self.0.lock();
        if values.len() == values.capacity() {
            // Those of failed writes were never taken.
            values.retain(|_, value| value.strong_count() > 0);
        }
        values.insert(checksum, Arc::downgrade(&value));
        Bytes::from_owner(Owner(value))
    }

    /// Takes the summary of exactly these bytes.
    pub(super) fn take(&self, stored: &[u8]) -> Option<Summary> {
        let checksum = checksum(stored);
        let value = self.0.lock().remove(&checksum)?.upgrade()?;
        value.summary.lock().take_if(|_| value.sealed == stored)
    }
}

/// Returns the checksum in a value's seal.
fn checksum(sealed: &[u8]) -> u32 {
    sealed.iter().rev().take(seal::LEN).fold(0, |sum, byte| sum << 1 | u32::from(*byte == b'\t'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_is_only_for_its_own_bytes_and_goes_with_them() {
        let (in_flight, json) = (InFlight::default(), br#"{"metadata":{"name":"a"}}"#);
        let put = || in_flight.put(json.to_vec(), Summary::of_json(&[], json).ok());
        let _stored = put();
        assert!(in_flight.take(br#"{"metadata":{"name":"b"}}"#).is_none());
        let _stored = put();
        assert_eq!(in_flight.take(json).map(|summary| summary.metadata_end), Some(json.len() - 2));
        drop(put());
        assert!(in_flight.take(json).is_none());
    }

    #[test]
    fn table_holds_all_writes_in_flight_and_no_failed_ones() {
        let in_flight = InFlight::default();
        let put = |number: usize| {
            let mut json = format!(r#"{{"metadata":{{"name":"{number}"}}}}"#).into_bytes();
            let summary = Summary::of_json(&[], &json).ok();
            seal::Seal::new(&[]).append(&mut json);
            in_flight.put(json, summary)
        };
        (0..1000).map(put).for_each(drop);
        assert!(in_flight.0.lock().len() < 10);
        let stored: Vec<Bytes> = (0..1000).map(put).collect();
        assert!(stored.iter().all(|value| in_flight.take(value).is_some()));
    }
}
