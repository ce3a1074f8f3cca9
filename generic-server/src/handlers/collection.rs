//! The source of a resource's lists and watches: the watch cache, or a program's own backend.

use std::sync::Arc;

use apimachinery::meta::status::Status;
use async_trait::async_trait;
use registry::{Lister, external::External, read_error};
use storage::cache::{CacheError, Start, WatchEvent, WatchOptions, Watcher};

use super::{
    Target, expiry, external,
    list::{self, Page},
    list_options::{ListOptions, Selection},
    replaced_versions::{self, EarlyEvents},
    restore_check::RestoreCheck,
    reused_namespace,
    transform::View,
};
use crate::access_history;

/// The start of a watch. The inner error is about its starting point: the request was well-formed, so that is reported
/// as an event, as upstream does.
type Opened = Result<Result<Feed, Status>, Status>;

/// The objects of a resource, as lists, watches and collection deletes read them.
#[async_trait]
pub(super) trait Collection: Send + Sync {
    /// Reads the requested page.
    async fn page(&self, target: &Target, view: &View, options: &ListOptions) -> Result<Page, Status>;

    /// Opens a watch.
    async fn watch(&self, request: (&Target, &View), selection: &Arc<Selection>, from: (Start, WatchOptions))
    -> Opened;

    /// Returns whether a watch applies its selection in the requested version, rather than in the stored one.
    fn selects_converted(&self) -> bool;
}

/// Returns a resource's collection.
pub(super) fn of(lister: &Lister) -> Box<dyn Collection + '_> {
    match lister.external() {
        Some(keeper) => Box::new(Backed(keeper)),
        None => Box::new(Cached),
    }
}

struct Cached;

#[async_trait]
impl Collection for Cached {
    async fn page(&self, target: &Target, view: &View, options: &ListOptions) -> Result<Page, Status> {
        let registry = &target.registry;
        if expiry::is_list_expired(registry, options).await? {
            return Err(list::expired(registry, options).await);
        }
        let mut page = list::read_page(target, view, options).await?;
        expiry::date_token(registry, options, &mut page.meta)?;
        Ok(page)
    }

    async fn watch(&self, request: (&Target, &View), _: &Arc<Selection>, from: (Start, WatchOptions)) -> Opened {
        let ((target, view), (start, options)) = (request, from);
        let restores = RestoreCheck::of(target);
        if let Start::After(revision) = start
            && target.registry.is_expired(revision).await?
        {
            return Ok(Err(expiry::expired_watch(&target.registry, revision)));
        }
        if let Start::After(revision) = start
            && reused_namespace::has_predecessor_since(target, revision).await?
        {
            return Ok(Err(reused_namespace::expired()));
        }
        let early = match start {
            Start::After(revision) => EarlyEvents::of_watch(target, view, &options.scope, revision).await?,
            Start::Initial(_) | Start::Now => None,
        };
        let start = match start {
            Start::Initial(at) => {
                let at = reused_namespace::after_predecessor(target, at).await;
                Start::Initial(replaced_versions::after_access_began(target, at).await)
            }
            other => other,
        };
        match target.registry.cache().watch(start, options).await {
            Ok(watcher) => Ok(Ok(Feed::Cache { watcher, early, restores })),
            Err(error @ (CacheError::Expired { .. } | CacheError::TooLarge { .. })) => Ok(Err(read_error(&error))),
            Err(error) => Err(read_error(&error)),
        }
    }

    fn selects_converted(&self) -> bool {
        false
    }
}

struct Backed<'a>(&'a dyn External);

#[async_trait]
impl Collection for Backed<'_> {
    async fn page(&self, target: &Target, view: &View, options: &ListOptions) -> Result<Page, Status> {
        external::read_page(self.0, target, view, options).await
    }

    async fn watch(
        &self,
        request: (&Target, &View),
        selection: &Arc<Selection>,
        from: (Start, WatchOptions),
    ) -> Opened {
        match external::open(self.0, request, selection, from).await {
            Err(status) if status.code != 410 => Err(status),
            opened => Ok(opened.map(Feed::External)),
        }
    }

    fn selects_converted(&self) -> bool {
        true
    }
}

/// The source of a watch's events.
#[allow(clippy::large_enum_variant, reason = "the large one is the usual one")]
pub(super) enum Feed {
    Cache { watcher: Watcher, early: Option<Box<EarlyEvents>>, restores: Option<Box<RestoreCheck>> },
    External(external::Events),
}

impl Feed {
    /// Returns whether the cache has initial events that it has not handed out.
    pub(super) fn is_in_initial_state(&self) -> bool {
        matches!(self, Feed::Cache { watcher, .. } if watcher.is_in_initial_state())
    }

    /// Returns whether the event that was just read belongs to the initial state, or marks its end.
    pub(super) fn is_initial(&self, event: &WatchEvent) -> bool {
        match (self, event) {
            (Feed::External(events), _) => events.is_in_initial_state(),
            (Feed::Cache { .. }, WatchEvent::Object { change, .. }) => change.is_none(),
            (Feed::Cache { .. }, WatchEvent::Bookmark { initial_events_end, .. }) => *initial_events_end,
        }
    }

    /// Returns the next event. A failure has a status if the client must be told.
    pub(super) async fn next(&mut self) -> Option<Result<WatchEvent, Option<Status>>> {
        let (watcher, early, restores) = match self {
            Feed::Cache { watcher, early, restores } => (watcher, early, restores),
            Feed::External(events) => return Some(events.next().await?.map_err(Some)),
        };
        let read = match restores.as_mut().and_then(|check| check.take_held()) {
            Some(event) => Ok(event),
            None => watcher.next().await?,
        };
        let Ok(mut event) = read else {
            let void = || Status::expired("the storage was restored to an earlier state, or its cache lost a change");
            return Some(Err(watcher.is_void().then(void)));
        };

        if let Some(check) = restores {
            // The client's next request gets the refusal.
            let Some(admitted) = check.admit(event).await else { return Some(Err(None)) };
            event = admitted;
        }
        early.take_if(|early| early.end_before(&event));
        let is_hidden = early.as_ref().is_some_and(|early| early.hides(&event));
        Some(if is_hidden { Err(Some(access_history::expired())) } else { Ok(event) })
    }
}
