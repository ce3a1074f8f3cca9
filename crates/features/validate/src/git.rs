//! What git knows of a tree: its root, what it ignores, its remotes, and earlier revisions.

use std::{
    collections::{BTreeSet, HashSet},
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use crate::program;

/// The size in bytes of the largest `.gitmodules` that is read.
const MAX_GITMODULES: u64 = 16 << 20;

/// Returns the root of the work tree that a path is in.
pub(crate) fn root(path: &Path) -> Option<PathBuf> {
    path.canonicalize().ok()?.ancestors().find(|directory| directory.join(".git").exists()).map(Path::to_owned)
}

/// Returns whether a path ends in `.git`, also on a file system that ignores case.
pub(crate) fn is_metadata(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.eq_ignore_ascii_case(".git"))
}

/// It must run at the root. Any other directory could be made to look like a repository, with its own configuration.
fn git(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root).args(["-c", "core.fsmonitor=false", "-c", "core.splitIndex=false"]).args(arguments);
    command
}

/// Returns the ignored files and directories below a directory, relative to it. Without git there are none.
pub(crate) fn ignored(directory: &Path) -> HashSet<PathBuf> {
    let Some((root, directory)) = root(directory).zip(directory.canonicalize().ok()) else { return HashSet::new() };
    let list = git(&root, &["ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"]);
    let listed = program::output(list).unwrap_or_default();
    let paths = listed.split(|byte| *byte == 0).map(|name| root.join(OsStr::from_bytes(name)));
    let paths = paths.filter(|path| *path != directory);
    paths.filter_map(|path| path.strip_prefix(&directory).ok().map(Path::to_owned)).collect()
}

/// Returns the root of the repository that has an entry of a directory, and the way from there.
fn locate(directory: &Path, name: &OsStr) -> Option<(PathBuf, PathBuf)> {
    let root = root(directory)?;
    let inside = Path::new(".").join(directory.canonicalize().ok()?.strip_prefix(&root).ok()?).join(name);
    Some((root, inside))
}

/// Returns whether an entry of a directory is ignored and not tracked.
pub(crate) fn is_ignored(directory: &Path, name: &OsStr) -> bool {
    let Some((root, inside)) = locate(directory, name) else { return false };
    let all = ignored(&root);
    inside.ancestors().any(|part| part.strip_prefix(".").is_ok_and(|part| all.contains(part)))
}

/// Returns whether a name is a revision, and also a path that the repository itself has put in the working directory.
pub(crate) fn is_ambiguous(name: &str) -> bool {
    let first = Path::new(name).iter().next().unwrap_or_default();
    let Some((root, inside)) = locate(Path::new("."), first) else { return false };
    let mut tracked = git(&root, &["--literal-pathspecs", "ls-files", "--error-unmatch", "--"]);
    tracked.arg(inside);
    program::output(git(&root, &["ls-tree", "--", name])).is_ok() && program::output(tracked).is_ok()
}

/// Returns the content that a file of a directory had in a revision, or `None` if it was not there.
pub(crate) fn show(directory: &Path, name: &OsStr, revision: &str) -> Result<Option<Vec<u8>>, String> {
    let (root, inside) = locate(directory, name).ok_or("it is not in a repository")?;
    let mut list = git(&root, &["--literal-pathspecs", "ls-tree", "--", revision]);
    list.arg(inside);
    match String::from_utf8_lossy(&program::output(list)?).split_whitespace().collect::<Vec<_>>()[..] {
        [] => Ok(None),
        ["100644" | "100755", _, id, ..] => program::output(git(&root, &["cat-file", "blob", id])).map(Some),
        _ => Err("it is not a regular file".to_owned()),
    }
}

/// Returns the URL of each remote.
pub(crate) fn remotes(root: &Path) -> Vec<String> {
    let listed = program::output(git(root, &["config", "--get-regexp", r"^remote\..*\.url$"])).unwrap_or_default();
    String::from_utf8_lossy(&listed).lines().filter_map(|line| Some(line.split_once(' ')?.1.to_owned())).collect()
}

/// Returns the branch that is checked out, and the default one of `origin`, as far as they are known.
pub(crate) fn branches(root: &Path) -> Vec<String> {
    let target = |name| program::output(git(root, &["symbolic-ref", "--short", name])).ok();
    let targets = ["HEAD", "refs/remotes/origin/HEAD"].into_iter().filter_map(target);
    targets.map(|name| String::from_utf8_lossy(&name).trim().trim_start_matches("origin/").to_owned()).collect()
}

/// Returns the name in a repository's URL, which its forks and mirrors share, and its owner.
pub(crate) fn name_and_owner(url: &str) -> [String; 2] {
    // Azure has `_git` between them, except over SSH.
    let mut parts =
        url.trim_end_matches('/').trim_end_matches(".git").rsplit(['/', ':']).filter(|part| *part != "_git");
    [(); 2].map(|()| parts.next().unwrap_or_default().to_lowercase())
}

/// Writes the files of a revision and of its submodules below `scratch`. Returns their root, and the submodules of the
/// work tree that lack their commit. No repository changes.
pub(crate) fn check_out(root: &Path, revision: &str, scratch: &Path) -> Result<(PathBuf, Vec<PathBuf>), String> {
    let (tree, index, mut missing) = (scratch.join("tree"), scratch.join("index"), Vec::new());
    let mut due = vec![(root.to_owned(), tree.clone(), revision.to_owned())];
    while let Some((repository, to, commit)) = due.pop() {
        // This marks a root.
        std::fs::create_dir_all(to.join(".git")).map_err(|error| error.to_string())?;
        let run = |at: &Path, arguments: &[&str]| {
            let mut command = git(at, arguments);
            if at != root {
                // In a hook, these name the outer repository.
                command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
            }
            command.env("GIT_INDEX_FILE", &index);
            program::output(command)
        };
        run(&repository, &["read-tree", "--no-recurse-submodules", "--", &commit])?;
        run(&repository, &["checkout-index", "--all", &format!("--prefix={}/", to.display())])?;
        let is_real = |path: &PathBuf| path.canonicalize().is_ok_and(|real| real == *path);
        let is_checked_out = |path: &PathBuf| is_real(path) && path.join(".git").exists();
        let mut current = submodules(&repository);
        current.retain(is_checked_out);
        for (path, commit) in gitlinks(&run(&repository, &["ls-files", "-z", "--stage"])?) {
            let (same, copy) = (Some(repository.join(path)).filter(is_checked_out), to.join(path));
            // It may have moved since.
            match same.iter().chain(&current).find(|at| run(at, &["cat-file", "-e", commit]).is_ok()) {
                Some(found) if is_real(&copy) => due.push((found.clone(), copy, commit.to_owned())),
                _ => missing.extend(same.clone()),
            }
        }
    }
    Ok((tree, missing))
}

/// Returns the directories that the `.gitmodules` of a work tree lists.
pub(crate) fn submodules(root: &Path) -> Vec<PathBuf> {
    let file = root.join(".gitmodules");
    if !file.symlink_metadata().is_ok_and(|about| about.is_file() && about.len() <= MAX_GITMODULES) {
        return Vec::new();
    }
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let paths = text.lines().filter_map(|line| line.split_once('=')).filter(|(key, _)| key.trim() == "path");
    let paths: BTreeSet<_> = paths.map(|(_, path)| root.join(path.trim())).collect();
    paths.into_iter().filter(|path| path.starts_with(root) && path != root).collect()
}

/// Returns the path and the commit of each submodule in the output of `git ls-files -z --stage`.
fn gitlinks(listed: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    listed.split(|byte| *byte == 0).filter_map(|entry| {
        let (commit, path) = str::from_utf8(entry).ok()?.strip_prefix("160000 ")?.split_once(" 0\t")?;
        Some((path, commit))
    })
}
