//! The files of a repaired data directory beside its store.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, symlink},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use assembly::chain::stores::EMBEDDED;
use platform::owner::Owner;

/// The directories that a server needs. Others hold forks, backups or replaced installations.
const DIRECTORIES: [&str; 2] = ["pki", "flag-files"];
/// The size of the largest file that is taken for a part of the configuration, in bytes.
const MAX_FILE: u64 = 4 << 20;

/// Copies the keys, the recorded flags and the other small files of a data directory. Returns what it leaves out.
pub(super) fn copy_installation(old: &Path, new: &Path) -> Result<Vec<PathBuf>> {
    let mut left_out = Vec::new();
    for entry in fs::read_dir(old).with_context(|| format!("cannot read {}", old.display()))? {
        let name = entry?.file_name();
        let path = old.join(&name);
        if name == EMBEDDED || name == "lost+found" {
            continue;
        }
        match !path.is_dir() || path.is_symlink() || DIRECTORIES.iter().any(|dir| name == *dir) {
            true => copy(&path, &new.join(&name), old, &mut left_out)?,
            false => left_out.push(path),
        }
    }
    Ok(left_out)
}

/// Copies a tree that lies in `root`, except for what is large or cannot be read. Links are not followed, because root
/// may be copying for another user.
fn copy(from: &Path, to: &Path, root: &Path, left_out: &mut Vec<PathBuf>) -> Result<()> {
    let failed = || format!("cannot copy {}", from.display());
    match from.symlink_metadata() {
        Ok(found)
            if found.is_dir()
                && let Ok(entries) = fs::read_dir(from) =>
        {
            DirBuilder::new().mode(0o700).create(to).with_context(failed)?;
            for entry in entries.flatten() {
                copy(&entry.path(), &to.join(entry.file_name()), root, left_out)?;
            }
        }
        Ok(found)
            if found.is_symlink()
                && let Ok(target) = fs::read_link(from) =>
        {
            // A relative link that leaves the directory would not survive the move.
            let outside = from.canonicalize().ok().filter(|target| !target.starts_with(root));
            symlink(outside.filter(|_| target.is_relative()).unwrap_or(target), to).with_context(failed)?;
        }
        Ok(found)
            if found.is_file()
                && found.len() <= MAX_FILE
                && let Ok(content) = fs::read(from) =>
        {
            fs::write(to, content).and_then(|()| fs::set_permissions(to, found.permissions())).with_context(failed)?;
        }
        Ok(found) if found.file_type().is_socket() => {}
        _ => left_out.push(from.to_owned()),
    }
    Ok(())
}

/// Durably moves the entries of `built` into `dir`, the store last, and gives all of them to `owner`.
pub(super) fn install(built: &Path, dir: &Path, owner: Option<Owner>) -> Result<()> {
    let install = || {
        let mut names = fs::read_dir(built)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        names.sort_by_key(|name| name == EMBEDDED);
        for name in &names {
            owner.map_or(Ok(()), |owner| owner.give(&built.join(name)))?;
            sync_tree(&built.join(name))?;
        }
        for name in names {
            fs::rename(built.join(&name), dir.join(&name))?;
            File::open(dir)?.sync_all()?;
        }
        owner.map_or(Ok(()), |owner| owner.give_entry(dir))?;
        File::open(dir)?.sync_all()
    };
    install().with_context(|| format!("cannot write to {}", dir.display()))
}

fn sync_tree(path: &Path) -> io::Result<()> {
    let found = path.symlink_metadata()?;
    if found.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync_tree(&entry?.path()))?;
    }
    if found.is_symlink() { Ok(()) } else { File::open(path)?.sync_all() }
}
