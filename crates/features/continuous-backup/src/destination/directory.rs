//! `file://`: a directory, usually on another machine's disk.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind::NotFound, Read, Seek as _, SeekFrom},
    ops::Range,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;

use super::Destination;
use crate::names::format_of;

/// The extension of a file until it is complete.
const PARTIAL: &str = "partial";
/// The levels of directories in a name.
const DEPTH: usize = 4;

pub(super) struct Directory(pub(super) PathBuf);

impl Destination for Directory {
    fn put(&self, name: &str, content: &mut dyn Read, _size: u64) -> Result<()> {
        let path = self.0.join(name);
        let (dir, partial) = (path.parent().unwrap_or(&self.0), path.with_extension(PARTIAL));
        let mut write = || {
            let missing = dir.ancestors().take_while(|dir| !dir.exists()).count();
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
            io::copy(content, &mut file)?;
            file.sync_all()?;
            fs::rename(&partial, &path)?;
            dir.ancestors().take(missing + 1).try_for_each(|dir| File::open(dir)?.sync_all())
        };
        write().inspect_err(|_| drop(fs::remove_file(&partial))).with_context(|| dir.display().to_string())
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>> {
        let Some(mut file) = existing(File::open(self.0.join(name)))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(range.start))?;
        file.take(range.end - range.start).read_to_end(&mut bytes)?;
        Ok(Some(bytes.into()))
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        let dir = self.0.join(directory);
        let entries = existing(fs::read_dir(&dir)).with_context(|| dir.display().to_string())?;
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            let name = Path::new(directory).join(entry.file_name()).to_string_lossy().into_owned();
            // Others, such as lost+found, may be unreadable.
            if format_of(&format!("{name}/")).is_none() {
                continue;
            }
            match existing(entry.path().metadata())? {
                Some(found) if found.is_file() => visit(&name, found.len()),
                Some(found) if found.is_dir() && name.matches('/').count() < DEPTH => self.list(&name, visit)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn delete(&self, names: Vec<String>) -> Result<()> {
        for name in &names {
            existing(fs::remove_file(self.0.join(name))).with_context(|| name.clone())?;
        }
        let Some(last) = names.last().map(|name| self.0.join(name)) else { return Ok(()) };
        // What a killed server left goes with its chain, and so do the directories once they are empty.
        let rest = last.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten().flatten();
        for path in rest.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == PARTIAL)) {
            let _ = fs::remove_file(path);
        }
        let _ = last.ancestors().skip(1).take(2).try_for_each(fs::remove_dir);
        Ok(())
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.0)
    }
}

fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == NotFound => Ok(None),
        result => result.map(Some),
    }
}
