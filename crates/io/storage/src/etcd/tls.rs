//! TLS settings for connections to etcd. The client certificate and the CA follow their files.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use reload::Watched;
use rustls::{
    ClientConfig,
    client::Resumption,
    sign::{CertifiedKey, SingleCertAndKey},
};
use x509::{
    Roots, ServerVerifier,
    pem::{Bundle, authorities_of, key_pair_of},
};

use crate::Error;

/// The source of client configurations.
pub(super) struct Tls {
    roots: Watched<Roots>,
    identity: Option<Watched<CertifiedKey>>,
    current: Mutex<Current>,
}

/// A configuration and what it was built from.
struct Current {
    roots: Arc<Roots>,
    identity: Option<Arc<CertifiedKey>>,
    config: Arc<ClientConfig>,
}

impl Tls {
    /// Reads the files. Without a CA, the system's roots are trusted.
    pub(super) fn read(ca: Option<&Path>, identity: Option<(PathBuf, PathBuf)>) -> Result<Self, Error> {
        let roots = match ca.map(Path::to_owned) {
            Some(ca) => {
                let paths = vec![ca.clone()];
                Watched::load("CA bundle for etcd", paths, move |files| authorities_of(&ca, &files[0], Bundle::Etcd))
            }
            None => Ok(Watched::fixed(Roots::system())),
        };
        let identity = identity.map(|(certificate, key)| {
            let paths = vec![certificate.clone(), key.clone()];
            let parse = move |files: &[Vec<u8>]| key_pair_of((&certificate, &files[0]), (&key, &files[1]));
            Watched::load("client certificate for etcd", paths, parse)
        });
        let (roots, identity) = (roots.map_err(unusable)?, identity.transpose().map_err(unusable)?);
        let current = Mutex::new(Current::new(roots.current(), identity.as_ref().map(Watched::current)));
        Ok(Tls { roots, identity, current })
    }

    /// Returns the configuration with the latest usable files. It is the same pointer until they change.
    pub(super) fn config(&self) -> Arc<ClientConfig> {
        let mut current = self.current.lock();
        let (roots, identity) = (self.roots.current(), self.identity.as_ref().map(Watched::current));
        let is_same_identity = identity.as_ref().map(Arc::as_ptr) == current.identity.as_ref().map(Arc::as_ptr);
        if !(is_same_identity && Arc::ptr_eq(&roots, &current.roots)) {
            *current = Current::new(roots, identity);
        }
        current.config.clone()
    }
}

impl Current {
    fn new(roots: Arc<Roots>, identity: Option<Arc<CertifiedKey>>) -> Self {
        let provider = Arc::new(x509::provider());
        let verifier = Arc::new(ServerVerifier::new(roots.clone(), &provider));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match identity.clone() {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would keep a replaced certificate.
        config.resumption = Resumption::disabled();
        Current { roots, identity, config: Arc::new(config) }
    }
}

fn unusable(error: impl fmt::Display) -> Error {
    Error::Unavailable(format!("cannot read {error}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn new_ca_gives_new_config() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let write = |count: usize| {
            let ca = rcgen::generate_simple_self_signed(Vec::new()).expect("a certificate").cert.pem();
            std::fs::write(&file, ca.repeat(count)).expect("written");
        };
        write(1);
        let tls = Tls::read(Some(file.path()), None).expect("usable");
        let first = tls.config();
        assert!(Arc::ptr_eq(&first, &tls.config()));
        write(2);
        let has_changed = |_| {
            std::thread::sleep(Duration::from_millis(10));
            !Arc::ptr_eq(&first, &tls.config())
        };
        assert!((0..6000).any(has_changed));
        assert_eq!(tls.current.lock().roots.subjects().count(), 2);
    }
}
