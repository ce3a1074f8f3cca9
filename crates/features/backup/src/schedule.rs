//! `--backup-dir`: backups at an interval, with retention.
//!
//! The file names are the schedule's only state. Their numbers, which no clock affects, give the order, and the time of
//! the last says whether a backup is due after a restart. The ID belongs to one store, so a server that has lost its
//! data never deletes the backups of that data.

mod name;

use std::{
    collections::{BTreeSet, HashMap},
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use configuration::config::Backups;
use generic_server::transport::Hold;
use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus::{Gauge, IntCounter, PullingGauge, Registry};
use storage::embedded::Snapshot;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use self::name::{Name, Summary, list};
use super::{
    Encryptor, STORE, Server, Verified, archive, cannot,
    create::{Draft, remove_abandoned},
    encrypted,
    keys::KeyPair,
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
/// The smallest change of the clock that moves the time of the last success, in seconds.
const CLOCK_STEP: i64 = 60;

pub(super) struct Schedule {
    server: Arc<Server>,
    settings: Backups,
    encryptor: Option<Encryptor>,
    last_success: Arc<Mutex<Option<Success>>>,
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
    pub(super) fn new(
        server: Arc<Server>,
        settings: Backups,
        encryptor: Option<Encryptor>,
        registry: &Registry,
    ) -> Result<Self> {
        let gauge = |name: &str, help: &str| -> Result<Gauge> {
            let gauge = Gauge::new(format!("apiserver_backup_{name}"), help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok(gauge)
        };
        gauge("interval_seconds", "Time between scheduled backups.")?.set(settings.interval.as_secs_f64());
        let failures = IntCounter::new("apiserver_backup_failures_total", "Number of failed scheduled backups.")?;
        registry.register(Box::new(failures.clone()))?;
        let last_success = Arc::<Mutex<Option<Success>>>::default();
        let last = last_success.clone();
        let read = move || last.lock().map_or(0, |it| it.time(boot_time())) as f64;
        let (name, help) =
            ("apiserver_backup_last_success_timestamp_seconds", "Time of the last scheduled backup, or 0.");
        registry.register(Box::new(PullingGauge::new(name, help, Box::new(read))?))?;
        Ok(Schedule {
            server,
            settings,
            encryptor,
            last_success,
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
    pub(super) async fn run(self: Arc<Self>, ready: CancellationToken, hold: Option<Hold>) {
        let mut hold = hold.or_else(|| self.server.usage.hold());
        // An unreadable object keeps a server unready for good.
        let _ = tokio::time::timeout(READY_TIMEOUT.min(self.settings.interval), ready.cancelled()).await;
        let resuming = self.clone();
        let mut wait = spawn_blocking(move || resuming.resume()).await.unwrap_or_default();
        let interval = self.settings.interval;
        let mut backoff = supervisor::Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        loop {
            if !wait.is_zero() {
                drop(hold);
                tokio::time::sleep(wait).await;
                hold = self.server.usage.hold();
            }
            let started = Instant::now();
            match self.clone().attempt().await {
                Ok(()) => {
                    let took = started.elapsed();
                    self.duration.set(took.as_secs_f64());
                    // Backups that are slower than the interval do not run back to back.
                    wait = interval.saturating_sub(took).max(interval / 2);
                    backoff.reset();
                }
                Err(error) => {
                    self.failures.inc();
                    wait = backoff.step().min(interval);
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
        // A damaged backup does not delay the next.
        while names.pop_if(|last| self.read_keys(last).is_err()).is_some() {}
        let Some((last, wait)) = next_due(&names, Timestamp::now(), *interval) else { return Duration::ZERO };
        self.publish_success(last, boot_time());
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
        let (number, boot_time) = (older.last().map_or(1, |last| last.number + 1), boot_time());
        let mut name = Name { number, time: Timestamp::now(), id, encrypted: None };
        let verified = self.write_file(snapshot, &mut name)?;
        for warning in verified.warnings() {
            tracing::warn!(file = %name, warning, "scheduled backup needs attention");
        }
        let unreadable = verified.findings.unreadable;
        let mut keys = verified.findings.root_keys.clone();
        keys.extend(verified.findings.service_ca.clone());
        keys.insert(verified.root_keys_id().to_string());
        let kept = self.last_with_key(&older, name.number, keys);
        self.prune(&older, name.number, unreadable, &kept);
        self.unreadable.set(unreadable as f64);
        self.publish_success(&name, boot_time);
        let path = dir.join(name.to_string());
        tracing::info!(file = %path.display(), bytes = verified.size, "scheduled backup written");
        Ok(())
    }

    /// Writes and verifies a backup, and completes the name of an encrypted one.
    fn write_file(&self, snapshot: Snapshot, name: &mut Name) -> Result<Verified> {
        let (server, dir) = (&self.server, &self.settings.dir);
        let (files, mut observer) = (server.files()?, server.observer());
        let mut draft = Draft::new(dir, snapshot.size(), None)?;
        let verified = if let Some(encryptor) = &self.encryptor {
            // Nothing in the clear reaches the disk of `--backup-dir`.
            let (mut unnamed, plain) = Draft::unnamed(&server.data_dir, snapshot.size())?;
            archive::write(&mut unnamed, files, snapshot, &mut observer)?;
            let verified = unnamed.verify(&mut observer)?;
            let hash = encrypted::write(&plain, encryptor, &mut draft, &mut observer)?;
            name.encrypted =
                Some(Summary { unreadable: verified.findings.unreadable, keys: verified.root_keys_id(), hash });
            verified
        } else {
            archive::write(&mut draft, files, snapshot, &mut observer)?;
            draft.verify(&mut observer)?
        };
        draft.rename(&dir.join(name.to_string()))?;
        Ok(verified)
    }

    fn publish_success(&self, name: &Name, boot_time: i64) {
        self.size.set(self.settings.dir.join(name.to_string()).metadata().map_or(0, |file| file.len()) as f64);
        if let Some(summary) = name.encrypted {
            self.unreadable.set(summary.unreadable as f64);
        }
        let success = Success { time: name.time.as_second(), boot_time };
        *self.last_success.lock() = Some(success);
    }

    /// Checks that a backup is intact, and returns the fingerprints of its root keys. An encrypted one has a single
    /// fingerprint for all of them. Blocks.
    fn read_keys(&self, name: &Name) -> Result<BTreeSet<String>> {
        let (path, mut observer) = (self.settings.dir.join(name.to_string()), self.server.observer());
        let Some(summary) = name.encrypted else {
            let contents = archive::read(fs::File::open(path)?, &mut observer)?;
            let mut keys = contents.root_keys();
            keys.extend(KeyPair::service_ca(&contents.files).private.fingerprint().map(str::to_owned));
            return Ok(keys);
        };
        ensure!(encrypted::hash(&path, &mut observer)? == summary.hash, "it does not have the hash in its name");
        Ok([summary.keys.to_string()].into())
    }

    /// Checks that a backup is intact, and returns its number of unreadable objects. Blocks.
    fn count_unreadable(&self, name: &Name) -> Result<u64> {
        if let Some(summary) = name.encrypted {
            return self.read_keys(name).map(|_| summary.unreadable);
        }
        Ok(verify(&self.settings.dir.join(name.to_string()), None, &mut self.server.observer())?.findings.unreadable)
    }

    /// Returns the numbers of the old backups that may be the last with some root key, given the keys of a new one.
    /// Blocks.
    fn last_with_key(&self, older: &[Name], number: u64, mut saved: BTreeSet<String>) -> BTreeSet<u64> {
        let mut known = self.root_keys.lock();
        known.retain(|number, _| older.iter().any(|old| old.number == *number));
        known.insert(number, saved.clone());
        let mut kept = BTreeSet::new();
        for old in older.iter().rev().filter(|_| older.len() >= self.settings.retention) {
            // The one that is relied on is read each time, because it may have been damaged since.
            if known.get(&old.number).is_some_and(|keys| keys.is_subset(&saved)) {
                continue;
            }
            match self.read_keys(old) {
                Ok(keys) => {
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
        let mut known = self.verified.lock();
        known.retain(|number, _| older.iter().any(|old| old.number == *number));
        known.insert(number, unreadable);
        let examine = |old: &Name, matters_below: u64| {
            // A file gets no better, but the one that is relied on may have been damaged since.
            if let Some(count) = known.get(&old.number).filter(|count| **count >= matters_below) {
                return State::Intact(*count);
            }
            match self.count_unreadable(old) {
                Ok(count) => {
                    known.insert(old.number, count);
                    State::Intact(count)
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

/// The time of a backup, and the [`boot_time`] by the same clock.
#[derive(Clone, Copy)]
struct Success {
    time: i64,
    boot_time: i64,
}

impl Success {
    /// Returns the time by the present clock. One that a fast clock left in the future would silence the alert.
    fn time(self, boot_time: i64) -> i64 {
        let step = boot_time - self.boot_time;
        if step.abs() < CLOCK_STEP { self.time } else { self.time + step }
    }
}

/// Returns when the machine started, in seconds since 1970. This changes only when the clock is set.
fn boot_time() -> i64 {
    Timestamp::now().as_second() - platform::uptime().as_secs() as i64
}

/// Returns the last backup and the time until the next. If the last is from the future, its age is unknown, and the
/// times of earlier ones prove nothing either.
fn next_due(names: &[Name], now: Timestamp, interval: Duration) -> Option<(&Name, Duration)> {
    let age = |name: &Name| now.as_second() - name.time.as_second();
    let skew = MAX_SKEW.min(interval).as_secs() as i64;
    let last = names.last().filter(|name| age(name) >= -skew)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn name(number: u64, age: i64) -> Name {
        Name { time: Timestamp::from_second(NOW - age).unwrap(), id: "0123abcd".to_owned(), number, encrypted: None }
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
        assert_eq!(wait(&[600, -99_999]), 0, "a clock that was set back to the time of an earlier backup");
        assert_eq!(wait(&[600, 99_999]), 0, "a clock that has caught up with a wrongly named backup");
        assert_eq!(wait(&[-99_999, 600]), 3000, "a corrected clock costs one backup");
    }

    #[test]
    fn last_success_follows_clock_steps() {
        let success = Success { time: NOW, boot_time: 5000 };
        assert_eq!([5001, 1400, 8600].map(|boot_time| success.time(boot_time) - NOW), [0, -3600, 3600]);
    }
}
