//! Detects server certificate flaws that used to be accepted: a common name without alternative names, and SHA-1
//! signatures.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{Certificate, X509Error, signature::SignatureAlgorithm};

/// The flaws in the certificates that a server last presented, whether or not they are trusted.
#[derive(Debug, Default)]
pub struct Flaws {
    nameless: AtomicBool,
    sha1: AtomicBool,
}

impl Flaws {
    /// Returns whether the server's leaf certificate lacks subject alternative names.
    pub fn is_nameless(&self) -> bool {
        self.nameless.load(Ordering::Relaxed)
    }

    /// Returns whether a presented certificate that is not self-issued is signed with SHA-1.
    pub fn is_sha1(&self) -> bool {
        self.sha1.load(Ordering::Relaxed)
    }

    pub(super) fn note(&self, leaf: &Certificate, others: &[Certificate]) {
        let is_sha1 = |shown: &Certificate| match shown.algorithm {
            SignatureAlgorithm::Insecure(name) => name.contains("SHA1") && shown.raw_issuer != shown.raw_subject,
            _ => false,
        };
        self.nameless.store(leaf.extensions.raw_names.is_none(), Ordering::Relaxed);
        self.sha1.store(std::iter::once(leaf).chain(others).any(is_sha1), Ordering::Relaxed);
    }
}

impl X509Error {
    /// Returns whether an error message reports a certificate that has only a common name.
    pub fn tells_nameless(text: &str) -> bool {
        text.contains("x509: certificate relies on legacy Common Name field")
    }

    /// Returns whether an error message reports a certificate rejected for its SHA-1 signature.
    pub fn tells_sha1(text: &str) -> bool {
        let insecure = text.split_once("x509: cannot verify signature: insecure algorithm");
        insecure.is_some_and(|(_, algorithm)| algorithm.contains("SHA1"))
    }
}
