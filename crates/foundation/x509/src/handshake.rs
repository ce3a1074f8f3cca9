//! Adapts this crate's verification to rustls: checks handshake signatures, verifies servers and clients, and loads our
//! own certificates of any X.509 version.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, PeerMisbehaved, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    server::danger::{ClientCertVerified, ClientCertVerifier},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;

use super::{
    Certificate, Flaws, Purpose, Roots, RootsError, X509Error,
    peer_name::unescaped,
    pem::{self, Pem, PemError},
};

/// Handshake signature checks shared by both verifiers. They use the certificate's key, whatever its X.509 version.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

/// A verifier that checks a server's certificate chain and name against the given roots, or accepts any server if there
/// are none.
#[derive(Debug)]
pub struct ServerVerifier {
    roots: Option<Arc<Roots>>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Records the flaws of accepted certificates.
    flaws: Option<Arc<Flaws>>,
}

impl ServerVerifier {
    /// Creates a verifier that uses the provider's signature algorithms.
    pub fn new(roots: Arc<Roots>, provider: &CryptoProvider) -> Self {
        ServerVerifier { roots: Some(roots), algorithms: provider.signature_verification_algorithms, flaws: None }
    }

    /// Creates a verifier that accepts any certificate whose key the server holds.
    pub fn insecure(provider: &CryptoProvider) -> Self {
        ServerVerifier { roots: None, algorithms: provider.signature_verification_algorithms, flaws: None }
    }

    /// Makes the verifier record the flaws of certificates it accepts.
    #[must_use]
    pub fn noting(self, flaws: Arc<Flaws>) -> Self {
        ServerVerifier { flaws: Some(flaws), ..self }
    }

    /// Returns the validity period, in Unix seconds, of the certificate whose expiry ends the trust in a server: its
    /// own, an intermediate or a root. Returns `None` if the chain is not trusted now, or if any chain is.
    pub fn limiting_validity(&self, chain: &[CertificateDer<'_>], name: &ServerName<'_>) -> Option<(i64, i64)> {
        // Each attempt is a whole search, and the server chooses the intermediates.
        const ATTEMPTS: usize = 4;
        let roots = self.roots.as_ref()?;
        let chain: Vec<Certificate> = chain.iter().map(|der| Certificate::parse(der).ok()).collect::<Option<_>>()?;
        let (leaf, others) = chain.split_first()?;
        let name = name.to_str();
        let trusted_until = |time: i64| roots.verify(leaf, others, Purpose::Server(unescaped(&name)), time).ok();
        // When one path ends, another may go on, through a renewed or cross-signed CA.
        let ends = std::iter::successors(trusted_until(seconds(UnixTime::now())), |end| trusted_until(end + 1));
        let end = ends.take(ATTEMPTS).last()?;
        let issuers = chain.iter().flat_map(|certificate| roots.issuers(&certificate.raw_issuer));
        chain.iter().chain(issuers).map(Certificate::validity).find(|validity| validity.1 == end)
    }

    /// Verifies the certificates a server presents.
    fn judge(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &str,
        now: UnixTime,
    ) -> Result<(), X509Error> {
        let leaf = Certificate::parse(end_entity)?;
        let others = intermediates.iter().map(|der| Certificate::parse(der)).collect::<Result<Vec<_>, _>>()?;
        if let Some(roots) = &self.roots {
            roots.verify(&leaf, &others, Purpose::Server(name), seconds(now))?;
        }
        if let Some(flaws) = &self.flaws {
            flaws.note(&leaf, &others);
        }
        Ok(())
    }
}

fn bad(why: X509Error) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

fn seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let judged = || self.judge(end_entity, intermediates, unescaped(&server_name.to_str()), now);
        match &self.roots {
            Some(_) => judged().map_err(bad)?,
            // Unparsable certificates are accepted like any other.
            None => drop(self.flaws.is_some().then(judged)),
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

/// A verifier that requests client certificates. It either checks them against the given roots or accepts any for
/// verification after the handshake.
#[derive(Debug)]
pub struct ClientVerifier {
    roots: Option<Roots>,
    /// The acceptable issuers advertised to clients.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    /// Creates a verifier that requires a client certificate chaining to a root.
    pub fn required(roots: Roots, provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        ClientVerifier { roots: Some(roots), hints: Vec::new(), algorithms }
    }

    /// Creates a verifier that accepts any client certificate or none, leaving verification to the code that uses it.
    pub fn requested(hints: Vec<DistinguishedName>, provider: &CryptoProvider) -> Self {
        ClientVerifier { roots: None, hints, algorithms: provider.signature_verification_algorithms }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.roots.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ClientCertVerified::assertion()) };
        let leaf = Certificate::parse(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let others: Vec<_> = intermediates.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        // The client learns only that the issuer is unknown.
        roots.verify(&leaf, &others, Purpose::Client, seconds(now)).map_err(|why| {
            tracing::info!(error = %why, "TLS handshake error: client certificate rejected");
            CertificateError::UnknownIssuer
        })?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

/// Returns the public key of a certificate of any version.
fn key_of(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(SubjectPublicKeyInfoDer::from(Certificate::parse(certificate).map_err(bad)?.raw_key))
}

/// Verifies a TLS 1.3 handshake signature, which proves that the peer holds the certificate's key.
fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature_with_raw_key(message, &key_of(certificate)?, signature, algorithms)
}

/// Verifies a handshake signature for TLS 1.2, whose schemes do not name the curve.
fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let known = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
    let (_, possible) = known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let key = key_of(certificate)?;
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let is_good =
        possible.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature.signature()).is_ok());
    if is_good { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
}

/// An error loading a TLS key pair, indicating whether the certificate or the key is invalid.
#[derive(Debug, thiserror::Error)]
pub enum CertifiedKeyError {
    /// The certificate is invalid.
    #[error(transparent)]
    Certificate(RootsError),
    /// The key is invalid.
    #[error(transparent)]
    Key(PrivateKeyError),
}

/// An error loading a private key.
#[derive(Debug, thiserror::Error)]
pub enum PrivateKeyError {
    /// No key was found in the PEM data.
    #[error("{}", pem::explain(.0))]
    Pem(rustls_pki_types::pem::Error),
    /// The crypto provider rejects the key.
    #[error(transparent)]
    Unusable(Error),
    /// The key does not match the certificate.
    #[error("private key does not match public key")]
    NoMatch,
}

/// Parses a PEM certificate chain and key, and checks that they match.
///
/// # Errors
/// Reports whether the certificate or the key is invalid, and why.
pub fn certified_key(
    chain: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, CertifiedKeyError> {
    let mut certificates = Pem::parse(chain);
    let chain =
        certificates.chain().map_err(|why| CertifiedKeyError::Certificate(RootsError::of(why, &certificates)))?;
    Pem::parse(key).certified(chain, provider).map(Arc::new).map_err(|error| {
        CertifiedKeyError::Key(match error {
            PemError::NoMatch => PrivateKeyError::NoMatch,
            other => PrivateKeyError::Pem(other.into_rustls()),
        })
    })
}
