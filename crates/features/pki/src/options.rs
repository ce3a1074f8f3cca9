//! What this crate needs to know about a server.

use std::{net::IpAddr, path::PathBuf};

use generic_server::transport::{CertificateFiles, SniCertificate};

/// The certificates and keys that the operator provides, and where to generate the others.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory that holds `pki` and `admin.kubeconfig`.
    pub data_dir: PathBuf,
    /// Whether etcd stores the objects. The directory may then be shared or read-only.
    pub uses_etcd: bool,
    /// The serving certificates and the TLS settings.
    pub serving: Serving,
    /// The CA bundle for client certificates.
    pub client_ca: Option<PathBuf>,
    /// A CA in `client_ca` that can issue users' certificates.
    pub client_signer: Option<CertificateFiles>,
    /// The trusted front proxies.
    pub request_header: RequestHeader,
    /// The client certificate for aggregated servers and webhooks.
    pub proxy_client: Option<CertificateFiles>,
    /// The client certificate for kubelets.
    pub kubelet_client: Option<CertificateFiles>,
    /// The CA bundle that is published to pods.
    pub root_ca: Option<PathBuf>,
    /// The key that signs service account tokens.
    pub service_account_signing_key: Option<PathBuf>,
    /// The keys that verify service account tokens.
    pub service_account_keys: Vec<PathBuf>,
    /// Whether another program signs service account tokens.
    pub has_external_signer: bool,
    /// The client certificate for etcd. It is only read for its expiry.
    pub etcd_client: Option<CertificateFiles>,
    /// The CA bundles that are only read for their expiry, each with its name in the metric.
    pub other_bundles: Vec<(&'static str, PathBuf)>,
}

/// How the server identifies itself to clients.
#[derive(Clone, Debug)]
pub struct Serving {
    /// The default certificate.
    pub certificate: Option<CertificateFiles>,
    /// Where to find or generate the default certificate, if not in the data directory.
    pub certificate_dir: Option<PathBuf>,
    /// The certificates for particular server names.
    pub sni: Vec<SniCertificate>,
    /// Whether TLS 1.2 is refused.
    pub only_tls13: bool,
    /// The allowed cipher suites; empty means all.
    pub cipher_suites: Vec<String>,
    /// The IANA numbers of the allowed curves; empty means all.
    pub curves: Vec<u16>,
    /// Whether HTTP/2 is offered.
    pub http2: bool,
    /// Further DNS names and IP addresses for a generated certificate.
    pub names: Vec<String>,
    /// The first address of each range of cluster IPs.
    pub service_addresses: Vec<IpAddr>,
    /// The address that the server listens on.
    pub bind_address: IpAddr,
    /// The address that the server publishes. Without one, it is looked up at each renewal.
    pub advertise_address: Option<IpAddr>,
}

/// Request header authentication settings: the trusted proxies and the headers that identify the user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestHeader {
    /// `--requestheader-client-ca-file`, the CA for proxy certificates; `None` uses the server's own.
    pub client_ca: Option<PathBuf>,
    /// Allowed common names. Empty allows any or, with the server's own CA, only its own proxy client.
    pub allowed_names: Vec<String>,
    /// Headers with the user's name.
    pub username_headers: Vec<String>,
    /// Headers with the user's uid.
    pub uid_headers: Vec<String>,
    /// Headers with the user's groups.
    pub group_headers: Vec<String>,
    /// Prefixes of headers with extra attributes.
    pub extra_header_prefixes: Vec<String>,
}
