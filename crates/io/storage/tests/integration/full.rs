//! A store that fills its disk or its memory, with generated sizes and orders, can always be emptied.
#![cfg(target_os = "linux")]

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use platform::memory::ProcessMemory;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use storage::{
    Error, Expect, Range, Revision, Store,
    embedded::{Embedded, EmbeddedOptions},
    growth::Purpose,
    limits::MAX_LOCAL_VALUE,
};

use crate::{
    faulty::{Plan, faulty_beside},
    scratch,
};

const MIB: u64 = 1 << 20;

/// A small file system of its own, removed on drop.
struct Disk(tempfile::TempDir);

fn run(command: &mut Command) {
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?} failed");
}

impl Disk {
    fn tmpfs(size: u64) -> Disk {
        let disk = Disk(tempfile::tempdir().unwrap());
        fs::create_dir(disk.path("")).unwrap();
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(disk.path("")));
        disk
    }

    fn ext4(size: u64) -> Disk {
        let disk = Disk(scratch::folder());
        let image = disk.0.path().join("image");
        fs::create_dir(disk.path("")).unwrap();
        // Its journal and tables take some.
        File::create(&image).unwrap().set_len(size + 8 * MIB).unwrap();
        run(Command::new("mkfs.ext4").args(["-q", "-b", "4096", "-m", "0", "-N", "64"]).arg(&image));
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(disk.path("")));
        disk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("disk").join(name)
    }

    /// Takes all free space, as another program would.
    fn fill(&self) {
        let mut file = File::options().create(true).append(true).open(self.path("filler")).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    /// Fills the disk, and writes to it without a pause until the result is dropped.
    fn keep_full(&self) -> Arc<()> {
        let mut log = File::create(self.path("log")).unwrap();
        self.fill();
        let is_running = Arc::new(());
        let running = Arc::downgrade(&is_running);
        std::thread::spawn(move || {
            while running.strong_count() > 0 {
                if log.write_all(&[1; 1 << 16]).is_err() {
                    std::thread::yield_now();
                }
            }
        });
        is_running
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        run(Command::new("umount").arg("-l").arg(self.path("")));
    }
}

/// A store, and what it has acknowledged: each key's revision and size.
struct Checked {
    store: Arc<Embedded>,
    model: BTreeMap<u64, (Revision, usize)>,
    next: u64,
}

fn key(number: u64) -> String {
    format!("/k/{number:08}")
}

fn value(number: u64, size: usize) -> Bytes {
    vec![(number % 251) as u8 + 1; size].into()
}

impl Checked {
    fn open(dir: &Path, options: EmbeddedOptions) -> Checked {
        Checked { store: Embedded::open(dir, options).unwrap(), model: BTreeMap::new(), next: 0 }
    }

    /// Creates keys at once. Returns whether there was room for all.
    async fn create(&mut self, sizes: &[usize]) -> bool {
        let numbered: Vec<(u64, usize)> = (self.next..).zip(sizes.iter().copied()).collect();
        self.next += sizes.len() as u64;
        let store = &self.store;
        let put = async |(number, size)| store.put(&key(number), value(number, size), Expect::Absent, None).await;
        let mut has_room = true;
        for (outcome, (number, size)) in join_all(numbered.iter().copied().map(put)).await.into_iter().zip(numbered) {
            match outcome {
                Ok(revision) => self.model.extend([(number, (revision, size))]),
                Err(Error::NoSpace(_)) => has_room = false,
                Err(error) => panic!("{error}"),
            }
        }
        has_room
    }

    /// Creates a key. One batch waits only so long for room, which a busy machine may need.
    async fn create_in_the_end(&mut self, size: usize) {
        let mut attempts = 0;
        while !self.create(&[size]).await {
            attempts += 1;
            assert!(attempts < 10, "creates are still refused");
        }
    }

    async fn grow(&mut self, number: u64, added: usize) -> Result<(), Error> {
        let (revision, size) = self.model[&number];
        let written = self.store.put(&key(number), value(number, size + added), Expect::Revision(revision), None).await;
        self.model.insert(number, (written?, size + added));
        Ok(())
    }

    /// Marks keys for deletion at once. They stay, as if they had finalizers.
    async fn mark(&mut self, numbers: &[u64]) {
        let mark = async |number: &u64| {
            let (key, (revision, size)) = (key(*number), self.model[number]);
            let mark = self.store.put(&key, value(*number, size + 80), Expect::Revision(revision), None);
            (*number, (Purpose::Deletion.of(mark).await.unwrap(), size + 80))
        };
        let marked = join_all(numbers.iter().map(mark)).await;
        self.model.extend(marked);
    }

    /// Takes the model from the store, after another process has written to it.
    async fn reload(&mut self) {
        for found in self.store.range(Range { prefix: "/k/".into(), ..Range::default() }).await.unwrap().items {
            self.model.insert(found.key["/k/".len()..].parse().unwrap(), (found.mod_revision, found.value.len()));
        }
    }

    /// Deletes keys at once, after marking each for deletion if `is_graceful`.
    async fn delete(&mut self, numbers: &[u64], is_graceful: bool) {
        let keys: Vec<_> = numbers.iter().map(|number| (*number, self.model.remove(number).unwrap())).collect();
        let store = &self.store;
        let delete = async |(number, (mut revision, size)): (u64, (Revision, usize))| {
            let key = key(number);
            if is_graceful {
                let mark = store.put(&key, value(number, size + 80), Expect::Revision(revision), None);
                revision = Purpose::Deletion.of(mark).await.unwrap();
            }
            store.delete(&key, revision).await.unwrap();
        };
        join_all(keys.into_iter().map(delete)).await;
    }

    async fn verify(&self) {
        self.store.health().await.unwrap();
        let found = self.store.range(Range { prefix: "/k/".into(), ..Range::default() }).await.unwrap().items;
        assert_eq!(found.len(), self.model.len());
        for (found, (number, (revision, size))) in found.iter().zip(&self.model) {
            assert!(*found.key == key(*number) && found.mod_revision == *revision, "{}", found.key);
            assert!(found.value == value(*number, *size), "{}", found.key);
        }
    }
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), wait).await.unwrap();
}

/// How a disk is filled and emptied.
#[derive(Debug)]
struct Case {
    /// The sizes of the values, from which each is drawn.
    sizes: Vec<usize>,
    writers: usize,
    is_graceful: bool,
    /// Whether another program takes the rest of the disk, again and again.
    has_rival: bool,
    is_restarted: bool,
}

/// Sizes that waste the most of the engine's pages, and the least.
const SIZES: [usize; 10] = [300, 900, 1500, 2100, 4100, 9000, 40_000, 66_000, 530_000, 1_100_000];

async fn fill_and_empty(disk: &Disk, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut sizes = vec![SIZES[seed as usize % SIZES.len()]];
    if seed >= SIZES.len() as u64 {
        sizes.extend((0..3).map(|_| 2_f64.powf(random.random_range(8.0..20.0)) as usize));
    }
    let writers = if sizes[0] < 9000 { 64 } else { random.random_range(1..8) };
    let [is_graceful, has_rival, is_restarted] = [(); 3].map(|()| random.random());
    let case = Case { sizes, writers, is_graceful, has_rival, is_restarted };
    println!("seed {seed}: {case:?}");
    let mut draw = || Vec::from_iter((0..case.writers).map(|_| case.sizes[random.random_range(0..case.sizes.len())]));

    let mut checked = Checked::open(&disk.path("store"), EmbeddedOptions::default());
    // A client that is refused tries again.
    for _ in 0..3 {
        while checked.create(&draw()).await {}
    }
    assert!(checked.store.status().full.is_some());
    let stored: usize = checked.model.values().map(|(_, size)| size).sum();
    assert!(stored as u64 > 5 * MIB, "only {stored} bytes were accepted");
    if case.has_rival {
        disk.fill();
    }
    if case.is_restarted {
        checked.store.close().await;
        checked.store = Embedded::open(&disk.path("store"), EmbeddedOptions::default()).unwrap();
    }
    checked.verify().await;
    let mut numbers: Vec<u64> = checked.model.keys().copied().collect();
    for _ in 0..20 {
        checked.grow(numbers[0], 10).await.unwrap();
    }

    let again = draw();
    match seed % 3 {
        0 => numbers.sort_by_key(|number| number % 2),
        1 => numbers.shuffle(&mut random),
        _ => numbers.reverse(),
    }
    for (round, some) in numbers[..numbers.len() / 2].chunks(writers).enumerate() {
        checked.delete(some, case.is_graceful).await;
        if case.has_rival && round < 3 {
            disk.fill();
        }
    }
    checked.create_in_the_end(again[0]).await;
    checked.verify().await;
    checked.store.close().await;
    checked.store = Embedded::open(&disk.path("store"), EmbeddedOptions::default()).unwrap();
    checked.verify().await;
    checked.store.close().await;
}

/// Returns the seeds, of which there are more with `SOAK` set.
fn seeds() -> std::ops::Range<u64> {
    0..if std::env::var_os("SOAK").is_some() { 120 } else { 13 }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_can_be_emptied_on_tmpfs() {
    for seed in seeds() {
        fill_and_empty(&Disk::tmpfs(40 * MIB), seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root for a loop device; `make full-disks` runs it"]
async fn ext4_can_be_emptied() {
    for seed in seeds() {
        fill_and_empty(&Disk::ext4(40 * MIB), seed).await;
    }
}

/// Empties a store beside a program that writes without a pause, and so takes whatever the store gives up.
async fn empty_beside_a_log(disk: &Disk, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let size = SIZES[seed as usize % SIZES.len()];
    println!("seed {seed}: {size}");
    let options = EmbeddedOptions { checkpoint_after: Duration::from_millis(20), ..EmbeddedOptions::default() };
    let mut checked = Checked::open(&disk.path("store"), options.clone());
    let writers = (200_000 / size).clamp(1, 64);
    while checked.model.len() * size.max(2000) < 8 << 20 {
        assert!(checked.create(&vec![size; writers]).await);
    }
    let _log = disk.keep_full();
    let mut numbers: Vec<u64> = checked.model.keys().copied().collect();
    numbers.shuffle(&mut random);
    for third in numbers.chunks(numbers.len().div_ceil(3)) {
        for some in third.chunks(writers) {
            // Other clients go on, and may be refused.
            checked.create(&[1000]).await;
            let _ = checked.grow(some[0], 10).await;
            checked.delete(some, true).await;
        }
        checked.store.close().await;
        checked.store = Embedded::open(&disk.path("store"), options.clone()).unwrap();
        checked.verify().await;
        assert!(!checked.store.status().is_failing);
    }
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_can_be_emptied_beside_a_log() {
    for seed in seeds().step_by(3) {
        empty_beside_a_log(&Disk::tmpfs(64 * MIB), seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root for a loop device; `make full-disks` runs it"]
async fn ext4_can_be_emptied_beside_a_log() {
    for seed in seeds().skip(2).step_by(3) {
        empty_beside_a_log(&Disk::ext4(64 * MIB), seed).await;
    }
}

/// The variable that names the store of [`child`].
const STORE: &str = "FULL_STORE";

/// Marks every object, and exits as if it were killed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs only as the child of another test"]
async fn child() {
    let Some(dir) = std::env::var_os(STORE) else { return };
    let mut checked = Checked::open(Path::new(&dir), EmbeddedOptions::default());
    checked.reload().await;
    checked.mark(&Vec::from_iter(checked.model.keys().copied())).await;
    std::process::exit(0);
}

/// Rewrites all objects several times before it deletes any, so that no deletion has made room for that.
async fn rewrite_beside_a_log(disk: &Disk, seed: u64) {
    const LARGE: [&[usize]; 4] = [&[MAX_LOCAL_VALUE], &[530_000], &[66_000], &[1_100_000, 530_000, 140_000, 9000]];
    let mut random = StdRng::seed_from_u64(seed);
    let sizes = LARGE[seed as usize % LARGE.len()];
    let is_filled_by_store = seed as usize / LARGE.len() % 2 == 1;
    println!("seed {seed}: {sizes:?}, filled by the store: {is_filled_by_store}");
    let dir = disk.path("store");
    let mut checked = Checked::open(&dir, EmbeddedOptions::default());
    while checked.create(&[sizes[random.random_range(0..sizes.len())]]).await {
        if !is_filled_by_store && checked.model.values().map(|(_, size)| *size as u64).sum::<u64>() > 8 * MIB {
            break;
        }
    }
    let _log = disk.keep_full();
    let mut numbers: Vec<u64> = checked.model.keys().copied().collect();
    numbers.shuffle(&mut random);
    for some in numbers.chunks(4) {
        checked.mark(some).await;
    }
    checked.store.close().await;
    run(Command::new(std::env::current_exe().unwrap()).args(["--ignored", "--exact", "full::child"]).env(STORE, &dir));
    checked.store = Embedded::open(&dir, EmbeddedOptions::default()).unwrap();
    assert!(!checked.store.status().is_failing);
    checked.model.values_mut().for_each(|(_, size)| *size += 80);
    let expected = checked.model.clone();
    checked.reload().await;
    assert!(expected.iter().all(|(number, (_, size))| checked.model[number].1 == *size));
    checked.verify().await;
    for some in numbers.chunks(4) {
        checked.delete(some, true).await;
    }
    checked.store.close().await;
    checked.store = Embedded::open(&dir, EmbeddedOptions::default()).unwrap();
    checked.verify().await;
    assert!(!checked.store.status().is_failing);
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_can_be_emptied_beside_a_log_after_rewrites() {
    for seed in 0..8 {
        rewrite_beside_a_log(&Disk::tmpfs(64 * MIB), seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_alone_shortens_history() {
    let disk = Disk::tmpfs(200 * MIB);
    let mut checked = Checked::open(&disk.path("store"), EmbeddedOptions::default());
    assert!(checked.create(&[5000]).await);
    let (number, (first, _)) = checked.model.iter().map(|(number, state)| (*number, *state)).next().unwrap();
    for _ in 0..30 {
        assert!(checked.create(&[5000, 600_000, 5000]).await);
        checked.mark(&[number]).await;
    }
    let past = checked.store.range(Range { prefix: "/k/".into(), at: Some(first), ..Range::default() }).await;
    assert_eq!(past.unwrap().items.len(), 1);
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_reuses_half_empty_pages() {
    // A page holds four of these, or two, and is not merged when it loses every other.
    for size in [950, 1900] {
        let disk = Disk::tmpfs(40 * MIB);
        let mut checked = Checked::open(&disk.path("store"), EmbeddedOptions::default());
        while checked.create(&[size; 64]).await {}
        let odd = Vec::from_iter(checked.model.keys().copied().filter(|number| number % 2 == 1));
        for some in odd.chunks(64) {
            checked.delete(some, false).await;
        }
        let left = checked.model.len();
        for _ in 0..10 {
            while checked.create(&[size; 64]).await {}
        }
        let added = checked.model.len() - left;
        assert!(added > odd.len() / 5, "{added} fit after {} deletions", odd.len());
        checked.verify().await;
        checked.store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_right_after_a_write_keeps_the_store_readable() {
    for has_reserve in [true, false] {
        let disk = Disk::tmpfs(40 * MIB);
        let options = EmbeddedOptions { checkpoint_after: Duration::from_secs(3600), ..EmbeddedOptions::default() };
        let mut checked = Checked::open(&disk.path("store"), options);
        assert!(checked.create(&[40_000; 30]).await);
        if !has_reserve {
            // As if the disk had been ample until now, and the database had set no room aside.
            let mut dig = Command::new("fallocate");
            run(dig.args(["--punch-hole", "--offset=256KiB", "--length=1GiB"]).arg(disk.path("store/store.redb")));
            fs::remove_file(disk.path("store/store.reserve")).unwrap();
        }
        disk.fill();
        // This forces the checkpoint, whose writes fail without the reserve.
        let _ = checked.store.fork(disk.0.path().join("fork")).await;
        until(|| checked.store.status().is_failing != has_reserve).await;
        checked.verify().await;
        checked.delete(&[0, 1, 2], false).await;
        checked.store.close().await;
        checked.store = Embedded::open(&disk.path("store"), EmbeddedOptions::default()).unwrap();
        checked.verify().await;
        checked.store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_keeps_requested_history_from_creates() {
    let disk = Disk::tmpfs(40 * MIB);
    let options = EmbeddedOptions { history: Duration::from_secs(3600), ..EmbeddedOptions::default() };
    let mut checked = Checked::open(&disk.path("store"), options);
    while checked.create(&[500_000]).await {}
    checked.delete(&Vec::from_iter(0..20), false).await;
    assert!(!checked.create(&[500_000]).await);
    assert_eq!(checked.store.compacted_revision().await.unwrap(), 1);
    assert!(checked.store.status().full.unwrap().contains("--history"));
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_keeps_the_log_until_it_is_shipped() {
    let disk = Disk::tmpfs(40 * MIB);
    let mut checked = Checked::open(&disk.path("store"), EmbeddedOptions::default());
    let ship = |checked: &Checked, after| checked.store.read_log(after, &mut |_| true).unwrap();
    ship(&checked, 1);
    while checked.create(&[500_000]).await {}
    checked.delete(&Vec::from_iter(0..20), false).await;
    assert!(!checked.create(&[500_000]).await);
    ship(&checked, 1);
    assert!(checked.create(&[500_000]).await);
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_drops_expired_history_once_it_is_shipped() {
    for is_shipped in [false, true] {
        let disk = Disk::tmpfs(40 * MIB);
        let hour = Duration::from_secs(3600);
        let options = EmbeddedOptions { history: 2 * hour, compaction_interval: hour, ..EmbeddedOptions::default() };
        let mut checked = Checked::open(&disk.path("store"), options.clone());
        while checked.create(&[500_000]).await {}
        checked.delete(&Vec::from_iter(0..20), false).await;
        checked.store.close().await;
        let wall_clock = Some(std::time::SystemTime::now() + hour);
        let options = EmbeddedOptions { history: hour / 2, wall_clock, is_shipped, ..options };
        checked.store = Embedded::open(&disk.path("store"), options).unwrap();
        if is_shipped {
            assert!(!checked.create(&[500_000]).await);
            // A backup that resumes first checks whether its place is still there.
            checked.store.read_log(1, &mut |_| false).unwrap();
            assert!(!checked.create(&[500_000]).await);
            assert_eq!(checked.store.compacted_revision().await.unwrap(), 1);
            checked.store.read_log(1, &mut |_| true).unwrap();
        }
        checked.create_in_the_end(500_000).await;
        checked.verify().await;
        checked.store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
async fn a_full_disk_is_not_one_without_a_size() {
    let disk = Disk::tmpfs(0);
    let mut checked = Checked::open(&disk.path("store"), EmbeddedOptions::default());
    assert!(checked.create(&[1_000_000; 3]).await);
    let status = checked.store.status();
    assert_eq!((status.has_unsized_disk, status.free_bytes, status.full), (true, None, None));
    checked.store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_updates_cannot_take_the_space_of_deletions() {
    let (folder, plan) = (scratch::folder(), Arc::<Mutex<Plan>>::default());
    let options = EmbeddedOptions { files: faulty_beside(&plan, folder.path()), ..EmbeddedOptions::default() };
    let mut checked = Checked::open(&folder.path().join("store"), options);
    assert!(checked.create(&[100; 4]).await);
    // Each level refuses one more of: a large addition, a small one, and an update that adds nothing.
    for (free, passes) in [(7 * MIB, [false, true, true]), (3 * MIB, [false, false, true]), (0, [false; 3])] {
        // The file system has taken back every free page.
        plan.lock().used = Some(0);
        plan.lock().free = Some(free);
        for (added, passes) in [5000, 4000, 0].into_iter().zip(passes) {
            assert_eq!(checked.grow(0, added).await.is_ok(), passes, "{free} {added}");
        }
        assert!(!checked.create(&[1]).await);
    }
    checked.delete(&[1], false).await;
    plan.lock().free = Some(3 * MIB);
    checked.delete(&[2], true).await;
    let taken = checked.store.put(&key(3), value(3, 1), Expect::Absent, None).await;
    assert!(matches!(taken, Err(Error::Conflict { .. })), "{taken:?}");
    Purpose::Server.of(checked.store.put("/own", value(0, 9000), Expect::Absent, None)).await.unwrap();
    checked.verify().await;
    checked.store.close().await;
}

fn within(memory: fn() -> Option<ProcessMemory>) -> EmbeddedOptions {
    EmbeddedOptions { memory: Some(memory), ..EmbeddedOptions::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_process_answers_only_for_its_objects() {
    // The rest of the program has taken all of the memory.
    let options = within(|| Some(ProcessMemory { limit: 96 * MIB, resident: 96 * MIB, heap: None }));
    for size in [2000, 900_000] {
        let folder = scratch::folder();
        let mut checked = Checked::open(folder.path(), options.clone());
        while checked.create(&vec![size; 1 + 200_000 / size]).await {}
        let stored = (checked.model.len() * size) as u64;
        assert!((8 * MIB..64 * MIB).contains(&stored), "{stored}");
        assert!(checked.store.status().full.unwrap().contains("limit of 96 MiB"));
        checked.grow(0, 100).await.unwrap();
        let half = Vec::from_iter(0..checked.model.len() as u64 / 2);
        for some in half.chunks(100) {
            checked.delete(some, false).await;
        }
        assert!(checked.create(&[size]).await);
        checked.verify().await;
        checked.store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rewrites_of_large_objects_need_memory() {
    let folder = scratch::folder();
    let mut checked = Checked::open(folder.path(), EmbeddedOptions::default());
    assert!(checked.create(&[100, 100_000]).await);
    checked.store.close().await;
    let exhausted = || Some(ProcessMemory { limit: 96 * MIB, resident: 90 * MIB, heap: Some(90 * MIB) });
    checked.store = Embedded::open(folder.path(), within(exhausted)).unwrap();
    assert!(matches!(checked.grow(1, 0).await, Err(Error::NoSpace(_))));
    checked.grow(0, 0).await.unwrap();
    Purpose::Deletion.of(checked.grow(1, 0)).await.unwrap();
    checked.store.close().await;
}
