//! Selects proxies for outbound connections (`--egress-selector-config-file`): HTTP CONNECT over TCP (with TLS) or a
//! Unix socket, or a konnectivity server (gRPC) over a Unix socket. Unconfigured networks are dialed directly.

mod connect;
mod metrics;
mod packet;
mod tunnel;

use std::{
    fmt, io,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use apimachinery::{Value, go_text::io_error};
use bytes::Bytes;
use http::{Request, Response};
use net::{Dial, Stream};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use x509::PeerName;

pub use self::metrics::EgressMetrics;
use crate::{
    body::BoxError,
    failure::{EgressError, transport},
    loopback::Loopback,
    reloading::ReloadingTls,
    tcp,
    tls::{ClientError, Identity, Trust, server_name},
};

/// How long a call waits for a konnectivity server that is restarting, as upstream, and the pause between attempts.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_PAUSE: Duration = Duration::from_millis(250);

/// A class of egress destinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// Webhooks addressed by URL, other API servers and collectors.
    ControlPlane,
    /// The storage backend.
    Etcd,
    /// In-cluster targets: kubelets, pods, services, and the servers and webhooks behind services.
    Cluster,
}

impl Network {
    /// Returns the name used in configuration.
    pub fn name(self) -> &'static str {
        match self {
            Network::ControlPlane => "controlplane",
            Network::Etcd => "etcd",
            Network::Cluster => "cluster",
        }
    }

    /// Returns the network with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Network::ControlPlane, Network::Etcd, Network::Cluster].into_iter().find(|network| network.name() == name)
    }
}

/// The protocol and transport of a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proxy {
    /// `CONNECT`, over TCP to `host:port`.
    ConnectTcp {
        /// The proxy's address.
        address: String,
        /// The TLS settings, if TLS is used.
        tls: Option<ProxyTls>,
    },
    /// `CONNECT` over a Unix socket.
    ConnectSocket(PathBuf),
    /// A konnectivity server stream over a Unix socket.
    Konnectivity(PathBuf),
}

/// The TLS trust settings and client identity for a proxy.
#[derive(Clone, PartialEq, Eq)]
pub struct ProxyTls {
    /// The PEM CA bundle for the proxy's certificate; empty for the system roots.
    pub bundle: Vec<u8>,
    /// The file that the bundle was read from. A change of it applies to new connections.
    pub ca_file: Option<PathBuf>,
    /// This server's certificate.
    pub identity: Identity,
    /// The name in the proxy's certificate; `None` uses its host.
    pub server_name: Option<String>,
}

impl fmt::Debug for ProxyTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyTls").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}

/// A network and its dialer; `None` connects directly.
type Selection = (Network, Option<Dial>);

/// An error applying the egress configuration.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EgressConfigError {
    /// A proxy's dialer cannot be built.
    #[error("failed to create dialer for egressSelection \"{}\": {why}", network.name())]
    Dialer {
        /// The network that the proxy serves.
        network: Network,
        /// The problem with its certificates or name.
        why: ClientError,
    },
    /// A network was requested, but none is configured.
    #[error("egress lookup required with egress selector type \"{}\"", .0.name())]
    NothingConfigured(Network),
    /// The requested network is not configured.
    #[error("egress lookup for \"{}\" is not configured", .0.name())]
    NotConfigured(Network),
}

/// Finds the host and port to dial from a Service, one of its ports and its endpoint slices, or says why there is none.
pub type ServiceRouter = Box<dyn Fn(&Value, &Value, &[Value]) -> Result<(String, u16), String> + Send + Sync>;

/// The egress route for each network.
#[derive(Clone, Default)]
pub struct Egress {
    /// The dialer of each configured network. An inner `None` connects directly; an outer `None` means nothing is
    /// configured.
    selections: Option<Arc<[Selection]>>,
    /// The route to this server itself, which exists only once the server is built.
    loopback: Arc<OnceLock<Loopback>>,
    /// What stands in for the service network of a simulated cluster.
    router: Option<Arc<ServiceRouter>>,
}

impl Egress {
    /// Routes each of these networks through its proxy, or explicitly without one (`None`).
    ///
    /// # Errors
    /// A certificate is unusable.
    pub fn new(selections: &[(Network, Option<Proxy>)], metrics: &EgressMetrics) -> Result<Self, EgressConfigError> {
        let selections = selections.iter().map(|(network, proxy)| {
            let failed = |why| EgressConfigError::Dialer { network: *network, why };
            let dialer = proxy.clone().map(|proxy| Dialer::new(proxy, metrics.clone())).transpose().map_err(failed)?;
            Ok((*network, dialer.map(Dialer::dial)))
        });
        let selections = Some(selections.collect::<Result<_, EgressConfigError>>()?);
        Ok(Egress { selections, ..Egress::default() })
    }

    /// Sends the calls to Services where `router` says, and never to a cluster IP.
    #[must_use]
    pub fn with_service_router(self, router: ServiceRouter) -> Self {
        Egress { router: Some(Arc::new(router)), ..self }
    }

    /// Returns what stands in for the service network of a simulated cluster.
    pub fn router(&self) -> Option<&ServiceRouter> {
        self.router.as_deref()
    }

    /// Sets the handler for calls to webhooks at the service `default/kubernetes`, in all clones. It serves a request
    /// as this server's own user, or returns `None` once the server is gone. Only the first call has an effect.
    pub fn set_loopback<F, B>(&self, handle: impl Fn(Request<Bytes>) -> Option<F> + Send + Sync + 'static)
    where
        F: Future<Output = Response<B>> + Send + 'static,
        B: http_body::Body<Data = Bytes, Error = BoxError> + Send + 'static,
    {
        self.loopback.get_or_init(|| Loopback::new(handle));
    }

    pub(crate) fn loopback(&self) -> Option<&Loopback> {
        self.loopback.get()
    }

    fn selection(&self, network: Network) -> Option<Option<&Dial>> {
        let found = self.selections.as_ref()?.iter().find(|(known, _)| *known == network);
        found.map(|(_, dial)| dial.as_ref())
    }

    /// Returns a network's dialer; `None` connects directly.
    pub fn to(&self, network: Network) -> Option<&Dial> {
        self.selection(network).flatten()
    }

    /// Returns the dialer of a network that must be configured explicitly.
    ///
    /// # Errors
    /// Egress is not configured for the network.
    pub fn required(&self, network: Network) -> Result<Option<&Dial>, EgressConfigError> {
        if self.selections.is_none() {
            return Err(EgressConfigError::NothingConfigured(network));
        }
        self.selection(network).ok_or(EgressConfigError::NotConfigured(network))
    }
}

fn failed(why: impl Into<String>) -> io::Error {
    io::Error::other(EgressError(why.into()))
}

struct Dialer {
    proxy: Proxy,
    tls: Option<(ReloadingTls, PeerName)>,
    metrics: EgressMetrics,
}

impl Dialer {
    fn new(proxy: Proxy, metrics: EgressMetrics) -> Result<Arc<Self>, ClientError> {
        let tls = match &proxy {
            Proxy::ConnectTcp { address, tls: Some(tls) } => {
                let trust = if tls.bundle.is_empty() { Trust::System } else { Trust::Bundle(&tls.bundle) };
                let config = ReloadingTls::new((trust, tls.ca_file.as_deref()), &tls.identity)?;
                let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
                let host = host.trim_start_matches('[').trim_end_matches(']');
                let name = server_name(tls.server_name.as_deref().unwrap_or(host))?;
                Some((config, name))
            }
            _ => None,
        };
        Ok(Arc::new(Dialer { proxy, tls, metrics }))
    }

    fn dial(self: Arc<Self>) -> Dial {
        Arc::new(move |address| {
            let dialer = self.clone();
            Box::pin(async move { dialer.connect(&address).await })
        })
    }

    /// Returns the protocol and transport metric labels.
    fn labels(&self) -> [&'static str; 2] {
        match self.proxy {
            Proxy::ConnectTcp { .. } => ["http_connect", "tcp"],
            Proxy::ConnectSocket(_) => ["http_connect", "uds"],
            Proxy::Konnectivity(_) => ["grpc", "uds"],
        }
    }

    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let labels = self.labels();
        let [protocol, transport] = labels;
        let span =
            traces::span(format!("Proxy via {protocol} protocol over {transport}"), |a| a.text("address", address));
        let begun = Instant::now();
        self.metrics.started(labels);
        let connected = match self.wait_for_proxy().await {
            Ok(reached) => reached,
            Err(error) => {
                self.metrics.failed(labels, "connect");
                span.failed(&error.to_string());
                return Err(error);
            }
        };
        let opened = match connected {
            Reached::Proxy(stream, name) => connect::ask(stream, &name, address).await,
            Reached::Tunnel(tunnel) => tunnel.open(address, &self.metrics).await,
        };
        match opened {
            Ok(stream) => {
                self.metrics.took(labels, begun.elapsed());
                Ok(stream)
            }
            Err(error) => {
                self.metrics.failed(labels, "proxy");
                span.failed(&error.to_string());
                Err(error)
            }
        }
    }

    /// Like [`Self::reach`], but outlasts the restart of a konnectivity server. Webhooks that fail open would otherwise be
    /// skipped meanwhile.
    async fn wait_for_proxy(&self) -> io::Result<Reached> {
        let (waits, begun) = (matches!(self.proxy, Proxy::Konnectivity(_)), tokio::time::Instant::now());
        loop {
            match self.reach().await {
                Err(_) if waits && begun.elapsed() < RESTART_TIMEOUT => {}
                reached => return reached,
            }
            tokio::time::sleep(RESTART_PAUSE).await;
        }
    }

    /// Connects to the proxy itself.
    async fn reach(&self) -> io::Result<Reached> {
        let unix = |error: io::Error, path: &PathBuf| {
            failed(format!("dial unix {}: connect: {}", path.display(), io_error(&error)))
        };
        Ok(match &self.proxy {
            Proxy::ConnectTcp { address, .. } => {
                let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
                let unreachable = |error: io::Error| failed(transport(&error, host, address));
                let stream = tcp::connect(address).await.map_err(unreachable)?;
                let stream: Box<dyn Stream> = match &self.tls {
                    Some((config, name)) => {
                        let (config, name) = name.handshake(config.current());
                        let connecting = TlsConnector::from(config).connect(name, stream);
                        Box::new(connecting.await.map_err(unreachable)?)
                    }
                    None => Box::new(stream),
                };
                Reached::Proxy(stream, address.clone())
            }
            Proxy::ConnectSocket(path) => {
                let stream = UnixStream::connect(path).await.map_err(|error| unix(error, path))?;
                Reached::Proxy(Box::new(stream), path.display().to_string())
            }
            Proxy::Konnectivity(path) => {
                let stream = UnixStream::connect(path).await.map_err(|error| unix(error, path))?;
                Reached::Tunnel(Box::new(tunnel::Tunnel::begin(stream, &self.metrics).await?))
            }
        })
    }
}

enum Reached {
    Proxy(Box<dyn Stream>, String),
    Tunnel(Box<tunnel::Tunnel>),
}

#[cfg(test)]
mod tests;
