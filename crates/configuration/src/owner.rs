//! Keeps a data directory usable for the service's user when root runs a command on it.

use std::{
    collections::HashSet,
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io::{self, Write as _},
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, fchown, lchown},
        },
    },
    path::{Path, PathBuf},
    time::SystemTime,
};

use rustix::{
    fs::{CWD, Dir, Mode, OFlags, openat},
    io::Errno,
};

use crate::{config, flags::Parsed};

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

/// The user and group of the service.
#[derive(Clone, Copy, Debug)]
pub struct Owner {
    /// The user ID.
    pub user: u32,
    group: u32,
}

impl Owner {
    /// Returns who must get the files that this process creates for a data directory: the owner of its store or its
    /// keys, or else of the nearest directory that exists. That is `None` unless root works for another user.
    pub fn of(data_dir: &Path) -> Option<Self> {
        let data_dir = std::path::absolute(data_dir).ok().filter(|_| platform::is_root())?;
        let (store, pki) = (data_dir.join("store"), data_dir.join("pki"));
        let found = [&*store, &*pki].into_iter().chain(data_dir.ancestors()).find_map(|path| path.metadata().ok())?;
        (found.uid() != 0).then(|| Owner { user: found.uid(), group: found.gid() })
    }

    /// Gives away a new file, socket or directory, with everything in it.
    pub fn give(self, path: &Path) -> io::Result<()> {
        walk(CWD, path.as_os_str(), &mut |file, metadata| self.give_open(file, metadata))?;
        self.give_entry(path)
    }

    /// Gives away a new directory without its content.
    pub fn give_entry(self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.user), Some(self.group))
    }

    fn give_open(self, file: &File, metadata: &Metadata) -> io::Result<()> {
        // A second link may be to any of root's files.
        let is_ours = metadata.uid() == 0 && (metadata.is_dir() || metadata.nlink() == 1);
        if is_ours { fchown(file, Some(self.user), Some(self.group)) } else { Ok(()) }
    }

    /// Returns whether the modes of a file and its directories let the user read it. Further groups do not count.
    pub fn can_read(self, path: &Path) -> bool {
        let allows = |path: &Path| {
            path.metadata().is_ok_and(|found| {
                let group = if found.gid() == self.group { 3 } else { 0 };
                let bits = found.mode() >> if found.uid() == self.user { 6 } else { group };
                bits & if found.is_dir() { 1 } else { 4 } != 0
            })
        };
        path.canonicalize().is_ok_and(|path| path.ancestors().all(allows))
    }
}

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

type Visitor<'a> = &'a mut dyn FnMut(&File, &Metadata) -> io::Result<()>;

/// Visits this program's trees in some directories.
fn walk_own(dirs: &[PathBuf], visit: Visitor<'_>) -> io::Result<()> {
    for entry in dirs.iter().flat_map(fs::read_dir).flatten().flatten() {
        if OWN_NAMES.iter().any(|start| entry.file_name().as_bytes().starts_with(start.as_bytes())) {
            walk(CWD, entry.path().as_os_str(), visit)?;
        }
    }
    Ok(())
}

/// Visits a tree from the bottom up. It follows no link, even if the service replaces an entry meanwhile.
fn walk(parent: BorrowedFd<'_>, name: &OsStr, visit: Visitor<'_>) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match openat(parent, name, flags, Mode::empty()) {
        // It is gone, a link or a socket.
        Err(Errno::NOENT | Errno::LOOP | Errno::NXIO | Errno::OPNOTSUPP) => return Ok(()),
        opened => File::from(opened?),
    };
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        let names = Dir::read_from(&file)?.map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).into()));
        for name in names.collect::<io::Result<Vec<OsString>>>()?.iter().filter(|name| *name != "." && *name != "..") {
            walk(file.as_fd(), name, visit)?;
        }
    }
    visit(&file, &metadata)
}
