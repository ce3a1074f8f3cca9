//! HTTPS clients for servers that this one calls: aggregated API servers, kubelets, webhooks, identity providers.

mod pools;

use std::{error::Error as StdError, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body::Body as _;
use hyper_util::client::legacy::{Error, ResponseFuture};
use rustls::ClientConfig;
use traces::Dial;

pub(crate) use self::pools::Direct;
use self::pools::Pools;
pub use self::pools::ResponseBody;
use crate::{
    body::{OutboundBody, full},
    certificates::ServerCertificates,
    connector::{Connector, HTTP1},
    environment::Environment,
    rotation::Rotating,
    tls::{ClientError, Identity, Trust, server_name, tls_config},
};

/// The pauses, in milliseconds, before a request that a server has not processed is sent again.
const RETRY_PAUSES: [u64; 5] = [0, 10, 50, 250, 1000];

/// A client for one server. It keeps connections open between requests.
#[derive(Clone)]
pub struct HttpsClient(Connections);

impl HttpsClient {
    /// Sends a request over HTTP/1.1.
    pub fn request(&self, request: Request<OutboundBody>) -> ResponseFuture {
        self.pools().request(request)
    }

    /// Sends a request over HTTP/2 if the server offers it. An upgrade, or a request with a `Host` header, uses
    /// HTTP/1.1. A request without a body is sent again if the server declares that it has not processed it.
    ///
    /// # Errors
    /// No response arrives.
    #[boxed::future]
    pub async fn send(&self, request: Request<OutboundBody>) -> Result<Response<ResponseBody>, Error> {
        if request.body().is_end_stream() {
            return self.send_buffered(request.map(|_| Bytes::new())).await;
        }
        self.pools().send(request).await
    }

    /// Like [`HttpsClient::send`], for a body that can be sent again.
    pub(crate) async fn send_buffered(&self, request: Request<Bytes>) -> Result<Response<ResponseBody>, Error> {
        for pause in RETRY_PAUSES {
            match self.pools().send(request.clone().map(full)).await {
                Err(error) if is_unprocessed(&error) => tokio::time::sleep(Duration::from_millis(pause)).await,
                done => return done,
            }
        }
        self.pools().send(request.map(full)).await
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

/// Returns whether a server has refused a stream, or has gone away before it (RFC 9113, section 8.7).
fn is_unprocessed(error: &Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.find_map(<dyn StdError>::downcast_ref::<h2::Error>).is_some_and(|error| {
        let refusal = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
        error.is_remote() && error.reason() == Some(refusal)
    })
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
            stream_limit: None,
        };
        Arc::new(Pools::new(connector, &environment))
    };
    Ok(HttpsClient(match identity.zip(identity.and_then(|own| own.files.clone())) {
        Some((own, files)) => Connections::Rotating(Arc::new(Rotating::new(own, files, config, build))),
        None => Connections::Fixed(build(config)),
    }))
}

#[cfg(test)]
mod tests;
