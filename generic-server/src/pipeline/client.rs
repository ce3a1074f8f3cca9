//! The client with which a server's own components call it, without a connection: the controllers, `--manifests-dir`
//! and `validate`.

use std::{fmt::Display, sync::Arc, time::Duration};

use apimachinery::{codec::json, meta::status::Status};
use auth::User;
use bytes::Bytes;
use http::{
    Response, StatusCode,
    header::{RETRY_AFTER, WARNING},
    request::Builder,
};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::Pipeline;
use crate::body::Body;

/// The characters that are escaped in a segment of a path.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

/// Escapes a name as a path segment.
pub fn segment(name: &str) -> impl Display + '_ {
    utf8_percent_encode(name, SEGMENT)
}

/// Sends requests through a pipeline as one user. It keeps the server alive, so a lasting component makes one for each call.
pub struct LocalClient {
    pipeline: Arc<Pipeline>,
    user: Arc<User>,
    max_response: usize,
    plain_error: fn(StatusCode, &str) -> Status,
}

impl LocalClient {
    /// Creates a client. `plain_error` describes a failure whose body is text instead of a Status.
    pub fn new(pipeline: Arc<Pipeline>, user: Arc<User>, plain_error: fn(StatusCode, &str) -> Status) -> Self {
        Self { pipeline, user, max_response: usize::MAX, plain_error }
    }

    /// Limits the bytes that are read of a response, which may come from an aggregated server.
    #[must_use]
    pub fn max_response(self, max_response: usize) -> Self {
        Self { max_response, ..self }
    }

    /// Sends a request, and returns once the response has begun.
    ///
    /// # Errors
    /// The request's path or one of its headers is malformed.
    pub async fn send(&self, request: Builder, body: Bytes) -> Result<LocalResponse, Status> {
        let request = request.body(body).map_err(|error| Status::bad_request(error.to_string()))?;
        let response = self.pipeline.clone().handle_as(self.user.clone(), request).await;
        Ok(LocalResponse { response, max_response: self.max_response, plain_error: self.plain_error })
    }
}

/// A response whose body has not been read.
pub struct LocalResponse {
    response: Response<Body>,
    max_response: usize,
    plain_error: fn(StatusCode, &str) -> Status,
}

impl LocalResponse {
    /// Returns whether the request has created its object.
    pub fn is_created(&self) -> bool {
        self.response.status() == StatusCode::CREATED
    }

    /// Returns the texts of its warnings.
    pub fn warnings(&self) -> Vec<String> {
        self.response.headers().get_all(WARNING).iter().map(|header| warning_text(header.as_bytes())).collect()
    }

    /// Returns the delay after which the server asks to repeat a failed request.
    pub fn retry_after(&self) -> Option<Duration> {
        if self.response.status().is_success() {
            return None;
        }
        self.response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok().map(Duration::from_secs)
    }

    /// Returns the body, which may still be streaming.
    ///
    /// # Errors
    /// The server's refusal.
    pub async fn stream(self) -> Result<Body, Status> {
        let (head, body) = self.response.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let body = collect(body, self.max_response).await?;
        let status = json::decode(&body).ok().as_ref().and_then(Status::from_value);
        Err(status.unwrap_or_else(|| (self.plain_error)(head.status, String::from_utf8_lossy(&body).trim())))
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// The server's refusal, or the body breaks off or is too large.
    pub async fn read(self) -> Result<Bytes, Status> {
        let max_response = self.max_response;
        collect(self.stream().await?, max_response).await
    }
}

async fn collect(body: Body, max_bytes: usize) -> Result<Bytes, Status> {
    Ok(Limited::new(body, max_bytes).collect().await.map_err(Status::internal_error)?.to_bytes())
}

/// Returns the text of a Warning header.
pub(crate) fn warning_text(header: &[u8]) -> String {
    let header = String::from_utf8_lossy(header);
    let quoted = header.split_once('"').and_then(|(_, rest)| rest.strip_suffix('"')).unwrap_or(&header);
    let (mut text, mut characters) = (String::new(), quoted.chars());
    while let Some(character) = characters.next() {
        text.extend(if character == '\\' { characters.next() } else { Some(character) });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(code: u16, body: &'static str) -> LocalResponse {
        let response = Response::builder().status(code).header(RETRY_AFTER, "2").header(WARNING, r#"299 - "a \"b\"""#);
        let response = response.body(Body::from(Bytes::from_static(body.as_bytes()))).expect("a response");
        LocalResponse { response, max_response: 200, plain_error: |code, text| Status::new(code.as_u16(), "", text) }
    }

    #[tokio::test]
    async fn a_failure_is_its_status_or_else_its_text() {
        let conflict =
            r#"{"kind":"Status","apiVersion":"v1","status":"Failure","message":"m","reason":"Conflict","code":409}"#;
        for (code, body, message) in [(409, conflict, "m"), (404, "404 page not found\n", "404 page not found")] {
            assert_eq!(response(code, body).retry_after(), Some(Duration::from_secs(2)));
            let status = response(code, body).read().await.expect_err("a failure");
            assert_eq!((status.code, &*status.message), (code, message));
        }
    }

    #[tokio::test]
    async fn a_success_is_read_up_to_the_limit() {
        let success = response(200, "{}");
        assert_eq!((success.warnings(), success.retry_after()), (vec![r#"a "b""#.to_owned()], None));
        assert_eq!(success.read().await.expect("a body"), "{}");
        assert!(LocalResponse { max_response: 1, ..response(200, "{}") }.read().await.is_err());
    }
}
