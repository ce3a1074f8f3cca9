//! The aggregator's own requests to remote servers.

use std::time::Duration;

use bytes::Bytes;
use generic_server::Body;
use http::{HeaderValue, Response, StatusCode, header, uri::Authority};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use outbound::{Balancer, SendErrorKind, explanation, full, transport};
use tokio::time::timeout;

use crate::{
    backends::Backend,
    problem::{Cause, Problem},
};

/// The maximum size of a discovery or OpenAPI document, in bytes.
pub(crate) const LIMIT: usize = 64 << 20;
/// Upstream's message for a timeout.
pub(crate) const TIMED_OUT: &str = "context deadline exceeded";
/// The bytes that are read of an unsuccessful response, and the time for that.
const REFUSAL: (usize, Duration) = (16 << 10, Duration::from_millis(500));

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
    /// The status 404.
    Missing(Problem),
}

impl Get {
    /// Sends the request to this host and port of a backend, and returns the response as soon as it begins. With
    /// `others`, it goes to another endpoint if that one cannot be reached.
    pub(crate) async fn send(
        self,
        backend: &Backend,
        (authority, others): (&Authority, Option<&Balancer>),
        path: &str,
        etag: Option<&HeaderValue>,
    ) -> Result<Response<Body>, Problem> {
        let client = backend.client.as_ref().map_err(|why| Problem::new(Cause::Bundle, why))?;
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
        let request = request.body(full("")).map_err(Problem::document)?;
        let response = timeout(self.timeout, client.send_balanced(request, others)).await.map_err(|_| timed_out())?;
        Ok(response?.map(|body| Body::wrap(body.checked())))
    }

    /// Downloads a document unless it still has this ETag.
    pub(crate) async fn download(
        self,
        backend: &Backend,
        path: &str,
        etag: Option<&HeaderValue>,
    ) -> Result<Download, Problem> {
        let download = async {
            let authority = backend.authority()?;
            let response = self.send(backend, (&authority, Some(&backend.balancer)), path, etag).await?;
            match response.status() {
                StatusCode::OK => {}
                StatusCode::NOT_MODIFIED if etag.is_some() => return Ok(Download::Unchanged),
                StatusCode::NOT_FOUND => return Ok(Download::Missing(refusal(response).await)),
                _ => return Err(refusal(response).await),
            }
            let etag = response.headers().get(header::ETAG).cloned();
            let body = Limited::new(response.into_body(), LIMIT).collect().await;
            match body {
                Ok(body) => Ok(Download::Changed(body.to_bytes(), etag)),
                Err(error) if error.is::<LengthLimitError>() => Err(Problem::document("it is larger than 64 MiB")),
                Err(error) => {
                    let why = transport(&*error, authority.host(), authority.as_str());
                    Err(Problem::new(Cause::Transport(SendErrorKind::Other), why))
                }
            }
        };
        timeout(self.timeout, download).await.unwrap_or_else(|_| Err(timed_out()))
    }
}

fn timed_out() -> Problem {
    Problem::new(Cause::Timeout, TIMED_OUT)
}

/// Describes an unsuccessful response by its status and the server's own explanation.
pub(crate) async fn refusal(response: Response<Body>) -> Problem {
    let (status, mut body, mut start) = (response.status(), response.into_body(), Vec::new());
    let read = async {
        while start.len() < REFUSAL.0
            && let Some(Ok(frame)) = body.frame().await
        {
            start.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    };
    let _ = timeout(REFUSAL.1, read).await;
    Problem::refusal(status, &explanation(&start))
}

/// The failures in a row of something that is repeated for one backend.
#[derive(Default)]
pub(crate) struct Failures {
    count: u32,
    pub(crate) last: Option<Problem>,
}

impl Failures {
    /// The delay after the first failure, which then doubles.
    const BACKOFF: Duration = Duration::from_millis(500);

    /// Records an attempt. Logs a failure that differs from the one before.
    pub(crate) fn note(&mut self, backend: &Backend, document: &str, result: Result<(), Problem>) {
        let Err(error) = result else { return *self = Failures::default() };
        let error = error.context(&format!("its {document} is unusable"));
        if self.last.as_ref() != Some(&error) {
            tracing::warn!(
                apiservice = backend.name(),
                document,
                error = error.explained(&backend.service),
                response = error.response,
                "failed to fetch discovery or OpenAPI from an aggregated API server"
            );
        }
        *self = Failures { count: self.count.saturating_add(1), last: Some(error) };
    }

    /// Returns the time until the next attempt, which is `interval` at most and after a success.
    pub(crate) fn delay(&self, interval: Duration) -> Duration {
        backoff(self.count, interval)
    }
}

/// Returns the delay after this many failures in a row, which is `interval` at most and after none.
pub(crate) fn backoff(failures: u32, interval: Duration) -> Duration {
    failures.checked_sub(1).map_or(interval, |n| supervisor::Backoff::new(Failures::BACKOFF, interval).after(n.min(16)))
}
