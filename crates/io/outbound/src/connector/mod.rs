//! Opens connections to other servers. The layers are those of Go's transport: a dialer (TCP or an egress proxy), an
//! optional forward proxy, and TLS.

pub(crate) mod expiry;

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use http::Uri;
use hyper_util::rt::TokioIo;
use net::{Dial, Stream};
use rustls::{ClientConfig, client::Resumption, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tower::Service;
use x509::PeerName;

use self::expiry::ExpiryTracker;
use crate::{
    connection::{Connection, Protocol},
    failure::{EgressError, find, transport},
    forward_proxy::{Proxies, ProxyUrl, Scheme},
    hedge::hedged,
    spares::{Route, Spares},
    tcp::{self, host_and_port, unbracketed},
    tls::server_name,
};

/// The time that a proxy has to open a connection.
const PROXY_TIMEOUT: Duration = Duration::from_secs(60);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a probe waits for a server to refuse its certificate.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(500);
/// The dials for a connection that one request waits for.
const MAX_DIALS: usize = 3;
/// The dials for one that many wait for. They span the time that the first may take.
const MAX_SHARED_DIALS: usize = 16;

// ALPN protocol names.
pub(crate) const HTTP1: &[u8] = b"http/1.1";
pub(crate) const HTTP2: &[u8] = b"h2";

type TlsStream = tokio_rustls::client::TlsStream<Box<dyn Stream>>;

/// The way to a set of servers.
#[derive(Clone)]
pub(crate) struct Connector {
    /// Replaces TCP, also for connections to a forward proxy.
    pub(crate) dial: Option<Dial>,
    pub(crate) proxies: Arc<Proxies>,
    /// The TLS settings. As in Go, they also apply to a forward proxy.
    pub(crate) tls: Arc<ClientConfig>,
    /// The name required in certificates; `None` uses the host.
    pub(crate) server_name: Option<PeerName>,
    /// The protocols offered to servers.
    pub(crate) alpn: &'static [&'static [u8]],
    /// Whether URLs without TLS are allowed.
    pub(crate) allows_plain: bool,
    pub(crate) spares: Arc<Spares>,
    /// Where the servers' certificates are recorded.
    pub(crate) expiry: Option<Arc<ExpiryTracker>>,
}

impl Connector {
    /// Opens a connection for one request. A slow handshake is not repeated, which would multiply a burst's load.
    pub(crate) async fn connect(&self, uri: &Uri) -> io::Result<(Box<dyn Stream>, Protocol)> {
        let (this, target) = (self.clone(), uri.clone());
        let dial = move || {
            let (this, target) = (this.clone(), target.clone());
            async move { this.handshake(&target, hedged(MAX_DIALS, || this.route(&target)).await?).await }.boxed()
        };
        self.spares.connect(self.route_to(uri), MAX_DIALS, dial).await
    }

    /// Opens a connection that many requests may wait for, and dials again if any step is slow.
    pub(crate) async fn connect_shared(&self, uri: &Uri) -> io::Result<(Box<dyn Stream>, Protocol)> {
        let (this, target) = (self.clone(), uri.clone());
        let dial = move || {
            let (this, target) = (this.clone(), target.clone());
            async move {
                hedged(MAX_SHARED_DIALS, || async { this.handshake(&target, this.route(&target).await?).await }).await
            }
            .boxed()
        };
        self.spares.connect(self.route_to(uri), MAX_SHARED_DIALS, dial).await
    }

    fn route_to(&self, uri: &Uri) -> Route {
        let is_proxied = self.proxies.select(uri).is_some();
        let offers_http2 = self.alpn.contains(&HTTP2);
        Route { scheme: uri.scheme().cloned(), server: uri.authority().cloned(), offers_http2, is_proxied }
    }

    /// Opens a byte stream to whoever reads a URL's requests: its server, or a forward proxy.
    async fn route(&self, uri: &Uri) -> io::Result<(Box<dyn Stream>, Protocol)> {
        match (uri.scheme_str().unwrap_or_default(), self.proxies.select(uri)) {
            ("https", _) => Ok((self.tunnel(uri).await?, Protocol::Http1)),
            ("http", Some(proxy)) if self.allows_plain && proxy.scheme != Scheme::Socks5 => {
                Ok((self.reach(proxy).await?, Protocol::Http1Proxy))
            }
            ("http", _) if self.allows_plain => Ok((self.tunnel(uri).await?, Protocol::Http1)),
            (scheme, _) => Err(failed(format!("unsupported protocol scheme {scheme:?}"))),
        }
    }

    /// Starts TLS if the URL asks for it.
    async fn handshake(
        &self,
        uri: &Uri,
        routed: (Box<dyn Stream>, Protocol),
    ) -> io::Result<(Box<dyn Stream>, Protocol)> {
        if uri.scheme_str() == Some("https") {
            let (stream, name) = self.start_tls(routed.0, host_and_port(uri).0, self.offering(self.alpn)).await?;
            if let Some(expiry) = &self.expiry {
                expiry.record(self, uri, &name, stream.get_ref().1);
            }
            Ok(with_protocol(stream))
        } else {
            Ok(routed)
        }
    }

    /// Opens a byte stream to a URL's server.
    pub(crate) async fn tunnel(&self, uri: &Uri) -> io::Result<Box<dyn Stream>> {
        let (host, port) = host_and_port(uri);
        let Some(proxy) = self.proxies.select(uri) else { return self.open(&format!("{host}:{port}")).await };
        let mut stream = self.reach(proxy).await?;
        let opened = timeout(PROXY_TIMEOUT, proxy.tunnel(&mut stream, host, port)).await;
        opened.unwrap_or_else(|_| Err("proxyconnect tcp: i/o timeout".to_owned())).map_err(failed)?;
        Ok(stream)
    }

    /// Connects to a forward proxy itself.
    async fn reach(&self, proxy: &ProxyUrl) -> io::Result<Box<dyn Stream>> {
        let unreachable =
            |error: io::Error| failed(format!("proxyconnect tcp: {}", transport(&error, &proxy.host, &proxy.address)));
        let stream = self.open(&proxy.address).await.map_err(unreachable)?;
        if proxy.scheme != Scheme::Https {
            return Ok(stream);
        }
        Ok(self.secure(stream, &proxy.host, &[HTTP1]).await.map_err(unreachable)?.0)
    }

    async fn open(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let Some(dial) = &self.dial else { return Ok(Box::new(tcp::connect(address).await?)) };
        let dialed = timeout(PROXY_TIMEOUT, dial(address.to_owned())).await;
        dialed.map_err(|_| failed(format!("dial tcp {address}: i/o timeout")))?
    }

    /// Starts TLS on a stream to `host`.
    pub(crate) async fn secure(
        &self,
        stream: Box<dyn Stream>,
        host: &str,
        alpn: &[&[u8]],
    ) -> io::Result<(Box<dyn Stream>, Protocol)> {
        Ok(with_protocol(self.start_tls(stream, host, self.offering(alpn)).await?.0))
    }

    /// Connects without resuming a session, so that the server presents its current certificate.
    pub(crate) async fn full_handshake(&self, uri: &Uri) -> io::Result<(TlsStream, ServerName<'static>)> {
        // Go logs an error for an HTTP/2 connection that ends without a preface.
        let mut config = self.offering(&[]);
        config.resumption = Resumption::disabled();
        self.start_tls(self.tunnel(uri).await?, host_and_port(uri).0, config).await
    }

    /// Opens a connection, and closes it without a request.
    pub(crate) async fn probe(&self, uri: &Uri) -> io::Result<()> {
        if uri.scheme_str() != Some("https") {
            return self.route(uri).await.map(drop);
        }
        let (mut stream, _) = self.full_handshake(uri).await?;
        // In TLS 1.3, the client has finished its handshake before the server checks the client's certificate.
        if let Ok(Err(error)) = timeout(REFUSAL_TIMEOUT, stream.read_u8()).await
            && find::<rustls::Error>(&error).is_some()
        {
            return Err(error);
        }
        let _ = stream.shutdown().await;
        Ok(())
    }

    fn offering(&self, alpn: &[&[u8]]) -> ClientConfig {
        let mut config = ClientConfig::clone(&self.tls);
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        config
    }

    /// Returns the stream, and the name that its certificate was verified for.
    async fn start_tls(
        &self,
        stream: Box<dyn Stream>,
        host: &str,
        config: ClientConfig,
    ) -> io::Result<(TlsStream, ServerName<'static>)> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => server_name(unbracketed(host)).map_err(io::Error::other)?,
        };
        let (config, name) = name.handshake(Arc::new(config));
        let handshake = timeout(HANDSHAKE_TIMEOUT, TlsConnector::from(config).connect(name.clone(), stream)).await;
        let stream = handshake.map_err(|_| failed("net/http: TLS handshake timeout".to_owned()))??;
        Ok((stream, name))
    }
}

fn with_protocol(stream: TlsStream) -> (Box<dyn Stream>, Protocol) {
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(HTTP2);
    (Box::new(stream), if is_http2 { Protocol::Http2 } else { Protocol::Http1 })
}

fn failed(why: String) -> io::Error {
    io::Error::other(EgressError(why))
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let (stream, protocol) = connector.connect(&uri).await?;
            Ok(TokioIo::new(Connection::new(stream, protocol)))
        })
    }
}
