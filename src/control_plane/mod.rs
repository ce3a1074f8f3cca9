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

mod error;
mod manifests;
mod operator;
mod report;
mod settings;
mod thread;
mod users;
mod webhooks;

use std::{
    ffi::OsString,
    net::SocketAddr,
    path::{Path, PathBuf},
};

#[doc(inline)]
pub use activity::{ActivityFinding, ActivityReport, ClientActivity, Count, FindingKind, RewrittenObject, UnusedGrant};
#[doc(inline)]
pub use assembly::chain::Refusal;
pub use error::ControlPlaneError;
use manifests::{Source, Wanted};
pub use operator::LocalProgram;
#[doc(inline)]
pub use run_as::RunAs;
use serde::Serialize;
use thread::{Endpoint, ServerThread};
use webhooks::WebhookOptions;
pub use webhooks::WebhookServing;

/// A ready kube-apiserver in this process, on threads of its own, so it works under any runtime.
///
/// Dropping it closes its connections, waits for its threads, and removes its files. Any number can run at once, each
/// with its own settings and metrics. It logs to the program's `tracing` subscriber, if there is a global one.
///
/// Dropping it also prints its [refusals](Self::refusals) to standard error, during a panic or if nobody has asked for
/// them. `cargo test` shows that only for a test that fails.
pub struct ControlPlane {
    endpoint: Endpoint,
    thread: ServerThread,
}

/// The settings of a [`ControlPlane`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Builder {
    flags: Vec<OsString>,
    sources: Vec<(Wanted, Source)>,
    webhooks: Option<WebhookOptions>,
}

impl ControlPlane {
    /// Starts an empty control plane with RBAC and the built-in controllers, on a free port of 127.0.0.1.
    ///
    /// # Errors
    /// See [`Builder::start`].
    pub async fn start() -> Result<Self, ControlPlaneError> {
        Self::builder().start().await
    }

    /// Starts describing a control plane with flags, objects, webhooks or a snapshot.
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
        &self.endpoint.config.data_dir
    }

    /// Returns where and with which certificate the test must serve its webhooks; `None` unless the builder was told of
    /// [webhooks](Builder::webhooks).
    pub fn webhook_serving(&self) -> Option<&WebhookServing> {
        self.endpoint.webhooks.as_ref()
    }

    /// Returns the requests that authorization has refused, in order, with repetitions counted. The first 1,000
    /// different ones are kept. An access review refuses nothing.
    pub fn refusals(&self) -> Vec<Refusal> {
        self.endpoint.refusals.get()
    }

    /// Like [`refusals`](Self::refusals), and forgets them.
    pub fn take_refusals(&self) -> Vec<Refusal> {
        self.endpoint.refusals.take()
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

    /// Selects the Kubernetes version, such as `1.37`, as `--emulated-version` does.
    pub fn version(self, version: &str) -> Self {
        self.flag(format!("--emulated-version={version}"))
    }

    /// Installs the CustomResourceDefinitions in a file, or in a directory's `.yaml`, `.yml` and `.json` files. Other
    /// kinds there are skipped.
    pub fn crds(self, path: impl Into<PathBuf>) -> Self {
        self.source(Wanted::Crds, Source::Path(path.into()))
    }

    /// Installs a CustomResourceDefinition, such as `Foo::crd()` with kube, or a list of them.
    pub fn crd(self, crd: impl Serialize) -> Self {
        self.source(Wanted::Crds, Source::value(crd))
    }

    /// Installs all objects in a file or directory, such as an operator's roles and bindings. CRDs come first and
    /// webhook configurations last. Missing namespaces are created, and Kustomize's own files are skipped.
    pub fn objects(self, path: impl Into<PathBuf>) -> Self {
        self.source(Wanted::All, Source::Path(path.into()))
    }

    /// Installs an object of any kind, or a list of them, as [`objects`](Self::objects) does.
    pub fn object(self, object: impl Serialize) -> Self {
        self.source(Wanted::All, Source::value(object))
    }

    /// Installs the mutating and validating webhook configurations in a file or directory. Other kinds are skipped.
    ///
    /// After this call or any of the next three, all admission and conversion webhooks that the builder installs point
    /// at [a local port](ControlPlane::webhook_serving), and trust the certificate for it. Each keeps its path.
    pub fn webhooks(self, path: impl Into<PathBuf>) -> Self {
        self.with_webhooks(|_| ()).source(Wanted::Webhooks, Source::Path(path.into()))
    }

    /// Installs a webhook configuration, or a list of them, as [`webhooks`](Self::webhooks) does.
    pub fn webhook(self, configuration: impl Serialize) -> Self {
        self.with_webhooks(|_| ()).source(Wanted::Webhooks, Source::value(configuration))
    }

    /// Gives one of the CRDs a conversion webhook at this path of the local port. `crd` is its name, such as
    /// `foos.example.com`.
    pub fn conversion_webhook(self, crd: impl Into<String>, path: impl Into<String>) -> Self {
        self.with_webhooks(|options| drop(options.conversions.insert(crd.into(), path.into())))
    }

    /// Sets the webhooks' port on 127.0.0.1. The default, 0, stands for a free one.
    pub fn webhook_port(self, port: u16) -> Self {
        self.with_webhooks(|options| options.port = port)
    }

    /// Simulates this many nodes, on which workloads get pods that become ready.
    pub fn simulate_nodes(self, count: usize) -> Self {
        self.flag(format!("--simulate-nodes={count}"))
    }

    fn source(mut self, wanted: Wanted, source: Source) -> Self {
        self.sources.push((wanted, source));
        self
    }

    fn with_webhooks(mut self, change: impl FnOnce(&mut WebhookOptions)) -> Self {
        change(self.webhooks.get_or_insert_default());
        self
    }

    /// Starts with the objects of a snapshot or fork, which stays as it is.
    pub fn snapshot(self, path: impl AsRef<Path>) -> Self {
        self.flags([OsString::from("--from-snapshot"), path.as_ref().into()])
    }

    /// Starts the server, and waits until it is ready, serves the CRDs and has the other objects.
    ///
    /// If the process has no default rustls provider yet, it gets aws-lc-rs: a client library that enables `ring`, as
    /// kube does, would otherwise find two and panic.
    ///
    /// # Errors
    /// A flag or an object is invalid, or the server cannot start. Nothing is left behind.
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
