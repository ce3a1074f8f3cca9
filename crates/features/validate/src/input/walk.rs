//! Lists the files that some paths lead to.

use std::{
    collections::HashSet,
    fs::{self, Metadata},
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use regex_automata::meta::Regex;

use super::{InputError, skip::SkipReason};
use crate::{
    boundary::Boundary,
    git,
    kustomization::{self, Role},
};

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
    /// A link that leads out of the boundary.
    Outside,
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
pub(super) fn candidates(
    boundary: &Boundary,
    paths: &[PathBuf],
    ignored: &[Regex],
) -> Result<Vec<Candidate>, InputError> {
    let mut walk = Walk { boundary, ignored, named: HashSet::new(), seen: HashSet::new(), found: Vec::new() };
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

/// Returns the files of any type below a canonical directory, relative to it, without what git ignores.
pub(crate) fn files(directory: &Path) -> Vec<PathBuf> {
    let boundary = Boundary::default().with([directory]);
    let (ignored, all) =
        (git::ignored(directory), candidates(&boundary, &[directory.to_owned()], &[]).unwrap_or_default());
    let files = all
        .iter()
        .filter(|found| found.path.is_file() && (!found.path.is_symlink() || boundary.contains(&found.path)))
        .filter_map(|found| found.path.strip_prefix(directory).ok());
    files.filter(|file| !file.ancestors().any(|part| ignored.contains(part))).map(Path::to_owned).collect()
}

/// Skips what git ignores in the directories among `paths`, unless that is all of one: it is then a build's output.
pub(super) fn skip_untracked(paths: &[PathBuf], candidates: &mut [Candidate]) {
    for directory in paths.iter().filter(|path| path.is_dir()) {
        let (ignored, start) =
            (git::ignored(directory), if directory == Path::new(".") { Path::new("") } else { directory });
        let found = candidates.iter_mut().filter(|found| {
            matches!(found.kind, Kind::Found | Kind::Outside | Kind::Unreadable(_)) && found.path.starts_with(start)
        });
        let is_ignored = |path: &Path| path.ancestors().any(|part| ignored.contains(part));
        let (skipped, kept): (Vec<_>, Vec<_>) =
            found.partition(|found| found.path.strip_prefix(start).is_ok_and(is_ignored));
        skipped
            .into_iter()
            .filter(|_| !kept.is_empty())
            .for_each(|found| found.kind = Kind::Skipped(SkipReason::Untracked));
    }
}

/// Skips the links to the outside that git ignores. They are a build's, such as Nix's `result`.
pub(super) fn skip_untracked_links(candidates: &mut [Candidate]) {
    for found in candidates.iter_mut().filter(|found| found.kind == Kind::Outside) {
        let path = Path::new(".").join(&found.path);
        if path.parent().zip(path.file_name()).is_some_and(|(directory, name)| git::is_ignored(directory, name)) {
            found.kind = Kind::Skipped(SkipReason::Untracked);
        }
    }
}

/// Skips the files that kustomizations use, but never as resources.
pub(super) fn skip_patches(boundary: &Boundary, candidates: &mut [Candidate]) {
    let files = candidates.iter().filter(|found| kustomization::is_named(&found.path) && found.path.is_file());
    let (resources, others): (Vec<_>, Vec<_>) = files
        .flat_map(|file| kustomization::local_paths(boundary, &file.path))
        .partition(|(role, _)| *role == Role::Resource);
    let mut inputs: HashSet<_> = others.into_iter().map(|(_, path)| path).collect();
    for (_, path) in &resources {
        inputs.remove(path);
    }
    for found in candidates.iter_mut().filter(|found| found.kind == Kind::Found && !inputs.is_empty()) {
        if found.path.canonicalize().is_ok_and(|path| inputs.contains(&path)) {
            found.kind = Kind::Skipped(SkipReason::Patch);
        }
    }
}

/// The device and inode.
type FileId = (u64, u64);

fn id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

struct Walk<'a> {
    boundary: &'a Boundary,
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
        if !is_named && path.is_symlink() && !self.boundary.contains(&path) {
            return self.push(path, Kind::Outside);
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
                Err(error) if path.is_symlink() && !has_manifest_extension(&path) => {
                    let is_dangling = error.kind() == ErrorKind::NotFound;
                    let reason = if is_dangling { SkipReason::NotManifest } else { SkipReason::UnreadableLink };
                    self.push(path, Kind::Skipped(reason));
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
