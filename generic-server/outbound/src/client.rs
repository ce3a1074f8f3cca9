//! HTTPS clients for servers that this one calls: aggregated API servers, webhooks.

use std::{error::Error, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full, combinators::UnsyncBoxBody};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::{
    client::legacy::{Client, ResponseFuture},
    rt::TokioExecutor,
};
use rustls::{ClientConfig, pki_types::ServerName};
use tower::util::MapResponse;
use traces::Dial;

use crate::{
    certificates::ServerCertificates,
    connector::{Connecting, Connector},
    lenient_eof::LenientEof,
    rotation::Rotating,
    tls::{ClientError, Identity, Trust, server_name, tls_config},
};

/// A client for one server. It keeps connections open between requests.
#[derive(Clone)]
pub struct HttpsClient(Connections);

impl HttpsClient {
    /// Sends a request.
    pub fn request(&self, request: Request<OutboundBody>) -> ResponseFuture {
        match &self.0 {
            Connections::Fixed(pool) => pool.request(request),
            Connections::Rotating(rotating) => rotating.current().request(request),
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
    Fixed(Arc<Pool>),
    Rotating(Arc<Rotating<Pool>>),
}

type Pool = Client<MapResponse<HttpsConnector<Connector>, Wrap>, OutboundBody>;
type Wrap = fn(MaybeHttpsStream<Connecting>) -> LenientEof<MaybeHttpsStream<Connecting>>;

/// The type-erased body of an outbound request.
pub type OutboundBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Creates a fully buffered body.
pub fn full(bytes: impl Into<Bytes>) -> OutboundBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// The connection timeout.
const CONNECT: Duration = Duration::from_secs(5);
/// How long an idle connection is kept.
const IDLE: Duration = Duration::from_secs(60);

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
    build(dial, trust, server_name, identity, Kind { plain: false, certificates: None })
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
    build(dial, trust, server_name, identity, Kind { plain: false, certificates: Some(certificates) })
}

/// Builds a client for one webhook, which may redirect to a URL with or without TLS.
pub(crate) fn webhook_client(
    dial: Option<&Dial>,
    trust: Trust<'_>,
    server_name: Option<String>,
    identity: Option<&Identity>,
    certificates: &ServerCertificates,
) -> Result<HttpsClient, ClientError> {
    build(dial, trust, server_name, identity, Kind { plain: true, certificates: Some(certificates) })
}

/// Builds a client for in-cluster endpoints. It uses TLS or plaintext according to the URL and does not verify the
/// server. `dial`, if given, opens the connections.
///
/// # Errors
/// TLS cannot be set up.
pub fn plain_client(dial: Option<&Dial>) -> Result<HttpsClient, ClientError> {
    build(dial, Trust::Anybody, None, None, Kind { plain: true, certificates: None })
}

/// The settings that differ between kinds of clients.
struct Kind<'a> {
    /// Whether URLs without TLS are allowed.
    plain: bool,
    /// Where problems with the server's certificates are recorded.
    certificates: Option<&'a ServerCertificates>,
}

fn build(
    dial: Option<&Dial>,
    trust: Trust<'_>,
    name: Option<String>,
    identity: Option<&Identity>,
    Kind { plain, certificates }: Kind<'_>,
) -> Result<HttpsClient, ClientError> {
    let config = tls_config(trust, identity, certificates)?;
    let name = name.as_deref().map(server_name).transpose()?;
    let dial = dial.cloned();
    let build = move |config: ClientConfig| pool(config, dial.as_ref(), name.clone(), plain);
    Ok(HttpsClient(match identity.zip(identity.and_then(|own| own.files.clone())) {
        Some((own, files)) => Connections::Rotating(Arc::new(Rotating::new(own, files, config, build))),
        None => Connections::Fixed(Arc::new(build(config))),
    }))
}

fn pool(config: ClientConfig, dial: Option<&Dial>, name: Option<ServerName<'static>>, plain: bool) -> Pool {
    let builder = HttpsConnectorBuilder::new().with_tls_config(config);
    let builder = if plain { builder.https_or_http() } else { builder.https_only() };
    let builder = match name {
        Some(name) => builder.with_server_name_resolver(FixedServerNameResolver::new(name)),
        None => builder,
    };
    // Upgrades (exec, port-forward through an aggregated server) exist only in HTTP/1.1, and one connection per request
    // spreads load across a service's endpoints.
    let connector = builder.enable_http1().wrap_connector(Connector::new(dial.cloned(), CONNECT));
    let wrap: Wrap = LenientEof;
    Client::builder(TokioExecutor::new()).pool_idle_timeout(IDLE).build(MapResponse::new(connector, wrap))
}
