//! Confirms a miss in the resource table against the stored CRDs, for requests that arrive before the controller has
//! seen a change.

use std::sync::Arc;

use apimachinery::meta::{names, status::Status};
use async_trait::async_trait;
use generic_server::table::{Lookup, TableSource};
use registry::read_error;
use storage::cache::{CacheEntry, ReadAt};
use tokio::sync::watch;

use super::{Controller, name_of};

/// The CRDs as the source of the table.
pub(crate) struct Refresh(pub(crate) Arc<Controller>);

#[async_trait]
impl TableSource for Refresh {
    async fn refresh(&self, lookup: Lookup<'_>) -> Result<bool, Status> {
        let mut covered = false;
        for entry in self.candidates(lookup).await? {
            covered |= self.catch_up(&entry, lookup.version()).await?;
        }
        Ok(covered)
    }

    fn changes(&self) -> Option<watch::Receiver<()>> {
        Some(self.0.tables.changes())
    }
}

impl Refresh {
    /// Reads the CRDs that may cover a lookup, with at most one consistent read.
    async fn candidates(&self, lookup: Lookup<'_>) -> Result<Vec<CacheEntry>, Status> {
        let definitions = &self.0.definitions;
        let is_valid = |group: &str| group.contains('.') && names::dns1123_subdomain(group).is_empty();
        if lookup.group().is_some_and(|group| !is_valid(group)) {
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
        let all = definitions.cache().read(ReadAt::Latest).await.map_err(|error| read_error(&error))?;
        let in_group = |entry: &&CacheEntry| {
            let own = name_of(entry).split_once('.').map(|(_, group)| group);
            lookup.group().is_none_or(|group| own == Some(group))
        };
        Ok(all.range(definitions.prefix(), None).filter(in_group).cloned().collect())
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
