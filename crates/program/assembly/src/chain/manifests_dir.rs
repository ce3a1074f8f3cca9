//! Sets up `--manifests-dir`.

use std::sync::Arc;

use admission::RestMapper;
use anyhow::{Context as _, Result};
use generic_server::server::PreparedServer;
use manifests::{Client, Leftover, ManifestsDir, Marks, Problems};
use registry::Backing;
use status::Problem;

use super::assembly::Assembly;

/// The field manager and user agent.
const MANAGER: &str = "manifests-dir";

impl Assembly<'_> {
    /// Reads the directory, if there is one.
    pub(super) async fn manifests(&self) -> Result<Option<Arc<ManifestsDir>>> {
        let Some(path) = &self.config.manifests_dir else { return Ok(None) };
        self.environment.step(ManifestsDir::open(path, self.config.prunes_manifests).await.context("--manifests-dir"))
    }

    /// Lets the directory write to the server, and report to `status`.
    pub(super) fn connect_manifests(&self, directory: Arc<ManifestsDir>, server: &PreparedServer, backing: &Backing) {
        let client = Client::new(&server.pipeline, RestMapper(self.tables.all()), MANAGER);
        directory.connect(client, Marks::new(backing), server.tasks.clone());
        let (source, shown) = (directory.clone(), |Leftover { object, reason }| status::Leftover { object, reason });
        self.status.set_leftovers(move || source.leftovers().into_iter().map(shown).collect());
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
