//! TLS settings for connections to etcd. The client certificate follows its files; the CA is read once, as upstream.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use rustls::{ClientConfig, client::Resumption, sign::SingleCertAndKey};
use x509::{Roots, ServerVerifier};

use crate::Error;

/// The source of client configurations.
pub(super) struct Tls {
    /// The client's certificate and key files.
    identity: Option<(PathBuf, PathBuf)>,
    current: Mutex<Current>,
}

struct Current {
    config: Arc<ClientConfig>,
    /// The certificate and key that were read last, whether usable or not.
    pem: Option<(Vec<u8>, Vec<u8>)>,
}

impl Tls {
    /// Reads the files. Without a CA, the system's roots are trusted.
    pub(super) fn read(ca: Option<&Path>, identity: Option<(PathBuf, PathBuf)>) -> Result<Self, Error> {
        let roots = match ca {
            Some(ca) => Roots::from_bundle(&read(ca)?).map_err(|error| unusable(ca, error))?,
            None => Roots::from_der(&rustls_native_certs::load_native_certs().certs),
        };
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = Arc::new(ServerVerifier::new(Arc::new(roots), &provider));
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Unavailable(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would keep a replaced certificate.
        config.resumption = Resumption::disabled();
        let mut current = Current { config: Arc::new(config), pem: None };
        if let Some((certificate, key)) = &identity {
            current.present((read(certificate)?, read(key)?), certificate)?;
        }
        Ok(Tls { identity, current: Mutex::new(current) })
    }

    /// Returns the configuration with the latest usable certificate. It is the same pointer until that changes.
    pub(super) fn config(&self) -> Arc<ClientConfig> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((certificate, key)) = &self.identity {
            // A file that is missing counts as empty, so that it is reported once.
            let pem = (read(certificate).unwrap_or_default(), read(key).unwrap_or_default());
            if current.pem.as_ref() != Some(&pem)
                && let Err(error) = current.present(pem, certificate)
            {
                tracing::warn!(%error, "cannot reload the client certificate for etcd");
            }
        }
        current.config.clone()
    }
}

impl Current {
    fn present(&mut self, pem: (Vec<u8>, Vec<u8>), file: &Path) -> Result<(), Error> {
        let (certificate, key) = self.pem.insert(pem);
        let key = x509::certified_key(certificate, key, self.config.crypto_provider());
        let key = key.map_err(|error| unusable(file, error))?;
        let mut config = ClientConfig::clone(&self.config);
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
        self.config = Arc::new(config);
        Ok(())
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| unusable(path, error))
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot read {}: {why}", path.display()))
}
