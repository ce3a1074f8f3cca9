//! Confirms a miss in the resource table against the stored CRDs, for requests that arrive before the controller has
//! seen a change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apimachinery::{
    Str,
    meta::{names, status::Status},
};
use async_trait::async_trait;
use generic_server::table::{Lookup, TableSource};
use registry::read_error;
use storage::{
    Epoch,
    cache::{CacheEntry, ReadAt, Snapshot},
};
use tokio::sync::watch;

use super::{Controller, name_of};

/// The CRDs as the source of the table.
pub(crate) struct Refresh(pub(crate) Arc<Controller>);

/// An index of the stored CRDs, so that a lookup visits only those of its group, or those that have changed.
#[derive(Default)]
pub(super) struct Stored {
    snapshot: Option<Snapshot>,
    /// The store's epoch when the index was begun. A restore may undo changes that the index has not seen.
    epoch: Epoch,
    /// The group and key of each CRD.
    by_group: BTreeSet<(Str, Arc<str>)>,
    /// The CRDs that are not yet known to be served as of this entry or later, by key.
    unconfirmed: BTreeMap<Arc<str>, CacheEntry>,
}

impl Stored {
    fn update(&mut self, epoch: Epoch, snapshot: &Snapshot) {
        if self.snapshot.is_none() || self.epoch.is_over() {
            *self = Stored { epoch, ..Stored::default() };
        }
        let place = |entry: &CacheEntry| {
            (Str::from(name_of(entry).split_once('.').map_or("", |(_, group)| group)), entry.key().clone())
        };
        snapshot.changes_since(self.snapshot.replace(snapshot.clone()).as_ref(), |old, new| {
            if let Some(old) = old {
                self.by_group.remove(&place(old));
                self.unconfirmed.remove(old.key());
            }
            if let Some(new) = new {
                self.by_group.insert(place(new));
                self.unconfirmed.insert(new.key().clone(), new.clone());
            }
        });
    }

    fn keys_in<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        let from = self.by_group.range((Str::from(group), Arc::<str>::from(""))..);
        from.take_while(move |(own, _)| own == group).map(|(_, key)| key)
    }

    fn confirm(&mut self, entry: &CacheEntry) {
        if self.unconfirmed.get(entry.key()) == Some(entry) {
            self.unconfirmed.remove(entry.key());
        }
    }
}

#[async_trait]
impl TableSource for Refresh {
    async fn refresh(&self, lookup: Lookup<'_>) -> Result<bool, Status> {
        let Some(group) = lookup.group() else { return self.refresh_all().await };
        let mut covered = false;
        for entry in self.candidates(group, lookup).await? {
            covered |= self.catch_up(&entry, lookup.version()).await?;
        }
        Ok(covered)
    }

    fn changes(&self) -> Option<watch::Receiver<()>> {
        Some(self.0.tables.changes())
    }
}

impl Refresh {
    /// Reads all CRDs consistently, and selects from their index.
    async fn select<T>(&self, select: impl FnOnce(&Stored, &Snapshot) -> T) -> Result<T, Status> {
        let epoch = self.0.dependencies.backing.store.epoch();
        let all = self.0.definitions.cache().read(ReadAt::Latest).await.map_err(|error| read_error(&error))?;
        let mut stored = self.0.stored.lock();
        stored.update(epoch, &all);
        Ok(select(&stored, &all))
    }

    /// Serves all stored CRDs. Returns whether there are any.
    async fn refresh_all(&self) -> Result<bool, Status> {
        let changed = self.select(|stored, all| {
            (stored.unconfirmed.values().cloned().collect::<Vec<_>>(), stored.epoch.clone(), !all.is_empty())
        });
        let (changed, epoch, has_any) = changed.await?;
        for entry in changed {
            self.catch_up(&entry, None).await?;
            if !epoch.is_over() {
                self.0.stored.lock().confirm(&entry);
            }
        }
        Ok(has_any)
    }

    /// Reads the CRDs that may cover a lookup in a group, with at most one consistent read.
    async fn candidates(&self, group: &str, lookup: Lookup<'_>) -> Result<Vec<CacheEntry>, Status> {
        let definitions = &self.0.definitions;
        if !group.contains('.') || !names::dns1123_subdomain(group).is_empty() {
            return Ok(Vec::new());
        }
        if let Lookup::Resource(wanted) = lookup {
            if !names::dns1035_label(wanted.resource).is_empty() {
                return Ok(Vec::new());
            }
            let key = definitions.key("", &format!("{}.{}", wanted.resource, wanted.group));
            let entry = definitions.cache().get(&key, ReadAt::Latest).await;
            return Ok(entry.map_err(|error| read_error(&error))?.into_iter().collect());
        }
        self.select(|stored, all| stored.keys_in(group).filter_map(|key| all.get(key)).cloned().collect()).await
    }

    /// Serves a CRD as of this entry or later. Returns whether it declares the version, or any if there is none.
    async fn catch_up(&self, entry: &CacheEntry, version: Option<&str>) -> Result<bool, Status> {
        let name = name_of(entry);
        let mut slot = self.0.slots.lock(name).await;
        if slot.observed != entry.revision() {
            self.0.observe(name, &mut slot).await?;
        }
        Ok(slot.versions.iter().any(|own| version.is_none_or(|version| own == version)))
    }
}
