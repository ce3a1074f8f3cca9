//! What an aggregated API server leaves to its cluster: who a caller is, what it may do, and which namespaces exist.

mod namespaces;
mod reviews;
mod trust;

use std::{path::PathBuf, time::Duration};

pub(crate) use namespaces::NamespaceLifecycle;
use outbound::{Call, CallError, ClusterClient, KubeconfigError};
pub(crate) use reviews::{access_reviews, token_reviews};
pub(crate) use trust::ClientTrust;

/// The limits of a read from the cluster.
const READ: Call = Call { timeout: Duration::from_secs(10), limit: 4 << 20 };

/// An error setting up delegation to a cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DelegationError {
    /// The server runs outside a pod, and has no kubeconfig. Holds the flag that is missing.
    #[error("not running in a pod, so {}", missing_kubeconfig(.0))]
    NoCluster(&'static str),
    /// The server runs outside a pod, and has no kubeconfig for these admission plugins.
    #[error("not running in a pod, so --kubeconfig is required for the admission plugins {0}")]
    NoClusterForPlugins(String),
    /// The kubeconfig or the pod's credentials are unusable.
    #[error("cannot load the credentials for the cluster")]
    Credentials(#[from] KubeconfigError),
    /// A file with CAs is unusable.
    #[error("--{flag}: cannot use {}", path.display())]
    Authorities {
        /// The flag that names it.
        flag: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: reload::LoadError<x509::RootsError>,
    },
    /// The cluster does not let the server read its authentication settings.
    #[error(
        "cannot read the ConfigMap kube-system/extension-apiserver-authentication; if that is forbidden, bind the role \
         extension-apiserver-authentication-reader in kube-system to this server's user"
    )]
    Lookup(#[from] CallError),
    /// The cluster's authentication settings are malformed.
    #[error("the ConfigMap kube-system/extension-apiserver-authentication has an invalid {key}: {reason}")]
    InvalidSetting {
        /// The ConfigMap's key.
        key: &'static str,
        /// What is wrong with its value.
        reason: String,
    },
    /// Token reviews cannot be cached.
    #[error(transparent)]
    Random(#[from] authn::NoRandomNumbers),
}

fn missing_kubeconfig(flag: &str) -> String {
    match flag {
        "kubeconfig" => "--kubeconfig is required, or else --disable-admission-plugins=NamespaceLifecycle".to_owned(),
        flag => format!("--kubeconfig or --{flag} is required"),
    }
}

/// Creates a client from a kubeconfig, or else from the pod's service account.
pub(crate) fn connect(flag: &'static str, kubeconfig: Option<&PathBuf>) -> Result<ClusterClient, DelegationError> {
    match kubeconfig {
        Some(path) => Ok(ClusterClient::from_kubeconfig(path)?),
        None => ClusterClient::in_cluster()?.ok_or(DelegationError::NoCluster(flag)),
    }
}
