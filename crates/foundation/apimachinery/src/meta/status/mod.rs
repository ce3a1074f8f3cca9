//! `Status`: the error type of all handlers, serialized as metav1.Status.
//!
//! The constructors (in `errors`) use upstream's messages and are named after those in its api/errors package.

mod errors;
mod quotes;

use std::fmt;

pub use self::quotes::Quotes;
use super::{
    field_error::FieldError,
    gvk::GroupResource,
    refusal::{self, RefusalCause},
};
use crate::{Map, Str, Value, fields::shared_text, object};

/// The reasons of v1.36.
pub mod reason {
    #![allow(missing_docs, reason = "the names are the documentation: they are the wire texts themselves")]
    pub const UNAUTHORIZED: &str = "Unauthorized";
    pub const FORBIDDEN: &str = "Forbidden";
    pub const NOT_FOUND: &str = "NotFound";
    pub const ALREADY_EXISTS: &str = "AlreadyExists";
    pub const CONFLICT: &str = "Conflict";
    pub const GONE: &str = "Gone";
    pub const INVALID: &str = "Invalid";
    pub const SERVER_TIMEOUT: &str = "ServerTimeout";
    pub const STORE_READ_ERROR: &str = "StorageReadError";
    pub const TIMEOUT: &str = "Timeout";
    pub const TOO_MANY_REQUESTS: &str = "TooManyRequests";
    pub const BAD_REQUEST: &str = "BadRequest";
    pub const METHOD_NOT_ALLOWED: &str = "MethodNotAllowed";
    pub const NOT_ACCEPTABLE: &str = "NotAcceptable";
    pub const REQUEST_ENTITY_TOO_LARGE: &str = "RequestEntityTooLarge";
    pub const UNSUPPORTED_MEDIA_TYPE: &str = "UnsupportedMediaType";
    pub const INTERNAL_ERROR: &str = "InternalError";
    pub const EXPIRED: &str = "Expired";
    pub const SERVICE_UNAVAILABLE: &str = "ServiceUnavailable";

    pub(super) const ALL: [&str; 19] = [
        UNAUTHORIZED,
        FORBIDDEN,
        NOT_FOUND,
        ALREADY_EXISTS,
        CONFLICT,
        GONE,
        INVALID,
        SERVER_TIMEOUT,
        STORE_READ_ERROR,
        TIMEOUT,
        TOO_MANY_REQUESTS,
        BAD_REQUEST,
        METHOD_NOT_ALLOWED,
        NOT_ACCEPTABLE,
        REQUEST_ENTITY_TOO_LARGE,
        UNSUPPORTED_MEDIA_TYPE,
        INTERNAL_ERROR,
        EXPIRED,
        SERVICE_UNAVAILABLE,
    ];
}

/// A failure reported to the client, or a success for operations such as delete.
#[derive(Clone, Debug, Eq)]
pub struct Status {
    /// The HTTP status code. 0 means success and is not serialized; see [`Status::http_code`].
    pub code: u16,
    /// One of [`reason`], or a string from another server; empty if unknown.
    pub reason: Str,
    /// The human-readable message.
    pub message: String,
    /// The machine-readable details. `Some` of an empty [`Details`] serializes as an empty object, as upstream sends
    /// for some errors.
    pub details: Option<Box<Details>>,
    /// `metadata.continue`: the token that resumes an expired list without consistency; empty otherwise.
    pub continue_token: Str,
    /// What the text may quote, which decides whether the audit log and `status` show it.
    #[doc(hidden)]
    pub quotes: Quotes,
}

/// Compares what is sent.
impl PartialEq for Status {
    fn eq(&self, other: &Self) -> bool {
        let Status { code, reason, message, details, continue_token, quotes: _ } = self;
        (code, reason, message, details, continue_token)
            == (&other.code, &other.reason, &other.message, &other.details, &other.continue_token)
    }
}

/// The details of a [`Status`]. Empty fields are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The object's name.
    pub name: Str,
    /// Its group.
    pub group: Str,
    /// Its kind, or (for most reasons) its resource.
    pub kind: Str,
    /// Its uid.
    pub uid: Str,
    /// The causes of the failure.
    pub causes: Vec<Cause>,
    /// The retry delay in seconds; 0 if unspecified.
    pub retry_after_seconds: i32,
}

/// One cause of a failure. Empty fields are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cause {
    /// The machine-readable type, `FieldValueInvalid` and the like.
    pub reason: Str,
    /// The human-readable message.
    pub message: String,
    /// The field at fault.
    pub field: String,
}

impl Cause {
    /// Creates a cause without a field.
    pub fn new(reason: impl Into<Str>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into(), field: String::new() }
    }
}

impl From<&FieldError> for Cause {
    fn from(error: &FieldError) -> Self {
        Self { reason: Str::new_static(error.kind.reason()), message: error.body(), field: error.field.clone() }
    }
}

impl Details {
    fn of(resource: &GroupResource, name: &str) -> Self {
        Self { name: name.into(), group: resource.group.clone(), kind: resource.resource.clone(), ..Self::default() }
    }

    fn retry(seconds: i32) -> Self {
        Self { retry_after_seconds: seconds, ..Self::default() }
    }
}

impl Status {
    /// Creates a failure without details.
    pub fn new(code: u16, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            reason: Str::new_static(reason),
            message: message.into(),
            details: None,
            quotes: Quotes::Content,
            continue_token: Str::default(),
        }
    }

    /// Creates a success without a code, as a deletion returns with the object's details.
    pub fn success(details: Option<Details>) -> Self {
        Self {
            code: 0,
            reason: Str::default(),
            message: String::new(),
            details: details.map(Box::new),
            quotes: Quotes::Content,
            continue_token: Str::default(),
        }
    }

    /// Returns the HTTP response code.
    pub fn http_code(&self) -> u16 {
        if self.code == 0 { 200 } else { self.code }
    }

    /// Replaces the details.
    pub fn with_details(mut self, details: Details) -> Self {
        self.details = Some(Box::new(details));
        self
    }

    /// Appends a cause.
    pub fn with_cause(mut self, cause: Cause) -> Self {
        self.details.get_or_insert_default().causes.push(cause);
        self
    }

    /// Records the typed cause of a status that names no field. The status does not change.
    #[doc(hidden)]
    pub fn because(self, cause: impl FnOnce() -> RefusalCause) -> Self {
        let last = self.details.as_ref().and_then(|details| details.causes.last());
        refusal::record(last.map_or(&self.message, |last| &last.message), cause);
        self
    }

    /// Sets the retry delay.
    pub fn with_retry_after(mut self, seconds: i32) -> Self {
        self.details.get_or_insert_default().retry_after_seconds = seconds;
        self
    }

    /// Returns whether the reason is `reason`.
    pub fn is(&self, reason: &str) -> bool {
        self.reason == reason
    }

    /// Returns whether an object was not found.
    pub fn is_not_found(&self) -> bool {
        self.is(reason::NOT_FOUND)
    }

    /// Returns whether an object already existed.
    pub fn is_already_exists(&self) -> bool {
        self.is(reason::ALREADY_EXISTS)
    }

    /// Returns whether the write conflicted with another.
    pub fn is_conflict(&self) -> bool {
        self.is(reason::CONFLICT)
    }

    /// Returns the retry delay in seconds, if specified.
    pub fn retry_after(&self) -> Option<i32> {
        self.details.as_ref().map(|d| d.retry_after_seconds).filter(|s| *s > 0)
    }

    /// Returns the wire representation.
    pub fn to_value(&self) -> Value {
        let mut value = object! {
            "kind" => "Status",
            "apiVersion" => "v1",
            "metadata" => Value::object(),
            "status" => if self.code < 400 { "Success" } else { "Failure" },
        };
        let members = value.make_object();
        if self.code != 0 {
            members.insert("code", i64::from(self.code));
        }
        put(members, "message", &self.message);
        put(members, "reason", &self.reason);
        if let Some(details) = &self.details {
            members.insert("details", details.to_value());
        }
        if !self.continue_token.is_empty() {
            members.insert("metadata", object! { "continue" => &self.continue_token });
        }
        value
    }

    /// Parses the wire representation; `None` if it is not a Status. A failure's code defaults to 500.
    pub fn from_value(value: &Value) -> Option<Self> {
        if value.str_at(&["kind"]) != Some("Status") {
            return None;
        }
        if !matches!(value.str_at(&["apiVersion"]), Some("v1" | "meta.k8s.io/v1")) {
            return None;
        }
        let success = value.str_at(&["status"]) == Some("Success");
        let code = value.get("code").and_then(Value::as_i64).and_then(|c| u16::try_from(c).ok()).filter(|c| *c > 0);
        Some(Self {
            continue_token: value.str_at(&["metadata", "continue"]).unwrap_or("").into(),
            code: code.unwrap_or(if success { 0 } else { 500 }),
            reason: shared_text(value, &["reason"]),
            message: shared_text(value, &["message"]).into(),
            details: value.get("details").filter(|d| !d.is_null()).map(|d| Box::new(Details::from_value(d))),
            quotes: Quotes::Content,
        })
    }
}

fn put(members: &mut Map, key: &'static str, text: &str) {
    if !text.is_empty() {
        members.insert(Str::new_static(key), text);
    }
}

impl Details {
    fn to_value(&self) -> Value {
        let mut out = Map::new();
        put(&mut out, "name", &self.name);
        put(&mut out, "group", &self.group);
        put(&mut out, "kind", &self.kind);
        put(&mut out, "uid", &self.uid);
        if !self.causes.is_empty() {
            out.insert("causes", self.causes.iter().map(Cause::to_value).collect::<Value>());
        }
        if self.retry_after_seconds != 0 {
            out.insert("retryAfterSeconds", self.retry_after_seconds);
        }
        out.into()
    }

    fn from_value(value: &Value) -> Self {
        let causes = value.get("causes").and_then(Value::as_array).unwrap_or_default();
        Self {
            name: shared_text(value, &["name"]),
            group: shared_text(value, &["group"]),
            kind: shared_text(value, &["kind"]),
            uid: shared_text(value, &["uid"]),
            causes: causes.iter().map(Cause::from_value).collect(),
            retry_after_seconds: value
                .get("retryAfterSeconds")
                .and_then(Value::as_i64)
                .and_then(|s| i32::try_from(s).ok())
                .unwrap_or(0),
        }
    }
}

impl Cause {
    fn to_value(&self) -> Value {
        let mut out = Map::new();
        put(&mut out, "reason", &self.reason);
        put(&mut out, "message", &self.message);
        put(&mut out, "field", &self.field);
        out.into()
    }

    fn from_value(value: &Value) -> Self {
        Self {
            reason: shared_text(value, &["reason"]),
            message: shared_text(value, &["message"]).into(),
            field: shared_text(value, &["field"]).into(),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Status {}
