//! Sets up `--manifests-dir`.

use std::sync::Arc;

use admission::RestMapper;
use anyhow::{Context as _, Result};
use generic_server::server::PreparedServer;
use manifests::{Client, ManifestsDir};

use super::assembly::Assembly;

const FLAG: &str = "manifests-dir";

impl Assembly<'_> {
    /// Reads the directory, if there is one.
    pub(super) async fn manifests(&self) -> Result<Option<Arc<ManifestsDir>>> {
        let Some(path) = self.config.flags.get(FLAG).filter(|path| !path.is_empty()) else { return Ok(None) };
        self.environment.step(ManifestsDir::open(path.as_ref()).await.context("--manifests-dir"))
    }

    pub(super) fn connect_manifests(&self, directory: Arc<ManifestsDir>, server: &PreparedServer) {
        directory.connect(Client::new(&server.pipeline, RestMapper(self.tables.all()), FLAG), server.tasks.clone());
    }
}
