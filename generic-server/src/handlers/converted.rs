//! Evaluates selectors for versions that need webhook conversion. The webhook may change labels and fields, so a
//! candidate is converted before matching, unless an earlier conversion rules it out. If one conversion fails, the result
//! cannot be determined.
//!
//! A library server's own conversions fail for good on an object that a version cannot hold. Its stored metadata then
//! decides whether the request is concerned.

use std::{pin::pin, sync::Arc};

use apimachinery::meta::status::Status;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use registry::{Lister, VersionForm, resource::Resource};
use storage::cache::{CacheEntry, EventType, Filter as _, FoundBy, Object, Snapshot, WatchEvent};

use super::{
    list::{Page, go_on_after},
    list_options::{ListOptions, Selection},
    transform::{ListMeta, View},
};
use crate::offload;

/// Streams the objects' JSON in a version. Unless there is little to convert, that is done off the reactor.
pub(super) fn batches_in_version(
    lister: &Arc<Lister>,
    version: &VersionForm,
    objects: Vec<Arc<Object>>,
) -> BoxStream<'static, Result<Vec<Bytes>, Status>> {
    let unconverted = objects.iter().filter(|object| !lister.has_converted(version, object));
    let is_little =
        lister.stores_only(version) || unconverted.map(|object| object.json_len()).sum::<usize>() <= offload::INLINE;
    let batches = lister.stream_in_version(version.clone(), objects);
    if is_little {
        return batches;
    }
    let offloaded = stream::try_unfold(batches, |mut batches| async move {
        let batch = offload::run(offload::SHOWN, pin!(batches.try_next())).await??;
        Ok::<_, Status>(batch.map(|batch| (batch, batches)))
    });
    offloaded.fuse().boxed()
}

/// Selects a page of up to `limit` objects (0 for no limit) from a snapshot.
pub(super) async fn select(
    lister: &Arc<Lister>,
    row: &Resource,
    version: &VersionForm,
    namespace: &str,
    options: &ListOptions,
    snapshot: &Snapshot,
    limit: usize,
) -> Result<Page, Status> {
    let prefix = lister.namespace_prefix(namespace);
    let start = options.continuation.as_ref().map(|c| format!("{prefix}{}", c.start));
    let names = options.selection.of_names();
    let entries: Vec<&CacheEntry> = match names.name() {
        // The named object has only one possible key.
        Some(name) if start.is_none() && namespace.is_empty() != lister.row.namespaced => {
            snapshot.get(&format!("{prefix}{name}")).into_iter().collect()
        }
        _ => snapshot.range(&prefix, start.as_deref()).collect(),
    };
    let unreadable: Vec<&CacheEntry> = entries.iter().copied().filter(|entry| entry.object().is_none()).collect();
    if !unreadable.is_empty() {
        let most = unreadable.len().min(lister.most_unreadable());
        return Err(lister.unreadable_items(&unreadable[..most]));
    }
    let search = (FoundBy::Walk, entries.len());
    let last = entries.last().map(|entry| entry.key());
    let known = known_match(lister, version, &options.selection);
    let all = entries.into_iter().filter_map(CacheEntry::object);
    let candidates: Vec<Arc<Object>> =
        all.filter(|object| names.matches(object) && known(object) != Some(false)).cloned().collect();
    let shard = options.selection.shard();
    let mut meta = ListMeta { revision: snapshot.revision(), continuation: String::new(), remaining: None, shard };
    let mut objects: Vec<Arc<Object>> = Vec::new();
    let mut converted = match converts_locally(row) {
        // One at a time, so that a failure is that of one object.
        true => stream::iter(candidates.clone())
            .then(|object| async move { lister.in_version(version, &object).await })
            .boxed(),
        false => {
            let batches = batches_in_version(lister, version, candidates.clone());
            batches.map_ok(|batch| stream::iter(batch).map(Ok::<_, Status>)).try_flatten().boxed()
        }
    };
    for object in candidates {
        let Some(json) = converted.next().await else { break };
        if is_selected(lister, row, &options.selection, &object, json)? {
            objects.push(object);
        }
        if limit > 0 && objects.len() == limit {
            if Some(objects[limit - 1].key()) != last {
                meta.continuation = go_on_after(&objects[limit - 1], &prefix, snapshot);
            }
            break;
        }
    }
    Ok(Page { objects, meta, search })
}

/// Returns a test of whether an object matches, which gives `None` if it must be converted first.
pub(super) fn known_match<'a>(
    lister: &'a Lister,
    version: &'a VersionForm,
    selection: &'a Selection,
) -> impl Fn(&Object) -> Option<bool> {
    lister.selector_in(version, move |object, labels, fields| selection.matches_with(object, labels, fields))
}

/// Applies a watch's selector to an event filtered only by names. Returns none if the object matches neither now nor
/// before.
pub(super) async fn seen(
    lister: &Lister,
    view: &View,
    selection: &Selection,
    event: WatchEvent,
) -> Result<Option<WatchEvent>, Status> {
    let WatchEvent::Object { kind, object, .. } = &event else { return Ok(Some(event)) };
    let is_shown = async |object: &Arc<Object>| {
        let json = view.fetch(lister, object).await;
        is_selected(lister, view.row(), selection, object, json)
    };
    let known = |object: &Object| known_match(lister, view.webhook_version()?, selection)(object);
    let now = known(object) != Some(false) && is_shown(object).await?;
    let before = match (kind, event.previous()) {
        (EventType::Modified, Some(previous)) => match known(previous) {
            Some(was_shown) => was_shown,
            None => is_shown(previous).await?,
        },
        _ => now,
    };
    Ok(event.entering_or_leaving(before, now))
}

/// Returns whether an object matches, given the result of converting it to the requested version.
pub(super) fn is_selected(
    lister: &Lister,
    row: &Resource,
    selection: &Selection,
    object: &Object,
    json: Result<Bytes, Status>,
) -> Result<bool, Status> {
    if json.is_err() && converts_locally(row) && !selection.matches_metadata(object) {
        return Ok(false);
    }
    let (labels, fields) = lister.selectable(row, &json?)?;
    Ok(selection.matches_with(object, &labels, &fields))
}

fn converts_locally(row: &Resource) -> bool {
    row.strategy.versions().is_some()
}
