//! Finds the Kubernetes version that a start would serve, since all other checks depend on it.

use anyhow::Result;
use apimachinery::compatibility::OLDEST_EXACT;
use assembly::chain::stores::{EMBEDDED, VersionRecord};
use configuration::config::{Config, StoreVersion, collect_warnings};
use flags::Parsed;
use registry::features::Minor;
use storage::embedded::{self, Embedded};

use super::{
    report::Report,
    store::{CONNECT_TIMEOUT, LOCATION_FLAGS, MAX_ATTEMPTS},
};

/// Returns the configuration for that version, and its errors. If the store cannot be read, the version stays a guess,
/// and the check of the store says why.
pub(super) async fn configure(flags: &Parsed, report: &mut Report) -> (Config, Vec<String>) {
    let (guessed, errors) = Config::before_store(flags);
    let is_misplaced = errors.iter().any(|error| LOCATION_FLAGS.iter().any(|flag| error.contains(flag)));
    if !guessed.awaits_store() || is_misplaced {
        return (guessed, errors);
    }

    let found = if guessed.storage.etcd.is_some() {
        // Only the first client of a process logs what is wrong with the proxy variables.
        let ((), warnings) = collect_warnings(outbound::read_environment);
        warnings.iter().for_each(|warning| report.warning(warning));
        in_etcd(&guessed).await
    } else {
        in_files(&guessed).await
    };
    match found {
        Some(Ok(version)) => return Config::for_store(flags, version),
        Some(Err(unusable)) => report.error(unusable),
        None => {}
    }
    (guessed, errors)
}

/// Names the version and its origin.
pub(super) fn describe(config: &Config, report: &mut Report) {
    if config.awaits_store() {
        // The guess must not pass for the value that `--emulated-version` needs.
        return report.note("Version: unknown, because the store's record could not be read.");
    }

    report.note(format!("Version: {}.", config.describe_version()));
    if config.storage.etcd.is_some() && config.store_version == Some(StoreVersion::Unrecorded) {
        report.note(format!(
            "A Go server records no version. To replace one that is later than {}, pass its version in --emulated-version.",
            Minor(OLDEST_EXACT)
        ));
    }
}

async fn in_etcd(config: &Config) -> Option<Result<StoreVersion>> {
    let record = VersionRecord::in_etcd(config).await.ok()?;
    let read = tokio::time::timeout(CONNECT_TIMEOUT, record.read()).await;
    record.close().await;
    read.ok()?.ok()
}

/// Reads the embedded store, or the snapshot that it would start from.
async fn in_files(config: &Config) -> Option<Result<StoreVersion>> {
    let prefix = &config.storage.prefix;
    if let Some(snapshot) = &config.storage.from_snapshot {
        let value = embedded::value_in_snapshot(snapshot, &VersionRecord::key(prefix)).ok()?;
        return Some(value.map_or(Ok(StoreVersion::Unrecorded), |value| VersionRecord::decode(&value)));
    }

    // A running server may change the files meanwhile.
    for _ in 0..MAX_ATTEMPTS {
        let Ok(store) = Embedded::open_read_only(&config.data_dir.join(EMBEDDED)) else { continue };
        store.tolerate_damage();
        let record = VersionRecord::new(store, prefix);
        let read = record.read().await;
        record.close().await;
        if let Ok(version) = read {
            return Some(version);
        }
    }
    None
}
