//! Tells whether a restore has undone the replacement of a root key.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::Path,
};

use anyhow::Result;
use pki::RootKey;

use super::{archive, files::read_root_keys};

/// The root keys that a data directory or a backup trusts.
#[derive(Clone, Debug)]
pub struct TrustedKeys {
    /// The fingerprints, by the path of the private key. A key that is damaged or lost has no entry. One whose
    /// two files were deleted, which is how it is replaced, has an empty one.
    fingerprints: BTreeMap<&'static str, BTreeSet<String>>,
}

impl TrustedKeys {
    /// Reads the keys of a data directory, which need not exist. Blocks.
    pub fn in_directory(data_dir: &Path) -> Self {
        Self::of(&read_root_keys(data_dir))
    }

    /// Reads the keys of a backup file. Blocks.
    pub fn in_backup(path: &Path) -> Result<Self> {
        Ok(Self::of(&archive::read(File::open(path)?, &mut |_, _| Ok(()))?.files))
    }

    pub(super) fn of(contents: &BTreeMap<String, Vec<u8>>) -> Self {
        let content = |name: &str| contents.get(name).map_or(&[][..], Vec::as_slice);
        let is_deleted = |key: &RootKey| !contents.contains_key(key.private) && !contents.contains_key(key.public);
        let mut fingerprints = BTreeMap::new();
        if !RootKey::all().all(is_deleted) {
            for key in RootKey::all() {
                let found = key.trusted_fingerprints(content(key.private), content(key.public));
                if !found.is_empty() || is_deleted(key) {
                    fingerprints.insert(key.private, found);
                }
            }
        }
        TrustedKeys { fingerprints }
    }

    /// Returns the fingerprints that one key's files make trusted.
    pub(super) fn of_key(&self, key: &RootKey) -> BTreeSet<String> {
        self.fingerprints.get(key.private).cloned().unwrap_or_default()
    }

    /// Returns the paths of its keys that the other side has replaced or deleted. A renewed CA has the same key.
    pub fn differing_from(&self, other: &Self) -> Vec<&'static str> {
        let mut differing = Vec::new();
        for (name, own) in &self.fingerprints {
            if !own.is_empty() && other.fingerprints.get(name).is_some_and(|theirs| theirs != own) {
                differing.push(*name);
            }
        }
        differing
    }
}
