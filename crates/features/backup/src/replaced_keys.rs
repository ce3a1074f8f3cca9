//! Keeps a restore from undoing the replacement of a root key.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::Path,
};

use anyhow::Result;
use pki::{KeyList, RootKey};

use super::{PKI, TrustedKeys, archive, cannot, files::read_root_keys, inventory::Inventory, keys::KeyPair};

/// What a restore does with a backup's key that has been replaced on purpose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplacedKeys {
    /// It takes the key that has replaced the backup's.
    StayReplaced,
    /// It takes the backup's.
    Revive,
}

/// A key that a restore has put in the place of the backup's.
pub struct KeptKey {
    /// Which one it is.
    pub key: &'static RootKey,
    /// The name of the later backup that had it, unless the data directory did.
    pub source: Option<String>,
}

/// The keys of a data directory or a backup that is later than the one being restored.
pub struct LaterKeys {
    /// What messages call the backup.
    source: Option<String>,
    /// The contents of files by their paths in the data directory.
    files: BTreeMap<String, Vec<u8>>,
    /// The fingerprints of the keys that were replaced there, and have not been put back.
    replaced: BTreeSet<String>,
    /// The paths of the keys that were lost there. What stands in for such a key has not replaced it.
    lost: BTreeSet<String>,
}

impl LaterKeys {
    /// Reads the keys of a backup file, which messages call by `name`. Blocks.
    pub fn in_backup(path: &Path, name: String) -> Result<Self> {
        let archive::Contents { mut files, manifest, .. } = archive::read(File::open(path)?, &mut |_, _| Ok(()))?;
        files.retain(|name, _| Path::new(name).starts_with(PKI));
        let mut replaced = KeyList::REPLACED.among(&files);
        remove_keys_in_use(&mut replaced, &files);
        Ok(LaterKeys { source: Some(name), files, replaced, lost: manifest.listing.lost })
    }

    fn in_directory(data_dir: &Path) -> Self {
        let replaced = replaced_in(data_dir);
        LaterKeys { source: None, files: read_root_keys(data_dir), replaced, lost: BTreeSet::new() }
    }

    /// Counts as replaced what an earlier state of the same cluster trusted, and this one does not. The list of replaced
    /// keys lacks those of earlier releases, and those that were replaced before a restored store's first start.
    pub fn follow(&mut self, earlier: &TrustedKeys) {
        for key in RootKey::all() {
            if self.has(key) && !self.lost.contains(key.private) {
                self.replaced.extend(earlier.of_key(key).difference(&self.trusted().of_key(key)).cloned());
            }
        }
    }

    /// No longer counts as replaced the keys of `restored` that a still later state of the cluster has taken back.
    pub fn forget_revived(&mut self, restored: &TrustedKeys, successor: &TrustedKeys) {
        for key in RootKey::all().filter(|key| restored.of_key(key) == successor.of_key(key)) {
            self.replaced = &self.replaced - &restored.of_key(key);
        }
    }

    /// Returns the keys that are trusted there.
    pub fn trusted(&self) -> TrustedKeys {
        TrustedKeys::of(&self.files)
    }

    fn has(&self, key: &'static RootKey) -> bool {
        let pair = KeyPair::of(key, &self.files);
        pair.damage().is_none() && pair.private.fingerprint().is_some()
    }

    /// Puts its key into an installation, or a new key if the replacement had only begun or its key is lost.
    fn install(&self, key: &'static RootKey, new: &Path) -> Result<()> {
        let is_intact = KeyPair::of(key, &self.files).damage().is_none();
        for name in [key.private, key.public] {
            let path = new.join(name);
            match self.files.get(name).filter(|_| is_intact) {
                Some(content) => pki::write_if_changed(&path, content)?,
                None => remove(&path).map_err(cannot("remove", &path))?,
            }
        }
        // Flags may name the files.
        key.generate(new)?;

        // A read-only server cannot issue these again.
        for stem in key.issued_names() {
            for name in [format!("{PKI}/{stem}.crt"), format!("{PKI}/{stem}.key")] {
                if let Some(content) = self.files.get(&name) {
                    pki::write_if_changed(&new.join(name), content)?;
                }
            }
        }
        Ok(())
    }
}

/// Gives the installation in `new` the keys that have replaced its own, and the list of the replaced ones. They come from
/// the installation in `old`, or else from the first of the `later` backups that has them.
pub(super) fn carry_over(old: &Path, later: &[LaterKeys], new: &Path, choice: ReplacedKeys) -> Result<Vec<KeptKey>> {
    let installed = LaterKeys::in_directory(old);
    let sources = Vec::from_iter([&installed].into_iter().chain(later));
    let mut replaced = BTreeSet::from_iter(sources.iter().flat_map(|source| source.replaced.iter().cloned()));

    let mut kept = Vec::new();
    if choice == ReplacedKeys::StayReplaced {
        let saved = TrustedKeys::in_directory(new);
        for key in RootKey::all() {
            let saved = saved.of_key(key);
            // During a rotation, a replaced key is still trusted.
            let successors = sources
                .iter()
                .filter(|source| !source.replaced.is_disjoint(&saved) && source.trusted().of_key(key) != saved);
            // One source may have lost its key, or another may have replaced that key in turn.
            let is_outdated = |source: &LaterKeys| {
                let pair = KeyPair::of(key, &source.files);
                !source.has(key) || pair.private.fingerprint().is_some_and(|own| replaced.contains(own))
            };
            if let Some(source) = successors.min_by_key(|source| is_outdated(source)) {
                source.install(key, new)?;
                kept.push(KeptKey { key, source: source.source.clone() });
            }
        }
    }

    replaced.extend(KeyList::REPLACED.load(new).unwrap_or_default());
    remove_keys_in_use(&mut replaced, &read_root_keys(new));
    if new.join(PKI).is_dir() {
        KeyList::REPLACED.save(new, &replaced)?;
    }
    Ok(kept)
}

fn remove_keys_in_use(fingerprints: &mut BTreeSet<String>, files: &BTreeMap<String, Vec<u8>>) {
    for pair in RootKey::all().map(|key| KeyPair::of(key, files)) {
        fingerprints.retain(|key| pair.private.fingerprint() != Some(key.as_str()));
    }
}

/// Returns the keys that were replaced in a data directory, also since its last start, and have not been put back.
fn replaced_in(data_dir: &Path) -> BTreeSet<String> {
    let (inventory, contents) = (Inventory::load(data_dir), read_root_keys(data_dir));
    let pairs = Vec::from_iter(RootKey::all().map(|key| KeyPair::of(key, &contents)));
    let are_others_intact = inventory.are_others_intact(&pairs, data_dir);
    let mut replaced = inventory.replaced_keys(data_dir);
    for pair in &pairs {
        if let Some(expected) = inventory.keys.get(pair.key.private) {
            let is_lost = inventory.lost.contains(pair.key.private) || pair.damage().is_some();
            if !is_lost && inventory.is_lacking(pair) && inventory.is_replaced(pair, are_others_intact) {
                replaced.insert(expected.clone());
            } else {
                replaced.remove(expected);
            }
        }
        replaced.retain(|key| pair.private.fingerprint() != Some(key.as_str()));
    }
    replaced
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
