//! Encodes objects for storage and converts stored bytes to response bytes.
//!
//! An object is stored as JSON that starts with its kind and apiVersion (so a list can send just the rest) and has no
//! resourceVersion. That is spliced in once, at the end of the metadata, when the revision is known. Custom resources
//! are stored the same way but sent with apiVersion first, as upstream does.
//!
//! A built-in object is [normalized](Normalizer) before it is stored, and [sealed](Seal). A custom resource is sealed if
//! it fits its schema, and the seal names that schema. Values without an intact seal are normalized, or pruned and
//! defaulted, on their way into the cache. So is protobuf, unless it is one of this server's [`OwnWrites`].

mod malformed;
mod normalize;
mod own_writes;
mod seal;
mod summary;

use std::{
    cell::Cell,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use apimachinery::{
    Str, Value,
    codec::{json, protobuf, text},
    meta::GroupVersion,
    schema,
    schema::LazySchema,
};
use bytes::{BufMut, Bytes, BytesMut};
use storage::{
    Revision,
    cache::{Decode, DecodeError, Decoded, Fields, Labels, Previous},
    encrypt,
    limits::MAX_VALUE,
};

pub(super) use self::seal::edition;
use self::{
    normalize::{Normalizer, read_untyped},
    own_writes::OwnWrites,
    seal::Seal,
    summary::{InFlight, Summary},
};
use crate::resource::{Resource, SelectableField};

/// The size in bytes above which a kind's compacted form is stored.
const LARGE: usize = 1 << 20;

/// The storage format of one resource.
pub struct StoredForm {
    /// The prefix of every object: `{"kind":"K","apiVersion":"V",`.
    head: Bytes,
    kind: Str,
    api_version: Str,
    fields: Vec<SelectableField>,
    normalizer: Normalizer,
    /// The seal of built-in objects.
    seal: Option<Seal>,
    /// Whether any value has been read that was not sealed.
    has_read_unsealed: AtomicBool,
    /// Whether the log says already that values are encrypted and the server has no keys.
    has_read_encrypted: AtomicBool,
    custom: Option<Custom>,
    in_flight: InFlight,
    /// Whether the store gets protobuf, which has no seal, so that every other reader normalizes it.
    pub(super) stores_protobuf: bool,
    pub(super) own_writes: OwnWrites,
}

/// The state needed to read stored custom resources.
struct Custom {
    versions: Vec<CustomVersion>,
    /// The seal of objects that fit the current schemas. Without one, every object is parsed.
    seal: Option<Seal>,
    /// Whether the schemas have changed any value that was read.
    has_altered: AtomicBool,
}

/// A version that custom resources may be stored in.
struct CustomVersion {
    head: Bytes,
    /// The prefix used in responses; the same length as `head`.
    sent: Bytes,
    api_version: Str,
    schema: LazySchema,
    /// Whether any object has been read in this version.
    is_read: AtomicBool,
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
            normalizer: Normalizer::new(row, api_version.clone(), versions),
            api_version,
            fields: row.selectable_fields.clone(),
            seal: row.built_in.then(|| Seal::of_built_in(row)),
            has_read_unsealed: AtomicBool::new(false),
            has_read_encrypted: AtomicBool::new(false),
            custom: None,
            in_flight: InFlight::default(),
            stores_protobuf: false,
            own_writes: OwnWrites::default(),
        }
    }

    /// Creates the form of custom resources, which each stay in whichever of `versions` they were stored in. Every object
    /// is pruned and defaulted on read. `_settled` has no effect: a revision does not tell an object's schema.
    pub(crate) fn custom(row: &Resource, versions: &[Resource], _settled: Revision) -> Self {
        Self::of_schemas(row, versions, None)
    }

    /// Like [`StoredForm::custom`], but objects written under the same text of `schemas` need not be parsed.
    pub(super) fn of_schemas(row: &Resource, versions: &[Resource], schemas: Option<&[u8]>) -> Self {
        let version = |row: &Resource| {
            let api_version = row.api_version();
            let (head, sent) = (head(&row.kind, &api_version), custom_head(&row.kind, &api_version));
            CustomVersion { head, sent, api_version, schema: row.schema.clone(), is_read: AtomicBool::new(false) }
        };
        let (versions, seal) = (versions.iter().map(version).collect(), schemas.map(Seal::of_schemas));
        let custom = Custom { versions, seal, has_altered: AtomicBool::new(false) };
        StoredForm { custom: Some(custom), seal: None, ..StoredForm::new(row, &[]) }
    }

    /// Returns the seal of the values that need no parsing.
    fn any_seal(&self) -> Option<&Seal> {
        self.custom.as_ref().map_or(&self.seal, |custom| &custom.seal).as_ref()
    }

    /// Returns whether any custom resource read so far was changed to fit its schema.
    pub(crate) fn has_altered(&self) -> bool {
        self.custom.as_ref().is_some_and(|custom| custom.has_altered.load(Relaxed))
    }

    /// Returns whether these are custom resources, and none has been read in another version.
    pub(super) fn has_read_only(&self, api_version: &str) -> bool {
        let is_other = |version: &CustomVersion| version.api_version != api_version && version.is_read.load(Relaxed);
        self.custom.as_ref().is_some_and(|custom| !custom.versions.iter().any(is_other))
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
    pub(crate) fn head(&self) -> &Bytes {
        &self.head
    }

    /// Encodes an object for the store.
    pub fn encode(&self, object: &Value) -> Bytes {
        encode_after(self.head_of(object), object, false)
    }

    /// Turns an object into what readers would see, and encodes it so that they need not parse it. A form without a seal
    /// only encodes it.
    pub fn encode_normalized(&self, object: &mut Value) -> Bytes {
        if self.custom.as_ref().is_some_and(|custom| custom.seal.is_some())
            && let Ok((stored, read)) = self.encode_bare(object.clone())
        {
            *object = read;
            return stored;
        }
        let Some(seal) = &self.seal else { return self.encode(object) };
        self.normalizer.default(object);
        let (json, metadata_end) = json_after(&self.head, object, false);
        if json.len() > LARGE
            && let Some(mut compacted) = self.normalizer.strategy.compacted(object)
        {
            compacted.remove_at(&["metadata", "resourceVersion"]);
            return json::encode(&compacted).into();
        }
        // This server must not serve anything else than those readers do.
        if self.stores_protobuf && !self.normalizer.leaves_unchanged(object) {
            return json.into();
        }
        self.sealed(seal, json, object, metadata_end)
    }

    fn sealed(&self, seal: &Seal, mut json: Vec<u8>, object: &Value, metadata_end: usize) -> Bytes {
        seal.append(&mut json);
        self.in_flight.put(json, Summary::of_tree(&self.fields, object, metadata_end))
    }

    /// Returns whether these are bytes of [`StoredForm::encode_normalized`] that readers need not parse.
    pub(super) fn is_sealed(&self, json: &[u8]) -> bool {
        self.seal.as_ref().is_some_and(|seal| seal.open(json).is_some())
    }

    /// Decodes served bytes for a write that changes a part of them. A built-in object is parsed only as far as it is
    /// read.
    pub(super) fn decode_lazily(&self, served: &[u8]) -> Result<Value, json::JsonError> {
        match self.normalizer.built_in_type() {
            _ if schema::raw::is_in(&self.api_version, &self.kind) => schema::raw::decode(served),
            Some(schema) if self.seal.is_some() => schema::decode_stored(schema, served),
            _ => json::decode(served),
        }
    }

    /// Returns whether bytes that this form has encoded would be served as `served`, given the same revision.
    pub(super) fn is_served_as(&self, stored: &[u8], served: &[u8], revision: Revision) -> bool {
        let sent_head = self.sent_head(stored).map_or(&[][..], |head| head);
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
        self.seal.is_some() && !self.has_read_unsealed.load(Relaxed)
    }

    /// Returns whether any object read so far had fields that only another release knows. Readers do not see those.
    pub(super) fn has_read_foreign(&self) -> bool {
        self.normalizer.has_read_foreign.load(Relaxed)
    }

    /// Adds such fields of a stored value to the one that replaces it. It then has no seal, so that they stay hidden.
    pub(super) fn keeping_foreign(&self, new: &Bytes, old: &[u8]) -> Bytes {
        let whole = self.has_read_foreign().then(|| self.normalizer.with_foreign(new, old)).flatten();
        whole.map_or_else(|| new.clone(), |whole| self.encode(&whole))
    }

    /// Encodes an unstored object for a response, keeping the version it came with.
    pub(crate) fn encode_unstored(&self, object: &Value) -> Bytes {
        let head = self.head_of(object);
        encode_after(self.sent_head(head).unwrap_or(head), object, true)
    }

    /// Encodes a custom resource as it is, and seals it if readers would leave it so. One that was converted from another
    /// version has that version's defaults rather than its own, and gets the schema's at read time. Returns the bytes
    /// and the object that readers see.
    pub(crate) fn encode_bare(&self, object: Value) -> Result<(Bytes, Value), DecodeError> {
        let mut read = object.clone();
        if let Some(custom) = &self.custom {
            custom.bring_up_to_date(&mut read)?;
        }
        if read == object {
            let (json, metadata_end) = json_after(self.head_of(&object), &object, false);
            let seal = self.custom.as_ref().and_then(|custom| custom.seal.as_ref());
            // The seal must not be what makes an object too large.
            if let Some(seal) = seal.filter(|_| json.len() + seal::LEN <= MAX_VALUE) {
                return Ok((self.sealed(seal, json, &object, metadata_end), object));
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
    pub(crate) fn same(&self, stored: &[u8], other: &[u8]) -> bool {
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
    pub(crate) fn with_revision(&self, stored: &Bytes, revision: Revision) -> Result<Bytes, DecodeError> {
        Ok(match self.any_seal().is_some() && self.is_own(stored) {
            true if let Some(decoded) = self.read_in_flight(stored, revision) => decoded.bytes,
            true => self.read_form(stored.trim_ascii_end(), revision)?.bytes,
            false => self.read(stored, revision, &|| None)?.bytes,
        })
    }

    /// Reads any stored value. `previous` may return the served JSON of another state of the object.
    fn read(&self, stored: &[u8], revision: Revision, previous: Previous<'_>) -> Result<Decoded, DecodeError> {
        if let Some(decoded) = self.read_in_flight(stored, revision) {
            return Ok(decoded);
        }
        let verbatim = match self.any_seal() {
            _ if !self.is_own(stored) => None,
            Some(seal) => seal.open(stored),
            None => self.custom.is_none().then_some(stored),
        };
        match verbatim {
            Some(json) => self.read_form(json, revision),
            None => {
                let object = self.rewrite(stored, previous)?;
                let (json, metadata_end) = json_after(self.head_of(&object), &object, false);
                match Summary::of_tree(&self.fields, &object, metadata_end) {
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
        if let (Some(custom), Ok(decoded)) = (&self.custom, &decoded)
            && let Some(version) = custom.versions.iter().find(|version| decoded.bytes.starts_with(&version.sent))
        {
            version.is_read.store(true, Relaxed);
        }
        decoded
    }

    /// Reads a value that this form has just sealed.
    fn read_in_flight(&self, stored: &[u8], revision: Revision) -> Option<Decoded> {
        self.in_flight.take(stored).map(|summary| self.served(stored.trim_ascii_end(), summary, revision))
    }

    fn read_form(&self, stored: &[u8], revision: Revision) -> Result<Decoded, DecodeError> {
        Ok(self.served(stored, Summary::of_json(&self.fields, stored)?, revision))
    }

    fn served(&self, stored: &[u8], summary: Summary, revision: Revision) -> Decoded {
        let Summary { metadata_end: end, labels, fields } = summary;
        let empty = stored[..end].trim_ascii_end().ends_with(b"{");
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
        Decoded { bytes: bytes.freeze(), version_at, labels, fields }
    }

    /// Normalizes bytes from another writer (protobuf, CBOR, a different member order or version, an embedded
    /// resourceVersion, other defaults).
    fn rewrite(&self, stored: &[u8], previous: Previous<'_>) -> Result<Value, DecodeError> {
        if let Some(why) = encrypt::broken(stored) {
            return Err(DecodeError(why.to_owned()));
        }
        if let Some(why) = encrypt::unconfigured(stored) {
            if !self.has_read_encrypted.swap(true, Relaxed) {
                tracing::error!(kind = %self.kind, error = %why, "cannot decrypt stored objects");
            }
            return Err(DecodeError(why));
        }
        let Some(custom) = &self.custom else {
            self.has_read_unsealed.store(true, Relaxed);
            return self.normalizer.read(stored, previous);
        };
        let written = read_untyped(stored)?;
        let mut object = written.clone();
        let api_version = &custom.bring_up_to_date(&mut object)?.api_version;
        if object != written {
            custom.has_altered.store(true, Relaxed);
        }
        let kind = object.str_at(&["kind"]).unwrap_or("");
        if kind != self.kind {
            let found = format!("{api_version} {kind}");
            return Err(DecodeError(format!("found {found:?}, expected {} {}", self.api_version, self.kind)));
        }
        Ok(object)
    }
}

impl Custom {
    /// Prunes and defaults an object written under an older schema of its version, and returns the version. Wrongly
    /// typed members of metadata are dropped.
    fn bring_up_to_date(&self, object: &mut Value) -> Result<&CustomVersion, DecodeError> {
        let found = object.str_at(&["apiVersion"]).unwrap_or("");
        let version = self.versions.iter().find(|version| version.api_version == found);
        let version = version
            .ok_or_else(|| DecodeError(format!("request to convert CR from an invalid group/version: {found}")))?;
        if schema::read_custom(&version.schema, object).is_err() {
            malformed::drop_malformed(&version.schema, object);
            if schema::read_custom(&version.schema, object).is_err() {
                schema::prune(&version.schema, object);
            }
        }
        if object.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or(0) == 0 {
            object.set(&["metadata", "generation"], 1);
        }
        Ok(version)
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
        if value.starts_with(protobuf::MAGIC)
            && let Some(json) = self.own_writes.take(value)
        {
            // What the store holds is not what readers see.
            self.has_read_unsealed.store(true, Relaxed);
            let decoded = self.read(&json, revision, previous)?;
            return Ok((decoded, protobuf::with_resource_version(value, revision).map(Bytes::from)));
        }
        Ok((self.read_for_cache(key, value, revision, previous)?, None))
    }

    fn may_compress(&self) -> bool {
        !self.normalizer.strategy.is_confidential()
    }
}

/// Encodes an object without kind and apiVersion, after a prefix that holds them.
pub(super) fn encode_after(head: &[u8], object: &Value, with_revision: bool) -> Bytes {
    json_after(head, object, with_revision).0.into()
}

/// Returns the JSON with room for a seal and no more, because the store keeps the buffer. Also returns the offset of
/// the metadata's last byte.
fn json_after(head: &[u8], object: &Value, with_revision: bool) -> (Vec<u8>, usize) {
    /// The capacity in bytes of each thread's buffer. Copying from it is much cheaper than measuring or growing.
    const KEPT: usize = 128 << 10;
    thread_local! {
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    let mut buffer = BUFFER.take();
    buffer.reserve_exact(KEPT);
    let metadata_end = write_after(&mut buffer, head, object, with_revision);
    if buffer.capacity() > KEPT {
        buffer.reserve_exact(seal::LEN);
        buffer.shrink_to(buffer.len() + seal::LEN);
        return (buffer, metadata_end);
    }
    let mut json = Vec::with_capacity(buffer.len() + seal::LEN);
    json.append(&mut buffer);
    BUFFER.set(buffer);
    (json, metadata_end)
}

fn write_after(out: &mut Vec<u8>, head: &[u8], object: &Value, with_revision: bool) -> usize {
    let mut metadata_end = 0;
    out.extend_from_slice(head);
    let members = object.as_object().into_iter().flatten();
    for (key, value) in members.filter(|(k, _)| k != "kind" && k != "apiVersion") {
        json::write_string(out, key);
        out.push(b':');
        match value {
            Value::Object(metadata)
                if !with_revision && key == "metadata" && metadata.contains_key("resourceVersion") =>
            {
                let mut metadata = metadata.clone();
                metadata.remove("resourceVersion");
                json::encode_into(out, &Value::Object(metadata));
            }
            value => json::encode_into(out, value),
        }
        if key == "metadata" {
            metadata_end = out.len() - 1;
        }
        out.push(b',');
    }
    out.pop(); // the trailing comma after a member or the head
    out.push(b'}');
    metadata_end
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
    Summary::of_json(fields, bytes).map(|summary| (summary.labels, summary.fields))
}
