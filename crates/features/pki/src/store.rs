//! Stores secret files in an owner-only directory and replaces them atomically.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use platform::owner::Owner;
use server_local::ServerLocal;

/// The path of the revocation list in a data directory and in a backup.
pub const REVOKED: &str = "pki/revoked.json";
/// The paths of the CA for Services.
pub(super) const SERVICE_CA_KEY: &str = "pki/service-ca.key";
pub(super) const SERVICE_CA_CERTIFICATE: &str = "pki/service-ca.crt";

/// An error with a PKI file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {message}", path.display())]
pub struct PkiError {
    path: PathBuf,
    message: String,
    /// Whether the file system or the permissions forbid writing.
    pub(super) is_read_only: bool,
    /// Whether the disk or the user's quota is full.
    pub(super) is_full: bool,
}

impl PkiError {
    pub(super) fn new(path: &Path, message: impl ToString) -> Self {
        Self { path: path.to_path_buf(), message: message.to_string(), is_read_only: false, is_full: false }
    }

    pub(super) fn io(path: &Path, error: &io::Error) -> Self {
        let is_read_only = matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied);
        let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Self { is_read_only, is_full, ..Self::new(path, generic_server::config_files::plain_io_error(error)) }
    }
}

/// A directory accessible only to its owner.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    is_dry_run: bool,
}

impl Folder {
    /// Opens the directory, creating it with mode 0700 if needed.
    pub(super) fn open(path: &Path) -> Result<Self, PkiError> {
        let open = || {
            make_dirs(path)?;
            // Files from an earlier run are about to be used, so they must survive a power loss too.
            sync_dir(path)
        };
        open().map_err(|error| PkiError::io(path, &error))?;
        Ok(Self::existing(path))
    }

    /// Refers to a directory without creating it.
    pub(super) fn existing(path: &Path) -> Self {
        Self { path: path.to_path_buf(), is_dry_run: false }
    }

    /// Refers to a directory that need not exist, and discards writes to it.
    pub(super) fn dry_run(path: &Path) -> Self {
        Self { path: path.to_path_buf(), is_dry_run: true }
    }

    /// Waits until no other replica or thread writes here, and excludes them until the result is dropped.
    pub(super) fn lock(&self) -> Result<Option<fs::File>, PkiError> {
        if self.is_dry_run {
            return Ok(None);
        }
        let directory = fs::File::open(&self.path).map_err(|error| PkiError::io(&self.path, &error))?;
        if let Err(error) = directory.lock() {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot lock the directory; do not share it between servers");
        }
        Ok(Some(directory))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Reads a file; `None` if it does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<String>, PkiError> {
        let path = self.path(name);
        match fs::read(&path) {
            Ok(content) => Ok(Some(String::from_utf8_lossy(&content).into_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(PkiError::io(&path, &error)),
        }
    }

    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), PkiError> {
        self.write_all(&[(name, text)])
    }

    /// Writes files that belong together. On a full disk, none of them changes.
    pub(super) fn write_all(&self, files: &[(&str, &str)]) -> Result<(), PkiError> {
        let files: Vec<_> = files.iter().map(|(name, text)| (self.path(name), text.as_bytes())).collect();
        if self.is_dry_run { Ok(()) } else { write(&files) }
    }
}

/// Durably creates a directory and any missing parents.
pub(super) fn make_dirs(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    make_dirs(parent(path))?;
    match fs::DirBuilder::new().mode(0o700).create(path) {
        // It may have been created concurrently. Reading it fails if it is not a directory.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::read_dir(path)?;
            sync_dir(parent(path))
        }
        Err(error) => Err(error),
        Ok(()) => sync_dir(parent(path)),
    }
}

/// Makes a directory's entries durable.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    sync(&fs::File::open(path)?)
}

fn sync(file: &fs::File) -> io::Result<()> {
    if SKIPS_SYNCS.get().load(Ordering::Relaxed) { Ok(()) } else { file.sync_all() }
}

static SKIPS_SYNCS: ServerLocal<AtomicBool> = ServerLocal::new(AtomicBool::default);

/// Stops making this server's files durable, for a directory that ends with the server.
pub fn skip_syncs() {
    SKIPS_SYNCS.get().store(true, Ordering::Relaxed);
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Writes files with mode 0600, each atomically and durably, because a key's signatures outlive the process that
/// generated it. None gets its name before all are on the disk.
fn write(files: &[(PathBuf, &[u8])]) -> Result<(), PkiError> {
    let temporary = |path: &Path| path.with_added_extension("new");
    let stage = |path: &Path, content: &[u8]| {
        // A file left by a crash must not keep its mode.
        match fs::remove_file(temporary(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(temporary(path))?;
        // A running server must be able to read what root's commands write, from its first moment.
        if [REVOKED, SERVICE_CA_KEY, SERVICE_CA_CERTIFICATE].iter().any(|name| path.ends_with(name))
            && let Some(owner) = Owner::of(parent(parent(path)))
        {
            owner.give_entry(&temporary(path))?;
        }
        file.write_all(content)?;
        sync(&file)
    };
    for (path, content) in files {
        if let Err(error) = stage(path, content) {
            files.iter().for_each(|(path, _)| drop(fs::remove_file(temporary(path))));
            return Err(PkiError::io(path, &error));
        }
    }
    files.iter().try_for_each(|(path, _)| {
        let renamed = fs::rename(temporary(path), path).and_then(|()| sync_dir(parent(path)));
        renamed.map_err(|error| PkiError::io(path, &error))
    })
}

/// Replaces a file atomically and durably with one of mode 0600, unless it already has this content.
pub fn write_if_changed(path: &Path, content: &[u8]) -> Result<(), PkiError> {
    if fs::read(path).is_ok_and(|old| old == content) { Ok(()) } else { write(&[(path.to_owned(), content)]) }
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, PkiError> {
    fs::read(path).map_err(|error| PkiError::io(path, &error))
}
