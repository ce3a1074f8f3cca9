//! A custom resource's deletion time or grace period that upstream holds in a form that it cannot read.
//!
//! That shows only late, when the server has replaced the other times and numbers of the metadata.

use apimachinery::{
    Value,
    compatibility::Change,
    go_text::json_type_name,
    meta::{TimeForm, Timestamp, field_error::FieldError, status::Status},
    schema::{self, DecodeError, Notation},
};

use crate::resource::Resource;

pub(crate) const DELETION_TIME: &str = "deletionTimestamp";
const KEYS: [&str; 2] = [DELETION_TIME, "deletionGracePeriodSeconds"];
/// The seconds of 400 years, after which the calendar repeats.
const ERA: i64 = 146_097 * 86_400;

/// Notes the members of an applied configuration, which upstream does not decode.
pub(crate) fn of_applied(row: &Resource, config: &Value) -> Notation {
    let member = |key: &'static str| Some((key, config.at(&["metadata", key]).filter(|_| row.is_of_crd())?.clone()));
    Notation::of_metadata(KEYS.into_iter().filter_map(member))
}

/// Notes a time that upstream decodes, and then writes as null or with a year that it cannot parse.
pub(super) fn of_sent(row: &Resource, document: &Value) -> Notation {
    let written = |text: &str| {
        let (year, time) = match Timestamp::parse(text, TimeForm::Seconds).ok()? {
            time if time == Timestamp::ZERO => return Some(Value::Null),
            time if time < Timestamp::MIN => ("-0001", time.plus_seconds(ERA)),
            time if time > Timestamp::MAX => ("10000", time.plus_seconds(-ERA)),
            _ => return None,
        };
        Some(Value::from(format!("{year}{}", &time.text(TimeForm::Seconds)[4..])))
    };
    let sent = document.str_at(&["metadata", DELETION_TIME]).filter(|_| row.is_of_crd());
    Notation::of_metadata(sent.and_then(written).map(|time| (DELETION_TIME, time)))
}

/// Returns the error for an applied zero time, which only the releases that decode the metadata tell from none.
pub(crate) fn zero_time_error(notation: &Notation, old: &Value) -> Option<FieldError> {
    let time = Timestamp::parse(notation.metadata(DELETION_TIME)?.as_str()?, TimeForm::Seconds).ok()?;
    let is_change = time == Timestamp::ZERO && old.at(&["metadata", DELETION_TIME]).is_none();
    (is_change && Change::DeclarativeObjectMeta.applies()).then(|| changed(DELETION_TIME, Value::Null))
}

fn changed(key: &str, value: Value) -> FieldError {
    FieldError::invalid(format!("metadata.{key}"), value, "field is immutable")
}

/// A noted member that cannot be decoded. The new object lacks it.
pub(crate) struct MalformedDeletion<'a> {
    key: &'static str,
    value: &'a Value,
    error: DecodeError,
}

impl<'a> MalformedDeletion<'a> {
    /// Finds one, unless the old object's value replaces it.
    pub(crate) fn of(notation: &'a Notation, old: &Value) -> Option<Self> {
        KEYS.into_iter().find_map(|key| {
            let path = ["metadata", key];
            let value = notation.metadata(key).filter(|_| old.at(&path).is_none())?;
            let mut alone = Value::object();
            alone.set(&path, value.clone());
            Some(MalformedDeletion { key, value, error: schema::read_metadata(&mut alone).err()? })
        })
    }

    /// Returns the error of the releases that decode the metadata to validate it.
    pub(crate) fn field_error(&self, new: &Value) -> Option<FieldError> {
        let mut metadata = new.get("metadata").filter(|_| Change::DeclarativeObjectMeta.applies())?.clone();
        metadata.set(&[self.key], self.value.clone());
        let why = match (self.key, self.value) {
            (DELETION_TIME, Value::String(_)) => self.error.to_string(),
            (DELETION_TIME, other) => {
                format!("json: cannot unmarshal {} into Go value of type string", json_type_name(other))
            }
            // Go converts a whole number beyond 64 bits to the least integer.
            (_, Value::Float(number)) if number.fract() == 0.0 => return Some(changed(self.key, Value::Int(i64::MIN))),
            (_, Value::Float(_)) => "cannot convert float64 to int64".to_owned(),
            _ => "unrecognized type: int64".to_owned(),
        };
        Some(FieldError::invalid("metadata", &metadata, why))
    }

    /// Fails if the object has to be converted, which decodes the metadata in every release.
    pub(crate) fn check_conversion(self, row: &Resource) -> Result<(), Status> {
        if row.is_storage_version() { Ok(()) } else { Err(Status::unknown_error(self.error)) }
    }
}
