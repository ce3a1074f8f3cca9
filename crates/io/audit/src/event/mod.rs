//! Audit events (`audit.k8s.io/v1`), each describing one stage of a request.

pub(crate) mod encode;
mod legacy;
#[cfg(test)]
mod tests;

use std::{borrow::Cow, collections::BTreeMap, net::IpAddr, sync::Arc};

use apimachinery::{
    Str,
    meta::{status::Status, time::Timestamp},
};
use bytes::Bytes;

use crate::level::Level;

/// A stage of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The request and user are known, but handling has not started.
    #[default]
    RequestReceived,
    /// The headers of a long-running response (watch, exec) are about to be sent.
    ResponseStarted,
    /// Nothing more will be sent.
    ResponseComplete,
    /// The server panicked.
    Panic,
}

impl Stage {
    /// All stages, in upstream's order.
    pub(crate) const ALL: [Stage; 4] =
        [Stage::RequestReceived, Stage::ResponseStarted, Stage::ResponseComplete, Stage::Panic];

    /// Returns the name used in policies and events.
    pub const fn name(self) -> &'static str {
        match self {
            Stage::RequestReceived => "RequestReceived",
            Stage::ResponseStarted => "ResponseStarted",
            Stage::ResponseComplete => "ResponseComplete",
            Stage::Panic => "Panic",
        }
    }
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct User {
    /// The name.
    pub name: Str,
    /// The UID.
    pub uid: Str,
    /// The groups.
    pub groups: Vec<Str>,
    /// Extra attributes, by key.
    pub extra: Vec<(Str, Vec<Str>)>,
}

/// The target object of a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ObjectReference {
    /// The resource.
    pub resource: Str,
    /// The namespace.
    pub namespace: Str,
    /// The name, from the path or the request object.
    pub name: Str,
    /// The UID in the request.
    pub uid: Str,
    /// The API group.
    pub group: Str,
    /// The API version.
    pub version: Str,
    /// The resourceVersion in the request.
    pub resource_version: Str,
    /// The subresource.
    pub subresource: Str,
}

/// A JSON request or response body.
#[derive(Clone, Debug)]
pub enum Document {
    /// Pieces of compact JSON that is known to be valid.
    Json(Vec<Bytes>),
    /// Client input, which must be parsed and compacted so that its newlines cannot start a log line.
    Foreign(Bytes),
}

impl Document {
    pub(crate) fn len(&self) -> usize {
        match self {
            Document::Json(pieces) => pieces.iter().map(Bytes::len).sum(),
            Document::Foreign(text) => text.len(),
        }
    }
}

/// An error encoding an event as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub String);

/// An event in the encodings that backends need.
pub(crate) struct Prepared {
    /// The audit level.
    pub(crate) level: Level,
    /// The stage.
    pub(crate) stage: Stage,
    /// The log line.
    pub(crate) line: Result<Bytes, Failure>,
    /// The line without bodies, if it exceeds a backend's limit.
    pub(crate) lean: Option<Bytes>,
    /// The legacy line, if a backend uses that format.
    pub(crate) legacy: Option<Bytes>,
}

/// An audit event under construction.
#[derive(Clone, Debug, Default)]
pub struct Event {
    pub(crate) level: Level,
    pub(crate) id: Str,
    pub(crate) stage: Stage,
    pub(crate) uri: Str,
    pub(crate) verb: Str,
    pub(crate) user: User,
    pub(crate) impersonated: Option<(User, &'static str)>,
    pub(crate) source_ips: Vec<IpAddr>,
    pub(crate) user_agent: Str,
    pub(crate) object: Option<ObjectReference>,
    /// The response code, or 0 before there is a response.
    pub(crate) code: u16,
    /// The response body, if it is a Status.
    pub(crate) status: Option<Arc<Status>>,
    pub(crate) request: Option<Document>,
    pub(crate) response: Option<Document>,
    pub(crate) received: Option<Timestamp>,
    pub(crate) staged: Option<Timestamp>,
    pub(crate) annotations: BTreeMap<Cow<'static, str>, Str>,
}

impl Event {
    /// Adds an annotation. The first value for a key wins.
    pub(crate) fn annotate(&mut self, key: Cow<'static, str>, value: Str) {
        match self.annotations.get(&key) {
            None => drop(self.annotations.insert(key, value)),
            Some(own) if *own == value => {}
            Some(_) => tracing::warn!(
                %key,
                audit_id = %self.id,
                "duplicate audit annotation key, keeping the first value"
            ),
        }
    }

    /// Returns the size of the bodies, in bytes.
    pub(crate) fn size_of_bodies(&self) -> usize {
        [&self.request, &self.response].into_iter().flatten().map(Document::len).sum()
    }
}
