//! Decides which errors keep their text in the audit log and in `status`. Their readers may have no access to the objects.

use std::sync::Arc;

use apimachinery::{
    meta::status::{Quotes, Status},
    request::{RequestInfo, Verb},
};
use audit::Recorder;

/// What a request gives its errors to quote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// Nothing, since it has not reached a handler.
    Unhandled,
    /// Its URL and stored objects. It reads whole objects, so a 400 or a 422 can only be about the URL.
    Read,
    /// Its body and stored objects.
    Objects,
    /// Secrets or tokens.
    Credentials,
}

impl Exposure {
    /// Returns the exposure of a request that reaches its handler.
    pub(crate) fn of(info: &RequestInfo) -> Self {
        if matches!(&*info.resource, "secrets" | "tokenreviews") || &*info.subresource == "token" {
            Exposure::Credentials
        } else if info.subresource.is_empty() && matches!(info.verb, Verb::Get | Verb::List | Verb::Watch) {
            Exposure::Read
        } else {
            Exposure::Objects
        }
    }

    /// Returns the Status for the request's audit events.
    pub(crate) fn audited(self, status: Arc<Status>, audit: &Recorder) -> Arc<Status> {
        if audit.wants_response() || self.quotes(&status) != Quotes::Content {
            return status;
        }
        Arc::new(self.reduced(&status, audit))
    }

    /// Returns the message for `status`. Unlike the audit log, it shows no webhook's or policy's text.
    pub(crate) fn reported(self, status: &Status, audit: &Recorder) -> String {
        if matches!(self.quotes(status), Quotes::Names | Quotes::Verdict) {
            return status.message.clone();
        }
        self.reduced(status, audit).message
    }

    fn reduced(self, status: &Status, audit: &Recorder) -> Status {
        let refuser = audit.refuser();
        if self != Exposure::Credentials {
            return status.reduced(refuser.as_deref());
        }
        // The key of a Secret's entry may be a value that was put in the wrong place.
        let mut status = status.clone();
        for cause in status.details.iter_mut().flat_map(|details| &mut details.causes) {
            cause.field.truncate(cause.field.find('[').unwrap_or(cause.field.len()));
        }
        status.reduced(refuser.as_deref())
    }

    fn quotes(self, status: &Status) -> Quotes {
        match self {
            _ if status.code < 400 => Quotes::Names,
            Exposure::Unhandled => Quotes::Names,
            Exposure::Read if matches!(status.code, 400 | 422) => Quotes::Names,
            Exposure::Credentials if status.quotes != Quotes::Verdict => Quotes::Content,
            _ => status.quotes,
        }
    }
}
