//! Decodes request bodies as a row's type, checks for unknown fields, and applies defaults.

mod cbor;
mod conforming;
pub(crate) mod deletion;
mod other_version;
mod type_meta;

use std::fmt;

use apimachinery::{
    Value,
    codec::{Media, json, protobuf, text, yaml},
    meta::{
        GroupVersion, GvkRef, field_error::FieldError, go_text, go_text::no_type_in, gvk::GroupKind, status::Status,
    },
    schema,
    schema::{DecodeError, Notation, Origin, Schema, builtin, builtin::Scheme},
    value::TooLarge,
};
use bytes::Bytes;
pub use cbor::type_of as cbor_type;
pub(crate) use conforming::conform_applied;
pub use conforming::{as_encoded, check_convertible, conform, conform_from, defaulted, refusal};
use data_encoding::HEXLOWER;
pub use type_meta::{TypeMetaError, no_text_in, type_text};

use crate::{options::FieldValidation, resource::Resource};

/// Upstream's message for a Scale that the scheme of custom resources cannot decode.
pub const NO_SCALE: &str =
    "no kind is registered for the type v1.Scale in scheme \"pkg/apiserver/customresource_handler.go:781\"";

/// Decodes a body as the row's type and collects strict decoding errors. Adds a warning for each loss that upstream's
/// decoders are silent about: further YAML documents, and text that is not Unicode.
pub fn decode_object(
    bytes: &Bytes,
    media: Media,
    expected: &Expected<'_>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<(Value, Vec<String>), Status> {
    decode_inspected(bytes, media, expected, validation, warnings, &mut |_| {})
}

/// Prepares the document of a PUT or a patch for decoding, and returns what decoding will drop from it.
pub fn inspect_update(row: &Resource, subresource: &str, document: &mut Value) -> Notation {
    if row.built_in {
        return Notation::of(&row.schema, document);
    }
    // Upstream checks a custom resource's kind only after a status update has restored everything but the status.
    if subresource == "status" && document.str_at(&["kind"]).is_some_and(|kind| !kind.is_empty() && kind != row.kind) {
        document.set(&["kind"], row.kind.clone());
    }
    deletion::of_sent(row, document)
}

/// Parses a body again, and returns what decoding has dropped from it.
pub fn notation_of(bytes: &[u8], media: Media, row: &Resource) -> Notation {
    if !row.built_in || !matches!(media, Media::Json | Media::Yaml) {
        return Notation::default();
    }
    let parsed = Expected { gvk: row.gvk(), row }.parse(bytes, media, FieldValidation::Ignore, &mut Vec::new());
    parsed.map(|(document, ..)| Notation::of(&row.schema, &document)).unwrap_or_default()
}

/// Like [`decode_object`], and first shows a JSON or YAML document to `inspect`.
pub fn decode_inspected(
    bytes: &Bytes,
    media: Media,
    expected: &Expected<'_>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
    inspect: &mut dyn FnMut(&mut Value),
) -> Result<(Value, Vec<String>), Status> {
    let Expected { gvk: kind, row } = *expected;
    if media == Media::Cbor {
        let (decoded, is_replaced) = text::noting_replacement(|| expected.decode_cbor(bytes, validation));
        warnings.extend(is_replaced.then(|| text::REPLACED.to_owned()));
        return decoded;
    }
    let (parsed, is_replaced) = text::noting_replacement(|| expected.parse(bytes, media, validation, warnings));
    let (mut value, mut problems, cut) = parsed?;
    if media != Media::Protobuf {
        inspect(&mut value);
    }
    match media {
        Media::Json => warnings.extend(text::replaced_in_json(bytes).map(|warning| warning.to_string())),
        Media::Protobuf if is_replaced => warnings.push(text::REPLACED.to_owned()),
        _ => {}
    }
    expected.report_other_version(&value, matches!(media, Media::Json).then_some(&**bytes), validation, warnings)?;
    let value = expected.check_kind(value, bytes, media, validation)?;
    let text = matches!(media, Media::Json).then_some(&**bytes);
    let repeats_key = !problems.is_empty();
    let unsigned = (media == Media::Yaml).then(|| unsigned_integers(bytes));
    let origin = text.map(Origin::Text).or(unsigned.as_deref().map(Origin::Patch)).unwrap_or(Origin::Unknown);
    let conformed = conform_from(row, kind, value, origin, &mut problems);
    let checked = match text {
        Some(text) if conformed.as_ref().map_or_else(|e| !e.is_too_large(), |_| repeats_key) => {
            expected.check_text(text)
        }
        _ => Ok(()),
    };
    let mut value = checked.and(conformed).map_err(|e| refusal(e, |e| expected.unhandled(e)))?;
    if let Some(text) = text {
        schema::raw::keep_text(&mut value, text);
    } else if let Some(numbers) = unsigned.filter(|numbers| !numbers.is_empty()) {
        schema::raw::keep_digits(&mut value, &numbers);
    }
    if cut && json::depth(&value) >= json::max_depth() {
        let too_deep = json::decode(bytes).err().map_or_else(String::new, |e| e.to_string());
        return Err(expected.unhandled(too_deep));
    }
    if !problems.is_empty() && row.built_in && matches!(media, Media::Json) {
        problems = in_order_of_text(bytes, row, kind);
    }
    Ok((value, problems))
}

/// Lists the integers of a YAML text that may need all 64 bits. They are parsed as floats, but keep their digits upstream.
fn unsigned_integers(yaml: &[u8]) -> Vec<u8> {
    let is_unsigned = |word: &&[u8]| word.len() >= 19 && str::from_utf8(word).is_ok_and(|it| it.parse::<u64>().is_ok());
    yaml.split(|byte| !byte.is_ascii_digit()).filter(is_unsigned).collect::<Vec<_>>().join(&b',')
}

/// The apiVersion and kind of older versions that are still accepted although another is served. They have the served
/// version's fields.
const OLDER: [(&str, &str); 1] = [("policy/v1beta1", "Eviction")];

/// The expected type of a body.
pub struct Expected<'a> {
    /// The kind that the document must have.
    pub gvk: GvkRef<'a>,
    /// The target resource.
    pub row: &'a Resource,
}

impl Expected<'_> {
    fn unrecognized(&self, why: &str, bytes: &[u8]) -> Status {
        let kind = self.gvk.kind;
        Status::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): {why} ({})",
            excerpt(bytes)
        ))
    }

    fn unhandled(&self, why: impl fmt::Display) -> Status {
        let GvkRef { version, kind, .. } = self.gvk;
        Status::bad_request(format!(
            "{kind} in version {} cannot be handled as a {kind}: {why}",
            go_text::quote(version)
        ))
    }

    /// Returns the error that Go finds first in the JSON of a built-in type.
    fn check_text(&self, text: &[u8]) -> Result<(), DecodeError> {
        let shape = go_type(self.row, self.gvk).filter(|_| self.row.built_in);
        shape.map_or(Ok(()), |shape| schema::check_text(shape, text))
    }

    /// Checks the kind in the JSON of a built-in type that cannot be parsed as a whole.
    fn check_declared_kind(&self, text: &[u8], validation: FieldValidation) -> Result<(), Status> {
        if !self.row.built_in {
            return Ok(());
        }
        let mut declared = Value::object();
        for key in ["apiVersion", "kind"] {
            declared.set(&[key], json::scan::field(text, &[key]).and_then(|member| json::decode(member).ok()));
        }
        self.check_kind(declared, text, Media::Json, validation).map(drop)
    }

    /// Returns the document, its strict decoding errors, and whether its deepest parts were truncated. In a built-in
    /// type those may yet prove to be unknown fields, which are dropped.
    fn parse(
        &self,
        bytes: &[u8],
        media: Media,
        validation: FieldValidation,
        warnings: &mut Vec<String>,
    ) -> Result<(Value, Vec<String>, bool), Status> {
        let strict = validation != FieldValidation::Ignore;
        // Kind detection ignores invalid numbers elsewhere.
        let json_error = |e: json::JsonError| match e {
            json::JsonError::NumberRange(_) if let Err(other) = self.check_declared_kind(bytes, validation) => other,
            json::JsonError::NumberRange(_) if let Err(first) = self.check_text(bytes) => self.unhandled(first),
            json::JsonError::NumberRange(_) => self.unhandled(e),
            e => self.unrecognized(&format!("couldn't get version/kind; json parse error: {e}"), bytes),
        };
        match media {
            Media::Json if self.row.built_in => {
                let shape = go_type(self.row, self.gvk).map(|shape| shape as &dyn json::Typed);
                json::decode_shallow_as(bytes, shape).map_err(json_error)
            }
            Media::Json if strict => {
                let (value, repeated) = json::decode_strict(bytes).map_err(json_error)?;
                Ok((value, repeated, false))
            }
            Media::Json => Ok((json::decode(bytes).map_err(json_error)?, Vec::new(), false)),
            Media::Yaml => {
                let decoded = yaml::decode_fully(bytes).map_err(|e| self.unrecognized(&e.to_string(), bytes))?;
                warnings.extend(decoded.warnings.iter().map(ToString::to_string));
                Ok((decoded.value, decoded.duplicates.filter(|_| strict).into_iter().collect(), false))
            }
            Media::Protobuf => Ok((self.parse_protobuf(bytes)?, Vec::new(), false)),
            Media::Cbor => Ok((self.parse_cbor(bytes)?, Vec::new(), false)),
        }
    }

    fn parse_protobuf(&self, bytes: &[u8]) -> Result<Value, Status> {
        let envelope = protobuf::envelope(bytes).map_err(|e| self.unrecognized(&e.to_string(), bytes))?;
        let older = OLDER.contains(&(envelope.api_version, self.gvk.kind));
        let api_version = if older { "" } else { envelope.api_version };
        // An invalid group version counts as unset here.
        let named = GroupVersion::parse(api_version).unwrap_or_default();
        let (group, version) = match named.version.as_str() {
            "" => (self.gvk.group, self.gvk.version),
            version => (named.group.as_str(), version),
        };
        let kind = if envelope.kind.is_empty() { self.gvk.kind } else { envelope.kind };
        let found = GvkRef::new(group, version, kind);
        if found != self.gvk {
            let other = builtin::by_gvk(found);
            let read = other.map_or(Ok(()), |id| protobuf::decode_raw(id, envelope.raw).map(drop));
            return Err(self.other_kind(found, || read.map_err(|e| DecodeError(e.to_string()))));
        }
        let no_message = || self.unhandled(no_message("unstructured.Unstructured"));
        let id = builtin::by_gvk(found).and_then(builtin::current).ok_or_else(no_message)?;
        protobuf::decode_sent(id, envelope.raw).map_err(|e| match e {
            protobuf::ProtoError::TooMany => Status::request_entity_too_large(TooLarge),
            e => self.unhandled(e),
        })
    }

    /// Returns the document's declared apiVersion and kind. For a custom resource, the keys must match exactly.
    fn type_of(&self, value: &Value, bytes: &[u8], media: Media) -> Result<(String, String), Status> {
        let text = matches!(media, Media::Json).then_some(bytes);
        let named = |key| type_text(value, key, text).map_err(|why| self.unrecognized(&why.to_string(), bytes));
        let (api_version, kind) = (named("apiVersion")?, named("kind")?);
        if self.row.built_in || self.gvk.kind != self.row.kind {
            return Ok((api_version, kind));
        }
        let own = |key: &str| value.str_at(&[key]).unwrap_or_default().to_owned();
        Ok((own("apiVersion"), own("kind")))
    }

    /// Fills in kind and apiVersion, or rejects a document of another kind.
    fn check_kind(
        &self,
        value: Value,
        bytes: &[u8],
        media: Media,
        validation: FieldValidation,
    ) -> Result<Value, Status> {
        let mut value = match value {
            Value::Null => Value::object(),
            Value::Object(_) => value,
            other => {
                return Err(self.unrecognized(&no_type_in(&other), bytes));
            }
        };
        let (api_version, kind) = self.type_of(&value, bytes, media)?;
        let expected = if self.gvk.group.is_empty() {
            self.gvk.version.to_owned()
        } else {
            format!("{}/{}", self.gvk.group, self.gvk.version)
        };
        let api_version = match api_version.split_once('/') {
            Some((_, rest)) if rest.contains('/') => {
                return Err(self.unrecognized(&format!("unexpected GroupVersion string: {api_version}"), bytes));
            }
            Some(("", version)) => version.to_owned(), // an empty group means the core group
            Some((group, "")) if group == self.gvk.group => expected.clone(),
            Some((_, "")) if self.row.built_in => {
                let (found, text) =
                    (if kind.is_empty() { self.gvk.kind } else { &kind }, String::from_utf8_lossy(bytes));
                return Err(Status::bad_request(format!(
                    "{found} in version \"\" cannot be handled as a {}: Object 'apiVersion' is missing in '{text}'",
                    self.gvk.kind
                )));
            }
            _ => api_version,
        };
        // A Scale is a built-in type, whatever its parent resource.
        if self.row.built_in || (self.gvk.kind != self.row.kind && (api_version.is_empty() || api_version == expected))
        {
            let older = OLDER.contains(&(api_version.as_str(), self.gvk.kind));
            let api_version = if api_version.is_empty() || older { expected.clone() } else { api_version };
            let kind = if kind.is_empty() { self.gvk.kind.to_owned() } else { kind };
            if kind != self.gvk.kind || api_version != expected {
                let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
                let found = GvkRef::new(group, version, &kind);
                return Err(self.other_kind(found, || check_readable(found, &value)));
            }
        } else {
            if kind.is_empty() {
                return Err(self.without_kind(bytes, validation));
            }
            if (api_version != expected || kind != self.gvk.kind) && self.gvk.kind == self.row.kind {
                // Metadata is decoded before the type is checked.
                schema::read_sent(&self.row.schema, &mut value.clone()).map_err(|why| {
                    let version = go_text::quote(api_version.rsplit('/').next().unwrap_or_default());
                    let wanted = self.gvk.kind;
                    Status::bad_request(format!("{kind} in version {version} cannot be handled as a {wanted}: {why}"))
                })?;
            }
            if api_version != expected {
                return Err(Status::bad_request(format!(
                    "the API version in the data ({api_version}) does not match the expected API version ({expected})"
                )));
            }
            if kind != self.gvk.kind {
                let name = value.str_at(&["metadata", "name"]).unwrap_or_default();
                let error = FieldError::invalid("kind", kind.as_str(), format!("must be {}", self.gvk.kind));
                return Err(Status::invalid(&GroupKind::new(self.gvk.group, kind.as_str()), name, vec![error]));
            }
        }
        let object = value.make_object();
        object.insert("kind", self.gvk.kind);
        object.insert("apiVersion", expected);
        Ok(value)
    }

    /// Builds the error for a custom resource without a kind. Strict decoding reports the type as unrecognized.
    fn without_kind(&self, bytes: &[u8], validation: FieldValidation) -> Status {
        let why = format!("Object 'Kind' is missing in '{}'", String::from_utf8_lossy(bytes));
        match validation {
            FieldValidation::Ignore => self.unhandled(why),
            FieldValidation::Warn | FieldValidation::Strict => self.unrecognized(&why, bytes),
        }
    }

    /// Rejects a document of another type as unknown, undecodable (`read` gives the reason), or not the expected type,
    /// in that order.
    fn other_kind(&self, found: GvkRef<'_>, read: impl FnOnce() -> Result<(), DecodeError>) -> Status {
        let GvkRef { group, version, kind } = found;
        let why = match other_kind(self.gvk, found, read) {
            Some(why) => why,
            None => {
                let [found, expected] = [(group, version), (self.gvk.group, self.gvk.version)]
                    .map(|(group, version)| GroupVersion::new(group, version).to_string());
                return Status::bad_request(format!(
                    "the API version in the data ({found}) does not match the expected API version ({expected})"
                ));
            }
        };
        let version = go_text::quote(version);
        Status::bad_request(format!("{kind} in version {version} cannot be handled as a {}: {why}", self.gvk.kind))
    }
}

/// Checks that a document decodes as the built-in type that it declares, returning the decoder's error if not.
pub fn check_readable(found: GvkRef<'_>, document: &Value) -> Result<(), DecodeError> {
    let Some(schema) = builtin::current_schema(found) else { return Ok(()) };
    schema::decode(schema, document.clone()).map(drop)
}

/// Returns upstream's error message for a document of an unexpected type, or `None` if it is another version of the
/// wanted type. `read` reports errors from decoding the document as its own type.
pub fn other_kind(
    wanted: GvkRef<'_>,
    found: GvkRef<'_>,
    read: impl FnOnce() -> Result<(), DecodeError>,
) -> Option<String> {
    let GvkRef { group, version, kind } = found;
    let scheme = Scheme::of_group(wanted.group);
    if !scheme.knows(found) {
        let api_version = GroupVersion::new(group, version);
        return Some(format!(
            "no kind {} is registered for version {} in scheme {:?}",
            go_text::quote(kind),
            go_text::quote(&api_version.to_string()),
            scheme.current_name()
        ));
    }
    if let Err(why) = read() {
        return Some(why.to_string());
    }
    (kind != wanted.kind).then(|| unconverted(wanted, found))
}

/// Returns upstream's error message for a registered kind that cannot be converted to the wanted one.
pub fn unconverted(wanted: GvkRef<'_>, found: GvkRef<'_>) -> String {
    let GvkRef { group, version, kind } = found;
    let package = package_of(wanted.group);
    let from_package = if group.is_empty() { "v1" } else { version };
    format!("converting ({from_package}.{kind}) to ({package}.{}): unknown conversion", wanted.kind)
}

/// Returns the upstream package that holds a group's internal types.
pub fn package_of(group: &str) -> &str {
    match group.split('.').next() {
        None | Some("") => "core",
        Some(package) => package,
    }
}

/// Returns the strict decoding errors of a built-in type's document, in source order.
fn in_order_of_text(bytes: &[u8], row: &Resource, kind: GvkRef<'_>) -> Vec<String> {
    let findings = go_type(row, kind).and_then(|shape| json::strict_findings(bytes, shape).ok());
    findings.unwrap_or_default().iter().map(ToString::to_string).collect()
}

/// Parses the text of a patch's result that repeats keys. Returns the document, and the strict decoding errors: all of
/// them for a built-in type, or else the duplicates.
///
/// # Errors
/// A value does not fit the type, even if a later one replaces it.
pub fn parse_repeating(text: &[u8], row: &Resource, kind: GvkRef<'_>) -> Result<(Value, Vec<String>), DecodeError> {
    let malformed = |error: json::JsonError| DecodeError(error.to_string());
    let Some(shape) = go_type(row, kind).filter(|_| row.built_in || kind.kind != row.kind) else {
        return json::decode_strict(text).map_err(malformed);
    };
    schema::check_text(shape, text)?;
    let (mut document, ..) = json::decode_shallow_as(text, Some(shape)).map_err(malformed)?;
    schema::raw::keep_text(&mut document, text);
    Ok((document, in_order_of_text(text, row, kind)))
}

/// Returns the type of a built-in kind's document: the row's own, or that of a subresource.
fn go_type<'r>(row: &'r Resource, kind: GvkRef<'_>) -> Option<&'r Schema> {
    if kind.kind == row.kind { Some(&*row.schema) } else { builtin::current_schema(kind) }
}

fn unknown_field(path: &str) -> String {
    format!("unknown field {}", go_text::quote(path))
}

/// Splits go-yaml's duplicate key error into one warning per line.
pub(crate) fn repeated_keys(text: &str) -> Vec<String> {
    text.lines().skip(1).map(|line| line.trim().to_owned()).collect()
}

/// Turns unknown and duplicate fields into warnings or an error, according to `fieldValidation`.
pub fn report(
    expected: &Expected<'_>,
    validation: FieldValidation,
    problems: Vec<String>,
    warnings: &mut Vec<String>,
) -> Result<(), Status> {
    match validation {
        FieldValidation::Ignore => {}
        FieldValidation::Warn => {
            for problem in problems {
                if problem.starts_with("yaml: unmarshal errors:") {
                    warnings.extend(repeated_keys(&problem));
                } else {
                    warnings.push(problem);
                }
            }
        }
        FieldValidation::Strict if problems.is_empty() => {}
        FieldValidation::Strict => {
            return Err(expected.unhandled(format!("strict decoding error: {}", problems.join(", "))));
        }
    }
    Ok(())
}

/// Returns the start of a body as upstream quotes it in errors: text if it looks like JSON, otherwise hex.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    const SHOWN: usize = 30;
    if bytes.is_empty() {
        return "<empty>".to_owned();
    }
    let more = if bytes.len() > SHOWN { " ..." } else { "" };
    let start = &bytes[..bytes.len().min(SHOWN)];
    if bytes.starts_with(b"{") {
        return String::from_utf8_lossy(start).into_owned() + more;
    }
    HEXLOWER.encode(start) + more
}

/// Returns upstream's error message for a Go type that cannot be encoded or decoded as protobuf.
pub fn no_message(go_type: &str) -> String {
    format!(
        "object *{go_type} does not implement the protobuf marshalling interface and cannot be encoded to a protobuf message"
    )
}

/// Checks that the body's namespace is omitted or matches the path.
pub fn check_namespace(object: &Value, namespace: &str, namespaced: bool) -> Result<(), Status> {
    let found = object.str_at(&["metadata", "namespace"]).unwrap_or("");
    if namespaced && !found.is_empty() && found != namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    Ok(())
}

/// Checks that the body's name is present and matches the path.
pub fn check_name(object: &Value, name: &str) -> Result<(), Status> {
    match object.str_at(&["metadata", "name"]).unwrap_or("") {
        "" => Err(Status::bad_request(format!(
            "the name of the object ({name} based on URL) was undeterminable: name must be provided"
        ))),
        found if found != name => Err(Status::bad_request(format!(
            "the name of the object ({found}) does not match the name on the URL ({name})"
        ))),
        _ => Ok(()),
    }
}
