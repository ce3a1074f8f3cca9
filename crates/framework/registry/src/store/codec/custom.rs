//! Custom resources, which each stay in the version that they were stored in, and are pruned and defaulted on read.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use apimachinery::{Str, Value, schema, schema::LazySchema};
use bytes::Bytes;
use storage::cache::DecodeError;

use super::{
    layout::{Layout, custom_head, head},
    malformed,
    normalize::read_untyped,
    seal::Seal,
};
use crate::resource::Resource;

/// The state needed to store and read custom resources.
pub struct Custom {
    pub(super) layout: Layout,
    versions: Vec<CustomVersion>,
    /// The seal of objects that fit the current schemas. Without one, every object is parsed.
    pub(super) seal: Option<Seal>,
    pub(super) is_confidential: bool,
}

/// A version that custom resources may be stored in.
pub(super) struct CustomVersion {
    head: Bytes,
    /// The prefix used in responses; the same length as `head`.
    sent: Bytes,
    api_version: Str,
    schema: LazySchema,
    /// Whether any object has been read in this version.
    is_read: AtomicBool,
}

impl Custom {
    pub(super) fn new(row: &Resource, versions: &[Resource], schemas: Option<&[u8]>) -> Self {
        let version = |row: &Resource| {
            let api_version = row.api_version();
            let (head, sent) = (head(&row.kind, &api_version), custom_head(&row.kind, &api_version));
            CustomVersion { head, sent, api_version, schema: row.schema.clone(), is_read: AtomicBool::new(false) }
        };
        Custom {
            layout: Layout::new(row),
            versions: versions.iter().map(version).collect(),
            seal: schemas.map(Seal::of_schemas),
            is_confidential: row.strategy.is_confidential(),
        }
    }

    /// Returns the stored prefix of an object's version.
    pub(super) fn head_of(&self, object: &Value) -> Option<&Bytes> {
        let found = object.str_at(&["apiVersion"])?;
        self.versions.iter().find(|version| version.api_version == found).map(|version| &version.head)
    }

    /// Returns the prefix in responses, if the bytes have the stored prefix of a version.
    pub(super) fn sent_head(&self, stored: &[u8]) -> Option<&[u8]> {
        self.versions.iter().find(|version| stored.starts_with(&version.head)).map(|version| &*version.sent)
    }

    /// Notes the version of served bytes.
    pub(super) fn note_read(&self, served: &[u8]) {
        if let Some(version) = self.versions.iter().find(|version| served.starts_with(&version.sent)) {
            version.is_read.store(true, Relaxed);
        }
    }

    /// Returns whether no object has been read in another version.
    pub(super) fn has_read_only(&self, api_version: &str) -> bool {
        !self.versions.iter().any(|version| version.api_version != api_version && version.is_read.load(Relaxed))
    }

    /// Decodes, prunes and defaults a stored value.
    pub(super) fn read(&self, stored: &[u8]) -> Result<Value, DecodeError> {
        let mut object = read_untyped(stored)?;
        let api_version = &self.bring_up_to_date(&mut object)?.api_version;
        let kind = object.str_at(&["kind"]).unwrap_or("");
        if kind != self.layout.kind {
            let found = format!("{api_version} {kind}");
            return Err(DecodeError(format!(
                "found {found:?}, expected {} {}",
                self.layout.api_version, self.layout.kind
            )));
        }
        Ok(object)
    }

    /// Prunes and defaults an object written under an older schema of its version, and returns the version. Wrongly
    /// typed members of metadata are dropped.
    pub(super) fn bring_up_to_date(&self, object: &mut Value) -> Result<&CustomVersion, DecodeError> {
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
