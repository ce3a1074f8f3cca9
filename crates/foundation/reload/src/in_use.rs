//! Tells which content of a file is in use, which is not the content on disk while that is missing or unusable.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf, absolute},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

type Contents = BTreeMap<PathBuf, Vec<u8>>;

/// Every [`InUse`] of the process.
static ALL: Mutex<Vec<Weak<Mutex<Contents>>>> = Mutex::new(Vec::new());

/// The contents of some files, as they were last [`accepted`].
pub struct InUse(Arc<Mutex<Contents>>);

impl Default for InUse {
    fn default() -> Self {
        let (contents, mut all) = (Arc::default(), ALL.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&contents));
        InUse(contents)
    }
}

impl InUse {
    /// Adds the file at an absolute path, with the content that is in use now.
    pub fn track(&self, path: PathBuf, content: Vec<u8>) {
        self.0.lock().insert(path, content);
    }

    /// Returns the contents by path. Files that were accepted together, such as a certificate and its key, match.
    pub fn current(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        self.0.lock().clone()
    }
}

/// Announces that these contents of files are in use from now on. Whatever reloads a file calls it after a success.
pub fn accepted<'a>(files: impl IntoIterator<Item = (&'a Path, &'a [u8])>) {
    let files: Vec<_> = files.into_iter().filter_map(|(path, content)| Some((absolute(path).ok()?, content))).collect();
    for tracked in ALL.lock().iter().filter_map(Weak::upgrade) {
        let mut tracked = tracked.lock();
        for (path, content) in &files {
            if let Some(old) = tracked.get_mut(path) {
                *old = content.to_vec();
            }
        }
    }
}
