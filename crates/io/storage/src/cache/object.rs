//! Cache entries: the bytes served to readers, and the few parts of the object that selectors need.

use std::{
    fmt,
    ops::Range,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::{Bytes, BytesMut};
use memchr::memmem::Finder;

use super::{
    encodings::{FormId, Forms},
    packed_strings::{Fields, Labels},
    text::Text,
};
use crate::{
    Revision,
    compressed::{self, UnpackError},
};

/// A decoder from stored bytes to served bytes. Implemented by the server, which handles schemas and encryption.
///
/// Called on the store's write path, before acknowledgment, so it should be fast: scan rather than parse.
pub trait Decode: Send + Sync + 'static {
    /// Decodes the value of `key` as written at `revision`.
    fn decode(&self, key: &str, value: &Bytes, revision: Revision) -> Result<Decoded, DecodeError>;

    /// Like [`Decode::decode`], for a change that a watch has delivered. It may also return the object's
    /// [protobuf](FormId::PROTOBUF) at this revision, which the cache then keeps briefly for the change's watchers.
    fn decode_event(
        &self,
        key: &str,
        value: &Bytes,
        revision: Revision,
        _previous: Previous<'_>,
    ) -> Result<(Decoded, Option<Bytes>), DecodeError> {
        Ok((self.decode(key, value, revision)?, None))
    }

    /// Returns whether a large cache may hold objects as deltas from others in their namespace. The time to read an
    /// object then depends slightly on its neighbors, and a deleted object's JSON may stay in memory as their base.
    fn may_compress(&self) -> bool {
        false
    }
}

/// Returns the JSON that the cache holds for an earlier state of the same key, if any.
pub type Previous<'a> = &'a dyn Fn() -> Option<Bytes>;

/// A decoded value.
#[derive(Clone, Debug, Default)]
pub struct Decoded {
    /// The JSON to send, resourceVersion included.
    pub bytes: Bytes,
    /// The position of the metadata.resourceVersion digits in `bytes`, excluding the quotes.
    pub version_at: Range<usize>,
    /// metadata.labels.
    pub labels: Labels,
    /// The values of the resource's selectable fields, in table order.
    pub fields: Fields,
}

/// An error decoding a stored value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

/// One object at one revision. Immutable; shared by snapshots, events and watchers.
pub struct Object {
    serial: u64,
    key: Arc<str>,
    revision: Revision,
    create_revision: Revision,
    pub(super) text: Text,
    /// The length of the JSON.
    len: u32,
    labels: Labels,
    fields: Fields,
    /// Where the name starts in the key; the namespace is the segment before it.
    name_at: u32,
    namespace_at: Option<u32>,
    version_at: u32,
    version_len: u16,
    may_be_terminating: bool,
    /// Whether it has been replaced, and the window has dropped that change.
    is_outdated: AtomicBool,
    notes: [AtomicU32; NOTES],
    pub(super) forms: Forms,
}

/// The number of values that can be memoized per object.
const NOTES: usize = 2;
/// The approximate memory of an object beside its JSON, in bytes.
const OVERHEAD: usize = 512;

static OUTDATED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Returns the memory of the process's outdated objects, which only their readers keep alive.
pub(super) fn outdated_bytes() -> usize {
    OUTDATED_BYTES.load(Relaxed)
}

static DELETION_TIMESTAMP: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"deletionTimestamp\""));

/// Returns a serial number that no other object in the process has.
fn next_serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Relaxed)
}

impl Object {
    /// Builds an object. The key's last segment is the name, preceded by the namespace if `namespaced`.
    pub(super) fn new(key: Arc<str>, revision: Revision, create: Revision, namespaced: bool, decoded: Decoded) -> Self {
        let name_at = key.rfind('/').map_or(0, |i| i + 1);
        let namespace_at =
            (namespaced && name_at > 1).then(|| key[..name_at - 1].rfind('/').map_or(0, |i| i + 1) as u32);
        // An out-of-bounds range is a decoder bug. In that case the version is simply not replaced.
        let version = match decoded.bytes.get(decoded.version_at.clone()) {
            Some(_) => decoded.version_at,
            None => 0..0,
        };
        Object {
            serial: next_serial(),
            key,
            revision,
            create_revision: create,
            len: decoded.bytes.len() as u32,
            may_be_terminating: DELETION_TIMESTAMP.find(&decoded.bytes[..version.start]).is_some(),
            text: Text::new(decoded.bytes),
            labels: decoded.labels,
            fields: decoded.fields,
            name_at: name_at as u32,
            namespace_at,
            version_at: version.start as u32,
            version_len: version.len() as u16,
            is_outdated: AtomicBool::new(false),
            notes: Default::default(),
            forms: Forms::default(),
        }
    }

    /// Returns the storage key.
    pub fn key(&self) -> &Arc<str> {
        &self.key
    }

    /// Returns metadata.name.
    pub fn name(&self) -> &str {
        &self.key[self.name_at as usize..]
    }

    /// Returns metadata.namespace, or `None` for cluster-scoped resources.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace_at.map(|at| &self.key[at as usize..self.name_at as usize - 1])
    }

    /// Returns a number, never 0, that identifies this object within the process. It is the key for whatever is computed
    /// from the object and kept. The same write gets another number when it is read from the store again.
    pub fn serial(&self) -> u64 {
        self.serial
    }

    /// Returns the revision that wrote the object, which is its resourceVersion. It does not identify the object's
    /// content, because a restored etcd uses revisions again: see [`Object::serial`].
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the revision that created the key.
    pub fn create_revision(&self) -> Revision {
        self.create_revision
    }

    /// Returns the JSON to send. It is a new copy if the object is compressed.
    pub fn json(&self) -> Bytes {
        self.text.json()
    }

    /// Returns the length of the JSON.
    pub fn json_len(&self) -> usize {
        self.len as usize
    }

    /// Returns where the digits of metadata.resourceVersion end in the JSON, if the decoder has told.
    pub fn version_end(&self) -> Option<usize> {
        (self.version_len > 0).then(|| self.version_at as usize + usize::from(self.version_len))
    }

    /// Appends the JSON, without its first `skip` bytes.
    pub fn append_json(&self, skip: usize, out: &mut Vec<u8>) {
        self.text.append(skip, out);
    }

    /// Lends the JSON. The object is not compressed from then on, so prefer [`Object::json`] unless the bytes are kept.
    pub fn bytes(&self) -> &Bytes {
        self.forms.lent(|| self.text.expand())
    }

    /// Offers the one other form that is read in bulk. A compressed object keeps it as a delta if that is small, outside
    /// the budget for forms. [`Cache::kept_form`](super::Cache::kept_form) then returns it.
    pub fn offer_form(&self, id: FormId, form: &[u8]) {
        self.text.offer_form(id, form, self.json_len());
    }

    /// Returns whether [`Object::offer_form`] may keep a form.
    pub fn accepts_form(&self) -> bool {
        self.text.accepts_form()
    }

    /// Returns whether the JSON names a `deletionTimestamp` before its resourceVersion, which ends a stored object's
    /// metadata. If it does not, the object is not being deleted, and need not be read to find that out.
    pub fn may_be_terminating(&self) -> bool {
        self.may_be_terminating
    }

    /// Returns metadata.labels.
    pub fn labels(&self) -> &Labels {
        &self.labels
    }

    /// Returns the values of the resource's selectable fields, in table order.
    pub fn fields(&self) -> &Fields {
        &self.fields
    }

    /// Returns one selectable field, or an empty string if the index is out of range.
    pub fn field(&self, index: usize) -> &str {
        self.fields.get(index).unwrap_or_default()
    }

    /// Returns one of two memoized numbers, such as the size in another encoding, or 0 if unset. Objects are immutable,
    /// so it never goes stale.
    pub fn note(&self, which: usize) -> u32 {
        self.notes.get(which).map_or(0, |note| note.load(Relaxed))
    }

    /// Memoizes a number.
    pub fn set_note(&self, which: usize, number: u32) {
        if let Some(note) = self.notes.get(which) {
            note.store(number, Relaxed);
        }
    }

    /// Estimates the memory that the object takes without compression, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.json_len() + OVERHEAD
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Relaxed)
    }

    /// Counts the object in [`outdated_bytes`] until it is dropped.
    pub(super) fn set_outdated(&self) {
        if !self.is_outdated.swap(true, Relaxed) {
            OUTDATED_BYTES.fetch_add(self.memory(), Relaxed);
        }
    }

    /// Returns a copy with a different resourceVersion, for DELETED events.
    pub(super) fn at_revision(&self, revision: Revision) -> Object {
        let (start, end) = (self.version_at as usize, self.version_at as usize + usize::from(self.version_len));
        let json = self.json();
        let (bytes, version_len) = if start == end {
            (json, 0)
        } else {
            let digits = revision.to_string();
            let mut bytes = BytesMut::with_capacity(json.len() + digits.len() - (end - start));
            bytes.extend_from_slice(&json[..start]);
            bytes.extend_from_slice(digits.as_bytes());
            bytes.extend_from_slice(&json[end..]);
            (bytes.freeze(), digits.len() as u16)
        };
        Object {
            serial: next_serial(),
            key: self.key.clone(),
            revision,
            create_revision: self.create_revision,
            len: bytes.len() as u32,
            text: Text::new(bytes),
            labels: self.labels.clone(),
            fields: self.fields.clone(),
            name_at: self.name_at,
            namespace_at: self.namespace_at,
            version_at: self.version_at,
            version_len,
            may_be_terminating: self.may_be_terminating,
            is_outdated: AtomicBool::new(false),
            notes: Default::default(),
            forms: Forms::default(),
        }
    }
}

impl Drop for Object {
    fn drop(&mut self) {
        if self.is_outdated() {
            OUTDATED_BYTES.fetch_sub(self.memory(), Relaxed);
        }
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.key, self.revision)
    }
}

/// A stored value that could not be decoded. It stays visible so that gets and lists can report the error.
#[derive(Debug)]
pub struct Broken {
    /// The storage key.
    pub key: Arc<str>,
    /// The revision that wrote it.
    pub revision: Revision,
    /// The revision that created the key.
    pub create_revision: Revision,
    /// The decoding error.
    pub error: DecodeError,
    /// The step of reading that failed.
    pub failure: ReadFailure,
}

/// The step at which a stored value turned out to be unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// It cannot be decrypted, or it is compressed and damaged.
    Transformation,
    /// It is intact, but compressed in a way that this server cannot read. Another server may, so it is not corrupt.
    UnsupportedCompression,
    /// Its plain bytes are not an object of its resource.
    Decoding,
}

impl ReadFailure {
    /// Finds the step for a value that its decoder has refused.
    pub(super) fn of(value: &[u8]) -> Self {
        if value.starts_with(crate::encrypt::ENCRYPTED) {
            return ReadFailure::Transformation;
        }
        match compressed::unpack(value) {
            Ok(_) => ReadFailure::Decoding,
            Err(UnpackError::Checksum) => ReadFailure::Transformation,
            Err(UnpackError::Malformed | UnpackError::UnknownAlgorithm) => ReadFailure::UnsupportedCompression,
        }
    }
}

/// A snapshot's entry for a key.
#[derive(Clone, Debug)]
pub enum CacheEntry {
    /// An object.
    Object(Arc<Object>),
    /// A value that could not be decoded.
    Broken(Arc<Broken>),
}

/// Entries are equal if they come from the same write and were decoded with the same outcome. The revision alone does
/// not tell, since a restored store uses revisions again.
impl PartialEq for CacheEntry {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (CacheEntry::Object(own), CacheEntry::Object(other)) => {
                Arc::ptr_eq(own, other)
                    || (own.revision == other.revision && own.key == other.key && own.json() == other.json())
            }
            (CacheEntry::Broken(own), CacheEntry::Broken(other)) => {
                own.revision == other.revision && own.key == other.key
            }
            _ => false,
        }
    }
}

impl CacheEntry {
    /// Returns the storage key.
    pub fn key(&self) -> &Arc<str> {
        match self {
            CacheEntry::Object(o) => &o.key,
            CacheEntry::Broken(b) => &b.key,
        }
    }

    /// Returns the revision that wrote the entry.
    pub fn revision(&self) -> Revision {
        match self {
            CacheEntry::Object(o) => o.revision,
            CacheEntry::Broken(b) => b.revision,
        }
    }

    /// Returns the object if it could be decoded.
    pub fn object(&self) -> Option<&Arc<Object>> {
        match self {
            CacheEntry::Object(o) => Some(o),
            CacheEntry::Broken(_) => None,
        }
    }

    /// Returns the size of the JSON, in bytes.
    pub(super) fn size(&self) -> usize {
        self.object().map_or(0, |o| o.json_len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(key: &str, namespaced: bool, json: &'static str, version: &str) -> Object {
        let at = json.find(version).unwrap();
        let decoded = Decoded { bytes: Bytes::from(json), version_at: at..at + version.len(), ..Decoded::default() };
        Object::new(key.into(), 7, 3, namespaced, decoded)
    }

    #[test]
    fn name_and_namespace_are_the_last_segments_of_the_key() {
        let check = |key: &str, namespaced, name: &str, namespace: Option<&str>| {
            let o = object(key, namespaced, "7", "7");
            assert_eq!((o.name(), o.namespace()), (name, namespace), "{key}");
        };
        check("/registry/pods/default/web", true, "web", Some("default"));
        check("/registry/minions/node-1", false, "node-1", None);
        check("/registry/services/specs/kube-system/dns", true, "dns", Some("kube-system"));
        check("bare", true, "bare", None);
        check("", true, "", None);
        check("/", true, "", None);
    }

    #[test]
    fn another_revision_replaces_just_the_version() {
        let o = object("/r/a", false, r#"{"metadata":{"resourceVersion":"99"},"data":"99"}"#, "99");
        let later = o.at_revision(1234);
        assert_eq!(&later.bytes()[..], br#"{"metadata":{"resourceVersion":"1234"},"data":"99"}"#);
        assert_eq!(later.revision(), 1234);
        assert_eq!(&later.at_revision(5).bytes()[..], br#"{"metadata":{"resourceVersion":"5"},"data":"99"}"#);
    }

    #[test]
    fn object_fits_size_class() {
        // With its reference counts, it fills an allocation of 192 bytes.
        assert!(size_of::<Object>() <= 176, "{}", size_of::<Object>());
    }

    #[test]
    fn reused_revision_has_another_serial() {
        let (old, new) = (object("/r/a", false, "7", "7"), object("/r/a", false, "[7]", "7"));
        assert_eq!(old.revision(), new.revision());
        assert_ne!(old.serial(), new.serial());
        assert_ne!(old.serial(), old.at_revision(8).serial());
    }

    #[test]
    fn a_version_range_outside_the_bytes_is_ignored() {
        let decoded = Decoded { bytes: Bytes::from_static(b"{}"), version_at: 5..9, ..Decoded::default() };
        let o = Object::new("/r/a".into(), 7, 3, false, decoded);
        assert_eq!(&o.at_revision(8).bytes()[..], b"{}");
    }
}
