//! Files in `pki/` that remember earlier root keys. They outlive the store, and are a part of every backup.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use super::store::{PkiError, write_if_changed};

/// A file with the fingerprint of one key on each line.
#[derive(Clone, Copy, Debug)]
pub struct KeyList(&'static str);

impl KeyList {
    /// The keys that were replaced on purpose.
    pub const REPLACED: Self = KeyList("pki/replaced-keys");
    /// The directory's CAs that a server on etcd has published to aggregated servers, and has not withdrawn.
    pub const PUBLISHED: Self = KeyList("pki/published-keys");

    /// Reads the list. Returns `None` if it is missing or cannot be read.
    pub fn load(self, data_dir: &Path) -> Option<BTreeSet<String>> {
        fs::read(data_dir.join(self.0)).ok().map(|content| decode(&content))
    }

    /// Reads the list from a backup's files, which are given by their paths in the data directory.
    pub fn among(self, files: &BTreeMap<String, Vec<u8>>) -> BTreeSet<String> {
        files.get(self.0).map(|content| decode(content)).unwrap_or_default()
    }

    /// Writes the list durably, unless it is unchanged. An empty one creates no file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(self, data_dir: &Path, keys: &BTreeSet<String>) -> Result<(), PkiError> {
        let path = data_dir.join(self.0);
        if keys.is_empty() && !path.exists() {
            return Ok(());
        }
        write_if_changed(&path, keys.iter().flat_map(|key| [key.as_str(), "\n"]).collect::<String>().as_bytes())
    }
}

fn decode(content: &[u8]) -> BTreeSet<String> {
    String::from_utf8_lossy(content).lines().map(str::to_owned).collect()
}
