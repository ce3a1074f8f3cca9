//! The CAs that the system trusts, found as Go's crypto/x509 finds them.

use crate::Roots;

impl Roots {
    /// Reads the system's roots: a bundle, which `SSL_CERT_FILE` replaces, and all files in some directories, which
    /// the colon-separated list in `SSL_CERT_DIR` replaces. Each variable leaves the other half in place. What cannot
    /// be read or parsed is skipped.
    #[cfg(not(target_os = "macos"))]
    pub fn system() -> Self {
        let variable = |name| std::env::var_os(name).unwrap_or_default();
        unix::load(&variable("SSL_CERT_FILE"), &variable("SSL_CERT_DIR"), (&unix::BUNDLES, &unix::DIRECTORIES))
    }

    /// Reads the roots in the keychains.
    ///
    /// Differs: `SSL_CERT_FILE` and `SSL_CERT_DIR` replace them, where Go ignores both on macOS.
    #[cfg(target_os = "macos")]
    pub fn system() -> Self {
        Self::from_der(&rustls_native_certs::load_native_certs().certs)
    }
}

#[cfg(not(target_os = "macos"))]
mod unix;
