//! Access that can be withdrawn while a request runs.

use std::{
    any::Any,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use apimachinery::{meta::status::Status, request::RequestInfo};
use async_trait::async_trait;
use auth::User;
use authn::TokenBasis;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use supervisor::WeakMap;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::body::{Body, BodyError};

/// The time between two checks of what a token stands on.
const TOKEN_INTERVAL: Duration = Duration::from_secs(2);

/// Decides whether a verified client certificate is still accepted. Access reviews have it as a request extension.
#[async_trait]
pub trait CertificateTracker: Send + Sync {
    /// Admits a connection's certificate, given as DER, until the grant is withdrawn.
    async fn admit(&self, certificate: &[u8]) -> Result<Grant, NotAdmitted>;

    /// Returns whether a user's `credential-id` names a certificate that is revoked, or may be.
    async fn has_revoked_certificate(&self, user: &User) -> bool;
}

/// The reason a verified certificate is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum NotAdmitted {
    /// The certificate of this user is revoked.
    #[error("the client certificate of {0:?} is revoked")]
    Revoked(String),
    /// It is not known to be revoked, but the list may be incomplete.
    #[error(
        "the list of revoked certificates is not loaded, because the store is unavailable or the list is \
         damaged; see /readyz/revocations"
    )]
    Unknown,
}

/// Follows the permissions that open streams depend on.
pub trait PermissionTracker: Send + Sync {
    /// Returns a number that changes with the policy.
    fn version(&self) -> u64;

    /// Follows a permission that was allowed at `version` or later. Returns `None` if nothing can withdraw it.
    fn track(self: Arc<Self>, user: &User, info: &RequestInfo, version: u64) -> Option<Arc<Grant>>;
}

/// The trackers of a server chain.
#[derive(Default)]
pub struct Trackers {
    /// Without it, a certificate is accepted until it expires.
    pub certificates: Option<Arc<dyn CertificateTracker>>,
    /// Without it, a stream is authorized only when it opens.
    pub permissions: Option<Arc<dyn PermissionTracker>>,
    /// Follows the tokens of open streams.
    pub tokens: TokenTracker,
}

/// Ends the streams of tokens whose basis is gone. It polls, because a deletion can also take effect as time passes.
pub struct TokenTracker {
    /// By the address of their basis, which each grant keeps in use.
    grants: WeakMap<usize, Grant>,
    /// All checks are due at multiples of the interval after this, so that an idle server wakes once for them.
    epoch: Instant,
}

impl Default for TokenTracker {
    fn default() -> Self {
        TokenTracker { grants: WeakMap::default(), epoch: Instant::now() }
    }
}

impl TokenTracker {
    /// Returns the grant that all streams with this basis share.
    pub(crate) fn track(&self, basis: &Arc<dyn TokenBasis>) -> Arc<Grant> {
        let mut is_new = false;
        let grant = self.grants.get_or_insert_with(Arc::as_ptr(basis).addr(), || {
            is_new = true;
            Grant::new(Arc::default(), basis.clone())
        });
        if is_new {
            let (basis, grant, epoch) = (basis.clone(), Arc::downgrade(&grant), self.epoch);
            let follow = move || follow_token(basis.clone(), grant.clone(), epoch);
            tokio::spawn(supervisor::supervise("watch-token", follow));
        }
        grant
    }
}

/// Checks a basis until it is gone, or its streams have closed.
async fn follow_token(basis: Arc<dyn TokenBasis>, grant: Weak<Grant>, epoch: Instant) {
    loop {
        let periods = epoch.elapsed().as_secs() / TOKEN_INTERVAL.as_secs() + 1;
        sleep_until(epoch + Duration::from_secs(periods * TOKEN_INTERVAL.as_secs())).await;
        let Some(withdrawal) = grant.upgrade().map(|grant| grant.withdrawal.clone()) else { return };
        if basis.is_gone().await {
            tracing::debug!(?basis, "ending the streams of a withdrawn token");
            return withdrawal.withdraw();
        }
    }
}

/// A tracker's end of a [`Grant`].
#[derive(Debug, Default)]
pub struct Withdrawal {
    /// Repeats the token's state, which takes a lock to read.
    is_done: AtomicBool,
    token: CancellationToken,
}

impl Withdrawal {
    /// Ends the requests that hold the grant.
    pub fn withdraw(&self) {
        self.is_done.store(true, Ordering::SeqCst);
        self.token.cancel();
    }
}

/// Access that lasts until its tracker withdraws it.
#[derive(Debug)]
pub struct Grant {
    withdrawal: Arc<Withdrawal>,
    _registration: Box<dyn Any + Send + Sync>,
}

impl Grant {
    /// Creates a grant. `registration` is dropped when no connection or request holds it any longer.
    pub fn new(withdrawal: Arc<Withdrawal>, registration: impl Any + Send + Sync) -> Self {
        Grant { withdrawal, _registration: Box::new(registration) }
    }

    /// Returns whether it has been withdrawn.
    pub fn is_withdrawn(&self) -> bool {
        self.withdrawal.is_done.load(Ordering::SeqCst)
    }
}

/// The grants that one request depends on.
#[derive(Clone, Default)]
pub(crate) struct Grants {
    pub(crate) certificate: Option<Arc<Grant>>,
    /// The token of a stream.
    pub(crate) token: Option<Arc<Grant>>,
    pub(crate) permissions: Vec<Arc<Grant>>,
    /// The room for its body.
    pub(crate) upload: Option<Arc<Grant>>,
    /// When a watch ends because its credential has expired.
    pub(crate) expiry: Option<Instant>,
}

/// The grants of a stream, to which its handler adds by asking the request's authorizer. It is a request extension.
#[derive(Clone, Default)]
pub(crate) struct StreamGrants(pub(crate) Arc<Mutex<Grants>>);

impl StreamGrants {
    /// Returns the grants that a request has so far, given its extensions. Only a stream has any.
    pub(crate) fn of(request: &http::Extensions) -> Grants {
        request.get::<Self>().map(|grants| grants.0.lock().clone()).unwrap_or_default()
    }
}

impl Grants {
    fn access(&self) -> impl Iterator<Item = &Arc<Grant>> {
        self.certificate.iter().chain(&self.token).chain(&self.permissions)
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Grant>> {
        self.access().chain(&self.upload)
    }

    fn cutoff(self) -> Cutoff {
        let wait = |grant: &Arc<Grant>| Box::pin(grant.withdrawal.token.clone().cancelled_owned());
        let timer = self.expiry.map(|expiry| Box::pin(sleep_until(expiry)));
        Cutoff { waits: self.all().map(wait).collect(), timer, grants: self, waker: None }
    }

    /// Returns them without the room for the body, whose loss has an error of its own.
    pub(crate) fn without_upload(self) -> Self {
        Grants { upload: None, ..self }
    }

    /// Returns the error for a request that has lost its access before it was answered.
    pub(crate) fn refusal(&self) -> Status {
        if self.permissions.iter().any(|grant| grant.is_withdrawn()) {
            Status::new(403, "Forbidden", "the permission for this request was withdrawn while it ran")
        } else {
            Status::unauthorized("Unauthorized")
        }
    }

    /// Waits until one of them is withdrawn.
    pub(crate) async fn withdrawn(self) {
        let mut cutoff = self.cutoff();
        poll_fn(|cx| if cutoff.is_due(cx) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Runs a stream's handler until its access is withdrawn. It allocates only if the handler has to wait.
    pub(crate) async fn unless_withdrawn<F: Future + Unpin>(&self, mut handler: F) -> Option<F::Output> {
        if self.access().any(|grant| grant.is_withdrawn()) {
            return None;
        }

        let mut cutoff = None;
        poll_fn(|cx| {
            if let Poll::Ready(output) = Pin::new(&mut handler).poll(cx) {
                return Poll::Ready(Some(output));
            }
            let cutoff = cutoff.get_or_insert_with(|| Box::new(self.clone().without_upload().cutoff()));
            if cutoff.is_due(cx) { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }

    /// Runs a handler until the certificate is revoked. Unlike [`Self::withdrawn`], it does not allocate.
    pub(crate) async fn unless_revoked<F: Future + Unpin>(&self, handler: F) -> Option<F::Output> {
        match &self.certificate {
            Some(grant) => grant.withdrawal.token.run_until_cancelled(handler).await,
            None => Some(handler.await),
        }
    }

    /// Ends a long-running body when one of them is withdrawn.
    pub(crate) fn limit(self, body: Body, ending: Ending) -> Body {
        if (self.all().next().is_none() && self.expiry.is_none()) || body.is_in_memory() {
            return body;
        }
        Body::wrap(Limited { body, cutoff: self.cutoff(), ending })
    }
}

/// How a body ends when access is withdrawn.
#[derive(Clone, Copy)]
pub(crate) enum Ending {
    /// As a watch does at its timeout. The client opens it again, and is told why it may not.
    Close,
    /// With an error, so that a part of a download does not pass for the whole.
    Abort,
}

/// Notices a withdrawal, without taking a lock for every event of a watch.
struct Cutoff {
    grants: Grants,
    waits: Vec<Pin<Box<WaitForCancellationFutureOwned>>>,
    timer: Option<Pin<Box<Sleep>>>,
    /// The waker that `waits` have.
    waker: Option<Waker>,
}

impl Cutoff {
    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
            self.waits.retain_mut(|wait| wait.as_mut().poll(cx).is_pending());
            self.waker = Some(cx.waker().clone());
        }
        self.grants.all().any(|grant| grant.is_withdrawn())
            || self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready())
    }
}

struct Limited {
    body: Body,
    cutoff: Cutoff,
    ending: Ending,
}

impl http_body::Body for Limited {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if !self.cutoff.is_due(cx) {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        Poll::Ready(match self.ending {
            Ending::Close => None,
            Ending::Abort => Some(Err("access was withdrawn".into())),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
