//! `--mount`: gives the program a root directory that is the machine's, with the volumes at their real paths.
//!
//! A user cannot create `/var/run/secrets`. So each directory on the way to a volume is made anew in a skeleton, and
//! its other entries are mounted into that. The mounts exist only in the program's own namespace.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use crate::volumes::Mount;

const UNSHARE: [&str; 5] = ["unshare", "--user", "--map-root-user", "--mount", "--propagation=private"];
/// Mounts the pairs of paths before `--`, and runs the rest. An entry of `/tmp` may have gone in the meantime.
const SCRIPT: &str = r#"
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

/// Builds the skeleton for the volumes below `root`, and returns the words to put before the program.
pub(crate) fn wrapper(mounts: &[Mount], root: &Path, skeleton: &Path) -> io::Result<Vec<OsString>> {
    let mut volumes = BTreeMap::new();
    for mount in mounts {
        let path = Path::new("/").join(&mount.path);
        // An empty volume at `/tmp` would hide the developer's files.
        if mount.is_from_api() || !path.exists() {
            volumes.insert(resolved(&path), root.join(&mount.path));
        }
    }
    let mut words: Vec<OsString> = UNSHARE.into_iter().chain(["sh", "-c", SCRIPT, "run-as"]).map(Into::into).collect();
    mirror(Path::new("/"), skeleton, &volumes, &mut words)?;
    words.extend(["--".into(), "unshare".into(), "--root".into(), skeleton.into()]);
    words.extend(["--wd".into(), std::env::current_dir()?.into(), "--".into()]);
    Ok(words)
}

/// Follows the links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let through = |base: &Path| Some(base.canonicalize().ok()?.iter().chain(path.strip_prefix(base).ok()?).collect());
    path.ancestors().find_map(through).unwrap_or_else(|| path.to_owned())
}

/// Makes `copy` stand for `path`, and adds the sources and targets of the mounts that this takes.
fn mirror(path: &Path, copy: &Path, volumes: &BTreeMap<PathBuf, PathBuf>, pairs: &mut Vec<OsString>) -> io::Result<()> {
    let below = volumes.keys().filter_map(|volume| volume.strip_prefix(path).ok()?.iter().next());
    let mut names: BTreeSet<OsString> = below.map(Into::into).collect();
    if names.is_empty() || volumes.contains_key(path) {
        let source = volumes.get(path).map_or(path, PathBuf::as_path);
        if let Ok(target) = source.read_link() {
            return symlink(target, copy);
        }
        pairs.extend([source.into(), copy.into()]);
        return if source.is_dir() { fs::create_dir(copy) } else { fs::write(copy, "") };
    }
    fs::create_dir(copy)?;
    names.extend(path.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name()));
    names.iter().try_for_each(|name| mirror(&path.join(name), &copy.join(name), volumes, pairs))
}
