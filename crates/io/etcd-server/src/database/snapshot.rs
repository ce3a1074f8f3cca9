//! Restores snapshots saved by clients.

use std::path::Path;

use anyhow::Context as _;
use storage::embedded::{holds_store, start_from};

/// Restores a snapshot into a data directory. Does nothing if the directory already contains a store.
///
/// # Errors
/// The file is unreadable, corrupt, truncated, from a newer version, or not a snapshot of this store.
pub(crate) fn start_from_saved(snapshot: &Path, dir: &Path) -> anyhow::Result<()> {
    if holds_store(dir) {
        return Ok(());
    }
    start_from(snapshot, dir).context("it cannot be restored")?;
    Ok(())
}
