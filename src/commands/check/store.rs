//! Opens the embedded store or etcd for reading only.

use std::{
    io::ErrorKind::NotFound,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result};
use apimachinery::meta::GroupResource;
use assembly::chain::{self, stores};
use configuration::config::Config;
use registry::{Backing, Placement};
use storage::{
    Store,
    embedded::{self, DamagedValue, Embedded},
};

use super::{
    objects::{self, Survey},
    quota::{Cluster, Sizes},
    report::Report,
    start::Opened,
};

/// How long etcd may take to answer for the first time.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the embedded store is read if a running server changes it meanwhile.
pub(super) const MAX_ATTEMPTS: usize = 3;
/// The flags that say where the objects are. If one is invalid, the store that would be read is not the one meant.
pub(super) const LOCATION_FLAGS: [&str; 6] = [
    "--data-dir must",
    "--etcd-servers",
    "--etcd-cafile",
    "--etcd-certfile",
    "--etcd-keyfile",
    "egress-selector-config-file",
];
const NOT_READ: &str = "The stored objects were not read.";

/// Reads all objects of the configured store.
pub(super) async fn check(config: &Config, opened: Option<Opened>, report: &mut Report) {
    report.coverage = NOT_READ.to_owned();
    if let Err(error) = snapshot(config) {
        report.error(error);
    }
    let Some(opened) = opened.filter(|_| !LOCATION_FLAGS.iter().any(|flag| report.mentions(flag))) else { return };
    let read = match config.storage.etcd {
        Some(_) => etcd(config, &opened).await,
        None => embedded(config, &opened).await,
    };
    match read {
        Ok(found) => report.append(found),
        Err(error) => report.error(error),
    }
}

/// Verifies `--from-snapshot`, if a start would use it.
fn snapshot(config: &Config) -> Result<()> {
    let is_used = |snapshot: &&PathBuf| snapshot.is_file() && !embedded::holds_store(&config.data_dir.join("store"));
    let Some(snapshot) = config.storage.from_snapshot.as_ref().filter(is_used) else { return Ok(()) };
    embedded::verify(snapshot).with_context(|| format!("--from-snapshot: {}", snapshot.display()))
}

async fn etcd(config: &Config, opened: &Opened) -> Result<Report> {
    let mut config = config.clone();
    // Compaction is the only write that a connection makes by itself.
    config.storage.compaction_interval = Duration::ZERO;
    config.storage.health_timeout = config.storage.health_timeout.max(CONNECT_TIMEOUT);
    let stores = stores::Stores::open(&config, &opened.egress, false).await?;
    let mut all = vec![("--etcd-servers", stores.main.clone())];
    all.extend(stores.others().into_iter().map(|store| ("--etcd-servers-overrides", store)));
    let mut report = Report::default();
    for (flag, store) in &all {
        if let Err(error) = store.health().await {
            report.outage(format!("{flag}: cannot reach etcd: {error}"));
        }
    }
    if report.errors() > 0 {
        report.coverage = NOT_READ.to_owned();
        return Ok(report);
    }
    let backing = backing(&config, opened, stores.main, stores.placement);
    let (mut report, survey) = objects::check(&config, &backing, "etcd").await;
    let verdict = if let Some(left_behind) = stores::LeftBehind::find(&config) {
        Some(left_behind.check(&backing).await)
    } else if let Some(changed) = stores::ChangedPrefix::find(&config) {
        Some(changed.check(&backing).await)
    } else {
        None
    };
    let has_verdict = verdict.is_some();
    match verdict {
        None | Some(Ok(Ok(()))) => {}
        Some(Ok(Err(refusal))) => report.error(refusal),
        Some(Err(error)) => {
            report.outage(format!("cannot tell whether etcd has this data directory's cluster: {error}"))
        }
    }
    if report.objects > 0 && !report.is_incomplete {
        if !config.awaits_store() {
            survey.release.compare(config.versions.emulated, &mut report);
        }
        quotas(&config, opened, &backing, &survey, &mut report).await;
    }
    for (flag, store) in &all {
        if let Some(disagreement) = store.status().disagreement {
            report.warning(format!("{flag}: {disagreement}; stop the members of the wrong cluster"));
        }
    }
    if report.objects == 0 && !has_verdict {
        let prefix = &config.storage.prefix;
        report.warning(format!(
            "etcd has no objects under {prefix}, so the server would start an empty cluster; for an existing one, \
             check --etcd-servers and --etcd-prefix"
        ));
    }
    Ok(report)
}

/// Checks the quota of each etcd cluster against the objects that it holds.
async fn quotas(config: &Config, opened: &Opened, backing: &Backing, survey: &Survey, report: &mut Report) {
    let Some(etcd) = &config.storage.etcd else { return };
    let store_of = |resource: &GroupResource| backing.settings.placement.others.get(resource).unwrap_or(&backing.store);
    let mut clusters = vec![("etcd".to_owned(), &etcd.servers, &backing.store)];
    for place in &config.storage.overrides {
        let store = store_of(&GroupResource::new(place.group.as_str(), place.resource.as_str()));
        if !clusters.iter().any(|(.., known)| Arc::ptr_eq(known, store)) {
            clusters.push((format!("etcd for {}", place.resource), &place.servers, store));
        }
    }
    for (name, servers, store) in clusters {
        let held = survey.sizes.iter().filter(|(resource, _)| Arc::ptr_eq(store_of(resource), store));
        let growth = Sizes::growth(held.map(|(_, sizes)| *sizes));
        let growth = if config.storage.protobuf { 1.0 } else { growth };
        Cluster { name, servers, store: &**store, growth }.check(etcd, &opened.egress, report).await;
    }
}

async fn embedded(config: &Config, opened: &Opened) -> Result<Report> {
    let dir = config.data_dir.join("store");
    let mut report = Report::default();
    if std::fs::read_dir(&dir).map_or_else(|error| error.kind() == NotFound, |mut files| files.next().is_none()) {
        let is_new = backup::refuse_interrupted_restore(&config.data_dir).and(backup::require_store(config));
        report.coverage = match is_new {
            Ok(()) => format!("There is no store in {} yet; the server would create it.", dir.display()),
            Err(_) => NOT_READ.to_owned(),
        };
        return Ok(report);
    }
    let mut known = Vec::new();
    for _ in 0..MAX_ATTEMPTS {
        let before = modified(&dir);
        let read = read_embedded(config, opened, &dir).await;
        // Without a lock, damage is certain only if the files were at rest, or if it is found twice.
        let is_certain =
            |(found, damaged): &(Report, Vec<_>)| !found.is_incomplete && (damaged.is_empty() || *damaged == known);
        if read.as_ref().is_ok_and(is_certain) || modified(&dir) == before {
            return read.map(|(found, _)| found);
        }
        known = read.map(|(_, damaged)| damaged).unwrap_or_default();
    }
    report.warning("a running server changed the store while it was read; stop the server to check all objects");
    report.coverage = NOT_READ.to_owned();
    Ok(report)
}

/// Returns the findings, and the damaged values among them.
async fn read_embedded(config: &Config, opened: &Opened, dir: &Path) -> Result<(Report, Vec<DamagedValue>)> {
    let store = Embedded::open_read_only(dir).with_context(|| format!("cannot open the store in {}", dir.display()))?;
    store.tolerate_damage();
    let backing = backing(config, opened, store.clone(), Placement::default());
    let (mut report, _) = objects::check(config, &backing, "the embedded store").await;
    match stores::check_prefix(&config.storage.prefix, &*store).await {
        Ok(warning) => warning.into_iter().for_each(|warning| report.warning(warning)),
        Err(error) => report.error(error),
    }
    let damaged = store.damaged_values().await;
    store.close().await;
    let damaged = damaged.with_context(|| format!("cannot read the store in {}", dir.display()))?;
    for DamagedValue { key, revision, is_current, .. } in &damaged {
        match is_current {
            true => report.error(format!(
                "{key}: unreadable: the stored value is damaged; delete the object, or run `kube-apiserver repair`"
            )),
            false => report.warning(format!(
                "{key}: its earlier value of revision {revision} is damaged; compaction drops it, but check the disk"
            )),
        }
    }
    Ok((report, damaged))
}

/// Returns when each file of a directory was last written.
fn modified(dir: &Path) -> Vec<Option<SystemTime>> {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    files.map(|file| file.metadata().and_then(|file| file.modified()).ok()).collect()
}

fn backing(config: &Config, opened: &Opened, store: Arc<dyn Store>, placement: Placement) -> Backing {
    let (root, settings) = (config.storage.prefix.as_str().into(), chain::registry_settings(config, placement));
    Backing { store, encryption: opened.encryption.clone(), root, settings }
}
