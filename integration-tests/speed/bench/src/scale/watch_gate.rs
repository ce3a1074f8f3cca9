//! A proxy for etcd that can hold back its watches, while it answers all other calls.

use std::{path::Path, sync::Arc};

use anyhow::Result;
use futures_util::StreamExt as _;
use http::Request;
use http_body_util::{BodyStream, Either, StreamBody};
use hyper::{body::Incoming, client, server, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// The flow control windows. The connection's has room for many held streams, which would otherwise stop all calls.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 1 << 30;

/// Proxies that accept connections until this is dropped.
pub(super) struct WatchGate {
    pub(super) ports: Vec<u16>,
    is_open: watch::Sender<bool>,
    _listeners: JoinSet<()>,
}

/// The way to one member.
#[derive(Clone)]
struct Route {
    member: u16,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    is_open: watch::Receiver<bool>,
}

impl WatchGate {
    /// Starts a proxy for each of these ports. It uses the server's certificate from `directory` on both sides.
    pub(super) async fn start(members: &[u16], directory: &Path) -> Result<Self> {
        let chain = vec![CertificateDer::from_pem_file(directory.join("server.crt"))?];
        let key = PrivateKeyDer::from_pem_file(directory.join("server.key"))?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(directory.join("ca.crt"))?)?;
        let mut serving = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key.clone_key())?;
        serving.alpn_protocols = vec![b"h2".to_vec()];
        let mut calling = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        calling.alpn_protocols = vec![b"h2".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(serving));
        let connector = TlsConnector::from(Arc::new(calling));

        let is_open = watch::Sender::new(true);
        let (mut ports, mut listeners) = (Vec::new(), JoinSet::new());
        for &member in members {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            ports.push(listener.local_addr()?.port());
            let route = Route {
                member,
                acceptor: acceptor.clone(),
                connector: connector.clone(),
                is_open: is_open.subscribe(),
            };
            listeners.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(relay(stream, route.clone()));
                }
            });
        }
        Ok(WatchGate { ports, is_open, _listeners: listeners })
    }

    /// Holds back what etcd sends on watches.
    pub(super) fn close(&self) {
        self.is_open.send_replace(false);
    }

    /// Delivers what was held, and all that follows.
    pub(super) fn open(&self) {
        self.is_open.send_replace(true);
    }
}

async fn relay(near: TcpStream, route: Route) -> Result<()> {
    let far = TcpStream::connect(("127.0.0.1", route.member)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let near = TokioIo::new(route.acceptor.accept(near).await?);
    let far = TokioIo::new(route.connector.connect(ServerName::try_from("localhost")?, far).await?);
    let (sender, to_member) = client::conn::http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .handshake(far)
        .await?;
    let forward = move |request: Request<Incoming>| {
        let (mut sender, is_open) = (sender.clone(), route.is_open.clone());
        async move {
            let is_watch = request.uri().path() == WATCH;
            let response = sender.send_request(request).await?;
            if !is_watch {
                return Ok::<_, hyper::Error>(response.map(Either::Left));
            }
            let pass = move |frame| {
                let mut is_open = is_open.clone();
                async move {
                    // A gate that is gone holds nothing back.
                    let _ = is_open.wait_for(|is_open| *is_open).await;
                    frame
                }
            };
            Ok(response.map(|body| Either::Right(StreamBody::new(BodyStream::new(body).then(pass)))))
        }
    };
    let to_server = server::conn::http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(usize::MAX)
        .serve_connection(near, service_fn(forward));
    tokio::select! {
        ended = to_member => Ok(ended?),
        ended = to_server => Ok(ended?),
    }
}
