//! Deletes one resource's objects in a namespace and counts those that remain.
//!
//! Objects are listed first, then the namespace is confirmed against the store, and then exactly those objects are
//! deleted. However long that takes, it cannot reach the content of a later namespace with the same name.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{
    Str, Value,
    codec::json,
    json::scan,
    meta::{GvrRef, Meta, Timestamp, status::Status},
    request::Verb,
};
use futures_util::{StreamExt, stream};
use registry::Lister;
use storage::cache::CacheEntry;
use tokio::task::JoinSet;

use crate::{
    client::{Client, Deletion},
    kinds::{CONCURRENT_READS, StoredKind},
    objects,
    remote::Resource,
};

/// Seconds allowed for content blocked on finalizers (upstream's estimate).
const FINALIZER_ESTIMATE: i64 = 15;
/// The maximum number of concurrent deletions per kind.
const AT_ONCE: usize = 32;
/// How many lists of an aggregated resource must get 404 before it counts as empty.
const LIST_ATTEMPTS: usize = 10;

/// The result of deleting a resource's objects.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    /// Estimated seconds until the remaining objects are gone, or 0 if unknown.
    pub(super) estimate: i64,
    /// The number of remaining objects.
    pub(super) remaining: usize,
    /// The number of remaining objects blocked on each finalizer.
    pub(super) finalizers: BTreeMap<Str, usize>,
    /// The error, if deletion failed.
    pub(super) error: Option<String>,
}

/// The content of a namespace.
pub(super) struct Content<'a> {
    pub(super) client: &'a Client,
    pub(super) namespaces: &'a Lister,
    pub(super) namespace: &'a str,
    /// The UID of the terminating namespace, or `None` for the leftovers of a deleted one.
    pub(super) uid: Option<&'a str>,
    pub(super) deleted_at: Timestamp,
}

/// An object to delete.
struct Doomed {
    path: String,
    uid: String,
    version: String,
}

impl Content<'_> {
    /// Returns the kinds that have objects or cannot be read, in their order.
    pub(super) async fn occupied<'k>(&self, kinds: &'k [Arc<StoredKind>]) -> Vec<&'k Arc<StoredKind>> {
        let read = |kind: &'k Arc<StoredKind>| async move {
            let is_empty = self.entries(kind).await.is_ok_and(|entries| entries.is_empty());
            (!is_empty).then_some(kind)
        };
        let reads: Vec<_> = kinds.iter().map(read).collect();
        let found: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).collect().await;
        found.into_iter().flatten().collect()
    }

    /// Deletes all objects of a kind.
    pub(super) async fn delete(&self, kind: &StoredKind) -> Deleted {
        let mut deleted = Deleted::default();
        if let Err(status) = self.try_delete(kind, &mut deleted).await {
            deleted.error = Some(status.message);
        }
        deleted
    }

    async fn try_delete(&self, kind: &StoredKind, deleted: &mut Deleted) -> Result<(), Status> {
        let entries = self.entries(kind).await?;
        if entries.is_empty() {
            return Ok(());
        }
        if kind.group.is_empty() && kind.plural == "pods" {
            deleted.estimate = self.estimate(&entries);
        }
        self.delete_seen(kind, &entries).await?;
        let left = self.entries(kind).await?;
        let finalizers = left.iter().filter_map(CacheEntry::object).flat_map(|object| finalizers_of(&object.json()));
        deleted.count(left.len(), finalizers);
        if left.iter().any(|entry| entry.object().is_none()) {
            return Err(kind.lister.unreadable_items(&left.iter().collect::<Vec<_>>()));
        }
        deleted.judge(self.namespace, GvrRef::new(&kind.group, &kind.version, &kind.plural))
    }

    /// Returns the existing objects, consistent with the store.
    async fn entries(&self, kind: &StoredKind) -> Result<Vec<CacheEntry>, Status> {
        let snapshot = kind.lister.current().await?;
        Ok(snapshot.range(&kind.lister.namespace_prefix(self.namespace), None).cloned().collect())
    }

    /// Returns whether the store still has the namespace in the state that dooms its content.
    async fn is_doomed(&self) -> Result<bool, Status> {
        match self.namespaces.get_value("", self.namespace).await {
            Ok(now) => Ok(self.uid == Some(Meta::of(&now).uid()) && Meta::of(&now).is_terminating()),
            Err(status) if status.is_not_found() => Ok(self.uid.is_none()),
            Err(status) => Err(status),
        }
    }

    /// Deletes exactly these objects, never others with the same names.
    pub(super) async fn delete_seen(&self, kind: &StoredKind, entries: &[CacheEntry]) -> Result<(), Status> {
        let doomed = entries.iter().filter_map(CacheEntry::object).map(|object| Doomed {
            path: kind.path(self.namespace, object.name()),
            uid: scan::text(&object.json(), &["metadata", "uid"]).unwrap_or_default().into_owned(),
            version: object.revision().to_string(),
        });
        self.delete_each(doomed.collect()).await
    }

    /// Confirms the namespace and deletes the objects concurrently. One that cannot be deleted does not stop the others.
    async fn delete_each(&self, objects: Vec<Doomed>) -> Result<(), Status> {
        if objects.is_empty() || !self.is_doomed().await? {
            return Ok(());
        }
        // Separate tasks use all cores, and end with the set.
        let (mut objects, mut running, mut failed) = (objects.into_iter(), JoinSet::new(), None);
        loop {
            for Doomed { path, uid, version } in objects.by_ref().take(AT_ONCE - running.len()) {
                let client = self.client.clone();
                running.spawn(async move {
                    // Dependents are deleted as namespace content anyway, so there is no need to wait for them.
                    let deletion = Deletion::at(&uid, &version).in_any_version().propagating("Background");
                    objects::delete(&client, &path, deletion).await
                });
            }
            let Some(result) = running.join_next().await else { return failed.map_or(Ok(()), Err) };
            failed = failed.or(result.map_err(Status::internal_error)?.err());
        }
    }

    /// Returns the longest time any of these pods may take to terminate, or 0 once it has elapsed.
    fn estimate(&self, pods: &[CacheEntry]) -> i64 {
        let grace = |entry: &CacheEntry| {
            let pod = &entry.object()?.json();
            if matches!(scan::text(pod, &["status", "phase"]).as_deref(), Some("Succeeded" | "Failed")) {
                return None;
            }
            let seconds = scan::field(pod, &["spec", "terminationGracePeriodSeconds"])?;
            std::str::from_utf8(seconds).ok()?.parse().ok()
        };
        let longest = pods.iter().filter_map(grace).max().unwrap_or(0);
        let since = Timestamp::now().seconds().saturating_sub(self.deleted_at.seconds());
        if since >= longest { 0 } else { longest }
    }

    /// Deletes all objects of a resource served by another server.
    pub(super) async fn delete_remote(&self, resource: &Resource) -> Deleted {
        let mut deleted = Deleted::default();
        if let Err(status) = self.try_delete_remote(resource, &mut deleted).await {
            deleted.error = Some(status.message);
        }
        deleted
    }

    async fn try_delete_remote(&self, resource: &Resource, deleted: &mut Deleted) -> Result<(), Status> {
        let path = resource.collection(self.namespace);
        if !resource.verbs.contains(Verb::List) {
            if resource.verbs.contains(Verb::DeleteCollection) && self.is_doomed().await? {
                return unless_unsupported(self.client.delete_collection(&path).await);
            }
            return Ok(());
        }
        let items = self.list_remote(&path).await?;
        if items.is_empty() {
            return Ok(());
        }
        let doomed = items.iter().map(Meta::of).map(|meta| Doomed {
            path: resource.path(self.namespace, meta.name()),
            uid: meta.uid().into(),
            version: meta.resource_version().into(),
        });
        unless_unsupported(self.delete_each(doomed.collect()).await)?;
        let left = self.list_remote(&path).await?;
        deleted.count(left.len(), left.iter().flat_map(|item| Meta::of(item).finalizers().map(Str::from)));
        deleted.judge(self.namespace, GvrRef::new(&resource.group, &resource.version, &resource.plural))
    }

    /// Lists a collection. As upstream, a 404 counts as empty, because some servers give it for a namespace that they
    /// do not know. But so does a replica that does not know the resource yet, and another attempt may reach a newer one.
    async fn list_remote(&self, path: &str) -> Result<Vec<Value>, Status> {
        for _ in 1..LIST_ATTEMPTS {
            match self.client.list_metadata(path).await {
                Err(status) if status.is_not_found() => {}
                answer => return unless_unsupported(answer),
            }
        }
        unless_unsupported(self.client.list_metadata(path).await)
    }
}

/// Takes a request that another server does not support as one that found nothing.
fn unless_unsupported<T: Default>(result: Result<T, Status>) -> Result<T, Status> {
    match result {
        Err(status) if status.is_not_found() || status.code == 405 => Ok(T::default()),
        result => result,
    }
}

impl Deleted {
    fn count(&mut self, remaining: usize, finalizers: impl Iterator<Item = Str>) {
        self.remaining = remaining;
        for finalizer in finalizers {
            *self.finalizers.entry(finalizer).or_default() += 1;
        }
        if remaining == 0 {
            self.estimate = 0;
        }
    }

    /// Checks that remaining objects are explained by a grace period or by finalizers.
    fn judge(&mut self, namespace: &str, resource: GvrRef<'_>) -> Result<(), Status> {
        if self.remaining == 0 || self.estimate != 0 {
            return Ok(());
        }
        if !self.finalizers.is_empty() {
            self.estimate = FINALIZER_ESTIMATE;
            return Ok(());
        }
        let resource = resource.to_owned();
        let message = format!("unexpected items still remain in namespace: {namespace} for gvr: {resource}");
        Err(Status { message, ..Status::internal_error("") })
    }
}

fn finalizers_of(object: &[u8]) -> Vec<Str> {
    let Some(finalizers) = scan::field(object, &["metadata", "finalizers"]) else { return Vec::new() };
    let finalizers = json::decode(finalizers).unwrap_or(Value::Null);
    let finalizers = finalizers.as_array().unwrap_or_default();
    finalizers.iter().filter_map(|finalizer| finalizer.as_shared_str().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_without_a_reason_is_an_error() {
        let judge = |remaining, estimate, finalizers: &[&'static str]| {
            let mut deleted = Deleted { estimate, ..Deleted::default() };
            deleted.count(remaining, finalizers.iter().copied().map(Str::new_static));
            let error = deleted.judge("ns", GvrRef::new("", "v1", "pods")).err().map(|status| status.message);
            (deleted.estimate, error)
        };
        assert_eq!(judge(0, 30, &[]), (0, None));
        assert_eq!(judge(1, 30, &["a/b"]), (30, None));
        assert_eq!(judge(1, 0, &["a/b"]), (15, None));
        let why = "unexpected items still remain in namespace: ns for gvr: /v1, Resource=pods";
        assert_eq!(judge(1, 0, &[]), (0, Some(why.to_owned())));
    }

    #[test]
    fn finalizers_are_read_from_the_text() {
        let check = |text: &str, expect: &[&str]| assert_eq!(finalizers_of(text.as_bytes()), expect, "{text}");
        check(r#"{"metadata":{"name":"x","finalizers":["a/b","c/d"]}}"#, &["a/b", "c/d"]);
        check(r#"{"metadata":{"name":"x"}}"#, &[]);
        check(r#"{"metadata":{"finalizers":null}}"#, &[]);
    }
}
