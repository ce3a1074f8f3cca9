//! Sends a request once, and finds out how far it got if there is no response.

use std::{pin::pin, sync::Arc, time::Duration};

use http::{Request, Response};
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use tokio::time::{Instant, timeout};

use super::{ResponseBody, SendError, SendErrorKind, policy::Failure, replay::Replay, upload::Upload};
use crate::{balancer::SUSPICIOUS_WAIT, body::OutboundBody, connection::Activity, failure::find};

/// The interval at which a request that has not been written is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long the body of a request that was sent is kept for a resend. A request to a pod has no timeout, and could
/// otherwise hold the budget of all bodies for good.
const REPLAY_TIME: Duration = Duration::from_secs(60);

/// A failed attempt. It has no error if it was called off before anything was sent.
pub(super) struct Failed(pub(super) Failure, pub(super) Option<SendError>);

/// Sends a request. While it has no connection, `call_off` is told the time that has passed, and may end it.
pub(super) async fn attempt<F: Future<Output = Result<Response<ResponseBody>, SendError>>>(
    send: impl FnOnce(Request<OutboundBody>) -> F,
    mut request: Request<OutboundBody>,
    replay: &Replay,
    call_off: impl Fn(Duration) -> Option<Failure>,
) -> Result<Response<ResponseBody>, Failed> {
    let attempt = Attempt { connection: capture_connection(&mut request), begun: Instant::now() };
    let upload = Upload::of(&mut request, &attempt.connection);
    // hyper drops a request's extensions before it writes the first byte.
    let marker = Arc::new(());
    request.extensions_mut().insert(marker.clone());
    let is_queued = || Arc::strong_count(&marker) > 1;

    let mut sending = pin!(send(request));
    let outcome = loop {
        if let Ok(outcome) = timeout(CHECK_INTERVAL, &mut sending).await {
            break outcome;
        }
        match attempt.activity() {
            None if let Some(failure) = call_off(attempt.begun.elapsed()) => return Err(Failed(failure, None)),
            // A connection that ends fails the requests in its queue, but misses one that another thread is just adding.
            Some(activity) if activity.is_closed() && is_queued() => return Err(Failed(Failure::Stranded, None)),
            _ if is_queued() => {}
            _ => {
                if let Ok(outcome) = timeout(REPLAY_TIME, &mut sending).await {
                    break outcome;
                }
                replay.free_budget();
                break sending.await;
            }
        }
    };
    let response = outcome.map_err(|error| Failed(attempt.classify(&error), Some(error)))?;
    Ok(response.map(|body| body.answering(upload)))
}

struct Attempt {
    connection: CaptureConnection,
    begun: Instant,
}

impl Attempt {
    fn activity(&self) -> Option<Activity> {
        Activity::of(self.connection.connection_metadata().as_ref()?)
    }

    fn classify(&self, error: &SendError) -> Failure {
        let unsent = if error.kind() == SendErrorKind::Other { Failure::Refused } else { Failure::Unreachable };
        let Some(connection) = error.error.connect_info() else { return unsent };
        match find::<hyper::Error>(&error.error) {
            // Such an error may be that of the body's own source, whose sender could make it look like a refusal.
            Some(error) if error.is_user() => Failure::Broken,
            Some(error) if error.is_canceled() => unsent,
            Some(error) if connection.is_negotiated_h2() => find(error).map_or(Failure::Broken, classify_http2),
            Some(_) if Activity::of(connection).is_some_and(|it| it.is_stale(self.begun)) => Failure::Stale,
            _ => Failure::Broken,
        }
    }
}

impl Drop for Attempt {
    /// If the caller gives up on a silent connection, later requests get another. Its peer may be gone, which HTTP/2's
    /// pings take 45 s to show.
    fn drop(&mut self) {
        if self.begun.elapsed() >= SUSPICIOUS_WAIT
            && let Some(connection) = &*self.connection.connection_metadata()
            && Activity::of(connection).is_some_and(|it| it.silence() >= SUSPICIOUS_WAIT)
        {
            connection.poison();
        }
    }
}

fn classify_http2(error: &h2::Error) -> Failure {
    match error.reason() {
        _ if !error.is_remote() => Failure::Broken,
        Some(h2::Reason::NO_ERROR) if error.is_go_away() => Failure::Refused,
        // h2 also reports this for the streams that the server did take.
        _ if error.is_go_away() => Failure::Aborted,
        Some(h2::Reason::REFUSED_STREAM) => Failure::Refused,
        Some(h2::Reason::PROTOCOL_ERROR) => Failure::Aborted,
        _ => Failure::Broken,
    }
}
