//! Keeps a user from reading versions that were already replaced or deleted when that user's access began, such as a
//! password that was changed before the user got a role.
//!
//! Differs: upstream serves all of its history to whoever may read the present.

use std::{collections::HashMap, sync::Arc, time::Duration};

use apimachinery::meta::status::Status;
use auth::Attributes;
use registry::{Lister, read_error};
use storage::{
    Revision,
    cache::{CacheEntry, CacheError, EventType, Object, ReadAt, Scope, WatchEvent},
};
use tokio::time::timeout;

use super::{Target, transform::View};
use crate::access_history::{self, AccessHistory};

/// How long a read that the cache may answer waits for the store, since it must also work without it.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether one of these objects, which were read at a revision, was gone when the user's access began. They must be
/// in key order.
pub(super) async fn is_any_hidden(
    target: &Target,
    revision: Revision,
    objects: &[Arc<Object>],
) -> Result<bool, Status> {
    let (Some(first), Some(last)) = (objects.first(), objects.last()) else { return Ok(false) };
    let Some(began) = access_began_after(target, revision).await? else { return Ok(false) };

    let prefix = target.registry.namespace_prefix(&target.request.info.namespace);
    let keys = if objects.len() == 1 {
        KeyRange::One(first.key())
    } else {
        KeyRange::Many { prefix: &prefix, first: Some(first.key()), last: Some(last.key()) }
    };
    let is_shown = |version: &Object| objects.binary_search_by_key(&version.key(), |shown| shown.key()).is_ok();
    match versions_at(&target.registry, began, keys, &is_shown).await {
        Ok(visible) => Ok(objects.iter().any(|object| visible.get(object.key()) != Some(&object.revision()))),
        Err(CacheError::Expired { .. }) => Ok(true),
        Err(error) => Err(read_error(&error)),
    }
}

/// The check of a watch that starts before the user's access began. It judges each event when that is due, so a watch
/// that has nothing to hide is never refused, however far its cache lags.
pub(super) struct EarlyEvents {
    access_began: Revision,
    /// The versions that were written after the watch's start, and were still current when access began.
    visible: HashMap<Arc<str>, Revision>,
    /// Whether a MODIFIED event may turn into a DELETED one with the previous version, by a selection after conversion.
    may_show_previous: bool,
}

impl EarlyEvents {
    /// Returns the check for a watch from a revision, or `None` if the user had access by then.
    pub(super) async fn of_watch(
        target: &Target,
        view: &View,
        scope: &Scope,
        revision: Revision,
    ) -> Result<Option<Box<Self>>, Status> {
        let Some(access_began) = access_began_after(target, revision).await? else { return Ok(None) };

        let name = if let Scope::Object { name, .. } = scope { name.as_str() } else { "" };
        let key = target.registry.key(&target.request.info.namespace, name);
        let keys = if name.is_empty() {
            KeyRange::Many { prefix: &key, first: None, last: None }
        } else {
            KeyRange::One(&key)
        };
        let is_later = |version: &Object| version.revision() > revision;
        // The cache of a quiet resource serves watches from revisions that the store no longer has, and also while the
        // store is down. Most such watches have no early event, and the others make their clients list again.
        let visible = versions_at(&target.registry, access_began, keys, &is_later).await.unwrap_or_default();
        Ok(Some(Box::new(EarlyEvents { access_began, visible, may_show_previous: view.remote_version().is_some() })))
    }

    /// Returns whether an event is from after the access began. All that follow it are too.
    pub(super) fn end_before(&self, event: &WatchEvent) -> bool {
        event.revision() > self.access_began
    }

    /// Returns whether an event from before the access began has a version that was gone by then.
    pub(super) fn hides(&self, event: &WatchEvent) -> bool {
        match event {
            WatchEvent::Bookmark { .. } => false,
            WatchEvent::Object { kind: EventType::Deleted, .. } => true,
            WatchEvent::Object { kind: EventType::Modified, .. } if self.may_show_previous => true,
            WatchEvent::Object { object, .. } => self.visible.get(object.key()) != Some(&object.revision()),
        }
    }
}

/// Makes a read consistent if a lagging cache could answer it with a state from before the user's access began. Such a
/// read asks for no state in particular, so it must not get 410.
pub(super) async fn after_access_began(target: &Target, at: ReadAt) -> ReadAt {
    let least = match at {
        ReadAt::Any => 0,
        ReadAt::NotOlderThan(revision) => revision,
        ReadAt::Exact(_) | ReadAt::Latest => return at,
    };
    if target.registry.cache().is_current() {
        return at;
    }
    let Some(history) = history_of(target) else { return at };
    // A cache that has not synced answers no read.
    let Ok(cached) = target.registry.cache().synced().map(|snapshot| snapshot.revision()) else { return at };
    let revision = cached.max(least);
    let Some(granted) = history.unchanged_since(&attributes(target)).filter(|granted| *granted > revision) else {
        return at;
    };
    if Box::pin(needs_store(target, &*history, revision, granted)).await { ReadAt::Latest } else { at }
}

/// Returns whether the store answers, and has to, because the cache is stuck at a revision from before the access began.
/// The user's grant was last written at `granted`.
async fn needs_store(target: &Target, history: &dyn AccessHistory, revision: Revision, granted: Revision) -> bool {
    let cache = target.registry.cache();
    if !matches!(timeout(STORE_TIMEOUT, cache.store_revision()).await, Ok(Ok(_))) {
        return false;
    }

    // The cache of a quiet resource only has to learn that nothing has changed, which also serves the next readers.
    let attributes = attributes(target);
    let is_cache_enough = async {
        tokio::select! {
            biased;
            Ok(_) = cache.read(ReadAt::NotOlderThan(granted)) => true,
            began = history.began_after(&attributes, revision) => matches!(began, Ok(None)),
        }
    };
    !timeout(STORE_TIMEOUT, is_cache_enough).await.unwrap_or(false)
}

async fn access_began_after(target: &Target, revision: Revision) -> Result<Option<Revision>, Status> {
    let Some(history) = history_of(target) else { return Ok(None) };
    history.began_after(&attributes(target), revision).await
}

fn history_of(target: &Target) -> Option<Arc<dyn AccessHistory>> {
    access_history::of(&target.request.user).filter(|history| history.shares_revisions_with(&target.registry))
}

fn attributes(target: &Target) -> Attributes<'_> {
    Attributes { user: &target.request.user, info: &target.request.info }
}

/// The keys to read. Both bounds are inclusive.
#[derive(Clone, Copy)]
enum KeyRange<'a> {
    One(&'a str),
    Many { prefix: &'a str, first: Option<&'a str>, last: Option<&'a str> },
}

/// Returns the resourceVersion that each wanted object had at a revision, by its key.
#[boxed::future]
async fn versions_at(
    lister: &Lister,
    revision: Revision,
    keys: KeyRange<'_>,
    is_wanted: &(dyn Fn(&Object) -> bool + Sync),
) -> Result<HashMap<Arc<str>, Revision>, CacheError> {
    let cache = lister.cache();
    let version_of = |object: &Arc<Object>| (object.key().clone(), object.revision());
    let (prefix, first, last) = match keys {
        KeyRange::Many { prefix, first, last } => (prefix, first, last),
        KeyRange::One(key) => {
            let entry = cache.get(key, ReadAt::Exact(revision)).await?;
            return Ok(entry.iter().filter_map(CacheEntry::object).map(version_of).collect());
        }
    };

    let mut versions = HashMap::new();
    let mut listing = cache.list(ReadAt::Exact(revision), prefix, first, 0).await?;
    loop {
        for object in listing.part().range(prefix, first).filter_map(CacheEntry::object) {
            if last.is_some_and(|last| **object.key() > *last) {
                return Ok(versions);
            }
            if is_wanted(object) {
                versions.extend([version_of(object)]);
            }
        }
        listing.keep(&[]);
        if listing.remaining() == 0 {
            return Ok(versions);
        }
        cache.advance(&mut listing).await?;
    }
}
