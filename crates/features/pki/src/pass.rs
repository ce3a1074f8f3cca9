//! One check of the generated certificates: when it happens, and what it may change.

use std::path::Path;

use apimachinery::meta::Timestamp;

use super::store::{Folder, PkiError};

/// A day, in seconds.
pub(super) const DAY: i64 = 24 * 3600;

/// When the certificates are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// At startup: whatever is missing or unfit is generated.
    Start,
    /// Like `Start`, but nothing is written.
    DryRun,
    /// Like `DryRun`, for a server that writes nothing: a valid certificate serves even if a start would issue it again.
    ReadOnly,
    /// While serving: certificates are renewed, but files that someone removed or replaced are left alone.
    Running,
}

/// One check of the generated certificates.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    pub(super) phase: Phase,
    /// The clock's time in Unix seconds, which may be wrong.
    pub(super) now: i64,
}

impl Pass {
    pub(super) fn now(phase: Phase) -> Self {
        // X.509 has no dates after the year 9999.
        const YEAR_9000: i64 = 221_845_392_000;
        Pass { phase, now: Timestamp::now().seconds().clamp(0, YEAR_9000) }
    }

    pub(super) fn writes(self) -> bool {
        matches!(self.phase, Phase::Start | Phase::Running)
    }

    /// Opens a directory for generated files.
    pub(super) fn folder(self, path: &Path) -> Result<Folder, PkiError> {
        match self.phase {
            Phase::Start => Folder::open(path),
            Phase::DryRun | Phase::ReadOnly => Ok(Folder::dry_run(path)),
            Phase::Running => Ok(Folder::existing(path)),
        }
    }
}
