//! Lists the files that some paths lead to.

use std::{
    collections::HashSet,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use regex_automata::meta::Regex;

use super::{InputError, skip::SkipReason};

/// A file, and what to do with it.
pub(super) struct Candidate {
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
}

#[derive(PartialEq, Eq)]
pub(super) enum Kind {
    Stdin,
    /// The user named it, so it must hold manifests.
    Named,
    /// It is in a directory, and its content decides.
    Found,
    Skipped(SkipReason),
    /// With the cause.
    Unreadable(String),
}

impl Candidate {
    /// Returns what reports call the file.
    pub(super) fn name(&self) -> String {
        if self.kind == Kind::Stdin { "stdin".to_owned() } else { self.path.display().to_string() }
    }
}

/// Returns each file once: the paths in their order, and a directory's entries by name.
pub(super) fn candidates(paths: &[PathBuf], ignored: &[Regex]) -> Result<Vec<Candidate>, InputError> {
    let mut walk = Walk { ignored, named: HashSet::new(), seen: HashSet::new(), found: Vec::new() };
    let mut operands = Vec::new();
    for path in paths {
        let metadata = (path.as_os_str() != "-").then(|| fs::metadata(path)).transpose();
        let metadata = metadata.map_err(|error| InputError::Path(path.display().to_string(), error))?;
        walk.named.extend(metadata.as_ref().map(id));
        operands.push((path, metadata));
    }
    let mut has_stdin = false;
    for (path, metadata) in operands {
        match metadata {
            Some(metadata) => walk.visit(path.clone(), &metadata),
            None if std::mem::replace(&mut has_stdin, true) => {}
            None => walk.push(path.clone(), Kind::Stdin),
        }
    }
    Ok(walk.found)
}

/// The device and inode.
type FileId = (u64, u64);

fn id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

struct Walk<'a> {
    ignored: &'a [Regex],
    named: HashSet<FileId>,
    /// Also ends a loop of symbolic links.
    seen: HashSet<FileId>,
    found: Vec<Candidate>,
}

impl Walk<'_> {
    fn visit(&mut self, path: PathBuf, metadata: &Metadata) {
        let is_named = self.named.contains(&id(metadata));
        if self.seen.contains(&id(metadata)) {
            return;
        }
        // What is skipped for its name does not count as seen, because a link may give it a better one.
        if self.is_ignored(&if metadata.is_dir() { path.join("") } else { path.clone() }) {
            return self.push(path, Kind::Skipped(SkipReason::Ignored));
        }
        let is_wanted = is_named || metadata.is_dir() || metadata.is_file() && has_manifest_extension(&path);
        if !is_wanted {
            return self.push(path, Kind::Skipped(SkipReason::NotManifest));
        }
        self.seen.insert(id(metadata));
        if metadata.is_dir() {
            self.enter(path);
        } else {
            self.push(path, if is_named { Kind::Named } else { Kind::Found });
        }
    }

    fn enter(&mut self, directory: PathBuf) {
        let names = fs::read_dir(&directory)
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>, _>>());
        let mut names = match names {
            Ok(names) => names,
            Err(error) => return self.push(directory, Kind::Unreadable(error.to_string())),
        };
        names.sort();
        for name in names {
            let is_hidden = name.as_encoded_bytes().starts_with(b".");
            let path = if directory == Path::new(".") { name.into() } else { directory.join(name) };
            match fs::metadata(&path) {
                Ok(metadata) if metadata.is_dir() && is_hidden => {}
                Ok(metadata) => self.visit(path, &metadata),
                Err(_) if self.is_ignored(&path) => self.push(path, Kind::Skipped(SkipReason::Ignored)),
                Err(_) if path.is_symlink() && !has_manifest_extension(&path) => {
                    self.push(path, Kind::Skipped(SkipReason::NotManifest));
                }
                Err(error) => self.push(path, Kind::Unreadable(error.to_string())),
            }
        }
    }

    fn is_ignored(&self, path: &Path) -> bool {
        self.ignored.iter().any(|pattern| pattern.is_match(path.as_os_str().as_encoded_bytes()))
    }

    fn push(&mut self, path: PathBuf, kind: Kind) {
        self.found.push(Candidate { path, kind });
    }
}

fn has_manifest_extension(path: &Path) -> bool {
    path.extension().is_some_and(|found| ["yaml", "yml", "json"].iter().any(|known| found.eq_ignore_ascii_case(known)))
}
