//! This run of the server: what its threads share.

use std::{
    io::Read,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Error, Result};
use backup::{FilesDigest, Source};
use parking_lot::{Mutex, MutexGuard};
use prometheus::Registry;
use storage::Store as _;
use tokio_util::sync::CancellationToken;

use super::{Backup, metrics::Metrics};
use crate::{
    catalog::Catalog,
    clock::Reading,
    comparison,
    names::{FORMAT, GenerationId, Hash, Moment, Name, Parent, fingerprint, random},
    position::{Home, Origin, Position, Tip},
};

/// The least time between two log lines about failures.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Generation {
    pub(super) id: GenerationId,
    pub(super) backup: Backup,
    pub(super) source: Source,
    pub(super) metrics: Metrics,
    /// Canceled when the server has stopped waiting for uploads.
    pub(super) canceled: CancellationToken,
    /// Whether an upload has failed since the last cleanup, as it does when the destination is full.
    pub(super) needs_space: AtomicBool,
    parent: Option<Parent>,
    is_copy: bool,
    /// Whether the destination has the object that names the parent.
    is_linked: Mutex<bool>,
    /// The content of the objects whose names say everything.
    empty: Vec<u8>,
    position: Mutex<Position>,
    logged: Mutex<Option<Instant>>,
}

impl Generation {
    pub(super) fn new(backup: Backup, source: Source, registry: &Registry) -> Result<Self> {
        let fresh = || Position { clock: Reading::now(), ..Position::default() };
        let mut position = load(&backup, &source).unwrap_or_else(fresh);
        if !position.is_home(&backup.settings.url) {
            position.lag = position.age;
        }
        let parent = position.parent;
        let store = match parent {
            Some(parent) if position.origin == Origin::Wrote => parent.generation.store,
            _ => random()?,
        };
        let number = parent.map_or(1, |parent| parent.generation.number.saturating_add(1));
        let generation = Generation {
            id: GenerationId { store, number, nonce: random()? },
            empty: backup.recipients.encrypt(&[])?,
            backup,
            source,
            metrics: Metrics::new(registry)?,
            canceled: CancellationToken::new(),
            needs_space: AtomicBool::new(false),
            parent,
            is_copy: position.origin == Origin::Copied,
            is_linked: Mutex::new(false),
            position: Mutex::new(position),
            logged: Mutex::default(),
        };
        generation.set_lag(|position| position.lag);
        Ok(generation)
    }

    /// Returns the position as of now.
    pub(super) fn position(&self) -> Position {
        *self.advanced()
    }

    fn advanced(&self) -> MutexGuard<'_, Position> {
        let mut position = self.position.lock();
        let step = position.step;
        position.advance(Reading::now(), self.source.store().delivered_revision().unwrap_or(0));
        if position.step != step {
            tracing::info!("the clock was set; restoring a time that it skipped or repeats will need --revision");
            self.save_durably(&position);
        }
        position
    }

    /// Identifies what a chain shares with its base: the keys and files, and who can decrypt it.
    pub(super) fn keys(&self, files: &FilesDigest) -> u64 {
        fingerprint(&[files.as_bytes(), self.backup.settings.recipients.join(",").as_bytes()].concat())
    }

    /// Lists the destination as it is once this generation has named its parent.
    pub(super) fn list(&self) -> Result<Catalog> {
        self.ensure_mounted()?;
        let mut catalog = Catalog::read(&*self.backup.destination, &format!("v{FORMAT}"))?;
        let own = catalog.generations.entry(self.id).or_default();
        if own.parent != self.parent {
            *self.is_linked.lock() = false;
        }
        own.parent = self.parent;
        own.is_branch |= self.is_copy;
        Ok(catalog)
    }

    fn ensure_mounted(&self) -> Result<()> {
        comparison::ensure_mounted(&*self.backup.destination, &self.backup.settings.url, &self.position())
    }

    /// Stores an object, and reads it back.
    pub(super) fn upload(&self, name: &str, content: &mut dyn Read, size: u64, hash: Hash) -> Result<()> {
        self.ensure_mounted()?;
        self.backup.destination.upload(name, content, size, hash).inspect_err(|_| self.needs_space.store(true, Relaxed))
    }

    pub(super) fn upload_bytes(&self, name: &str, content: &[u8]) -> Result<()> {
        self.upload(name, &mut &*content, content.len() as u64, Hash::of(content))
    }

    /// Uploads an object without content.
    pub(super) fn mark(&self, name: &str) -> Result<()> {
        self.upload_bytes(name, &self.empty)
    }

    /// Names the parent at the destination. It must precede [`Self::note`], or the next start could name a generation
    /// that leads nowhere.
    pub(super) fn link(&self) -> Result<()> {
        let mut is_linked = self.is_linked.lock();
        if !*is_linked && let Some(parent) = self.parent {
            if self.is_copy {
                self.mark(&Name::Branch(self.id).to_string())?;
            }
            self.mark(&Name::Parent(self.id, parent).to_string())?;
        }
        *is_linked = true;
        Ok(())
    }

    /// Notes in the data directory that this generation may have a moment. A new time alone waits for the next save.
    pub(super) fn note(&self, moment: Moment) {
        let mut position = self.advanced();
        let noted = position.parent.filter(|parent| parent.generation == self.id).map(|parent| parent.moment.revision);
        if noted <= Some(moment.revision) {
            (position.parent, position.origin) = (Some(Parent { generation: self.id, moment }), Origin::Wrote);
        }
        if noted < Some(moment.revision) {
            self.save_durably(&position);
        }
    }

    /// Notes what the destination has. It is saved at once only if the chain is new, since the old one may then expire.
    pub(super) fn confirm(&self, tip: Tip) {
        let is_new = self.position().tip.is_none_or(|old| old.chain != tip.chain);
        let home = is_new.then(|| Home::of(&self.backup.settings.url, self.backup.directory()));
        let mut position = self.advanced();
        position.tip = Some(tip);
        if is_new {
            position.home = home;
            self.save_durably(&position);
        }
    }

    /// Notes that the destination has every write before an uptime.
    pub(super) fn set_complete(&self, uptime: Duration) {
        self.set_lag(|position| position.lag.min(position.clock.uptime.saturating_sub(uptime)));
    }

    /// Reports that no write is known to be safe.
    pub(super) fn report_loss(&self, error: &Error) {
        self.set_lag(|position| position.age);
        self.metrics.failures.inc();
        tracing::error!(
            error = format!("{error:#}"),
            "continuous backup failed, and begins anew; check what deletes from --backup-url"
        );
    }

    fn set_lag(&self, lag: impl Fn(&Position) -> Duration) {
        let mut position = self.advanced();
        position.lag = lag(&position);
        self.metrics.set_lag(position.lag, position.clock.uptime);
    }

    /// Writes the position without a sync. If that is lost, the next start uploads some writes again.
    pub(super) fn save(&self) {
        self.write(&self.advanced(), |_| Ok(()));
    }

    fn save_durably(&self, position: &Position) {
        self.write(position, |file| file.sync_data());
    }

    fn write(&self, position: &Position, finish: fn(std::fs::File) -> std::io::Result<()>) {
        // After a shutdown, the directory may be another server's.
        if !self.canceled.is_cancelled()
            && let Err(error) = position.write(&self.backup.data_dir).and_then(finish)
        {
            // A failing disk is the worst reason to stop uploading.
            self.report(&Error::from(error).context("cannot write store/backup-position"));
        }
    }

    /// Counts a failure, and logs it unless another has just been logged.
    pub(super) fn report(&self, error: &Error) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            tracing::error!(
                error = format!("{error:#}"),
                "continuous backup failed, and is retried; check --backup-url"
            );
        }
        self.metrics.failures.inc();
    }
}

/// Reads the position, unless it is not this store's.
fn load(backup: &Backup, source: &Source) -> Option<Position> {
    let position = Position::load(&backup.data_dir, &backup.settings.url).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read store/backup-position; the backups of this start will be a branch");
        None
    })?;
    let noted = position.parent.map(|parent| parent.moment.revision).max(position.tip.map(|tip| tip.read.revision));
    if noted.unwrap_or(0) > source.store().delivered_revision().unwrap_or(u64::MAX) {
        tracing::warn!("the store is behind its continuous backup; the backups of this start will be a branch");
        return None;
    }
    Some(position)
}
