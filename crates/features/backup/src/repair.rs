//! Repairs a data directory as a whole: its store, its keys, the files of its flags, and what lost objects owned.

mod dependents;
mod mend;
mod older;
mod owners;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use flags::Parsed;
use pki::ROOT_KEYS;
use storage::{
    Store as _,
    embedded::{self, Embedded, Repaired},
};
use tokio::runtime::Runtime;

pub use self::older::OlderBackup;
use self::older::Search;
use super::{
    Observer, STORE,
    archive::{self, Contents},
    damage::StartErrors,
    files::read_root_keys,
    inventory::Inventory,
    keys::KeyPair,
    objects::cluster_id,
    verify::prefix,
};

/// The directory in a repair's target in which it is built.
pub const REPAIR_STAGING: &str = "repair.partial";

/// The inputs of a repair.
pub struct Repair<'a> {
    /// The server's flags, with the recorded ones.
    pub flags: &'a Parsed,
    /// The damaged data directory.
    pub old: &'a Path,
    /// The new one, which has copies of the old one's files, and no store.
    pub new: &'a Path,
    /// A verified backup or snapshot, and the data directory that it has been restored into.
    pub backup: Option<(&'a Path, &'a Path)>,
    /// The errors of a start in the old directory.
    pub start_errors: StartErrors<'a>,
    /// A runtime whose threads can decode the most deeply nested objects.
    pub runtime: &'a Runtime,
}

impl Repair<'_> {
    /// Returns what became of the store, and a line of the report for each further finding. The objects and keys that
    /// the backup has lost too are taken from `older` ones, in order. Blocks.
    pub fn run(&self, older: &[&dyn OlderBackup], observe: Observer<'_>) -> Result<(Repaired, Vec<String>)> {
        let mut search = Search { backups: older, observe, unread: BTreeSet::new() };
        let file = self.backup.map(|(file, _)| File::open(file)).transpose()?.filter(archive::is_backup);
        let saved = file.map(|file| archive::read(file, &mut |_, _| Ok(()))).transpose()?;
        let saved_store = self.backup.map(|(_, restored)| restored.join(STORE));
        let (old, new) = (self.old.join(STORE), self.new.join(STORE));
        let repaired = embedded::repair(&old, &new, saved_store.as_deref(), &mut |it| search.values(it))?;
        let (inventory, mut lines) = (Inventory::load(self.old), Vec::new());
        if let Some(store) = saved_store.filter(|_| !repaired.shares_writes) {
            match self.is_same_cluster(&store, saved.as_ref(), &inventory)? {
                Some(is_same) => ensure!(is_same, "the backup is of another cluster"),
                None => lines.push("Too little is left to show whether the backup is of this cluster.".to_owned()),
            }
        }
        let encryption = mend::files(self, saved.as_ref(), &inventory, &mut search, &mut lines)?;
        lines.extend(search.unread);
        if inventory.is_recorded {
            inventory.save(self.new)?;
        }
        // Without its last writes, a store is still in a state that it once had.
        if !repaired.damaged.is_empty() || !repaired.lost.is_empty() {
            let keep = dependents::keep(new, prefix(self.flags), encryption, repaired.clone());
            let kept = self.runtime.block_on(self.runtime.spawn(keep))?;
            lines.extend(kept.context("cannot look for the dependents of lost objects")?);
        }
        Ok((repaired, lines))
    }

    /// Judges a backup that has no write in common with what is left of the store.
    fn is_same_cluster(&self, store: &Path, saved: Option<&Contents>, inventory: &Inventory) -> Result<Option<bool>> {
        let store = Embedded::open_read_only(store)?;
        let id = self.runtime.block_on(cluster_id(&*store, &prefix(self.flags)));
        self.runtime.block_on(store.close());
        if let Some((own, other)) = inventory.cluster.as_ref().zip(id) {
            return Ok(Some(*own == other));
        }
        let (own, none) = (read_root_keys(self.old), BTreeMap::new());
        let compared = ROOT_KEYS.iter().filter_map(|key| {
            let (own, other) = (KeyPair::of(key, &own), KeyPair::of(key, saved.map_or(&none, |saved| &saved.files)));
            Some(inventory.expected(&own)? == other.private.fingerprint()?)
        });
        Ok(compared.max())
    }
}
