//! The thread that polls file metadata.

use std::{
    fs::Metadata,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// The interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long changed files must stay the same before they are read, so that a write in progress can finish.
const SETTLE: Duration = Duration::from_millis(100);
/// The interval at which files are read even if their metadata is unchanged, since timestamps can be coarse.
const READ_INTERVAL: Duration = Duration::from_secs(60);
/// The thread's stack size. Callbacks may parse nested documents.
const STACK: usize = 8 << 20;

/// The file metadata used to detect replaced or modified files.
#[derive(PartialEq)]
pub struct Stamp(Vec<Option<Version>>);

#[derive(PartialEq)]
struct Version {
    inode: (u64, u64),
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Stamp {
    /// Returns the stamp of these files, following symlinks. Blocks.
    pub fn of(paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let version = |meta: Metadata| Version {
            inode: (meta.dev(), meta.ino()),
            size: meta.len(),
            modified: (meta.mtime(), meta.mtime_nsec()),
            changed: (meta.ctime(), meta.ctime_nsec()),
        };
        Stamp(paths.into_iter().map(|path| std::fs::metadata(path).ok().map(version)).collect())
    }
}

/// A registration made by [`on_change`]. Dropping it ends the polling.
#[must_use = "dropping it ends the polling"]
pub struct Subscription {
    _entry: Arc<Mutex<Entry>>,
}

struct Entry {
    stamp: Box<dyn Fn() -> Stamp + Send>,
    callback: Box<dyn FnMut() + Send>,
    /// The stamp and time of the last callback.
    last: Option<(Stamp, Instant)>,
}

/// All subscriptions. The thread runs while there are any.
static ENTRIES: Mutex<Vec<Weak<Mutex<Entry>>>> = Mutex::new(Vec::new());

/// Calls `callback` within a second after `stamp` changes, and once a minute regardless. The first poll calls it too,
/// since the files may have changed after the caller read them. Both functions run on the polling thread.
///
/// # Panics
/// The thread cannot be started.
pub fn on_change(stamp: impl Fn() -> Stamp + Send + 'static, callback: impl FnMut() + Send + 'static) -> Subscription {
    let entry = Arc::new(Mutex::new(Entry { stamp: Box::new(stamp), callback: Box::new(callback), last: None }));
    let mut entries = ENTRIES.lock();
    if entries.is_empty() {
        let builder = thread::Builder::new().name("reload".to_owned()).stack_size(STACK);
        builder.spawn(|| supervisor::supervise_blocking("file-poller", run)).expect("the process can start a thread");
    }
    entries.push(Arc::downgrade(&entry));
    Subscription { _entry: entry }
}

fn run() {
    loop {
        thread::sleep(POLL_INTERVAL);
        let live: Vec<_> = {
            let mut entries = ENTRIES.lock();
            entries.retain(|entry| entry.strong_count() > 0);
            if entries.is_empty() {
                return;
            }
            entries.iter().filter_map(Weak::upgrade).collect()
        };
        let due: Vec<_> = live.into_iter().filter_map(|entry| Some((entry.lock().due()?, entry.clone()))).collect();
        if !due.is_empty() {
            thread::sleep(SETTLE);
        }
        for (stamp, entry) in due {
            entry.lock().notify_if_settled(stamp);
        }
    }
}

impl Entry {
    /// Returns the current stamp if a callback is due.
    fn due(&self) -> Option<Stamp> {
        let now = (self.stamp)();
        self.last.as_ref().is_none_or(|(stamp, at)| *stamp != now || at.elapsed() >= READ_INTERVAL).then_some(now)
    }

    fn notify_if_settled(&mut self, stamp: Stamp) {
        if (self.stamp)() != stamp {
            return;
        }
        self.last = Some((stamp, Instant::now()));
        // The other files must not wait for a restart. This one is read again within a minute.
        let _ = supervisor::catch_blocking("file-reload", &mut self.callback);
    }
}
