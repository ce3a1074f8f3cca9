//! Reloads files and directories when they change at runtime. Errors in new content are logged and counted, and the old
//! content stays in use.

mod directory;

use std::{
    future::Future,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

pub use directory::Directory;
use parking_lot::Mutex;
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec, Opts, Registry};
use reload::{Stamp, hash};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The reason new content was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReloadError {
    /// The content is invalid until the file changes again.
    #[error("{0}")]
    Invalid(String),
    /// The content refers to something not yet available, and is retried within a minute.
    #[error("{0}")]
    NotYet(String),
}

/// Reloadable content: one file, or the files of a [`Directory`].
pub trait Content: Clone + PartialEq + Send + Sync + 'static {
    /// Reads the current content. Blocks.
    ///
    /// # Errors
    /// Reading fails.
    fn read(path: &Path) -> io::Result<Self>;

    /// Returns a stamp for detecting replacement or modification. Blocks.
    fn stamp(path: &Path) -> Stamp;

    /// Returns the [`hash`] that identifies the content in metrics.
    fn hash(&self) -> String;

    /// Announces that this content of `path` is in use. See [`reload::accepted`].
    fn accept(&self, _path: &Path) {}
}

impl Content for Vec<u8> {
    fn read(path: &Path) -> io::Result<Self> {
        std::fs::read(path)
    }

    fn stamp(path: &Path) -> Stamp {
        Stamp::of([path])
    }

    fn hash(&self) -> String {
        hash(self)
    }

    fn accept(&self, path: &Path) {
        reload::accepted([(path, self.as_slice())]);
    }
}

/// A watched file or directory and its active content.
pub struct Followed<C = Vec<u8>> {
    /// A description for log messages.
    what: &'static str,
    path: PathBuf,
    /// The last content seen.
    content: C,
    /// Whether that content was refused.
    is_invalid: bool,
}

impl<C: Content> Followed<C> {
    /// Tracks a file or directory whose `content` is already in use.
    pub fn new(what: &'static str, path: PathBuf, content: C) -> Self {
        Followed { what, path, content, is_invalid: false }
    }

    /// Passes new content to `reload` until canceled.
    pub async fn follow<F, Fut>(mut self, metrics: Option<ReloadMetrics>, cancel: CancellationToken, reload: F)
    where
        F: Fn(C) -> Fut,
        Fut: Future<Output = Result<(), ReloadError>>,
    {
        let changed = Arc::new(Notify::new());
        let (path, notify) = (self.path.clone(), changed.clone());
        let _subscription = reload::on_change(move || C::stamp(&path), move || notify.notify_one());
        let state = reload::ReloadState::register(self.what, vec![self.path.clone()]);
        let mut supervisor = supervisor::Supervisor::new(format!("reload {}", self.what));
        while cancel.run_until_cancelled(changed.notified()).await.is_some() {
            let looked = supervisor.run(self.look(metrics.as_ref(), &reload)).await;
            state.set_failed(!matches!(looked, Ok(true)));
            if let Err(panic) = looked {
                cancel.run_until_cancelled(tokio::time::sleep(supervisor.failed(&panic))).await;
                changed.notify_one();
            }
        }
    }

    /// Returns whether the content on disk is now in use.
    async fn look<F, Fut>(&mut self, metrics: Option<&ReloadMetrics>, reload: &F) -> bool
    where
        F: Fn(C) -> Fut,
        Fut: Future<Output = Result<(), ReloadError>>,
    {
        let path = self.path.clone();
        let read = tokio::task::spawn_blocking(move || reload::is_rereadable(&path).then(|| C::read(&path)));
        let Some(read) = supervisor::propagate(read.await).flatten() else { return !self.is_invalid };
        let (what, path) = (self.what, self.path.display());
        let content = match read {
            Ok(content) if content == self.content => return !self.is_invalid,
            Ok(content) => content,
            Err(error) => {
                tracing::error!(%path, %error, "failed to read the {what}, keeping the previous one; fix the file");
                metrics.inspect(|metrics| metrics.failed());
                return false;
            }
        };
        match reload(content.clone()).await {
            Ok(()) => {
                content.accept(&self.path);
                tracing::info!(%path, "reloaded the {what}");
                metrics.inspect(|metrics| metrics.succeeded(&content));
                (self.content, self.is_invalid) = (content, false);
                true
            }
            Err(error) => {
                tracing::error!(%path, %error, "failed to reload the {what}, keeping the previous one; fix the file");
                metrics.inspect(|metrics| metrics.failed());
                if matches!(error, ReloadError::Invalid(_)) {
                    (self.content, self.is_invalid) = (content, true);
                }
                false
            }
        }
    }
}

/// Upstream's reload metrics for a configuration file, standalone or one of several.
#[derive(Clone)]
pub struct ReloadMetrics {
    reloads: IntCounterVec,
    last: GaugeVec,
    info: IntGaugeVec,
    /// The label values common to all series: the file, if there are several, and the server.
    labels: Vec<String>,
    /// The currently exported hash, if any.
    shown: Arc<Mutex<Option<String>>>,
}

impl ReloadMetrics {
    /// Registers the `apiserver_CONTROLLER_…` metrics for the server with this identity; `content` is in use.
    pub fn new(registry: &Registry, controller: &str, server: &str, content: &[u8]) -> Self {
        let metrics = Self::with(registry, controller, server, None);
        metrics.uses(hash(content));
        metrics
    }

    /// Registers the metrics for several files, distinguished by a label. [`ReloadMetrics::of`] selects one.
    pub fn several(registry: &Registry, controller: &str, server: &str, label: &'static str) -> Self {
        Self::with(registry, controller, server, Some(label))
    }

    /// Returns the metrics for one of several files.
    pub fn of(&self, value: &str) -> Self {
        let labels = std::iter::once(value.to_owned()).chain(self.labels.iter().cloned()).collect();
        ReloadMetrics { labels, shown: Arc::default(), ..self.clone() }
    }

    fn with(registry: &Registry, controller: &str, server: &str, label: Option<&'static str>) -> Self {
        let opts = |name: &str, help: &str| Opts::new(format!("apiserver_{controller}_{name}"), help);
        let own = [label, Some("apiserver_id_hash")];
        let labels =
            |last: [Option<&'static str>; 1]| own.into_iter().chain(last).flatten().collect::<Vec<&'static str>>();
        let metrics = ReloadMetrics {
            reloads: IntCounterVec::new(
                opts("automatic_reloads_total", "Reloads of the configuration file."),
                &labels([Some("status")]),
            )
            .expect("valid names"),
            last: GaugeVec::new(
                opts(
                    "automatic_reload_last_timestamp_seconds",
                    "Timestamp of the last reload of the configuration file.",
                ),
                &labels([Some("status")]),
            )
            .expect("valid names"),
            info: IntGaugeVec::new(
                opts("last_config_info", "The hash of the configuration that is in use."),
                &labels([Some("hash")]),
            )
            .expect("valid names"),
            labels: vec![hash(server.as_bytes())],
            shown: Arc::default(),
        };
        for collector in [
            Box::new(metrics.reloads.clone()) as Box<dyn prometheus::core::Collector>,
            Box::new(metrics.last.clone()),
            Box::new(metrics.info.clone()),
        ] {
            registry.register(collector).expect("each kind of files has metrics of its own");
        }
        metrics
    }

    fn values<'a>(&'a self, last: &'a str) -> Vec<&'a str> {
        self.labels.iter().map(String::as_str).chain([last]).collect()
    }

    fn uses(&self, hash: String) {
        let mut shown = self.shown.lock();
        if let Some(before) = shown.as_deref() {
            let _ = self.info.remove_label_values(&self.values(before)); // the series exists
        }
        self.info.with_label_values(&self.values(&hash)).set(1);
        *shown = Some(hash);
    }

    /// Records a successful reload.
    pub fn succeeded(&self, content: &impl Content) {
        self.count("success");
        self.uses(content.hash());
    }

    fn failed(&self) {
        self.count("failure");
    }

    fn count(&self, status: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |now| now.as_secs_f64());
        self.reloads.with_label_values(&self.values(status)).inc();
        self.last.with_label_values(&self.values(status)).set(now);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn new_content_is_used_and_what_is_wrong_with_it_is_counted() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("config");
        std::fs::write(&path, "one").expect("written");
        let registry = Registry::new();
        let metrics = ReloadMetrics::new(&registry, "x_controller", "server", b"one");
        let (seen, mut reloaded) = mpsc::unbounded_channel();
        let cancel = CancellationToken::new();
        let followed = Followed::new("x configuration", path.clone(), b"one".to_vec());
        let task = tokio::spawn(followed.follow(Some(metrics), cancel.clone(), move |content| {
            let text = String::from_utf8(content).expect("text");
            let answer = if text == "wrong" { Err(ReloadError::Invalid("wrong".into())) } else { Ok(()) };
            seen.send(text).expect("somebody listens");
            std::future::ready(answer)
        }));
        for text in ["wrong", "three"] {
            std::fs::write(dir.path().join("new"), text).expect("written");
            std::fs::rename(dir.path().join("new"), &path).expect("renamed");
            assert_eq!(reloaded.recv().await.as_deref(), Some(text));
        }
        cancel.cancel();
        task.await.expect("it ends");
        let mut text = String::new();
        prometheus::TextEncoder::new().encode_utf8(&registry.gather(), &mut text).expect("text");
        let server = hash(b"server");
        for line in [
            format!(
                "apiserver_x_controller_automatic_reloads_total{{apiserver_id_hash=\"{server}\",status=\"failure\"}} 1"
            ),
            format!(
                "apiserver_x_controller_automatic_reloads_total{{apiserver_id_hash=\"{server}\",status=\"success\"}} 1"
            ),
            format!(
                "apiserver_x_controller_last_config_info{{apiserver_id_hash=\"{server}\",hash=\"{}\"}} 1",
                hash(b"three")
            ),
        ] {
            assert!(text.contains(&line), "{line} in {text}");
        }
        assert!(!text.contains(&hash(b"one")), "{text}");
    }
}
