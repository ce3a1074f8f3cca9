//! Restores a verified file into a data directory.
//!
//! The directory may be a mount point or a link, so it is never replaced itself. The new installation is built inside
//! it, in [`STAGING`], and moved into place entry by entry. The old store leaves first and the new store arrives last.
//! So whenever the process is killed, the directory has either a whole installation, or [`STAGING`] and no store,
//! which [`refuse_interrupted_restore`] recognizes. A store on its own disk is built and swapped there in the same way.

mod store_disk;

use std::{
    fs::{self, DirBuilder, File},
    io::Write as _,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, symlink},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use configuration::record::{CERTIFICATE_FILES, RECORD, Record};
use jiff::Timestamp;
use pki::{DataDirLock, Revocations};
use platform::owner::Owner;
use storage::{
    Store as _,
    embedded::{self, Embedded, EmbeddedOptions},
};

use super::{
    MIGRATED, Observer, PKI, REPAIR_STAGING, STAMP, STORE, Verified,
    archive::{self, Contents, Manifest},
    cannot, check_space,
    files::FLAG_FILES,
    parent, references,
    replaced_keys::{self, KeptKey, LaterKeys, ReplacedKeys},
    revocations, sync_dir,
};

const STAGING: &str = "restore.partial";
/// The entries of a data directory that a bare snapshot replaces, and the further ones that a backup replaces.
const STATE: [&str; 2] = [STORE, MIGRATED];
const KEYS: [&str; 4] = [PKI, FLAG_FILES, RECORD, "admin.kubeconfig"];

/// What to do with a data directory that is not empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// Fail, and change nothing.
    Refuse,
    /// Keep it under another name.
    MoveAside,
}

/// What a continuous backup knows of the time after the restored moment.
#[derive(Default)]
pub struct LaterBackups {
    /// The revocations of all branches.
    pub revocations: Revocations,
    /// The keys of the branches that went on after that moment, the most recently written first.
    pub keys: Vec<LaterKeys>,
}

/// The outcome of a restore.
pub struct Restored {
    /// The directory that holds what was replaced. A store on its own disk stays there, behind a link in it.
    pub replaced: Option<PathBuf>,
    /// The user ID that owns the restored files.
    pub owner: u32,
    /// The command line of the restored server, unless the file was a bare snapshot or lacks the flags.
    pub record: Option<Record>,
    /// The keys that have replaced the backup's, and stay.
    pub kept_keys: Vec<KeptKey>,
}

/// Fails if a restore or a repair has left the data directory without a store, where a server would begin an empty cluster.
pub fn refuse_interrupted_restore(data_dir: &Path) -> Result<()> {
    ensure!(
        !is_interrupted(data_dir),
        "a restore into {0} is running or was interrupted; run `kube-apiserver restore` again, or remove {0}/{STAGING} \
         to start an empty cluster",
        data_dir.display()
    );
    ensure!(
        !data_dir.join(REPAIR_STAGING).exists() || embedded::holds_store(&data_dir.join(STORE)),
        "a repair into {} is running or was interrupted; empty that directory, and run `kube-apiserver repair` again",
        data_dir.display()
    );
    Ok(())
}

fn is_interrupted(data_dir: &Path) -> bool {
    data_dir.join(STAGING).exists() && !embedded::holds_store(&data_dir.join(STORE))
}

/// Returns the directory to which an interrupted restore has moved `pki/`. If it did not get that far, this may be the
/// directory of an earlier restore.
pub fn moved_aside_keys(data_dir: &Path) -> Option<PathBuf> {
    if !is_interrupted(data_dir) {
        return None;
    }
    let entries = fs::read_dir(data_dir).ok()?.flatten();
    let asides = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("replaced-"));
    // The names begin with the time.
    asides.map(|entry| entry.path()).filter(|dir| dir.join(PKI).exists()).max()
}

/// Restores `file`, which has been verified. Changes nothing if it fails. Blocks.
///
/// A backup also gets the `later` revocations and keys. Returns sentences on the revocations kept and those lost.
pub fn restore(
    file: &Path,
    verified: &Verified,
    data_dir: &Path,
    existing: Existing,
    keys: ReplacedKeys,
    later: &LaterBackups,
    observe: Observer<'_>,
) -> Result<(Restored, Vec<String>)> {
    let data_dir = &std::path::absolute(data_dir).context("--data-dir")?;
    let missing: Vec<_> = data_dir.ancestors().take_while(|dir| dir.symlink_metadata().is_err()).collect();
    let nearest = data_dir.ancestors().nth(missing.len()).unwrap_or(data_dir);
    ensure!(nearest.is_dir(), "{} is not a directory", nearest.display());
    let owner = Owner::of(data_dir);
    let _lock = DataDirLock::acquire(data_dir)?;
    let disk = store_disk::find(data_dir)?;
    let disk = disk.as_deref();
    let is_disk_empty = disk.map(store_disk::files).transpose()?.is_some_and(|it| it.is_empty());
    // A new file system is root's, whoever runs the server.
    let owner = if is_disk_empty { owner.or_else(|| Owner::of(&data_dir.join(PKI))) } else { owner };
    if existing == Existing::Refuse && !is_interrupted(data_dir) {
        refuse_used(data_dir, if is_disk_empty { &["lost+found", STORE] } else { &["lost+found"] })?;
    }
    let mut job =
        Job { file, verified, data_dir, disk, later, keys, notes: Vec::new(), moved: Vec::new(), asides: Vec::new() };
    let (staging, was_interrupted) = (data_dir.join(STAGING), is_interrupted(data_dir));
    let restored = job.run(owner, &missing, observe);
    let is_consistent = restored.is_ok() || (job.undo() && !was_interrupted);
    // The next restore removes what remains.
    if let Some(disk) = disk {
        let _ = fs::remove_dir_all(disk.join(STAGING));
    }
    let _ = fs::remove_dir_all(if is_consistent { staging } else { staging.join("new") });
    if restored.is_err() {
        for dir in missing {
            let _ = fs::remove_dir(dir);
        }
    }
    Ok((restored?, job.notes))
}

/// Creates a data directory that has only the store of `file`, which has been verified. Blocks.
pub fn restore_store(file: &Path, data_dir: &Path, observe: Observer<'_>) -> Result<()> {
    create_store(file, &data_dir.join(STORE), observe)
}

fn refuse_used(data_dir: &Path, unused: &[&str]) -> Result<()> {
    let entries = fs::read_dir(data_dir).map_err(cannot("read", data_dir))?;
    match entries.flatten().map(|entry| entry.file_name()).find(|name| !unused.iter().any(|it| name == it)) {
        None => Ok(()),
        Some(name) => bail!(
            "{} is not empty (it has {}); choose another --data-dir, or pass --force to move the existing \
             installation aside",
            data_dir.display(),
            name.display()
        ),
    }
}

/// A restore under way.
struct Job<'a> {
    file: &'a Path,
    verified: &'a Verified,
    data_dir: &'a Path,
    /// The store's directory, if it is on a disk of its own.
    disk: Option<&'a Path>,
    later: &'a LaterBackups,
    keys: ReplacedKeys,
    /// What became of revocations.
    notes: Vec<String>,
    /// The renames so far.
    moved: Vec<(PathBuf, PathBuf)>,
    /// The directories for what is replaced, at most one on each disk.
    asides: Vec<PathBuf>,
}

impl Job<'_> {
    fn run(&mut self, owner: Option<Owner>, created: &[&Path], observe: Observer<'_>) -> Result<Restored> {
        let aside = moved_aside_keys(self.data_dir).filter(|_| !self.data_dir.join(PKI).exists());
        let staging = self.data_dir.join(STAGING);
        let new = staging.join("new");
        let store = self.disk.map_or_else(|| new.join(STORE), |disk| disk.join(STAGING));
        for dir in [&new, &store] {
            if dir.exists() {
                fs::remove_dir_all(dir).map_err(cannot("remove", dir))?;
            }
        }
        check_space(self.disk.unwrap_or(self.data_dir), self.verified.size.max(self.verified.bytes))?;
        for dir in [&new, &store] {
            DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot("create", dir))?;
        }
        // If this process is killed, the service's user can then repeat the restore, or start on what is in place.
        let hand_over = || {
            let Some(owner) = owner else { return Ok(()) };
            let given = created.iter().chain(&self.disk).try_for_each(|dir| owner.give_entry(dir));
            let given = given.and_then(|()| owner.give(&staging)).and_then(|()| owner.give(&store));
            given.map_err(cannot("change the owner of", &staging))
        };
        hand_over()?;
        sync_dir(self.data_dir)?;
        // The keys come after the long work, in which an interruption is likely.
        create_store(self.file, &store, observe)?;
        sync_tree(&store)?;
        let record = self.write_files(&new, observe)?;
        let mut kept_keys = Vec::new();
        // A bare snapshot leaves `pki/` in place.
        if self.verified.manifest.is_some() {
            self.notes = revocations::carry_over(self.data_dir, &new, &self.later.revocations)?;
            let old = aside.as_deref().unwrap_or(self.data_dir);
            kept_keys = replaced_keys::carry_over(old, &self.later.keys, &new, self.keys)?;
        }
        if let Some(record) = &record {
            // The store keeps a copy, wherever it is.
            record.save(&store).map_err(cannot("write to", &store))?;
        }
        hand_over()?;
        sync_tree(&store)?;
        sync_tree(&new)?;
        let owner = new.metadata().map_err(cannot("read", &new))?.uid();
        observe("moving it into place", 0)?;
        self.swap(&new, &store)?;
        if let [on_disk, in_data_dir] = &self.asides[..] {
            // The link only shows the way.
            let _ = symlink(on_disk, in_data_dir.join(STORE));
        }
        Ok(Restored { replaced: self.asides.last().cloned(), owner, record, kept_keys })
    }

    /// Writes a backup's keys and configuration files, and returns its command line.
    fn write_files(&self, new: &Path, observe: Observer<'_>) -> Result<Option<Record>> {
        if self.verified.manifest.is_none() {
            return Ok(None);
        }
        let file = File::open(self.file).map_err(cannot("read", self.file))?;
        let Contents { manifest, files, .. } = archive::read(file, observe)?;
        for (name, content) in files {
            let path = new.join(name);
            let failed = cannot("write", &path);
            DirBuilder::new().recursive(true).mode(0o700).create(parent(&path)).map_err(failed)?;
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
            file.write_all(&content).map_err(failed)?;
        }
        let record = relocate(&manifest, new, self.data_dir)?;
        if !manifest.has_flags() {
            return Ok(None);
        }
        record.save(new).map_err(cannot("write to", new))?;
        Ok(Some(record))
    }

    fn swap(&mut self, new: &Path, store: &Path) -> Result<()> {
        let (data_dir, disk) = (self.data_dir, self.disk);
        let state = if disk.is_some() { &[MIGRATED][..] } else { &STATE };
        let keys = if self.verified.manifest.is_some() { &KEYS[..] } else { &[] };
        let present = |dir: &Path| -> Vec<String> {
            let names = state.iter().chain(keys).filter(|name| dir.join(name).symlink_metadata().is_ok());
            names.map(|name| (*name).to_owned()).collect()
        };
        if let Some(disk) = disk {
            self.move_aside(disk, &store_disk::files(disk)?)?;
        }
        self.move_aside(data_dir, &present(data_dir))?;
        present(new).iter().rev().try_for_each(|name| self.rename(name, new, data_dir))?;
        if let Some(disk) = disk {
            store_disk::files(store)?.iter().rev().try_for_each(|name| self.rename(name, store, disk))?;
        }
        Ok(())
    }

    /// Moves entries of a directory into a new one inside it.
    fn move_aside(&mut self, dir: &Path, names: &[String]) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        let prefix = format!("replaced-{}-", Timestamp::now().strftime(STAMP));
        let aside = tempfile::Builder::new().prefix(&prefix).rand_bytes(4).tempdir_in(dir);
        let aside = aside.map_err(cannot("write to", dir))?.keep();
        self.asides.push(aside.clone());
        names.iter().try_for_each(|name| self.rename(name, dir, &aside))
    }

    /// Moves an entry durably, so a power failure cannot reorder the moves.
    fn rename(&mut self, name: &str, from: &Path, to: &Path) -> Result<()> {
        let (old, new) = (from.join(name), to.join(name));
        fs::rename(&old, &new).map_err(cannot("move", &old))?;
        self.moved.push((old, new));
        sync_dir(to).and_then(|()| sync_dir(from))
    }

    /// Moves everything back, and returns whether that succeeded.
    fn undo(&self) -> bool {
        let is_undone = self.moved.iter().rev().all(|(old, new)| fs::rename(new, old).is_ok());
        for aside in &self.asides {
            // This fails unless it is empty.
            let _ = fs::remove_dir(aside);
        }
        is_undone
    }
}

/// Makes the configuration files in `new` refer to the restored files, as they will be in `data_dir`. Returns the
/// command line that does the same.
fn relocate(manifest: &Manifest, new: &Path, data_dir: &Path) -> Result<Record> {
    let (listing, record) = (&manifest.listing, manifest.record());
    let restored = |flag: &str, path: &Path| listing.name_of(flag, path).map(|name| data_dir.join(name));
    for path in listing.directories.iter().map(|dir| new.join(&dir.name)) {
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(cannot("create", &path))?;
    }
    for file in listing.files.iter().chain(&listing.referred) {
        let path = new.join(&file.name);
        let content = fs::read(&path).map_err(cannot("read", &path))?;
        let rewritten = references::rewrite(&record, &file.flag, &file.path, &content, |it| restored(&file.flag, it));
        rewritten.map_or(Ok(()), |content| fs::write(&path, content)).map_err(cannot("write", &path))?;
    }
    Ok(record.moved(data_dir, |flag, path| match flag {
        "cert-dir" => Some(restored(flag, &path.join(CERTIFICATE_FILES[0]))?.parent()?.to_owned()),
        _ => restored(flag, path),
    }))
}

/// Creates a store as `--from-snapshot` does: it skips all revisions that clients of the lost server may have seen.
fn create_store(snapshot: &Path, dir: &Path, observe: Observer<'_>) -> Result<()> {
    observe("creating the store", 0)?;
    let options = EmbeddedOptions {
        from_snapshot: Some(snapshot.to_owned()),
        compaction_interval: Duration::ZERO,
        ..EmbeddedOptions::default()
    };
    let store = Embedded::open(dir, options).context("cannot create the store")?;
    tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(store.close());
    Ok(())
}

fn sync_tree(path: &Path) -> Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path).map_err(cannot("read", path))? {
            sync_tree(&entry.map_err(cannot("read", path))?.path())?;
        }
    }
    File::open(path).and_then(|file| file.sync_all()).map_err(cannot("sync", path))
}
