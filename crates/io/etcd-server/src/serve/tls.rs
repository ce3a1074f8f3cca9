//! TLS for client connections: the server certificate and client certificate verification.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context as _;
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    server::{Acceptor, WebPkiClientVerifier},
    sign::SingleCertAndKey,
};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use x509::{CertifiedKeyError, ClientVerifier, Roots};

/// The paths of the PEM files for TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate, then its intermediates (`--cert-file`).
    pub certificate: PathBuf,
    /// The server's key (`--key-file`).
    pub key: PathBuf,
    /// The CA for client certificates; `None` if clients present none (`--trusted-ca-file`, `--client-cert-auth`).
    pub client_ca: Option<PathBuf>,
}

pub(super) fn acceptor(files: &TlsFiles) -> anyhow::Result<TlsAcceptor> {
    let read = |path: &Path| std::fs::read(path).with_context(|| path.display().to_string());
    let provider = aws_lc_rs::default_provider();
    let key = x509::certified_key(&read(&files.certificate)?, &read(&files.key)?, &provider);
    let key = key.map_err(|error| {
        let path = match error {
            CertifiedKeyError::Certificate(_) => &files.certificate,
            CertifiedKeyError::Key(_) => &files.key,
        };
        anyhow::anyhow!("{}: {error}", path.display())
    })?;
    let resolver = Arc::new(SingleCertAndKey::from(key));
    let verifier = match &files.client_ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => {
            let roots = Roots::from_pem(&read(path)?).map_err(|why| anyhow::anyhow!("{}: {why}", path.display()))?;
            Arc::new(ClientVerifier::required(roots, &provider))
        }
    };
    let configs = x509::ServerConfigs::new(&provider, |provider| -> anyhow::Result<_> {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_cert_resolver(resolver.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    })?;
    Ok(TlsAcceptor(Arc::new(configs)))
}

/// The TLS settings of one listener.
#[derive(Clone)]
pub(super) struct TlsAcceptor(Arc<x509::ServerConfigs>);

impl TlsAcceptor {
    /// Performs the handshake.
    pub(super) async fn accept(&self, stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = self.0.for_client(&hello.client_hello());
        hello.into_stream(config).await
    }
}
