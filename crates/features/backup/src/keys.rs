//! The state of the root keys in a data directory or a backup.

use std::{collections::BTreeMap, path::Path};

use configuration::record::RECORD;
use flags::Parsed;
use pki::{ROOT_KEYS, RootKey, SERVICE_CA};

/// What one file of a key holds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KeyFile {
    Missing,
    Damaged,
    /// The key with this fingerprint.
    Intact(String),
}

impl KeyFile {
    pub(super) fn fingerprint(&self) -> Option<&str> {
        if let KeyFile::Intact(fingerprint) = self { Some(fingerprint) } else { None }
    }
}

/// The two files of a key.
pub(super) struct KeyPair {
    pub(super) key: &'static RootKey,
    pub(super) private: KeyFile,
    pub(super) public: KeyFile,
}

impl KeyPair {
    /// Examines a key, given contents by their paths in the data directory.
    pub(super) fn of(key: &'static RootKey, contents: &BTreeMap<String, Vec<u8>>) -> Self {
        let [private, public] = [key.private, key.public].map(|name| contents.get(name).map(Vec::as_slice));
        let state = |found: Option<String>| found.map_or(KeyFile::Damaged, KeyFile::Intact);
        KeyPair {
            key,
            private: private.map_or(KeyFile::Missing, |content| state(key.private_fingerprint(content, public))),
            public: public.map_or(KeyFile::Missing, |content| state(key.public_fingerprint(content))),
        }
    }

    /// Examines the keys that a server with these flags uses.
    pub(super) fn needed(flags: &Parsed, contents: &BTreeMap<String, Vec<u8>>) -> Vec<Self> {
        let is_set = |flag: &str| flags.arguments().any(|(name, value)| name == flag && !value.is_empty());
        ROOT_KEYS.iter().filter(|key| key.is_needed(&is_set)).map(|key| Self::of(key, contents)).collect()
    }

    /// Examines the CA for Services. The server does not use it, so its damage stops neither a start nor a backup.
    pub(super) fn service_ca(contents: &BTreeMap<String, Vec<u8>>) -> Self {
        Self::of(&SERVICE_CA, contents)
    }

    /// Returns why these files cannot be used.
    pub(super) fn damage(&self) -> Option<String> {
        let RootKey { private, public, .. } = self.key;
        match (&self.private, &self.public) {
            (KeyFile::Damaged, _) => Some(format!("{private} is damaged or cannot be read")),
            _ if !self.key.is_ca() => None,
            (_, KeyFile::Damaged) => Some(format!("{public} is damaged or cannot be read")),
            (KeyFile::Intact(one), KeyFile::Intact(other)) if one != other => {
                Some(format!("{private} is not the key of {public}"))
            }
            _ => None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        self.private == KeyFile::Missing && self.public == KeyFile::Missing
    }
}

/// Returns whether a server has run in a data directory. It writes these files after it has created its store, so
/// prepared keys and an interrupted first start do not count.
pub(super) fn was_served(data_dir: &Path) -> bool {
    [RECORD, "admin.kubeconfig"].iter().any(|name| data_dir.join(name).exists())
}

/// Returns whether a data directory has had keys, and has no trace of them.
pub(super) fn are_all_gone(pairs: &[KeyPair], data_dir: &Path) -> bool {
    !pairs.is_empty() && pairs.iter().all(KeyPair::is_absent) && was_served(data_dir)
}
