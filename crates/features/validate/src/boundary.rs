//! The files that a repository may lead to. Every path that comes from one is checked here before it is read.

use std::{
    collections::BTreeSet,
    env,
    io::{self, ErrorKind},
    path::{Component, Path, PathBuf},
};

use crate::{error::CheckError, git};

/// The most links in one path, as on Linux.
const MAX_LINKS: usize = 40;

/// Ends a sentence about a path that is refused.
pub(crate) const LEADS_OUTSIDE: &str = "leads outside the repository's files; see --allow-read";

/// Files and directories, with all below them but `.git`, where a CI job keeps its token.
#[derive(Clone, Debug, Default)]
pub(crate) struct Boundary {
    /// Canonical.
    roots: BTreeSet<PathBuf>,
}

impl Boundary {
    /// Returns one that also has these paths.
    pub(crate) fn with(&self, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Boundary {
        let more = paths.into_iter().filter_map(|path| path.as_ref().canonicalize().ok());
        Boundary { roots: self.roots.iter().cloned().chain(more).collect() }
    }

    /// Returns one that also has these paths, and the repositories that they are in.
    pub(crate) fn around(&self, paths: &[impl AsRef<Path>]) -> Boundary {
        self.with(paths).with(paths.iter().filter_map(|path| git::root(path.as_ref())))
    }

    pub(crate) fn roots(&self) -> impl Iterator<Item = &PathBuf> {
        self.roots.iter()
    }

    /// Returns whether a path leads inside. It need not exist.
    pub(crate) fn contains(&self, path: &Path) -> bool {
        let Some(path) = resolved(path) else { return false };
        let nearest = path.ancestors().find(|parent| self.roots.contains(*parent) || git::is_metadata(parent));
        nearest.is_some_and(|parent| self.roots.contains(parent))
    }

    /// Fails unless a path leads inside.
    pub(crate) fn check(&self, path: &Path) -> io::Result<()> {
        if self.contains(path) { Ok(()) } else { Err(io::Error::other(format!("{} {LEADS_OUTSIDE}", path.display()))) }
    }

    /// Returns whether `from` is the repository's, and `to` is not.
    pub(crate) fn is_crossed(&self, from: &Path, to: &Path) -> bool {
        self.contains(from) && !self.contains(to)
    }
}

/// Checks a path that the user names, which a pull request may have replaced by a link.
///
/// # Errors
/// A repository's link on the way leads out of it, and not to one of the `allowed` paths.
pub fn check_links(path: &Path, allowed: &[PathBuf]) -> Result<(), CheckError> {
    // A final slash would hide a link.
    let path: PathBuf = Path::new(".").join(path).components().collect();
    for link in path.ancestors().filter(|part| part.is_symlink()) {
        let Some((directory, name)) = link.parent().zip(link.file_name()) else { continue };
        let Some(root) = git::root(directory) else { continue };
        // A link that git ignores and does not track is a build's, such as Nix's `result`.
        if !Boundary::default().with(allowed).with([root]).contains(link) && !git::is_ignored(directory, name) {
            return Err(CheckError(format!("the link {} {LEADS_OUTSIDE}", link.display())));
        }
    }
    Ok(())
}

/// Follows the links in a path, also those to something missing. Returns `None` if it is not certain where it leads.
fn resolved(path: &Path) -> Option<PathBuf> {
    let mut place = if path.is_absolute() { PathBuf::new() } else { env::current_dir().ok()? };
    follow(&mut place, path, &mut 0)?;
    Some(place)
}

fn follow(place: &mut PathBuf, path: &Path, links: &mut usize) -> Option<()> {
    for part in path.components().filter(|part| *part != Component::CurDir) {
        if part == Component::ParentDir {
            place.pop();
            continue;
        }
        place.push(part);
        // The links in /proc lead elsewhere for each process.
        if place == Path::new("/proc") || *links > MAX_LINKS {
            return None;
        }
        match place.read_link().map_err(|error| error.kind()) {
            Ok(target) => {
                *links += 1;
                place.pop();
                follow(place, &target, links)?;
            }
            Err(ErrorKind::InvalidInput | ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(_) => return None,
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    /// Tries every path of up to four steps.
    #[test]
    fn agrees_with_the_kernel() {
        let top = tempfile::tempdir().unwrap();
        let root = top.path().canonicalize().unwrap().join("a/b/c/tree");
        for directory in ["dir/dir", ".git", "../tree2"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        for (link, target) in [("in", "dir/dir"), ("out", "../tree2"), ("dir/in", "../out"), ("dir/out", "../.git")] {
            symlink(target, root.join(link)).unwrap();
        }
        let (boundary, mut paths, mut counts) = (Boundary::default().with([&root]), vec![root.clone()], [0, 0]);
        for _ in 0..4 {
            let steps = ["..", ".", "dir", "in", "out", ".git", "tree", "tree2"];
            paths =
                paths.iter().flat_map(|path| steps.map(|step| path.join(step))).filter(|path| path.exists()).collect();
            for path in &paths {
                let real = path.canonicalize().unwrap();
                let is_inside = real.starts_with(&root) && !real.ends_with(".git");
                assert_eq!(boundary.contains(path), is_inside, "{path:?}");
                assert_eq!(boundary.contains(&path.join("missing")), is_inside, "{path:?}");
                counts[usize::from(is_inside)] += 1;
            }
        }
        assert!(counts.iter().all(|count| *count > 50), "{counts:?}");
        for (link, target) in [("loop", "loop"), ("dangling", "../missing")] {
            symlink(target, root.join(link)).unwrap();
            assert!(!boundary.contains(&root.join(link)));
        }
    }
}
