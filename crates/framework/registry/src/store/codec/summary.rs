//! What the cache needs to know of a stored object. The encoder hands it over, so that the JSON is not scanned again.

use std::borrow::Cow;

use apimachinery::{
    Str, Value,
    codec::{json, scan},
};
use storage::cache::{DecodeError, Fields, Labels};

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
