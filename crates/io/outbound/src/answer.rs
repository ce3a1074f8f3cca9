//! Decodes webhook responses: an object of an expected kind, checked against that kind's schema.

mod reply;
mod schemas;

use apimachinery::{
    Value,
    config::{DocumentError, Unregistered},
    meta::{GroupVersion, GvkRef, go_text::WrongType},
    schema::{DecodeError, builtin},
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
pub(crate) enum AnswerError {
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

pub(crate) fn check_kind(
    api_version: &str,
    kind: &str,
    asked: ReviewKind<'_>,
    scheme: KnownKinds,
) -> Result<(), AnswerError> {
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
