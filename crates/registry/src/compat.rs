//! What exists only for programs that were written against a release.
#![allow(deprecated, reason = "these items use each other")]

use apimachinery::{
    Value,
    codec::Media,
    meta::{GvkRef, Status},
};
use bytes::Bytes;
use storage::Revision;

use crate::{
    decode::{self, Expected, decode_with_warnings},
    features::{Feature, Features, GateState},
    options::FieldValidation,
    resource::Resource,
    store::{ETCD_NO_SPACE, Lister, UNKNOWN_OUTCOME, field_manager::parse_applied},
};

/// Decodes a body as the row's type and collects strict decoding errors.
#[deprecated(note = "use `decode_with_warnings`")]
pub(crate) fn decode_object(
    bytes: &Bytes,
    media: Media,
    row: &Resource,
    kind: GvkRef<'_>,
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), Status> {
    decode_with_warnings(bytes, media, &Expected { gvk: kind, row }, validation, &mut Vec::new())
}

/// Parses an apply configuration. Returns the object (empty for a null body) and a report of any duplicate keys.
#[deprecated(note = "use `Configuration`")]
pub(crate) fn read_applied(
    bytes: &Bytes,
    media: Media,
    validation: FieldValidation,
) -> Result<(Value, Option<String>), Status> {
    parse_applied(bytes, media, validation, &mut Vec::new())
}

/// Parses an apply configuration, and returns it with the warnings for the client: about duplicate keys, and about what
/// upstream's decoder loses silently.
#[deprecated(note = "use `Configuration`")]
pub(crate) fn read_applied_with_warnings(
    bytes: &Bytes,
    media: Media,
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), Status> {
    let mut warnings = Vec::new();
    let (config, repeated) = parse_applied(bytes, media, validation, &mut warnings)?;
    warnings.extend(repeated.iter().flat_map(|repeated| decode::repeated_keys(repeated)));
    Ok((config, warnings))
}

/// Returns whether a write that failed with this status may have been applied, or may be applied later. It must then
/// neither be repeated blindly nor be undone. etcd can apply the very write for which it reports its quota as exhausted.
#[deprecated(note = "it reads the message; take any failure with a code of 500 or above as possibly written")]
pub(crate) fn may_be_written(status: &Status) -> bool {
    status.code == 504 && status.message.contains(UNKNOWN_OUTCOME) || status.message == ETCD_NO_SPACE
}

impl Features {
    /// Returns whether a feature is enabled. Unknown features are disabled.
    #[deprecated(note = "use `enabled`")]
    pub(crate) fn is_on(&self, gate: &str) -> bool {
        self.allows(Some(gate))
    }
}

impl GateState {
    /// Returns whether a feature is enabled, or an ungated change applies. Unknown features are disabled.
    #[deprecated(note = "use `enabled`")]
    pub(crate) fn is_on(&self, name: &str) -> bool {
        Feature::named(name).is_some_and(|feature| self.enabled(feature))
    }
}

impl Lister {
    /// Rejects with 422 unless the object `name` exists and is unreadable.
    #[deprecated(note = "a deletion makes this check itself")]
    #[boxed::future]
    pub(crate) async fn check_unreadable(&self, namespace: &str, name: &str) -> Result<(), Status> {
        self.unreadable_entry(namespace, name).await.map(drop)
    }

    /// Returns whether an owner's CRD was deleted after revision `since`, and the store has nothing in the owner's
    /// place. `namespace` is that of the dependent.
    #[deprecated(note = "use `is_deleted_with_kind_after`")]
    pub(crate) async fn is_deleted_with_kind(
        &self,
        kind: (&str, &str),
        owner: (&str, &str),
        since: Revision,
    ) -> Result<bool, Status> {
        self.is_deleted_with_kind_after(kind, owner, (None, since)).await
    }

    /// Returns whether any custom resource has been read that its schema pruned or defaulted.
    #[deprecated(note = "it does not tell whether a watch may resume; use `is_expired`")]
    pub(crate) fn has_altered_objects(&self) -> bool {
        self.form.has_altered()
    }
}
