//! Parses JSON or YAML files and responses that are expected to declare their type.

use crate::{
    Map, Str, Value,
    codec::{
        json::{self, JsonError},
        yaml::{self, YamlError},
    },
    go_text::{NotAnObject, WrongType, quote},
};

/// An error parsing a document or reading its type. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// Input that starts like JSON but is invalid.
    #[error("couldn't get version/kind; json parse error: {0}")]
    Json(JsonError),
    /// Invalid YAML, or invalid JSON at one of the lines of a configuration file.
    #[error(transparent)]
    Yaml(YamlError),
    /// A list or scalar at the top level.
    #[error(transparent)]
    NotAnObject(NotAnObject),
    /// An apiVersion or kind that is not a string.
    #[error("couldn't get version/kind; json parse error: {0}")]
    Type(WrongType),
}

/// The error for a kind that is not registered in a scheme. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no kind {} is registered for version {} in scheme {registry:?}", quote(.kind), quote(.api_version))]
pub struct Unregistered {
    /// The document's declared API version.
    pub api_version: String,
    /// The document's declared kind.
    pub kind: String,
    /// The source location of upstream's scheme.
    pub registry: &'static str,
}

/// Returns whether the input is parsed as JSON.
pub(super) fn is_json(text: &[u8]) -> bool {
    text.iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b'{')
}

/// Parses a JSON or YAML document.
///
/// # Errors
/// The input is empty or not an object.
pub fn read_document(text: &[u8]) -> Result<Value, DocumentError> {
    let document = match is_json(text) {
        true => json::decode(text).map_err(DocumentError::Json)?,
        false => yaml::decode(text).map_err(DocumentError::Yaml)?,
    };
    if document.as_object().is_some() { Ok(document) } else { Err(not_an_object(&document)) }
}

/// Returns a document's `apiVersion` or `kind`, or an empty string if it is absent.
///
/// # Errors
/// The value is not a string.
pub(crate) fn type_text<'a>(document: &'a Value, key: &str) -> Result<&'a str, DocumentError> {
    match document.get(key) {
        None | Some(Value::Null) => Ok(""),
        Some(Value::String(text)) => Ok(text),
        Some(other) => Err(DocumentError::Type(WrongType::of(other, format!(".{key}"), "string"))),
    }
}

/// Returns a document's `apiVersion` and `kind`, which are empty if absent. Upstream finds them without regard to case,
/// even where other keys must match exactly.
///
/// # Errors
/// One of them is not a string.
pub fn declared_type(document: &Value) -> Result<(String, String), DocumentError> {
    let declared = |name: &str| {
        let mut keys = document.as_object().into_iter().flat_map(Map::keys);
        let key = keys.find(|key| key.eq_ignore_ascii_case(name)).filter(|_| document.get(name).is_none());
        type_text(document, key.map_or(name, Str::as_str)).map(str::to_owned)
    };
    Ok((declared("apiVersion")?, declared("kind")?))
}

pub(super) fn not_an_object(document: &Value) -> DocumentError {
    DocumentError::NotAnObject(NotAnObject::of(document))
}
