//! Decodes webhook responses: an object of an expected kind, checked against that kind's schema.

mod reply;
mod schemas;

use apimachinery::{
    Value,
    config::{
        self, DocumentError, Unregistered, declared_type, field, named, object, read_document, string, text_map, texts,
    },
    meta::{GroupVersion, GvkRef, go_text::WrongType},
    schema::{self, DecodeError, Field, Schema, builtin},
};

pub use self::reply::Reply;
use self::reply::message;

/// The kind of a webhook's request and response objects.
#[derive(Clone, Copy, Debug)]
pub struct ReviewKind<'a> {
    /// The API group.
    pub group: &'a str,
    /// The version of the request.
    pub version: &'a str,
    /// The kind.
    pub kind: &'a str,
}

/// The kinds registered in upstream's client, whose errors distinguish them from unregistered kinds.
#[derive(Clone, Copy, Debug)]
pub enum KnownKinds {
    /// The admission and conversion kinds.
    Admission,
    /// All built-in kinds, with the registration site that upstream's errors cite.
    All(&'static str),
}

/// An error decoding a response. Displays the message of upstream's clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AnswerError {
    /// The response is not a valid document.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The response has a different kind or version.
    #[error("converting ({version}.{kind}) to ({asked_version}.{asked_kind}): unknown conversion")]
    OtherKind {
        /// The actual version.
        version: String,
        /// The actual kind.
        kind: String,
        /// The expected version.
        asked_version: String,
        /// The expected kind.
        asked_kind: String,
    },
    /// The response has an unregistered kind.
    #[error(transparent)]
    Unregistered(#[from] Unregistered),
    /// A field has the wrong type.
    #[error(transparent)]
    WrongType(#[from] WrongType),
}

/// Decodes the response to a review. If it declares no kind, the request's kind is assumed.
///
/// # Errors
/// The body is malformed, of another kind, or has a value of the wrong type. Returns upstream's message.
pub fn decode(body: &[u8], asked: ReviewKind<'_>, scheme: KnownKinds) -> Result<Value, DecodeError> {
    let reply = match asked.kind {
        // Most of it is custom resources, which upstream decodes into maps.
        "ConversionReview" => Reply::parse_unmerged(body)?,
        _ => Reply::parse(body)?,
    };
    GroupVersion::parse(&reply.api_version).map_err(message)?;
    check_kind(&reply.api_version, &reply.kind, asked, scheme).map_err(message)?;
    let shape = schemas::of(asked).ok_or_else(|| message(format!("{} is not a review", asked.kind)))?;
    reply.decode(shape).map_err(|error| in_version(error, asked))
}

/// Renames the v1 type in an error, for a review that shares the schema of v1.
fn in_version(error: DecodeError, asked: ReviewKind<'_>) -> DecodeError {
    let package = asked.group.trim_end_matches(".k8s.io");
    match error.0.rsplit_once("v1.") {
        Some((head, name))
            if builtin::by_name(&format!("io.k8s.api.{package}.v1.{name}")).and_then(builtin::current).is_some() =>
        {
            DecodeError(format!("{head}{}.{name}", asked.version))
        }
        _ => error,
    }
}

/// Decodes the body of an unsuccessful response, if it is a Status that reports a failure.
pub(crate) fn failure_status(body: &[u8]) -> Option<Value> {
    let reply = Reply::parse(body).ok().filter(|reply| reply.kind == "Status")?;
    reply.decode(&schemas::status()).ok().filter(|status| status.str_at(&["status"]) == Some("Failure"))
}

/// Parses a response and checks its kind, but not its members. [`decode_review`](crate::decode_review) does both.
///
/// # Errors
/// The body is malformed or of the wrong kind.
#[deprecated(note = "use `decode_review`")]
#[allow(deprecated, reason = "both are")]
pub fn read(body: &[u8], asked: ReviewKind<'_>) -> Result<Value, AnswerError> {
    read_by(body, asked, KnownKinds::Admission)
}

/// Like [`read`], with the given set of registered kinds.
///
/// # Errors
/// See [`read`].
#[deprecated(note = "use `decode_review`")]
pub fn read_by(body: &[u8], asked: ReviewKind<'_>, scheme: KnownKinds) -> Result<Value, AnswerError> {
    let document = read_document(body)?;
    let (api_version, kind) = declared_type(&document)?;
    check_kind(&api_version, &kind, asked, scheme).map(|()| document)
}

fn check_kind(api_version: &str, kind: &str, asked: ReviewKind<'_>, scheme: KnownKinds) -> Result<(), AnswerError> {
    let own = format!("{}/{}", asked.group, asked.version);
    let (api_version, kind) = match (api_version, kind) {
        // A Status is recognized under every version.
        (_, "Status") => ("v1", kind),
        ("", "") => (own.as_str(), asked.kind),
        ("", _) => (own.as_str(), kind),
        (_, "") => (api_version, asked.kind),
        declared => declared,
    };
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let is_review =
        group == asked.group && kind == asked.kind && (version == asked.version || matches!(version, "v1" | "v1beta1"));
    let is_known = match scheme {
        KnownKinds::Admission => (group, version, kind) == ("", "v1", "Status"),
        KnownKinds::All(_) => builtin::by_gvk(GvkRef::new(group, version, kind)).is_some(),
    };
    if is_review && version == asked.version {
        return Ok(());
    }
    if is_review || is_known {
        return Err(AnswerError::OtherKind {
            version: version.to_owned(),
            kind: kind.to_owned(),
            asked_version: asked.version.to_owned(),
            asked_kind: asked.kind.to_owned(),
        });
    }
    let registry = match scheme {
        KnownKinds::Admission => "pkg/util/webhook/client.go:71",
        KnownKinds::All(registry) => registry,
    };
    Err(Unregistered { api_version: api_version.to_owned(), kind: kind.to_owned(), registry }.into())
}

/// Formats the version and kind that a document declares, as Go prints them.
pub fn stated_kind(document: &Value) -> String {
    let text = |key: &str| document.str_at(&[key]).unwrap_or_default();
    let (group, version) = text("apiVersion").split_once('/').unwrap_or(("", text("apiVersion")));
    format!("{group}/{version}, Kind={}", text("kind"))
}

/// The expected type of a response field, with its Go type name.
#[derive(Clone, Copy, Debug)]
pub enum MemberType {
    /// A boolean.
    Bool,
    /// A string.
    Text(&'static str),
    /// An object.
    Object(&'static str),
    /// A list or map of strings.
    Texts(&'static str),
    /// A list of any type.
    List(&'static str),
}

/// Checks the field types in a review's response. `name` is the prefix of its Go type names.
///
/// # Errors
/// Reports the first field with the wrong type.
#[deprecated(note = "use `decode_review`")]
pub fn check_response(review: &Value, name: &str, members: &[(&str, MemberType)]) -> Result<(), WrongType> {
    check_part(review, "response", name, &format!("v1.{name}Response"), members)
}

/// Checks the types within one field of a document. `go_type` is that field's Go type: `v1.SubjectAccessReviewStatus`.
///
/// # Errors
/// Reports the first field with the wrong type.
#[deprecated(note = "use `decode_review`")]
pub fn check_members(
    document: &Value,
    member: &str,
    go_type: &str,
    members: &[(&str, MemberType)],
) -> Result<(), WrongType> {
    let name = go_type.rsplit('.').next().unwrap_or(go_type);
    check_part(document, member, name.trim_end_matches("Status"), go_type, members)
}

fn check_part(
    document: &Value,
    part: &str,
    name: &str,
    go_type: &str,
    members: &[(&str, MemberType)],
) -> Result<(), WrongType> {
    let Some(value) = document.get(part) else { return Ok(()) };
    let declared = |name: &str, field: Field| Field { name: name.into(), ..field };
    let members = members.iter().map(|(name, of)| declared(name, of.field()));
    let review = format!("{name}{}", if part == "response" { "Review" } else { "" });
    let shape = object(review, [declared(part, field("", object(go_type, members)))]);
    let mut only = Value::object();
    only.set(&[part], value.clone());
    schema::decode(&shape, only).map(drop).map_err(|error| WrongType::from_message(&error.0))
}

impl MemberType {
    /// Returns a nameless field of this type.
    fn field(self) -> Field {
        match self {
            MemberType::Bool => config::flag(""),
            MemberType::Text("[]uint8") => config::bytes(""),
            MemberType::Text(go_type) => field("", named(go_type, string())),
            MemberType::Object(go_type) => field("", object(go_type, [])),
            MemberType::Texts(go_type) if go_type.starts_with("map") => text_map(""),
            MemberType::Texts(_) => texts(""),
            MemberType::List(go_type) => field("", named(go_type, config::list("", Schema::default()).schema)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(deprecated, reason = "it must keep working")]
    fn an_answer_is_of_the_kind_that_was_asked() {
        let asked = ReviewKind { group: "admission.k8s.io", version: "v1", kind: "AdmissionReview" };
        let check = |body: &str, expect: Result<(), &str>| {
            let found = read(body.as_bytes(), asked).map(|_| ()).map_err(|why| why.to_string());
            assert_eq!(found, expect.map_err(str::to_owned), "{body}");
        };
        check("{}", Ok(()));
        check(r#"{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1"}"#, Ok(()));
        check("kind: AdmissionReview\napiVersion: admission.k8s.io/v1\n", Ok(()));
        check(r#"{"a":"#, Err("couldn't get version/kind; json parse error: unexpected end of JSON input"));
        let of_go = |found: &str| {
            format!(
                "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go value of type struct \
                 {{ APIVersion string \"json:\\\"apiVersion,omitempty\\\"\"; Kind string \"json:\\\"kind,omitempty\\\"\" }}"
            )
        };
        check("<html>", Err(&of_go("string")));
        check("[1]", Err(&of_go("array")));
        check(
            r#"{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/v1beta1"}"#,
            Err("converting (v1beta1.AdmissionReview) to (v1.AdmissionReview): unknown conversion"),
        );
        check(
            r#"{"kind":"Status","apiVersion":"v1"}"#,
            Err("converting (v1.Status) to (v1.AdmissionReview): unknown conversion"),
        );
        check(
            r#"{"kind":"Pod","apiVersion":"v1"}"#,
            Err(r#"no kind "Pod" is registered for version "v1" in scheme "pkg/util/webhook/client.go:71""#),
        );
    }
}
