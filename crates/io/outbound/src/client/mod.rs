//! HTTPS clients for servers that this one calls: aggregated API servers, kubelets, webhooks, identity providers.

mod attempt;
mod channel;
mod error;
mod observed;
mod one_task;
mod policy;
mod pools;
mod replay;
mod response;
mod retry;
mod upload;

use std::{fmt, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri, uri::Authority};
use hyper_util::client::legacy::{Error, ResponseFuture};
use net::Dial;
use rustls::ClientConfig;

pub(crate) use self::pools::Direct;
pub use self::{
    error::{SendError, SendErrorKind},
    response::ResponseBody,
};
use self::{pools::Pools, replay::Replay};
use crate::{
    balancer::{Balancer, Outcome},
    body::OutboundBody,
    certificates::ServerCertificates,
    connector::{Connector, HTTP1, expiry::ExpiryTracker},
    environment::Environment,
    rotation::Rotating,
    tls::{ClientError, Identity, Trust, server_name, tls_config},
};

/// The time that a balancer assumes a proxied request to have. Only its client knows.
const ASSUMED_TIMEOUT: Duration = Duration::from_secs(10);

/// A client for one server. It keeps connections open between requests.
#[derive(Clone)]
pub struct HttpsClient(Connections);

impl HttpsClient {
    /// Sends a request over HTTP/1.1.
    pub fn request(&self, request: Request<OutboundBody>) -> ResponseFuture {
        self.pools().request(request)
    }

    /// Sends a request over HTTP/2 if the server offers it. An upgrade, or a request with a `Host` header, uses
    /// HTTP/1.1. A request is sent again if the server has provably not processed it, and a read also if it crosses
    /// the close of an idle connection.
    ///
    /// # Errors
    /// No response arrives.
    #[boxed::future]
    pub async fn send(&self, request: Request<OutboundBody>) -> Result<Response<ResponseBody>, Error> {
        self.send_balanced(request, None).await.map_err(|failed| failed.error)
    }

    /// Like [`HttpsClient::send`]. If the request's address is one of a balancer's and cannot be reached, tries its others.
    ///
    /// # Errors
    /// No response arrives.
    pub async fn send_balanced(
        &self,
        request: Request<OutboundBody>,
        balancer: Option<&Balancer>,
    ) -> Result<Response<ResponseBody>, SendError> {
        let (head, body) = request.into_parts();
        let mut response = self.send_with_retries(head, Replay::new(body), balancer, ASSUMED_TIMEOUT).await?;
        let outcome = match response.status().as_u16() {
            429 | 500.. => Outcome::Error,
            // A misconfigured replica answers so too, which must not undo its failed probe.
            400..500 => Outcome::Inconclusive,
            _ => Outcome::Success,
        };
        // The body may be a watch, whose silence says nothing about its endpoint.
        response.body_mut().count_as(outcome);
        Ok(response)
    }

    /// Like [`HttpsClient::send_balanced`], for a webhook's call, which its caller ends after `timeout`. It has
    /// succeeded only once the whole response has arrived.
    pub(crate) async fn send_buffered(
        &self,
        request: Request<Bytes>,
        balancer: Option<&Balancer>,
        timeout: Duration,
    ) -> Result<Response<ResponseBody>, SendError> {
        let (head, body) = request.into_parts();
        let mut response = self.send_with_retries(head, Replay::Whole(body), balancer, timeout).await?;
        if response.status() >= StatusCode::BAD_REQUEST {
            response.body_mut().count_as(Outcome::Error);
        }
        Ok(response)
    }

    /// Makes [`HttpsClient::send`] open new connections to a server. Requests in progress finish on the old ones.
    pub fn reconnect(&self, server: &Authority) {
        self.pools().reconnect(server);
    }

    /// Connects to a request's server, and sends nothing.
    pub(crate) async fn probe(&self, request: &Request<Bytes>) -> io::Result<()> {
        let mut connector = self.pools().connector.clone();
        if request.extensions().get::<Direct>().is_some() {
            connector.proxies = Arc::default();
        }
        connector.probe(request.uri()).await
    }

    /// Returns whether requests for a URL go through a forward proxy.
    pub(crate) fn is_proxied(&self, uri: &Uri) -> bool {
        self.pools().connector.proxies.select(uri).is_some()
    }

    fn pools(&self) -> Arc<Pools> {
        match &self.0 {
            Connections::Fixed(pools) => pools.clone(),
            Connections::Rotating(rotating) => rotating.current(),
        }
    }
}

impl fmt::Debug for HttpsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpsClient").finish_non_exhaustive()
    }
}

#[derive(Clone)]
enum Connections {
    Fixed(Arc<Pools>),
    Rotating(Arc<Rotating<Arc<Pools>>>),
}

/// Builds a client that presents `identity` on request. The server's certificate must match `server_name`, which
/// defaults to the URL's host.
///
/// # Errors
/// The CA bundle, the certificate or the server name is unusable.
pub fn client(
    trust: Trust<'_>,
    server_name: Option<String>,
    identity: Option<&Identity>,
) -> Result<HttpsClient, ClientError> {
    client_through(None, trust, server_name, identity)
}

/// Like [`client`], but opens connections with `dial`, if given.
///
/// # Errors
/// See [`client`].
pub fn client_through(
    dial: Option<&Dial>,
    trust: Trust<'_>,
    server_name: Option<String>,
    identity: Option<&Identity>,
) -> Result<HttpsClient, ClientError> {
    build(dial, trust, server_name, identity, Kind::default())
}

/// Like [`client_through`], but records flaws in the server's certificates.
///
/// # Errors
/// See [`client`].
pub fn client_noting(
    dial: Option<&Dial>,
    trust: Trust<'_>,
    server_name: Option<String>,
    identity: Option<&Identity>,
    certificates: &ServerCertificates,
) -> Result<HttpsClient, ClientError> {
    build(dial, trust, server_name, identity, Kind { certificates: Some(certificates), ..Kind::default() })
}

/// Builds a client for in-cluster endpoints. It uses TLS or plaintext according to the URL and does not verify the
/// server. `dial`, if given, opens the connections.
///
/// # Errors
/// TLS cannot be set up.
pub fn plain_client(dial: Option<&Dial>) -> Result<HttpsClient, ClientError> {
    build(dial, Trust::Anybody, None, None, Kind { plain: true, ..Kind::default() })
}

/// The settings that differ between kinds of clients.
#[derive(Default)]
pub(crate) struct Kind<'a> {
    /// Whether URLs without TLS are allowed.
    pub(crate) plain: bool,
    /// Where problems with the server's certificates are recorded.
    pub(crate) certificates: Option<&'a ServerCertificates>,
    /// Replaces the process's proxy and HTTP/2 settings.
    pub(crate) environment: Option<Environment>,
}

pub(crate) fn build(
    dial: Option<&Dial>,
    trust: Trust<'_>,
    name: Option<String>,
    identity: Option<&Identity>,
    Kind { plain, certificates, environment }: Kind<'_>,
) -> Result<HttpsClient, ClientError> {
    let config = tls_config(trust, identity, certificates)?;
    let expiry = match certificates.and_then(|certificates| certificates.host.as_deref()) {
        Some(host) => ExpiryTracker::of(host, name.as_deref(), trust, certificates.and_then(|it| it.service.clone()))?,
        None => None,
    };
    let name = name.as_deref().map(server_name).transpose()?;
    let (dial, environment) = (dial.cloned(), environment.unwrap_or_else(Environment::current));
    let build = move |config: ClientConfig| {
        let connector = Connector {
            dial: dial.clone(),
            proxies: environment.proxies.clone(),
            tls: Arc::new(config),
            server_name: name.clone(),
            alpn: &[HTTP1],
            allows_plain: plain,
            spares: Arc::default(),
            expiry: expiry.clone(),
        };
        Arc::new(Pools::new(connector, &environment))
    };
    Ok(HttpsClient(match identity.zip(identity.and_then(|own| own.files.clone())) {
        Some((own, files)) => Connections::Rotating(Arc::new(Rotating::new(own, files, config, build))),
        None => Connections::Fixed(build(config)),
    }))
}

#[cfg(test)]
mod fault_tests;
#[cfg(test)]
mod tests;
