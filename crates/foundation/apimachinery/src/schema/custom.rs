//! Decodes incoming custom resources against their schema.

use super::{
    DecodeError, Schema, apply_defaults, builtin, decode, drop_nulls,
    embedded::{coerce_embedded, decode_metadata},
    prune, try_apply_defaults,
};
use crate::{Value, value::TooLarge};

/// Decodes a custom resource against its version's schema: decodes root and embedded metadata as ObjectMeta, applies
/// defaults, and removes unknown fields and meaningless nulls. Returns the removed fields in upstream's strict decoding
/// order: root metadata, the rest of the object, embedded metadata.
///
/// Copies nothing if nothing changes. An error holds the part of upstream's message after `cannot be handled as a KIND:
/// `.
pub fn read_custom(schema: &Schema, value: &mut Value) -> Result<Vec<String>, DecodeError> {
    let defaults = |schema: &Schema, value: &mut Value| {
        apply_defaults(schema, value);
        Ok(())
    };
    read(schema, value, defaults)
}

/// Like [`read_custom`], for a client's document, whose defaults are limited in size ([`try_apply_defaults`]).
pub fn read_sent(schema: &Schema, value: &mut Value) -> Result<Vec<String>, DecodeError> {
    read(schema, value, try_apply_defaults)
}

/// Like [`read_sent`], for the result of an apply. Its nulls are intentional and are kept for validation.
pub fn read_applied(schema: &Schema, value: &mut Value) -> Result<Vec<String>, DecodeError> {
    let mut unknown = default_applied(schema, value)?;
    unknown.extend(prune(schema, value));
    unknown.extend(coerce_embedded(schema, value).unwrap_or_default()); // validation reports the error
    Ok(unknown)
}

/// Like [`read_applied`], but keeps the fields that the schema lacks.
pub fn read_applied_unpruned(schema: &Schema, value: &mut Value) -> Result<(), DecodeError> {
    default_applied(schema, value)?;
    let _ = coerce_embedded(schema, value); // validation reports the error
    Ok(())
}

fn default_applied(schema: &Schema, value: &mut Value) -> Result<Vec<String>, DecodeError> {
    // Upstream does not decode applied metadata, and treats a time or number that it cannot read as absent.
    for key in ["creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "generation"] {
        if value.at(&["metadata", key]).is_some_and(|member| is_malformed(key, member)) {
            value.remove_at(&["metadata", key]);
        }
    }
    let unknown = read_metadata(value)?;
    try_apply_defaults(schema, value)?;
    Ok(unknown)
}

/// Fits the result of a conversion to its new version: like [`read_custom`], but without defaults.
pub fn prune_converted(schema: &Schema, value: &mut Value) {
    prune(schema, value);
    drop_nulls(schema, value);
    // Differs: upstream fails on embedded metadata that it cannot decode, which makes the whole list unreadable.
    let _ = coerce_embedded(schema, value);
}

fn is_malformed(key: &str, member: &Value) -> bool {
    let field = builtin::object_meta().as_object().and_then(|metadata| metadata.field(key));
    field.is_some_and(|field| decode(&field.schema, member.clone()).is_err())
}

fn read(
    schema: &Schema,
    value: &mut Value,
    defaults: impl FnOnce(&Schema, &mut Value) -> Result<(), TooLarge>,
) -> Result<Vec<String>, DecodeError> {
    let mut unknown = read_metadata(value)?;
    defaults(schema, value)?;
    unknown.extend(prune(schema, value));
    drop_nulls(schema, value);
    unknown.extend(coerce_embedded(schema, value).map_err(|error| DecodeError(error.to_string()))?);
    Ok(unknown)
}

/// Decodes an object's metadata and returns the fields unknown to ObjectMeta.
pub fn read_metadata(value: &mut Value) -> Result<Vec<String>, DecodeError> {
    let Some(metadata) = value.get("metadata").filter(|m| !m.is_null()) else { return Ok(Vec::new()) };
    let (read, foreign) = decode_metadata(metadata)?;
    if read != *metadata {
        value.set(&["metadata"], read);
    }
    Ok(foreign.into_iter().map(|name| format!("metadata.{name}")).collect())
}
