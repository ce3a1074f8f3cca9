//! Migrates from the embedded store to etcd, which holds a marker until it is verified.
//!
//! Each key is one request of the form that a server sends, so it gets a revision of its own and fits wherever the
//! server's write would.

use std::{fs, path::Path, sync::Arc};

use anyhow::{Context as _, Result, bail, ensure};
use assembly::chain::stores::{EMBEDDED, mark_outdated};
use bytes::Bytes;
use configuration::record::shell_word;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pki::DataDirLock;
use storage::{
    Error, Expect, Exported, Revision, Store as _,
    embedded::{self, Embedded},
    etcd::Etcd,
};

use super::{
    clusters::{Cluster, Clusters, SERVER_LEASES},
    note, verify,
};
use crate::commands::progress::Progress;

/// The number of requests in flight, with objects and without.
const WRITERS: usize = 32;
const SMALL_WRITERS: usize = 256;
/// The most revisions by which etcd is advanced. Each takes a write.
const MAX_ADVANCE: Revision = 1_000_000;

/// Runs the migration, and returns the number of keys.
pub(super) async fn run(data_dir: &Path, clusters: &Clusters) -> Result<usize> {
    let dir = data_dir.join(EMBEDDED);
    ensure!(embedded::holds_store(&dir), "there is no embedded store in {}; check --data-dir", dir.display());
    let _lock = DataDirLock::acquire(data_dir)?;
    let store =
        Embedded::open_read_only(&dir).with_context(|| format!("cannot open the store in {}", dir.display()))?;
    let migrated = migrate(&store, &fs::canonicalize(&dir)?.display().to_string(), data_dir, clusters).await;
    store.close().await;
    migrated
}

async fn migrate(store: &Embedded, source: &str, data_dir: &Path, clusters: &Clusters) -> Result<usize> {
    let mut keys = store.keys(&clusters.prefix);
    keys.retain(|key| clusters.is_copied(key));
    ensure!(!keys.is_empty(), "the embedded store has no keys under {}; check --etcd-prefix", clusters.prefix);
    let expect = check_empty(source, clusters).await?;
    check_sizes(store, &keys, clusters).await?;

    // The marker names the source and the clusters that a later run may clear.
    let (main, marker_key) = (clusters.main(), clusters.main().migration_key());
    let names: Vec<&str> = [source].into_iter().chain(clusters.all.iter().map(|cluster| &*cluster.name)).collect();
    let marker = main.put(&marker_key, names.join("\n").into(), expect, None).await.context("cannot write to etcd")?;
    let fill = async {
        for cluster in &clusters.all {
            clear(&cluster.etcd, &clusters.prefix).await?;
            advance(cluster, &clusters.prefix, &store.last_revisions()).await?;
        }
        let (last, mut progress) = (clusters.copied_last(), Progress::start("copying", "keys"));
        for is_last in [false, true] {
            copy(store, keys.iter().filter(|key| key.starts_with(&last) == is_last), clusters, &mut progress).await?;
        }
        let count = verify::compare(store, clusters).await.context("verification failed")?;
        for Cluster { name, etcd } in &clusters.all {
            // A watch from an earlier revision now gets 410.
            if let Err(error) = etcd.compact(etcd.revision().await?).await {
                note(&format!("Warning: cannot compact etcd at {name}: {error}. Restart the clients that watch."));
            }
        }
        // This comes first, so that servers never accept both stores.
        mark_outdated(data_dir, &format!("The cluster was migrated to etcd at {}.", clusters.all[0].name))?;
        main.delete(&marker_key, marker).await?;
        anyhow::Ok(count)
    };
    fill.await.context("the migration is unfinished and the embedded store is unchanged; run the command again")
}

/// Fails unless every cluster is empty, or holds an unfinished migration from this source. Returns the marker's state.
async fn check_empty(source: &str, clusters: &Clusters) -> Result<Expect> {
    let (main, prefix) = (clusters.main(), &clusters.prefix);
    let marker = main.get(&main.migration_key()).await?.0;
    let text = marker.as_ref().map(|marker| String::from_utf8_lossy(&marker.value)).unwrap_or_default();
    let is_ours = text.lines().next() == Some(source);
    for (index, Cluster { name, etcd }) in clusters.all.iter().enumerate() {
        let count = etcd.count(prefix).await?;
        ensure!(
            count == 0 || is_ours && (index == 0 || text.lines().any(|line| line == name)),
            "etcd at {name} is not empty: it has {count} keys under {prefix}. Use another --etcd-prefix or etcd, or, \
             if those keys are obsolete, stop its servers and delete them with `etcdctl del --prefix {}`",
            shell_word(prefix)
        );
    }
    let servers = main.count(&format!("{prefix}{SERVER_LEASES}")).await?;
    ensure!(servers == 0, "a server is running on etcd; stop it, and wait 15 seconds for its lease to expire");
    Ok(marker.as_ref().map_or(Expect::Absent, |marker| Expect::Revision(marker.mod_revision)))
}

/// Reads every value, and asks each cluster whether it takes its largest, with a write that cannot succeed.
async fn check_sizes(store: &Embedded, keys: &[Arc<str>], clusters: &Clusters) -> Result<()> {
    // A request holds the key three times.
    let size = |item: &Exported| 3 * item.key.len() + item.value.len();
    let (mut largest, mut progress) = (vec![None; clusters.all.len()], Progress::start("reading", "keys"));
    for key in keys {
        let (item, known) = (store.export(key)?, &mut largest[clusters.index_of(key)]);
        if item.as_ref().map(size) > known.as_ref().map(size) {
            *known = item;
        }
        progress.advance(1);
    }
    for (Cluster { name, etcd }, item) in clusters.all.iter().zip(largest) {
        let Some(Exported { key, value, .. }) = item else { continue };
        // No key has revision 1.
        match etcd.put(&key, value, Expect::Revision(1), None).await {
            Ok(_) | Err(Error::Conflict { .. }) => {}
            Err(Error::TooLarge { size, .. }) => bail!(
                "{key} has {size} bytes, which is too large for etcd at {name}; raise etcd's --max-request-bytes, or \
                 shrink or delete the object. Nothing was written"
            ),
            Err(error) => return Err(error).with_context(|| format!("cannot write to etcd at {name}")),
        }
    }
    Ok(())
}

/// Deletes the keys under a prefix, except for the marker.
async fn clear(etcd: &Etcd, prefix: &str) -> Result<()> {
    let (marker, mut export) = (etcd.migration_key(), etcd.export(prefix));
    let mut progress = Progress::start("removing an unfinished migration", "keys");
    while let Some(page) = export.next_page().await? {
        let deletes = stream::iter(page.iter().filter(|item| *item.key != *marker)).map(Ok);
        let delete = async |item: &Exported| match etcd.delete(&item.key, item.revision).await {
            // It may have expired.
            Ok(_) | Err(Error::Conflict { current: None }) => Ok(()),
            Err(error) => Err(error),
        };
        deletes.try_for_each_concurrent(SMALL_WRITERS, &delete).await?;
        progress.advance(page.len() as u64);
    }
    Ok(())
}

/// Advances etcd beyond the embedded store's revisions, as far as they are within reach. `issued` has the last of each
/// series. etcd will not get to the others for a long time, and until then the server rejects them as too new.
async fn advance(Cluster { name, etcd }: &Cluster, prefix: &str, issued: &[Revision]) -> Result<()> {
    let current = etcd.revision().await?;
    let distances = issued.iter().map(|last| last.saturating_sub(current));
    if distances.clone().any(|distance| distance > MAX_ADVANCE) {
        note(&format!(
            "Warning: etcd at {name} stays behind the embedded store's resource versions. This server makes clients \
             list again; if a Go server is to use this etcd at once, restart the clients that watch."
        ));
    }
    let distance = distances.filter(|distance| *distance <= MAX_ADVANCE).max().unwrap_or(0);
    // Creating and deleting a key takes two revisions.
    let step = async |n: u64| {
        let key = format!("{prefix}migration/{n}");
        etcd.delete(&key, etcd.put(&key, Bytes::new(), Expect::Absent, None).await?).await
    };
    let mut steps = stream::iter(0..distance.div_ceil(2)).map(&step).buffer_unordered(SMALL_WRITERS);
    let mut progress = Progress::start("advancing etcd", "revisions");
    while steps.try_next().await?.is_some() {
        progress.advance(2);
    }
    Ok(())
}

async fn copy(
    store: &Embedded,
    keys: impl Iterator<Item = &Arc<str>>,
    clusters: &Clusters,
    progress: &mut Progress,
) -> Result<()> {
    let write = async |key: &Arc<str>| {
        let Some(Exported { value, ttl, .. }) = store.export(key)? else { return anyhow::Ok(()) };
        let written = clusters.of(key).put(key, value, Expect::Absent, ttl).await;
        written.map(drop).with_context(|| format!("cannot write {key} to etcd"))
    };
    let mut writes = stream::iter(keys).map(&write).buffer_unordered(WRITERS);
    while writes.try_next().await?.is_some() {
        progress.advance(1);
    }
    Ok(())
}
