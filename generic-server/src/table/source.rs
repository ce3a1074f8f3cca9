//! Tells "no such row" from "not loaded" and "not up to date", for tables that are built from stored definitions (CRDs
//! and APIServices). Clients such as the garbage collector act on a 404, so a missing row alone never justifies one.

use std::sync::Arc;

use apimachinery::meta::{
    GvrRef,
    status::{Details, Status},
};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use tokio::sync::watch;

use super::ResourceTable;
use crate::openapi::RemoteSpec;

/// What a reader looked for in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup<'a> {
    /// Every resource.
    All,
    /// A group.
    Group(&'a str),
    /// A group and a version.
    Version(&'a str, &'a str),
    /// A resource.
    Resource(GvrRef<'a>),
}

impl<'a> Lookup<'a> {
    /// Reads the lookup from a path below `/apis/` that names no resource.
    pub(crate) fn of_path(path: &'a str) -> Option<Self> {
        let mut parts = path.strip_prefix("/apis/")?.split('/').filter(|part| !part.is_empty());
        let group = parts.next()?;
        Some(parts.next().map_or(Lookup::Group(group), |version| Lookup::Version(group, version)))
    }

    /// Returns the group, if the lookup is limited to one.
    pub fn group(self) -> Option<&'a str> {
        match self {
            Lookup::All => None,
            Lookup::Group(group) | Lookup::Version(group, _) | Lookup::Resource(GvrRef { group, .. }) => Some(group),
        }
    }

    /// Returns the version, if the lookup is limited to one.
    pub fn version(self) -> Option<&'a str> {
        match self {
            Lookup::All | Lookup::Group(_) => None,
            Lookup::Version(_, version) | Lookup::Resource(GvrRef { version, .. }) => Some(version),
        }
    }
}

/// The stored definitions that a table is built from.
#[async_trait]
pub trait TableSource: Send + Sync {
    /// Brings the loaded table up to date with the store as far as `lookup` is concerned. Returns whether a stored
    /// definition covers the lookup.
    ///
    /// # Errors
    /// The store or a definition that may cover the lookup cannot be read.
    async fn refresh(&self, lookup: Lookup<'_>) -> Result<bool, Status>;

    /// Returns the OpenAPI documents of the group versions that the definitions hand to other servers, by priority.
    fn remote_specs(&self) -> Vec<RemoteSpec> {
        Vec::new()
    }

    /// Returns a receiver that is signaled after each change of the table, if the source reports them.
    fn changes(&self) -> Option<watch::Receiver<()>> {
        None
    }
}

/// Returns the current state of these tables. A row may still be missing because the server lags; see [`confirm`].
///
/// # Errors
/// 503 until every table is loaded.
pub fn loaded(tables: &[Arc<ArcSwap<ResourceTable>>]) -> Result<Vec<Arc<ResourceTable>>, Status> {
    let current = tables.iter().map(|table| table.load_full());
    current.map(|table| table.check_loaded().map(|()| table)).collect()
}

/// Brings these tables up to date with the store as far as `lookup` is concerned. Returns whether a stored definition
/// covers it: if so, look again; if not, its absence is proven.
///
/// # Errors
/// 503 if that cannot be decided now.
pub async fn confirm(tables: &[Arc<ArcSwap<ResourceTable>>], lookup: Lookup<'_>) -> Result<bool, Status> {
    let tables: Vec<_> = tables.iter().map(|table| table.load_full()).collect();
    confirm_in(&tables, lookup).await
}

/// Like [`confirm`], for a recent state of the tables.
pub(crate) async fn confirm_in(tables: &[Arc<ResourceTable>], lookup: Lookup<'_>) -> Result<bool, Status> {
    if lookup.group() == Some("") || tables.iter().any(|table| table.is_built_in(lookup)) {
        return Ok(false); // no definition adds to these
    }
    tables.iter().try_for_each(|table| table.check_loaded())?;
    let mut covered = false;
    for source in tables.iter().filter_map(|table| table.source.as_ref()) {
        covered |= source.refresh(lookup).await.map_err(|status| unavailable(status.message))?;
    }
    Ok(covered)
}

/// Builds a 503 that clients retry.
fn unavailable(message: impl Into<String>) -> Status {
    Status::service_unavailable(message).with_details(Details { retry_after_seconds: 1, ..Details::default() })
}

impl ResourceTable {
    /// Returns the table as one that `source` has yet to load.
    #[must_use]
    pub fn loading(self, source: Arc<dyn TableSource>) -> Self {
        ResourceTable { source: Some(source), loading: true, ..self }
    }

    /// Returns a copy of the table that is marked as loaded.
    #[must_use]
    pub fn to_loaded(&self) -> Self {
        ResourceTable { loading: false, ..self.clone() }
    }

    /// Returns whether the table's source has loaded it. Until then, a missing row means nothing.
    pub fn is_loaded(&self) -> bool {
        !self.loading
    }

    /// See [`TableSource::changes`].
    pub fn changes(&self) -> Option<watch::Receiver<()>> {
        self.source.as_ref()?.changes()
    }

    /// See [`TableSource::remote_specs`].
    pub(crate) fn remote_specs(&self) -> Vec<RemoteSpec> {
        self.source.as_ref().map(|source| source.remote_specs()).unwrap_or_default()
    }

    pub(crate) fn check_loaded(&self) -> Result<(), Status> {
        const EARLY: &str =
            "the request has been made before all known HTTP paths have been installed, please try again";
        if self.loading { Err(unavailable(EARLY)) } else { Ok(()) }
    }

    /// Returns whether the lookup lies within a built-in group version.
    pub(crate) fn is_built_in(&self, lookup: Lookup<'_>) -> bool {
        let (Some(rows), Some(version)) = (lookup.group().and_then(|group| self.group(group)), lookup.version()) else {
            return false;
        };
        rows.built_in().any(|entry| entry.row.version == version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Answers(Result<bool, Status>);

    #[async_trait]
    impl TableSource for Answers {
        async fn refresh(&self, _lookup: Lookup<'_>) -> Result<bool, Status> {
            self.0.clone()
        }
    }

    fn tables(table: ResourceTable) -> [Arc<ArcSwap<ResourceTable>>; 2] {
        [Arc::default(), Arc::new(ArcSwap::from_pointee(table))]
    }

    #[tokio::test]
    async fn absence_needs_a_loaded_source() {
        let code = |status: Status| (status.code, status.retry_after());
        let lookup = Lookup::Group("example.com");
        let loading = ResourceTable::default().loading(Arc::new(Answers(Ok(false))));
        let early = tables(loading.with_group(&"example.com".into(), Vec::new()));
        assert_eq!(loaded(&early).err().map(code), Some((503, Some(1))));
        assert_eq!(confirm(&early, lookup).await.map_err(code), Err((503, Some(1))));
        assert_eq!(confirm(&early, Lookup::Version("", "v2")).await, Ok(false));
        assert_eq!(confirm(&tables(loading.to_loaded()), lookup).await, Ok(false));
        let failing = ResourceTable::default().loading(Arc::new(Answers(Err(Status::internal_error("broken")))));
        assert_eq!(confirm(&tables(failing.to_loaded()), lookup).await.map_err(code), Err((503, Some(1))));
    }
}
