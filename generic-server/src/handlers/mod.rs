//! Request handlers, one file per verb. A handler parses the request, calls the registry, and responds in the
//! negotiated format.

mod body;
mod collection;
pub mod computed;
mod continue_token;
mod converted;
mod create;
mod custom;
mod delete;
mod delete_collection;
mod delete_options;
mod expiry;
mod external;
mod get;
mod list;
mod list_options;
mod patch;
mod permission;
mod point_in_time;
mod read_ahead;
mod replaced_versions;
mod restore_check;
mod reused_namespace;
pub mod scale;
mod scale_fields;
mod scale_view;
mod serialization;
mod shard;
mod span;
#[cfg(test)]
mod tests;
pub mod transform;
mod update;
mod watch;
mod websocket;

use std::{pin::pin, sync::Arc};

use apimachinery::{
    Str,
    codec::scan,
    go_text::quote,
    meta::{
        gvk::GroupResource,
        names,
        status::{Status, reason},
    },
    request::{Route, Verb},
};
pub use body::{read_body, read_object};
use bytes::Bytes;
pub(crate) use custom::check_namespace_segment;
use http::Method;
pub use list::set_uncached;
use registry::{Registry, Written, features::Features, resource::SubresourceKind};
pub use reused_namespace::set_namespaces;
pub(crate) use serialization::Serialization;

use crate::{memory, offload, request::Request, response, response::Response, table::TableEntry};

/// A request for a stored resource, with the context that every handler needs.
pub(crate) struct Target {
    /// The request.
    pub request: Request,
    /// The row.
    pub entry: Arc<TableEntry>,
    /// The row's registry.
    pub registry: Arc<Registry>,
}

impl Target {
    /// Runs the after-write hook, which must finish before the response.
    async fn after_write(&self, dry_run: bool, namespace: &str, name: &str) {
        if let (false, Some(after)) = (dry_run, &self.entry.after_write) {
            after.written(namespace, name).await;
        }
    }

    /// Rewrites a status to name the request's group instead of the registry's, since one registry may back several
    /// groups.
    fn in_own_group(&self, mut status: Status) -> Status {
        let (own, known) = (&self.entry.row.group, &self.registry.row.group);
        // For a conflict of generated names, upstream names the group of its internal type.
        let is_generated = status.is(reason::ALREADY_EXISTS)
            && status.details.as_ref().is_some_and(|details| details.retry_after_seconds > 0);
        if own == known || is_generated {
            return status;
        }
        let resource = |group: &Str| GroupResource::new(group.clone(), self.entry.row.plural.clone()).to_string();
        if let Some(details) = &mut status.details
            && details.kind == self.entry.row.plural
            && details.group == *known
        {
            details.group = own.clone();
            let (from, to) = (format!("{} \"", resource(known)), format!("{} \"", resource(own)));
            status.message = status.message.replacen(&from, &to, 1);
        }
        status
    }

    /// Returns a read's error, which is the client's if it has asked for a resourceVersion of the future.
    fn read_failed(&self, status: Status) -> Status {
        let has_version = self.request.query.get("resourceVersion").is_some_and(|version| !version.is_empty());
        let causes = status.details.as_ref().map_or(&[][..], |details| &details.causes);
        if has_version && causes.iter().any(|cause| cause.reason == "ResourceVersionTooLarge") {
            return self.request.audit.client_error(status);
        }
        status
    }

    /// Calls [`Target::after_write`] for a written object.
    async fn after_write_of(&self, dry_run: bool, written: &Written) {
        if self.entry.after_write.is_some() {
            let name = scan::text(&written.bytes, &["metadata", "name"]).unwrap_or_default();
            self.after_write(dry_run, &self.request.info.namespace, &name).await;
        }
    }
}

/// Serves a request for a resource that has a row. Requests involving large objects are handled off the reactor.
pub async fn serve(request: Request, entry: Arc<TableEntry>) -> Result<Response, Status> {
    // Rare branches are boxed here and below: every request allocates and copies the largest inline one.
    if is_write(&request, &entry) { serve_by_size(request, entry).await } else { answer(request, entry).await }
}

/// Serves a write, off the reactor if it is large.
#[boxed::future]
async fn serve_by_size(mut request: Request, entry: Arc<TableEntry>) -> Result<Response, Status> {
    let stored = large_stored(&request, &entry);
    let is_large = stored.is_some() || is_large(&request, &entry);
    let mut buffered = None;
    if is_large || brings_more(&request, &entry, offload::VALUES) {
        buffered = body::read_ahead(&mut request).await;
    }
    let needed = body::memory_ahead(&request) + stored.map_or(0, |stored| memory::of_document(&stored, false));
    let is_small = !is_large && needed <= memory::FREE && body::values_ahead(&request) <= offload::VALUES;
    if is_small || body::failed_ahead(&request) {
        return answer(request, entry).await;
    }
    let lease = Box::pin(memory::reserve(&mut request, needed, buffered)).await?;
    let (user, wanted) = (request.user.clone(), response::wanted(&request));
    let work = async {
        // An error can be as large as the object it describes.
        answer(request, entry).await.unwrap_or_else(|status| response::error(&status, wanted))
    };
    let work = pin!(work);
    offload::run(&user.name, pin!(memory::watched(lease.as_ref(), work))).await
}

/// Returns whether a request is a write whose body is read here.
fn is_write(request: &Request, entry: &TableEntry) -> bool {
    let info = &request.info;
    let is_handed_on = || {
        let kind = entry.row.subresource(&info.subresource).map(|s| &s.kind);
        matches!(kind, Some(SubresourceKind::Proxy))
    };
    !matches!(info.verb, Verb::Get | Verb::List | Verb::Watch | Verb::Connect | Verb::Other) && !is_handed_on()
}

/// Returns whether a write's body may exceed this many bytes.
fn brings_more(request: &Request, entry: &TableEntry, bytes: usize) -> bool {
    is_write(request, entry) && body::may_exceed(request, bytes)
}

/// Returns whether a write is too expensive to handle inline: a large body, many objects, or
/// potentially slow validation. Proxied bodies are not read here, whatever their size, and reads check their own
/// objects.
fn is_large(request: &Request, entry: &TableEntry) -> bool {
    let (info, row) = (&request.info, &entry.row);
    match info.verb {
        Verb::DeleteCollection => true,
        Verb::Create | Verb::Update | Verb::Patch if row.strategy.takes_long(&row.version) => true,
        _ => body::may_exceed(request, offload::INLINE),
    }
}

/// Returns the stored object that a write names, if it is too large to handle inline.
fn large_stored(request: &Request, entry: &TableEntry) -> Option<Bytes> {
    let info = &request.info;
    let registry = entry.registry.as_ref().filter(|_| !info.name.is_empty())?;
    let snapshot = registry.cache().synced().ok()?;
    let object = snapshot.get(&registry.key(&info.namespace, &info.name))?.object()?;
    (object.json_len() > offload::INLINE).then(|| object.json())
}

async fn answer(request: Request, entry: Arc<TableEntry>) -> Result<Response, Status> {
    let span = span::of_handler(&request, &entry.row);
    if !span.is_kept() {
        return dispatch(request, entry).await;
    }
    let (serialization, wanted) = (Serialization::of(&request), response::wanted(&request));
    let is_watch = request.info.verb == Verb::Watch;
    let answered = async {
        let answer = Box::pin(dispatch(request, entry)).await;
        let Some(serialization) = serialization.filter(|_| !is_watch) else { return answer };
        // Encode errors here so their span is a child of this one.
        let response = answer.unwrap_or_else(|status| response::error(&status, wanted));
        Ok(serialization.begin(response))
    };
    let answer = span.within(pin!(answered)).await;
    if is_watch {
        return answer; // the span covers only watch setup
    }
    answer.map(|response| response.map(|body| body.holding(Box::new(span))))
}

async fn dispatch(request: Request, entry: Arc<TableEntry>) -> Result<Response, Status> {
    if entry.row.built_in {
        check_route(&request, &entry)?;
    } else if let Some(answer) = custom::check_route(&request, &entry)? {
        return Ok(answer);
    }
    let subresource = request.info.subresource.clone();
    if let Some(endpoint) = entry.endpoints.get(&subresource) {
        return endpoint.serve(request).await;
    }
    let Some(registry) = entry.registry.clone() else { return Err(Status::method_not_allowed()) };
    if !registry.cache().is_live() {
        // Wait for the cache so a watch starting from this write finds it there, but do not reject the request if it is
        // not ready.
        Box::pin(registry.cache().ready_in_time()).await;
    }
    let target = Target { request, registry, entry: entry.clone() };
    if let Some(kind) = entry.row.subresource(&subresource).map(|s| &s.kind) {
        return match kind {
            SubresourceKind::Scale { .. } => scale::serve(target).await,
            _ => serve_object(target).await,
        };
    }
    serve_object(target).await
}

/// Serves a request for an object that is not in the store, or for its status or scale.
pub(crate) async fn serve_external(target: Target) -> Result<Response, Status> {
    if target.request.query.get("at").is_some_and(|time| !time.is_empty()) {
        return Err(Status::bad_request("at is only for resources that this server stores"));
    }
    match target.entry.row.subresource(&target.request.info.subresource).map(|s| &s.kind) {
        Some(SubresourceKind::Scale { .. }) => scale::serve(target).await,
        _ => serve_object(target).await,
    }
}

/// Dispatches by verb, boxing all but the most frequent and smallest future, because a request's future is as large as
/// the largest one it may await.
async fn serve_object(target: Target) -> Result<Response, Status> {
    match target.request.info.verb {
        Verb::Get => get::serve(target).await,
        Verb::List => list::serve(target).await,
        Verb::Watch => {
            point_in_time::refuse(&target.request)?;
            watch::serve(target).await
        }
        _ => serve_write(target).await,
    }
}

#[boxed::future]
async fn serve_write(mut target: Target) -> Result<Response, Status> {
    let mut warnings = Vec::new();
    point_in_time::refuse(&target.request)?;
    let answer = match target.request.info.verb {
        Verb::Create => create::serve(&mut target, &mut warnings).await,
        Verb::Update => update::serve(&mut target, &mut warnings).await,
        Verb::Patch => patch::serve(&mut target, &mut warnings).await,
        Verb::Delete => delete::serve(&mut target, &mut warnings).await,
        Verb::DeleteCollection => delete_collection::serve(&mut target, &mut warnings).await,
        _ => return Err(Status::method_not_allowed()),
    };
    let answer = answer.map_err(|status| target.in_own_group(status));
    warned(&target.request, answer, &warnings)
}

/// Adds warnings to the response, whether the request succeeded or failed.
pub(crate) fn warned(
    request: &Request,
    answer: Result<Response, Status>,
    warnings: &[String],
) -> Result<Response, Status> {
    if warnings.is_empty() {
        return answer;
    }
    let response = answer.unwrap_or_else(|status| response::error(&status, response::wanted(request)));
    Ok(response::add_warnings(response, warnings))
}

/// Rejects requests that match none of the resource's routes. Upstream registers exactly these combinations.
fn check_route(request: &Request, entry: &TableEntry) -> Result<(), Status> {
    let (info, row) = (&request.info, &entry.row);
    let in_namespace = info.route == Route::Namespaced;
    let collection = match info.verb {
        Verb::List | Verb::DeleteCollection => true,
        Verb::Watch => !is_watch_path(&info.path) || info.name.is_empty(),
        _ => info.name.is_empty(),
    };
    let name_in_path = !collection || !info.subresource.is_empty();
    if in_namespace && info.namespace.is_empty() {
        return Err(Status::bad_request("Namespace parameter required."));
    }
    if row.namespaced != in_namespace && (in_namespace || name_in_path) {
        return Err(Status::path_not_found());
    }
    let verbs = if info.subresource.is_empty() {
        let of_objects = [Verb::Get, Verb::Update, Verb::Patch, Verb::Delete];
        if !info.name.is_empty() && !collection && !of_objects.iter().any(|verb| row.verbs.contains(*verb)) {
            return Err(Status::path_not_found()); // create-only resources have no named objects
        }
        row.verbs
    } else {
        let Some(subresource) = row.subresource(&info.subresource) else { return Err(Status::path_not_found()) };
        if !info.rest.is_empty() && subresource.kind != SubresourceKind::Proxy {
            return Err(Status::path_not_found());
        }
        subresource.verbs
    };
    if info.verb == Verb::Watch && !verbs.contains(Verb::Watch) && verbs.contains(Verb::List) {
        // The list route also accepts `watch`, but watch paths exist only for watchable resources.
        return Err(match is_watch_path(&info.path) {
            true => Status::path_not_found(),
            false => {
                list_options::ListOptions::read(request, row, true, &Features::default())?;
                let resource = GroupResource::new(row.group.clone(), row.plural.clone());
                Status::method_not_supported(&resource, "watch")
            }
        });
    }
    let cluster_wide_ok = matches!(info.verb, Verb::List | Verb::Watch);
    let post_to_object = info.verb == Verb::Create && !info.name.is_empty() && info.subresource.is_empty();
    let put_to_collection = matches!(info.verb, Verb::Update | Verb::Patch) && info.name.is_empty();
    let watch_by_other_method = info.verb == Verb::Watch && request.method != Method::GET;
    let handed_on = row.subresource(&info.subresource).is_some_and(|s| s.kind == SubresourceKind::Proxy);
    if (!handed_on && (request.method == Method::HEAD || !verbs.contains(info.verb)))
        || watch_by_other_method
        || (row.namespaced && !in_namespace && !cluster_wide_ok)
        || post_to_object
        || put_to_collection
    {
        return Err(Status::method_not_allowed());
    }
    if name_in_path && let Some(problem) = names::path_segment_name(&info.name).first() {
        return Err(Status::bad_request(format!("Name parameter invalid: {}: {problem}", quote(&info.name))));
    }
    Ok(())
}

/// Returns whether this is a deprecated watch path: `/api/v1/watch/…`, `/apis/GROUP/VERSION/watch/…`.
fn is_watch_path(path: &str) -> bool {
    let mut parts = path.split('/').filter(|part| !part.is_empty());
    let above = if parts.next() == Some("api") { 1 } else { 2 };
    parts.nth(above) == Some("watch")
}
