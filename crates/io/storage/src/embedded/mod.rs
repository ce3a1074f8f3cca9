//! The embedded durable store: a journal, history in a redb file, an index in memory, one writer with group commit.
//!
//! Writes are queued. The writer thread takes all waiting writes, evaluates them in order, appends them to the journal
//! with one write and one sync, and has them delivered to the watch sinks and the callers. Another thread checkpoints
//! the journal into the database, many writes per commit. Reads wait for no sync, but one that finds a write that is
//! still being delivered waits for the delivery.

mod acknowledged;
mod addition;
mod batch;
mod checkpoint;
mod clock;
mod damage;
mod data_dir;
mod defragment;
mod delivery;
mod disk;
mod disk_space;
mod engine_file;
mod estimate;
mod files;
mod format;
mod frame;
mod free_pages;
mod frozen;
mod gaps;
mod group;
mod index;
mod integrity;
mod journal;
mod legacy_snapshot;
mod memory_bound;
mod memtable;
mod multi_key;
mod overlay;
mod pages;
mod placement;
mod queue;
mod read;
mod read_only;
mod recover;
mod repack;
mod repair;
mod replay;
mod request;
mod reserve;
mod restore;
mod room;
mod salvage;
mod shared;
mod shipping;
mod skew;
mod snapshot;
mod times;
mod transfer;
mod trim;
mod trouble;
mod writer;

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::RwLock;
use platform::memory::ProcessMemory;
use tokio::sync::{Notify, oneshot, watch};

use self::{
    acknowledged::Acknowledged,
    batch::{Change, Write},
    checkpoint::Checkpoints,
    clock::Clock,
    data_dir::{DATABASE, Folder, Opened},
    delivery::Deliveries,
    estimate::MemoryEstimator,
    memtable::Memtable,
    queue::Queue,
    request::Request,
    room::Room,
    shared::Shared,
    trouble::Troubles,
    writer::Writer,
};
pub use self::{
    addition::Addition,
    damage::{DamagedValue, is_damaged},
    disk::silence_handled_panics,
    files::{FileSystem, LocalFiles, OpenFile, UnsyncedFiles},
    format::VERSION as STORE_FORMAT,
    multi_key::LogPart,
    repair::{LostWrites, MissingValues, Outcome, Repaired, repair},
    restore::{Restored, restore_into},
    shipping::LogEntry,
    snapshot::{
        Fork, History, Log, LogVisitor, PastWrite, SNAPSHOT_FORM, Salvaged, Snapshot, append_log, holds_store,
        roll_back, roll_forward, salvage_snapshot, scan_snapshot, start_from, value_in_snapshot, verify, write_times,
    },
    times::{Difference, Differences},
    transfer::Import,
};
use crate::{
    Error, Expect, KeyValue, Range, RangeResult, RestoreGate, Revision, Sink, Store, StoreStatus, Watch,
    growth::Purpose,
    key_groups::{GroupOf, KeyGroups},
    limits,
};

/// Settings of an embedded store.
#[derive(Clone)]
pub struct EmbeddedOptions {
    /// Whether to acknowledge writes before they are durable, so a crash loses up to a tenth of a second of them. If
    /// off, acknowledged writes survive power loss.
    pub relaxed: bool,
    /// The age at which history is compacted, which is checked twice per interval. Zero disables automatic compaction.
    pub compaction_interval: Duration,
    /// The delay from a write to its checkpoint, unless the write volume triggers one sooner.
    pub checkpoint_after: Duration,
    /// The size of the engine's page cache, in bytes. It is small because the watch cache serves reads.
    pub cache: usize,
    /// How often to check whether the file wastes enough space to be defragmented.
    pub copy_check: Duration,
    /// The wall clock time at startup, or `None` for now. Tests use it to simulate clock jumps.
    pub wall_clock: Option<SystemTime>,
    /// The minimum history retention; historical reads can request any time within it. If zero, `compaction_interval`
    /// determines retention.
    pub history: Duration,
    /// A snapshot, fork or backup that initializes the store if the directory has none. The file is not modified. A
    /// fork that shares its blocks also shares them with the new store, which then takes little longer than reading
    /// the fork's log. An existing store is opened as is.
    ///
    /// New revisions continue far above the snapshot's. Those in between, which its source may have issued, fail with
    /// [`Error::Compacted`].
    pub from_snapshot: Option<PathBuf>,
    /// The prefix of the caller's keys. A snapshot whose keys all lie outside it is neither started from nor restored.
    pub key_prefix: String,
    /// A key that describes the running server, and which [`restore_into`] therefore leaves as it is.
    pub unrestored_key: Option<String>,
    /// The file system holding the store. Tests use it to inject disk failures.
    pub files: Arc<dyn FileSystem>,
    /// Measures the process, if it caches every value. The store then refuses to outgrow the memory limit.
    pub memory: Option<fn() -> Option<ProcessMemory>>,
    /// The prefix of the keys whose values are schemas, which take many times their size in memory.
    pub schema_prefix: Option<String>,
    /// Whether a continuous backup will call [`Embedded::read_log`]. A full store then keeps its history until it has.
    pub is_shipped: bool,
}

impl Default for EmbeddedOptions {
    fn default() -> Self {
        EmbeddedOptions {
            relaxed: false,
            compaction_interval: Duration::from_secs(300),
            checkpoint_after: Duration::from_secs(5),
            cache: 4 << 20,
            copy_check: Duration::from_secs(30),
            wall_clock: None,
            history: Duration::ZERO,
            from_snapshot: None,
            key_prefix: String::new(),
            unrestored_key: None,
            files: Arc::new(LocalFiles),
            memory: None,
            schema_prefix: None,
            is_shipped: false,
        }
    }
}

impl fmt::Debug for EmbeddedOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EmbeddedOptions")
            .field("relaxed", &self.relaxed)
            .field("compaction_interval", &self.compaction_interval)
            .field("cache", &self.cache)
            .finish_non_exhaustive()
    }
}

/// The embedded store.
pub struct Embedded {
    shared: Arc<Shared>,
}

impl Embedded {
    /// Opens the store in a directory, creating it if needed and holding it exclusively until closed.
    ///
    /// Fails with [`Error::Locked`], [`Error::NewerFormat`], [`Error::NewerSnapshot`], [`Error::NoSpace`],
    /// [`Error::Unavailable`], or [`Error::Corrupt`], which says what is missing; see [`repair()`].
    pub fn open(dir: &Path, options: EmbeddedOptions) -> Result<Arc<Embedded>, Error> {
        Self::open_in(Folder::take(dir, options.files.clone())?, options)
    }

    fn open_in(folder: Folder, options: EmbeddedOptions) -> Result<Arc<Embedded>, Error> {
        let snapshot = options.from_snapshot.clone().filter(|_| folder.is_used().is_ok_and(|used| !used));
        match snapshot {
            Some(snapshot) => Self::start(folder, options, Some(&snapshot)),
            None => Self::start(folder, options, None).map_err(damage::with_advice),
        }
    }

    fn start(folder: Folder, options: EmbeddedOptions, begins: Option<&Path>) -> Result<Arc<Embedded>, Error> {
        let clock = Clock::new(options.wall_clock);
        let now = options.wall_clock.unwrap_or_else(SystemTime::now);
        // These come first: a server may be writing beside a read-only store, and opening marks the database as in use.
        let acknowledged = Acknowledged::read(&folder.dir, &*folder.files);
        let was_killed = acknowledged.is_none() && integrity::was_left_open(&*folder.files, &folder.dir.join(DATABASE));
        let Opened { database, mut loaded, journal } = match begins {
            Some(snapshot) => folder.open_as(snapshot, options.cache, &options.key_prefix, Some(now))?,
            None => folder.open(options.cache)?,
        };
        let applied = loaded.state.applied;
        let acknowledged = acknowledged.filter(|note| note.store == journal.store()).map(|note| note.revision);
        let found = recover::recover(journal.store(), journal.contents(), applied, acknowledged)?;
        if was_killed && loaded.index.stored > 0 && journal.contents().iter().all(|content| journal::is_blank(content))
        {
            // An earlier release also leaves this if it is killed between a restore and the next write.
            tracing::warn!(
                revision = applied,
                "the journal holds only zeros, though the store was not closed; any later writes are lost"
            );
        }
        let note = journal.open_note(&folder.dir, &*folder.files, acknowledged.is_some()).inspect_err(|error| {
            tracing::warn!(%error, "cannot open {}; check the disk and its free space", acknowledged::ACKNOWLEDGED);
        });
        let (mut memtable, known) = (Memtable::default(), loaded.index.revision);
        for (revision, entry) in found.entries {
            let key = loaded.index.key(&entry.key).unwrap_or_else(|| entry.key.clone());
            loaded.take(revision, &entry.record(), key);
            memtable.insert(revision, entry);
        }
        let revision = loaded.index.revision.max(known).max(found.floor);
        loaded.index.revision = revision;
        let estimator = MemoryEstimator { schema_prefix: options.schema_prefix.as_deref().map(Arc::from) };
        loaded.index.set_estimator(estimator.clone());
        let corrections = skew::correct(&mut loaded, &database, &memtable, &clock)?;
        let room = Room::new(&folder.dir, estimator, if options.is_shipped { loaded.index.oldest } else { 0 });
        let shared = Arc::new(Shared {
            scrubs_forks: AtomicBool::new(false),
            damage: Arc::default(),
            clock,
            corrections,
            delivered: AtomicU64::new(revision),
            delivery_done: Notify::new(),
            restoring: AtomicBool::new(false),
            restore_gate: RestoreGate::default(),
            replaced: AtomicU64::new(0),
            index: RwLock::new(loaded.index),
            memtable: RwLock::new(memtable),
            applied: AtomicU64::new(applied),
            engine: RwLock::new(Some(database)),
            queue: Queue::new(),
            room,
            troubles: Troubles::default(),
            ended: watch::Sender::new(None),
            options,
            folder,
        });
        let journal = journal.into_journal(found.segment, revision, note.ok());
        let deliveries = Deliveries::start(&shared)?;
        let checkpoints = Checkpoints::start(&shared)?;
        let floor = loaded.state.floor.max(found.floor);
        let mut writer = Writer::new(shared.clone(), journal, checkpoints, deliveries, floor);
        writer.begin()?;
        let thread = std::thread::Builder::new().name("storage-writer".into()).stack_size(delivery::STACK);
        server_local::spawn(thread, move || writer.run())
            .map_err(|error| Error::Unavailable(format!("cannot start the writer thread: {error}")))?;
        Ok(Arc::new(Embedded { shared }))
    }

    async fn write(&self, key: &str, change: Change) -> Result<Revision, Error> {
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Write(Write { key: key.into(), change, answer })).await?;
        // The writer replies to every request it takes. If it exits without replying, the outcome is unknown.
        answered.await.unwrap_or_else(|_| Err(Error::Unavailable("the writer thread exited".into())))
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        let (answer, _) = oneshot::channel();
        // It may have been closed already.
        let _ = self.shared.queue.push_now(Request::Stop(answer));
    }
}

async fn blocking<T: Send + 'static>(act: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(act).await;
    done.unwrap_or_else(|error| Err(Error::Unavailable(format!("a storage task failed: {error}"))))
}

#[async_trait]
impl Store for Embedded {
    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        limits::check_key(key)?;
        limits::check_put(&value, expect)?;
        let sum = format::value_sum(&value);
        self.write(key, Change::Put { value, sum, then: Vec::new(), expect, ttl, purpose: Purpose::current() }).await
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        limits::check_key(key)?;
        std::iter::once(&value).chain(&then).try_for_each(|value| limits::check_value(value))?;
        let sum = format::value_sum(&value);
        let then: Vec<(Bytes, u32)> =
            then.into_iter().map(|value| (value.clone(), format::value_sum(&value))).collect();
        let more = then.len() as Revision;
        let first =
            self.write(key, Change::Put { value, sum, then, expect, ttl: None, purpose: Purpose::current() }).await?;
        Ok((first..=first + more).collect())
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        limits::check_key(key)?;
        self.write(key, Change::Delete { expected }).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        // This reads one page, usually cached, which is cheaper inline than on another thread.
        let (found, revision) = self.shared.get(key)?;
        // The latest batch may have deleted a missing key.
        self.wait_for_delivery(found.as_ref().map_or(revision, |found| found.mod_revision)).await?;
        Ok((found, revision))
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        let (shared, at) = (self.shared.clone(), range.at);
        let found = blocking(move || shared.range(&range)).await?;
        self.wait_for_delivery(at.unwrap_or(found.revision)).await?;
        Ok(found)
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        let (shared, at) = (self.shared.clone(), range.at);
        let found = blocking(move || shared.range_within(&range, max_bytes)).await?;
        self.wait_for_delivery(at.unwrap_or(found.revision)).await?;
        Ok(found)
    }

    async fn revision_at(&self, time: SystemTime) -> Result<Revision, Error> {
        let shared = self.shared.clone();
        blocking(move || {
            shared.open()?;
            shared.revision_at(time)
        })
        .await
    }

    async fn end_of_commit(&self, revision: Revision) -> Result<Revision, Error> {
        self.shared.open()?;
        // Like a get, this reads a page or two.
        self.shared.end_of_commit(revision)
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        self.shared.open()?;
        Ok(self.shared.index().count(prefix))
    }

    async fn key_groups(&self, group_of: GroupOf) -> Result<Option<Arc<KeyGroups>>, Error> {
        let shared = self.shared.clone();
        blocking(move || Ok(Some(shared.index().groups(group_of)))).await
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        replay::watch(&self.shared, prefix, after, sink).await
    }

    async fn revision(&self) -> Result<Revision, Error> {
        self.shared.open()?;
        Ok(self.delivered_revision().unwrap_or_else(|| self.shared.index().revision))
    }

    fn delivered_revision(&self) -> Option<Revision> {
        // The writes of any other commit are concurrent, so readers may see them in any order. Whoever has seen a part
        // of a restore must see the rest, although no revision that all sinks have is current.
        (!self.shared.restoring.load(Ordering::SeqCst)).then(|| self.shared.delivered())
    }

    fn known_compaction(&self) -> Revision {
        self.shared.index().oldest
    }

    fn restore_gate(&self) -> Option<RestoreGate> {
        Some(self.shared.restore_gate.clone())
    }

    async fn request_progress(&self, _prefix: &str) -> Result<(), Error> {
        self.shared.queue.push_now(Request::Progress)
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Compact { revision, answer }).await?;
        answered.await.unwrap_or(Err(Error::Closed))
    }

    async fn compacted_revision(&self) -> Result<Revision, Error> {
        self.shared.open()?;
        Ok(self.shared.index().oldest)
    }

    async fn health(&self) -> Result<(), Error> {
        self.shared.health()
    }

    fn status(&self) -> StoreStatus {
        let Folder { dir, files, .. } = &self.shared.folder;
        let free = files.free(dir);
        StoreStatus {
            is_failing: self.shared.troubles.worst().is_some(),
            has_unsized_disk: free.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported),
            free_bytes: free.ok(),
            memory: self.shared.measure_memory().map(|sample| sample.report()),
            full: self.shared.fullness().map(|error| error.to_string()),
            ..Default::default()
        }
    }

    async fn failed(&self) -> Error {
        let mut ended = self.shared.ended.subscribe();
        let ended = ended.wait_for(Option::is_some).await.map(|error| error.clone());
        ended.ok().flatten().unwrap_or(Error::Closed)
    }

    async fn size(&self) -> Result<u64, Error> {
        self.shared.open()?;
        Ok(disk_space::on_disk(&self.shared))
    }

    async fn close(&self) {
        let (answer, answered) = oneshot::channel();
        if self.shared.queue.push_now(Request::Stop(answer)).is_ok() {
            // An error also means that the writer has exited.
            let _ = answered.await;
        }
    }
}
