//! CORS filter. Disabled unless `--cors-allowed-origins` is set.

use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use regex_automata::meta::Regex;

use super::{Pipeline, Stop};
use crate::{body::Body, request::Request, response::Response};

/// The parse error for an origin pattern that is not a valid regular expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OriginError(String);

/// The origins allowed to make cross-origin requests.
pub struct Cors(Regex);

impl Cors {
    /// Compiles the regular expressions for allowed origins.
    ///
    /// # Errors
    /// A pattern is invalid.
    pub fn new(patterns: &[String]) -> Result<Self, OriginError> {
        Regex::new_many(patterns).map(Cors).map_err(|e| OriginError(e.to_string()))
    }

    /// Adds the CORS response headers if the origin is allowed.
    pub(super) fn mark(&self, origin: &str, headers: &mut HeaderMap) {
        if !self.0.is_match(origin) {
            return;
        }
        let Ok(origin) = HeaderValue::from_bytes(origin.as_bytes()) else { return };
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
    let Some(Cors(allowed)) = &pipeline.cors else { return Ok(()) };
    let is_allowed = |origin: &str| allowed.is_match(origin);
    if request.method != Method::OPTIONS || !request.header(header::ORIGIN).is_some_and(is_allowed) {
        return Ok(());
    }
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    Err(Stop::Response(response))
}
