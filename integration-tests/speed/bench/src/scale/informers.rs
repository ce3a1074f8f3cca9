//! Watchers that keep the version of each object, and resume or list again as client-go's informers do.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use apimachinery::codec::protobuf::{self, MAGIC};
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use parking_lot::Mutex;
use prost::{Message as _, decode_length_delimiter};
use serde_json::Value;
use tokio::time::sleep;

use crate::{
    client::{Body, Client, Refused, Request, TIMEOUT},
    objects::{Metadata, Object},
    watch::{self, Counts, ListMeta, Start, Watches},
};

/// The resourceVersion of each object, by its UID.
type Versions = BTreeMap<String, String>;

#[derive(prost::Message)]
struct List {
    #[prost(message, required, tag = "1")]
    metadata: ListMeta,
    #[prost(message, repeated, tag = "2")]
    items: Vec<Object>,
}

/// Lists a collection in pages and without a resourceVersion, as kubectl does.
pub(super) async fn list(client: &Client, collection: &str) -> Result<Versions> {
    let (mut versions, mut next) = (Versions::new(), String::new());
    let separator = if collection.contains('?') { '&' } else { '?' };
    loop {
        let page = client.call(&Request::get(format!("{collection}{separator}limit=500&continue={next}"))).await?;
        let items: Vec<Metadata> = if page.starts_with(&MAGIC[..]) {
            let page = List::decode(protobuf::envelope(&page)?.raw)?;
            next = page.metadata.next;
            page.items.into_iter().map(|item| item.metadata).collect()
        } else {
            let page: Value = serde_json::from_slice(&page)?;
            next = text(&page["metadata"]["continue"]);
            page["items"].as_array().context("no items")?.iter().map(metadata_of).collect()
        };
        versions.extend(items.into_iter().map(|item| (item.uid, item.resource_version)));
        if next.is_empty() {
            return Ok(versions);
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn metadata_of(object: &Value) -> Metadata {
    Metadata { uid: text(&object["metadata"]["uid"]), resource_version: text(&object["metadata"]["resourceVersion"]) }
}

#[derive(Default)]
pub(super) struct Informers {
    pub(super) watches: Watches,
    /// The state of those that began with a list, by their collection.
    states: BTreeMap<String, Vec<Arc<Mutex<Versions>>>>,
}

impl Informers {
    pub(super) fn add(&mut self, client: &Arc<Client>, collection: impl Into<String>, first: Start) {
        let (collection, state) = (collection.into(), Arc::default());
        if first == Start::Objects {
            self.states.entry(collection.clone()).or_default().push(Arc::clone(&state));
        }
        let (client, counts, start) = (client.clone(), self.watches.counts.clone(), first.clone());
        self.watches.spawn(Informer { client, collection, counts, state, first, start, is_established: false }.run());
    }

    /// Returns how many informers still differ from a list some time after the last write, and how many have objects.
    pub(super) async fn verify(&self, admin: &Client) -> Result<(usize, usize)> {
        let deadline = Instant::now() + TIMEOUT / 2;
        let compare = async |(collection, states): (&String, &Vec<Arc<Mutex<Versions>>>)| loop {
            let listed = list(admin, collection).await?;
            let wrong = states.iter().filter(|state| *state.lock() != listed).count();
            if wrong == 0 || Instant::now() > deadline {
                return anyhow::Ok(wrong);
            }
            sleep(Duration::from_secs(1)).await;
        };
        let wrong: Vec<usize> = stream::iter(&self.states).map(compare).buffer_unordered(64).try_collect().await?;
        Ok((wrong.into_iter().sum(), self.states.values().flatten().filter(|state| !state.lock().is_empty()).count()))
    }
}

struct Informer {
    client: Arc<Client>,
    collection: String,
    counts: Arc<Counts>,
    state: Arc<Mutex<Versions>>,
    /// Where the first watch starts, and any that cannot resume.
    first: Start,
    /// Where the next watch starts.
    start: Start,
    is_established: bool,
}

impl Informer {
    async fn run(mut self) {
        loop {
            let began = Instant::now();
            match self.follow().await {
                Ok(()) if began.elapsed() > Duration::from_secs(1) => continue,
                Ok(()) => {}
                Err(error) if Refused::with(&error, StatusCode::TOO_MANY_REQUESTS) => {
                    self.counts.throttled.fetch_add(1, Relaxed);
                }
                Err(error) if Refused::with(&error, StatusCode::GONE) => {
                    self.counts.expired.fetch_add(1, Relaxed);
                    self.start = self.first.clone();
                }
                Err(error) => self.counts.failed.record("cannot watch", &error),
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Follows one watch to its end.
    async fn follow(&mut self) -> Result<()> {
        let body = watch::open(&self.client, &self.collection, &self.start).await?;
        let mut events = Events { body, lines: BytesMut::new() };
        if self.start == Start::Objects {
            self.state.lock().clear();
        }
        loop {
            let is_listing = self.start == Start::Objects;
            if !is_listing && !std::mem::replace(&mut self.is_established, true) {
                self.counts.established.fetch_add(1, Relaxed);
            }
            let Some(event) = events.next().await? else { return Ok(()) };
            let Metadata { uid, resource_version } = event.metadata;
            match event.kind.as_str() {
                "BOOKMARK" => None,
                "DELETED" => self.state.lock().remove(&uid),
                _ => self.state.lock().insert(uid, resource_version.clone()),
            };
            if !is_listing || event.ends_list {
                self.start = Start::At(resource_version);
            }
        }
    }
}

struct Event {
    kind: String,
    metadata: Metadata,
    ends_list: bool,
}

/// A watch's response, in protobuf or, for a custom resource, in JSON.
struct Events {
    body: Body,
    lines: BytesMut,
}

impl Events {
    /// Returns the next event, or `None` if the response has ended or was cut. An error event is [`Refused`].
    async fn next(&mut self) -> Result<Option<Event>> {
        let event = |kind: &str, metadata, bytes: &[u8]| {
            let ends_list = kind == "BOOKMARK" && watch::ends_objects(bytes);
            Some(Event { kind: kind.to_owned(), metadata, ends_list })
        };
        if self.body.is_protobuf {
            let Ok(frame) = self.start_of_frame().await else { return Ok(None) };
            let object = field(field(&frame, 2)?, 1)?;
            return match std::str::from_utf8(field(&frame, 1)?)? {
                "ERROR" => Err(Refused::of(&serde_json::to_value(protobuf::decode(object)?)?).into()),
                kind => {
                    let envelope = object.strip_prefix(&MAGIC[..]).context("no protobuf")?;
                    Ok(event(kind, Metadata::decode(field(field(envelope, 2)?, 1)?)?, object))
                }
            };
        }
        let line = loop {
            if let Some(end) = memchr::memchr(b'\n', &self.lines) {
                break self.lines.split_to(end + 1);
            }
            let Ok(true) = self.body.has_more().await else { return Ok(None) };
            self.lines.extend_from_slice(&self.body.take_arrived());
        };
        let decoded: Value = serde_json::from_slice(&line)?;
        match decoded["type"].as_str().context("no event type")? {
            "ERROR" => Err(Refused::of(&decoded["object"]).into()),
            kind => Ok(event(kind, metadata_of(&decoded["object"]), &line)),
        }
    }

    /// Skips the rest of a large frame. Copying it for every node would take the CPUs from the servers.
    async fn start_of_frame(&mut self) -> Result<Bytes> {
        let length = self.body.take(4).await?.get_u32() as usize;
        let start = self.body.take(length.min(12 << 10)).await?;
        self.body.skip(length - start.len()).await?;
        Ok(start)
    }
}

/// Returns a field of a message that may be cut off, and in which every field has a length.
fn field(mut message: &[u8], number: usize) -> Result<&[u8]> {
    loop {
        let (key, length) = (decode_length_delimiter(&mut message)?, decode_length_delimiter(&mut message)?);
        let (value, rest) = message.split_at(length.min(message.len()));
        if key >> 3 == number {
            return Ok(value);
        }
        message = rest;
    }
}
