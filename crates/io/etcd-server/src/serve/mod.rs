//! The server: listeners and request routing.

mod gateway;
mod http;
mod tls;

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use ::http::{Method, Request, Response, header::CONTENT_TYPE};
use anyhow::Context as _;
use http_body_util::{BodyExt as _, Limited};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{
        conn::auto,
        graceful::{GracefulShutdown, Watcher},
    },
};
use storage::embedded::EmbeddedOptions;
use tls::TlsAcceptor;
pub use tls::TlsFiles;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, body::Body, codegen::Service as _};

use crate::{
    compaction::{self, Retention},
    database::{self, Database, Limits},
    metrics::Metrics,
    proto::{
        cluster_server::ClusterServer, kv_server::KvServer, lease_server::LeaseServer,
        maintenance_server::MaintenanceServer, v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer, watch_server::WatchServer,
    },
    services::{Cluster, Context, Election, Identity, Kv, Lease, Lock, Maintenance, Watch},
};

/// The allowance for message overhead beyond the request size limit, in bytes.
const OVERHEAD: usize = 512 << 10;
/// The handshake timeout.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The shutdown grace period for in-flight responses.
const FAREWELL: Duration = Duration::from_secs(2);
/// The delay after an accept fails for lack of file descriptors, so that the loop does not spin.
const BACKOFF: Duration = Duration::from_millis(50);
/// The keepalive ping interval and timeout for idle connections.
const PING: Duration = Duration::from_secs(60);
const PONG: Duration = Duration::from_secs(20);
/// The maximum concurrent calls per connection, and the flow control window in bytes.
const MAX_STREAMS: u32 = 10_000;
const WINDOW: u32 = 1 << 20;

/// A listen address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// Host and port; port 0 picks a free one.
    pub address: String,
    /// Whether to use TLS.
    pub tls: bool,
    /// Whether to serve only metrics and health.
    pub metrics_only: bool,
}

/// The server configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data directory.
    pub data_dir: PathBuf,
    /// A snapshot to restore if the data directory is empty.
    pub from_snapshot: Option<PathBuf>,
    /// The store options.
    pub store: EmbeddedOptions,
    /// The database limits.
    pub limits: Limits,
    /// The client listeners.
    pub listen: Vec<Listen>,
    /// The certificates, if any address uses TLS.
    pub tls: Option<TlsFiles>,
    /// The member name.
    pub name: String,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// The advertised client URLs.
    pub client_urls: Vec<String>,
    /// The interval of progress notifications for idle watches that request them.
    pub progress_interval: Duration,
    /// The history retention; `None` leaves compaction to clients.
    pub retention: Option<Retention>,
}

/// A server with bound listeners.
pub struct Server {
    app: Arc<App>,
    listeners: Vec<(TcpListener, Option<TlsAcceptor>, bool)>,
    addresses: Vec<SocketAddr>,
}

/// The services that handle connections.
struct App {
    context: Arc<Context>,
    kv: KvServer<Kv>,
    watch: WatchServer<Watch>,
    lease: LeaseServer<Lease>,
    cluster: ClusterServer<Cluster>,
    maintenance: MaintenanceServer<Maintenance>,
    lock: LockServer<Lock>,
    election: ElectionServer<Election>,
}

impl Server {
    /// Opens the database and binds the addresses.
    ///
    /// # Errors
    /// The data directory, an address or a certificate is unusable.
    #[boxed::future]
    pub async fn start(config: Config) -> anyhow::Result<Server> {
        let acceptor = config.tls.as_ref().map(tls::acceptor).transpose()?;
        let mut listeners = Vec::new();
        for listen in &config.listen {
            let bound = TcpListener::bind(&listen.address).await;
            let bound = bound.map_err(|error| anyhow::anyhow!("cannot listen on {}: {error}", listen.address))?;
            let acceptor = acceptor.clone().filter(|_| listen.tls);
            anyhow::ensure!(
                acceptor.is_some() == listen.tls,
                "{}: TLS needs --cert-file and --key-file",
                listen.address
            );
            listeners.push((bound, acceptor, listen.metrics_only));
        }
        let addresses = listeners.iter().map(|(bound, ..)| bound.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let most = config.limits.request_bytes + OVERHEAD;
        if let Some(snapshot) = config.from_snapshot {
            let (dir, told) = (config.data_dir.clone(), snapshot.display().to_string());
            let restored = tokio::task::spawn_blocking(move || database::start_from_saved(&snapshot, &dir)).await?;
            restored.with_context(|| format!("the snapshot {told}"))?;
        }
        let database = Database::open(&config.data_dir, config.store, config.limits).await?;
        let context = Arc::new(Context {
            database,
            identity: Identity { name: config.name, peer_urls: config.peer_urls, client_urls: config.client_urls },
            progress_interval: config.progress_interval,
            metrics: Metrics::new(),
            stopped: CancellationToken::new(),
        });
        let stopped = context.stopped.clone();
        if let Some(retention) = config.retention {
            let database = context.database.clone();
            let compact = move || compaction::run(database.clone(), retention, stopped.clone());
            supervisor::spawn("auto-compaction", &context.stopped, compact);
        }
        let app = App {
            kv: KvServer::new(Kv(context.clone())).max_decoding_message_size(most),
            watch: WatchServer::new(Watch(context.clone())),
            lease: LeaseServer::new(Lease(context.clone())),
            cluster: ClusterServer::new(Cluster(context.clone())),
            maintenance: MaintenanceServer::new(Maintenance(context.clone())),
            lock: LockServer::new(Lock(context.clone())),
            election: ElectionServer::new(Election(context.clone())),
            context,
        };
        Ok(Server { app: Arc::new(app), listeners, addresses })
    }

    /// Returns the bound addresses, in configuration order.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Serves until asked to stop, then closes the database. Returns an error if the database fails.
    ///
    /// # Errors
    /// The database stopped unexpectedly.
    #[boxed::future]
    pub async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        let graceful = Arc::new(GracefulShutdown::new());
        let mut accepting = JoinSet::new();
        for (listener, acceptor, metrics_only) in self.listeners {
            accepting.spawn(accept(self.app.clone(), listener, acceptor, metrics_only, graceful.clone(), stop.clone()));
        }
        let context = self.app.context.clone();
        let failed = tokio::select! {
            () = stop.cancelled() => None,
            reason = context.database.failed() => Some(reason),
        };
        stop.cancel();
        while accepting.join_next().await.is_some() {}
        // Watches never end on their own.
        context.stopped.cancel();
        if let Some(graceful) = Arc::into_inner(graceful) {
            // Responses not read by then are dropped.
            let _ = tokio::time::timeout(FAREWELL, graceful.shutdown()).await;
        }
        context.database.close().await;
        match failed {
            None => Ok(()),
            Some(reason) => Err(anyhow::anyhow!("fatal database error: {reason}")),
        }
    }
}

async fn accept(
    app: Arc<App>,
    listener: TcpListener,
    acceptor: Option<TlsAcceptor>,
    metrics_only: bool,
    graceful: Arc<GracefulShutdown>,
    stop: CancellationToken,
) {
    let run = || async {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    // The task ends with graceful shutdown at the latest.
                    tokio::spawn(connection(app.clone(), stream, acceptor.clone(), metrics_only, graceful.watcher()));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection, retrying; check the open file limit");
                    tokio::time::sleep(BACKOFF).await;
                }
            }
        }
    };
    stop.run_until_cancelled(supervisor::supervise("listener", run)).await;
}

async fn connection(
    app: Arc<App>,
    stream: TcpStream,
    acceptor: Option<TlsAcceptor>,
    metrics_only: bool,
    watcher: Watcher,
) {
    // This is only a latency optimization.
    let _ = stream.set_nodelay(true);
    let Some(acceptor) = acceptor else { return serve(app, stream, metrics_only, watcher).await };
    match tokio::time::timeout(HANDSHAKE, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => serve(app, stream, metrics_only, watcher).await,
        Ok(Err(error)) => tracing::info!(%error, "TLS handshake error"),
        Err(_) => tracing::info!("TLS handshake timeout"),
    }
}

async fn serve<S>(app: Arc<App>, stream: S, metrics_only: bool, watcher: Watcher)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let service = service_fn(move |request: Request<Incoming>| {
        let app = app.clone();
        async move { Ok::<_, !>(app.answer(request, metrics_only).await) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HANDSHAKE);
    let mut http2 = builder.http2();
    http2.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PONG);
    http2
        .max_concurrent_streams(MAX_STREAMS)
        // After a stall, every request of a client may arrive together with its cancellation.
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(4 * WINDOW);
    let served = watcher.watch(builder.serve_connection(TokioIo::new(stream), service).into_owned()).await;
    if let Err(error) = served {
        tracing::debug!(error, "connection closed with an error");
    }
}

impl App {
    /// Routes a gRPC call to its service, and handles anything else as plain HTTP.
    async fn answer(&self, request: Request<Incoming>, metrics_only: bool) -> Response<Body> {
        let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        if metrics_only || !content_type.is_some_and(|value| value.starts_with("application/grpc")) {
            return self.answer_http(request, metrics_only).await;
        }
        let path = request.uri().path().to_owned();
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let Ok(response) = match service {
            "etcdserverpb.KV" => self.kv.clone().call(request).await,
            "etcdserverpb.Watch" => self.watch.clone().call(request).await,
            "etcdserverpb.Lease" => self.lease.clone().call(request).await,
            "etcdserverpb.Cluster" => self.cluster.clone().call(request).await,
            "etcdserverpb.Maintenance" => self.maintenance.clone().call(request).await,
            "v3lockpb.Lock" => self.lock.clone().call(request).await,
            "v3electionpb.Election" => self.election.clone().call(request).await,
            _ => return Status::unimplemented(format!("unknown service {service}")).into_http(),
        };
        // A status in the headers is a rejection; one in the trailers is not visible yet.
        let code = Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code());
        if code != Code::Unimplemented {
            self.context.metrics.handled.with_label_values(&[service, method, &format!("{code:?}")]).inc();
        }
        response
    }

    async fn answer_http(&self, request: Request<Incoming>, metrics_only: bool) -> Response<Body> {
        let called = (request.method() == Method::POST && !metrics_only)
            .then(|| request.uri().path().strip_prefix("/v3/kv/").map(str::to_owned))
            .flatten();
        let Some(method) = called else { return http::answer(&self.context, request.method(), request.uri()).await };
        // Base64 makes a request a third longer.
        let most = (self.context.database.limits().request_bytes + OVERHEAD) * 4 / 3;
        match Limited::new(request.into_body(), most).collect().await {
            Ok(body) => http::json(gateway::answer(&Kv(self.context.clone()), &method, &body.to_bytes()).await),
            Err(error) => http::bad_request(&error.to_string()),
        }
    }
}
