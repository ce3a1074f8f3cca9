//! Damage to the files of a store at rest, and writes that are too large for its journal.

mod journal;
mod seeded;
mod values;

use std::{collections::BTreeMap, fs, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use storage::{
    Error, Range, Revision, Store,
    embedded::{Embedded, EmbeddedOptions, UnsyncedFiles},
};

const DATABASE: &str = "store.redb";
const JOURNALS: [&str; 2] = ["store.journal.0", "store.journal.1"];
const NOTE: &str = "store.acknowledged";
const BLOCK: usize = 4096;

/// The contents of a directory's files, by name.
type Image = BTreeMap<String, Vec<u8>>;
/// The revision and value of each key.
type Content = BTreeMap<String, (Revision, Bytes)>;

/// Returns options with which a store writes to its database only when it must.
fn options() -> EmbeddedOptions {
    let (files, checkpoint_after) = (Arc::new(UnsyncedFiles), Duration::from_secs(3600));
    EmbeddedOptions { files, checkpoint_after, compaction_interval: Duration::ZERO, ..EmbeddedOptions::default() }
}

fn open(dir: &Path) -> Result<Arc<Embedded>, Error> {
    Embedded::open(dir, options())
}

/// Reads a directory. Of an idle store, this is what a kill would leave.
fn image(dir: &Path) -> Image {
    let files = fs::read_dir(dir).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap())).collect()
}

/// Replaces a directory's files.
fn lay_out(image: &Image, dir: &Path) {
    let _ = fs::remove_dir_all(dir);
    fs::create_dir(dir).unwrap();
    image.iter().for_each(|(name, bytes)| fs::write(dir.join(name), bytes).unwrap());
}

async fn content(store: &Embedded) -> Content {
    let items = store.range(Range { prefix: "/".into(), ..Range::default() }).await.unwrap().items;
    items.into_iter().map(|item| (item.key.to_string(), (item.mod_revision, item.value))).collect()
}

/// Returns why a store is refused, which must name the way out.
#[track_caller]
fn refusal(dir: &Path) -> String {
    match open(dir).map(drop) {
        Err(Error::Corrupt(why)) if why.contains("kube-apiserver repair") => why,
        other => panic!("{other:?}"),
    }
}
