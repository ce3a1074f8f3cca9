//! GET of a collection: filters and paginates a snapshot, and sends it from shared buffers.

use std::{
    pin::pin,
    sync::{Arc, OnceLock},
};

use apimachinery::meta::status::Status;
use audit::Layer;
use registry::{Registry, VersionForm, features::FeatureGate, read_error, resource::Resource};
use server_local::ServerLocal;
use storage::cache::{CacheEntry, CacheError, Filter, FoundBy, Listing, Object, ReadAt, Snapshot, Term};

use super::{
    Target, collection,
    continue_token::ContinueToken,
    converted, expiry,
    list_options::ListOptions,
    point_in_time, replaced_versions, reused_namespace, span,
    transform::{ListMeta, View},
};
use crate::{access_history, response::Response};

type Resources = Box<dyn Fn(&Resource) -> bool + Send + Sync>;

static UNCACHED: ServerLocal<OnceLock<Resources>> = ServerLocal::new(OnceLock::new);

/// Sets the resources that upstream would serve without its watch cache (`--watch-cache`, `--watch-cache-sizes`). Their
/// lists honor `limit` at resourceVersion "0" too. Only a server's first call takes effect.
pub fn set_uncached(is_uncached: impl Fn(&Resource) -> bool + Send + Sync + 'static) {
    UNCACHED.get().get_or_init(|| Box::new(is_uncached));
}

/// Serves the request.
#[boxed::future]
pub(super) async fn serve(mut target: Target) -> Result<Response, Status> {
    let view = match View::of_request(&target.request, &target.entry) {
        Err(unacceptable) if unacceptable.code == 406 => return Err(unacceptable),
        view => view,
    };
    let features = &target.registry.settings().features;
    let options = ListOptions::read(&target.request, &target.entry.row, false, features)?;
    let view = view?; // a table's options are reported after the list's
    let collection = collection::of(&target.registry);
    let audit = &target.request.audit;
    let span = span::of_cache("cacher.GetList", &target.request, || target.registry.group_resource());
    let page = audit.timed(Layer::Storage, span.within(pin!(collection.page(&target, &view, &options)))).await;
    let page = page.map_err(|status| target.read_failed(status))?;
    span.event("Filtered items", |a| a.int("count", page.objects.len()));
    drop((span, collection));
    if expiry::follow_change(&mut target, page.meta.revision).await? {
        return serve(target).await;
    }
    target.request.audit.timed(Layer::Transform, view.list(target.registry.lister(), page.objects, &page.meta)).await
}

/// One page of a collection.
pub(super) struct Page {
    /// The objects.
    pub objects: Vec<Arc<Object>>,
    /// The list metadata.
    pub meta: ListMeta,
    /// How the objects were found, and how many were examined.
    pub search: (FoundBy, usize),
}

/// Reads the requested page from the watch cache.
pub(super) async fn read_page(target: &Target, view: &View, options: &ListOptions) -> Result<Page, Status> {
    let (registry, namespace) = (&target.registry, target.request.info.namespace.as_str());
    let at = match options.at.filter(|_| options.continuation.is_none()) {
        Some(moment) => ReadAt::Exact(point_in_time::revision(registry, moment).await?),
        None => reused_namespace::after_predecessor(target, options.read_at()?).await,
    };
    let at = replaced_versions::after_access_began(target, at).await;
    if let ReadAt::Exact(revision) = at
        && reused_namespace::is_state_of_predecessor(target, revision).await?
    {
        let is_continued = options.continuation.is_some();
        return Err(if is_continued { expired(registry, options).await } else { reused_namespace::expired() });
    }
    let (prefix, limit) = (registry.namespace_prefix(namespace), page_size(registry, options));
    let start = options.continuation.as_ref().map(|c| format!("{prefix}{}", c.start));
    let key = only_name(registry, namespace, options).map(|name| format!("{prefix}{name}"));
    let cache = registry.cache();
    let spares_store = at == ReadAt::Latest
        && registry.settings().features.enabled(FeatureGate::ConsistentListFromCacheSkipTimeoutFallback);
    let read = match &key {
        Some(key) if spares_store => cache.list_key_without_fallback(key).await,
        Some(key) => cache.list_key(at, key).await,
        None if spares_store => cache.list_without_fallback(&prefix, start.as_deref(), limit).await,
        None => cache.list(at, &prefix, start.as_deref(), limit).await,
    };
    let mut listing = match read {
        Ok(listing) => listing,
        Err(error @ CacheError::TooLarge { .. }) if spares_store => {
            return Err(Status::too_many_requests(read_error(&error).message, 1));
        }
        Err(CacheError::Expired { .. }) => return Err(expired(registry, options).await),
        Err(error) => return Err(read_error(&error)),
    };
    traces::event("Ready", |_| {});
    let mut page = select_part(registry, view, namespace, options, &mut listing, limit).await?;
    while listing.remaining() > 0 {
        if limit > 0 && page.objects.len() == limit {
            page.meta.continuation = go_on_after(&page.objects[limit - 1], &prefix, listing.part());
            let remaining = page.meta.remaining.unwrap_or(0) + listing.remaining();
            page.meta.remaining = options.selection.is_everything().then_some(remaining);
            break;
        }
        match cache.advance(&mut listing).await {
            Ok(()) => {}
            Err(CacheError::Expired { .. }) => return Err(expired(registry, options).await),
            Err(error) => return Err(read_error(&error)),
        }
        let missing = limit.saturating_sub(page.objects.len());
        let next = select_part(registry, view, namespace, options, &mut listing, missing).await?;
        page.objects.extend(next.objects);
        page.meta = next.meta;
        page.search.1 += next.search.1;
    }
    if let ReadAt::Exact(revision) = at
        && Box::pin(replaced_versions::is_any_hidden(target, revision, &page.objects)).await?
    {
        let is_continued = options.continuation.is_some();
        return Err(if is_continued { expired(registry, options).await } else { access_history::expired() });
    }
    let (by, looked_at) = page.search;
    cache.note_list(by, looked_at, page.objects.len());
    Ok(page)
}

/// Returns the most objects in a page, or 0 for no limit.
fn page_size(registry: &Registry, options: &ListOptions) -> usize {
    // A list at any state (resourceVersion "0") is not paginated, matching upstream's cache.
    let is_uncached = || UNCACHED.get().get().is_some_and(|is_uncached| is_uncached(&registry.row));
    if options.resource_version == "0" && !is_uncached() { 0 } else { options.limit }
}

/// Selects up to `limit` objects from a listing's current part, as if no other part followed.
async fn select_part(
    registry: &Registry,
    view: &View,
    namespace: &str,
    options: &ListOptions,
    listing: &mut Listing,
    limit: usize,
) -> Result<Page, Status> {
    let needs_conversion = |version: &&VersionForm| {
        options.selection.looks_into_objects() && !(version.is_webhook() && registry.stores_only(version))
    };
    let part = listing.part();
    let page = match view.remote_version().filter(needs_conversion) {
        Some(version) => {
            converted::select(registry.lister(), view.row(), version, namespace, options, part, limit).await
        }
        None => select(registry, namespace, options, part, limit),
    }?;
    listing.keep(&page.objects);
    if listing.is_over_budget() {
        let message = "too many large lists are being read from the storage; try again later, or set a lower limit";
        return Err(Status::too_many_requests(message, 1));
    }
    Ok(page)
}

/// Returns the selected name, if only one key can have it.
fn only_name<'a>(registry: &Registry, namespace: &str, options: &'a ListOptions) -> Option<&'a str> {
    let is_one_key = options.continuation.is_none() && namespace.is_empty() != registry.row.namespaced;
    options.selection.name().filter(|_| is_one_key)
}

fn select(
    registry: &Registry,
    namespace: &str,
    options: &ListOptions,
    snapshot: &Snapshot,
    limit: usize,
) -> Result<Page, Status> {
    let prefix = registry.namespace_prefix(namespace);
    let shard = options.selection.shard();
    let mut meta = ListMeta { revision: snapshot.revision(), continuation: String::new(), remaining: None, shard };
    // A named object with only one possible key needs no pagination.
    if let Some(name) = only_name(registry, namespace, options) {
        let found = snapshot.get(&format!("{prefix}{name}"));
        let object = found.map(|e| e.object().ok_or_else(|| registry.unreadable_items(&[e]))).transpose()?;
        let objects = object.filter(|object| options.selection.matches(object)).cloned().into_iter().collect();
        return Ok(Page { objects, meta, search: (FoundBy::Walk, 1) });
    }
    let start = options.continuation.as_ref().map(|c| format!("{prefix}{}", c.start));
    let mut objects = Vec::new();
    let go_on = |last: &Arc<Object>| go_on_after(last, &prefix, snapshot);
    // An index serves pinned fields and labels (a node's or an application's pods) without scanning other objects.
    let terms = options.selection.terms();
    if let Some(indexed) = snapshot.by_terms(&terms, &prefix, start.as_deref()) {
        let is_field = terms.iter().any(|term| matches!(term, Term::Field(..)));
        let search = (if is_field { FoundBy::Field } else { FoundBy::Label }, indexed.len());
        for object in indexed.into_iter().filter(|object| options.selection.matches(object)) {
            objects.push(object.clone());
            if objects.len() == limit {
                let after = format!("{}\0", object.key());
                // On the first page for an indexed field, only objects with the same value count as remaining, as with
                // upstream's index.
                let fields = terms.iter().filter(|term| start.is_none() && matches!(term, Term::Field(..)));
                let mut rest =
                    fields.map(|field| snapshot.by_terms(std::slice::from_ref(field), &prefix, Some(&after)));
                let same = rest.find_map(|rest| rest);
                let more = match same {
                    Some(same) => !same.is_empty(),
                    None => snapshot.range(&prefix, Some(&after)).next().is_some(),
                };
                if more {
                    meta.continuation = go_on(object);
                }
                break;
            }
        }
        return Ok(Page { objects, meta, search });
    }
    let (everything, mut unreadable, mut looked_at) = (options.selection.is_everything(), Vec::new(), 0);
    let mut entries = snapshot.range(&prefix, start.as_deref());
    while let Some(entry) = entries.next() {
        looked_at += 1;
        let object = match entry {
            CacheEntry::Object(object) => object,
            CacheEntry::Broken(_) => {
                unreadable.push(entry);
                if unreadable.len() == registry.most_unreadable() {
                    break;
                }
                continue;
            }
        };
        // Even an object that would not match yields a continue token: upstream does not examine it until the next page
        // is requested.
        if limit > 0 && objects.len() == limit {
            meta.continuation = go_on(&objects[limit - 1]);
            meta.remaining = everything.then(|| 1 + entries.count());
            break;
        }
        if everything || options.selection.matches(object) {
            objects.push(object.clone());
        }
    }
    if !unreadable.is_empty() {
        return Err(registry.unreadable_items(&unreadable));
    }
    Ok(Page { objects, meta, search: (FoundBy::Walk, looked_at) })
}

/// Builds the continue token that resumes after this object.
pub(super) fn go_on_after(last: &Object, prefix: &str, snapshot: &Snapshot) -> String {
    let revision = snapshot.revision();
    ContinueToken { revision: Some(revision), start: format!("{}\0", &last.key()[prefix.len()..]), begun: None }.token()
}

/// Builds the 410 for a list whose state has expired. A paginating client gets a token to continue inconsistently.
pub(super) async fn expired(registry: &Registry, options: &ListOptions) -> Status {
    let Some(continuation) = &options.continuation else { return Status::compacted_list() };
    let current =
        registry.cache().list(ReadAt::Latest, registry.prefix(), None, 1).await.map(|it| it.part().revision()).ok();
    let token = ContinueToken { revision: current, start: continuation.start.clone(), begun: None }.token();
    Status::expired_continue(&token)
}
