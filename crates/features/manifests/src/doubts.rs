//! Finds why a manifest that was not read may still be meant to exist.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

/// The size in bytes up to which a skipped file is searched. A larger one may name any object.
const SEARCHED: u64 = 16 << 20;

pub(crate) struct Doubts {
    directory: PathBuf,
    /// The skipped files, with their text if it is known.
    skipped: Vec<(PathBuf, Option<String>)>,
}

impl Doubts {
    /// Reads the skipped files of a directory. Blocks.
    pub(crate) fn new(directory: PathBuf, skipped: Vec<PathBuf>) -> Self {
        let read = |path: PathBuf| {
            let mut content = Vec::new();
            let size = File::open(&path).and_then(|file| file.take(SEARCHED).read_to_end(&mut content));
            let is_whole = size.is_ok_and(|size| (size as u64) < SEARCHED);
            (path, is_whole.then(|| String::from_utf8_lossy(&content).into_owned()))
        };
        Doubts { directory, skipped: skipped.into_iter().map(read).collect() }
    }

    /// Returns the doubt about the object `name`, whose manifest was last in `file`. Blocks.
    pub(crate) fn about(&self, name: &str, file: &str) -> Option<String> {
        let file = self.directory.join(file);
        for (path, text) in &self.skipped {
            if *path == file || text.as_ref().is_none_or(|text| text.contains(name)) {
                return Some(format!("its manifest may be in {}, which is skipped", path.display()));
            }
        }
        // This is all that an unmounted volume leaves.
        let nearest = file.ancestors().skip(1).find(|path| path.symlink_metadata().is_ok())?;
        is_empty(nearest).then(|| format!("its directory {} is empty, and may be unmounted", nearest.display()))
    }
}

fn is_empty(directory: &Path) -> bool {
    let mut names = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.all(|name| name.as_encoded_bytes().starts_with(b".") || name == "lost+found")
}
