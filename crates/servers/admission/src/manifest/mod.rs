//! Policies and webhooks loaded from files on the server (feature gate ManifestBasedAdmissionControlConfig). They apply
//! from the first request, run before those created through the API unless a [`StaticOrder`] says otherwise, cannot be
//! changed through the API, and also cover writes to admission configuration.
//!
//! `load` reads a directory with the strictest validation a client can request. A [`Static`] holds what one plugin
//! built from it and tracks changes.

mod error;
mod load;
mod order;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use auth::reload::{Content as _, Directory, Followed, ReloadError, ReloadMetrics};
pub use error::{ClientFault, ManifestError, ManifestFault, ObjectFault};
use load::Kinds;
pub(crate) use load::Loaded;
pub use order::StaticOrder;
use outbound::WebhookUsers;
use registry::resource::Resource;
use tokio_util::sync::CancellationToken;

/// The name suffix required for manifest objects and forbidden for all others.
pub const SUFFIX: &str = ".static.k8s.io";

/// The configuration of one plugin.
#[derive(Clone, Debug, Default)]
pub struct PluginConfig {
    /// The manifest directory.
    pub directory: Option<PathBuf>,
    /// The place of the directory's webhooks among the others.
    pub order: StaticOrder,
    /// The credentials for calling webhooks.
    pub users: Option<Arc<WebhookUsers>>,
}

/// The per-plugin configuration and the state needed to load manifests.
pub struct Manifests {
    /// The configuration of each plugin, by name.
    plugins: Vec<(&'static str, PluginConfig)>,
    /// The v1 rows of the kinds.
    rows: Vec<Resource>,
    metrics: ReloadMetrics,
    cancel: CancellationToken,
}

impl Manifests {
    /// Creates the plugin configuration for the server named `server`. Directories are decoded as objects of `rows` and
    /// watched until `cancel`.
    pub fn new(
        plugins: Vec<(&'static str, PluginConfig)>,
        rows: impl IntoIterator<Item = Resource>,
        registry: &prometheus::Registry,
        server: &str,
        cancel: CancellationToken,
    ) -> Self {
        let is_one = |row: &Resource| row.group == "admissionregistration.k8s.io" && row.version == "v1";
        let controller = "manifest_admission_config_controller";
        Manifests {
            plugins,
            rows: rows.into_iter().filter(is_one).collect(),
            metrics: ReloadMetrics::several(registry, controller, server, "plugin"),
            cancel,
        }
    }

    /// Returns a plugin's credentials for calling webhooks.
    pub(crate) fn users(&self, plugin: &str) -> Option<Arc<WebhookUsers>> {
        self.config(plugin).and_then(|config| config.users.clone())
    }

    /// Returns the place of a plugin's webhooks from files.
    pub(crate) fn order(&self, plugin: &str) -> StaticOrder {
        self.config(plugin).map(|config| config.order).unwrap_or_default()
    }

    fn config(&self, plugin: &str) -> Option<&PluginConfig> {
        self.plugins.iter().find(|(name, _)| *name == plugin).map(|(_, config)| config)
    }

    /// Returns an empty configuration.
    pub fn none() -> Self {
        Self::new(Vec::new(), [], &prometheus::Registry::new(), "", CancellationToken::new())
    }

    /// Applies `make` to the plugin's manifests, if it has any, and again whenever they change.
    ///
    /// # Errors
    /// A file is invalid.
    pub(crate) fn of<H: Send + Sync + 'static>(
        &self,
        plugin: &'static str,
        make: impl Fn(Loaded) -> Vec<H> + Send + Sync + 'static,
    ) -> Result<Option<Arc<Static<H>>>, ManifestError> {
        let Some(directory) = self.config(plugin).and_then(|config| config.directory.as_ref()) else {
            return Ok(None);
        };
        let kinds = Arc::new(Kinds::of(plugin, &self.rows));
        let path = directory.clone();
        let load = move |files: &Directory| {
            warn_of_skipped(&path, files);
            kinds.load(files).map(&make)
        };
        let files = Directory::read(directory).map_err(ManifestFault::Read);
        let loaded = files.and_then(|files| load(&files).map(|hooks| (files, hooks)));
        let (files, hooks) = loaded.map_err(|fault| ManifestError {
            of: if plugin.ends_with("Webhook") { "webhook" } else { "policy" },
            directory: directory.clone(),
            fault: Box::new(fault),
        })?;
        let found = Arc::new(Static(ArcSwap::from_pointee(hooks)));
        let metrics = self.metrics.of(plugin);
        metrics.succeeded(&files);
        let (current, load) = (found.clone(), Arc::new(load));
        let reload = move |files: Directory| {
            let (current, load) = (current.clone(), load.clone());
            async move {
                // An error may come from a partially written change, so the load is retried.
                let loaded = tokio::task::spawn_blocking(move || load(&files)).await;
                let loaded = loaded.map_err(|e| e.to_string()).and_then(|l| l.map_err(|why| why.to_string()));
                let hooks = loaded.map_err(ReloadError::NotYet)?;
                current.0.store(Arc::new(hooks));
                Ok(())
            }
        };
        let followed = Followed::new("admission manifests", directory.clone(), files);
        tokio::spawn(followed.follow(Some(metrics), self.cancel.clone(), reload));
        Ok(Some(found))
    }
}

/// Warns of a directory's entries that are not among its manifests. Hidden ones belong to editors and volume mounts.
fn warn_of_skipped(directory: &Path, files: &Directory) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if !entry.file_name().as_encoded_bytes().starts_with(b".") && files.files().all(|(read, _)| read != path) {
            tracing::warn!("{}: ignored, as manifests are non-empty .yaml, .yml and .json files", path.display());
        }
    }
}

/// The contents of one plugin's manifests.
pub(crate) struct Static<H>(ArcSwap<Vec<H>>);

impl<H> Static<H> {
    /// Returns the current contents.
    pub(crate) fn current(&self) -> Arc<Vec<H>> {
        self.0.load_full()
    }
}

/// Returns the current manifest contents, if configured and non-empty.
pub(crate) fn current<H>(files: Option<&Arc<Static<H>>>) -> Option<Arc<Vec<H>>> {
    files.map(|files| files.current()).filter(|hooks| !hooks.is_empty())
}
