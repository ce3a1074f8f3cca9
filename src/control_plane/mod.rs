//! The whole server inside another program, such as an operator's tests.
//!
//! ```
//! use kube_apiserver::ControlPlane;
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let control_plane = ControlPlane::builder().flag("--allow-privileged").start().await?;
//! // With kube-rs: Kubeconfig::from_yaml(control_plane.kubeconfig())
//! assert!(control_plane.kubeconfig().contains(&format!("https://{}", control_plane.address())));
//!
//! let files = control_plane.data_dir().to_owned();
//! drop(control_plane);
//! assert!(!files.exists());
//! # Ok(()) }
//! ```

mod crds;
mod error;
mod settings;
mod thread;

use std::{
    ffi::OsString,
    net::SocketAddr,
    path::{Path, PathBuf},
};

pub use error::ControlPlaneError;
use thread::{Endpoint, ServerThread};

/// A ready kube-apiserver in this process, on threads of its own, so it works under any runtime.
///
/// Dropping it closes its connections, waits for its threads, and removes its files. Any number can run at once, each
/// with its own settings and metrics. It logs to the program's `tracing` subscriber, if there is a global one.
pub struct ControlPlane {
    endpoint: Endpoint,
    thread: ServerThread,
}

/// The settings of a [`ControlPlane`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Builder {
    flags: Vec<OsString>,
    crds: Vec<PathBuf>,
}

impl ControlPlane {
    /// Starts an empty control plane with RBAC and the built-in controllers, on a free port of 127.0.0.1.
    ///
    /// # Errors
    /// See [`Builder::start`].
    pub async fn start() -> Result<Self, ControlPlaneError> {
        Self::builder().start().await
    }

    /// Starts describing a control plane with flags, CRDs or a snapshot.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the administrator's kubeconfig, as YAML that refers to no file.
    pub fn kubeconfig(&self) -> &str {
        &self.endpoint.kubeconfig
    }

    /// Returns the file with that kubeconfig, for kubectl and other programs.
    pub fn kubeconfig_path(&self) -> &Path {
        &self.endpoint.kubeconfig_path
    }

    /// Returns the address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.endpoint.address
    }

    /// Returns the directory with its store and certificates.
    pub fn data_dir(&self) -> &Path {
        &self.endpoint.data_dir
    }

    /// Like dropping it, but as gracefully as on SIGTERM: requests in flight finish first.
    ///
    /// # Errors
    /// The store had failed.
    pub async fn stop(self) -> Result<(), ControlPlaneError> {
        self.thread.stop().await
    }
}

impl std::fmt::Debug for ControlPlane {
    /// Omits the administrator's key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControlPlane").field("address", &self.address()).finish_non_exhaustive()
    }
}

impl Builder {
    /// Adds an argument of the binary, such as `--feature-gates=MutatingAdmissionPolicy=true`. With `--data-dir`, the
    /// files are durable and are kept. The logging flags are refused, since the program's subscriber decides that.
    pub fn flag(self, flag: impl Into<OsString>) -> Self {
        self.flags([flag])
    }

    /// Adds several arguments.
    pub fn flags(mut self, flags: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.flags.extend(flags.into_iter().map(Into::into));
        self
    }

    /// Installs the CustomResourceDefinitions in a file, or in a directory's `.yaml`, `.yml` and `.json` files. Other
    /// kinds there are skipped.
    pub fn crds(mut self, path: impl Into<PathBuf>) -> Self {
        self.crds.push(path.into());
        self
    }

    /// Starts with the objects of a snapshot or fork, which stays as it is.
    pub fn snapshot(self, path: impl AsRef<Path>) -> Self {
        self.flags([OsString::from("--from-snapshot"), path.as_ref().into()])
    }

    /// Starts the server, and waits until it is ready and serves the CRDs.
    ///
    /// If the process has no default rustls provider yet, it gets aws-lc-rs: a client library that enables `ring`, as
    /// kube does, would otherwise find two and panic.
    ///
    /// # Errors
    /// A flag or a CRD is invalid, or the server cannot start. Nothing is left behind.
    pub async fn start(self) -> Result<ControlPlane, ControlPlaneError> {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (thread, endpoint) = ServerThread::start(self).await?;
        Ok(ControlPlane { endpoint, thread })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn start_sets_a_tls_provider() {
        assert!(ControlPlane::builder().flag("--no-such-flag").start().await.is_err());
        assert!(rustls::crypto::CryptoProvider::get_default().is_some());
    }
}
