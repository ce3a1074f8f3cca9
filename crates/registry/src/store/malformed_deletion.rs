//! A deletion time or grace period that is applied to a custom resource, and cannot be decoded.
//!
//! Upstream decodes applied metadata late, when the server has replaced its other times and numbers.

use apimachinery::{
    Value,
    compatibility::has_change,
    go_text::json_type_name,
    meta::{field_error::FieldError, status::Status},
    schema,
    schema::DecodeError,
};

use super::Write;
use crate::resource::Resource;

const TIME: &str = "deletionTimestamp";

/// The member of the metadata, which the merged object no longer has.
pub(super) struct MalformedDeletion<'a> {
    key: &'static str,
    value: &'a Value,
    error: DecodeError,
}

impl<'a> MalformedDeletion<'a> {
    /// Finds one in a configuration, unless the old object's value replaces it.
    pub(super) fn of(write: &Write<'_>, config: &'a Value, old: &Value) -> Option<Self> {
        if !write.row.is_of_crd() || !write.subresource.is_empty() {
            return None;
        }
        [TIME, "deletionGracePeriodSeconds"].into_iter().find_map(|key| {
            let path = ["metadata", key];
            let value = config.at(&path).filter(|_| old.at(&path).is_none())?;
            let mut alone = Value::object();
            alone.set(&path, value.clone());
            Some(MalformedDeletion { key, value, error: schema::read_metadata(&mut alone).err()? })
        })
    }

    /// Returns the error of the releases that decode the metadata to validate it.
    pub(super) fn field_error(&self, new: &Value) -> Option<FieldError> {
        let mut metadata = new.get("metadata").filter(|_| has_change("DeclarativeObjectMeta"))?.clone();
        metadata.set(&[self.key], self.value.clone());
        let why = match (self.key, self.value) {
            (TIME, Value::String(_)) => self.error.to_string(),
            (TIME, other) => format!("json: cannot unmarshal {} into Go value of type string", json_type_name(other)),
            (_, Value::Float(number)) if number.fract() == 0.0 => return None,
            (_, Value::Float(_)) => "cannot convert float64 to int64".to_owned(),
            _ => "unrecognized type: int64".to_owned(),
        };
        Some(FieldError::invalid("metadata", &metadata, why))
    }

    /// Fails if the object has to be converted, which decodes the metadata in every release.
    pub(super) fn check_conversion(self, row: &Resource) -> Result<(), Status> {
        if row.is_storage_version() { Ok(()) } else { Err(Status::unknown_error(self.error)) }
    }
}
