//! A finding with its typed cause.

use std::ops::{Deref, DerefMut};

use apimachinery::{
    Str, json,
    meta::{BadValue, FieldErrorKind, refusal::RefusalCause},
};

use crate::outcome::Finding;

/// A finding whose severity may still change. That depends on its cause, and not on its message.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) finding: Finding,
    pub(crate) cause: Cause,
    /// The admission plugin that has found it, or else empty.
    pub(crate) plugin: &'static str,
    /// The source of the policy's validation that has failed.
    pub(crate) validation: Option<Str>,
    /// Whether it is known to hold whatever the document's unknown values are.
    pub(crate) is_certain: bool,
}

/// What a finding is due to.
#[derive(Clone, Debug)]
pub(crate) enum Cause {
    /// The server has given this cause.
    Server(RefusalCause),
    /// The API was removed in this minor version.
    Removed(u32),
    /// The JSON schema that stands in for a CRD lacks the field.
    NotInSchema,
    /// An internal error, as when a server-side apply cannot be merged. The field is only a guess, for the report.
    Internal,
    /// Nothing more is known than the finding's rule.
    Other,
}

impl Found {
    /// Returns the value that a field error shows.
    pub(crate) fn value(&self) -> Option<&BadValue> {
        match &self.cause {
            Cause::Server(RefusalCause::Field(_, value)) => Some(value),
            _ => None,
        }
    }

    /// Returns that value, if it is a string.
    pub(super) fn text(&self) -> Option<&str> {
        match self.value()? {
            BadValue::Value(value) => value.as_str(),
            _ => None,
        }
    }

    /// Returns that value as JSON, or in the format of its type. It is empty if there is none.
    pub(crate) fn encoded_value(&self) -> String {
        match self.value() {
            Some(BadValue::Value(value)) => json::encode_text(value),
            Some(BadValue::Verbatim(text)) => text.to_string(),
            _ => String::new(),
        }
    }

    /// Returns whether it shows that a document is incomplete, or keeps that from being found out.
    pub(crate) fn may_be_incomplete(&self) -> bool {
        self.is_required() || matches!(self.cause, Cause::Removed(_))
    }

    /// Returns the kind of a field error, or the kind that a CEL rule asks for.
    pub(super) fn kind(&self) -> Option<FieldErrorKind> {
        match self.cause {
            Cause::Server(RefusalCause::Field(kind, _)) => Some(kind),
            Cause::Server(RefusalCause::Rule { kind, .. }) => kind,
            _ => None,
        }
    }

    pub(crate) fn is_required(&self) -> bool {
        self.kind() == Some(FieldErrorKind::Required)
    }

    /// Returns whether a schema refuses a null. The value of such an error is the name of the type that was found.
    pub(super) fn is_null(&self) -> bool {
        self.kind() == Some(FieldErrorKind::TypeInvalid) && self.text() == Some("null")
    }
}

impl From<Finding> for Found {
    fn from(finding: Finding) -> Self {
        Found { finding, cause: Cause::Other, plugin: "", validation: None, is_certain: false }
    }
}

impl Deref for Found {
    type Target = Finding;

    fn deref(&self) -> &Finding {
        &self.finding
    }
}

impl DerefMut for Found {
    fn deref_mut(&mut self) -> &mut Finding {
        &mut self.finding
    }
}

/// Takes findings that have no typed cause.
pub(crate) fn plain(findings: impl IntoIterator<Item = Finding>) -> Vec<Found> {
    findings.into_iter().map(Found::from).collect()
}

/// Returns the findings as reports get them.
pub(crate) fn reported(found: Vec<Found>) -> Vec<Finding> {
    found.into_iter().map(|found| found.finding).collect()
}
