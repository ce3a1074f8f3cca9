//! Deadline filter. Applies to all requests except watches and streams.

use std::{
    future::Future,
    pin::pin,
    time::{Duration, Instant},
};

use apimachinery::{
    meta::{duration::GoDuration, status::Status},
    request::Verb,
};
use futures_util::FutureExt as _;

use super::{Pipeline, Reply, StepRecorder, Stop};
use crate::{
    request::Request,
    response::{Response, deadline_exceeded},
};

/// Subresources with long-running requests.
const STREAMS: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// Non-resource paths with long-running requests.
const LASTING: [&str; 2] = ["/debug/pprof/", "/debug/storage/"];

/// Gives the request its deadline, unless it is long-running.
pub(super) fn step(
    pipeline: &Pipeline,
    request: &mut Request,
    recorder: &mut StepRecorder<'_>,
    reply: &mut Reply,
) -> Result<(), Stop> {
    if !pipeline.front.is_long_running(&request.info) {
        set(request, pipeline.request_timeout).inspect_err(|_| recorder.refused_early(request))?;
    }
    recorder.set_deadline(request.deadline);
    reply.deadline = request.deadline;
    reply.lasts = request.deadline.is_none();
    Ok(())
}

/// Sets the deadline from `--request-timeout`, or the client's `timeout` if shorter.
fn set(request: &mut Request, limit: Duration) -> Result<(), Status> {
    let info = &request.info;
    let is_stream = info.verb == Verb::Watch || info.is_resource && STREAMS.contains(&info.subresource.as_str());
    if is_stream || LASTING.iter().any(|path| info.path.starts_with(path)) {
        return Ok(());
    }
    let mut timeout = limit;
    if let Some(text) = request.query.get("timeout").filter(|t| !t.is_empty()) {
        let asked = GoDuration::parse(text)
            .map_err(|error| Status::bad_request(format!("invalid timeout specified in the request URL - {error}")))?;
        let asked = asked.to_std().unwrap_or_default();
        if !asked.is_zero() {
            timeout = asked.min(limit);
        }
    }
    let deadline = Some(Instant::now() + timeout);
    request.deadline = deadline;
    request.audit.set_deadline(deadline);
    Ok(())
}

/// Enforces the deadline on both producing the response and the client's reading of its body.
pub(super) async fn enforce(
    deadline: Option<Instant>,
    run: impl Future<Output = Result<Response, Status>>,
) -> Result<Response, Status> {
    let Some(deadline) = deadline else { return run.await };
    tokio::time::timeout_at(deadline.into(), run)
        .await
        .map(|answer| answer.map(|response| response.map(|body| body.until(Some(deadline)))))
        .unwrap_or_else(|_| Err(deadline_exceeded()))
}

/// Awaits an intermediate result within the request's deadline. Sets no timer in the common case where it is ready
/// immediately.
///
/// # Errors
/// The request's deadline is exceeded.
pub(super) async fn within<T>(deadline: Option<Instant>, run: impl Future<Output = T>) -> Result<T, Status> {
    let mut run = pin!(run);
    if let Some(done) = run.as_mut().now_or_never() {
        return Ok(done);
    }
    match deadline {
        Some(deadline) => tokio::time::timeout_at(deadline.into(), run).await.map_err(|_| deadline_exceeded()),
        None => Ok(run.await),
    }
}
