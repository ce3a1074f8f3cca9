//! What the three servers serve, and a snapshot of each stored resource for the other checks.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apimachinery::Str;
use arc_swap::ArcSwap;
use futures_util::{StreamExt as _, stream};
use generic_server::table::{self, ResourceTable};
use registry::Lister;
use storage::cache::{CacheEntry, Object, Snapshot};
use tokio::time::{Instant, timeout_at};

use super::TIMEOUT;
use crate::{
    report::{ChainServer, Problem, Report, ResourceSize},
    units::counted,
};

const SERVERS: [(&str, &str); 3] = [
    ("aggregator", "Discovery, and the proxy to extension servers"),
    ("kube-core", "The built-in API groups"),
    ("apiextensions", "CustomResourceDefinitions and their resources"),
];
/// The number of resources that a report names as the largest, or as unknown.
const SHOWN: usize = 5;
/// The number of resources that are looked up in the store at a time.
const CONCURRENCY: usize = 16;

/// A stored resource.
pub(crate) struct Stored {
    pub(crate) lister: Arc<Lister>,
    /// `None` if the resource is unused, or its objects are unknown.
    snapshot: Option<Snapshot>,
    /// Whether the objects are known, and follow the store.
    is_current: bool,
}

impl Stored {
    async fn read(lister: Arc<Lister>, deadline: Instant) -> Self {
        // A custom resource's cache starts at its first use, and one without objects is not worth starting.
        if lister.running_cache().is_none() {
            match timeout_at(deadline, lister.count()).await {
                Ok(Ok(1..)) => {}
                count => {
                    return Stored { lister: lister.clone(), snapshot: None, is_current: matches!(count, Ok(Ok(0))) };
                }
            }
        }
        let snapshot = timeout_at(deadline, lister.synced()).await.ok().and_then(Result::ok);
        Stored { is_current: snapshot.is_some() && lister.cache().is_live(), snapshot, lister }
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.snapshot.iter().flat_map(|snapshot| snapshot.range("", None)).filter_map(CacheEntry::object)
    }

    pub(crate) fn objects_in<'a>(&'a self, namespace: &str) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let prefix = self.lister.namespace_prefix(namespace);
        self.snapshot.iter().flat_map(move |snapshot| snapshot.range(&prefix, None)).filter_map(CacheEntry::object)
    }

    /// Returns the present state of an object, unless it was removed.
    pub(crate) fn successor_of(&self, old: &Object) -> Option<&Arc<Object>> {
        self.snapshot.as_ref()?.get(old.key())?.object().filter(|new| new.create_revision() == old.create_revision())
    }

    /// Returns the name of one of its objects, after the namespace if it has one.
    pub(crate) fn name_of<'a>(&self, key: &'a str) -> &'a str {
        key.strip_prefix(self.lister.prefix()).unwrap_or(key)
    }
}

pub(crate) struct Resources {
    tables: Vec<Arc<ResourceTable>>,
    pub(crate) are_loaded: bool,
    /// The resources by their qualified names, such as `deployments.apps`.
    pub(crate) stored: BTreeMap<Str, Stored>,
}

impl Resources {
    pub(crate) async fn read(tables: &[Arc<ArcSwap<ResourceTable>>]) -> Self {
        let are_loaded = table::loaded(tables).is_ok();
        let tables: Vec<_> = tables.iter().map(|table| table.load_full()).collect();
        let (deadline, mut reads) = (Instant::now() + TIMEOUT, BTreeMap::new());
        for registry in tables.iter().flat_map(|table| table.entries()).filter_map(|entry| entry.registry.as_ref()) {
            // The versions of a resource share their objects, and so do the two groups of Events.
            reads
                .entry(registry.prefix().to_owned())
                .or_insert_with(|| Stored::read(registry.lister().clone(), deadline));
        }
        let stored: Vec<Stored> = stream::iter(reads.into_values()).buffer_unordered(CONCURRENCY).collect().await;
        let stored = stored.into_iter().map(|stored| (stored.lister.row.qualified(), stored)).collect();
        Resources { tables, are_loaded, stored }
    }

    pub(crate) fn objects_of(&self, resource: &str) -> impl Iterator<Item = &Arc<Object>> {
        self.stored.get(resource).into_iter().flat_map(Stored::objects)
    }

    pub(crate) fn check(&self, report: &mut Report) {
        report.servers = SERVERS.into_iter().zip(&self.tables).map(|(server, table)| describe(server, table)).collect();
        if !self.are_loaded {
            report.unchecked.push("The CRDs or the APIServices have not been loaded yet.".to_owned());
        }
        let unknown: Vec<_> =
            self.stored.iter().filter(|(_, it)| !it.is_current).map(|(name, _)| name.as_str()).collect();
        if !unknown.is_empty() {
            let (number, names) =
                (counted(unknown.len() as u64, "resource"), unknown[..unknown.len().min(SHOWN)].join(", "));
            report.unchecked.push(format!("The objects of {number} are not in sync with the store, such as {names}."));
        }
        for (name, stored) in &self.stored {
            let Some(snapshot) = stored.snapshot.as_ref().filter(|snapshot| !snapshot.is_empty()) else { continue };
            let (objects, bytes) = stored.lister.cache().volume();
            report.largest_resources.push(ResourceSize { name: name.to_string(), objects, bytes });
            if snapshot.is_readable() {
                continue;
            }
            for entry in snapshot.range("", None).filter(|entry| entry.object().is_none()) {
                // The error itself may quote the value.
                let subject = format!("{name} {}", stored.name_of(entry.key()));
                let step = "Run `kube-apiserver check` with the server's flags for the cause.";
                report.add(Problem::new("UnreadableObject", subject, "It cannot be decrypted or decoded.", step));
            }
        }
        report.largest_resources.sort_by_key(|resource| Reverse(resource.bytes));
        report.largest_resources.truncate(SHOWN);
    }
}

fn describe((name, role): (&str, &str), table: &ResourceTable) -> ChainServer {
    let resources: BTreeSet<_> = table.entries().map(|entry| (entry.row.group.as_str(), &entry.row.plural)).collect();
    let mut groups = BTreeMap::new();
    for (group, _) in resources {
        *groups.entry(if group.is_empty() { "core" } else { group }.to_owned()).or_default() += 1;
    }
    ChainServer { name: name.to_owned(), role: role.to_owned(), groups, proxied: BTreeMap::new() }
}
