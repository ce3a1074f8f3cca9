//! What is kept of a file that has been read, so that it is not parsed again while it stays the same.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
};

use apimachinery::Value;
use reload::Stamp;

use crate::key::Key;

pub(crate) type Summaries = HashMap<PathBuf, Summary>;

pub(crate) struct Summary {
    stamp: Stamp,
    pub(crate) size: usize,
    hash: String,
    pub(crate) objects: Vec<Described>,
}

/// One document of the file.
pub(crate) struct Described {
    pub(crate) key: Key,
    pub(crate) hash: String,
    /// What decides the order of the others. A Secret is whole, since the errors of others must not quote it.
    pub(crate) essence: Value,
}

impl Summary {
    /// Returns `None` if the file has changed since `stamp`, which was taken before the objects were read. Blocks.
    pub(crate) fn new(path: &Path, stamp: Stamp, objects: Vec<Described>) -> Option<Self> {
        let content = fs::read(path).ok()?;
        (Stamp::of([path]) == stamp).then(|| Summary {
            stamp,
            size: content.len(),
            hash: reload::hash(&content),
            objects,
        })
    }

    /// Returns the summary if the file still has its content. A checkout or a mounted ConfigMap replaces unchanged
    /// files too. Blocks.
    pub(crate) fn confirmed(self, path: &Path) -> Option<Self> {
        let stamp = Stamp::of([path]);
        let has_size = || path.metadata().is_ok_and(|metadata| metadata.len() == self.size as u64);
        let is_same =
            stamp == self.stamp || has_size() && fs::read(path).is_ok_and(|it| reload::hash(&it) == self.hash);
        is_same.then_some(Summary { stamp, ..self })
    }
}
