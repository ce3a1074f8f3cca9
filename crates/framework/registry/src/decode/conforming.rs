//! Coerces a parsed document to a row's type, and applies its defaults.

use apimachinery::{
    Value,
    meta::{GvkRef, status::Status},
    schema,
    schema::{DecodeError, Origin, builtin},
    value::Size,
};

use super::unknown_field;
use crate::resource::{Converter, Resource};

/// Like [`conform`], for the result of an apply. A CRD's object keeps the undeclared fields that the merge lets pass, as
/// upstream: its storage version may have them. It is pruned on its way into and out of the store.
pub(crate) fn conform_applied(
    row: &Resource,
    kind: GvkRef<'_>,
    mut value: Value,
    problems: &mut Vec<String>,
) -> Result<Value, DecodeError> {
    if row.built_in || kind.kind != row.kind {
        return conform(row, kind, value, problems);
    }
    if row.is_of_crd() {
        schema::read_applied_unpruned(&row.schema, &mut value)?;
    } else {
        schema::read_applied(&row.schema, &mut value)?;
    }
    Ok(value)
}

/// Coerces a document to the row's type. Unknown fields are dropped and recorded in `problems`.
///
/// # Errors
/// The document does not match the type, the kind rejects it, or its zero values and defaults exceed [`Size::LIMIT`].
pub fn conform(
    row: &Resource,
    kind: GvkRef<'_>,
    value: Value,
    problems: &mut Vec<String>,
) -> Result<Value, DecodeError> {
    conform_from(row, kind, value, Origin::Unknown, problems)
}

/// Like [`conform`], for a document whose origin is known.
pub fn conform_from(
    row: &Resource,
    kind: GvkRef<'_>,
    value: Value,
    origin: Origin<'_>,
    problems: &mut Vec<String>,
) -> Result<Value, DecodeError> {
    let own = kind.kind == row.kind;
    let builtin;
    let shape = if own {
        &*row.schema
    } else {
        builtin = builtin::current_schema(kind);
        builtin.ok_or_else(|| DecodeError(format!("no kind {:?} is registered", kind.kind)))?
    };
    if !row.built_in && own {
        let mut value = value;
        let unknown = schema::read_sent(shape, &mut value)?;
        // Upstream does not escape the paths of a custom resource.
        problems.extend(unknown.iter().map(|path| format!("unknown field \"{path}\"")));
        return Ok(value);
    }
    let mut value = value;
    // An empty list clears all managers, as [{}] does, but decoding would drop it.
    if value.at(&["metadata", "managedFields"]).and_then(Value::as_array).is_some_and(<[Value]>::is_empty) {
        value.set(&["metadata", "managedFields"], vec![Value::object()]);
    }
    let (mut value, unknown) = schema::decode_defaulted(shape, value, origin)?;
    problems.extend(unknown.iter().map(|path| unknown_field(path)));
    if own {
        value = default_in_storage_version(row, value);
        row.strategy.default_request(&mut value);
        if let Some(why) = (row.strategy.traits().refuse_document)(&value) {
            return Err(DecodeError(why));
        }
    }
    Size::of(&value)?;
    Ok(value)
}

/// Refuses what the kind refuses in [`conform`], for a document that upstream converts only after it has decoded it.
///
/// # Errors
/// A 500 without a reason.
pub fn check_convertible(row: &Resource, kind: GvkRef<'_>, document: &Value) -> Result<(), Status> {
    let why = (row.strategy.traits().refuse_document)(document).filter(|_| kind.kind == row.kind);
    why.map_or(Ok(()), |why| Err(Status::unknown_error(why)))
}

/// Converts an error of [`conform`] for the client: 413 for a document over the size limit, or else as `other` does.
pub fn refusal(error: DecodeError, other: impl FnOnce(DecodeError) -> Status) -> Status {
    if error.is_too_large() { Status::request_entity_too_large(error) } else { other(error) }
}

/// Gives a decoded built-in object the form that admission and field management see: without the empty values that only
/// validation tells from absent ones, and with what its version derives.
pub fn as_encoded(row: &Resource, object: &mut Value) {
    schema::omit_empty(&row.schema, object);
    if let Some(Converter::Rule(conversion)) = &row.conversion {
        conversion.add_derived(object);
    }
}

/// Applies defaults to an object of the row's type.
pub fn defaulted(row: &Resource, mut value: Value) -> Value {
    schema::apply_defaults(&row.schema, &mut value);
    default_in_storage_version(row, value)
}

/// Applies computed defaults in the storage version, which every object passes through.
fn default_in_storage_version(row: &Resource, value: Value) -> Value {
    let Some(Converter::Rule(conversion)) = &row.conversion else {
        let mut value = value;
        row.strategy.default(&mut value);
        return value;
    };
    conversion.with_defaults(value, &|stored| row.strategy.default(stored))
}
