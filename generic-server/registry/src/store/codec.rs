//! Encodes objects for storage and converts stored bytes to response bytes.
//!
//! An object is stored as JSON that starts with its kind and apiVersion (so a list can send just the rest) and has no
//! resourceVersion. That is spliced in once, at the end of the metadata, when the revision is known. Custom resources
//! are stored the same way but sent with apiVersion first, as upstream does.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::{cbor, json, protobuf, scan},
    meta::GroupVersion,
    schema,
    schema::{LazySchema, Shape},
};
use bytes::{BufMut, Bytes, BytesMut};
use storage::{
    Revision,
    cache::{Decode, DecodeError, Decoded, Fields, Labels},
    encrypt,
};

use crate::resource::{Conversion, Converter, Resource, SelectableField, Strategy};

/// The magic prefix of upstream's protobuf.
const PROTOBUF: &[u8] = b"k8s\0";

/// The storage format of one resource.
pub struct StoredForm {
    /// The prefix of every object: `{"kind":"K","apiVersion":"V",`.
    head: Bytes,
    kind: Str,
    api_version: Str,
    fields: Vec<SelectableField>,
    /// Conversions from other versions, by apiVersion.
    conversions: Vec<(Str, Arc<dyn Conversion>)>,
    strategy: Arc<dyn Strategy>,
    schema: LazySchema,
    custom: Option<Custom>,
}

/// The state needed to read stored custom resources.
struct Custom {
    versions: Vec<CustomVersion>,
    /// The revision after which objects were written with the current schemas.
    settled: Revision,
}

/// A version that custom resources may be stored in.
struct CustomVersion {
    head: Bytes,
    /// The prefix used in responses; the same length as `head`.
    sent: Bytes,
    api_version: Str,
    schema: LazySchema,
}

/// Returns the conversion from a row's version.
fn rule_of(row: &Resource) -> Option<(Str, Arc<dyn Conversion>)> {
    match &row.conversion {
        Some(Converter::Rule(rule)) => Some((row.api_version(), rule.clone())),
        _ => None,
    }
}

impl StoredForm {
    /// Creates the form of a row's objects in its storage version. `versions` holds the rows of all versions, for
    /// reading objects stored in another one.
    pub fn new(row: &Resource, versions: &[Resource]) -> Self {
        let GroupVersion { group, version } = &row.storage_version;
        let api_version = if group.is_empty() { version.clone() } else { Str::from(format!("{group}/{version}")) };
        StoredForm {
            head: head(&row.kind, &api_version),
            kind: row.kind.clone(),
            api_version,
            fields: row.selectable_fields.clone(),
            conversions: versions.iter().filter_map(rule_of).collect(),
            strategy: row.strategy.clone(),
            schema: row.schema.clone(),
            custom: None,
        }
    }

    /// Creates the form of custom resources, which each stay in whichever of `versions` they were stored in. Those
    /// written up to `settled` may have a different schema.
    pub fn custom(row: &Resource, versions: &[Resource], settled: Revision) -> Self {
        let version = |row: &Resource| {
            let api_version = row.api_version();
            let (head, sent) = (head(&row.kind, &api_version), custom_head(&row.kind, &api_version));
            CustomVersion { head, sent, api_version, schema: row.schema.clone() }
        };
        let custom = Custom { versions: versions.iter().map(version).collect(), settled };
        StoredForm { custom: Some(custom), ..StoredForm::new(row, &[]) }
    }

    /// Returns a custom resource's prefix in responses, if it differs from the stored one.
    fn sent_head(&self, stored: &[u8]) -> Option<&Bytes> {
        let mut versions = self.custom.iter().flat_map(|custom| &custom.versions);
        versions.find(|version| stored.starts_with(&version.head)).map(|version| &version.sent)
    }

    /// Returns whether the bytes have a prefix that this server writes.
    fn is_own(&self, stored: &[u8]) -> bool {
        let other = |custom: &Custom| custom.versions.iter().any(|version| stored.starts_with(&version.head));
        stored.starts_with(&self.head) || self.custom.as_ref().is_some_and(other)
    }

    /// Returns an object's prefix.
    fn head_of(&self, object: &Value) -> &Bytes {
        let other = || {
            let found = object.str_at(&["apiVersion"])?;
            self.custom.as_ref()?.versions.iter().find(|version| version.api_version == found)
        };
        other().map_or(&self.head, |version| &version.head)
    }

    /// Returns the prefix of every object. A list of built-in objects sends the rest after a `{`.
    pub fn head(&self) -> &Bytes {
        &self.head
    }

    /// Encodes an object for the store.
    pub fn encode(&self, object: &Value) -> Bytes {
        encode_after(self.head_of(object), object, false)
    }

    /// Encodes an unstored object for a response, keeping the version it came with.
    pub fn encode_unstored(&self, object: &Value) -> Bytes {
        let head = self.head_of(object);
        encode_after(self.sent_head(head).unwrap_or(head), object, true)
    }

    /// Encodes a custom resource converted from another version. It is stored with that version's defaults rather than
    /// its own; readers detect this from the order of its first members and apply the schema's defaults at read time.
    /// Returns the bytes and the object that readers see.
    pub fn encode_bare(&self, object: Value) -> Result<(Bytes, Value), DecodeError> {
        let mut read = object.clone();
        if let Some(custom) = &self.custom {
            custom.bring_up_to_date(&mut read)?;
        }
        if read == object {
            return Ok((self.encode(&object), object));
        }
        let mut bare = object;
        bare.remove_at(&["metadata", "resourceVersion"]);
        Ok((json::encode(&bare).into(), read))
    }

    /// Returns whether two stored values hold the same object, regardless of encoding.
    pub fn same(&self, stored: &[u8], other: &[u8]) -> bool {
        let read = |bytes: &[u8]| {
            let mut object = match bytes.starts_with(cbor::SELF_DESCRIBED) {
                true => cbor::decode(bytes).ok()?,
                false => json::decode(bytes).ok()?,
            };
            object.remove_at(&["metadata", "resourceVersion"]);
            Some(object)
        };
        stored == other || read(stored).is_some_and(|stored| Some(stored) == read(other))
    }

    /// Splices the revision into stored bytes.
    pub fn with_revision(&self, stored: &Bytes, revision: Revision) -> Result<Bytes, DecodeError> {
        Ok(self.read(stored, revision)?.bytes)
    }

    fn read(&self, stored: &Bytes, revision: Revision) -> Result<Decoded, DecodeError> {
        let unsettled = self.custom.as_ref().is_some_and(|custom| revision <= custom.settled);
        if unsettled || !self.is_own(stored) {
            return self.read_form(&self.rewrite(stored)?, revision);
        }
        self.read_form(stored, revision)
    }

    fn read_form(&self, stored: &Bytes, revision: Revision) -> Result<Decoded, DecodeError> {
        let (metadata, fields) = metadata_and_fields(&self.fields, stored)?;
        let end = metadata.range.end - 1; // before the closing brace
        let empty = stored[metadata.range.start + 1..end].iter().all(u8::is_ascii_whitespace);
        let mut bytes = BytesMut::with_capacity(stored.len() + 42);
        let sent_head = self.sent_head(stored).map_or(&[][..], |head| head);
        bytes.put_slice(sent_head);
        bytes.put_slice(&stored[sent_head.len()..end]);
        if !empty {
            bytes.put_u8(b',');
        }
        bytes.put_slice(b"\"resourceVersion\":\"");
        let start = bytes.len();
        bytes.put_slice(revision.to_string().as_bytes());
        let version_at = start..bytes.len();
        bytes.put_u8(b'"');
        bytes.put_slice(&stored[end..]);
        Ok(Decoded { bytes: bytes.freeze(), version_at, labels: labels(&metadata), fields })
    }

    /// Normalizes bytes from another writer (protobuf, CBOR, a different member order or version, an embedded
    /// resourceVersion) to this form.
    fn rewrite(&self, stored: &[u8]) -> Result<Bytes, DecodeError> {
        if let Some(why) = encrypt::broken(stored) {
            return Err(DecodeError(why.to_owned()));
        }
        let mut object = if stored.starts_with(PROTOBUF) {
            self.read_protobuf(stored)?
        } else if stored.starts_with(cbor::SELF_DESCRIBED) {
            cbor::decode(stored).map_err(|e| DecodeError(e.to_string()))?
        } else {
            json::decode(stored).map_err(|e| DecodeError(e.to_string()))?
        };
        self.convert(&mut object);
        let api_version = match &self.custom {
            Some(custom) => &custom.bring_up_to_date(&mut object)?.api_version,
            None => &self.api_version,
        };
        let text = |key| object.get(key).and_then(Value::as_str).unwrap_or("");
        if text("kind") != self.kind || text("apiVersion") != api_version {
            let found = format!("{} {}", text("apiVersion"), text("kind"));
            return Err(DecodeError(format!("found {found:?}, expected {} {}", self.api_version, self.kind)));
        }
        Ok(self.encode(&object))
    }

    /// Decodes upstream's protobuf. An unserved version is decoded as the served one.
    fn read_protobuf(&self, stored: &[u8]) -> Result<Value, DecodeError> {
        let read = protobuf::decode(stored).or_else(|error| match self.schema.shape {
            Shape::Ref(id) => protobuf::decode_as(id, stored),
            _ => Err(error),
        });
        read.map_err(|error| DecodeError(error.to_string()))
    }

    /// Converts another version of the kind to the storage version.
    fn convert(&self, object: &mut Value) {
        let found = Str::from(object.str_at(&["apiVersion"]).unwrap_or(""));
        let group = |api_version: &str| api_version.rsplit_once('/').map_or("", |(group, _)| group).to_owned();
        if found == self.api_version || self.custom.is_some() || group(&found) != group(&self.api_version) {
            return;
        }
        match self.conversions.iter().find(|(version, _)| *version == found) {
            Some((_, conversion)) => *object = conversion.to_storage(std::mem::take(object)),
            None => (self.strategy.traits().upgrade)(object),
        }
        object.make_object().insert("apiVersion", &self.api_version);
    }
}

impl Custom {
    /// Prunes and defaults an object written under an older schema of its version, and returns the version. Undecodable
    /// metadata is left unchanged.
    fn bring_up_to_date(&self, object: &mut Value) -> Result<&CustomVersion, DecodeError> {
        let found = object.str_at(&["apiVersion"]).unwrap_or("");
        let version = self.versions.iter().find(|version| version.api_version == found);
        let version = version
            .ok_or_else(|| DecodeError(format!("request to convert CR from an invalid group/version: {found}")))?;
        if schema::read_custom(&version.schema, object).is_err() {
            schema::prune(&version.schema, object);
        }
        if object.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or(0) == 0 {
            object.set(&["metadata", "generation"], 1);
        }
        Ok(version)
    }
}

impl Decode for StoredForm {
    fn decode(&self, _key: &str, value: &Bytes, revision: Revision) -> Result<Decoded, DecodeError> {
        self.read(value, revision)
    }
}

/// Encodes an object without kind and apiVersion, after a prefix that holds them.
pub(super) fn encode_after(head: &[u8], object: &Value, with_revision: bool) -> Bytes {
    let mut out = Vec::with_capacity(1024);
    out.extend_from_slice(head);
    let members = object.as_object().into_iter().flatten();
    for (key, value) in members.filter(|(k, _)| k != "kind" && k != "apiVersion") {
        json::write_string(&mut out, key);
        out.push(b':');
        match value {
            Value::Object(metadata)
                if !with_revision && key == "metadata" && metadata.contains_key("resourceVersion") =>
            {
                let mut metadata = metadata.clone();
                metadata.remove("resourceVersion");
                json::encode_into(&mut out, &Value::Object(metadata));
            }
            value => json::encode_into(&mut out, value),
        }
        out.push(b',');
    }
    out.pop(); // the trailing comma after a member or the head
    out.push(b'}');
    out.into()
}

/// Builds the prefix `{"kind":"K","apiVersion":"V",`.
pub(super) fn head(kind: &str, api_version: &str) -> Bytes {
    let mut out = b"{\"kind\":".to_vec();
    json::write_string(&mut out, kind);
    out.extend_from_slice(b",\"apiVersion\":");
    json::write_string(&mut out, api_version);
    out.push(b',');
    out.into()
}

/// Builds `{"apiVersion":"V","kind":"K",`, the prefix of custom resources in responses.
pub(super) fn custom_head(kind: &str, api_version: &str) -> Bytes {
    let mut out = b"{\"apiVersion\":".to_vec();
    json::write_string(&mut out, api_version);
    out.extend_from_slice(b",\"kind\":");
    json::write_string(&mut out, kind);
    out.push(b',');
    out.into()
}

/// Extracts the labels and these fields' values from an object's JSON, for selectors.
pub(super) fn selectable(fields: &[SelectableField], bytes: &[u8]) -> Result<(Labels, Fields), DecodeError> {
    let (metadata, fields) = metadata_and_fields(fields, bytes)?;
    Ok((labels(&metadata), fields))
}

fn metadata_and_fields<'a>(
    fields: &[SelectableField],
    bytes: &'a [u8],
) -> Result<(scan::MetaRef<'a>, Fields), DecodeError> {
    let paths: Vec<&[Str]> = fields.iter().flat_map(|field| &field.paths).map(Vec::as_slice).collect();
    let (metadata, found) =
        scan::metadata_and_fields(bytes, &paths).ok_or_else(|| DecodeError("no metadata".into()))?;
    let mut found = found.into_iter();
    let fields = fields.iter().map(|field| select(field, found.by_ref().take(field.paths.len()))).collect();
    Ok((metadata, fields))
}

fn labels(metadata: &scan::MetaRef<'_>) -> Labels {
    metadata.labels.iter().map(|(k, v)| (Str::from(&**k), Str::from(&**v))).collect()
}

/// Returns the first non-empty value among a selectable field's paths.
fn select<'a>(field: &SelectableField, places: impl Iterator<Item = Option<&'a [u8]>>) -> Str {
    let text = |raw: &[u8]| match json::decode(raw) {
        Ok(Value::String(text)) => text,
        Ok(Value::Null) | Err(_) => Str::default(),
        Ok(_) => String::from_utf8_lossy(raw).into_owned().into(),
    };
    // Consume all of this field's values, since the next field's follow them.
    let found = places.map(|raw| raw.map(text)).collect::<Vec<_>>();
    found.into_iter().flatten().find(|text| !text.is_empty()).unwrap_or_else(|| field.default.clone())
}
