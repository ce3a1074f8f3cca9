//! Keeps a server off an etcd that is empty or outdated, where its data directory has had an embedded store.
//!
//! Earlier releases ran on etcd beside such a store, and left no trace of that in the directory. So etcd is asked
//! whether the server has run on it since, and the answer is kept in [`MIGRATED`].

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, ensure};
use apimachinery::{
    Value,
    codec::json,
    meta::{TimeForm, Timestamp},
};
use configuration::{config::Config, data_dir, record::Record};
use kube_core::groups::authentication::published_authorities;
use pki::{DataDirLock, ROOT_KEYS};
use registry::{Backing, Lister, Listers};
use storage::{
    Error, Range, Store as _,
    embedded::{self, Embedded},
};

use super::{CLUSTER_CHECK, EMBEDDED, MIGRATED, mark_outdated, wait_for_verdict};

/// An embedded store beside a server on etcd.
pub struct LeftBehind<'a> {
    config: &'a Config,
    /// The data directory that has the store, or had it.
    data_dir: PathBuf,
    /// Whether the cluster is known to have moved to etcd.
    is_marked: bool,
}

impl<'a> LeftBehind<'a> {
    /// Returns `None` unless the server writes to etcd, and its data directory has had an embedded store.
    pub fn find(config: &'a Config) -> Option<Self> {
        if config.storage.etcd.is_none() || config.is_read_only {
            return None;
        }
        let had_store = |dir: &PathBuf| embedded::holds_store(&dir.join(EMBEDDED)) || dir.join(MIGRATED).exists();
        let data_dir = Some(config.data_dir.clone()).filter(had_store).or_else(|| former_data_dir(config))?;
        had_store(&data_dir).then(|| LeftBehind { config, is_marked: data_dir.join(MIGRATED).exists(), data_dir })
    }

    /// Fails unless etcd has the cluster. Changes nothing. The outer error means that etcd has not answered.
    pub async fn check(&self, etcd: &Backing) -> Result<Result<()>, Error> {
        let listers = Listers::idle(&kube_core::resources_of(etcd.settings.versions.binary()), etcd);
        let has_cluster = listers.of("", "namespaces").count().await? > 0;
        let is_current = has_cluster && (self.is_mark_current().await || self.has_run_since(&listers).await?);
        Ok(self.verdict(has_cluster, is_current))
    }

    /// Like [`LeftBehind::check`], for a start: it waits for etcd, and marks the embedded store as outdated.
    pub(super) async fn settle(&self, etcd: &Backing) -> Result<()> {
        wait_for_verdict(CLUSTER_CHECK, || self.check(etcd)).await?;
        // A store that another server has open is that server's.
        if !self.is_marked
            && let Ok(_lock) = DataDirLock::acquire(&self.data_dir)
        {
            mark_outdated(&self.data_dir, "A server has run on etcd since the last write to this store.")?;
        }
        Ok(())
    }

    fn verdict(&self, has_cluster: bool, is_current: bool) -> Result<()> {
        let (store, marker) = (self.data_dir.join(EMBEDDED), self.data_dir.join(MIGRATED));
        let (store, marker, prefix) = (store.display(), marker.display(), &self.config.storage.prefix);
        ensure!(
            has_cluster || !self.is_marked,
            "etcd has no cluster under {prefix}, although this data directory's cluster has moved to an etcd; check \
             --etcd-servers and --etcd-prefix, or restore etcd. To start an empty cluster, remove {marker} and move \
             {store} away"
        );
        ensure!(
            has_cluster,
            "the cluster is in the embedded store in {store}, and etcd has none under {prefix}; remove --etcd-servers, \
             or copy the cluster with `kube-apiserver migrate --to=etcd` and the same flags. To start an empty cluster \
             on etcd, move that directory away"
        );
        ensure!(
            is_current,
            "both etcd and the embedded store in {store} have a cluster, and this server has not run on this etcd since \
             the last write to that store. If etcd has the right one, move that directory away, or choose another \
             --data-dir if a server is using it. Otherwise remove --etcd-servers, or copy the cluster to an empty etcd \
             with `kube-apiserver migrate --to=etcd` and the same flags"
        );
        Ok(())
    }

    /// Returns whether the store has had no write since it was marked. Earlier releases served it despite the mark.
    async fn is_mark_current(&self) -> bool {
        let Ok(marked) = fs::metadata(self.data_dir.join(MIGRATED)).and_then(|marker| marker.modified()) else {
            return false;
        };
        let store = self.data_dir.join(EMBEDDED);
        if last_modified(&store).is_none_or(|modified| modified <= marked) {
            return true;
        }
        // An archive keeps only the seconds of a file's time.
        let is_later = |micros| UNIX_EPOCH + Duration::from_micros(micros) > marked + Duration::from_secs(1);
        !logged_write(&store).await.is_ok_and(is_later)
    }

    /// Returns whether this server has run on etcd since the embedded store's last write. A generated CA identifies it
    /// better than its host's name, which changes with a container, and whose lease other replicas delete.
    async fn has_run_since(&self, etcd: &Listers) -> Result<bool, Error> {
        let mut own = self.generated_authorities();
        let mut name = "apiserver-".to_owned();
        if own.is_empty() {
            name = kube_core::server_name(platform::host::name());
        } else {
            // They may have been replaced since the last start.
            own.extend(backup::recorded_authorities(&self.data_dir));
            let found = read(etcd.of("", "configmaps"), "kube-system", "extension-apiserver-authentication", 1).await?;
            if !found.iter().flat_map(published_authorities).any(|key| own.contains(&key)) {
                return Ok(false);
            }
        }
        let leases = read(etcd.of("coordination.k8s.io", "leases"), "kube-system", &name, 0).await?;
        let renewals = leases.iter().filter_map(|lease| lease.str_at(&["spec", "renewTime"]));
        // A server without an identity lease has at least created its namespace.
        let namespaces = read(etcd.of("", "namespaces"), "", "kube-system", 1).await?;
        let created = namespaces.iter().filter_map(|it| it.str_at(&["metadata", "creationTimestamp"]));
        let renewals = renewals.map(|time| Timestamp::parse(time, TimeForm::Micros));
        let created = created.filter(|_| !own.is_empty()).map(|time| Timestamp::parse(time, TimeForm::Seconds));
        let Some(last_run) = renewals.chain(created).flatten().max() else { return Ok(false) };
        Ok(last_write(&self.data_dir.join(EMBEDDED)).await.is_some_and(|written| written < last_run))
    }

    /// Returns the fingerprints of the generated CAs that the server publishes.
    fn generated_authorities(&self) -> Vec<String> {
        let flags = self.config.record.parsed();
        let published = ROOT_KEYS.iter().zip(["client-ca-file", "requestheader-client-ca-file"]);
        let generated = published.filter(|(_, flag)| flags.text(flag).is_empty());
        generated
            .filter_map(|(key, _)| key.public_fingerprint(&fs::read(self.config.data_dir.join(key.public)).ok()?))
            .collect()
    }
}

/// Returns the default data directory, if its server had the `--cert-dir` that `--etcd-servers` has put in its place.
fn former_data_dir(config: &Config) -> Option<PathBuf> {
    let last = Record::load(&data_dir::default()).ok()??;
    let flags = last.parsed();
    let certificates = last.resolve(Path::new(&flags.text("cert-dir"))).canonicalize().ok()?;
    (flags.is_given("cert-dir") && certificates == config.data_dir.canonicalize().ok()?).then(data_dir::default)
}

/// Reads the objects whose names begin with `name`, and skips those that cannot be decoded. A `limit` of 0 is none.
async fn read(lister: &Lister, namespace: &str, name: &str, limit: usize) -> Result<Vec<Value>, Error> {
    let start = lister.key(namespace, name);
    let page = lister.stored_page(Some(start.clone()), limit).await?;
    let found = page.items.iter().filter(|stored| stored.key.starts_with(&start));
    Ok(found.filter_map(|stored| json::decode(&lister.served_json(stored).ok()?).ok()).collect())
}

/// Returns when a store was last written. Its own log survives a copy; the files' times serve if it is damaged or old.
async fn last_write(dir: &Path) -> Option<Timestamp> {
    let since_epoch = match logged_write(dir).await {
        Ok(micros) => Duration::from_micros(micros),
        Err(_) => last_modified(dir)?.duration_since(UNIX_EPOCH).ok()?,
    };
    Some(Timestamp::new(since_epoch.as_secs().try_into().ok()?, since_epoch.subsec_nanos()))
}

fn last_modified(store: &Path) -> Option<SystemTime> {
    let files = fs::read_dir(store).ok()?.flatten();
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("store."));
    files.filter_map(|file| file.metadata().ok()?.modified().ok()).max()
}

/// Returns the time of the newest object's write. Deletions do not count, since opening the store expires events.
async fn logged_write(dir: &Path) -> Result<u64> {
    let store = Embedded::open_read_only(dir)?;
    let keys = store.range_keys(Range::default()).await;
    let newest = keys.ok().and_then(|keys| keys.items.iter().map(|item| item.mod_revision).max());
    let time = newest.map(|revision| store.first_write_time(revision..=revision));
    store.close().await;
    time.transpose()?.flatten().context("the log has no time")
}
