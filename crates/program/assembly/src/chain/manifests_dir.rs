//! Sets up `--manifests-dir`.

use std::sync::Arc;

use admission::RestMapper;
use anyhow::{Context as _, Result};
use generic_server::server::PreparedServer;
use manifests::{Client, ManifestsDir, Problems};
use status::Problem;

use super::assembly::Assembly;

/// The field manager and user agent.
const MANAGER: &str = "manifests-dir";

impl Assembly<'_> {
    /// Reads the directory, if there is one.
    pub(super) async fn manifests(&self) -> Result<Option<Arc<ManifestsDir>>> {
        let Some(path) = &self.config.manifests_dir else { return Ok(None) };
        self.environment.step(ManifestsDir::open(path).await.context("--manifests-dir"))
    }

    /// Lets the directory write to the server, and report to `status`.
    pub(super) fn connect_manifests(&self, directory: Arc<ManifestsDir>, server: &PreparedServer) {
        directory.connect(Client::new(&server.pipeline, RestMapper(self.tables.all()), MANAGER), server.tasks.clone());
        self.status.add(move || problems(directory.problems()));
    }
}

fn problems(Problems { files, kustomizations, objects }: Problems) -> Vec<Problem> {
    let files = files.into_iter().map(|remark| (remark, "Correct the file. Until then, nothing in it is applied."));
    let render = "Replace the directory with the rendered one. Until then, no file is applied.";
    let files = files.chain(kustomizations.into_iter().map(|remark| (remark, render)));
    let objects =
        objects.into_iter().map(|remark| (remark, "Correct the object, or what it waits for. It is retried."));
    files.chain(objects).map(|(remark, next)| Problem::new("Manifest", remark.place(), remark.message, next)).collect()
}
