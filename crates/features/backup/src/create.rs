//! Creates a backup file. It gets its name only after it has been synced, read back and verified.

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use configuration::{
    config,
    record::{ENCRYPTION, RECORD, Record},
};
use flags::Parsed;
use platform::owner::Owner;
use storage::{
    Store as _,
    embedded::{self, Embedded, EmbeddedOptions, UnsyncedFiles},
};
use tempfile::TempDir;

use super::{
    Keys, MIGRATED, Observer, PKI, STORE, ScratchFile, Verified, archive, cannot, check_space,
    damage::{self, StartErrors},
    files::{Files, Sources, read_root_keys},
    inventory::Inventory,
    keys::KeyPair,
    parent, refuse_interrupted_restore,
    socket::Request,
    sync_dir,
    verify::{verify, verify_each},
};

/// How long to wait for a process that holds the data directory, which may be a server that is starting or stopping.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The name prefix of a [`Draft`]'s directory, and the lock in it.
const TEMPORARY: &str = ".kube-apiserver-backup-";
const DRAFT_LOCK: &str = "lock";
/// The number of bytes written between syncs. The writes of a server on the same disk may wait behind each.
const SYNC_EVERY: usize = 8 << 20;
/// The files that a store consists of, and the one that it can do without.
const STORE_FILES: [&str; 5] = ["FORMAT", "store.redb", "store.journal.0", "store.journal.1", ACKNOWLEDGED];
const ACKNOWLEDGED: &str = "store.acknowledged";
const PUT_BACK: &str = "put the file back, or run `kube-apiserver repair` with --from-backup";

/// Fails if the cluster has moved to etcd, and has left its embedded store behind.
pub fn refuse_outdated_store(data_dir: &Path) -> Result<()> {
    let (store, marker) = (data_dir.join(STORE), data_dir.join(MIGRATED));
    ensure!(
        !marker.exists() || !embedded::holds_store(&store),
        "the embedded store in {} is outdated, because the cluster has moved to etcd; run `etcdctl snapshot save`, and \
         keep copies of the pki directory and of the files that the server's flags name. If you have gone back to that \
         store, remove {}",
        store.display(),
        marker.display()
    );
    Ok(())
}

/// Fails if a stopped server has a file that it could not start with. A running one saves the contents that it uses.
pub fn refuse_damaged_files(flags: &Parsed, start_errors: StartErrors<'_>) -> Result<()> {
    let data_dir = &config::data_dir(flags);
    // The backup itself reports a store that is missing or cannot be locked.
    let locks = embedded::holds_store(&data_dir.join(STORE)).then(|| lock_stopped(data_dir));
    let Some(Ok(Some(_locks))) = locks else { return Ok(()) };
    if let Some(why) = KeyPair::needed(flags, &read_root_keys(data_dir)).iter().find_map(KeyPair::damage) {
        bail!("{why}; {PUT_BACK}");
    }
    let mut files = stopped_files(flags, data_dir)?;
    // The objects are the test of that one.
    files.listing.files.retain(|file| file.flag != ENCRYPTION);
    for found in damage::differences(&files, &Inventory::load(data_dir), start_errors) {
        if let Some(why) = found.damage {
            bail!("{} of --{} is damaged: {why}; {PUT_BACK}", found.path.display(), found.flag);
        }
    }
    Ok(())
}

/// Backs up the data directory of a server with these flags to `target`, whether it runs or not. Blocks.
pub fn backup(flags: &Parsed, target: &Path, observe: Observer<'_>) -> Result<Verified> {
    let owner = prepare(flags, target)?;
    // How far the store compresses is not known yet.
    let mut draft = Draft::new(parent(target), 0, owner)?;
    let verified = fill(flags, &mut draft, observe)?;
    check_missing_keys(&verified, target)?;
    check_losses(&verified, target, observe)?;
    check_damage(&verified, target, observe)?;
    draft.rename(target)?;
    Ok(verified)
}

/// Like [`backup`], to a file without a name in `$TMPDIR`. A stream cannot be read back, so it gets a copy of that.
pub fn backup_to_scratch(flags: &Parsed, observe: Observer<'_>) -> Result<(ScratchFile, Verified)> {
    check_source(&config::data_dir(flags))?;
    let (mut draft, file) = Draft::unnamed(&std::env::temp_dir(), 0).context("set TMPDIR")?;
    Ok((file, fill(flags, &mut draft, observe)?))
}

fn check_source(data_dir: &Path) -> Result<()> {
    refuse_interrupted_restore(data_dir)?;
    let store = data_dir.join(STORE);
    if let Some(error) = fs::read_dir(&store).err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        bail!("{}; run this as the server's user or as root", cannot("read", &store)(error));
    }
    ensure!(embedded::holds_store(&store), "{} holds no store; pass the server's --data-dir", data_dir.display());
    Ok(())
}

/// Checks the data directory and the target, and returns who should get the file.
pub(super) fn prepare(flags: &Parsed, target: &Path) -> Result<Option<Owner>> {
    let data_dir = &config::data_dir(flags);
    check_source(data_dir)?;
    check_target(target, data_dir)?;
    // A backup in one of the service's directories becomes the service's.
    let dir = parent(target).canonicalize()?;
    let is_scheduled = Path::new(&flags.text("backup-dir")).canonicalize().is_ok_and(|it| it == dir);
    Ok(Owner::of(data_dir).filter(|owner| is_scheduled || dir.metadata().is_ok_and(|it| it.uid() == owner.user)))
}

/// Writes the backup of a running or stopped server into a draft, and verifies it.
fn fill(flags: &Parsed, draft: &mut Draft, observe: Observer<'_>) -> Result<Verified> {
    let data_dir = &config::data_dir(flags);
    let store = data_dir.join(STORE);
    let size = STORE_FILES.iter().filter_map(|name| store.join(name).metadata().ok()).map(|file| file.len()).sum();
    let (mut request, since) = (Request::new(data_dir), Instant::now());
    loop {
        if let Some(locks) = lock_stopped(data_dir)? {
            check_space(parent(draft.dir.path()), size)?;
            let files = stopped_files(flags, data_dir)?;
            // The service must not learn what only root can read.
            draft.owner = draft.owner.filter(|owner| files.origins.iter().all(|path| owner.can_read(path)));
            write_stopped(data_dir, files, locks, draft, observe)?;
            break draft.verify(observe);
        }
        observe("waiting for the server", 0)?;
        if let Some(mut stream) = request.poll()? {
            let failed = "cannot copy the backup from the running server";
            copy(&mut stream, draft, "writing the backup", observe).context(failed)?;
            break draft.verify(observe).context("the running server sent no usable backup (its log may say why)");
        }
        ensure!(
            since.elapsed() < ANSWER_TIMEOUT,
            "{} is in use by a process that does not answer, such as an older server or another subcommand; stop it, \
             or save a snapshot with `kubectl get --raw /debug/storage/snapshot` and a copy of the pki directory",
            data_dir.display()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Refuses a target where a backup would destroy something other than an earlier backup.
fn check_target(target: &Path, data_dir: &Path) -> Result<()> {
    let dir = parent(target).canonicalize().map_err(cannot("write to", parent(target)))?;
    for own in [STORE, PKI] {
        let is_inside = data_dir.join(own).canonicalize().is_ok_and(|own| dir.starts_with(own));
        ensure!(!is_inside, "a backup cannot be inside the {own} directory; choose another path");
    }
    let is_name = target != Path::new("-") && !target.as_os_str().as_encoded_bytes().ends_with(b"/");
    ensure!(is_name, "{} is not a file name; a backup is read back, so it needs a file", target.display());
    let Ok(existing) = target.symlink_metadata() else { return Ok(()) };
    let is_replaceable = existing.is_file()
        && (existing.len() == 0 || archive::is_backup(&File::open(target).map_err(cannot("read", target))?));
    ensure!(is_replaceable, "{} exists and is not a backup; remove it or choose another name", target.display());
    Ok(())
}

/// Keeps writers out of a data directory, or returns `None` if one is using it.
fn lock_stopped(data_dir: &Path) -> Result<Option<Vec<File>>> {
    let mut locks = Vec::new();
    // Earlier releases hold only the second.
    for path in [data_dir.to_owned(), data_dir.join(STORE).join("LOCK")].iter().filter(|path| path.exists()) {
        let file = File::open(path).map_err(cannot("open", path))?;
        match file.try_lock_shared() {
            Ok(()) => locks.push(file),
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(cannot("lock", path)(error)),
        }
    }
    Ok(Some(locks))
}

/// Reads the files of a stopped server.
pub(super) fn stopped_files(flags: &Parsed, data_dir: &Path) -> Result<Files> {
    let (mut record, recorded) =
        (Record::of(flags).moved(data_dir, |_, _| None), Record::load(data_dir).ok().flatten());
    if let Some(recorded) = recorded.clone().filter(|recorded| !recorded.working_dir.is_empty()) {
        (record.working_dir, record.encryption_hash) = (recorded.working_dir, recorded.encryption_hash);
    }
    let mut files = Sources::new(record, data_dir).collect()?;
    let inventory = Inventory::load(data_dir);
    if recorded.is_none() {
        files.listing.left_out.push(archive::NO_RECORD.to_owned());
        // The first releases wrote none.
        let had_record = inventory.is_recorded || data_dir.join(RECORD).exists();
        let is_given = ["authorization-mode", "authorization-config"].iter().any(|flag| flags.is_given(flag));
        files.listing.lost.extend((had_record && !is_given).then(|| RECORD.to_owned()));
    }
    let missing = damage::missing(&files, &inventory);
    files.listing.lost.extend(missing.iter().map(|file| file.path.display().to_string()));
    Ok(files)
}

/// Writes the backup of a stopped server from a copy of its store. Opening the original would upgrade its format,
/// and could leave files that the server's user cannot read.
fn write_stopped(
    data_dir: &Path,
    files: Files,
    locks: Vec<File>,
    draft: &mut Draft,
    observe: Observer<'_>,
) -> Result<()> {
    let (store, copied) = (data_dir.join(STORE), draft.dir.path().join(STORE));
    let created = fs::create_dir(&copied).and_then(|()| draft.owner.map_or(Ok(()), |owner| owner.give(&copied)));
    created.map_err(cannot("create", &copied))?;
    let mut unnamed = Vec::new();
    for name in STORE_FILES {
        let (from, to) = (store.join(name), copied.join(name));
        if from.is_file() && (name != ACKNOWLEDGED || fs::read(&from).is_ok()) {
            if draft.is_unnamed() {
                // A kill then leaves only links that lead nowhere.
                let scratch = ScratchFile::new_in(&copied)?;
                symlink(scratch.path(), &to).map_err(cannot("write", &to))?;
                unnamed.push(scratch);
            }
            let mut source = File::open(&from).map_err(cannot("read", &from))?;
            let mut target = File::create(&to).map_err(cannot("write", &to))?;
            if !platform::clone_file(&source, &target) {
                copy(&mut source, &mut target, "copying the store", observe).map_err(cannot("copy", &from))?;
            }
        }
    }
    drop(locks);
    let options = EmbeddedOptions {
        compaction_interval: Duration::ZERO,
        copy_check: Duration::from_secs(24 * 3600),
        files: std::sync::Arc::new(UnsyncedFiles),
        ..EmbeddedOptions::default()
    };
    let opened = Embedded::open(&copied, options).with_context(|| format!("cannot open {}", store.display()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let snapshot = runtime.block_on(opened.read_snapshot()).map_err(anyhow::Error::from);
    let written = snapshot.and_then(|snapshot| archive::write(draft, files, snapshot, observe));
    runtime.block_on(opened.close());
    written
}

fn copy(from: &mut dyn Read, to: &mut dyn Write, phase: &'static str, observe: Observer<'_>) -> io::Result<()> {
    let mut buffer = vec![0; 256 << 10];
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => {
                to.write_all(&buffer[..length])?;
                observe(phase, length as u64)?;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// A backup being written, in a private directory that is removed on drop.
pub(super) struct Draft {
    file: File,
    /// The bytes written since the last sync.
    unsynced: usize,
    path: PathBuf,
    dir: TempDir,
    /// Who gets the file, if root writes it.
    owner: Option<Owner>,
    /// Tells the directory from one that a killed process left.
    _lock: File,
}

impl Draft {
    /// Starts a backup of at least `size` bytes in `dir`. Writes fail before they fill the disk.
    pub(super) fn new(dir: &Path, size: u64, owner: Option<Owner>) -> Result<Self> {
        remove_abandoned(dir);
        check_space(dir, size)?;
        let create = || {
            let private = Permissions::from_mode(0o700);
            let dir = tempfile::Builder::new().prefix(TEMPORARY).permissions(private).tempdir_in(dir)?;
            let lock = File::create(dir.path().join(DRAFT_LOCK))?;
            // On a file system without locks, nothing counts as abandoned.
            let _ = lock.lock();
            // The server can then remove it, if this process is killed.
            owner.map_or(Ok(()), |owner| owner.give(dir.path()))?;
            let path = dir.path().join("backup");
            let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
            Ok(Draft { file, unsynced: 0, path, dir, owner, _lock: lock })
        };
        create().map_err(cannot("write to", dir))
    }

    /// Like [`Draft::new`], for a backup that is to be encrypted or streamed. Its content goes to the returned file.
    pub(super) fn unnamed(dir: &Path, size: u64) -> Result<(Self, ScratchFile)> {
        let (draft, scratch) = (Draft::new(dir, size, None)?, ScratchFile::new_in(dir)?);
        let file = File::create(scratch.path()).map_err(cannot("write to", dir))?;
        Ok((Draft { file, path: scratch.path().to_owned(), ..draft }, scratch))
    }

    fn is_unnamed(&self) -> bool {
        !self.path.starts_with(self.dir.path())
    }

    /// Syncs the file, and returns where it can be read.
    pub(super) fn sync(&self) -> Result<&Path> {
        self.file.sync_all().map_err(cannot("write to", parent(self.dir.path())))?;
        Ok(&self.path)
    }

    /// Syncs the file, and verifies it as a backup.
    pub(super) fn verify(&self, observe: Observer<'_>) -> Result<Verified> {
        let verified = verify(self.sync()?, None, observe).context("verification failed")?;
        check_keys(&verified)?;
        Ok(verified)
    }

    /// Gives the file its name, once it has been read back.
    pub(super) fn rename(self, target: &Path) -> Result<()> {
        self.owner.map_or(Ok(()), |owner| owner.give(&self.path)).map_err(cannot("change the owner of", target))?;
        fs::rename(&self.path, target).map_err(cannot("write", target))?;
        sync_dir(parent(target))
    }
}

/// Refuses a backup whose keys are not the server's.
fn check_keys(verified: &Verified) -> Result<()> {
    match &verified.keys {
        Keys::Wrong(why) if verified.findings.damaged_file.is_some() => bail!("{why}; {PUT_BACK}"),
        Keys::Wrong(why) => bail!(
            "{why}{}. Put back the file that the server ran with, or pass --{ENCRYPTION}= to back up without keys",
            verified.findings.named.first().map(|object| format!(" ({object})")).unwrap_or_default()
        ),
        Keys::Fit | Keys::Missing => Ok(()),
    }
}

/// Refuses to replace a backup with one that has no encryption keys.
fn check_missing_keys(verified: &Verified, target: &Path) -> Result<()> {
    match verified.keys {
        Keys::Missing if target.metadata().is_ok_and(|file| file.len() > 0) => bail!(
            "the file of --{ENCRYPTION} is missing, and the backup that this would replace may hold the only key to \
             {} objects; put the file back, or choose another name",
            verified.findings.undecryptable
        ),
        _ => Ok(()),
    }
}

/// Refuses to replace a backup that has a file which the cluster has lost since.
fn check_losses(verified: &Verified, target: &Path, observe: Observer<'_>) -> Result<()> {
    let existing = verified.lost_files().next().and_then(|_| File::open(target).ok());
    let Some(existing) = existing.filter(|file| file.metadata().is_ok_and(|it| it.len() > 0)) else { return Ok(()) };
    // The file may be intact even in a backup that is not.
    let lost_before = archive::read(existing, observe).map(|it| it.manifest.listing.lost).unwrap_or_default();
    match verified.lost_files().find(|name| !lost_before.contains(*name)) {
        Some(name) => bail!(
            "the cluster's {name} is gone, and the backup that this would replace may hold the only copy; put the file \
             back, or choose another name"
        ),
        None => Ok(()),
    }
}

/// Refuses to replace a backup that can give back an object which is unreadable in the new one.
fn check_damage(verified: &Verified, target: &Path, observe: Observer<'_>) -> Result<()> {
    const WAY_OUT: &str = "choose another name. To get the object back, run `kube-apiserver repair` with --from-backup";
    let damaged = &verified.findings.unreadable_keys;
    let Some(first) = damaged.first().filter(|_| target.metadata().is_ok_and(|file| file.len() > 0)) else {
        return Ok(());
    };
    let mut present = BTreeSet::new();
    let old = verify_each(target, None, observe, &mut |key| present.extend(damaged.get(key)));
    // The object may be intact even in a backup that is not.
    let old = old.with_context(|| {
        format!("{first} is unreadable, and the backup that this would replace may hold the only copy; {WAY_OUT}")
    })?;
    match present.into_iter().find(|key| !old.findings.unreadable_keys.contains(*key)) {
        Some(key) => bail!("{key} is unreadable, and the backup that this would replace has an intact copy; {WAY_OUT}"),
        None => Ok(()),
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_EVERY {
            self.file.sync_data()?;
            self.unsynced = 0;
            check_space(parent(self.dir.path()), SYNC_EVERY as u64).map_err(io::Error::other)?;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Removes the drafts of killed processes.
pub(super) fn remove_abandoned(dir: &Path) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(TEMPORARY)) {
        let Ok(lock) = File::options().write(true).open(entry.path().join(DRAFT_LOCK)) else { continue };
        // One that holds only the lock may be about to take it.
        if lock.try_lock().is_ok() && fs::read_dir(entry.path()).is_ok_and(|entries| entries.count() > 1) {
            // The next backup tries again.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_drafts_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let live = Draft::new(dir.path(), 0, None).unwrap();
        let abandoned = dir.path().join(format!("{TEMPORARY}killed"));
        fs::create_dir(&abandoned).unwrap();
        for name in [DRAFT_LOCK, "backup"] {
            fs::write(abandoned.join(name), "").unwrap();
        }
        remove_abandoned(dir.path());
        assert!(live.path.exists() && !abandoned.exists());
    }

    #[test]
    fn failures_leave_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let error = Draft::new(dir.path(), u64::MAX, None).err().unwrap().to_string();
        assert!(error.starts_with("not enough disk space"), "{error}");
        let draft = Draft::new(dir.path(), 0, None).unwrap();
        assert!(draft.verify(&mut |_, _| Ok(())).is_err());
        drop(draft);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
