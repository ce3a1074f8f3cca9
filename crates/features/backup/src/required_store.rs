//! Keeps a server off an embedded store that is empty or outdated. Kubelets would stop the pods that it lacks.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use configuration::{
    config::Config,
    data_dir,
    record::{RECORD, Record, shell_word},
};
use flags::Parsed;
use pki::{Pki, ROOT_KEYS};
use storage::embedded::holds_store;

use super::{MIGRATED, STORE, keys::was_served};

/// Fails if the flags choose the embedded store, and the cluster is in etcd or its store is gone. Changes nothing.
pub fn require_store(config: &Config) -> Result<()> {
    if config.storage.etcd.is_some() {
        return Ok(());
    }
    let (data_dir, store) = (&config.data_dir, config.data_dir.join(STORE));
    // The store itself reports a lost database, and a directory that cannot be read.
    if holds_store(&store) || store.join("FORMAT").try_exists().unwrap_or(true) {
        let marker = data_dir.join(MIGRATED);
        ensure!(
            !marker.exists(),
            "the embedded store in {} is outdated, because the cluster has moved to etcd; set --etcd-servers. To bring \
             the cluster back, move that directory away and run `kube-apiserver migrate --to=embedded`. If you have \
             gone on using that store, or want it without etcd's later changes, remove {}",
            store.display(),
            marker.display()
        );
        return Ok(());
    }
    let flags = config.record.parsed();
    refuse_etcd_flags(&flags)?;
    if config.storage.from_snapshot.is_some() {
        if was_served(data_dir) {
            tracing::warn!("the store in {} is gone, so the cluster goes back to --from-snapshot", store.display());
        }
        return Ok(());
    }
    refuse_dropped_etcd(data_dir)?;
    if *data_dir == data_dir::default() && flags.is_given("cert-dir") {
        // That was the data directory for as long as the flags had --etcd-servers.
        refuse_dropped_etcd(Path::new(&flags.text("cert-dir")))?;
    }
    let store = store.display();
    ensure!(
        !was_served(data_dir) || matches!(Record::read(data_dir), Ok(None)),
        "the store in {store} is missing, although a server has run in this data directory; mount its disk or run \
         `kube-apiserver restore`, or remove {} to start an empty cluster with the old keys",
        data_dir.join(RECORD).display()
    );
    ensure!(
        config.is_data_dir_given || !names_every_key(config, &flags),
        "the flags name every key, as those of a server on etcd do, but --etcd-servers is missing; set it, or pass \
         --data-dir={} to start an empty cluster in an embedded store",
        shell_word(data_dir)
    );
    if was_served(data_dir) {
        tracing::warn!("a server has run here before, but {store} holds no store; the cluster starts empty");
    }
    Ok(())
}

/// Returns whether the server generates no key. On etcd, such a server has no data directory that could record its flags.
fn names_every_key(config: &Config, flags: &Parsed) -> bool {
    // The operator's serving certificate may also lie in --cert-dir.
    let has_certificate = !pki::is_unset(&Pki::given(&config.pki()).server_ca);
    let is_set = |flag: &str| {
        flag == "tls-cert-file" && has_certificate
            || flags.arguments().any(|(name, value)| name == flag && !value.is_empty())
    };
    !ROOT_KEYS.iter().any(|key| key.is_needed(&is_set))
}

/// Refuses flags that were meant for etcd, as when a variable with its addresses is not set.
fn refuse_etcd_flags(flags: &Parsed) -> Result<()> {
    ensure!(
        !flags.is_given("etcd-servers"),
        "--etcd-servers is empty; give it etcd's addresses, or remove it to create an embedded store"
    );
    for flag in ["etcd-cafile", "etcd-certfile", "etcd-keyfile"] {
        ensure!(
            flags.text(flag).is_empty(),
            "--{flag} is set without --etcd-servers; set that too, or remove etcd's certificate flags to create an \
             embedded store"
        );
    }
    Ok(())
}

/// Refuses a directory whose record shows that the cluster is in etcd.
fn refuse_dropped_etcd(data_dir: &Path) -> Result<()> {
    let Ok(Some(last)) = Record::read(data_dir) else { return Ok(()) };
    if !last.parsed().list("etcd-servers").is_empty() || data_dir.join(MIGRATED).exists() {
        bail!(
            "the cluster of {} is in etcd; set --etcd-servers. To copy it to the embedded store, run `kube-apiserver \
             migrate --to=embedded`. To start an empty cluster, remove {}",
            data_dir.display(),
            data_dir.join(RECORD).display()
        );
    }
    Ok(())
}
