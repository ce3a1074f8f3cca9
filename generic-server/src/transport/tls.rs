//! TLS: versions, cipher suites, SNI certificate selection, and reloading of certificate files.
//!
//! A client certificate is requested, but only possession of its key is verified here. Authentication validates it, so
//! that a bad certificate gets a 401 instead of a broken connection.

use std::{collections::HashSet, fmt, net::IpAddr, path::PathBuf, sync::Arc};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use reload::Stamp;
use rustls::{
    CipherSuite, DistinguishedName, ServerConfig, SupportedCipherSuite,
    crypto::{CryptoProvider, aws_lc_rs},
    server::{ClientHello, ProducesTickets, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio_util::sync::CancellationToken;
use x509::{
    Certificate, ServerConfigs,
    pem::{Bundle, FileError, authorities_of, key_pair_of},
};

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
    files: Mutex<Files>,
    current: ArcSwap<Configs>,
}

/// What the files last held in usable form.
struct Files {
    /// The default certificate, then those for SNI.
    pairs: Vec<Parsed<Arc<CertifiedKey>>>,
    /// The subjects in each CA file.
    authorities: Vec<Parsed<Vec<Vec<u8>>>>,
}

/// A value and the files that it was parsed from.
struct Parsed<T> {
    files: Vec<File>,
    parse: fn(&[File]) -> Result<T, FileError>,
    value: T,
}

/// A path and its content.
type File = (PathBuf, Vec<u8>);

struct Configs {
    default: Arc<ServerConfigs>,
    /// For local addresses that an SNI certificate names. Clients that connect by IP address send no server name.
    by_address: Vec<(IpAddr, Arc<ServerConfigs>)>,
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
        let pairs = pairs(&options).map(|pair| Parsed::load(&[&pair.certificate, &pair.key], key_pair));
        let authorities = options.client_ca_files.iter().map(|path| Parsed::load(&[path], subjects));
        let files =
            Files { pairs: pairs.collect::<Result<_, _>>()?, authorities: authorities.collect::<Result<_, _>>()? };
        let current = ArcSwap::from_pointee(configure(&options, &files, &tickets)?);
        Ok(Arc::new(Self { options, tickets, files: Mutex::new(files), current }))
    }

    /// Returns the configuration for a new connection.
    pub fn config(&self, local: Option<IpAddr>) -> Arc<ServerConfigs> {
        let loaded = self.current.load();
        let named = loaded.by_address.iter().find(|(address, _)| Some(*address) == local);
        Arc::clone(named.map_or(&loaded.default, |(_, config)| config))
    }

    /// Rereads the files and returns whether changed ones were loaded. A certificate or CA bundle that is invalid keeps
    /// its old content, and does not hold up the others. Blocks.
    ///
    /// # Errors
    /// The first invalid one; see [`Self::load`].
    pub fn reload(&self) -> Result<bool, TlsError> {
        let mut files = self.files.lock();
        let mut results: Vec<_> = files.pairs.iter_mut().map(Parsed::reload).collect();
        results.extend(files.authorities.iter_mut().map(Parsed::reload));
        let has_changed = results.iter().any(|result| matches!(result, Ok(true)));
        if has_changed {
            self.current.store(Arc::new(configure(&self.options, &files, &self.tickets)?));
            tracing::info!("reloaded the TLS configuration");
        }
        results.into_iter().find(Result::is_err).unwrap_or(Ok(has_changed))
    }

    /// Reloads changed files until canceled.
    #[boxed::future]
    pub(crate) async fn watch_files(self: Arc<Self>, cancel: CancellationToken) {
        let paths = pairs(&self.options).flat_map(|pair| [&pair.certificate, &pair.key]);
        let paths: Vec<_> = paths.chain(&self.options.client_ca_files).cloned().collect();
        let state = reload::ReloadState::register("TLS certificate, key or CA", paths.clone());
        let reload = move || {
            let reloaded = self.reload();
            state.set_failed(reloaded.is_err());
            if let Err(error) = reloaded {
                tracing::warn!(
                    %error,
                    "failed to reload a TLS certificate, key or CA, keeping the previous one; fix the file"
                );
            }
        };
        let _subscription = reload::on_change(move || Stamp::of(&paths), reload);
        cancel.cancelled().await;
    }
}

impl<T> Parsed<T> {
    fn load(paths: &[&PathBuf], parse: fn(&[File]) -> Result<T, FileError>) -> Result<Self, TlsError> {
        let files = paths.iter().map(|path| read((*path).clone())).collect::<Result<Vec<_>, _>>()?;
        Ok(Parsed { value: parse(&files).map_err(invalid)?, files, parse })
    }

    /// Rereads the files, and returns whether the value has changed.
    fn reload(&mut self) -> Result<bool, TlsError> {
        let again = |old: &File| if reload::is_rereadable(&old.0) { read(old.0.clone()) } else { Ok(old.clone()) };
        let files = self.files.iter().map(again).collect::<Result<Vec<_>, _>>()?;
        if files == self.files {
            return Ok(false);
        }
        self.value = (self.parse)(&files).map_err(invalid)?;
        reload::accepted(files.iter().map(|(path, content)| (path.as_path(), content.as_slice())));
        self.files = files;
        Ok(true)
    }
}

fn read(path: PathBuf) -> Result<File, TlsError> {
    match std::fs::read(&path) {
        Ok(content) => Ok((path, content)),
        Err(source) => Err(TlsError::Read { path, source }),
    }
}

fn invalid(FileError { path, why }: FileError) -> TlsError {
    TlsError::Invalid { path, message: why.to_string() }
}

/// Returns the files of the default certificate, then those for SNI.
fn pairs(options: &TlsOptions) -> impl Iterator<Item = &CertificateFiles> {
    std::iter::once(&options.default).chain(options.sni.iter().map(|sni| &sni.files))
}

fn key_pair(files: &[File]) -> Result<Arc<CertifiedKey>, FileError> {
    key_pair_of((&files[0].0, &files[0].1), (&files[1].0, &files[1].1)).map(Arc::new)
}

fn subjects(files: &[File]) -> Result<Vec<Vec<u8>>, FileError> {
    Ok(authorities_of(&files[0].0, &files[0].1, Bundle::Clients)?.subjects().map(<[u8]>::to_vec).collect())
}

fn configure(options: &TlsOptions, files: &Files, tickets: &Arc<dyn ProducesTickets>) -> Result<Configs, TlsError> {
    let provider = provider(options)?;
    let default = Arc::clone(&files.pairs[0].value);
    let (mut explicit, mut implicit) = (Vec::new(), Vec::new());
    let mut covered = entries(own_names(&default), &default);
    for (sni, Parsed { value: key, .. }) in options.sni.iter().zip(&files.pairs[1..]) {
        if sni.names.is_empty() {
            implicit.extend(entries(own_names(key).into_iter().chain(common_name(key)), key));
        } else {
            explicit.extend(entries(sni.names.clone(), key));
            covered.extend(entries(own_names(key), key));
        }
    }
    let by_name = explicit.iter().cloned().chain(implicit).collect();
    let resolver = ByName { unnamed: Arc::clone(&default), default, by_name, covered };
    let mut seen = HashSet::new();
    let subjects = files.authorities.iter().flat_map(|file| &file.value).filter(|subject| seen.insert(*subject));
    let hints = subjects.cloned().map(DistinguishedName::from).collect();
    let versions: &[_] = if options.only_tls13 {
        &[&rustls::version::TLS13]
    } else {
        &[&rustls::version::TLS13, &rustls::version::TLS12]
    };
    let verifier = Arc::new(x509::ClientVerifier::requested(hints, &provider));
    let configs_with = |resolver: ByName| {
        let resolver = Arc::new(resolver);
        let configs = ServerConfigs::new(&provider, |provider| {
            let mut config = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(versions)?
                .with_client_cert_verifier(verifier.clone())
                .with_cert_resolver(resolver.clone());
            config.alpn_protocols =
                if options.http2 { vec![b"h2".to_vec(), b"http/1.1".to_vec()] } else { vec![b"http/1.1".to_vec()] };
            config.ticketer = Arc::clone(tickets);
            // One ticket is enough to reconnect, and each extra one costs every new connection a record.
            config.send_tls13_tickets = 1;
            Ok(config)
        });
        configs.map(Arc::new).map_err(|error: rustls::Error| TlsError::Options(error.to_string()))
    };

    let mut by_address = Vec::new();
    for (name, unnamed) in explicit {
        let Ok(address) = name.parse::<IpAddr>() else { continue };
        by_address.push((address, configs_with(ByName { unnamed, ..resolver.clone() })?));
    }
    Ok(Configs { default: configs_with(resolver)?, by_address })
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

fn provider(options: &TlsOptions) -> Result<CryptoProvider, TlsError> {
    let mut provider = x509::provider();
    if !options.cipher_suites.is_empty() {
        let wanted = |suite: &SupportedCipherSuite| {
            suite.tls13().is_some() || options.cipher_suites.iter().any(|name| *name == iana_name(suite.suite()))
        };
        provider.cipher_suites.retain(wanted);
        let has_tls12 = provider.cipher_suites.iter().any(|suite| suite.tls13().is_none());
        if !has_tls12 && !options.only_tls13 {
            let message = "none of the given cipher suites can be used with TLS 1.2";
            tracing::warn!("{message}: only TLS 1.3 clients can connect; check --tls-cipher-suites");
        }
    }
    if !options.curves.is_empty() {
        provider.kx_groups.retain(|group| options.curves.contains(&group.name().into()));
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

/// Logs the remedy if a handshake has failed for its server name, which rustls cannot be told to ignore. Anyone can cause
/// that, so it is logged once.
pub(super) fn explain_invalid_server_name(error: &std::io::Error) {
    static LOGGED: std::sync::Once = std::sync::Once::new();
    let invalid = rustls::Error::PeerMisbehaved(rustls::PeerMisbehaved::ServerNameMustContainOneHostName);
    if error.get_ref().and_then(|cause| cause.downcast_ref()) == Some(&invalid) {
        LOGGED.call_once(|| {
            tracing::warn!(
                "TLS handshake failed: the server name (SNI) is not a host name. A proxy that copies the Host header must \
                 remove the port; in HAProxy, use `sni req.hdr(host),host_only`. This is logged once"
            );
        });
    }
}
