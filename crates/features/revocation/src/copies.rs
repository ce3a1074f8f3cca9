//! Merges the list in memory with its file and with the store, in both directions.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use pki::{ClientCertificate, ISSUED, Issued, REVOKED, Revocations};
use storage::{Event, Expect, Revision, Sink};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{RevokedCertificates, StoredList, StoredListError};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The files of one server that concern revocations.
#[derive(Clone)]
pub struct LocalFiles {
    /// The directory with the list, and with the record of issued certificates.
    pub data_dir: PathBuf,
    /// The server's own client certificates, which may never be presented to the server itself.
    pub certificates: Vec<PathBuf>,
}

pub(crate) async fn follow_file(revoked: Arc<RevokedCertificates>, files: LocalFiles, is_read_only: bool) {
    let mut paths = files.certificates.clone();
    paths.extend([REVOKED, ISSUED].map(|name| files.data_dir.join(name)));
    let due = Arc::new(Notify::new());
    let notify = due.clone();
    let _subscription = reload::on_change(move || reload::Stamp::of(&paths), move || notify.notify_one());

    let mut changes = revoked.subscribe();
    loop {
        let revoked = revoked.clone();
        let files = files.clone();
        supervisor::propagate(tokio::task::spawn_blocking(move || merge_file(&revoked, &files, is_read_only)).await);
        tokio::select! {
            () = due.notified() => {}
            _ = changes.changed() => {}
        }
    }
}

fn merge_file(revoked: &RevokedCertificates, files: &LocalFiles, is_read_only: bool) {
    let data_dir = &files.data_dir;
    match Revocations::load(data_dir) {
        Ok(file) => revoked.edit(|list| list.merge(&file)),
        // It may have had a revocation that no other copy has, so it is not overwritten.
        Err(error) => return report(&revoked.file_error, error.to_string()),
    }
    *revoked.file_error.lock() = None;
    // An earlier release drops the fingerprints when it rewrites the list. `revoke --list` reports a damaged record.
    if !revoked.subscribe().borrow().is_empty() {
        let issued = Issued::load(data_dir).unwrap_or_default().certificates;
        // Whoever presents one of these certificates reports a file that cannot be read.
        let own = files.certificates.iter().filter_map(|path| ClientCertificate::from_pem(&fs::read(path).ok()?));
        for certificate in issued.into_iter().chain(own) {
            if revoked.has_revocation(&certificate.user) {
                revoked.learn(&certificate);
            }
        }
    }
    let list = revoked.subscribe().borrow().clone();
    // A server on etcd need not have a directory.
    if !is_read_only
        && data_dir.join("pki").is_dir()
        && let Err(error) = list.save(data_dir)
    {
        tracing::warn!(%error, "cannot save the list of revoked certificates, retrying in a minute");
    }
}

pub(crate) async fn follow_store(revoked: Arc<RevokedCertificates>, stored: StoredList) {
    loop {
        match watch_store(&revoked, &stored).await {
            // A shutdown may close the store before it ends this task.
            Ok(()) | Err(StoredListError::Store(storage::Error::Closed)) => {}
            Err(error) => report(&revoked.store_error, error.to_string()),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Merges after each change on either side, until the watch ends or the store goes back in time.
async fn watch_store(revoked: &RevokedCertificates, stored: &StoredList) -> Result<(), StoredListError> {
    let (store, signals, mut changes) = (&stored.store, Arc::new(Signals::default()), revoked.subscribe());
    let epoch = store.epoch();
    let _watch = store.watch(&stored.key, store.revision().await?, signals.clone()).await?;
    loop {
        merge_store(revoked, stored).await?;
        *revoked.store_error.lock() = None;
        tokio::select! {
            () = signals.changed.notified() => {}
            _ = changes.changed() => {}
            () = signals.closed.cancelled() => return Ok(()),
            () = epoch.ended() => return Ok(()),
        }
    }
}

async fn merge_store(revoked: &RevokedCertificates, stored: &StoredList) -> Result<(), StoredListError> {
    let own = revoked.subscribe().borrow().clone();
    // A local store has no other writer, so the file has all that it had. On etcd, the file may have missed something.
    let is_complete = revoked.loaded.is_cancelled() || stored.store.delivered_revision().is_some();
    match stored.load().await {
        Ok(mut found) => {
            revoked.edit(|list| list.merge(&found));
            revoked.loaded.cancel();
            if found.merge(&own) && !stored.store.is_read_only() { stored.save(&own).await } else { Ok(()) }
        }
        Err(StoredListError::Damaged { key, revision }) if is_complete && !own.is_empty() => {
            revoked.loaded.cancel();
            stored.write(&own, Expect::Revision(revision)).await?;
            tracing::warn!(key, "replaced the damaged list of revoked certificates with this server's copy");
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Keeps an error for the health check, and logs it unless it repeats the last one.
fn report(last: &Mutex<Option<String>>, error: String) {
    if last.lock().replace(error.clone()).as_ref() != Some(&error) {
        tracing::warn!(error, "cannot synchronize the list of revoked certificates; the known ones stay revoked");
    }
}

#[derive(Default)]
struct Signals {
    changed: Notify,
    closed: CancellationToken,
}

impl Sink for Signals {
    fn apply(&self, _: &[Event]) {
        self.changed.notify_one();
    }

    fn progress(&self, _: Revision) {}

    fn closed(&self, _: storage::Error) {
        self.closed.cancel();
    }

    fn wants_previous(&self) -> bool {
        false
    }
}
