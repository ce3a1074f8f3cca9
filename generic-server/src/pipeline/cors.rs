//! CORS filter. Disabled unless `--cors-allowed-origins` is set.

use apimachinery::schema::pattern::Regex;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use super::{Pipeline, Stop};
use crate::{body::Body, request::Request, response::Response};

/// The parse error for an origin pattern that is not a valid regular expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OriginError(String);

/// The origins allowed to make cross-origin requests.
pub struct Cors(Vec<Regex>);

impl Cors {
    /// Takes the allowed origins as regular expressions in Go's syntax.
    ///
    /// # Errors
    /// A pattern is invalid.
    pub fn new(patterns: &[String]) -> Result<Self, OriginError> {
        let patterns: Result<_, _> = patterns.iter().map(|pattern| Regex::new(pattern)).collect();
        patterns.map(Cors).map_err(|e| OriginError(e.to_string()))
    }

    fn allows(&self, origin: &str) -> bool {
        self.0.iter().any(|pattern| pattern.is_match(origin))
    }

    /// Adds the CORS response headers if the origin is allowed.
    pub(super) fn mark(&self, origin: &str, headers: &mut HeaderMap) {
        if !self.allows(origin) {
            return;
        }
        let Ok(origin) = HeaderValue::from_str(origin) else { return };
        let set = |headers: &mut HeaderMap, name, value| headers.insert(name, HeaderValue::from_static(value));
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        set(headers, header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE, PATCH");
        set(
            headers,
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "Content-Type, Content-Length, Accept-Encoding, X-CSRF-Token, Authorization, X-Requested-With, If-Modified-Since",
        );
        set(headers, header::ACCESS_CONTROL_EXPOSE_HEADERS, "Date");
        set(headers, header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
    }
}

/// Answers a preflight request from an allowed origin.
pub(super) fn step(pipeline: &Pipeline, request: &Request) -> Result<(), Stop> {
    let Some(cors) = &pipeline.cors else { return Ok(()) };
    let is_allowed = |origin: &str| cors.allows(origin);
    if request.method != Method::OPTIONS || !request.header(header::ORIGIN).is_some_and(is_allowed) {
        return Ok(());
    }
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    Err(Stop::Response(response))
}
