//! TLS for outbound connections: trust roots and client certificates.

use std::{
    path::PathBuf,
    sync::{Arc, LazyLock},
};

use rustls::{ClientConfig, crypto::CryptoProvider, sign::SingleCertAndKey};
use x509::{BundleError, PeerName, Roots, ServerVerifier};

use crate::certificates::ServerCertificates;

/// The trust roots for verifying server certificates.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// Certificates signed by these CAs (PEM).
    Bundle(&'a [u8]),
    /// Certificates that the system trusts.
    System,
    /// Any certificate whose key the server holds.
    Anybody,
}

/// This server's client certificate and key, in PEM.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The certificate chain.
    pub certificate: Vec<u8>,
    /// The private key.
    pub key: Vec<u8>,
    /// The certificate and key files, if clients should reload them when they change.
    pub files: Option<(PathBuf, PathBuf)>,
}

/// An error building a client.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ClientError {
    /// The TLS configuration is unusable.
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    /// The bundle contains no usable CA.
    #[error(transparent)]
    Authorities(#[from] BundleError),
    /// This server's own certificate or key is unusable; the message says which and why.
    #[error("{0}")]
    Identity(String),
    /// The name required in the peer's certificate is neither a DNS name nor an IP address.
    #[error("invalid dns name")]
    ServerName(String),
}

/// Parses the name required in a certificate into a TLS server name.
pub(crate) fn server_name(name: &str) -> Result<PeerName, ClientError> {
    PeerName::parse(name).map_err(|_| ClientError::ServerName(name.to_owned()))
}

/// Builds a client TLS configuration with this trust and identity that records problems with the server's certificates.
pub(crate) fn tls_config(
    trust: Trust<'_>,
    identity: Option<&Identity>,
    certificates: Option<&ServerCertificates>,
) -> Result<ClientConfig, ClientError> {
    let provider = Arc::new(x509::provider());
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    let verifier = verifier(trust, &provider)?;
    let verifier = match certificates {
        Some(certificates) => verifier.noting(certificates.shown.clone()),
        None => verifier,
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match identity.filter(|own| !own.certificate.is_empty()) {
        Some(own) => {
            let key = x509::certified_key(&own.certificate, &own.key, &provider);
            let key = key.map_err(|error| ClientError::Identity(error.to_string()))?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
        }
        None => builder.with_no_client_auth(),
    })
}

pub(crate) fn verifier(trust: Trust<'_>, provider: &CryptoProvider) -> Result<ServerVerifier, ClientError> {
    Ok(match trust {
        Trust::Anybody => ServerVerifier::insecure(provider),
        Trust::System => ServerVerifier::new(SYSTEM.clone(), provider),
        Trust::Bundle(pem) => ServerVerifier::new(Arc::new(Roots::from_bundle(pem)?), provider),
    })
}

/// The system roots, loaded on first use.
static SYSTEM: LazyLock<Arc<Roots>> = LazyLock::new(|| Arc::new(Roots::system()));
