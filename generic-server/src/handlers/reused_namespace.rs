//! Keeps the reads of a namespace out of the history of a deleted one that had the same name. Permissions refer to a
//! namespace by its name, so its new tenant could otherwise read the old one's objects.
//!
//! Differs: upstream serves that history.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use apimachinery::{Str, codec::scan, meta::status::Status};
use parking_lot::RwLock;
use registry::{Lister, read_error};
use server_local::ServerLocal;
use storage::{
    Revision,
    cache::{CacheEntry, CacheError, EventType, Everything, ReadAt, Scope, Start, WatchEvent, WatchOptions},
};
use tokio::time::timeout;

use super::Target;

/// How long a watch waits for the history of its namespace.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read that the cache may answer waits for the store, since it must also work without it.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

static NAMESPACES: ServerLocal<RwLock<Weak<Lister>>> = ServerLocal::new(RwLock::default);

/// Sets the server's namespaces. Without them, reads are not checked.
pub fn set_namespaces(namespaces: &Arc<Lister>) {
    *NAMESPACES.get().write() = Arc::downgrade(namespaces);
}

/// Returns whether an earlier namespace had the request's name at a revision.
pub(super) async fn is_state_of_predecessor(target: &Target, revision: Revision) -> Result<bool, Status> {
    let Some(namespaces) = namespaces_to_ask(target, revision) else { return Ok(false) };
    Box::pin(async {
        let name = &target.request.info.namespace;
        if created_after(&namespaces, name, revision).await?.is_none() {
            return Ok(false);
        }
        match namespaces.cache().get(&namespaces.key("", name), ReadAt::Exact(revision)).await {
            Ok(then) => Ok(then.is_some()),
            Err(error) => unless_expired(&error),
        }
    })
    .await
}

/// Returns whether an earlier namespace had the request's name at a revision, or at any time since.
pub(super) async fn has_predecessor_since(target: &Target, revision: Revision) -> Result<bool, Status> {
    let Some(namespaces) = namespaces_to_ask(target, revision) else { return Ok(false) };
    Box::pin(async {
        let name = &target.request.info.namespace;
        let Some(created) = created_after(&namespaces, name, revision).await? else { return Ok(false) };
        was_replaced(&namespaces, name, revision, created).await
    })
    .await
}

/// Makes a read consistent if the cache could answer it with a revision from which no watch may begin. On etcd, the cache
/// of a quiet resource keeps an old revision, and an informer would list and get 410 in a loop.
pub(super) async fn after_predecessor(target: &Target, at: ReadAt) -> ReadAt {
    if !matches!(at, ReadAt::Any | ReadAt::NotOlderThan(_)) {
        return at;
    }
    let (name, revision) = (&target.request.info.namespace, target.registry.cache().revision());
    let Some(namespaces) = namespaces_to_ask(target, revision) else { return at };
    let key = namespaces.key("", name);
    let created = namespaces.cache().synced().ok().and_then(|all| Some(all.get(&key)?.object()?.create_revision()));
    let is_asked_later = |created| matches!(at, ReadAt::NotOlderThan(asked) if asked >= created);
    let Some(created) = created.filter(|created| *created > revision && !is_asked_later(*created)) else { return at };
    let is_needed_and_possible = Box::pin(async {
        was_replaced(&namespaces, name, revision, created).await.unwrap_or(false)
            && namespaces.cache().get(&key, ReadAt::Latest).await.is_ok()
    });
    if timeout(STORE_TIMEOUT, is_needed_and_possible).await.unwrap_or(false) { ReadAt::Latest } else { at }
}

/// Returns whether anything has happened to a name after `revision`, and before its namespace was `created`.
async fn was_replaced(namespaces: &Lister, name: &Str, revision: Revision, created: Revision) -> Result<bool, Status> {
    let options = WatchOptions {
        scope: Scope::Object { namespace: None, name: name.clone() },
        filter: Arc::new(Everything),
        bookmarks: false,
        initial_events_end: false,
        timeout: Some(HISTORY_TIMEOUT),
    };
    let mut changes = match namespaces.cache().watch(Start::After(revision), options).await {
        Ok(changes) => changes,
        Err(error) => return unless_expired(&error),
    };
    // A client may well have listed a namespace before it existed.
    let is_first = matches!(
        changes.next().await,
        Some(Ok(WatchEvent::Object { kind: EventType::Added, object, .. })) if object.revision() == created
    );
    Ok(!is_first)
}

/// Returns the namespaces, unless their cache already shows that the request's is not newer than a revision.
fn namespaces_to_ask(target: &Target, revision: Revision) -> Option<Arc<Lister>> {
    let name = &target.request.info.namespace;
    if name.is_empty() || !target.registry.is_in_store() {
        return None;
    }
    let namespaces = NAMESPACES.get().read().upgrade()?;
    // The revisions of another etcd cluster cannot be compared.
    if !namespaces.settings().placement.is_in_same_store(&namespaces.row, &target.registry.row) {
        return None;
    }
    let is_current = namespaces.cache().is_current();
    let Ok(snapshot) = namespaces.cache().synced() else { return Some(namespaces) };
    let is_settled = match snapshot.get(&namespaces.key("", name)) {
        None => is_current,
        // A cache that lags sees a deletion begin well before the name is free again.
        Some(CacheEntry::Object(object)) => {
            object.create_revision() <= revision
                && (is_current || scan::text(&object.json(), &["metadata", "deletionTimestamp"]).is_none())
        }
        Some(CacheEntry::Broken(_)) => false,
    };
    (!is_settled).then_some(namespaces)
}

/// Returns the revision that created a namespace, if that is after `revision`. While there is no namespace, only
/// permissions for the whole cluster apply.
async fn created_after(namespaces: &Lister, name: &str, revision: Revision) -> Result<Option<Revision>, Status> {
    let entry = namespaces.cache().get(&namespaces.key("", name), ReadAt::Latest).await;
    let created = entry.map_err(|error| read_error(&error))?.map(|entry| match entry {
        CacheEntry::Object(object) => object.create_revision(),
        CacheEntry::Broken(broken) => broken.create_revision,
    });
    Ok(created.filter(|created| *created > revision))
}

/// Assumes a predecessor if the history is gone. The client then lists again.
fn unless_expired(error: &CacheError) -> Result<bool, Status> {
    let status = read_error(error);
    if status.code == 410 { Ok(true) } else { Err(status) }
}

/// Returns the 410 for such a read.
pub(super) fn expired() -> Status {
    Status::expired("too old resource version: it is from before this namespace was created")
}
