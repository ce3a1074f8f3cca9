//! Backups of a whole installation: the embedded store, certificates and keys. docs/backup.md has the file format.
//!
//! One function, [`archive::write`], produces every backup. The server calls it for its [`schedule`], and for the
//! `backup` subcommand through a [`socket`]. If the server is stopped, the subcommand calls it on a copy of the store.

mod archive;
mod create;
mod restore;
mod schedule;
mod setup;
mod socket;
mod verify;

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow};
pub(crate) use archive::Manifest;
pub(crate) use create::backup;
pub(crate) use restore::{Existing, Restored, refuse_interrupted_restore, restore};
use storage::embedded::{Embedded, Snapshot};
use tokio_util::sync::CancellationToken;
pub(crate) use verify::{Verified, verify};

use self::setup::Setup;
use crate::{
    config::{Backups, Config},
    pki::Pki,
};

/// Entries of the data directory.
const STORE: &str = "store";
const PKI: &str = "pki";
/// The note that `migrate` leaves beside a store whose objects have moved to etcd.
const MIGRATED: &str = "MIGRATED";

/// Receives the current phase and the bytes processed since the last call. An error cancels the work.
pub(crate) type Observer<'a> = &'a mut dyn FnMut(&'static str, u64) -> io::Result<()>;

/// Records the server's flags for later backups, answers the `backup` subcommand, and once `ready` is canceled runs
/// the schedule. All of it ends when `stop` is canceled.
pub(crate) fn start(
    config: &Config,
    pki: &Pki,
    store: Arc<Embedded>,
    registry: &prometheus::Registry,
    (ready, stop): (&CancellationToken, &CancellationToken),
) -> Result<()> {
    let setup = Setup::of(config);
    if let Err(error) = setup.save(&config.data_dir) {
        tracing::warn!(%error, "cannot record the flags in the data directory; pass them to `kube-apiserver backup`");
    }
    let signs_tokens = config.authentication.service_accounts.signing_endpoint.is_empty();
    let server = Arc::new(Server {
        store,
        data_dir: config.data_dir.clone(),
        setup,
        signing_key: pki.service_account_signing_key.clone().filter(|key| signs_tokens && !key.exists()),
        stop: stop.clone(),
    });
    tokio::spawn(stop.clone().run_until_cancelled_owned(socket::answer(server.clone())));
    if let Some(backups) = Backups::of(&config.flags) {
        let schedule = schedule::Schedule::new(server, backups, registry)?;
        tokio::spawn(stop.clone().run_until_cancelled_owned(schedule.run(ready.clone())));
    }
    Ok(())
}

/// What a running server backs up.
struct Server {
    store: Arc<Embedded>,
    data_dir: PathBuf,
    setup: Setup,
    /// The service account signing key, if this start generates it in the background.
    signing_key: Option<PathBuf>,
    stop: CancellationToken,
}

impl Server {
    /// Takes a snapshot, once the keys that belong with it exist.
    async fn snapshot(&self) -> Result<Snapshot> {
        let generated = async {
            while self.signing_key.as_ref().is_some_and(|key| !key.exists()) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let generated = tokio::time::timeout(Duration::from_secs(20), generated).await;
        generated.map_err(|_| anyhow!("the service account signing key is missing from {PKI}/"))?;
        Ok(self.store.read_snapshot().await?)
    }

    /// Returns an observer that cancels the work at shutdown.
    fn observer(&self) -> impl FnMut(&'static str, u64) -> io::Result<()> {
        move |_, _| if self.stop.is_cancelled() { Err(io::Error::other("the server is shutting down")) } else { Ok(()) }
    }
}

/// Returns a function that describes the failure of an action on a path.
fn cannot<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> anyhow::Error + Copy + 'a {
    move |error| anyhow!("cannot {action} {}: {}", path.display(), crate::plain_io_error(&error))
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
