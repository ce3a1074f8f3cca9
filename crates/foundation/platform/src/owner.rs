//! Gives the files that root creates to the user who owns the data directory.

use std::{
    ffi::{OsStr, OsString},
    fs::{File, Metadata},
    io,
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, fchown, lchown},
        },
    },
    path::Path,
};

use rustix::{
    fs::{CWD, Dir, Mode, OFlags, openat},
    io::Errno,
};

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
        let data_dir = std::path::absolute(data_dir).ok().filter(|_| crate::is_root())?;
        let (store, pki) = (data_dir.join("store"), data_dir.join("pki"));
        let found = [&*store, &*pki].into_iter().chain(data_dir.ancestors()).find_map(|path| path.metadata().ok())?;
        (found.uid() != 0).then(|| Owner { user: found.uid(), group: found.gid() })
    }

    /// Gives away a new file, socket or directory, with everything in it.
    pub fn give(self, path: &Path) -> io::Result<()> {
        walk(path, &mut |file, metadata| self.give_open(file, metadata))?;
        self.give_entry(path)
    }

    /// Gives away a new directory without its content.
    pub fn give_entry(self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.user), Some(self.group))
    }

    /// Gives away an open file or directory, if it belongs to root.
    pub fn give_open(self, file: &File, metadata: &Metadata) -> io::Result<()> {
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

/// Receives each file and directory of a [`walk`].
pub type Visitor<'a> = &'a mut dyn FnMut(&File, &Metadata) -> io::Result<()>;

/// Visits a tree from the bottom up. It follows no link, even if the service replaces an entry meanwhile.
pub fn walk(path: &Path, visit: Visitor<'_>) -> io::Result<()> {
    walk_at(CWD, path.as_os_str(), visit)
}

fn walk_at(parent: BorrowedFd<'_>, name: &OsStr, visit: Visitor<'_>) -> io::Result<()> {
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
            walk_at(file.as_fd(), name, visit)?;
        }
    }
    visit(&file, &metadata)
}
