//! The server's side. It reads the store's log on threads of its own, so no write ever waits for the destination.

mod base;
mod chain;
mod generation;
mod metrics;
mod survey;
mod uploader;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use backup::Source;
use configuration::config::{Config, ContinuousBackup};
use generic_server::server::PreparedServer;
use storage::{Layer, Range, RangeResult, Store};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::{
    generation::Generation,
    uploader::{Event, Uploader},
};
use crate::{
    comparison::{self, Finding},
    destination::{self, Destination},
    encryption::Recipients,
    names::{FORMAT, random},
};

/// The longest time that the first base leaves the machine to a starting server.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a shutdown waits for the last upload.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// A continuous backup with valid settings.
pub struct Backup {
    settings: ContinuousBackup,
    destination: Box<dyn Destination>,
    recipients: Recipients,
    data_dir: PathBuf,
    /// `--etcd-prefix`, without a slash at its end.
    key_prefix: String,
}

impl Backup {
    /// Checks the settings and the environment, without a request: an outage must not prevent a start.
    pub fn open(settings: ContinuousBackup, config: &Config) -> Result<Self> {
        let destination = destination::open(&settings.url).context("--backup-url")?;
        let data_dir = std::path::absolute(&config.data_dir).context("--data-dir")?;
        let is_inside = destination.directory().is_some_and(|dir| dir.starts_with(&data_dir));
        ensure!(!is_inside, "--backup-url must not be inside --data-dir, with which it would be lost");
        let recipients = Recipients::parse(&settings.recipients)?;
        let key_prefix = config.storage.prefix.trim_end_matches('/').to_owned();
        Ok(Backup { settings, destination, recipients, data_dir, key_prefix })
    }

    /// Returns the directory of a `file://` URL.
    pub fn directory(&self) -> Option<&Path> {
        self.destination.directory()
    }

    /// Writes, reads, lists and deletes a small object. Blocks.
    pub fn probe(self) -> Result<()> {
        let probe = move || {
            let directory = format!("v{FORMAT}/check");
            let (name, mut is_listed) = (format!("{directory}/{:08x}.age", random()?), false);
            self.destination.upload_bytes(&name, &self.recipients.encrypt(&[])?)?;
            let listed = self.destination.list(&directory, &mut |found, _| is_listed |= found == name);
            self.destination.delete(vec![name]).context("cannot delete")?;
            listed.context("cannot list")?;
            ensure!(is_listed, "a new object is not listed");
            Ok(())
        };
        // The caller's thread may belong to a runtime.
        server_local::spawn(thread::Builder::new(), probe)?.join().map_err(|_| anyhow!("the test panicked"))?
    }

    /// Compares the destination with what the store has uploaded. Blocks, and must not run on a runtime's thread.
    pub fn compare(&self) -> Result<Vec<Finding>> {
        comparison::check(&*self.destination, &self.settings, &self.data_dir)
    }

    /// Starts the uploads. The server then makes the last one before it closes its store.
    pub fn start(self, source: Source, server: &mut PreparedServer) -> Result<()> {
        let generation = Generation::new(self, source, server.pipeline.metrics.registry())?;
        let ((events, received), finished) = (mpsc::channel(), CancellationToken::new());
        let (cancel, running) = (generation.canceled.clone(), finished.clone().drop_guard());
        let uploader = Uploader::new(generation, events.clone(), server.pipeline.lifecycle.usage().clone());

        server_local::spawn(thread::Builder::new().name("backup-upload".into()), move || {
            let _running = running;
            uploader.run(&received);
        })?;
        let (ready, begin) = (server.ready.clone(), events.clone());
        tokio::spawn(async move {
            let _ = timeout(READY_TIMEOUT, ready.cancelled()).await;
            let _ = begin.send(Event::Ready);
        });
        let store = server.stores.first_mut().context("the server has no store")?;
        *store = Arc::new(LastUpload { store: store.clone(), events, finished, cancel });
        Ok(())
    }
}

/// Keeps a store open until its last writes are uploaded.
struct LastUpload {
    store: Arc<dyn Store>,
    events: mpsc::Sender<Event>,
    finished: CancellationToken,
    cancel: CancellationToken,
}

#[async_trait]
impl Layer for LastUpload {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, storage::Error> {
        self.inner().range_within(range, max_bytes).await
    }

    async fn before_close(&self) {
        let _ = self.events.send(Event::Stop);
        if timeout(STOP_TIMEOUT, self.finished.cancelled()).await.is_err() {
            tracing::error!("stopping although --backup-url lacks the last writes; the next start uploads them");
        }
        self.cancel.cancel();
    }
}

impl Drop for LastUpload {
    /// Ends the threads of a server that failed to start.
    fn drop(&mut self) {
        self.cancel.cancel();
        let _ = self.events.send(Event::Stop);
    }
}
