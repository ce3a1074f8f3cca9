//! What every stored form has: the prefix of its objects, and the way from their JSON to served bytes.

use std::{
    cell::Cell,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use apimachinery::{Str, Value, codec::json, meta::GroupVersion};
use bytes::{BufMut, Bytes, BytesMut};
use storage::{
    Revision,
    cache::{DecodeError, Decoded},
    encrypt,
};

use super::{
    own_writes::OwnWrites,
    seal::{self, Seal},
    summary::Summary,
};
use crate::resource::{Resource, SelectableField};

/// The part of a [`StoredForm`](super::StoredForm) that does not depend on its variant.
pub struct Layout {
    /// The prefix of every object: `{"kind":"K","apiVersion":"V",`.
    pub(super) head: Bytes,
    pub(super) kind: Str,
    pub(super) api_version: Str,
    pub(super) fields: Vec<SelectableField>,
    pub(super) own_writes: OwnWrites,
    /// Whether the log says already that values are encrypted and the server has no keys.
    has_read_encrypted: AtomicBool,
}

impl Layout {
    pub(super) fn new(row: &Resource) -> Self {
        let GroupVersion { group, version } = &row.storage_version;
        let api_version = if group.is_empty() { version.clone() } else { Str::from(format!("{group}/{version}")) };
        Layout {
            head: head(&row.kind, &api_version),
            kind: row.kind.clone(),
            api_version,
            fields: row.selectable_fields.clone(),
            own_writes: OwnWrites::default(),
            has_read_encrypted: AtomicBool::new(false),
        }
    }

    /// Seals an object's JSON, and keeps its summary for the reader.
    pub(super) fn sealed(&self, seal: &Seal, mut json: Vec<u8>, object: &Value, metadata_end: usize) -> Bytes {
        seal.append(&mut json);
        self.own_writes.add_json(json, Summary::of_tree(&self.fields, object, metadata_end))
    }

    /// Fails if a value could not be decrypted.
    pub(super) fn check_decrypted(&self, stored: &[u8]) -> Result<(), DecodeError> {
        if let Some(why) = encrypt::broken(stored) {
            return Err(DecodeError(why.to_owned()));
        }
        if let Some(why) = encrypt::unconfigured(stored) {
            if !self.has_read_encrypted.swap(true, Relaxed) {
                tracing::error!(kind = %self.kind, error = %why, "cannot decrypt stored objects");
            }
            return Err(DecodeError(why));
        }
        Ok(())
    }
}

/// Splices the revision into an object's JSON, and replaces its first bytes by `sent_head`.
pub(super) fn served(stored: &[u8], sent_head: &[u8], summary: Summary, revision: Revision) -> Decoded {
    let Summary { metadata_end: end, labels, fields } = summary;
    let empty = stored[..end].trim_ascii_end().ends_with(b"{");
    let mut bytes = BytesMut::with_capacity(stored.len() + 42);
    bytes.put_slice(sent_head);
    bytes.put_slice(&stored[sent_head.len()..end]);
    if !empty {
        bytes.put_u8(b',');
    }
    bytes.put_slice(b"\"resourceVersion\":\"");
    let start = bytes.len();
    bytes.put_slice(itoa::Buffer::new().format(revision).as_bytes());
    let version_at = start..bytes.len();
    bytes.put_u8(b'"');
    bytes.put_slice(&stored[end..]);
    Decoded { bytes: bytes.freeze(), version_at, labels, fields }
}

/// Encodes an object without kind and apiVersion, after a prefix that holds them.
pub(in crate::store) fn encode_after(head: &[u8], object: &Value, with_revision: bool) -> Bytes {
    json_after(head, object, with_revision).0.into()
}

/// Returns the JSON with room for a seal and no more, because the store keeps the buffer. Also returns the offset of
/// the metadata's last byte.
pub(super) fn json_after(head: &[u8], object: &Value, with_revision: bool) -> (Vec<u8>, usize) {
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
pub(in crate::store) fn head(kind: &str, api_version: &str) -> Bytes {
    let mut out = b"{\"kind\":".to_vec();
    json::write_string(&mut out, kind);
    out.extend_from_slice(b",\"apiVersion\":");
    json::write_string(&mut out, api_version);
    out.push(b',');
    out.into()
}

/// Builds `{"apiVersion":"V","kind":"K",`, the prefix of custom resources in responses.
pub(in crate::store) fn custom_head(kind: &str, api_version: &str) -> Bytes {
    let mut out = b"{\"apiVersion\":".to_vec();
    json::write_string(&mut out, api_version);
    out.extend_from_slice(b",\"kind\":");
    json::write_string(&mut out, kind);
    out.push(b',');
    out.into()
}
