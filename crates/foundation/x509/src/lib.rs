//! X.509 certificate verification compatible with Go's crypto/x509. Clusters commonly use certificates that other
//! verifiers reject: version 1 certificates, self-signed ones marked as CAs, and CA certificates presented as leaves.
//!
//! [`Certificate`] is a parsed certificate, [`Roots`] are the trusted ones, and [`Roots::verify`] finds a chain between
//! them. `handshake` adapts this to rustls, for both client and server. [`pem`] reads certificates and keys from files.
//!
//! ```
//! use x509::{Certificate, Purpose, Roots};
//!
//! let key = rcgen::KeyPair::generate().unwrap();
//! let parameters = rcgen::CertificateParams::new(vec!["api.example".to_owned()]).unwrap();
//! let made = parameters.self_signed(&key).unwrap();
//!
//! let roots = Roots::from_pem(made.pem().as_bytes()).unwrap();
//! let certificate = Certificate::parse(made.der()).unwrap();
//! let now = certificate.not_after() - 60;
//! assert!(roots.verify(&certificate, &[], Purpose::Server("api.example"), now).is_ok());
//! let other = roots.verify(&certificate, &[], Purpose::Server("www.example"), now).unwrap_err();
//! assert_eq!(other.to_string(), "x509: certificate is valid for api.example, not www.example");
//! ```

mod certificate;
mod chain;
mod compromised;
mod constraints;
mod flaws;
mod handshake;
mod issue;
mod key;
mod key_exchange;
mod names;
mod peer_name;
pub mod pem;
mod pss;
mod request;
mod signature;
mod system;

use std::fmt;

pub use certificate::{Certificate, SERVICE_CA_NAME, Subject};
pub use chain::{BundleError, Purpose, Roots, RootsError};
pub use flaws::Flaws;
pub use handshake::{CertifiedKeyError, ClientVerifier, PrivateKeyError, ServerVerifier, certified_key};
pub use issue::{Issuer, IssuerError, Terms};
pub use key::{KeyKind, SubjectKey};
pub use key_exchange::{ServerConfigs, provider};
pub use names::AlternativeNames;
pub use peer_name::PeerName;
pub use request::CertificateRequest;

/// A certificate error, with Go's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct X509Error(String);

impl X509Error {
    fn new(why: impl fmt::Display) -> Self {
        X509Error(format!("x509: {why}"))
    }
}

impl fmt::Display for X509Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for X509Error {}

#[cfg(test)]
mod tests;
