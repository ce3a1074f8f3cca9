//! An in-flight request: its target, its user, and its unread body.

mod origin;
mod unread;

use std::{
    borrow::Cow,
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Instant,
};

use apimachinery::{
    Str,
    meta::status::Status,
    request::{Query, RequestInfo, resolve},
};
use audit::Recorder;
use auth::{Authorizer, User};
use http::{HeaderMap, HeaderValue, Method, Uri};
pub(crate) use origin::{audit_id_cut, client_address, protocol, source_ips};
use registry::options::{WriteKind, WriteOptions};
pub use unread::RequestBody;
pub(crate) use unread::{Rest, waits_to_send};

use crate::negotiate::ServesCbor;

/// A request, populated by pipeline filters and read by handlers.
///
/// Boxed because it moves through nested futures, each of which reserves space for it.
pub struct Request(Box<RequestParts>);

/// The components of a request.
pub struct RequestParts {
    /// The HTTP method.
    pub method: Method,
    /// The URI as sent. One over 64 KiB lacks its query, which is then only in `query`.
    pub uri: Uri,
    /// The headers.
    pub headers: HeaderMap,
    /// The query, decoded.
    pub query: Query,
    /// The resolved request attributes.
    pub info: RequestInfo,
    /// The requesting user. Anonymous until authentication has run.
    pub user: Arc<User>,
    /// The authorizer, for checks that only arise during handling.
    pub authorizer: Arc<dyn Authorizer>,
    /// The audit ID, either client-supplied or generated.
    pub audit_id: Str,
    /// The audit recorder.
    pub audit: Recorder,
    /// The response deadline, or `None` for watches and streams.
    pub deadline: Option<Instant>,
    /// The body, until it is consumed.
    pub body: Option<RequestBody>,
    /// Connection data: the peer, its certificates and the upgrade handle.
    pub extensions: http::Extensions,
}

impl RequestParts {
    /// Creates an anonymous, unaudited request with no body or deadline.
    pub fn new(method: Method, uri: Uri, headers: HeaderMap, authorizer: Arc<dyn Authorizer>) -> Self {
        let query = Query::parse(uri.query().unwrap_or(""));
        RequestParts {
            info: resolve(method.as_str(), uri.path(), &query),
            method,
            uri,
            headers,
            query,
            user: Arc::new(User::anonymous()),
            authorizer,
            audit_id: Str::default(),
            audit: Recorder::default(),
            deadline: None,
            body: None,
            extensions: http::Extensions::new(),
        }
    }
}

impl Deref for Request {
    type Target = RequestParts;

    fn deref(&self) -> &RequestParts {
        &self.0
    }
}

impl DerefMut for Request {
    fn deref_mut(&mut self) -> &mut RequestParts {
        &mut self.0
    }
}

impl From<RequestParts> for Request {
    fn from(parts: RequestParts) -> Self {
        Request(Box::new(parts))
    }
}

impl Request {
    /// Consumes the request and returns its parts.
    pub fn into_parts(self) -> RequestParts {
        *self.0
    }

    /// Returns the first value of a header as a string.
    pub fn header(&self, name: impl http::header::AsHeaderName) -> Option<&str> {
        std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// Parses and validates the options of a create, an update or a patch.
    pub fn write_options(&self, kind: WriteKind) -> Result<WriteOptions, Status> {
        WriteOptions::read(&self.query, self.header("user-agent").unwrap_or(""), kind)
    }

    /// Returns whether the server supports CBOR.
    pub fn serves_cbor(&self) -> bool {
        ServesCbor::is_in(&self.extensions)
    }
}

/// Replaces invalid UTF-8 in header values so that all of them are readable.
pub(crate) fn mend_headers(headers: &mut HeaderMap) {
    for value in headers.values_mut().filter(|value| !value.as_bytes().is_ascii()) {
        if let Cow::Owned(mended) = String::from_utf8_lossy(value.as_bytes())
            && let Ok(mended) = HeaderValue::from_bytes(mended.as_bytes())
        {
            *value = mended;
        }
    }
}
