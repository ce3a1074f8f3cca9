//! Calls from this server to itself, which need no connection and no credentials.

use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tokio::{sync::Semaphore, task::JoinSet};

use crate::body::{BoxError, OutboundBody};

/// The maximum number of calls in progress. It ends the recursion of a webhook whose own request is admitted by it.
/// Each of the default 600 seats may call three validating webhooks at once. A recursion costs the square of this.
const MAX_CALLS: usize = 2000;

type Handling = BoxFuture<'static, Response<OutboundBody>>;

/// The server's own request handler.
pub(crate) struct Loopback {
    handle: Box<dyn Fn(Request<Bytes>) -> Option<Handling> + Send + Sync>,
    calls: Semaphore,
}

impl Loopback {
    pub(crate) fn new<F, B>(handle: impl Fn(Request<Bytes>) -> Option<F> + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Response<B>> + Send + 'static,
        B: http_body::Body<Data = Bytes, Error = BoxError> + Send + 'static,
    {
        let erase = |response: Response<B>| response.map(B::boxed_unsync);
        let handle = move |request| handle(request).map(|handling| handling.map(erase).boxed());
        Loopback { handle: Box::new(handle), calls: Semaphore::new(MAX_CALLS) }
    }

    /// Serves a request. It is canceled when the future is dropped.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<OutboundBody>, String> {
        let _call = self.calls.try_acquire().map_err(|_| "too many calls from the server to itself")?;
        // In a task of its own, a nested request does not deepen the caller's stack.
        let mut task = JoinSet::new();
        task.spawn((self.handle)(request).ok_or("the server is shutting down")?);
        task.join_next().await.and_then(Result::ok).ok_or_else(|| "EOF".to_owned())
    }
}
