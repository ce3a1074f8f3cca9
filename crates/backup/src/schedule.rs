//! `--backup-dir`: backups at an interval, with retention.
//!
//! The file names are the schedule's only state: `kube-apiserver-TIME-ID-NUMBER.tar`. The times say whether a backup is
//! due after a restart. The numbers, which no clock affects, say which backups are oldest. The ID belongs to one store,
//! so a server that has lost its data never deletes the backups of that data.

use std::{
    collections::{BTreeSet, HashMap},
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use configuration::config::Backups;
use generic_server::transport::Hold;
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use prometheus::{Gauge, IntCounter, Registry};
use storage::embedded::Snapshot;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::{
    STAMP, STORE, Server, archive, cannot,
    create::{Draft, remove_abandoned},
    retention::{self, State},
    sync_dir, verify,
};

/// The file that holds the ID. It is in the store's directory, so a new or restored store gets a new one.
const ID: &str = "backup-id";
const INITIAL_BACKOFF: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(600);
/// The longest wait for a server to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How far in the future a backup's time may be and still count as recent.
const MAX_SKEW: Duration = Duration::from_secs(300);

pub(super) struct Schedule {
    server: Arc<Server>,
    settings: Backups,
    last_success: Gauge,
    failures: IntCounter,
    size: Gauge,
    duration: Gauge,
    unreadable: Gauge,
    /// The number of unreadable objects in the backups that this process has verified, by their numbers.
    verified: Mutex<HashMap<u64, u64>>,
    /// The fingerprints of the root keys in the backups that it has read, by their numbers.
    root_keys: Mutex<HashMap<u64, BTreeSet<String>>>,
}

impl Schedule {
    pub(super) fn new(server: Arc<Server>, settings: Backups, registry: &Registry) -> Result<Self> {
        let gauge = |name: &str, help: &str| -> Result<Gauge> {
            let gauge = Gauge::new(format!("apiserver_backup_{name}"), help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok(gauge)
        };
        gauge("interval_seconds", "Time between scheduled backups.")?.set(settings.interval.as_secs_f64());
        let failures = IntCounter::new("apiserver_backup_failures_total", "Number of failed scheduled backups.")?;
        registry.register(Box::new(failures.clone()))?;
        Ok(Schedule {
            server,
            settings,
            last_success: gauge("last_success_timestamp_seconds", "Time of the last scheduled backup, or 0.")?,
            failures,
            size: gauge("size_bytes", "Size of the last scheduled backup.")?,
            duration: gauge("duration_seconds", "Time that the last scheduled backup took to write and verify.")?,
            unreadable: gauge("unreadable_objects", "Number of unreadable objects in the last scheduled backup.")?,
            verified: Mutex::default(),
            root_keys: Mutex::default(),
        })
    }

    /// Runs until it is dropped. It waits for the server to be ready, so one that keeps crashing replaces no backup.
    /// The `hold` lasts until no backup is due, so even the shortest run catches up.
    pub(super) async fn run(self, ready: CancellationToken, mut hold: Option<Hold>) {
        let this = Arc::new(self);
        // An unreadable object keeps a server unready for good.
        let _ = tokio::time::timeout(READY_TIMEOUT.min(this.settings.interval), ready.cancelled()).await;
        let resuming = this.clone();
        let mut wait = spawn_blocking(move || resuming.resume()).await.unwrap_or_default();
        let (interval, mut backoff) = (this.settings.interval, INITIAL_BACKOFF);
        loop {
            if !wait.is_zero() {
                drop(hold);
                tokio::time::sleep(wait).await;
                hold = this.server.usage.hold();
            }
            let started = Instant::now();
            match this.clone().attempt().await {
                Ok(()) => {
                    let took = started.elapsed();
                    this.duration.set(took.as_secs_f64());
                    // Backups that are slower than the interval do not run back to back.
                    (wait, backoff) = (interval.saturating_sub(took).max(interval / 2), INITIAL_BACKOFF);
                }
                Err(error) => {
                    this.failures.inc();
                    (wait, backoff) = (backoff.min(interval), (backoff * 2).min(MAX_BACKOFF));
                    let (error, retry_seconds) = (format!("{error:#}"), wait.as_secs());
                    tracing::error!(error, retry_seconds, "scheduled backup failed; check --backup-dir");
                }
            }
        }
    }

    /// Takes over from the previous process, and returns the time until a backup is due. Blocks.
    fn resume(&self) -> Duration {
        let Backups { dir, interval, .. } = &self.settings;
        remove_abandoned(dir);
        // The first attempt reports any error.
        let mut names = store_id(&self.server.data_dir).and_then(|id| list(dir, &id)).unwrap_or_default();
        let is_intact = |name: &Name| {
            let file = fs::File::open(dir.join(name.to_string()));
            file.is_ok_and(|file| archive::read(file, None, &mut self.server.observer()).is_ok())
        };
        // A damaged backup does not delay the next.
        while names.pop_if(|last| !is_intact(last)).is_some() {}
        let Some((last, wait)) = next_due(&names, Timestamp::now(), *interval) else { return Duration::ZERO };
        self.last_success.set(last.time.as_second() as f64);
        self.size.set(dir.join(last.to_string()).metadata().map_or(0, |file| file.len()) as f64);
        wait
    }

    async fn attempt(self: Arc<Self>) -> Result<()> {
        let snapshot = self.server.snapshot().await?;
        spawn_blocking(move || self.write(snapshot)).await?
    }

    fn write(&self, snapshot: Snapshot) -> Result<()> {
        let (server, Backups { dir, .. }) = (&self.server, &self.settings);
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot("create", dir))?;
        let id = store_id(&server.data_dir)?;
        let older = list(dir, &id)?;
        let name = Name { number: older.last().map_or(1, |last| last.number + 1), time: Timestamp::now(), id };
        let (files, path, mut observer) = (server.files()?, dir.join(name.to_string()), server.observer());
        let mut draft = Draft::new(dir, snapshot.size(), None)?;
        archive::write(&mut draft, files, snapshot, &mut observer)?;
        let verified = draft.publish(&path, &mut observer)?;
        for warning in verified.warnings() {
            tracing::warn!(file = %name, warning, "scheduled backup needs attention");
        }
        let unreadable = verified.findings.unreadable;
        let kept = self.last_with_key(&older, name.number, verified.findings.root_keys.clone());
        self.prune(&older, name.number, unreadable, &kept);
        self.size.set(verified.size as f64);
        self.unreadable.set(unreadable as f64);
        self.last_success.set(name.time.as_second() as f64);
        tracing::info!(file = %path.display(), bytes = verified.size, "scheduled backup written");
        Ok(())
    }

    /// Returns the numbers of the old backups that may be the last with some root key, given the keys of a new one.
    /// Blocks.
    fn last_with_key(&self, older: &[Name], number: u64, mut saved: BTreeSet<String>) -> BTreeSet<u64> {
        let mut known = self.root_keys.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|number, _| older.iter().any(|old| old.number == *number));
        known.insert(number, saved.clone());
        let mut kept = BTreeSet::new();
        for old in older.iter().rev().filter(|_| older.len() >= self.settings.retention) {
            // The one that is relied on is read each time, because it may have been damaged since.
            if known.get(&old.number).is_some_and(|keys| keys.is_subset(&saved)) {
                continue;
            }
            let file = fs::File::open(self.settings.dir.join(old.to_string())).map_err(anyhow::Error::from);
            match file.and_then(|file| archive::read(file, None, &mut self.server.observer())) {
                Ok(contents) => {
                    let keys = contents.root_keys();
                    if !keys.is_subset(&saved) {
                        tracing::info!(file = %old, "keeping the last backup that has an earlier key");
                        kept.insert(old.number);
                    }
                    saved.extend(keys.iter().cloned());
                    known.insert(old.number, keys);
                }
                Err(error) => kept.extend(error.is::<io::Error>().then_some(old.number)),
            }
        }
        kept
    }

    /// Deletes the backups that the one with this number has made superfluous, except for the `kept`. Blocks.
    fn prune(&self, older: &[Name], number: u64, unreadable: u64, kept: &BTreeSet<u64>) {
        let Backups { dir, retention, .. } = &self.settings;
        let mut known = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|number, _| older.iter().any(|old| old.number == *number));
        known.insert(number, unreadable);
        let examine = |old: &Name, matters_below: u64| {
            // A file gets no better, but the one that is relied on may have been damaged since.
            if let Some(count) = known.get(&old.number).filter(|count| **count >= matters_below) {
                return State::Intact(*count);
            }
            match verify(&dir.join(old.to_string()), None, &mut self.server.observer()) {
                Ok(verified) => {
                    known.insert(old.number, verified.findings.unreadable);
                    State::Intact(verified.findings.unreadable)
                }
                Err(error) => {
                    tracing::warn!(file = %old, error = format!("{error:#}"), "cannot verify an old backup");
                    if error.is::<io::Error>() { State::Unknown } else { State::Damaged }
                }
            }
        };
        for old in retention::expired(older, *retention, unreadable, examine) {
            if !kept.contains(&old.number)
                && let Err(error) = fs::remove_file(dir.join(old.to_string()))
            {
                tracing::warn!(file = %old, %error, "cannot delete an old backup");
            }
        }
    }
}

/// Returns the latest backup and the time until the next. Backups from the future, which a wrong clock named or which
/// a wrong clock sees, delay nothing.
fn next_due(names: &[Name], now: Timestamp, interval: Duration) -> Option<(&Name, Duration)> {
    let age = |name: &Name| now.as_second() - name.time.as_second();
    let skew = MAX_SKEW.min(interval).as_secs() as i64;
    let last = names.iter().filter(|name| age(name) >= -skew).max_by_key(|name| name.time)?;
    Some((last, interval.saturating_sub(Duration::from_secs(age(last).try_into().unwrap_or(0)))))
}

/// Returns the store's ID, which is created on first use.
fn store_id(data_dir: &Path) -> Result<String> {
    let store = data_dir.join(STORE);
    let path = store.join(ID);
    match fs::read_to_string(&path) {
        Ok(id) if id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => return Ok(id),
        Err(error) if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => {
            return Err(cannot("read", &path)(error));
        }
        _ => {}
    }
    let mut random = [0; 4];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| anyhow!("cannot generate random numbers"))?;
    let id = format!("{:08x}", u32::from_le_bytes(random));
    let write = |mut file: fs::File| file.write_all(id.as_bytes()).and_then(|()| file.sync_all());
    fs::File::create(&path).and_then(write).map_err(cannot("write", &path))?;
    sync_dir(&store).map(|()| id)
}

/// Lists the backups with this ID, oldest first.
fn list(dir: &Path, id: &str) -> Result<Vec<Name>> {
    let entries = fs::read_dir(dir).map_err(cannot("read", dir))?.flatten();
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    let mut names: Vec<_> = files.filter_map(|entry| Name::parse(entry.file_name().to_str()?)).collect();
    names.retain(|name| name.id == id);
    names.sort_by_key(|name| name.number);
    Ok(names)
}

/// The name of a scheduled backup.
#[derive(Debug)]
struct Name {
    time: Timestamp,
    id: String,
    number: u64,
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("kube-apiserver-")?.strip_suffix(".tar")?.split('-');
        let time = Offset::UTC.to_timestamp(DateTime::strptime(STAMP, parts.next()?).ok()?).ok()?;
        let name = Name { time, id: parts.next()?.to_owned(), number: parts.next()?.parse::<u32>().ok()?.into() };
        (name.to_string() == text).then_some(name)
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "kube-apiserver-{}-{}-{:06}.tar", self.time.strftime(STAMP), self.id, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn name(number: u64, age: i64) -> Name {
        Name { time: Timestamp::from_second(NOW - age).unwrap(), id: "0123abcd".to_owned(), number }
    }

    #[test]
    fn schedule_survives_restarts_and_wrong_clocks() {
        let wait = |ages: &[i64]| {
            let names: Vec<_> = (1..).zip(ages).map(|(number, age)| name(number, *age)).collect();
            let due = next_due(&names, Timestamp::from_second(NOW).unwrap(), Duration::from_secs(3600));
            due.map_or(0, |(_, wait)| wait.as_secs())
        };
        assert_eq!(wait(&[]), 0);
        assert_eq!(wait(&[4200, 600]), 3000);
        assert_eq!(wait(&[4200]), 0);
        assert_eq!(wait(&[-5]), 3600, "a clock that starts at the same time on each boot");
        assert_eq!(wait(&[4200, -99_999]), 0, "a clock that was ahead once");
        assert_eq!(wait(&[600, -99_999]), 3000, "a clock that jumps back and forth");
    }

    #[test]
    fn only_own_files_are_listed_by_number() {
        let dir = tempfile::tempdir().unwrap();
        let own = [name(1, -99_999), name(2, 0), name(3, 99_999)].map(|name| name.to_string());
        let others = [own[0].replace("0123abcd", "ffffffff"), own[0].replace(".tar", "-keep.tar"), "a.tar".to_owned()];
        own.iter().chain(&others).for_each(|name| fs::write(dir.path().join(name), "").unwrap());
        let listed: Vec<_> = list(dir.path(), "0123abcd").unwrap().iter().map(Name::to_string).collect();
        assert_eq!(listed, own);
    }
}
