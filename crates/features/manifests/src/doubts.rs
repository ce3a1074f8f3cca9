//! Finds why a manifest that was not read may still be meant to exist.

use std::{collections::HashSet, fs::File, io::Read as _, path::PathBuf};

/// The size in bytes up to which a skipped file is searched. A larger one may name any object.
const SEARCHED: u64 = 16 << 20;

pub(crate) struct Doubts {
    directory: PathBuf,
    /// The directories that have a manifest, at any depth.
    populated: HashSet<PathBuf>,
    /// The skipped files, with their text if it is known. That of a link which cannot be followed is not.
    skipped: Vec<(PathBuf, Option<String>)>,
}

impl Doubts {
    /// Reads the skipped files of a directory. Blocks.
    pub(crate) fn new(directory: PathBuf, populated: HashSet<PathBuf>, skipped: Vec<PathBuf>) -> Self {
        let read = |path: PathBuf| {
            let mut content = Vec::new();
            let size = File::open(&path).and_then(|file| file.take(SEARCHED).read_to_end(&mut content));
            let is_whole = size.is_ok_and(|size| (size as u64) < SEARCHED);
            (path, is_whole.then(|| String::from_utf8_lossy(&content).into_owned()))
        };
        Doubts { directory, populated, skipped: skipped.into_iter().map(read).collect() }
    }

    /// Returns the doubt about the object `name`, whose manifest was last in `file`. Blocks.
    pub(crate) fn about(&self, name: &str, file: &str) -> Option<String> {
        let file = self.directory.join(file);
        for (path, text) in &self.skipped {
            if *path == file || text.as_ref().is_none_or(|text| text.contains(name)) {
                return Some(format!("its manifest may be in {}, which is skipped", path.display()));
            }
        }

        // An unmounted volume leaves its mount point, which may have a README or other files of its own.
        let nearest = file.ancestors().skip(1).find(|path| path.symlink_metadata().is_ok())?;
        if self.populated.contains(nearest) {
            return None;
        }
        Some(format!("its directory {} has no manifests, and may be unmounted", nearest.display()))
    }
}
