//! This run of the server: what the threads for bases and for segments share.

use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Error, Result};
use backup::Source;
use prometheus::Registry;
use storage::Store as _;
use tokio_util::sync::CancellationToken;

use super::{Backup, metrics::Metrics};
use crate::{
    names::{GenerationId, Moment, Name, Parent, random},
    position::Position,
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
    /// The name and content of the object that names the parent.
    link: Option<(String, Vec<u8>)>,
    /// What the position file has.
    noted: Mutex<Moment>,
    logged: Mutex<Option<Instant>>,
}

impl Generation {
    pub(super) fn new(backup: Backup, source: Source, registry: &Registry) -> Result<Self> {
        let position = Position::load(&backup.data_dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read store/backup-position; the backups of this start will be a fork");
            None
        });
        // A store that is behind its note has been replaced.
        let revision = source.store().delivered_revision().unwrap_or(u64::MAX);
        let position = position.filter(|position| position.parent.moment.revision <= revision);
        let id = GenerationId {
            store: position.filter(|it| !it.is_restored).map_or_else(random, |it| Ok(it.parent.generation.store))?,
            number: position.map_or(1, |it| it.parent.generation.number.saturating_add(1)),
            nonce: random()?,
        };
        let empty = backup.recipients.encrypt(&[])?;
        Ok(Generation {
            id,
            backup,
            source,
            metrics: Metrics::new(registry)?,
            canceled: CancellationToken::new(),
            link: position.map(|it| (Name::Parent(id, it.parent).to_string(), empty)),
            noted: Mutex::default(),
            logged: Mutex::default(),
        })
    }

    /// Names the parent at the destination. It must precede [`Self::note`], or the next start could name a generation
    /// that leads nowhere.
    pub(super) fn link(&self) -> Result<()> {
        let Some((name, content)) = &self.link else { return Ok(()) };
        let destination = &self.backup.destination;
        match destination.get(name, 0..1)? {
            Some(_) => Ok(()),
            None => destination.upload_bytes(name, content),
        }
    }

    /// Notes a moment in the data directory, unless only its time is new, and by no more than `precision`.
    pub(super) fn note(&self, moment: Moment, precision: Duration) {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = moment.revision > noted.revision || moment > *noted && moment.time.since(noted.time) > precision;
        // After a shutdown, the directory may be another server's.
        if is_news && !self.canceled.is_cancelled() {
            let position = Position { parent: Parent { generation: self.id, moment }, is_restored: false };
            match position.save(&self.backup.data_dir) {
                Ok(()) => *noted = moment,
                // A failing disk is the worst reason to stop uploading.
                Err(error) => self.report(&Error::from(error).context("cannot write store/backup-position")),
            }
        }
    }

    /// Counts a failure, and logs it unless another has just been logged.
    pub(super) fn report(&self, error: &Error) {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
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
