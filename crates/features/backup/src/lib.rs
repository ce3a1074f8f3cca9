//! Backups of a whole installation: the embedded store, certificates and keys. README.md has the file format.
//!
//! One function, `archive::write`, produces every backup. The server calls it for its `schedule`, and for the
//! `backup` subcommand through a `socket`. If the server is stopped, the subcommand calls it on a copy of the store.

mod archive;
mod create;
mod damage;
mod encrypted;
mod file_hashes;
mod files;
mod inventory;
mod keys;
mod objects;
mod pending;
mod preflight;
mod readable;
mod references;
mod repair;
mod replaced_keys;
mod required_store;
mod restore;
mod retention;
mod revocations;
mod schedule;
mod scratch;
mod service_ca;
mod socket;
mod source;
mod trusted_keys;
mod verify;

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow};
pub use archive::{FORMAT, rewrite::replace_parts};
use configuration::{config::Config, record};
pub use create::{backup, backup_to_scratch, refuse_damaged_files, refuse_outdated_store};
pub use damage::StartErrors;
pub use encrypted::{Encryptor, backup_encrypted};
pub use file_hashes::file_hashes;
use generic_server::transport::{Lifecycle, Usage};
pub use inventory::recorded_authorities;
pub use objects::{decode, encryption_config_in, is_snapshot, objects};
use parking_lot::Mutex;
pub use pending::PendingFiles;
use pki::Pki;
pub use preflight::KeyReview;
pub use readable::Resources;
pub use repair::{OlderBackup, REPAIR_STAGING, Repair};
pub use replaced_keys::{KeptKey, LaterKeys, ReplacedKeys};
pub use required_store::require_store;
pub use restore::{
    Existing, LaterBackups, Restored, moved_aside_keys, refuse_interrupted_restore, restore, restore_store,
};
pub use revocations::revocations_in;
pub use scratch::ScratchFile;
pub use service_ca::{record_service_ca, refuse_lost_service_ca};
pub use source::{FilesDigest, Source};
use storage::{
    embedded::{Embedded, Snapshot},
    encrypt::Encryption,
};
use tokio_util::sync::CancellationToken;
pub use trusted_keys::TrustedKeys;
pub use verify::{Keys, Verified, verify};

use self::{
    files::{Files, Sources},
    inventory::Inventory,
};

/// Entries of the data directory.
const STORE: &str = "store";
const PKI: &str = "pki";
/// The note beside a store whose objects have moved to etcd.
const MIGRATED: &str = "MIGRATED";

/// Receives the current phase and the bytes processed since the last call. An error cancels the work.
pub(crate) type Observer<'a> = &'a mut dyn FnMut(&'static str, u64) -> io::Result<()>;

/// Records the server's command line for the subcommands. With the embedded store, it also answers the `backup`
/// subcommand, runs the schedule once `ready` is canceled, and returns the source of further backups. All of it ends when
/// shutdown is requested. `encryptor` is that of scheduled backups, if they have recipients.
pub fn serve(
    config: &Config,
    pki: &Pki,
    (store, encryption): (Option<Arc<Embedded>>, Option<Arc<Encryption>>),
    registry: &prometheus::Registry,
    (ready, lifecycle): (&CancellationToken, &Lifecycle),
    encryptor: Option<Encryptor>,
) -> Result<Option<Source>> {
    let (data_dir, stop) = (&config.data_dir, lifecycle.requested());
    let record = config.record.clone().with_encryption(&encryption.as_ref().map(|it| it.content()).unwrap_or_default());
    // A server on etcd may have no directory, or share it with another server's store.
    if store.is_some() || data_dir.join(PKI).is_dir() && !record::is_embedded(data_dir) {
        let mut saved = record.clone();
        saved.file_hashes =
            file_hashes(&record).into_iter().filter_map(|((path, _), hash)| Some((path, hash?))).collect();
        if let Err(error) = saved.save(data_dir) {
            tracing::warn!(%error, "cannot record the flags in the data directory; pass them to each subcommand");
        }
    }
    let Some(store) = store else { return Ok(None) };
    let signs_tokens = config.authentication.service_accounts.signing_endpoint.is_empty();
    let server = Arc::new(Server {
        store,
        encryption,
        data_dir: data_dir.clone(),
        sources: Mutex::new(Sources::new(record, data_dir)),
        has_keys: CancellationToken::new(),
        stop: stop.clone(),
        usage: lifecycle.usage().clone(),
    });
    let generating = pki.service_account_signing_key.clone().filter(|key| signs_tokens && !key.exists());
    // This makes the sources remember what the server has just read. A backup reports any error.
    server.update_inventory(None);
    let prefix = format!("{}/", config.storage.prefix.trim_end_matches('/'));
    tokio::spawn(stop.clone().run_until_cancelled_owned(server.clone().identify(prefix, ready.clone())));
    // The last upload of a short first run needs the key too.
    let give_up = if config.backups.continuous.is_some() { CancellationToken::new() } else { stop.clone() };
    tokio::spawn(give_up.run_until_cancelled_owned(server.clone().wait_for_key(generating)));
    let answering = server.clone();
    supervisor::spawn("backup-socket", stop, move || socket::answer(answering.clone()));
    if let Some(backups) = config.backups.schedule.clone() {
        let schedule = Arc::new(schedule::Schedule::new(server.clone(), backups, encryptor, registry)?);
        let ready = ready.clone();
        let mut hold = lifecycle.usage().hold();
        supervisor::spawn("backup-schedule", stop, move || schedule.clone().run(ready.clone(), hold.take()));
    }
    Ok(Some(Source(server)))
}

/// What a running server backs up.
struct Server {
    store: Arc<Embedded>,
    encryption: Option<Arc<Encryption>>,
    data_dir: PathBuf,
    sources: Mutex<Sources>,
    /// Canceled once the sources have the service account signing key, which a first start generates in the background.
    has_keys: CancellationToken,
    stop: CancellationToken,
    /// A backup holds the server, so that `--idle-exit` does not cut it short.
    usage: Usage,
}

impl Server {
    async fn wait_for_key(self: Arc<Self>, generating: Option<PathBuf>) {
        if let Some(key) = generating {
            while !key.exists() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            let this = self.clone();
            let _ = tokio::task::spawn_blocking(move || this.update_inventory(None)).await;
        }
        self.has_keys.cancel();
    }

    /// Notes which cluster the store holds, once a first start has created it.
    async fn identify(self: Arc<Self>, prefix: String, ready: CancellationToken) {
        ready.cancelled().await;
        let cluster = objects::cluster_id(&*self.store, &prefix).await;
        let _ = tokio::task::spawn_blocking(move || self.update_inventory(cluster)).await;
    }

    /// Tells the store which files are in use. Blocks.
    fn update_inventory(&self, cluster: Option<String>) {
        let Ok(files) = self.files() else { return };
        let _one_writer = self.sources.lock();
        let mut inventory = Inventory::load(&self.data_dir);
        files.add_to(&mut inventory);
        inventory.cluster = cluster.or(inventory.cluster);
        inventory.save_or_warn(&self.data_dir);
    }

    /// Takes a snapshot, once the keys that belong with it exist.
    async fn snapshot(&self) -> Result<Snapshot> {
        let generated = tokio::time::timeout(Duration::from_secs(20), self.has_keys.cancelled()).await;
        generated.map_err(|_| anyhow!("the service account signing key is missing from {PKI}/"))?;
        Ok(self.store.read_snapshot().await?)
    }

    /// Returns the files in use. After a snapshot, they have every key that it was written with. Blocks.
    fn files(&self) -> Result<Files> {
        let mut sources = self.sources.lock();
        sources.set_encryption(self.encryption.as_ref().map(|it| it.content()).unwrap_or_default());
        sources.collect()
    }

    /// Returns an observer that cancels the work at shutdown.
    fn observer(&self) -> impl FnMut(&'static str, u64) -> io::Result<()> {
        move |_, _| if self.stop.is_cancelled() { Err(io::Error::other("the server is shutting down")) } else { Ok(()) }
    }
}

/// Returns a function that describes the failure of an action on a path.
fn cannot<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> anyhow::Error + Copy + 'a {
    move |error| anyhow!("cannot {action} {}: {}", path.display(), generic_server::config_files::plain_io_error(&error))
}

/// Makes a directory's entries durable.
fn sync_dir(dir: &Path) -> Result<()> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(cannot("sync", dir))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Fails unless `bytes` more fit in a directory and leave a server on the same disk some space.
fn check_space(dir: &Path, bytes: u64) -> Result<()> {
    use storage::embedded::{FileSystem as _, LocalFiles};
    let needed = bytes.saturating_add(16 << 20);
    match LocalFiles.free(dir) {
        Ok(free) if free < needed => Err(anyhow!(
            "not enough disk space in {}: {} MiB are free and {} MiB are needed",
            dir.display(),
            free >> 20,
            needed.div_ceil(1 << 20)
        )),
        _ => Ok(()),
    }
}

/// The format of times in file names.
const STAMP: &str = "%Y%m%dT%H%M%SZ";
