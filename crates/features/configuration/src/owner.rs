//! Keeps a data directory usable for the service's user when root runs a command on it.

use std::{
    collections::HashSet,
    fs::{self, Metadata},
    io::{self, Write as _},
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use flags::Parsed;
use platform::owner::{Owner, Visitor, walk};

use crate::config;

/// How the names begin that this program creates in a data directory, and in `--backup-dir`.
const OWN_NAMES: [&str; 9] = [
    "store",
    "pki",
    "flag-files",
    "flags.json",
    "admin.kubeconfig",
    "MIGRATED",
    "restore.partial",
    "replaced-",
    "kube-apiserver-",
];

/// Gives the service what a command has created in its directories, when it is dropped. What belonged to root before
/// stays root's.
#[must_use = "it acts when it is dropped"]
pub struct Handover {
    owner: Owner,
    dirs: Vec<PathBuf>,
    /// The directories, and their parents, that did not exist.
    missing: Vec<PathBuf>,
    before: HashSet<Identity>,
}

/// The device, inode and time of creation. File systems reuse inodes at once.
type Identity = (u64, u64, Option<SystemTime>);

impl Handover {
    /// Notes what exists in a data directory and in a directory of backups. Returns `None` if nothing will need to
    /// change its owner.
    pub fn begin(data_dir: &Path, backup_dir: Option<&Path>) -> Option<Self> {
        let owner = Owner::of(data_dir)?;
        let dirs: Vec<_> = [data_dir].into_iter().chain(backup_dir).flat_map(std::path::absolute).collect();
        let missing = dirs.iter().flat_map(|dir| dir.ancestors().take_while(|dir| dir.symlink_metadata().is_err()));
        let (missing, mut before) = (missing.map(Path::to_owned).collect(), HashSet::new());
        // What cannot be listed now cannot be listed later either, and is reported then.
        let _ = walk_own(&dirs, &mut |_, metadata| {
            before.insert(identity(metadata));
            Ok(())
        });
        Some(Handover { owner, dirs, missing, before })
    }

    /// Like [`Handover::begin`], for a server. Only an existing store tells that root runs another user's server.
    pub fn for_server(flags: &Parsed) -> Option<Self> {
        let (data_dir, backup_dir) = (config::data_dir(flags), flags.text("backup-dir"));
        storage::embedded::holds_store(&data_dir.join("store"))
            .then(|| Self::begin(&data_dir, Some(backup_dir.as_ref())))?
    }

    fn finish(&self) -> io::Result<()> {
        self.missing.iter().filter(|dir| dir.is_dir()).try_for_each(|dir| self.owner.give_entry(dir))?;
        walk_own(&self.dirs, &mut |file, metadata| match self.before.contains(&identity(metadata)) {
            true => Ok(()),
            false => self.owner.give_open(file, metadata),
        })
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        if let Err(error) = self.finish() {
            let (user, why) = (self.owner.user, generic_server::config_files::plain_io_error(&error));
            let _ = writeln!(io::stderr(), "Warning: cannot give the new files to user ID {user}: {why}; run chown");
        }
    }
}

fn identity(metadata: &Metadata) -> Identity {
    (metadata.dev(), metadata.ino(), metadata.created().ok())
}

/// Visits this program's trees in some directories.
fn walk_own(dirs: &[PathBuf], visit: Visitor<'_>) -> io::Result<()> {
    for entry in dirs.iter().flat_map(fs::read_dir).flatten().flatten() {
        if OWN_NAMES.iter().any(|start| entry.file_name().as_bytes().starts_with(start.as_bytes())) {
            walk(&entry.path(), visit)?;
        }
    }
    Ok(())
}
