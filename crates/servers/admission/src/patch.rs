//! Applies the result of a mutation expression to an object.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{
        FieldError, GroupVersionKind, GvkRef, Meta,
        gvk::{GroupKind, GroupVersion},
        status::Status,
    },
    patch::{PatchError, apply::apply_plain, json_patch},
    schema::{self, Notation, Origin, Schema, Shape, builtin, read_metadata, try_apply_defaults},
};
use cel::{NotJson, Value as CelValue, json_of};
use registry::{admission::Reinvocation, decode, resource::Resource};

use crate::{
    attributes::is_own_document,
    compile::ExpectedType,
    connect_options,
    declarations::{JSON_PATCH, OBJECT},
};

/// The reason a mutation was not applied.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error caused by the policy, subject to its failure policy.
    Refused(String),
    /// An error that fails the request regardless of the policy.
    Status(Box<Status>),
}

/// Applies a mutation to an object of one of a row's kinds, and defaults the result like client input.
pub(crate) fn patched(
    row: &Resource,
    kind: &GroupVersionKind,
    object: &Value,
    value: &CelValue,
    wanted: ExpectedType,
    rounds: &Reinvocation,
) -> Result<Value, Failure> {
    let patched = match wanted {
        ExpectedType::JsonPatch => json_patched(object, value)?,
        _ => Some(applied(row, kind, object, value)?),
    };
    let Some(patched) = patched else { return Ok(object.clone()) };
    let mut problems = Vec::new();
    let internal = |status: Status| Failure::Status(Box::new(status));
    let conformed = conformed(row, kind, patched, Origin::Unknown, rounds, &mut problems).map_err(internal)?;
    // Only built-in types are decoded strictly.
    if (row.built_in || kind.kind != row.kind) && !problems.is_empty() {
        return Err(internal(Status::internal_error(format!("strict decoding error: {}", problems.join(", ")))));
    }
    Ok(conformed)
}

/// Conforms a mutated object to its type and defaults it. Unknown fields are dropped and reported.
///
/// A custom resource is only defaulted, as upstream: its unknown fields may belong to the request's version, and its
/// nulls are for validation to judge.
pub(crate) fn conformed(
    row: &Resource,
    kind: &GroupVersionKind,
    mut patched: Value,
    origin: Origin<'_>,
    rounds: &Reinvocation,
    problems: &mut Vec<String>,
) -> Result<Value, Status> {
    if let Some(options) = connect_options::conform(kind, &patched, problems) {
        return options.map_err(Status::internal_error);
    }
    keep_type(row, kind, &mut patched)?;
    if is_own_document(row, kind) {
        return Ok(patched);
    }
    // In client input an empty list is a request to the field manager, which has already run.
    if patched.at(&["metadata", "managedFields"]).and_then(Value::as_array).is_some_and(<[Value]>::is_empty) {
        patched.remove_at(&["metadata", "managedFields"]);
    }
    if row.is_of_crd() && kind.kind == row.kind {
        read_metadata(&mut patched).map_err(Status::internal_error)?;
        try_apply_defaults(&row.schema, &mut patched).map_err(Status::internal_error)?;
        return Ok(patched);
    }
    if row.built_in && kind.kind == row.kind {
        rounds.note_patched(Notation::of(&row.schema, &patched));
    }
    // Upstream decodes the result from text, so a Job's default labels are no longer its template's own map.
    if let Some(labels) = patched.at(&["metadata", "labels"]).and_then(Value::as_object) {
        let copy = labels.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        patched.set(&["metadata", "labels"], Value::Object(copy));
    }
    decode::check_convertible(row, kind.as_ref(), &patched)?;
    let unmerged = has_string_data(row, &patched).then(|| schema::decode(&row.schema, patched.clone()));
    let mut conformed =
        decode::conform_from(row, kind.as_ref(), patched, origin, problems).map_err(Status::internal_error)?;
    if let Some(Ok((unmerged, _))) = unmerged {
        for name in ["data", "stringData"] {
            conformed.remove_at(&[name]);
            if let Some(entries) = unmerged.get(name) {
                conformed.set(&[name], entries.clone());
            }
        }
    }
    Ok(conformed)
}

/// Returns whether a Secret has `stringData`. As upstream, that overrides its data only after a plugin's last mutation.
pub(crate) fn has_string_data(row: &Resource, object: &Value) -> bool {
    row.built_in && row.kind == "Secret" && object.get("stringData").is_some()
}

/// Refuses a mutation that changes the object's kind or apiVersion. A built-in type gets back those that were removed.
fn keep_type(row: &Resource, kind: &GroupVersionKind, patched: &mut Value) -> Result<(), Status> {
    if let Some(why) = decode::no_text_in(patched) {
        return Err(Status::internal_error(why));
    }
    let own_version = GroupVersion::new(kind.group.as_str(), kind.version.as_str()).to_string();
    let text = |key: &str| patched.str_at(&[key]).unwrap_or_default();
    let (api_version, found_kind) = (text("apiVersion"), text("kind"));
    if api_version == own_version && found_kind == kind.kind.as_str() {
        return Ok(());
    }
    if let Err(why) = GroupVersion::parse(api_version) {
        return Err(Status::internal_error(why.to_string()));
    }
    if !row.built_in {
        return Err(match (api_version, found_kind) {
            (_, "") => Status::internal_error(format!("Object 'Kind' is missing in '{}'", json::encode_text(patched))),
            _ if api_version == own_version && kind.kind == row.kind => {
                let error = FieldError::invalid("kind", found_kind, format!("must be {}", kind.kind));
                Status::invalid(&GroupKind::new(kind.group.clone(), found_kind), Meta::of(patched).name(), vec![error])
            }
            _ => Status::unknown_error(format!("request to convert CR from an invalid group/version: {api_version}")),
        });
    }
    let lacks_version = api_version.is_empty()
        || api_version.strip_suffix('/').is_some_and(|group| group.is_empty() || group == kind.group.as_str());
    let api_version = if lacks_version { own_version.as_str() } else { api_version };
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let found = GvkRef::new(group, version, if found_kind.is_empty() { kind.kind.as_str() } else { found_kind });
    if found != kind.as_ref() {
        let why = decode::other_kind(kind.as_ref(), found, || decode::check_readable(found, patched));
        // Upstream's conversion fails later than its decoding, and with a plain error.
        let unconverted = decode::unconverted(kind.as_ref(), found);
        return Err(match why {
            Some(why) if why == unconverted => Status::unknown_error(why),
            why => Status::internal_error(why.unwrap_or(unconverted)),
        });
    }
    patched.set(&["apiVersion"], own_version);
    patched.set(&["kind"], kind.kind.clone());
    Ok(())
}

fn applied(row: &Resource, kind: &GroupVersionKind, object: &Value, value: &CelValue) -> Result<Value, Failure> {
    check_names(value, OBJECT).map_err(|why| Failure::Refused(format!("type mismatch: {why}")))?;
    let mut config = json_of(value).map_err(|why| Failure::Refused(why.to_string()))?;
    for member in ["kind", "apiVersion"] {
        config.set(&[member], object.get(member).cloned().unwrap_or_default());
    }
    let untyped = is_own_document(row, kind).then(|| Schema::of(Shape::Any));
    let schema = if kind.kind == row.kind { Some(&*row.schema) } else { builtin::current_schema(kind.as_ref()) };
    let schema = schema.or(untyped.as_ref());
    let schema = schema.ok_or_else(|| {
        let why = format!(
            "Resource kind {kind} not found. There can be a delay between when CustomResourceDefinitions are created and when \
             they are available."
        );
        Failure::Status(Box::new(Status::service_unavailable(why)))
    })?;
    apply_plain(object, &config, schema).map_err(|error| Failure::Refused(format!("error applying patch: {error}")))
}

/// Applies a JSON patch; `None` if a test operation failed, which leaves the object unchanged.
fn json_patched(object: &Value, value: &CelValue) -> Result<Option<Value>, Failure> {
    let CelValue::List(items) = value else {
        let why = "type mismatch: JSONPatchType.expression should evaluate to array";
        return Err(Failure::Refused(why.into()));
    };
    let operations = items.iter().map(operation).collect::<Result<Vec<_>, _>>().map_err(Failure::Refused)?;
    match json_patch::apply(object, &Value::Array(Arc::new(operations))) {
        Ok(patched) => Ok(Some(patched)),
        Err(PatchError::Unprocessable(why)) if why.ends_with(": test failed") => Ok(None),
        Err(error) => Err(Failure::Refused(format!("JSON Patch: {error}"))),
    }
}

fn operation(item: &CelValue) -> Result<Value, String> {
    let CelValue::Struct(made) = item else {
        return Err("type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch".into());
    };
    let (name, fields) = &**made;
    debug_assert_eq!(name, JSON_PATCH, "the compiler has looked");
    let mut operation = Value::object();
    for key in ["op", "path", "from"] {
        let text = match fields.get(key) {
            Some(CelValue::String(text)) => text.clone(),
            _ => Str::default(),
        };
        if key != "from" || !text.is_empty() {
            operation.set(&[key], text);
        }
    }
    if let Some(value) = fields.get("value") {
        if let CelValue::Struct(made) = value {
            check_names(value, &made.0).map_err(|why| format!("type mismatch: {why}"))?;
        }
        let why =
            |e: NotJson| format!("JSONPath valueExpression evaluated to a type that could not marshal to JSON: {e}");
        operation.set(&["value"], json_of(value).map_err(why)?);
    }
    Ok(operation)
}

/// Checks that nested structs are named after their path in the object.
fn check_names(value: &CelValue, path: &str) -> Result<(), String> {
    let mut wrong = Vec::new();
    find_misnamed(value, path, &mut wrong);
    if wrong.is_empty() { Ok(()) } else { Err(wrong.join("\n")) }
}

fn find_misnamed(value: &CelValue, path: &str, wrong: &mut Vec<String>) {
    match value {
        CelValue::Struct(made) => {
            if made.0 != path {
                wrong.push(format!(
                    "unexpected type name {:?}, expected {path:?}, which matches field name path from root Object type",
                    made.0.as_str()
                ));
            }
            for (field, value) in &made.1 {
                find_misnamed(value, &format!("{path}.{field}"), wrong);
            }
        }
        CelValue::List(items) => items.iter().for_each(|item| find_misnamed(item, path, wrong)),
        CelValue::Map(map) => map.values().for_each(|value| find_misnamed(value, path, wrong)),
        _ => {}
    }
}
