//! Disk fault injection, backed by real files.

use std::{
    collections::BTreeMap,
    fmt,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use storage::embedded::{FileSystem, LocalFiles, OpenFile};

/// The disk's atomic write unit, and the unit the OS writes back when any part of it changes.
const SECTOR: usize = 512;
const PAGE: u64 = 4096;

/// A system call on a file, as call name and file name.
pub(crate) type Call = (String, String);

/// A planned fault: starting at its `nth` occurrence, a call fails `times` times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) call: Call,
    pub(crate) nth: u32,
    pub(crate) how: How,
    pub(crate) times: u32,
}

/// How a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum How {
    /// Fails without effect, except that a write is half done.
    Undone,
    /// Takes full effect but reports failure.
    Done,
    /// Panics.
    Panics,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { call: (kind, name), nth, how, times } = self;
        write!(f, "{kind}:{name}:{nth}:{how:?}:{times}")
    }
}

impl FromStr for Fault {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Fault, &'static str> {
        let parts: Vec<&str> = text.split(':').collect();
        let &[kind, name, nth, how, times] = parts.as_slice() else { return Err("five parts") };
        let how = match how {
            "Undone" => How::Undone,
            "Done" => How::Done,
            "Panics" => How::Panics,
            _ => return Err("how it fails"),
        };
        let (nth, times) = (nth.parse().map_err(|_| "a number")?, times.parse().map_err(|_| "a number")?);
        Ok(Fault { call: (kind.into(), name.into()), nth, how, times })
    }
}

/// The disk's planned faults and recorded activity.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Number of changes until the next failure, or `None` if none is planned.
    pub(crate) fail_in: Option<u32>,
    /// Number of subsequent changes that also fail.
    pub(crate) more: u32,
    /// The error code to fail with.
    pub(crate) error: Option<i32>,
    /// Whether the failure is a power loss.
    pub(crate) die: bool,
    /// Whether every call fails, as after a power loss, until this is reset.
    pub(crate) dead: bool,
    /// Additional faults for specific calls.
    pub(crate) faults: Vec<Fault>,
    /// The number of times each call was made.
    pub(crate) calls: BTreeMap<Call, u32>,
    /// Overrides for each file's disk usage and for the free space.
    pub(crate) used: Option<u64>,
    pub(crate) free: Option<u64>,
    /// The previous contents of sectors written since the last sync.
    pub(crate) unsynced: Vec<Sector>,
    /// Directory entries changed since their directory was last synced, in order.
    pub(crate) names: Vec<Name>,
}

/// A sector that may be lost, with its file, offset and previous contents.
#[derive(Debug)]
pub(crate) struct Sector {
    file: Arc<File>,
    inode: u64,
    offset: u64,
    before: Vec<u8>,
    /// Whether a sync of the sector failed. The OS then considers it clean, so a later sync does not persist it.
    forgotten: bool,
}

/// A directory entry that may be lost, and the file it previously named.
#[derive(Debug)]
pub(crate) struct Name {
    path: PathBuf,
    /// The file's new path.
    to: Option<PathBuf>,
    before: Option<PathBuf>,
}

/// Files that fail according to a plan.
#[derive(Debug)]
pub(crate) struct FaultyFiles {
    plan: Arc<Mutex<Plan>>,
    /// Holds unlinked files that may be restored.
    attic: tempfile::TempDir,
    kept: AtomicU64,
}

#[derive(Debug)]
struct Faulty {
    name: String,
    disk: Box<dyn OpenFile>,
    /// A second handle to the file, for undoing lost writes.
    file: Arc<File>,
    inode: u64,
    plan: Arc<Mutex<Plan>>,
}

/// Creates files that follow `plan`, on the same disk as the directory `beside`.
pub(crate) fn faulty_beside(plan: &Arc<Mutex<Plan>>, beside: &Path) -> Arc<FaultyFiles> {
    let attic = tempfile::Builder::new().prefix("attic").tempdir_in(beside).unwrap();
    Arc::new(FaultyFiles { plan: plan.clone(), attic, kept: AtomicU64::new(0) })
}

/// Simulates a power loss. `kept` decides which unsynced sectors survive. Of the unsynced directory changes, the
/// earliest survive.
pub(crate) fn power_loss(plan: &Mutex<Plan>, mut kept: impl FnMut() -> bool) {
    let mut plan = plan.lock();
    for Sector { file, offset, before, .. } in std::mem::take(&mut plan.unsynced).into_iter().rev() {
        if !kept() {
            let len = file.metadata().unwrap().len().saturating_sub(offset).min(before.len() as u64) as usize;
            file.write_all_at(&before[..len], offset).unwrap();
        }
    }
    for Name { path, to, before } in std::mem::take(&mut plan.names).into_iter().rev() {
        if kept() {
            break;
        }
        if let Some(to) = to {
            fs::rename(&path, to).unwrap();
        } else {
            let _ = fs::remove_file(&path);
        }
        if let Some(before) = before {
            fs::rename(before, path).unwrap();
        }
    }
    plan.dead = true;
}

impl Plan {
    /// Returns the number of times a call was made.
    pub(crate) fn count(&self, kind: &str, name: &str) -> u32 {
        self.calls.get(&(kind.into(), name.into())).copied().unwrap_or(0)
    }

    /// Counts a call and returns how it fails, if a fault is due.
    fn step(&mut self, kind: &str, name: &str, changes: bool) -> Option<How> {
        if self.dead {
            return Some(How::Undone);
        }
        let call = (kind.to_owned(), name.to_owned());
        let fault = {
            let count = self.calls.entry(call.clone()).or_default();
            *count += 1;
            let nth = *count - 1;
            let due = |fault: &&Fault| fault.call == call && (fault.nth..fault.nth + fault.times).contains(&nth);
            self.faults.iter().find(due).map(|fault| fault.how)
        };
        if fault.is_some() || !changes {
            return fault;
        }
        match self.fail_in {
            Some(0) => {
                self.fail_in = self.more.checked_sub(1).map(|_| 0);
                self.more = self.more.saturating_sub(1);
                self.dead = self.die;
                Some(How::Undone)
            }
            Some(left) => {
                self.fail_in = Some(left - 1);
                None
            }
            None => None,
        }
    }

    fn error(&self) -> io::Error {
        if self.dead {
            return io::Error::other("no power");
        }
        self.error.map_or_else(|| io::Error::other("planned"), io::Error::from_raw_os_error)
    }
}

/// Performs a call according to the plan. `half` is the effect of a torn call.
fn call<T>(
    plan: &Mutex<Plan>,
    (kind, name, changes): (&str, &str, bool),
    half: impl FnOnce() -> io::Result<()>,
    whole: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let (how, error, dead) = {
        let mut plan = plan.lock();
        let how = plan.step(kind, name, changes);
        (how, plan.error(), plan.dead)
    };
    match how {
        None => whole(),
        Some(How::Done) => {
            whole()?;
            Err(error)
        }
        Some(How::Undone) => {
            if !dead {
                half()?;
            }
            Err(error)
        }
        Some(How::Panics) => panic!("planned: {kind} of {name}"),
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn nothing() -> io::Result<()> {
    Ok(())
}

impl FaultyFiles {
    fn handle(&self, path: &Path, disk: Box<dyn OpenFile>) -> io::Result<Box<dyn OpenFile>> {
        let file = Arc::new(OpenOptions::new().read(true).write(true).open(path)?);
        let inode = file.metadata()?.ino();
        Ok(Box::new(Faulty { name: name_of(path), disk, file, inode, plan: self.plan.clone() }))
    }

    /// Preserves the file currently at a path.
    fn keep(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let kept = self.attic.path().join(self.kept.fetch_add(1, Ordering::Relaxed).to_string());
        match fs::hard_link(path, &kept) {
            Ok(()) => Ok(Some(kept)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn call<T>(&self, kind: &str, path: &Path, changes: bool, whole: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        call(&self.plan, (kind, &name_of(path), changes), nothing, whole)
    }
}

impl FileSystem for FaultyFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        self.call("open", path, false, || self.handle(path, LocalFiles.open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        self.call("create", path, true, || {
            let before = self.keep(path)?;
            // Use a new file, so that the previous one can be restored intact.
            LocalFiles.remove(path)?;
            let made = self.handle(path, LocalFiles.create(path)?)?;
            self.plan.lock().names.push(Name { path: path.into(), to: None, before });
            Ok(made)
        })
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        self.call("len", path, false, || LocalFiles.len(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call("rename", to, true, || {
            let before = self.keep(to)?;
            LocalFiles.rename(from, to)?;
            self.plan.lock().names.push(Name { path: to.into(), to: Some(from.into()), before });
            Ok(())
        })
    }

    fn share(&self, from: &Path, to: &Path) -> io::Result<bool> {
        self.call("share", to, true, || {
            let before = self.keep(to)?;
            let shared = LocalFiles.share(from, to)?;
            if shared {
                self.plan.lock().names.push(Name { path: to.into(), to: None, before });
            }
            Ok(shared)
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call("remove", path, true, || {
            let before = self.keep(path)?;
            LocalFiles.remove(path)?;
            if before.is_some() {
                self.plan.lock().names.push(Name { path: path.into(), to: None, before });
            }
            Ok(())
        })
    }

    fn make_dir(&self, dir: &Path) -> io::Result<bool> {
        self.call("make_dir", dir, true, || LocalFiles.make_dir(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.call("sync_dir", dir, true, || {
            let mut plan = self.plan.lock();
            plan.names.retain(|name| name.path.parent() != Some(dir));
            Ok(())
        })
    }

    fn used(&self, path: &Path) -> io::Result<u64> {
        let used = self.call("used", path, false, || Ok(self.plan.lock().used))?;
        used.map_or_else(|| LocalFiles.used(path), Ok)
    }

    fn free(&self, dir: &Path) -> io::Result<u64> {
        let free = self.call("free", dir, false, || Ok(self.plan.lock().free))?;
        free.map_or_else(|| LocalFiles.free(dir), Ok)
    }
}

impl Faulty {
    fn write_part(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let size = self.disk.len()?;
        let mut plan = self.plan.lock();
        for at in (0..data.len()).step_by(SECTOR) {
            let from = offset + at as u64;
            let mut before = vec![0; SECTOR.min(data.len() - at)];
            let there = size.saturating_sub(from).min(before.len() as u64) as usize;
            self.disk.read(from, &mut before[..there])?;
            let (file, inode) = (self.file.clone(), self.inode);
            plan.unsynced.push(Sector { file, inode, offset: from, before, forgotten: false });
        }
        let pages = offset / PAGE..=(offset + data.len() as u64) / PAGE;
        for sector in plan.unsynced.iter_mut().filter(|sector| sector.inode == self.inode && sector.forgotten) {
            sector.forgotten = !pages.contains(&(sector.offset / PAGE));
        }
        drop(plan);
        self.disk.write(offset, data)
    }
}

impl OpenFile for Faulty {
    fn len(&self) -> io::Result<u64> {
        self.disk.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        call(&self.plan, ("read", &self.name, false), nothing, || self.disk.read(offset, out))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        call(&self.plan, ("set_len", &self.name, true), nothing, || self.disk.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        let mine = |sector: &Sector| sector.inode == self.inode;
        let fail = || {
            self.plan.lock().unsynced.iter_mut().filter(|sector| mine(sector)).for_each(|s| s.forgotten = true);
            Ok(())
        };
        call(&self.plan, ("sync_data", &self.name, true), fail, || {
            self.plan.lock().unsynced.retain(|sector| !mine(sector) || sector.forgotten);
            Ok(())
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        // A torn write: the first part has reached the disk.
        let half = || self.write_part(offset, &data[..data.len() / 2 / SECTOR * SECTOR]);
        call(&self.plan, ("write", &self.name, true), half, || self.write_part(offset, data))
    }
}
