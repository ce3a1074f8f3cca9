//! Keeps a restore from undoing the replacement of a root key.

use std::{collections::BTreeSet, fs, io, path::Path};

use anyhow::Result;
use pki::{KeyList, RootKey};

use super::{PKI, cannot, files::read_root_keys, inventory::Inventory, keys::KeyPair};

/// What a restore does with a backup's key that has been replaced on purpose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplacedKeys {
    /// It keeps the key of the data directory.
    StayReplaced,
    /// It takes the backup's.
    Revive,
}

/// Gives the installation in `new` the keys with which the one in `old` has replaced its own, and the list of the
/// replaced ones. Returns the keys that it has given.
pub(super) fn carry_over(old: &Path, new: &Path, choice: ReplacedKeys) -> Result<Vec<&'static RootKey>> {
    let (mut replaced, own, saved) = (replaced_in(old), read_root_keys(old), read_root_keys(new));
    let mut kept = Vec::new();
    for key in RootKey::all().filter(|_| choice == ReplacedKeys::StayReplaced) {
        let [private, public] = [key.private, key.public].map(|name| saved.get(name).map_or(&[][..], Vec::as_slice));
        if key.trusted_fingerprints(private, public).is_disjoint(&replaced) {
            continue;
        }
        let is_intact = KeyPair::of(key, &own).damage().is_none();
        for name in [key.private, key.public] {
            let path = new.join(name);
            match own.get(name).filter(|_| is_intact) {
                Some(content) => pki::write_if_changed(&path, content)?,
                None => remove(&path).map_err(cannot("remove", &path))?,
            }
        }
        // The replacement had only begun, or its key is lost. Flags may name the files.
        key.generate(new)?;
        kept.push(key);
    }
    replaced.extend(KeyList::REPLACED.load(new).unwrap_or_default());
    let in_use = read_root_keys(new);
    for pair in RootKey::all().map(|key| KeyPair::of(key, &in_use)) {
        replaced.retain(|key| pair.private.fingerprint() != Some(key.as_str()));
    }
    if new.join(PKI).is_dir() {
        KeyList::REPLACED.save(new, &replaced)?;
    }
    Ok(kept)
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
