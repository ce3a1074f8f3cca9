//! TLS: versions, cipher suites, SNI certificate selection, and reloading of certificate files.
//!
//! A client certificate is requested, but only possession of its key is verified here. Authentication validates it, so
//! that a bad certificate gets a 401 instead of a broken connection.

use std::{
    fmt,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use rustls::{
    CipherSuite, DistinguishedName, ServerConfig, SupportedCipherSuite,
    crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs},
    server::{ClientHello, ProducesTickets, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use tokio_util::sync::CancellationToken;
use x509::{Certificate, CertifiedKeyError};

/// The file polling interval. New connections get a replaced certificate within this time.
const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// An error setting up TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A file has invalid content.
    #[error("{path}: {message}")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        message: String,
    },
    /// The options are incompatible.
    #[error("{0}")]
    Options(String),
}

/// An unknown cipher suite name.
#[derive(Debug, thiserror::Error)]
#[error("Cipher suite {0} not supported or doesn't exist")]
pub struct CipherSuiteError(pub String);

/// A certificate (with its chain) and its key, as PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, then its intermediates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// A certificate for specific server names (`--tls-sni-cert-key`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SniCertificate {
    /// The files.
    pub files: CertificateFiles,
    /// The server names (`*.example.com` matches one label). If empty, the certificate's own names are used.
    pub names: Vec<String>,
}

/// Settings from the TLS flags.
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// The certificate served when no SNI certificate matches.
    pub default: CertificateFiles,
    /// Certificates selected by server name. The first match wins.
    pub sni: Vec<SniCertificate>,
    /// CA files whose subjects are sent to help clients choose a certificate.
    pub client_ca_files: Vec<PathBuf>,
    /// Whether to require TLS 1.3.
    pub only_tls13: bool,
    /// The names of the allowed TLS 1.2 cipher suites, or empty for all. TLS 1.3 suites are always allowed, as they are
    /// upstream.
    pub cipher_suites: Vec<String>,
    /// The IANA numbers of the allowed key exchange groups, or empty for all.
    pub curves: Vec<u16>,
    /// Whether to offer HTTP/2.
    pub http2: bool,
}

/// The listener's TLS configuration, reloaded when its files change.
pub struct Tls {
    options: TlsOptions,
    tickets: Arc<dyn ProducesTickets>,
    current: ArcSwap<Loaded>,
}

struct Loaded {
    files: Vec<(PathBuf, Vec<u8>)>,
    config: Configs,
}

struct Configs {
    default: Arc<ServerConfig>,
    /// For local addresses that an SNI certificate names. Clients that connect by IP address send no server name.
    by_address: Vec<(IpAddr, Arc<ServerConfig>)>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files and validates the configuration.
    ///
    /// # Errors
    /// A file is missing or invalid, a key does not match its certificate, or a name is unknown.
    pub fn load(options: TlsOptions) -> Result<Arc<Self>, TlsError> {
        let tickets = aws_lc_rs::Ticketer::new().map_err(|error| TlsError::Options(error.to_string()))?;
        let files = read_files(&options)?;
        let config = configure(&options, &files, Arc::clone(&tickets))?;
        Ok(Arc::new(Self { options, tickets, current: ArcSwap::from_pointee(Loaded { files, config }) }))
    }

    /// Returns the configuration for a new connection.
    pub fn config(&self, local: Option<IpAddr>) -> Arc<ServerConfig> {
        let loaded = self.current.load();
        let named = loaded.config.by_address.iter().find(|(address, _)| Some(*address) == local);
        Arc::clone(named.map_or(&loaded.config.default, |(_, config)| config))
    }

    /// Rereads the files and returns whether changed ones were loaded. If they are invalid, returns an error and keeps
    /// the old ones.
    ///
    /// # Errors
    /// See [`Self::load`].
    pub fn reload(&self) -> Result<bool, TlsError> {
        let files = read_files(&self.options)?;
        if files == self.current.load().files {
            return Ok(false);
        }
        let config = configure(&self.options, &files, Arc::clone(&self.tickets))?;
        self.current.store(Arc::new(Loaded { files, config }));
        Ok(true)
    }

    /// Reloads changed files until canceled.
    pub async fn watch_files(self: Arc<Self>, cancel: CancellationToken) {
        let mut said = String::new();
        while cancel.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
            match self.reload() {
                Ok(true) => tracing::info!("the serving certificates were replaced"),
                Ok(false) => said.clear(),
                Err(error) if error.to_string() != said => {
                    said = error.to_string();
                    tracing::warn!(%error, "cannot use the new serving certificates, keeping the old ones");
                }
                Err(_) => {}
            }
        }
    }
}

fn read_files(options: &TlsOptions) -> Result<Vec<(PathBuf, Vec<u8>)>, TlsError> {
    let pairs = std::iter::once(&options.default).chain(options.sni.iter().map(|sni| &sni.files));
    let paths = pairs.flat_map(|pair| [&pair.certificate, &pair.key]).chain(&options.client_ca_files);
    let read = |path: &PathBuf| match std::fs::read(path) {
        Ok(content) => Ok((path.clone(), content)),
        Err(source) => Err(TlsError::Read { path: path.clone(), source }),
    };
    paths.map(read).collect()
}

fn configure(
    options: &TlsOptions,
    files: &[(PathBuf, Vec<u8>)],
    tickets: Arc<dyn ProducesTickets>,
) -> Result<Configs, TlsError> {
    let provider = Arc::new(provider(options)?);
    let default = certified_key(&options.default, files, &provider)?;
    let (mut explicit, mut implicit) = (Vec::new(), Vec::new());
    let mut covered = entries(own_names(&default), &default);
    for sni in &options.sni {
        let key = certified_key(&sni.files, files, &provider)?;
        if sni.names.is_empty() {
            implicit.extend(entries(own_names(&key).into_iter().chain(common_name(&key)), &key));
        } else {
            explicit.extend(entries(sni.names.clone(), &key));
            covered.extend(entries(own_names(&key), &key));
        }
    }
    let by_name = explicit.iter().cloned().chain(implicit).collect();
    let resolver = ByName { unnamed: Arc::clone(&default), default, by_name, covered };
    let mut hints = Vec::new();
    for path in &options.client_ca_files {
        hints.extend(subjects(path, content(files, path))?);
    }
    let versions: &[_] = if options.only_tls13 {
        &[&rustls::version::TLS13]
    } else {
        &[&rustls::version::TLS13, &rustls::version::TLS12]
    };
    let verifier = x509::ClientVerifier::requested(hints, &provider);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .map_err(|error| TlsError::Options(error.to_string()))?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(resolver.clone()));
    config.alpn_protocols =
        if options.http2 { vec![b"h2".to_vec(), b"http/1.1".to_vec()] } else { vec![b"http/1.1".to_vec()] };
    config.ticketer = tickets;
    // One ticket is enough to reconnect, and each extra one costs every new connection a record.
    config.send_tls13_tickets = 1;
    let mut by_address = Vec::new();
    for (name, unnamed) in explicit {
        let Ok(address) = name.parse::<IpAddr>() else { continue };
        let mut config = config.clone();
        config.cert_resolver = Arc::new(ByName { unnamed, ..resolver.clone() });
        by_address.push((address, Arc::new(config)));
    }
    Ok(Configs { default: Arc::new(config), by_address })
}

/// A lowercase server name and its certificate.
type Entry = (String, Arc<CertifiedKey>);

fn entries(names: impl IntoIterator<Item = String>, key: &Arc<CertifiedKey>) -> Vec<Entry> {
    names.into_iter().map(|name| (name.to_ascii_lowercase(), Arc::clone(key))).collect()
}

/// Finds the first exact match, or else the first wildcard match.
fn lookup<'a>(entries: &'a [Entry], name: &str) -> Option<&'a Arc<CertifiedKey>> {
    let find = |name: &str| entries.iter().find(|(known, _)| known == name).map(|(_, key)| key);
    find(name).or_else(|| find(&format!("*.{}", name.split_once('.')?.1)))
}

fn common_name(key: &CertifiedKey) -> Option<String> {
    let certificate = Certificate::parse(key.cert.first()?).ok()?;
    Some(certificate.subject().common_name.clone())
}

fn content<'a>(files: &'a [(PathBuf, Vec<u8>)], path: &Path) -> &'a [u8] {
    files.iter().find(|(read, _)| read == path).map_or(&[], |(_, content)| content)
}

fn provider(options: &TlsOptions) -> Result<CryptoProvider, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if !options.cipher_suites.is_empty() {
        let wanted = |suite: &SupportedCipherSuite| {
            suite.tls13().is_some() || options.cipher_suites.iter().any(|name| *name == iana_name(suite.suite()))
        };
        provider.cipher_suites.retain(wanted);
        let has_tls12 = provider.cipher_suites.iter().any(|suite| suite.tls13().is_none());
        if !has_tls12 && !options.only_tls13 {
            let message = "none of the given cipher suites can be used with TLS 1.2";
            tracing::warn!("{message}: only TLS 1.3 clients can connect");
        }
    }
    if !options.curves.is_empty() {
        let order = |group: &&'static dyn SupportedKxGroup| {
            options.curves.iter().position(|curve| *curve == u16::from(group.name()))
        };
        provider.kx_groups.retain(|group| order(group).is_some());
        provider.kx_groups.sort_by_key(order);
        if provider.kx_groups.is_empty() {
            return Err(TlsError::Options("none of the given curves is supported".to_owned()));
        }
    }
    Ok(provider)
}

/// Returns the Go and IANA name of a cipher suite.
fn iana_name(suite: CipherSuite) -> String {
    // rustls uses its own prefix for TLS 1.3 suites.
    suite.as_str().unwrap_or_default().replacen("TLS13_", "TLS_", 1)
}

/// Returns the names of the supported cipher suites, including those of TLS 1.3.
pub fn known_cipher_suites() -> Vec<String> {
    aws_lc_rs::ALL_CIPHER_SUITES.iter().map(|suite| iana_name(suite.suite())).collect()
}

fn certified_key(
    pair: &CertificateFiles,
    files: &[(PathBuf, Vec<u8>)],
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, TlsError> {
    let (certificate, key) = (content(files, &pair.certificate), content(files, &pair.key));
    x509::certified_key(certificate, key, provider).map_err(|error| {
        let path = match error {
            CertifiedKeyError::Certificate(_) => &pair.certificate,
            CertifiedKeyError::Key(_) => &pair.key,
        };
        TlsError::Invalid { path: path.clone(), message: error.to_string() }
    })
}

/// Returns the subjects of the certificates in a file.
fn subjects(path: &Path, pem: &[u8]) -> Result<Vec<DistinguishedName>, TlsError> {
    let invalid = |message: String| TlsError::Invalid { path: path.to_path_buf(), message };
    let mut subjects = Vec::new();
    for der in CertificateDer::pem_slice_iter(pem) {
        let certificate = Certificate::parse(&der.map_err(|error| invalid(error.to_string()))?);
        let certificate = certificate.map_err(|error| invalid(error.to_string()))?;
        subjects.push(DistinguishedName::from(certificate.raw_subject().to_vec()));
    }
    if subjects.is_empty() { Err(invalid("no certificate in it".to_owned())) } else { Ok(subjects) }
}

/// Returns a certificate's DNS names, or its common name if it has none.
fn own_names(key: &CertifiedKey) -> Vec<String> {
    let own = key.cert.first().and_then(|der| Certificate::parse(der).ok());
    own.map(|certificate| certificate.server_names()).unwrap_or_default()
}

/// A resolver that selects the certificate by the requested server name.
#[derive(Clone, Debug)]
struct ByName {
    default: Arc<CertifiedKey>,
    /// For clients that send no server name.
    unnamed: Arc<CertifiedKey>,
    /// Names from the command line, then those of certificates that were given without names.
    by_name: Vec<Entry>,
    /// The fallback: names that the remaining certificates are valid for.
    covered: Vec<Entry>,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(name) = hello.server_name() else { return Some(Arc::clone(&self.unnamed)) };
        let name = name.to_ascii_lowercase();
        let named = lookup(&self.by_name, &name).or_else(|| lookup(&self.covered, &name));
        Some(Arc::clone(named.unwrap_or(&self.default)))
    }
}
