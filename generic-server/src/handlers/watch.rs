//! GET with `watch`: streams changes to a collection.

mod encode;
mod replaced;

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{
    Str, Value,
    codec::{Media, json},
    meta::{field_error::FieldError, status::Status},
    object, schema,
};
use bytes::Bytes;
use futures_util::{StreamExt as _, future::select, stream, stream::BoxStream};
use http::StatusCode;
use registry::{Lister, features::FeatureGate};
use storage::cache::{ReadAt, Scope, Start, WatchEvent, WatchOptions};
use streaming::websocket::is_websocket;
use tokio::sync::mpsc;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Target,
    collection::{self, Feed},
    converted, expiry,
    list_options::{ListOptions, Selection},
    read_ahead::ReadAhead,
    span,
    transform::View,
    websocket,
};
use crate::{
    body::Body,
    compress,
    metrics::Metrics,
    negotiate::{Form, readable_media},
    request::Request,
    response,
    response::Response,
    table::TableEntry,
    transport::Lifecycle,
    watch_seat::WatchSeat,
};

const TOO_SLOW: &str = "the client read them too slowly";
const SHUTTING_DOWN: &str = "the server is shutting down";

/// Serves the request.
#[boxed::future]
pub(super) async fn serve(mut target: Target) -> Result<Response, Status> {
    let begun = Instant::now();
    let view = View::of_request(&target.request, &target.entry)?.compact();
    if view.media() == Media::Yaml {
        let streams = readable_media(&target.request.extensions).iter().filter_map(|media| media.stream_name());
        return Err(Status::not_acceptable(&streams.collect::<Vec<_>>()));
    }
    let registry = target.registry.clone();
    let features = &registry.settings().features;
    let options = ListOptions::read(&target.request, &target.entry.row, true, features)?;
    let name = &target.request.info.name;
    if !name.is_empty() && !options.selection.is_of(name) {
        return Err(Status::bad_request("fieldSelector metadata.name doesn't match requested name"));
    }
    let start = start_of(&options).map_err(|error| target.request.audit.client_error(error))?;
    let asked = if let Start::After(asked) | Start::Initial(ReadAt::NotOlderThan(asked)) = start { asked } else { 0 };
    if expiry::follow_change(&mut target, asked.max(registry.cache().revision())).await? {
        return serve(target).await;
    }
    // In a rolling restart, thousands of watches wait for the same history. With seats, they would hold up their nodes' writes.
    if matches!(start, Start::After(asked) if registry.cache().is_before_window(asked)) {
        target.request.extensions.get::<WatchSeat>().into_iter().for_each(WatchSeat::release);
    }
    let collection = collection::of(&registry);
    let selected =
        !collection.selects_converted() && view.remote_version().is_some() && options.selection.looks_into_objects();
    let selection = selected.then(|| options.selection.clone());
    let options = match &selection {
        Some(selection) => ListOptions { selection: Arc::new(selection.of_names()), ..options },
        None => options,
    };
    let watch = WatchOptions {
        scope: scope(&target, &options),
        filter: options.selection.clone(),
        bookmarks: options.bookmarks,
        initial_events_end: options.send_initial_events == Some(true),
        timeout: options.timeout.or_else(|| default_timeout(target.registry.settings().min_watch_timeout)),
    };
    let may_compress =
        watch.initial_events_end && watch.bookmarks && features.enabled(FeatureGate::WatchListCompression);
    let listing = watch.initial_events_end.then(|| {
        let scope = match watch.scope {
            Scope::Object { .. } => "resource",
            Scope::Namespace(_) => "namespace",
            Scope::All => "cluster",
        };
        (begun, scope)
    });
    let media = view.media();
    let content_type = match media {
        Media::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
        Media::Cbor => "application/cbor-seq",
        Media::Json | Media::Yaml => "application/json",
    };
    let (entry, lister) = (target.entry.clone(), target.registry.lister().clone());
    let stalled = CancellationToken::new();
    let is_websocket = is_websocket(&target.request.headers);
    let frames = Frames {
        view: Arc::new(view),
        entry,
        lister,
        selection,
        columns: true,
        revision: 0,
        failed: false,
        stalled: stalled.clone(),
        lifecycle: target.request.extensions.get::<Lifecycle>().cloned(),
        has_feed_failed: false,
        is_websocket,
    };
    if matches!((start, &watch.scope), (Start::Initial(_), Scope::All)) {
        frames.view.expect_bulk(&frames.lister);
    }
    let span = span::of_cache("cacher.Watch", &target.request, || target.registry.group_resource());
    let opened = collection.watch((&target, &*frames.view), &options.selection, (start, watch));
    let feed = span.within(pin!(opened)).await?;
    drop(span);
    let is_replaced = is_replaced(frames.lister.clone());
    let events = match feed {
        Ok(feed) if frames.view.webhook_version().is_some() => {
            Ok(in_own_task(events(feed, frames, &target.request, listing)))
        }
        Ok(feed) => Ok(events(feed, frames, &target.request, listing)),
        Err(status) => Err(frames.status(&status)),
    };
    let events = events.map(|events| replaced::guard(events, is_replaced, stalled));
    if is_websocket {
        let events = events.unwrap_or_else(|error| stream::iter([error]).boxed());
        return websocket::watch(&mut target.request, events, media);
    }
    let body = events.map_or_else(Body::full, |events| Body::stream(events.map(Ok::<_, !>)));
    let response = response::bytes(StatusCode::OK, content_type, body);
    Ok(if may_compress { compress::watch_list(&target.request, response) } else { response })
}

/// Returns a test of whether the watch's cache has been replaced or listed again.
fn is_replaced(lister: Arc<Lister>) -> impl Fn() -> bool {
    let listed_at = lister.cache().listed_at();
    move || is_outdated(&lister) || lister.cache().listed_at() != listed_at
}

/// Returns whether the schema has been replaced, so that it would prune the fields which the new one adds.
fn is_outdated(lister: &Lister) -> bool {
    lister.is_outdated() || lister.generation().is_some_and(|generation| generation.has_ended())
}

/// Returns the default watch timeout: between the minimum and twice that, so watches do not all end at once.
fn default_timeout(least: Duration) -> Option<Duration> {
    (!least.is_zero()).then(|| least.mul_f64(1.0 + rand::random::<f64>()))
}

/// Returns the watch's starting point. An invalid resourceVersion is a plain 500, as upstream returns here.
fn start_of(options: &ListOptions) -> Result<Start, Status> {
    let version = options.resource_version.as_str();
    let parsed = match version {
        "" | "0" => 0,
        text => super::list_options::parse_revision(text)
            .map_err(|error: FieldError| Status::unknown_error(error.to_string()))?,
    };
    Ok(match (options.send_initial_events, version) {
        (Some(true), "0") => Start::Initial(ReadAt::Any),
        (Some(true), "") => Start::Initial(ReadAt::Latest),
        (Some(true), _) => Start::Initial(ReadAt::NotOlderThan(parsed)),
        (Some(false), "" | "0") => Start::Now,
        (None, "") => Start::Initial(ReadAt::Latest),
        (None, "0") => Start::Initial(ReadAt::Any),
        (_, _) => Start::After(parsed),
    })
}

fn scope(target: &Target, options: &ListOptions) -> Scope {
    let info = &target.request.info;
    let name = options.selection.name().or_else(|| (!info.name.is_empty()).then_some(info.name.as_str()));
    let namespaced = target.entry.row.namespaced;
    // A namespace object is in its own namespace in request paths, but not in the store.
    let namespace = (namespaced && !info.namespace.is_empty()).then(|| info.namespace.clone());
    match (name, namespace) {
        (Some(name), namespace) if namespace.is_some() == namespaced => {
            Scope::Object { namespace, name: Str::from(name) }
        }
        (_, Some(namespace)) => Scope::Namespace(namespace),
        (_, None) => Scope::All,
    }
}

/// Finishes each event that is begun, whether or not the client reads. A call to a conversion webhook holds a lock that
/// other readers wait for, and a body starts on its next event before the connection asks for it.
fn in_own_task(mut events: BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> {
    let (sender, receiver) = mpsc::channel(1);
    let task = AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok(room) = sender.reserve().await {
            let Some(event) = events.next().await else { break };
            room.send(event);
        }
    }));
    stream::unfold(
        (receiver, task),
        |(mut receiver, task)| async move { Some((receiver.recv().await?, (receiver, task))) },
    )
    .boxed()
}

/// Streams the encoded events, until the watch ends or the server shuts down.
fn events(
    watcher: Feed,
    frames: Frames,
    request: &Request,
    listing: Option<(Instant, &'static str)>,
) -> BoxStream<'static, Bytes> {
    let metrics = request.extensions.get::<Arc<Metrics>>();
    let counted = metrics.map(|metrics| metrics.watches.of(&frames.entry.row, listing));
    // Register once per watch, not per event, because registering with the token takes its lock.
    let mut server_ends: Pin<Box<dyn Future<Output = ()> + Send>> = match &frames.lifecycle {
        Some(lifecycle) => Box::pin(lifecycle.stream_end()),
        None => Box::pin(std::future::pending()),
    };
    if let Some(generation) = frames.lister.generation().cloned() {
        server_ends = Box::pin(async move { drop(select(server_ends, generation.replaced()).await) });
    }
    let stalled = frames.stalled.clone();
    server_ends = Box::pin(async move {
        stalled.run_until_cancelled(server_ends).await;
    });
    let state = (ReadAhead::new(watcher), frames, server_ends, counted);
    // An event cannot be rendered as a list of partial objects, so the first one ends the watch, as upstream.
    let shows = !matches!(state.1.view.accepted().form, Form::MetadataList { .. });
    stream::unfold(state, move |(mut watcher, mut frames, mut server_ends, mut counted)| async move {
        if frames.failed {
            return None;
        }
        let (frame, ends_list) = loop {
            let next = tokio::select! {
                biased;
                next = watcher.next() => next,
                // Polled only when there is nothing to send, not for every event in a burst.
                () = &mut server_ends => None,
            };
            // A client cannot resume within the initial state, so it gets all of it or an error.
            let is_initial = matches!(&next, Some(Ok(event)) if watcher.feed.is_initial(event));
            frames.has_feed_failed = matches!(next, Some(Err(_)));
            let is_stalled = frames.stalled.is_cancelled();
            let event = match next {
                Some(Ok(_)) if is_stalled && is_initial => break (frames.incomplete(TOO_SLOW), false),
                Some(Ok(_)) if is_initial && frames.is_stopping() => break (frames.incomplete(SHUTTING_DOWN), false),
                Some(Ok(event)) if shows && !is_stalled && (is_initial || !is_outdated(&frames.lister)) => event,
                Some(Err(_)) if watcher.feed.is_in_initial_state() => break (frames.incomplete(TOO_SLOW), false),
                Some(Err(Some(status))) => {
                    frames.failed = true;
                    break (frames.status(&status), false);
                }
                // The watch is over, outdated, too slow or cut off from the store; the client resumes or lists again.
                _ => break (frames.last().await?, false),
            };
            if is_initial && let Some(pace) = &frames.view.pace {
                pace.step().await;
            }
            if frames.view.webhook_version().is_some() {
                Box::pin(watcher.convert_with(&event, &frames.lister, &frames.view, frames.selection.as_deref())).await;
            }
            let ends_list = matches!(event, WatchEvent::Bookmark { initial_events_end: true, .. });
            match frames.selected(event).await {
                Ok(Some(frame)) => break (frame, ends_list),
                Ok(None) => {}
                // A failed remote conversion ends the watch, as upstream's cache for that version would. A
                // local one would fail again where the client resumes.
                Err(status) if frames.view.is_remote() && frames.entry.row.strategy.versions().is_none() => {
                    tracing::warn!(
                        resource = %frames.lister.group_resource(),
                        error = status.message,
                        "watch closed because conversion failed; check the CRD's conversion webhook"
                    );
                    let is_partial = is_initial && frames.revision > 0;
                    break (if is_partial { frames.incomplete(&status.message) } else { frames.last().await? }, false);
                }
                Err(status) => {
                    frames.failed = true;
                    break (frames.status(&status), false);
                }
            }
        };
        if let Some(counter) = &mut counted {
            counter.sent(frame.len());
            if ends_list {
                counter.listed();
            }
        }
        Some((frame, (watcher, frames, server_ends, counted)))
    })
    .boxed()
}

/// An encoder of events in the negotiated form.
struct Frames {
    view: Arc<View>,
    entry: Arc<TableEntry>,
    lister: Arc<Lister>,
    /// The event filter, if it can be evaluated only in the requested version.
    selection: Option<Arc<Selection>>,
    /// Whether the next table includes column definitions; only a watch's first one does.
    columns: bool,
    /// The newest revision that has been sent.
    revision: u64,
    /// Whether an event failed to render. The client has been notified, and the watch ends.
    failed: bool,
    /// Canceled if the client has not read the watch to its end, long after its cache was replaced.
    stalled: CancellationToken,
    lifecycle: Option<Lifecycle>,
    /// Whether the feed has ended the watch, which it counts itself.
    has_feed_failed: bool,
    is_websocket: bool,
}

impl Drop for Frames {
    fn drop(&mut self) {
        if self.stalled.is_cancelled() && !self.has_feed_failed {
            self.lister.cache().note_stalled_watch();
        }
    }
}

impl Frames {
    fn is_stopping(&self) -> bool {
        self.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.end_streams().is_cancelled())
    }

    /// Ends the watch within its initial events. A client that resumed from its last event would miss objects.
    ///
    /// Most clients start over after a 410, but the official Python client resumes, so a 500 comes first and makes it
    /// raise. WebSockets get only the 410: Python does not watch over them, and fabric8 does, and resumes after a 500.
    fn incomplete(&mut self, cause: &str) -> Bytes {
        self.failed = true;
        let message = format!("the initial events are incomplete, so list again instead of resuming: {cause}");
        let expired = self.status(&Status::expired(message.as_str()));
        if self.is_websocket {
            return expired;
        }
        [self.status(&Status::new(500, "InternalError", message)), expired].concat().into()
    }

    /// Ends the watch. Returns an error if the client has a revision from after a change of the CRD: its next watch
    /// would be accepted, although it has its objects in the old schema.
    async fn last(&mut self) -> Option<Bytes> {
        self.failed = true;
        let generation = self.lister.generation()?.clone();
        let revision = self.revision;
        // It may take a lock that other requests wait for, and a client that has stopped reading would keep it.
        let is_expired = tokio::spawn(async move { generation.had_ended_at(revision).await }).await.unwrap_or(true);
        is_expired.then(|| self.status(&expiry::expired_watch(&self.lister, self.revision)))
    }

    /// Encodes an event for the client if it matches the selection.
    async fn selected(&mut self, event: WatchEvent) -> Result<Option<Bytes>, Status> {
        // The client keeps the last state that it saw. It would act on a deletion.
        if event.is_unreadable() {
            return Ok(None);
        }
        let event = match &self.selection {
            Some(selection) => converted::seen(&self.lister, &self.view, selection, event).await?,
            None => Some(event),
        };
        let Some(event) = event else { return Ok(None) };
        let revision = event.revision();
        let columns = std::mem::take(&mut self.columns);
        let frame = match event {
            WatchEvent::Object { .. } => encode::frame(&self.view, &self.lister, event, columns).await?,
            WatchEvent::Bookmark { initial_events_end, .. } => {
                let object = self.bookmark(revision, initial_events_end);
                let bytes = if self.view.is_raw() {
                    Bytes::from(json::encode(&object))
                } else {
                    self.view.encode_value(&object, columns)?
                };
                self.view.watch_frame("BOOKMARK", &bytes)
            }
        };
        self.revision = self.revision.max(revision);
        Ok(Some(frame))
    }

    /// Builds a bookmark's object: only its resourceVersion, plus what Go emits for an empty object of the type.
    fn bookmark(&self, revision: u64, initial_events_end: bool) -> Value {
        let row = &self.entry.row;
        let mut object = object! {
            "kind" => &row.kind, "apiVersion" => row.api_version(),
            "metadata" => object! { "resourceVersion" => revision.to_string() },
        };
        if initial_events_end {
            object.set(&["metadata", "annotations"], object! { "k8s.io/initial-events-end" => "true" });
        }
        if row.built_in && matches!(self.view.accepted().form, Form::Whole) {
            if let Ok((typed, _)) = schema::decode(&row.schema, object.clone()) {
                return typed;
            }
        } else if !row.built_in && !initial_events_end {
            object.set(&["metadata", "creationTimestamp"], Value::Null);
        }
        object
    }

    /// Encodes an error as the only event.
    fn status(&self, status: &Status) -> Bytes {
        let accepted = self.view.accepted().whole();
        let object = Bytes::from(response::encode(&status.to_value(), accepted));
        self.view.watch_frame("ERROR", &object)
    }
}
