//! Sends a request again if its server has provably not processed it, and in no other case.

use std::{error::Error as StdError, fmt, pin::pin, time::Duration};

use http::{Request, Response, Uri, request::Parts, uri::Authority};
use hyper_util::client::legacy::{self, connect::capture_connection};
use tokio::time::{sleep, timeout};

use super::{HttpsClient, ResponseBody, channel::Closed, replay::Replay};
use crate::{
    balancer::Balancer,
    body::OutboundBody,
    failure::{find, transport},
    tcp::host_and_port,
};

/// The pauses, in milliseconds, before a request that a server has refused is sent again.
const PAUSES: [u64; 10] = [0, 0, 0, 10, 10, 50, 50, 250, 250, 1000];
/// The time that an endpoint has to accept a connection, as long as there is another to try.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The endpoints that one request gives up on.
const MAX_FAILOVERS: usize = 8;

/// A request that got no response. It displays Go's message.
#[derive(Debug)]
pub struct SendError {
    pub(super) error: legacy::Error,
    /// The TLS error that ended an HTTP/2 connection, whose type `error` has lost.
    pub(super) tls: Option<Box<rustls::Error>>,
    pub(super) uri: Box<Uri>,
}

/// What a request has failed at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendErrorKind {
    /// No connection was made.
    Connect,
    /// The server answered the handshake with something other than TLS.
    NoTls,
    /// The server's certificate is not trusted.
    ServerCertificate,
    /// The server refused the client's certificate.
    ClientCertificate,
    /// A connection or a stream ended.
    Other,
}

impl SendError {
    /// Returns what the request has failed at.
    pub fn kind(&self) -> SendErrorKind {
        use rustls::AlertDescription as Alert;
        match find::<rustls::Error>(self) {
            Some(rustls::Error::InvalidCertificate(_)) => SendErrorKind::ServerCertificate,
            Some(rustls::Error::InvalidMessage(_)) => SendErrorKind::NoTls,
            Some(rustls::Error::AlertReceived(
                Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::UnsupportedCertificate
                | Alert::DecryptError
                | Alert::AccessDenied,
            )) => SendErrorKind::ClientCertificate,
            _ if self.is_dial() => SendErrorKind::Connect,
            _ => SendErrorKind::Other,
        }
    }

    fn is_dial(&self) -> bool {
        self.error.is_connect() && find::<Closed>(&self.error).is_none()
    }

    /// Returns whether the request never left, or the server has refused its stream (RFC 9113, section 8.7).
    fn is_unprocessed(&self) -> bool {
        let is_refusal = |error: &h2::Error| {
            let refusal = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
            error.is_remote() && error.reason() == Some(refusal)
        };
        match find::<hyper::Error>(&self.error) {
            _ if self.error.connect_info().is_none() => true,
            // Such an error may be that of the body's own source, whose sender could make it look like a refusal.
            Some(error) if error.is_user() => false,
            Some(error) => error.is_canceled() || find::<h2::Error>(error).is_some_and(is_refusal),
            None => false,
        }
    }
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, port) = host_and_port(&self.uri);
        f.write_str(&transport(self, host, &format!("{host}:{port}")))
    }
}

impl StdError for SendError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match &self.tls {
            Some(tls) => Some(&**tls),
            None => Some(&self.error),
        }
    }
}

impl HttpsClient {
    #[boxed::future]
    pub(super) async fn send_with_retries(
        &self,
        mut head: Parts,
        mut replay: Replay,
        balancer: Option<&Balancer>,
    ) -> Result<Response<ResponseBody>, SendError> {
        let (mut pauses, mut failed) = (PAUSES.into_iter(), Vec::<Authority>::new());
        let mut body = replay.rewind().expect("nothing was read");
        loop {
            let balancer = balancer.filter(|it| failed.len() < MAX_FAILOVERS && it.len() > failed.len() + 1);
            let request = Request::from_parts(head.clone(), body);
            let outcome = self.attempt(request, balancer.is_some()).await;
            let error = match outcome {
                Some(Ok(response)) => {
                    replay.forget();
                    return Ok(response.map(|body| body.holding(replay)));
                }
                Some(Err(error)) if !error.is_unprocessed() => return Err(error),
                Some(Err(error)) => Some(error),
                None => None,
            };
            let is_down = error.as_ref().is_none_or(|error| error.kind() != SendErrorKind::Other);
            let pause = if is_down { balancer.map(|_| 0) } else { pauses.next() };
            body = match (replay.rewind().filter(|_| pause.is_some()), error) {
                (Some(body), _) => body,
                (None, Some(error)) => return Err(error),
                (None, None) => unreachable!("a request without a connection has read nothing, and has a balancer"),
            };
            if let Some(pause @ 1..) = pause {
                sleep(Duration::from_millis(pause)).await;
            }
            if let (Some(balancer), Some(address)) = (balancer, head.uri.authority()) {
                if is_down {
                    balancer.avoid(address);
                    failed.push(address.clone());
                }
                if let Ok(other) = balancer.pick_except(&failed) {
                    retarget(&mut head, other);
                }
            }
        }
    }

    /// Sends a request once. If it `may_fail_over`, returns `None` unless it has a connection in time.
    async fn attempt(
        &self,
        mut request: Request<OutboundBody>,
        may_fail_over: bool,
    ) -> Option<Result<Response<ResponseBody>, SendError>> {
        let connection = may_fail_over.then(|| capture_connection(&mut request));
        let pools = self.pools();
        let mut sending = pin!(pools.send(request));
        if let Some(connection) = connection {
            match timeout(FAILOVER_TIMEOUT, &mut sending).await {
                Ok(outcome) => return Some(outcome),
                Err(_) if connection.connection_metadata().is_none() => return None,
                Err(_) => {}
            }
        }
        Some(sending.await)
    }
}

/// Points a request at another endpoint.
fn retarget(head: &mut Parts, address: Authority) {
    if let Some(host) = head.headers.get_mut("x-forwarded-host")
        && head.uri.authority().is_some_and(|before| host == before.as_str())
        && let Ok(value) = address.as_str().parse()
    {
        *host = value;
    }
    let mut parts = head.uri.clone().into_parts();
    parts.authority = Some(address);
    if let Ok(uri) = Uri::from_parts(parts) {
        head.uri = uri;
    }
}
