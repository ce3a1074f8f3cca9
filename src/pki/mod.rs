//! Certificates and keys. Those given by flags are used as is; the rest are generated once in the data directory,
//! reused, and renewed before they expire. With etcd and flags for them all, nothing is written.

mod authority;
mod kubeconfig;
mod lock;
mod store;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use authority::{Authority, Leaf, Use};
use generic_server::transport::{CertificateFiles, TlsOptions};
pub(crate) use lock::DataDirLock;
use store::Folder;
pub use store::PkiError;

use crate::config::{Config, RequestHeader};

/// The certificate and key files for serving and authentication. The path of a CA or client certificate is empty if no
/// flag gives it and the data directory is read-only.
#[derive(Clone, Debug)]
pub struct Pki {
    /// The listener's TLS configuration.
    pub tls: TlsOptions,
    /// The CA bundle for client certificates.
    pub client_ca: PathBuf,
    /// The CA bundle for front proxies.
    pub front_proxy_ca: PathBuf,
    /// The front proxies trusted to identify users in headers.
    pub request_header: RequestHeader,
    /// The client certificate for aggregated servers and webhooks.
    pub proxy_client: CertificateFiles,
    /// The client certificate for kubelets.
    pub kubelet_client: CertificateFiles,
    /// The service account signing key; `None` if only verification keys were given. A generated key does not exist
    /// until [`Pki::make_service_account_key`] runs, because it takes longer than everything else.
    pub service_account_signing_key: Option<PathBuf>,
    /// Service account verification keys (public keys, or private keys to derive them from).
    pub service_account_keys: Vec<PathBuf>,
    /// The CA bundle that clients need to trust the serving certificate.
    pub server_ca: PathBuf,
    /// The CA for certificate signing requests, if it is the server's own. This server accepts the client certificates
    /// it issues.
    pub signer: Option<CertificateFiles>,
    admin: Option<CertificateFiles>,
    kubeconfig: PathBuf,
}

impl Pki {
    /// Loads or generates all certificates and keys. Calling it again renews those about to expire, at the same paths.
    ///
    /// # Errors
    /// A directory or file cannot be read or written, or has invalid contents.
    pub fn ensure(config: &Config) -> Result<Self, PkiError> {
        let mut pki = Self::given(config);
        if let Err(error) = pki.generate_missing(config) {
            pki = Self::without_generated(config, error)?;
        }
        pki.tls.client_ca_files =
            [&pki.client_ca, &pki.front_proxy_ca].into_iter().filter(|path| !is_unset(path)).cloned().collect();
        Ok(pki)
    }

    /// Returns the files that flags name, with empty paths for the others.
    fn given(config: &Config) -> Self {
        let or_unset = |files: Option<CertificateFiles>| {
            files.unwrap_or(CertificateFiles { certificate: PathBuf::new(), key: PathBuf::new() })
        };
        let default = or_unset(given_serving_certificate(config));
        let request_header = config.authentication.request_header.clone();
        let (service_account_signing_key, service_account_keys) = service_account_keys(config);
        Self {
            server_ca: default.certificate.clone(),
            tls: TlsOptions {
                default,
                sni: config.serving.sni.clone(),
                client_ca_files: Vec::new(),
                only_tls13: config.serving.only_tls13,
                cipher_suites: config.serving.cipher_suites.clone(),
                curves: config.serving.curves.clone(),
                http2: config.serving.http2,
            },
            client_ca: config.authentication.client_ca.clone().unwrap_or_default(),
            front_proxy_ca: request_header.client_ca.clone().unwrap_or_default(),
            request_header,
            proxy_client: or_unset(config.proxying.certificate.clone()),
            kubelet_client: or_unset(config.kubelet.certificate.clone()),
            service_account_signing_key,
            service_account_keys,
            signer: None,
            admin: None,
            kubeconfig: config.data_dir.join("admin.kubeconfig"),
        }
    }

    /// Handles a failure to generate files. Upstream runs without them, so a read-only directory is no error if flags
    /// give all that upstream requires and no generated CA is in use.
    fn without_generated(config: &Config, error: PkiError) -> Result<Self, PkiError> {
        let given = Self::given(config);
        let accounts = &config.authentication.service_accounts;
        let has_token_keys =
            accounts.signing_key.is_some() || !accounts.keys.is_empty() || !accounts.signing_endpoint.is_empty();
        let has_generated = ["ca.crt", "front-proxy-ca.crt"].iter().any(|name| folder(config).join(name).exists());
        let suffices = config.storage.etcd.is_some() && !is_unset(&given.server_ca) && has_token_keys;
        if !error.is_read_only || !suffices || has_generated {
            return Err(error);
        }
        tracing::warn!(%error, "cannot generate certificates, using only those that flags name");
        Ok(given)
    }

    /// Fills in the empty paths. Each CA is loaded or generated only if something depends on it.
    fn generate_missing(&mut self, config: &Config) -> Result<(), PkiError> {
        if config.storage.etcd.is_none() {
            // The embedded store holds secrets too, so its directory is for the owner alone.
            Folder::open(&folder(config))?;
        }
        if [&self.server_ca, &self.client_ca, &self.kubelet_client.certificate].into_iter().any(|path| is_unset(path)) {
            self.generate_with_ca(config, &Folder::open(&folder(config))?)?;
        }
        if is_unset(&self.front_proxy_ca) || is_unset(&self.proxy_client.certificate) {
            self.generate_front_proxy(&Folder::open(&folder(config))?)?;
        }
        Ok(())
    }

    fn generate_with_ca(&mut self, config: &Config, folder: &Folder) -> Result<(), PkiError> {
        let ca = Authority::ensure(folder, "ca", "kubernetes")?;
        if is_unset(&self.server_ca) {
            self.tls.default = serving_certificate(config, folder, &ca)?;
            self.server_ca = ca.certificate_path();
        }
        if is_unset(&self.client_ca) {
            self.admin = Some(ca.issue(folder, "admin", &Leaf::client("admin", Some("system:masters")))?);
            self.signer = Some(CertificateFiles { certificate: ca.certificate_path(), key: folder.path("ca.key") });
            self.client_ca = ca.certificate_path();
        }
        if is_unset(&self.kubelet_client.certificate) {
            let leaf = Leaf::client(KUBELET_CLIENT, Some("system:masters"));
            self.kubelet_client = ca.issue(folder, KUBELET_CLIENT, &leaf)?;
        }
        Ok(())
    }

    fn generate_front_proxy(&mut self, folder: &Folder) -> Result<(), PkiError> {
        let ca = Authority::ensure(folder, "front-proxy-ca", "front-proxy-ca")?;
        let allowed_names = &mut self.request_header.allowed_names;
        if is_unset(&self.front_proxy_ca) {
            self.front_proxy_ca = ca.certificate_path();
            if allowed_names.is_empty() {
                allowed_names.push(FRONT_PROXY_CLIENT.to_owned());
            }
        }
        if is_unset(&self.proxy_client.certificate) {
            // Use a name that aggregated servers are configured to trust.
            let name = allowed_names.first().map_or(FRONT_PROXY_CLIENT, String::as_str);
            self.proxy_client = ca.issue(folder, FRONT_PROXY_CLIENT, &Leaf::client(name, None))?;
        }
        Ok(())
    }

    /// Generates the server's own service account signing key if missing. It uses RSA, which every relying party can
    /// verify.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn make_service_account_key(config: &Config) -> Result<(), PkiError> {
        authority::service_account_key(&Folder::open(&folder(config))?).map(|_| ())
    }

    /// Writes the admin kubeconfig for a server listening on this address. Returns `None` if `--client-ca-file` names
    /// another CA, which must then issue the admin certificate.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn write_kubeconfig(&self, address: IpAddr, port: u16) -> Result<Option<PathBuf>, PkiError> {
        let Some(admin) = &self.admin else { return Ok(None) };
        let host = if address.is_unspecified() { IpAddr::from([127, 0, 0, 1]) } else { address };
        let text = kubeconfig::admin(&std::net::SocketAddr::new(host, port).to_string(), &self.server_ca, admin)?;
        store::write_if_changed(&self.kubeconfig, text.as_bytes())?;
        Ok(Some(std::path::absolute(&self.kubeconfig).unwrap_or_else(|_| self.kubeconfig.clone())))
    }
}

/// The common name of generated serving certificates. The server never replaces any others.
const SERVER: &str = "kube-apiserver (own)";
const FRONT_PROXY_CLIENT: &str = "front-proxy-client";
const KUBELET_CLIENT: &str = "kube-apiserver-kubelet-client";

/// Returns the directory for generated files.
fn folder(config: &Config) -> PathBuf {
    config.data_dir.join("pki")
}

fn is_unset(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

/// Returns the certificate from the flags, or one placed in `--cert-dir` (as test environments do).
fn given_serving_certificate(config: &Config) -> Option<CertificateFiles> {
    if let Some(given) = &config.serving.certificate {
        return Some(given.clone());
    }
    let dir = config.serving.certificate_dir.as_ref()?;
    let files = CertificateFiles { certificate: dir.join("apiserver.crt"), key: dir.join("apiserver.key") };
    let is_theirs = files.key.exists() && authority::common_name(&files.certificate).is_some_and(|name| name != SERVER);
    is_theirs.then_some(files)
}

fn serving_certificate(config: &Config, folder: &Folder, ca: &Authority) -> Result<CertificateFiles, PkiError> {
    let mut names: Vec<String> = ["localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc"]
        .into_iter()
        .chain(["kubernetes.default.svc.cluster.local"])
        .map(str::to_owned)
        .collect();
    names.extend(crate::host::dns_name());
    names.extend(Some(config.serving.external_hostname.clone()).filter(|name| !name.is_empty()));
    let mut addresses = vec![IpAddr::from([127, 0, 0, 1]), IpAddr::V6(std::net::Ipv6Addr::LOCALHOST)];
    addresses.extend(config.services.api_server_ip());
    addresses.extend(config.serving.advertise_address);
    addresses.extend(Some(config.serving.bind.address).filter(|address| !address.is_unspecified()));
    let leaf = Leaf { common_name: SERVER.to_owned(), organization: None, names, addresses, used_for: Use::Server };
    match &config.serving.certificate_dir {
        Some(dir) => ca.issue(&Folder::open(dir)?, "apiserver", &leaf),
        None => ca.issue(folder, "apiserver", &leaf),
    }
}

fn service_account_keys(config: &Config) -> (Option<PathBuf>, Vec<PathBuf>) {
    let given = &config.authentication.service_accounts;
    let signing = match &given.signing_key {
        Some(key) => Some(key.clone()),
        None if given.keys.is_empty() => Some(folder(config).join(authority::SERVICE_ACCOUNT_KEY)),
        None => None,
    };
    let keys = if given.keys.is_empty() { signing.clone().into_iter().collect() } else { given.keys.clone() };
    (signing, keys)
}

#[cfg(test)]
mod tests;
