//! A minimal client of the cluster that an aggregated API server belongs to.

use std::{path::Path, time::Duration};

use bytes::{Bytes, BytesMut};
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use tokio::time::Instant;

use crate::{
    body::OutboundBody,
    failure::{self, CallError},
    kubeconfig::{KubeconfigError, KubeconfigFiles, Settings},
    kubeconfig_webhook::KubeconfigWebhook,
    webhook::{self, Call},
};

/// Where the kubelet mounts a pod's credentials.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A client of a Kubernetes API server. It follows the files that hold its credentials.
pub struct ClusterClient {
    source: Source,
    root: KubeconfigWebhook,
}

enum Source {
    Kubeconfig(KubeconfigFiles),
    /// The server's URL.
    InCluster(String),
}

impl Source {
    fn connect(&self, path: &str) -> Result<KubeconfigWebhook, KubeconfigError> {
        let (file, mut settings) = match self {
            Source::Kubeconfig(files) => (files.name(), files.settings()?),
            Source::InCluster(server) => {
                let directory = Path::new(SERVICE_ACCOUNT);
                (directory.to_owned(), Settings::in_cluster(server.clone(), directory))
            }
        };
        if path.is_empty() {
            settings.warn(&file);
        }
        settings.config.server.push_str(path);
        KubeconfigWebhook::new(&file, settings, None)
    }
}

impl ClusterClient {
    /// Creates a client for the current context of a kubeconfig file.
    ///
    /// # Errors
    /// The file, or one that it names, is unusable.
    pub fn from_kubeconfig(path: &Path) -> Result<Self, KubeconfigError> {
        Self::from_kubeconfigs(KubeconfigFiles::one(path))
    }

    /// Creates a client for a context of several kubeconfig files.
    ///
    /// # Errors
    /// A file is unusable, or none has the context.
    pub fn from_kubeconfigs(files: KubeconfigFiles) -> Result<Self, KubeconfigError> {
        Self::new(Source::Kubeconfig(files))
    }

    /// Creates a client with the pod's service account. Returns `None` outside a pod.
    ///
    /// # Errors
    /// The service account's token or CA is not mounted.
    pub fn in_cluster() -> Result<Option<Self>, KubeconfigError> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let (Some(host), Some(port)) = (variable("KUBERNETES_SERVICE_HOST"), variable("KUBERNETES_SERVICE_PORT"))
        else {
            return Ok(None);
        };
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Self::new(Source::InCluster(format!("https://{host}:{port}"))).map(Some)
    }

    fn new(source: Source) -> Result<Self, KubeconfigError> {
        Ok(ClusterClient { root: source.connect("")?, source })
    }

    /// Sets the `User-Agent` of its reads and watches.
    #[must_use]
    pub fn with_user_agent(mut self, user_agent: &'static str) -> Self {
        self.root.0.user_agent = user_agent;
        self
    }

    /// Returns a client that posts to one path, such as that of TokenReviews.
    ///
    /// # Errors
    /// The credentials have become unusable.
    pub fn webhook(&self, path: &str) -> Result<KubeconfigWebhook, KubeconfigError> {
        self.source.connect(path)
    }

    /// Reads the document at a path, which may have a query. Returns `None` for a 404.
    ///
    /// # Errors
    /// The call fails.
    #[boxed::future]
    pub async fn get(&self, path: &str, call: Call) -> Result<Option<Bytes>, CallError> {
        let deadline = Instant::now() + call.timeout;
        let response = self.root.0.get(path, deadline).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        webhook::read(response, call.limit, deadline).await.map(Some)
    }

    /// Sends a GET, a POST of JSON or a JSON merge patch once, and returns the response whatever its status is.
    ///
    /// # Errors
    /// There is no whole response.
    #[boxed::future]
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        document: &Bytes,
        call: Call,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let deadline = Instant::now() + call.timeout;
        let response = self.root.0.request(method, path, document, deadline).await?;
        Ok((response.status(), webhook::read_body(response, call.limit, deadline).await?))
    }

    /// Opens a watch that ends after `lasting` at the latest. `call` limits the wait for its start, and each event.
    ///
    /// # Errors
    /// The watch cannot be opened.
    #[boxed::future]
    pub async fn watch(&self, path: &str, call: Call, lasting: Duration) -> Result<WatchLines, CallError> {
        let deadline = Instant::now() + call.timeout;
        let response = self.root.0.get(path, deadline).await?;
        if !response.status().is_success() {
            let refusal = webhook::read(response, call.limit, deadline).await.err();
            return Err(refusal.unwrap_or_else(|| CallError::of_answer("the watch was refused")));
        }
        let end = Instant::now() + lasting;
        Ok(WatchLines { body: response.into_body(), pending: BytesMut::new(), limit: call.limit, end })
    }

    /// Opens a watch, and returns at its first event, at its end, or after `timeout`.
    ///
    /// # Errors
    /// The watch cannot be opened.
    #[boxed::future]
    pub async fn wait_for_event(&self, path: &str, timeout: Duration) -> Result<(), CallError> {
        const MAX_ERROR: usize = 64 << 10;
        let deadline = Instant::now() + timeout;
        let response = self.root.0.get(path, deadline).await?;
        if !response.status().is_success() {
            return webhook::read(response, MAX_ERROR, deadline).await.map(drop);
        }
        let _ = tokio::time::timeout_at(deadline, response.into_body().frame()).await; // each outcome ends the wait
        Ok(())
    }
}

/// An open watch, whose events are lines of JSON.
pub struct WatchLines {
    body: OutboundBody,
    /// What has arrived and has not been returned.
    pending: BytesMut,
    /// The size of an event, in bytes.
    limit: usize,
    end: Instant,
}

impl WatchLines {
    /// Returns the next event; `None` once the watch has ended.
    ///
    /// # Errors
    /// The connection fails, or an event is too large.
    pub async fn next(&mut self) -> Result<Option<Bytes>, CallError> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.pending[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(Some(self.pending.split_to(searched + at + 1).freeze()));
            }
            searched = self.pending.len();
            if searched > self.limit {
                return Err(CallError::of_answer(format!("an event is larger than {} bytes", self.limit)));
            }
            let Ok(Some(frame)) = tokio::time::timeout_at(self.end, self.body.frame()).await else { return Ok(None) };
            let frame = frame.map_err(|error| CallError::of_answer(failure::transport(&*error, "", "")))?;
            self.pending.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
