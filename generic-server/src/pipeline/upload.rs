//! Bounds the bodies that arrive while their requests wait in a step, or for a backend.
//!
//! An HTTP/2 client may fill a stream's window before anything reads it, and a connection has room for all its streams.
//! So a request that has to wait reserves that much. Over HTTP/1.1, such a body stays in the socket.

use std::{pin::Pin, sync::Arc, task::Poll};

use apimachinery::meta::status::Status;
use auth::User;
use http_body::Body as _;

use super::Stop;
use crate::{
    grants::{Grant, Grants},
    memory::{Buffered, unless_evicted},
    request::Request,
    transport::{Peer, STREAM_WINDOW},
};

/// The size up to which a body is not counted, because its request takes about as much.
const FREE: u64 = 16 << 10;

/// The user of a request as far as it is known, and the most bytes of its body that can arrive unread, if they count.
pub(super) struct Upload(Option<(Arc<User>, usize)>);

impl Upload {
    pub(super) fn of(request: &Request) -> Self {
        let Some(body) = &request.body else { return Upload(None) };
        let length = body.size_hint().upper().unwrap_or(u64::MAX);
        let counts = length > FREE && request.extensions.get::<Peer>().is_some_and(|peer| peer.http2);
        Upload(counts.then(|| (request.user.clone(), length.min(STREAM_WINDOW.into()) as usize)))
    }

    /// Runs a step. If it has to wait, and the body finds no room or is evicted, the request ends with a 429.
    pub(super) async fn during(self, mut step: Pin<&mut impl Future<Output = Result<(), Stop>>>) -> Result<(), Stop> {
        let Some((user, bytes)) = self.0 else { return step.await };
        if let Poll::Ready(outcome) = futures_util::poll!(step.as_mut()) {
            return outcome;
        }
        let reserved = Buffered::unread(&user.name, bytes)?;
        unless_evicted(&mut Some(reserved), step).await?
    }
}

/// Reserves room for the body of a long-running request, which neither a seat nor a deadline bounds.
pub(super) fn step(request: &mut Request) -> Result<Option<Arc<Grant>>, Stop> {
    if request.deadline.is_none()
        && let Upload(Some((user, bytes))) = Upload::of(request)
        && let Some(body) = &mut request.body
    {
        let (reserved, grant) = Buffered::streamed(&user.name, bytes)?;
        body.hold(Box::new(reserved));
        return Ok(Some(Arc::new(grant)));
    }
    Ok(None)
}

/// Runs a handler until its body is evicted. The outcome is then unknown, so the error invites no retry.
pub(super) async fn enforce<T>(
    upload: Option<Arc<Grant>>,
    handler: Pin<&mut impl Future<Output = Result<T, Status>>>,
) -> Result<T, Status> {
    if upload.is_none() {
        return handler.await;
    }
    let evicted = Box::pin(Grants { upload, ..Grants::default() }.withdrawn());
    tokio::select! {
        served = handler => served,
        () = evicted => {
            Err(Status::service_unavailable("the backend has not answered this upload, and other uploads need its room"))
        }
    }
}
