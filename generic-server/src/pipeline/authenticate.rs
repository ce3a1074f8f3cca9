//! Authentication filter. Tries the front proxy, client certificate, and bearer token in order. The first success wins,
//! the first rejection ends the request with a 401, and unidentified clients are anonymous if that is allowed.

use std::{collections::HashSet, sync::Arc, time::Instant};

use apimachinery::{
    Str,
    meta::{Timestamp, status::Status},
    request::Verb,
};
use auth::User;
use authn::{
    CertificateError, ClientCertificates, Refusal, RequestHeader, TokenAuthenticators, TokenBasis, TokenOwner,
    UnknownToken, websocket, websocket::WebSocketTokenError,
};
use http::header::AUTHORIZATION;

use super::{
    Pipeline, Reply, StepRecorder, Stop,
    authentication_metrics::{Attempt, AuthenticationMetrics},
    deadline,
    internal::Known,
    tracked,
};
use crate::{
    grants::{CertificateTracker, Grant, NotAdmitted},
    metrics::Metrics,
    request::Request,
    transport::{Peer, PeerInfo},
};

/// The request authentication configuration.
pub struct Authentication {
    /// Front proxy headers.
    pub request_header: Option<RequestHeader>,
    /// Client certificates.
    pub client_certificates: Option<Arc<ClientCertificates>>,
    /// Whether certificates may specify a UID (the AllowParsingUserUIDFromCertAuth gate).
    pub certificates_name_uids: bool,
    /// Bearer tokens.
    pub tokens: Arc<TokenAuthenticators>,
    /// Which unauthenticated requests are admitted as system:anonymous.
    pub anonymous: Anonymous,
    /// Authentication metrics.
    pub metrics: AuthenticationMetrics,
}

/// A request extension that replaces the certificates which [`Authentication`] believes, where those change.
#[derive(Clone, Default)]
pub(crate) struct TrustedCertificates {
    pub(crate) request_header: Option<Arc<RequestHeader>>,
    pub(crate) clients: Option<Arc<ClientCertificates>>,
}

/// The paths on which unauthenticated requests proceed as `system:anonymous`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anonymous {
    /// Never allowed.
    Refused,
    /// Allowed on all paths.
    Everywhere,
    /// Allowed on exactly these paths.
    At(HashSet<Str>),
}

impl Anonymous {
    fn allows(&self, path: &str) -> bool {
        match self {
            Anonymous::Refused => false,
            Anonymous::Everywhere => true,
            Anonymous::At(paths) => paths.contains(path),
        }
    }
}

/// The reason a request's credentials were rejected.
#[derive(Debug, thiserror::Error)]
enum Objection {
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    NotAdmitted(#[from] NotAdmitted),
    #[error("the client certificate has no common name")]
    NamesNobody,
    #[error(transparent)]
    Token(#[from] UnknownToken),
    #[error(transparent)]
    WebSocket(#[from] WebSocketTokenError),
}

/// A request extension with the time at which the credential of a watch expires, in Unix seconds.
#[derive(Clone)]
struct CredentialExpiry(i64);

/// Asks the chain's tracker about a verified certificate, once for each connection.
struct RevocationCheck<'a> {
    tracker: Option<&'a dyn CertificateTracker>,
    /// Receives the certificate's grant.
    grant: &'a mut Option<Arc<Grant>>,
}

impl RevocationCheck<'_> {
    async fn run(&mut self, peer: &PeerInfo, path: &str) -> Result<(), NotAdmitted> {
        let (Some(tracker), Some(leaf)) = (self.tracker, peer.certificates.first()) else { return Ok(()) };
        *self.grant = peer.grant.load_full().filter(|grant| !grant.is_withdrawn());
        if self.grant.is_none() {
            match tracker.admit(leaf).await {
                Ok(grant) => *self.grant = Some(Arc::new(grant)),
                // The health checks are how an administrator learns why the list is not loaded.
                Err(NotAdmitted::Unknown) if matches!(path.split('/').nth(1), Some("healthz" | "livez" | "readyz")) => {
                }
                Err(why) => return Err(why),
            }
            peer.grant.store(self.grant.clone());
        }
        Ok(())
    }
}

/// Identifies the user or rejects the request. Credentials are not passed beyond this step.
pub(super) async fn step(
    pipeline: &Pipeline,
    request: &mut Request,
    recorder: &mut StepRecorder<'_>,
    reply: &mut Reply,
) -> Result<(), Stop> {
    recorder.authenticating();
    let tracker = pipeline.front.trackers.certificates.as_deref();
    let check = RevocationCheck { tracker, grant: &mut reply.grants.certificate };
    let outcome =
        deadline::within(request.deadline, pipeline.authentication.authenticate(request, check)).await.flatten();
    recorder.authenticated(request, &outcome);
    reply.token_notes = request.extensions.remove();
    if let Some(basis) = request.extensions.remove::<Arc<dyn TokenBasis>>() {
        reply.grants.token = Some(pipeline.front.trackers.tokens.track(&basis));
    }
    if let Some(CredentialExpiry(expires)) = request.extensions.remove() {
        let remaining = expires.saturating_sub(Timestamp::now().seconds());
        let lifetime = tracked::watch_lifetime(remaining, pipeline.min_watch_timeout);
        reply.grants.expiry = tokio::time::Instant::now().checked_add(lifetime);
    }
    if request.info.group == "authorization.k8s.io"
        && let Some(tracker) = &pipeline.front.trackers.certificates
    {
        request.extensions.insert(tracker.clone());
    }
    // Unauthenticated HTTP/2 connections are costly, so close them after each response, as upstream does
    // (CVE-2023-44487).
    let is_stranger = outcome.is_err() || request.user.is_anonymous();
    if let Some(peer) = request.extensions.get::<Peer>() {
        if !is_stranger {
            peer.set_known();
        }
        reply.closes_connection = is_stranger && peer.http2 && pipeline.parts_with_strangers;
    }
    Ok(outcome?)
}

impl Authentication {
    async fn authenticate(&self, request: &mut Request, check: RevocationCheck<'_>) -> Result<(), Status> {
        if let Some(Known(user)) = request.extensions.remove::<Known>() {
            request.user = user;
            return Ok(());
        }
        let started = Instant::now();
        let peer = request.extensions.get::<Peer>().cloned();
        let replaced = request.extensions.remove::<TrustedCertificates>();
        let (proxy, clients) = match &replaced {
            Some(trusted) => (trusted.request_header.as_deref(), trusted.clients.as_deref()),
            None => (self.request_header.as_ref(), self.client_certificates.as_deref()),
        };
        let found = self.find(request, peer.as_deref(), proxy, clients, check).await;
        let authorization = request.headers.remove(AUTHORIZATION);
        RequestHeader::clear(proxy.map(|proxy| &proxy.options), &mut request.headers);
        let (attempt, outcome) = match found {
            Ok(Some(user)) => {
                request.user = user;
                (Attempt::Success, Ok(()))
            }
            // Requests start out anonymous.
            Ok(None) if self.anonymous.allows(&request.info.path) => (Attempt::Success, Ok(())),
            Ok(None) => (Attempt::Failure, Err(Status::unauthorized("Unauthorized"))),
            Err(Objection::Token(why)) if let Some(retry) = why.retry_status() => {
                // The reason names stored objects, which an unauthenticated client must not learn about.
                tracing::info!(error = %why, "token cannot be verified yet, asking the client to retry");
                (Attempt::Error, Err(Status { message: "the token cannot be verified yet".to_owned(), ..retry }))
            }
            Err(Objection::NotAdmitted(why @ NotAdmitted::Unknown)) => {
                (Attempt::Error, Err(Status::service_unavailable(why.to_string()).with_retry_after(1)))
            }
            Err(why) => {
                tracing::info!(error = %why, "unable to authenticate the request");
                let token = authorization.as_ref().and_then(|value| bearer_token(value.to_str().ok()?));
                let authorities = [clients, proxy.map(|proxy| &*proxy.authorities)];
                if let Some(refusal) = self.explain(why, token, peer.as_deref(), authorities).await
                    && let Some(metrics) = request.extensions.get::<Arc<Metrics>>()
                {
                    metrics.traffic().refused(&refusal, peer.as_ref().map(|peer| peer.remote.ip().to_canonical()));
                }
                (Attempt::Error, Err(Status::unauthorized("Unauthorized")))
            }
        };
        self.metrics.count(attempt, &request.user, started.elapsed());
        outcome
    }

    /// Explains a 401, if the request has a credential that this cluster has issued.
    async fn explain(
        &self,
        objection: Objection,
        token: Option<&str>,
        peer: Option<&PeerInfo>,
        authorities: [Option<&ClientCertificates>; 2],
    ) -> Option<Refusal> {
        if let Objection::NotAdmitted(NotAdmitted::Revoked(user)) = objection {
            return Some(Refusal::new(user, "The client certificate is revoked."));
        }
        if let Some(refusal) = authorities.into_iter().flatten().find_map(|it| it.explain(&peer?.certificates)) {
            return Some(refusal);
        }
        self.tokens.explain(token?).await
    }

    async fn find(
        &self,
        request: &mut Request,
        peer: Option<&PeerInfo>,
        proxy: Option<&RequestHeader>,
        clients: Option<&ClientCertificates>,
        mut check: RevocationCheck<'_>,
    ) -> Result<Option<Arc<User>>, Objection> {
        let mut objection = None;
        let chain = peer.map_or(&[][..], |peer| &peer.certificates);
        let websocket_token = websocket::take_token(&mut request.headers);
        if let (Some(proxy), Some(peer)) = (proxy, peer) {
            match proxy.authenticate(chain, &mut request.headers) {
                Ok(Some(user)) => {
                    check.run(peer, &request.info.path).await?;
                    limit_watch(request, &proxy.authorities, peer);
                    return Ok(Some(Arc::new(user)));
                }
                Ok(None) => {}
                Err(why) => objection = Some(why.into()),
            }
        }
        if let (Some(authorities), Some(peer), false) = (clients, peer, chain.is_empty()) {
            match authorities.user_of(chain, &peer.memo, self.certificates_name_uids) {
                Ok(Some(user)) => match check.run(peer, &request.info.path).await {
                    Ok(()) => {
                        note_expiration(request, peer);
                        limit_watch(request, authorities, peer);
                        return Ok(Some(user));
                    }
                    // A token must not decide who this is while the certificate may be good.
                    Err(NotAdmitted::Unknown) => return Err(NotAdmitted::Unknown.into()),
                    Err(why) => objection = Some(why.into()),
                },
                // The certificate is not a front proxy's either, which upstream treats as an error.
                Ok(None) => objection = Some(Objection::NamesNobody),
                Err(why) => objection = Some(why.into()),
            }
        }
        if let Some(token) = request.header(AUTHORIZATION).and_then(bearer_token) {
            match self.tokens.owner(token, None).await {
                Ok(owner) => return Ok(Some(noted(request, owner))),
                Err(why) => objection = Some(refused(request, why).into()),
            }
        }
        match websocket_token {
            Ok(Some(token)) => match self.tokens.owner(&token, None).await {
                Ok(owner) => return Ok(Some(noted(request, owner))),
                Err(why) => objection = Some(refused(request, why).into()),
            },
            Ok(None) => {}
            Err(why) => objection = Some(why.into()),
        }
        objection.map_or(Ok(None), Err)
    }
}

/// Returns the owner of the request's token, and records the token's notes for the audit log and the client, its
/// basis for a stream, and its expiry for a watch.
fn noted(request: &mut Request, owner: TokenOwner) -> Arc<User> {
    if let Some(notes) = owner.notes {
        for (key, value) in &notes.annotations {
            request.audit.annotate(*key, value.clone());
        }
        request.extensions.insert(notes);
    }
    if let Some(basis) = owner.basis
        && tracked::is_stream(request)
    {
        request.extensions.insert(basis);
    }
    if request.info.verb == Verb::Watch
        && let Some(expires) = owner.expires
    {
        request.extensions.insert(CredentialExpiry(expires));
    }
    owner.user
}

/// Records when the certificate that authenticated a watch expires.
fn limit_watch(request: &mut Request, authorities: &ClientCertificates, peer: &PeerInfo) {
    if request.info.verb == Verb::Watch {
        // A certificate that is no longer trusted has expired, or lost its CA, within this request.
        let expires = authorities.expiry_of(&peer.certificates, &peer.memo).unwrap_or_default();
        request.extensions.insert(CredentialExpiry(expires));
    }
}

/// Records a rejected token's annotations in the audit log.
fn refused(request: &Request, why: UnknownToken) -> UnknownToken {
    for (key, value) in why.notes().iter().flat_map(|notes| &notes.annotations) {
        request.audit.annotate(*key, value.clone());
    }
    why
}

/// Records the remaining lifetime of the certificate that authenticated a request.
fn note_expiration(request: &Request, peer: &PeerInfo) {
    let parse = || Some(x509::Certificate::parse(peer.certificates.first()?).ok()?.not_after());
    let until = *peer.lasts_until.get_or_init(parse);
    if let (Some(until), Some(metrics)) = (until, request.extensions.get::<Arc<Metrics>>()) {
        metrics.access.certificate_lasts(until, Timestamp::now().seconds());
    }
}

/// The message for clients that put an extra space before their token.
pub(super) const EXTRA_SPACE: &str =
    "the provided Authorization header contains extra space before the bearer token, and is ignored";

/// Returns the part between the first two spaces of a Bearer header, ignoring the rest.
fn bearer(header: &str) -> Option<&str> {
    let mut parts = header.trim().split(' ');
    let scheme = parts.next()?;
    parts.next().filter(|_| scheme.eq_ignore_ascii_case("bearer"))
}

fn bearer_token(header: &str) -> Option<&str> {
    bearer(header).filter(|token| !token.is_empty())
}

/// Returns whether a second space precedes the token, causing it to be ignored.
pub(super) fn has_extra_space(request: &Request) -> bool {
    request.header(AUTHORIZATION).and_then(bearer) == Some("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_let_through_where_they_may_be() {
        let at = Anonymous::At(HashSet::from(["/livez".into()]));
        for (path, expect) in [("/livez", true), ("/livez/ping", false), ("/livez/", false), ("/version", false)] {
            assert_eq!(at.allows(path), expect, "{path}");
            assert!(Anonymous::Everywhere.allows(path) && !Anonymous::Refused.allows(path));
        }
    }

    #[test]
    fn tokens_are_read_as_upstream_does() {
        let check = |header: &str, token: Option<&str>, extra_space: bool| {
            assert_eq!(bearer_token(header), token, "{header:?}");
            assert_eq!(bearer(header) == Some(""), extra_space, "{header:?}");
        };
        check("Bearer abc", Some("abc"), false);
        check(" bEARER abc ", Some("abc"), false);
        check("Bearer abc behind", Some("abc"), false);
        check("Bearer  abc", None, true);
        check("Bearer", None, false);
        check("Bearer ", None, false);
        check("Basic abc", None, false);
        check("Basic  abc", None, false);
        check("", None, false);
    }
}
