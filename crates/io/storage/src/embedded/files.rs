//! The store's file system abstraction. Every system call that modifies the data directory has a method here, so tests
//! can inject failures.

use std::{
    fmt::Debug,
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::Path,
};

use super::disk::io_failed;
use crate::Error;

/// A file that is read and written at offsets.
#[expect(clippy::len_without_is_empty, reason = "nobody asks for an empty one")]
pub trait OpenFile: Debug + Send + Sync + 'static {
    /// Returns its length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills `out`, and fails if the file ends before that.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Cuts the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes its content durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Writes all of `data`.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Notes that the engine has finished with it.
    fn close(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The file operations that a store performs.
///
/// A directory entry changed by [`Self::create`], [`Self::rename`], [`Self::remove`] or [`Self::make_dir`] survives a
/// power loss only after [`Self::sync_dir`] succeeds on its directory.
pub trait FileSystem: Send + Sync + 'static {
    /// Opens an existing file.
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;

    /// Creates an empty, owner-only file, fully replacing any existing one.
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;

    /// Returns a file's size in bytes, or `None` if it does not exist.
    fn len(&self, path: &Path) -> io::Result<Option<u64>>;

    /// Renames a file, replacing any existing target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates an owner-only, copy-on-write clone of a file. Returns `false` and leaves no file if the file system does
    /// not support that.
    fn share(&self, from: &Path, to: &Path) -> io::Result<bool>;

    /// Removes a file. Succeeds if it does not exist.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Creates an owner-only directory unless it exists. Returns whether it was created.
    fn make_dir(&self, dir: &Path) -> io::Result<bool>;

    /// Makes a directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns a file's disk usage, in bytes.
    fn used(&self, path: &Path) -> io::Result<u64>;

    /// Returns the free space on a directory's disk, in bytes. Fails as unsupported if the disk has no size.
    fn free(&self, dir: &Path) -> io::Result<u64>;

    /// Gives these ranges of an owner-only file disk space, in order, and keeps their content. Creates or extends the
    /// file if needed. May fail as unsupported.
    fn allocate(&self, _path: &Path, _ranges: &[Range<u64>]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Frees the disk space of these ranges of a file, whose content is lost. May fail as unsupported.
    fn discard(&self, _path: &Path, _ranges: &[Range<u64>]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalFiles;

impl FileSystem for LocalFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(LocalFile(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).mode(0o600).open(path)?;
        Ok(Box::new(LocalFile(file)))
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        match fs::metadata(path) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn share(&self, from: &Path, to: &Path) -> io::Result<bool> {
        let (shown, mut options) = (File::open(from)?, OpenOptions::new());
        let made = options.write(true).create(true).truncate(true).mode(0o600).open(to)?;
        if platform::clone_file(&shown, &made) {
            return Ok(true);
        }
        self.remove(to)?;
        Ok(false)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn make_dir(&self, dir: &Path) -> io::Result<bool> {
        match DirBuilder::new().mode(0o700).create(dir) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn used(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.blocks() * 512)
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        let found = rustix::fs::statvfs(dir)?;
        if found.f_blocks == 0 {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn allocate(&self, path: &Path, ranges: &[Range<u64>]) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
        ranges.iter().try_for_each(|range| platform::allocate(&file, range.clone()))
    }

    fn discard(&self, path: &Path, ranges: &[Range<u64>]) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        ranges.iter().try_for_each(|range| platform::discard(&file, range.clone()))?;
        // A journaling file system counts the space as free once that is durable.
        file.sync_all()
    }
}

/// A plain file. The directory lock excludes other processes, so it needs no lock of its own.
#[derive(Debug)]
struct LocalFile(File);

impl OpenFile for LocalFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }
}

/// The operating system's file system, without syncing. Killing the process loses nothing, but a power failure may lose
/// everything. Intended for test stores.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnsyncedFiles;

impl FileSystem for UnsyncedFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(UnsyncedFile(LocalFiles.open(path)?)))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(UnsyncedFile(LocalFiles.create(path)?)))
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        LocalFiles.len(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        LocalFiles.rename(from, to)
    }

    fn share(&self, from: &Path, to: &Path) -> io::Result<bool> {
        LocalFiles.share(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        LocalFiles.remove(path)
    }

    fn make_dir(&self, dir: &Path) -> io::Result<bool> {
        LocalFiles.make_dir(dir)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn used(&self, path: &Path) -> io::Result<u64> {
        LocalFiles.used(path)
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        LocalFiles.free(dir)
    }

    fn discard(&self, path: &Path, ranges: &[Range<u64>]) -> io::Result<()> {
        LocalFiles.discard(path, ranges)
    }
}

#[derive(Debug)]
struct UnsyncedFile(Box<dyn OpenFile>);

impl OpenFile for UnsyncedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        self.0.close()
    }
}

/// Returns a path's parent directory.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Opens a file that is not part of the data directory, read-only.
pub(crate) fn open_to_read(path: &Path) -> io::Result<Box<dyn OpenFile>> {
    Ok(Box::new(LocalFile(File::open(path)?)))
}

/// Durably creates a directory and any missing parents.
pub(crate) fn make_dirs(files: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
    let tell = |error: io::Error| io_failed(&error, &dir.display().to_string());
    let made = match files.make_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && dir.parent().is_some() => {
            make_dirs(files, parent(dir))?;
            files.make_dir(dir).map_err(tell)?
        }
        made => made.map_err(tell)?,
    };
    match files.sync_dir(parent(dir)) {
        // An earlier run may have created the directory without syncing it, so try on every startup. A parent that this
        // user cannot read was not created by it, however.
        Err(error) if made || error.kind() != io::ErrorKind::PermissionDenied => Err(tell(error)),
        _ => Ok(()),
    }
}

/// Atomically replaces a small file, so a crash leaves either the old or the new content.
pub(crate) fn replace(files: &dyn FileSystem, path: &Path, content: &[u8]) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let new = Path::new(&new);
    let file = files.create(new)?;
    file.write(0, content)?;
    file.sync_data()?;
    files.rename(new, path)?;
    files.sync_dir(parent(path))
}

/// Reads a small file. Returns `None` if it does not exist.
pub(crate) fn read(files: &dyn FileSystem, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some(len) = files.len(path)? else { return Ok(None) };
    let mut content = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    files.open(path)?.read(0, &mut content)?;
    Ok(Some(content))
}
