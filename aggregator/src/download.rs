//! The aggregator's own requests to remote servers.

use std::time::Duration;

use bytes::Bytes;
use generic_server::Body;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use outbound::{full, root_cause};
use tokio::time::timeout;

use crate::backends::Backend;

/// The maximum size of a discovery or OpenAPI document, in bytes.
pub(crate) const LIMIT: usize = 64 << 20;
/// Upstream's message for a timeout.
pub(crate) const TIMED_OUT: &str = "context deadline exceeded";

/// A kind of request.
#[derive(Clone, Copy)]
pub(crate) struct Get {
    pub(crate) user: &'static str,
    pub(crate) group: Option<&'static str>,
    pub(crate) accept: Option<&'static str>,
    /// The time for the whole response.
    pub(crate) timeout: Duration,
}

/// The response to a request for a document.
pub(crate) enum Download {
    /// The document still has the ETag that was sent.
    Unchanged,
    /// The document, and its ETag.
    Changed(Bytes, Option<HeaderValue>),
    /// Any other status.
    Refused(StatusCode),
}

impl Get {
    /// Sends the request to this host and port of a backend, and returns the response as soon as it begins.
    pub(crate) async fn send(
        self,
        backend: &Backend,
        authority: &str,
        path: &str,
        etag: Option<&HeaderValue>,
    ) -> Result<Response<Body>, String> {
        let client = backend.client.as_ref().map_err(Clone::clone)?;
        let mut request = http::Request::get(format!("https://{authority}{path}")).header("x-remote-user", self.user);
        if let Some(accept) = self.accept {
            request = request.header(header::ACCEPT, accept);
        }
        if let Some(group) = self.group {
            request = request.header("x-remote-group", group);
        }
        if let Some(etag) = etag {
            request = request.header(header::IF_NONE_MATCH, etag);
        }
        let request = request.body(full("")).map_err(|error| error.to_string())?;
        let response = timeout(self.timeout, client.send(request)).await.map_err(|_| TIMED_OUT)?;
        Ok(response.map_err(|error| root_cause(&error))?.map(Body::wrap))
    }

    /// Downloads a document unless it still has this ETag.
    pub(crate) async fn download(
        self,
        backend: &Backend,
        path: &str,
        etag: Option<&HeaderValue>,
    ) -> Result<Download, String> {
        let download = async {
            let authority = backend.authority()?;
            let response = self.send(backend, &authority, path, etag).await?;
            match response.status() {
                StatusCode::OK => {}
                StatusCode::NOT_MODIFIED if etag.is_some() => return Ok(Download::Unchanged),
                other => return Ok(Download::Refused(other)),
            }
            let etag = response.headers().get(header::ETAG).cloned();
            let body = Limited::new(response.into_body(), LIMIT).collect().await;
            Ok(Download::Changed(body.map_err(|error| error.to_string())?.to_bytes(), etag))
        };
        let downloaded = timeout(self.timeout, download).await.unwrap_or_else(|_| Err(TIMED_OUT.to_owned()));
        downloaded.map_err(|why: String| format!("{path}: {why}"))
    }
}

/// The failures in a row of something that is repeated for one backend.
#[derive(Default)]
pub(crate) struct Failures {
    count: u32,
    last: String,
}

impl Failures {
    /// The delay after the first failure, which then doubles.
    const BACKOFF: Duration = Duration::from_millis(500);

    /// Records an attempt. Logs a failure that differs from the one before.
    pub(crate) fn note(&mut self, backend: &Backend, document: &str, result: Result<(), String>) {
        let Err(error) = result else { return *self = Failures::default() };
        if error != self.last {
            tracing::warn!(
                apiservice = backend.name(),
                document,
                error,
                "failed to fetch discovery or OpenAPI from an aggregated API server; check its pods and Service"
            );
        }
        *self = Failures { count: self.count.saturating_add(1), last: error };
    }

    /// Returns the time until the next attempt, which is `interval` at most and after a success.
    pub(crate) fn delay(&self, interval: Duration) -> Duration {
        backoff(self.count, interval)
    }
}

/// Returns the delay after this many failures in a row, which is `interval` at most and after none.
pub(crate) fn backoff(failures: u32, interval: Duration) -> Duration {
    failures.checked_sub(1).map_or(interval, |n| Failures::BACKOFF.saturating_mul(1 << n.min(16)).min(interval))
}
