//! What a store knows of the files that belong to it.
//!
//! The inventory lies beside the database and not in it, because a snapshot or a fork may start a cluster with other
//! keys. Nothing depends on it: where it is missing or damaged, the keys' public halves say what they can.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use pki::{KeyList, ROOT_KEYS, RootKey};
use serde::{Deserialize, Serialize};

use super::{
    PKI, STORE,
    keys::{KeyFile, KeyPair},
};

/// Returns fingerprints, among which are those of all CAs that the store is known to have been served with.
pub fn recorded_authorities(data_dir: &Path) -> BTreeSet<String> {
    let inventory = Inventory::load(data_dir);
    let mut all = inventory.replaced_keys(data_dir);
    all.extend(ROOT_KEYS.iter().filter(|key| key.is_ca()).filter_map(|key| inventory.keys.get(key.private).cloned()));
    all
}

/// The keys and files that a store was last served with.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(super) struct Inventory {
    /// The UID of the namespace `kube-system`.
    pub(super) cluster: Option<String>,
    /// The fingerprints of the root keys, by their paths in the data directory.
    pub(super) keys: BTreeMap<String, String>,
    /// The keys that a start did not find. What has taken their place does not count.
    pub(super) lost: BTreeSet<String>,
    /// The fingerprints of the replaced CAs of clients and front proxies.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    replaced: BTreeSet<String>,
    /// The keys that were found to be replaced, which a save adds to [`KeyList::REPLACED`].
    #[serde(skip)]
    newly_replaced: BTreeSet<String>,
    /// The hashes of each flag's files.
    pub(super) files: BTreeMap<String, BTreeSet<String>>,
    /// Whether this was read from a file.
    #[serde(skip)]
    pub(super) is_recorded: bool,
}

impl Inventory {
    /// Returns the path of the file, which is a line with the hash of the rest, and JSON.
    pub(super) fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(STORE).join("inventory")
    }

    /// Reads the inventory. It is empty if the file is missing or damaged.
    pub(super) fn load(data_dir: &Path) -> Self {
        let text = fs::read_to_string(Self::path(data_dir)).unwrap_or_default();
        let intact = text.split_once('\n').filter(|(hash, json)| *hash == reload::hash(json.as_bytes()));
        let read = intact.and_then(|(_, json)| serde_json::from_str::<Self>(json).ok());
        read.map(|read| Inventory { is_recorded: true, ..read }).unwrap_or_default()
    }

    /// Writes the inventory durably, unless it is unchanged.
    pub(super) fn save(&self, data_dir: &Path) -> Result<()> {
        if !self.newly_replaced.is_empty() {
            let listed = KeyList::REPLACED.load(data_dir).unwrap_or_default();
            KeyList::REPLACED.save(data_dir, &(&listed | &self.newly_replaced))?;
        }
        let json = serde_json::to_string_pretty(self)? + "\n";
        let text = format!("{}\n{json}", reload::hash(json.as_bytes()));
        Ok(pki::write_if_changed(&Self::path(data_dir), text.as_bytes())?)
    }

    /// Like [`Inventory::save`], for a server, which also runs on a full disk.
    pub(super) fn save_or_warn(&self, data_dir: &Path) {
        if let Err(error) = self.save(data_dir) {
            tracing::warn!(%error, "cannot record which keys belong to the store; the next start tries again");
        }
    }

    /// Notes that a key was replaced on purpose.
    pub(super) fn forget(&mut self, key: &RootKey) {
        let was_lost = self.lost.remove(key.private);
        let old = self.keys.remove(key.private);
        if !was_lost {
            self.newly_replaced.extend(old.clone());
        }
        if key.is_ca() && !key.is_optional() {
            self.replaced.extend(old);
        }
    }

    /// Returns the keys that starts have found to be replaced. Earlier releases recorded only CAs, and only here.
    pub(super) fn replaced_keys(&self, data_dir: &Path) -> BTreeSet<String> {
        &self.replaced | &KeyList::REPLACED.load(data_dir).unwrap_or_default()
    }

    /// Returns whether the files that lack the store's key do so on purpose. No accident yields another valid key, or
    /// takes just the two files of one.
    pub(super) fn is_replaced(&self, pair: &KeyPair, are_others_intact: bool) -> bool {
        match pair.private {
            KeyFile::Missing => pair.is_absent() && are_others_intact,
            _ => !self.lost.contains(pair.key.private),
        }
    }

    /// Returns whether one of the store's keys is there, or all are deleted and the keys of issued certificates are not.
    pub(super) fn are_others_intact(&self, pairs: &[KeyPair], data_dir: &Path) -> bool {
        let mut files = fs::read_dir(data_dir.join(PKI)).into_iter().flatten().flatten().map(|entry| entry.path());
        let is_root_key = |path: &Path| RootKey::all().any(|key| path.ends_with(key.private));
        let is_leaf_key =
            |path: PathBuf| path.extension().is_some_and(|it| it == "key") && path.is_file() && !is_root_key(&path);
        pairs.iter().any(|pair| pair.private.fingerprint().is_some() && !self.is_lacking(pair))
            || self.is_recorded
                && self.lost.is_empty()
                && pairs.iter().all(KeyPair::is_absent)
                && files.any(is_leaf_key)
    }

    /// Returns the fingerprint that a key should have, if the store is known to have one.
    pub(super) fn expected<'a>(&'a self, pair: &'a KeyPair) -> Option<&'a str> {
        // An optional key may be newer than the inventory.
        let is_kept_elsewhere =
            self.is_recorded && !pair.key.is_optional() && pair.key.is_ca() && pair.private == KeyFile::Missing;
        let (private, public) = (pair.private.fingerprint(), pair.public.fingerprint().filter(|_| !is_kept_elsewhere));
        let found = if pair.key.is_ca() { public.or(private) } else { private.or(public) };
        self.keys.get(pair.key.private).map(String::as_str).or(found)
    }

    /// Returns whether the store has a key, and these files lack it.
    pub(super) fn is_lacking(&self, pair: &KeyPair) -> bool {
        self.expected(pair) != pair.private.fingerprint()
    }
}
