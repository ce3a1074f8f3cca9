//! An HTTPS server that the API server calls: a webhook's replica or a kubelet.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::{Request, Response};
use hyper::{
    body::{Body, Incoming},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use integration_tests::Authority;
use rustls::{
    ServerConfig,
    pki_types::{PrivateKeyDer, pem::PemObject as _},
};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};
use tokio_rustls::TlsAcceptor;

/// The port of every peer.
pub(super) const PORT: u16 = 8443;
pub(super) const NEEDS_NAMESPACE: &str = "this row needs the network namespace of integration-tests/speed/bench/run";

/// Returns one of the addresses that `run` makes local. An endpoint may not have a loopback address.
pub(super) fn address(number: u8) -> String {
    format!("192.0.2.{number}")
}

/// Servers with one certificate. Dropping this closes their ports and connections.
pub(super) struct Peers {
    pub(super) authority: Authority,
    pub(super) addresses: Vec<String>,
    acceptor: TlsAcceptor,
    handshake: Duration,
    listeners: JoinSet<()>,
}

impl Peers {
    /// The servers will offer this protocol, and delay each handshake by this long.
    pub(super) fn new(protocol: &str, handshake: Duration) -> Result<Self> {
        let authority = Authority::new("peers");
        let issued = authority.issue("peer", &[], &["hook.default.svc"]);
        let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes())?;
        let mut tls = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![issued.der().into()], key)?;
        tls.alpn_protocols = vec![protocol.into()];
        let acceptor = TlsAcceptor::from(Arc::new(tls));
        Ok(Peers { authority, addresses: Vec::new(), acceptor, handshake, listeners: JoinSet::new() })
    }

    /// Starts a server at the next address.
    pub(super) async fn add<A, F, B>(&mut self, answer: A) -> Result<()>
    where
        A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<Response<B>>> + Send + 'static,
        B: Body<Data = Bytes, Error = !> + Send + 'static,
    {
        let address = address(u8::try_from(self.addresses.len() + 1)?);
        let listener = TcpListener::bind((address.as_str(), PORT)).await.context(NEEDS_NAMESPACE)?;
        self.addresses.push(address);
        let (acceptor, handshake) = (self.acceptor.clone(), self.handshake);
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((tcp, _)) = listener.accept().await {
                let (acceptor, answer) = (acceptor.clone(), answer.clone());
                connections.spawn(async move {
                    sleep(handshake).await;
                    let stream = TokioIo::new(acceptor.accept(tcp).await?);
                    let http = auto::Builder::new(TokioExecutor::new());
                    http.serve_connection(stream, service_fn(answer)).await.map_err(anyhow::Error::from_boxed)
                });
            }
        });
        Ok(())
    }
}
