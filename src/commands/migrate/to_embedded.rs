//! Migrates from etcd to a new embedded store, which is filled under another name and renamed when it is verified.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use assembly::chain::stores::{EMBEDDED, MIGRATED, MIGRATING};
use pki::DataDirLock;
use platform::owner::Owner;
use storage::{
    Exported, Range, Revision, Store as _,
    embedded::{Embedded, Import},
};

use super::{
    clusters::{Clusters, SERVER_LEASES},
    note, verify,
};
use crate::commands::progress::Progress;

/// The time within which a running server, this one or the Go one, renews its leases: 10 seconds and some slack.
const RENEWAL: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The path of the servers' identity leases, and the start of their names.
const IDENTITY_LEASES: (&str, &str) = ("leases/kube-system/", "apiserver-");

/// Runs the migration, and returns the number of keys.
pub(super) async fn run(data_dir: &Path, clusters: &Clusters) -> Result<usize> {
    let (dir, staging) = (data_dir.join(EMBEDDED), data_dir.join(MIGRATING));
    ensure!(
        clusters.main().get(&clusters.main().migration_key()).await?.0.is_none(),
        "etcd holds an unfinished migration, not a cluster; the cluster is still in the embedded store it came from"
    );
    ensure!(
        clusters.main().count(&clusters.prefix).await? > 0,
        "etcd has no keys under {}; check --etcd-servers and --etcd-prefix",
        clusters.prefix
    );
    let owner = Owner::of(data_dir);
    let _lock = DataDirLock::acquire(data_dir)?;
    ensure!(
        fs::read_dir(&dir).into_iter().flatten().flatten().all(|entry| entry.file_name() == "LOCK"),
        "the embedded store in {} is not empty; move that directory away if it is obsolete, or use another --data-dir",
        dir.display()
    );
    check_stopped(clusters).await?;

    copy(clusters, &staging).await?;
    let store = Embedded::open_read_only(&staging)?;
    let compared = verify::compare(&store, clusters).await;
    store.close().await;
    let count = compared.context("verification failed; stop whatever writes to etcd, and run the command again")?;
    // A kill must not leave a finished store that the server cannot open.
    owner.map_or(Ok(()), |owner| owner.give(&staging)).context("cannot change the owner of the store")?;
    commit(data_dir).with_context(|| format!("cannot rename {} to {}", staging.display(), dir.display()))?;
    Ok(count)
}

/// Fails if a server renews its lease. One that has stopped may have left its leases behind.
async fn check_stopped(clusters: &Clusters) -> Result<()> {
    let (before, since) = (leases(clusters).await?, Instant::now());
    if before.is_empty() {
        return Ok(());
    }
    note(&format!("checking for {} seconds that no server writes to etcd", RENEWAL.as_secs()));
    while since.elapsed() < RENEWAL {
        tokio::time::sleep(POLL_INTERVAL).await;
        let renewed = leases(clusters).await?.into_iter().find(|lease| !before.contains(lease));
        if let Some((key, _)) = renewed {
            anyhow::bail!("a server is still running on etcd: it renewed {key}; stop every server first");
        }
    }
    Ok(())
}

/// Returns the keys and revisions of the servers' leases.
async fn leases(clusters: &Clusters) -> Result<BTreeSet<(Arc<str>, Revision)>> {
    let mut leases = BTreeSet::new();
    for (path, name) in [(SERVER_LEASES, ""), IDENTITY_LEASES] {
        let prefix = format!("{}{path}", clusters.prefix);
        let found = clusters.of(&prefix).range(Range { prefix: prefix.clone(), ..Range::default() }).await?;
        let found = found.items.into_iter().filter(|lease| lease.key[prefix.len()..].starts_with(name));
        leases.extend(found.map(|lease| (lease.key, lease.mod_revision)));
    }
    Ok(leases)
}

async fn copy(clusters: &Clusters, staging: &Path) -> Result<()> {
    let mut newest = 0;
    for cluster in &clusters.all {
        newest = newest.max(cluster.etcd.revision().await?);
    }
    let failed = || format!("cannot write to {}", staging.display());
    let mut import = Import::begin(staging, newest + 1).with_context(failed)?;
    let (last, mut progress) = (clusters.copied_last(), Progress::start("copying", "keys"));
    for (prefix, is_last) in [(&clusters.prefix, false), (&last, true)] {
        let add = |mut page: Vec<Exported>| {
            page.retain(|item| item.key.starts_with(&last) == is_last);
            progress.advance(page.len() as u64);
            import.add(page).with_context(failed)
        };
        clusters.scan(prefix, add).await?;
    }
    import.finish().with_context(failed)
}

/// Makes the verified store the data directory's.
fn commit(data_dir: &Path) -> io::Result<()> {
    for obsolete in [data_dir.join(EMBEDDED).join("LOCK"), data_dir.join(MIGRATED)] {
        match fs::remove_file(obsolete) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    fs::rename(data_dir.join(MIGRATING), data_dir.join(EMBEDDED))?;
    File::open(data_dir)?.sync_all()
}
