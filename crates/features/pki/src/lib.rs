//! Certificates and keys. Those given by flags are used as is; the rest are generated once in the data directory,
//! reused, and renewed before they expire. With etcd and flags for them all, nothing is written.

mod authority;
mod change;
mod expiry;
mod issued;
mod key_list;
mod kubeconfig;
mod leaf;
mod lock;
mod options;
mod pass;
mod renewal;
mod replacement;
mod revocations;
mod root_keys;
mod service;
mod service_address;
mod store;
mod trust;
mod user;

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use authority::Authority;
pub use change::change_warnings;
pub use expiry::Expiry;
use generic_server::transport::{CertificateFiles, SniCertificate, TlsOptions};
pub use issued::{ClientCertificate, ISSUED, Issued};
pub use key_list::KeyList;
pub use kubeconfig::{Cluster, Credentials, EntryNames};
use leaf::{Leaf, San};
pub use lock::DataDirLock;
pub use options::{Options, RequestHeader, Serving};
use pass::{Pass, Phase};
pub use renewal::Renewal;
pub use revocations::{DamagedList, REVOKED_KEY, Revocations, UserRevocations};
pub use root_keys::{ROOT_KEYS, RootKey, SERVICE_CA};
pub use service::{Service, ServiceCertificate};
pub use service_address::ServingAddresses;
use store::Folder;
pub use store::{PkiError, REVOKED, skip_syncs, write_if_changed};
use trust::Trust;
pub use user::User;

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
    /// The serving certificate for [`LOOPBACK_NAME`].
    loopback: Option<CertificateFiles>,
    /// The generated CA, if anything depends on it.
    own_ca: Option<PathBuf>,
    /// Whether any certificate is generated.
    has_generated: bool,
    /// `--root-ca-file`.
    root_ca_file: Option<PathBuf>,
    kubeconfig: PathBuf,
}

impl Pki {
    /// Returns the files of the client certificates that the server presents, and that of its administrator.
    pub fn client_certificates(&self) -> Vec<PathBuf> {
        let all = [&self.kubelet_client, &self.proxy_client].into_iter().chain(&self.admin);
        all.map(|files| files.certificate.clone()).filter(|path| !is_unset(path)).collect()
    }

    /// Loads or generates all certificates and keys. Calling it again renews those about to expire, at the same paths.
    ///
    /// # Errors
    /// A directory or file cannot be read or written, or has invalid contents.
    pub fn ensure(options: &Options) -> Result<Self, PkiError> {
        Self::ensure_in(options, Pass::now(Phase::Start))
    }

    /// Returns what [`Pki::ensure`] would, and why it would fail, without writing anything. Files that it would
    /// generate have empty paths.
    pub fn inspect(options: &Options) -> (Self, Vec<PkiError>) {
        Self::inspect_in(options, Phase::DryRun)
    }

    /// Like [`Pki::inspect`], for a read-only server. It takes valid certificates as they are, also those that
    /// are due for renewal or lack this machine's names.
    pub fn read_only(options: &Options) -> (Self, Vec<PkiError>) {
        Self::inspect_in(options, Phase::ReadOnly)
    }

    fn inspect_in(options: &Options, phase: Phase) -> (Self, Vec<PkiError>) {
        match Self::ensure_in(options, Pass::now(phase)) {
            Ok(pki) => (pki, Vec::new()),
            Err(error) => (Self::given(options), vec![error]),
        }
    }

    fn ensure_in(options: &Options, pass: Pass) -> Result<Self, PkiError> {
        let mut pki = Self::given(options);
        if let Err(error) = pki.generate_missing(options, pass) {
            pki = Self::without_generated(options, error)?;
        }
        pki.tls.client_ca_files =
            [&pki.client_ca, &pki.front_proxy_ca].into_iter().filter(|path| !is_unset(path)).cloned().collect();
        Ok(pki)
    }

    /// Returns the files that flags name, with empty paths for the others.
    pub fn given(options: &Options) -> Self {
        let or_unset = |files: Option<CertificateFiles>| {
            files.unwrap_or(CertificateFiles { certificate: PathBuf::new(), key: PathBuf::new() })
        };
        let default = or_unset(given_serving_certificate(options));
        let request_header = options.request_header.clone();
        let (service_account_signing_key, service_account_keys) = service_account_keys(options);
        Self {
            server_ca: default.certificate.clone(),
            tls: TlsOptions {
                default,
                sni: options.serving.sni.clone(),
                client_ca_files: Vec::new(),
                only_tls13: options.serving.only_tls13,
                cipher_suites: options.serving.cipher_suites.clone(),
                curves: options.serving.curves.clone(),
                http2: options.serving.http2,
            },
            client_ca: options.client_ca.clone().unwrap_or_default(),
            front_proxy_ca: request_header.client_ca.clone().unwrap_or_default(),
            request_header,
            proxy_client: or_unset(options.proxy_client.clone()),
            kubelet_client: or_unset(options.kubelet_client.clone()),
            service_account_signing_key,
            service_account_keys,
            signer: None,
            admin: None,
            loopback: None,
            own_ca: None,
            has_generated: false,
            root_ca_file: options.root_ca.clone(),
            kubeconfig: options.data_dir.join("admin.kubeconfig"),
        }
    }

    /// Handles a failure to generate files. Upstream runs without them, so a read-only directory is no error if flags
    /// give all that upstream requires and no generated CA is in use.
    fn without_generated(options: &Options, error: PkiError) -> Result<Self, PkiError> {
        let given = Self::given(options);
        let has_token_keys = options.service_account_signing_key.is_some()
            || !options.service_account_keys.is_empty()
            || options.has_external_signer;
        let has_generated = ["ca.crt", "front-proxy-ca.crt"].iter().any(|name| folder(options).join(name).exists());
        let suffices = options.uses_etcd && !is_unset(&given.server_ca) && has_token_keys;
        if !error.is_read_only || !suffices || has_generated {
            return Err(error);
        }
        tracing::warn!(%error, "cannot generate certificates, using only those that flags name");
        Ok(given)
    }

    fn needs_ca(&self) -> bool {
        [&self.server_ca, &self.client_ca, &self.kubelet_client.certificate].into_iter().any(|path| is_unset(path))
    }

    /// Fills in the empty paths. Each CA is loaded or generated only if something depends on it.
    fn generate_missing(&mut self, options: &Options, pass: Pass) -> Result<(), PkiError> {
        let needs_ca = self.needs_ca();
        let needs_front_proxy = is_unset(&self.front_proxy_ca) || is_unset(&self.proxy_client.certificate);
        self.has_generated = needs_ca || needs_front_proxy;
        if !self.has_generated && options.uses_etcd {
            return Ok(());
        }
        // The embedded store holds secrets too, so its directory is for the owner alone.
        let folder = pass.folder(&folder(options))?;
        let _lock = folder.lock()?;
        if needs_ca {
            self.generate_with_ca(options, &folder, pass)?;
        }
        if pass.phase == Phase::Start {
            authority::ensure_service_account_public_key(&folder);
        }
        if needs_front_proxy {
            self.generate_front_proxy(&folder, pass)?;
        }
        Ok(())
    }

    fn generate_with_ca(&mut self, options: &Options, folder: &Folder, pass: Pass) -> Result<(), PkiError> {
        let ca = Authority::ensure_for_cluster(folder, pass)?;
        self.own_ca = Some(ca.certificate_path());
        if !is_unset(&self.server_ca) && is_unset(&self.client_ca) {
            self.loopback = self.serve_loopback(folder, &ca, pass)?;
        } else if folder.path("loopback.crt").exists() {
            // The kubeconfigs of an earlier start still ask for it.
            self.serve_loopback(folder, &ca, pass)?;
        }
        if is_unset(&self.server_ca) {
            let elsewhere = options.serving.certificate_dir.as_ref().map(|dir| pass.folder(dir)).transpose()?;
            self.tls.default =
                serving_leaf(options).ensure(elsewhere.as_ref().unwrap_or(folder), "apiserver", &ca, pass)?;
            self.server_ca = ca.certificate_path();
        }
        if is_unset(&self.client_ca) {
            self.admin = Some(Leaf::client("admin", Some("system:masters")).ensure(folder, "admin", &ca, pass)?);
            self.signer = ca.signer();
            self.client_ca = ca.certificate_path();
        }
        if is_unset(&self.kubelet_client.certificate) {
            let leaf = Leaf::client(KUBELET_CLIENT, Some("system:masters"));
            self.kubelet_client = leaf.ensure(folder, KUBELET_CLIENT, &ca, pass)?;
        }
        Ok(())
    }

    fn serve_loopback(
        &mut self,
        folder: &Folder,
        ca: &Authority,
        pass: Pass,
    ) -> Result<Option<CertificateFiles>, PkiError> {
        let leaf = Leaf::server(LOOPBACK_NAME, [San::parse(LOOPBACK_NAME)].into());
        let loopback = match leaf.ensure(folder, "loopback", ca, pass) {
            // Kubeconfigs can do without it.
            Err(error) if error.is_read_only || error.is_full || ca.issuer().is_none() => None,
            files => Some(files?).filter(|files| !is_unset(&files.certificate)),
        };
        let names = vec![LOOPBACK_NAME.to_owned()];
        self.tls.sni.extend(loopback.clone().map(|files| SniCertificate { files, names }));
        Ok(loopback)
    }

    fn generate_front_proxy(&mut self, folder: &Folder, pass: Pass) -> Result<(), PkiError> {
        let ca = Authority::ensure_for_front_proxies(folder, pass)?;
        let allowed_names = &mut self.request_header.allowed_names;
        if is_unset(&self.front_proxy_ca) {
            self.front_proxy_ca = ca.certificate_path();
            if self.request_header.uid_headers.is_empty() {
                self.request_header.uid_headers.push("X-Remote-Uid".to_owned());
            }
            if allowed_names.is_empty() {
                allowed_names.push(FRONT_PROXY_CLIENT.to_owned());
            }
        }
        if is_unset(&self.proxy_client.certificate) {
            // Use a name that aggregated servers are configured to trust.
            let name = allowed_names.first().map_or(FRONT_PROXY_CLIENT, String::as_str);
            self.proxy_client = Leaf::client(name, None).ensure(folder, FRONT_PROXY_CLIENT, &ca, pass)?;
        }
        Ok(())
    }

    /// Generates the server's own service account signing key if missing. It uses RSA, which every relying party can
    /// verify.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn make_service_account_key(options: &Options) -> Result<(), PkiError> {
        authority::ensure_service_account_key(&Folder::open(&folder(options))?)
    }

    fn admin_kubeconfig(&self, address: SocketAddr) -> Result<Option<String>, PkiError> {
        let Some(admin) = &self.admin else { return Ok(None) };
        let (certificate, key) = (store::read(&admin.certificate)?, store::read(&admin.key)?);
        Ok(Some(self.cluster(address)?.kubeconfig(&EntryNames::local("admin"), &Credentials { certificate, key })))
    }

    fn store_kubeconfig(&self, text: &str) -> Result<PathBuf, PkiError> {
        let _lock = Folder::existing(&self.kubeconfig.with_file_name("pki")).lock()?;
        match store::write_if_changed(&self.kubeconfig, text.as_bytes()) {
            Err(error) if error.is_full || error.is_read_only && self.kubeconfig.exists() => {
                tracing::warn!(%error, "cannot update admin.kubeconfig; make the data directory writable, or free some space");
            }
            written => written?,
        }
        Ok(std::path::absolute(&self.kubeconfig).unwrap_or_else(|_| self.kubeconfig.clone()))
    }

    /// Returns how a client on this machine reaches and verifies a server that listens on this address.
    pub fn cluster(&self, mut address: SocketAddr) -> Result<Cluster, PkiError> {
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let mut authorities = self.server_trust().read()?.into_bytes();
        if let Some(ca) = self.own_ca.as_ref().filter(|_| self.loopback.is_some()) {
            authorities.extend(store::read(ca)?);
        }
        let server_name = self.loopback.as_ref().map(|_| LOOPBACK_NAME.to_owned());
        Ok(Cluster { server: format!("https://{address}"), server_name, authorities })
    }

    /// Returns the source of the CA bundle that is published to pods.
    pub fn root_ca(&self) -> Trust {
        self.root_ca_file.clone().map_or_else(|| self.server_trust(), Trust::Bundle)
    }

    fn server_trust(&self) -> Trust {
        let serving = &self.tls.default;
        if is_unset(&self.server_ca) || self.server_ca != serving.certificate {
            return Trust::Bundle(self.server_ca.clone());
        }
        // kubeadm and cert-manager keep the CA beside the certificate.
        let candidates = vec![serving.certificate.with_file_name("ca.crt"), self.client_ca.clone()];
        Trust::Issuers { serving: serving.clone(), declared: self.root_ca_file.clone(), candidates }
    }
}

/// The common name of generated serving certificates. The server never replaces any others.
const SERVER: &str = "kube-apiserver (own)";
/// The server name that kubeconfigs ask for if the operator provides the serving certificate. A generated certificate
/// answers to it, so they work whatever the operator's certificate names, and whoever issues its successor.
const LOOPBACK_NAME: &str = "loopback.kube-apiserver.invalid";
const FRONT_PROXY_CLIENT: &str = "front-proxy-client";
const KUBELET_CLIENT: &str = "kube-apiserver-kubelet-client";

/// Returns the directory for generated files.
fn folder(options: &Options) -> PathBuf {
    options.data_dir.join("pki")
}

/// Gives a new `pki` directory its service account signing key, which a server then does not generate.
pub fn store_service_account_key(directory: &Path, key: &rcgen::KeyPair) -> Result<(), PkiError> {
    authority::store_service_account_key(&Folder::open(directory)?, key)
}

/// Generates `tls.crt` and `tls.key` for a server on this machine, with a CA of its own in `ca.crt`.
pub fn ensure_local_server(directory: &Path) -> Result<(), PkiError> {
    let (folder, pass) = (Folder::open(directory)?, Pass::now(Phase::Start));
    let ca = Authority::ensure(&folder, "ca", "localhost-ca", pass)?;
    let names = ["localhost", "127.0.0.1"].map(San::parse);
    Leaf::server("localhost", names.into()).ensure(&folder, "tls", &ca, pass).map(drop)
}

/// Returns whether a path is empty, which stands for a file that is neither given nor generated.
pub fn is_unset(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

/// Returns the certificate from the flags, or one placed in `--cert-dir` (as test environments do).
fn given_serving_certificate(options: &Options) -> Option<CertificateFiles> {
    if let Some(given) = &options.serving.certificate {
        return Some(given.clone());
    }
    let dir = options.serving.certificate_dir.as_ref()?;
    let files = CertificateFiles { certificate: dir.join("apiserver.crt"), key: dir.join("apiserver.key") };
    let is_theirs = files.key.exists() && authority::common_name(&files.certificate).is_some_and(|name| name != SERVER);
    is_theirs.then_some(files)
}

/// Describes the serving certificate: it has every name and address that the server publishes or listens on.
fn serving_leaf(options: &Options) -> Leaf {
    let serving = &options.serving;
    let mut names: Vec<String> = ["localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc"]
        .into_iter()
        .chain(["kubernetes.default.svc.cluster.local"])
        .map(str::to_owned)
        .collect();
    names.extend(platform::host::dns_name());
    names.extend_from_slice(&serving.names);
    let mut addresses: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    addresses.extend(&serving.service_addresses);
    addresses.extend(serving.advertise_address.or_else(|| platform::host::public_address(serving.bind_address)));
    addresses.extend(Some(serving.bind_address).filter(|address| !address.is_unspecified()));
    let sans = names.iter().map(|name| San::parse(name)).chain(addresses.into_iter().map(San::address));
    // Replicas on etcd may share the file, each with names of its own.
    Leaf { is_shared: options.uses_etcd, ..Leaf::server(SERVER, sans.collect()) }
}

fn service_account_keys(options: &Options) -> (Option<PathBuf>, Vec<PathBuf>) {
    let given = &options.service_account_keys;
    let signing = match &options.service_account_signing_key {
        Some(key) => Some(key.clone()),
        None if given.is_empty() => Some(folder(options).join(authority::SERVICE_ACCOUNT_KEY)),
        None => None,
    };
    let keys = if given.is_empty() { signing.clone().into_iter().collect() } else { given.clone() };
    (signing, keys)
}

#[cfg(test)]
mod tests;
