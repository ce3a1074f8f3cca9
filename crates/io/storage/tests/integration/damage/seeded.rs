//! Seeded bit flips, zeroed blocks and truncations in every file of a store, judged by a model of its writes.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use storage::{
    Error, Expect, Revision, Store,
    conformance::{Recorder, create},
    embedded::{Embedded, EmbeddedOptions, Outcome, Repaired, is_damaged, repair},
};

use super::{BLOCK, Content, DATABASE, Image, JOURNALS, NOTE, content, image, lay_out, open, options};
use crate::scratch;

/// A generator of repeatable numbers (SplitMix64).
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % sides as u64) as usize
    }
}

/// Every acknowledged write.
#[derive(Default)]
struct Model {
    writes: BTreeMap<Revision, (String, Option<Bytes>)>,
    current: Content,
    compacted: Revision,
}

impl Model {
    async fn write(&mut self, store: &Embedded, dice: &mut Dice, count: usize) {
        for _ in 0..count {
            let key = format!("/registry/things/{}", dice.roll(120));
            let size = [0, 100, 100, 700, 700, 1500, 9000][dice.roll(7)];
            let value = Bytes::from(format!("{:08}", self.writes.len()).repeat(size / 8));
            match self.current.remove(&key) {
                Some((old, _)) if dice.roll(3) == 0 => {
                    self.writes.insert(store.delete(&key, old).await.unwrap(), (key, None));
                }
                old => {
                    let expect = old.map_or(Expect::Absent, |(old, _)| Expect::Revision(old));
                    let revision = store.put(&key, value.clone(), expect, None).await.unwrap();
                    self.current.insert(key.clone(), (revision, value.clone()));
                    self.writes.insert(revision, (key, Some(value)));
                }
            }
        }
    }
}

/// Builds a store with compacted and retained history, and a backup from midway in `dir/backup`. Returns its files as a
/// kill and as a clean stop leave them.
async fn build(dir: &Path, dice: &mut Dice) -> (Model, [Image; 2]) {
    let (live, snapshot, mut model) = (dir.join("live"), dir.join("snapshot"), Model::default());
    let backup_after = dice.roll(3);
    for round in 0..3 {
        let store = open(&live).unwrap();
        model.write(&store, dice, 90).await;
        if round == backup_after {
            store.snapshot(snapshot.clone()).await.unwrap();
        }
        model.compacted = store.revision().await.unwrap() - dice.roll(60) as u64;
        store.compact(model.compacted).await.unwrap();
        store.close().await;
    }
    let backup = Embedded::open(&dir.join("backup"), EmbeddedOptions { from_snapshot: Some(snapshot), ..options() });
    backup.unwrap().close().await;
    let store = open(&live).unwrap();
    model.write(&store, dice, 20).await;
    let killed = image(&live);
    store.close().await;
    (model, [killed, image(&live)])
}

/// Damages a file, mostly where it holds something. Returns what it did, and whether that must cost no object.
fn damage(files: &mut Image, name: &str, dice: &mut Dice) -> (String, bool) {
    let bytes = files.entry(name.to_owned()).or_default();
    let blocks = bytes.chunks(BLOCK).enumerate().filter(|(_, block)| **block != [0; BLOCK][..block.len()]);
    let blocks: Vec<usize> = blocks.map(|(n, _)| n * BLOCK).collect();
    let Some(last) = blocks.last() else { return (format!("{name} is already blank"), true) };
    let start = [0, *last].get(dice.roll(10)).copied().unwrap_or_else(|| blocks[dice.roll(blocks.len())]);
    // The structure of a page or frame is at its start.
    let reach = [12, 64, 400, BLOCK][dice.roll(4)].min(bytes.len() - start);
    let (at, is_spare) = (start + dice.roll(reach), name == NOTE || name == "FORMAT");
    match dice.roll(12) {
        0..6 => {
            bytes[at] ^= 1 << dice.roll(8);
            (format!("{name}: flip in byte {at}"), is_spare || name == DATABASE && start == 0)
        }
        6..9 => {
            let end = bytes.len().min(start + BLOCK * [1, 1, 1, 8, 2000][dice.roll(5)]);
            bytes[start..end].fill(0);
            (format!("{name}: zeros in {start}..{end}"), is_spare || name == DATABASE && end == BLOCK)
        }
        9..11 => {
            bytes.truncate([start, at][dice.roll(2)]);
            (format!("{name}: cut to {}", bytes.len()), is_spare)
        }
        _ => {
            files.remove(name);
            (format!("{name}: removed"), is_spare)
        }
    }
}

/// Checks that a store is refused with advice, or else serves the model, names what it cannot, and goes on working.
async fn check_start(dir: &Path, model: &Model, case: &str) -> bool {
    let store = match open(dir) {
        Ok(store) => store,
        Err(Error::Corrupt(why)) if why.contains("kube-apiserver repair") => return false,
        Err(Error::NewerFormat { .. }) if case.contains("FORMAT: flip") => return false,
        Err(error) => panic!("{case}: {error:?}"),
    };
    store.tolerate_damage();
    let damaged = store.damaged_values().await.unwrap();
    let is_right = |revision: Revision, key: &str, value: Option<&Bytes>| {
        let (written_key, written) = &model.writes[&revision];
        let is_named = damaged.iter().any(|found| found.revision == revision);
        key == written_key && (value == written.as_ref() || is_named && value.is_some_and(|value| is_damaged(value)))
    };
    let found = content(&store).await;
    let revisions = |content: &Content| content.values().map(|(revision, _)| *revision).collect::<Vec<_>>();
    assert_eq!(revisions(&found), revisions(&model.current), "{case}");
    assert!(found.iter().all(|(key, (revision, value))| is_right(*revision, key, Some(value))), "{case}");
    let recorder = Recorder::new();
    drop(store.watch("/", model.compacted, recorder.clone()).await.unwrap());
    let events = recorder.seen().events;
    let retained = model.writes.range(model.compacted + 1..).map(|(revision, _)| *revision);
    assert!(events.iter().map(|event| event.revision).eq(retained), "{case}");
    assert!(events.iter().all(|event| is_right(event.revision, &event.key, event.value.as_ref())), "{case}");

    assert!(model.writes.keys().next_back() < Some(&create(&*store, "/later", "v").await), "{case}");
    let expect = content(&store).await;
    store.close().await;
    let store = open(dir).unwrap_or_else(|error| panic!("{case}: {error}"));
    store.tolerate_damage();
    assert!(content(&store).await == expect, "{case}");
    store.close().await;
    true
}

/// Checks that a repaired store holds only what was written, and differs from the model only as reported.
async fn check_repair(dir: &Path, report: &Repaired, model: &Model, case: &str) -> Content {
    let store = open(dir).unwrap_or_else(|error| panic!("{case}: {error}"));
    let found = content(&store).await;
    let last_writes: BTreeMap<&str, Revision> = model.writes.iter().map(|(at, (key, _))| (&**key, *at)).collect();
    for (key, (revision, value)) in &found {
        assert!(model.writes[revision] == (key.clone(), Some(value.clone())), "{case}: {key} was never so");
    }
    for (key, last) in &last_writes {
        let has = found.get(*key).map(|(revision, _)| *revision);
        let is_reported = match report.damaged.iter().find(|(named, _)| &**named == *key) {
            Some((_, Outcome::Older(revision) | Outcome::FromBackup(revision))) => has == Some(*revision),
            Some((_, outcome)) => has.is_some() == (*outcome == Outcome::MaybeDeleted),
            None if found.get(*key) == model.current.get(*key) => true,
            None => {
                // Damage to one file never hides how far the store got.
                let is_unknown = case.contains(" and ") && report.unknown_after.is_some_and(|known| *last > known);
                is_unknown || report.lost.iter().any(|lost| lost.revisions.contains(last))
            }
        };
        assert!(is_reported, "{case}: {key}, last written at {last}, is at {has:?}: {report:?}");
    }
    let newest = *model.writes.keys().next_back().unwrap();
    assert!(create(&*store, "/later", "v").await > newest + 1_000_000 && report.keys == found.len(), "{case}");
    let resumed = store.watch("/", newest, Recorder::new()).await;
    assert!(matches!(resumed, Err(Error::Compacted { .. })), "{case}");
    store.close().await;
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn any_damage_is_reported_and_repaired() {
    let (seeds, cases) = if std::env::var_os("SOAK").is_some() { (20, 100) } else { (1, 20) };
    let (mut opened, mut lossy) = (0, 0);
    for seed in 0..seeds {
        let (folder, mut dice) = (scratch::folder(), Dice(seed));
        let [bad, new, backup] = ["bad", "new", "backup"].map(|name| folder.path().join(name));
        let (model, images) = build(folder.path(), &mut dice).await;
        for n in 0..cases {
            let names = [DATABASE, JOURNALS[0], DATABASE, JOURNALS[1], DATABASE, NOTE, DATABASE, "FORMAT", DATABASE];
            let mut files = images[n % 2].clone();
            let (mut what, mut is_harmless) = damage(&mut files, names[n % names.len()], &mut dice);
            if n % 5 == 4 {
                let (more, _) = damage(&mut files, names[dice.roll(names.len())], &mut dice);
                (what, is_harmless) = (format!("{what} and {more}"), false);
            }
            let case = format!("seed {seed}, case {n}, {}, {what}", ["killed", "closed"][n % 2]);
            lay_out(&files, &bad);
            let _ = fs::remove_dir_all(&new);
            let report = match repair(&bad, &new, (dice.roll(2) == 0).then_some(&backup), &mut |_| {}) {
                Err(Error::NewerFormat { .. }) if case.contains("FORMAT: flip") && case.contains(" and ") => continue,
                report => report.unwrap_or_else(|error| panic!("{case}: {error}")),
            };
            assert!(image(&bad) == files, "{case}: the original has changed");
            let is_whole = check_repair(&new, &report, &model, &case).await == model.current;
            assert!(
                !is_harmless || is_whole && report.lost.is_empty() && report.damaged.is_empty(),
                "{case}: {report:?}"
            );
            lossy += usize::from(!is_whole);
            // Without the note, a damaged last frame looks like one that was never acknowledged.
            if !(what.contains(NOTE) && what.contains("journal")) {
                opened += usize::from(check_start(&bad, &model, &case).await);
            }
        }
        println!("up to seed {seed}: {opened} cases opened, and {lossy} lost objects in the repair");
    }
    let all = seeds as usize * cases;
    assert!((1..all).contains(&opened) && (1..all / 2).contains(&lossy), "{opened} opened, {lossy} lossy, of {all}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_corrects_one_flipped_bit_of_a_record() {
    const KEY: &str = "/QQQQ";
    let folder = scratch::folder();
    let [live, bad, new] = ["live", "bad", "new"].map(|name| folder.path().join(name));
    let store = open(&live).unwrap();
    create(&*store, KEY, "v").await;
    let expected = content(&store).await;
    store.close().await;
    let mut intact = image(&live);
    intact.retain(|name, _| !JOURNALS.contains(&name.as_str()));
    let keys: Vec<usize> = memchr::memmem::find_iter(&intact[DATABASE], KEY).collect();
    assert!(!keys.is_empty());
    // A record has 29 bytes before its key, and a checksum of 4 after it.
    for offset in 0..29 + KEY.len() + 4 {
        let mut files = intact.clone();
        keys.iter().for_each(|key| files.get_mut(DATABASE).unwrap()[key - 29 + offset] ^= 1 << (offset % 8));
        lay_out(&files, &bad);
        let _ = fs::remove_dir_all(&new);
        let report = repair(&bad, &new, None, &mut |_| {}).unwrap();
        let store = open(&new).unwrap();
        let (found, is_reported) = (content(&store).await, !report.lost.is_empty());
        // In the first four bytes, the checksum fits another revision too. The repair must not guess.
        let is_right = if is_reported { offset < 4 && found.is_empty() } else { found == expected };
        assert!(is_right, "byte {offset}: {report:?}");
        store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_journal_replace_a_lost_database() {
    let folder = scratch::folder();
    let [live, snapshot, backup, new] = ["live", "snapshot", "backup", "new"].map(|name| folder.path().join(name));
    let (mut model, mut dice) = (Model::default(), Dice(1));
    let store = open(&live).unwrap();
    model.write(&store, &mut dice, 60).await;
    // It has expired when the backup is opened.
    let event = store.put("/event", Bytes::new(), Expect::Absent, Some(Duration::from_secs(60))).await.unwrap();
    model.writes.insert(event, ("/event".into(), Some(Bytes::new())));
    store.snapshot(snapshot.clone()).await.unwrap();
    store.close().await;
    // This run overwrites the start of the journal.
    let store = open(&live).unwrap();
    model.writes.insert(store.delete("/event", event).await.unwrap(), ("/event".into(), None));
    model.write(&store, &mut dice, 30).await;
    store.close().await;
    let wall_clock = Some(SystemTime::now() + Duration::from_secs(120));
    let from_snapshot = EmbeddedOptions { from_snapshot: Some(snapshot), wall_clock, ..options() };
    Embedded::open(&backup, from_snapshot).unwrap().close().await;
    fs::remove_file(live.join(DATABASE)).unwrap();
    let report = repair(&live, &new, Some(&backup), &mut |_| {}).unwrap();
    assert!(report.lost.is_empty() && report.unknown_after.is_none() && !report.damaged.is_empty(), "{report:?}");
    assert!(check_repair(&new, &report, &model, "no database").await == model.current);
    assert!(repair(&live, &new, None, &mut |_| {}).unwrap_err().to_string().contains("already holds a store"));

    let other = folder.path().join("other");
    let store = open(&other).unwrap();
    Model::default().write(&store, &mut Dice(2), 70).await;
    store.close().await;
    let refused = repair(&live, &folder.path().join("mixed"), Some(&other), &mut |_| {}).unwrap_err();
    assert!(refused.to_string().contains("of another store"), "{refused}");
}
