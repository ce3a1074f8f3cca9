//! The generated keys that cannot be made again without harm, because clients hold what they have signed.

use std::collections::BTreeSet;

use x509::pem::Pem;
use x509_parser::parse_x509_certificate;

use super::{
    authority::is_altered,
    store::{SERVICE_CA_CERTIFICATE, SERVICE_CA_KEY},
};

/// A private key in the data directory, and the file with its public half.
#[derive(Debug)]
pub struct RootKey {
    /// The key's path in the data directory.
    pub private: &'static str,
    /// The path of its certificate or public key.
    pub public: &'static str,
    /// What does not work without it, in the plural.
    pub signed: &'static str,
    /// The sets of flags that each make it unnecessary.
    replaced_by: &'static [&'static [&'static str]],
    pub(super) role: Role,
}

/// What a key signs.
#[derive(Debug)]
pub(super) enum Role {
    Cluster,
    FrontProxies,
    Tokens,
    Services,
}

/// The keys that a start generates.
pub static ROOT_KEYS: [RootKey; 3] = [
    RootKey {
        private: "pki/ca.key",
        public: "pki/ca.crt",
        signed: "issued kubeconfigs and the renewal of certificates",
        replaced_by: &[&["tls-cert-file", "client-ca-file", "kubelet-client-certificate"]],
        role: Role::Cluster,
    },
    RootKey {
        private: "pki/front-proxy-ca.key",
        public: "pki/front-proxy-ca.crt",
        signed: "requests to aggregated servers",
        replaced_by: &[&["requestheader-client-ca-file", "proxy-client-cert-file"]],
        role: Role::FrontProxies,
    },
    RootKey {
        private: "pki/sa.key",
        public: "pki/sa.pub",
        signed: "issued service account tokens",
        replaced_by: &[
            &["service-account-signing-key-file"],
            &["service-account-key-file"],
            &["service-account-signing-endpoint"],
        ],
        role: Role::Tokens,
    },
];

/// The CA of the `certificate` command, which makes it on first use.
pub static SERVICE_CA: RootKey = RootKey {
    private: SERVICE_CA_KEY,
    public: SERVICE_CA_CERTIFICATE,
    signed: "renewals of Services' certificates",
    replaced_by: &[],
    role: Role::Services,
};

impl RootKey {
    /// Returns [`ROOT_KEYS`] and [`SERVICE_CA`].
    pub fn all() -> impl Iterator<Item = &'static RootKey> {
        ROOT_KEYS.iter().chain([&SERVICE_CA])
    }

    /// Returns whether the server neither makes nor reads the key, so that a sound data directory may lack it.
    pub fn is_optional(&self) -> bool {
        self.private == SERVICE_CA.private
    }

    /// Returns whether a server uses the key, given which of its flags have values.
    pub fn is_needed(&self, is_set: &dyn Fn(&str) -> bool) -> bool {
        !self.replaced_by.iter().any(|flags| flags.iter().all(|flag| is_set(flag)))
    }

    /// Returns whether the public half is a CA certificate. Otherwise the server never reads it.
    pub fn is_ca(&self) -> bool {
        self.public.ends_with(".crt")
    }

    /// Returns the fingerprint of the private key in a file's content, unless it is unusable. Of several keys, a CA's
    /// is the one that fits its certificate.
    pub fn private_fingerprint(&self, content: &[u8], public: Option<&[u8]>) -> Option<String> {
        let certificate = public.and_then(|public| Pem::parse(public).chain().ok()).filter(|_| self.is_ca());
        let fitting = certificate.and_then(|(_, leaf)| Pem::parse(content).key_for(&leaf, &x509::provider()).ok());
        let key = fitting.or_else(|| Pem::parse(content).token_signing_key().ok())?;
        key.signing.public_key().map(|public| reload::hash(&public))
    }

    /// Returns the same fingerprint from the content of the public half, unless it is damaged.
    pub fn public_fingerprint(&self, content: &[u8]) -> Option<String> {
        if !self.is_ca() {
            return Pem::parse(content).token_public_keys().ok()?.first().map(|public| reload::hash(public));
        }
        let (chain, _) = Pem::parse(content).chain().ok()?;
        certificate_fingerprint(&chain[0])
    }

    /// Returns the fingerprints of all intact keys that the two files make trusted. During a rotation there are two.
    pub fn trusted_fingerprints(&self, private: &[u8], public: &[u8]) -> BTreeSet<String> {
        if self.is_ca() {
            let mut found: BTreeSet<_> =
                Pem::parse(public).certificates().filter_map(certificate_fingerprint).collect();
            found.extend(self.private_fingerprint(private, Some(public)));
            return found;
        }
        // The public half only tells what a lost key was.
        let keys = Pem::parse(private).token_public_keys().or_else(|_| Pem::parse(public).token_public_keys());
        keys.unwrap_or_default().iter().map(|key| reload::hash(key)).collect()
    }
}

/// Returns the fingerprint of a CA certificate's key, unless the certificate is damaged.
fn certificate_fingerprint(der: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    (!is_altered(der)).then(|| reload::hash(certificate.public_key().raw))
}
