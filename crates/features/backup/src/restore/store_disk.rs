//! A `store` directory that is a mount point or a link. It stays where it is, and only its files are replaced.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};

use crate::{STORE, cannot};

/// The file that makes a directory a store.
const DATABASE: &str = "store.redb";
/// How the names of a store's files begin. The disk may hold others.
const OWN_NAMES: [&str; 5] = ["store.", "FORMAT", "flags.json", "inventory", "backup-"];

/// Returns where the store's own disk is, or `None` if `store` is a plain directory or is missing.
pub(super) fn find(data_dir: &Path) -> Result<Option<PathBuf>> {
    let store = data_dir.join(STORE);
    let (Ok(entry), Ok(target)) = (store.symlink_metadata(), store.metadata()) else { return Ok(None) };
    if !target.is_dir() || !(entry.is_symlink() || is_mount_point(&store, data_dir)) {
        return Ok(None);
    }
    // The service's user must not be able to send root to somebody else's directory.
    ensure!(
        !platform::is_root() || entry.uid() == 0 || entry.uid() == target.uid(),
        "{} leads to a directory of another user; give that to user ID {}, or remove the link",
        store.display(),
        entry.uid()
    );
    store.canonicalize().map(Some).map_err(cannot("read", &store))
}

fn is_mount_point(dir: &Path, parent: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    // A bind mount may have its parent's device. Linux refuses a move out of it before it looks for the file.
    let moved = fs::rename(dir.join(".no-such-file"), parent.join(".no-such-file"));
    device(dir) != device(parent) || moved.is_err_and(|error| error.kind() == ErrorKind::CrossesDevices)
}

/// Returns the names of a store's files in a directory, the database first.
pub(super) fn files(dir: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(cannot("read", dir))? {
        if let Ok(name) = entry.map_err(cannot("read", dir))?.file_name().into_string()
            && OWN_NAMES.iter().any(|start| name.starts_with(start))
        {
            names.push(name);
        }
    }
    names.sort_by_key(|name| name != DATABASE);
    Ok(names)
}
