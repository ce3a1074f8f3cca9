//! Response extensions for components that record responses: the Status or object sent, and any tunnel opened.

mod disclosure;
pub(crate) mod managed_fields;

use std::sync::Arc;

use apimachinery::meta::status::Status;
use audit::{Recorder, Stage};
use bytes::Bytes;
use parking_lot::Mutex;

pub(crate) use self::disclosure::Exposure;
use crate::negotiate::Accepted;

/// A response extension holding the Status that is sent.
#[derive(Clone)]
pub(crate) struct SentStatus(pub(crate) Arc<Status>);

/// A response extension holding the message of a 5xx that is sent as plain text.
#[derive(Clone)]
pub(crate) struct SentError(pub(crate) Bytes);

/// A response extension marking the body as an API object.
#[derive(Clone)]
pub(crate) enum Shown {
    /// The body itself, in this encoding.
    Body(Accepted),
    /// The object's JSON in pieces, regardless of the body's encoding.
    Json {
        /// The JSON pieces.
        pieces: Vec<Bytes>,
        /// Whether managed fields are already omitted, if required.
        is_lean: bool,
    },
}

impl Shown {
    /// Wraps an object's JSON.
    pub(crate) fn json(pieces: Vec<Bytes>) -> Self {
        Shown::Json { pieces, is_lean: false }
    }
}

/// Emits the last event of a request when it is dropped.
pub(crate) struct Completion(pub(crate) Recorder);

impl Drop for Completion {
    fn drop(&mut self) {
        // Nothing waits for this event.
        drop(self.0.emit(Stage::ResponseComplete));
    }
}

/// A guard that holds a request's final event and metrics from the time its response is sent until its tunnel closes.
#[derive(Clone, Default)]
pub(crate) struct Tunnel(Arc<Mutex<Vec<Box<dyn Send>>>>);

/// A response extension holding the tunnel that the response opens.
#[derive(Clone)]
pub(crate) struct OfTunnel(pub(crate) Tunnel);

impl Tunnel {
    /// Drops a value when the tunnel closes, or with the last handle if it already has.
    pub(crate) fn hold(&self, value: Box<dyn Send>) {
        self.0.lock().push(value);
    }
}
