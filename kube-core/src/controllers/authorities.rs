//! Signing CAs: each signer's certificate and key files, and the signing duration.

use std::{path::PathBuf, time::Duration};

use apimachinery::go_text::quote;
use x509::{Issuer, IssuerError};

/// The signer of client certificates.
pub const API_SERVER_CLIENT: &str = "kubernetes.io/kube-apiserver-client";
/// The signer of kubelets' client certificates.
pub const KUBELET_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
/// The signer of kubelets' serving certificates.
pub const KUBELET_SERVING: &str = "kubernetes.io/kubelet-serving";
/// The signer of requests from before signers had names.
pub const LEGACY: &str = "kubernetes.io/legacy-unknown";

/// The PEM files of a CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorityFiles {
    /// The CA certificate file.
    pub certificate: PathBuf,
    /// The CA key file.
    pub key: PathBuf,
}

/// An error loading a signing CA, identifying the invalid file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// The certificate cannot be loaded.
    #[error("error reading CA cert file {}: {why}", quote(&path.display().to_string()))]
    Certificate {
        /// The certificate file.
        path: PathBuf,
        /// The error message.
        why: String,
    },
    /// The key cannot be loaded.
    #[error("error reading CA key file {}: {why}", quote(&path.display().to_string()))]
    Key {
        /// The key file.
        path: PathBuf,
        /// The error message.
        why: String,
    },
}

/// The CA for each signer, and the maximum certificate duration. Signers without a CA are disabled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    /// The CA for kubernetes.io/kube-apiserver-client.
    pub api_server_client: Option<AuthorityFiles>,
    /// The CA for kubernetes.io/kube-apiserver-client-kubelet.
    pub kubelet_client: Option<AuthorityFiles>,
    /// The CA for kubernetes.io/kubelet-serving.
    pub kubelet_serving: Option<AuthorityFiles>,
    /// The CA for kubernetes.io/legacy-unknown.
    pub legacy: Option<AuthorityFiles>,
    /// The certificate lifetime, unless a request asks for less.
    pub duration: Duration,
}

impl Authorities {
    /// Uses one CA for all signers.
    pub fn one(files: AuthorityFiles, duration: Duration) -> Self {
        Authorities {
            api_server_client: Some(files.clone()),
            kubelet_client: Some(files.clone()),
            kubelet_serving: Some(files.clone()),
            legacy: Some(files),
            duration,
        }
    }

    fn each(&self) -> [(&'static str, &Option<AuthorityFiles>); 4] {
        [
            (API_SERVER_CLIENT, &self.api_server_client),
            (KUBELET_CLIENT, &self.kubelet_client),
            (KUBELET_SERVING, &self.kubelet_serving),
            (LEGACY, &self.legacy),
        ]
    }

    /// Returns the CA for a signer.
    pub fn of(&self, signer: &str) -> Option<&AuthorityFiles> {
        self.each().into_iter().find(|(name, _)| *name == signer)?.1.as_ref()
    }

    /// Checks that every CA can be loaded.
    ///
    /// # Errors
    /// Reports which file is invalid, and why.
    pub fn check(&self) -> Result<(), AuthorityError> {
        self.each().into_iter().filter_map(|(_, files)| files.as_ref()).try_for_each(|files| files.read().map(drop))
    }
}

impl AuthorityFiles {
    /// Reads the current files, so that rotation needs no notification.
    pub fn read(&self) -> Result<Issuer, AuthorityError> {
        let of_certificate = |why: String| AuthorityError::Certificate { path: self.certificate.clone(), why };
        let of_key = |why: String| AuthorityError::Key { path: self.key.clone(), why };
        let certificate = std::fs::read(&self.certificate).map_err(|error| of_certificate(error.to_string()))?;
        let key = std::fs::read(&self.key).map_err(|error| of_key(error.to_string()))?;
        Issuer::from_pem(&certificate, &key).map_err(|error| match error {
            IssuerError::Key(why) => of_key(why),
            IssuerError::Certificate(why) => of_certificate(why),
        })
    }
}
