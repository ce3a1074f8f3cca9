//! `--mount`: gives the program a root directory that is the machine's, with the volumes at their real paths.
//!
//! A user cannot create `/var/run/secrets`. So each directory on the way to a missing path is made anew in a skeleton,
//! and its other entries are mounted into that. The mounts exist only in the program's own namespace.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use crate::{options::RunAs, volumes::Mount};

const UNSHARE: [&str; 5] = ["unshare", "--user", "--map-root-user", "--mount", "--propagation=private"];
/// Mounts the pairs of paths before `--`, and runs the rest. An entry of `/tmp` may have gone in the meantime.
///
/// The skeleton comes first. Unless it is unbindable, the temporary directory has a second way to all the machine's files.
const SCRIPT: &str = r#"
mount -n --bind "$1" "$1" && mount -n --make-unbindable "$1" || exit 125
shift
while [ "$1" != -- ]; do
    error=$(mount -n --rbind "$1" "$2" 2>&1) || [ ! -e "$1" ] || { echo "$error" >&2; exit 125; }
    shift 2
done
shift
exec "$@""#;

/// Checks that this machine allows it.
pub(crate) fn check() -> Result<()> {
    const NEEDS: &str = "--mount needs user namespaces and util-linux; without it, the volumes are below $POD_ROOT";
    let tried = Command::new(UNSHARE[0]).args(&UNSHARE[1..]).args(["--root=/", "true"]).output().context(NEEDS)?;
    ensure!(tried.status.success(), "{NEEDS}: {}", String::from_utf8_lossy(&tried.stderr).trim());
    Ok(())
}

/// What covers the machine's files: the source of each mount, by its canonical path.
pub(crate) struct View(BTreeMap<PathBuf, PathBuf>);

impl View {
    /// Places the volumes that are below `root`.
    pub(crate) fn new(mounts: &[Mount], root: &Path, options: &RunAs) -> Result<View> {
        let mounts: Vec<_> = mounts.iter().filter(|mount| !options.host_volumes.contains(mount.name())).collect();
        let (program, mut sources) = (Path::new(&options.command[0]), BTreeMap::new());
        for mount in &mounts {
            // The outer volume's directory has the inner one, and the machine's links below it no longer count.
            if mounts.iter().any(|outer| outer.path != mount.path && mount.path.starts_with(&outer.path)) {
                continue;
            }
            let (name, path) = (mount.name(), resolved(&mount.real_path()));
            let hides_program = program.is_absolute() && program.exists() && resolved(program).starts_with(&path);
            ensure!(
                path.parent().is_some() && (mount.is_from_api() || !hides_program),
                "the volume {name} at {} would hide {}; move the program, or pass --host-volume={name}",
                path.display(),
                program.display()
            );
            sources.insert(path, root.join(&mount.path));
        }
        Ok(View(sources))
    }

    /// Returns the program's path to a directory that it needs. If a volume hides it, that is `other`, because a
    /// program that clears the volume must not find it there.
    pub(crate) fn keep(&mut self, directory: &Path, other: &str) -> PathBuf {
        if !resolved(directory).ancestors().any(|parent| self.0.contains_key(parent)) {
            return directory.to_owned();
        }
        self.0.insert(other.into(), directory.to_owned());
        other.into()
    }

    /// Builds the skeleton, and returns the words to put before the program.
    pub(crate) fn wrapper(mut self, skeleton: &Path) -> io::Result<Vec<OsString>> {
        let working = self.keep(&std::env::current_dir()?, "/.run-as/work");
        let mut missing = BTreeMap::new();
        for (path, source) in &self.0 {
            // A link can lead into another volume, as `/var/run` does into one at `/run`.
            let inside = |outer: &Path| Some(self.0.get(outer)?.join(path.strip_prefix(outer).ok()?));
            if let Some(place) = path.ancestors().skip(1).find_map(inside) {
                make_mount_point(&place, source)?;
            } else if !path.exists() || path.is_dir() != source.is_dir() {
                missing.insert(path.clone(), source.clone());
            }
        }
        let mut words: Vec<OsString> =
            UNSHARE.into_iter().chain(["sh", "-c", SCRIPT, "run-as"]).map(Into::into).collect();
        words.push(skeleton.into());
        mirror(Path::new("/"), skeleton, &missing, &mut words)?;
        for (path, source) in self.0 {
            words.extend([source.into(), skeleton.iter().chain(path.iter().skip(1)).collect::<PathBuf>().into()]);
        }
        words.extend(["--".into(), "unshare".into(), "--root".into(), skeleton.into()]);
        words.extend(["--wd".into(), working.into(), "--".into()]);
        Ok(words)
    }
}

/// Follows the links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let through = |base: &Path| Some(base.canonicalize().ok()?.iter().chain(path.strip_prefix(base).ok()?).collect());
    path.ancestors().find_map(through).unwrap_or_else(|| path.to_owned())
}

/// Makes `copy` stand for `path`, with mount points for what is `missing`. Adds the sources and targets of its mounts.
fn mirror(path: &Path, copy: &Path, missing: &BTreeMap<PathBuf, PathBuf>, pairs: &mut Vec<OsString>) -> io::Result<()> {
    if let Some(source) = missing.get(path) {
        return make_mount_point(copy, source);
    }
    let below = missing.keys().filter_map(|volume| volume.strip_prefix(path).ok()?.iter().next());
    let mut names: BTreeSet<OsString> = below.map(Into::into).collect();
    if names.is_empty() {
        if let Ok(target) = path.read_link() {
            return symlink(target, copy);
        }
        pairs.extend([path.into(), copy.into()]);
        return make_mount_point(copy, path);
    }
    fs::create_dir(copy)?;
    names.extend(path.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name()));
    names.iter().try_for_each(|name| mirror(&path.join(name), &copy.join(name), missing, pairs))
}

fn make_mount_point(place: &Path, source: &Path) -> io::Result<()> {
    if place.exists() {
        return Ok(());
    }
    fs::create_dir_all(place.parent().unwrap_or(place))?;
    if source.is_dir() { fs::create_dir(place) } else { fs::write(place, "") }
}
