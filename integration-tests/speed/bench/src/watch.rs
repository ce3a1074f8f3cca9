//! Lists and watches in protobuf, read as a reflector reads them. Only `Changes` decodes the objects.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use apimachinery::codec::protobuf::{self, MAGIC, watch_event};
use bytes::{Buf as _, Bytes};
use http::StatusCode;
use prost::Message as _;
use serde_json::Value;
use tokio::{task::JoinSet, time::timeout};

use crate::client::{Body, Client, Refused, Request, TIMEOUT, excerpt};

#[derive(prost::Message)]
pub(crate) struct ListMeta {
    #[prost(string, tag = "2")]
    resource_version: String,
    /// The continue token.
    #[prost(string, tag = "3")]
    pub(crate) next: String,
}

/// Lists a collection from the watch cache, as an informer does. Returns its size and resourceVersion.
pub(crate) async fn list(client: &Client, path: &str) -> Result<(usize, String)> {
    let body = client.open(&Request::get(format!("{path}?limit=500&resourceVersion=0"))).await?;
    timeout(TIMEOUT, read_list(body)).await?.with_context(|| format!("cannot list {path}"))
}

/// Like [`list`], with gzip. It is not decompressed, since that would take the server's CPUs.
pub(crate) async fn gzip_list(client: &Client, path: &str) -> Result<()> {
    let body = client.call(&Request::get(format!("{path}?limit=500&resourceVersion=0")).accept_gzip()).await?;
    ensure!(body.starts_with(b"\x1f\x8b") || body.len() <= 128 << 10, "a large list is not compressed");
    Ok(())
}

/// Returns the resourceVersion of a consistent list.
pub(crate) async fn latest_version(client: &Client, path: &str) -> Result<String> {
    let body = client.open(&Request::get(format!("{path}?limit=1"))).await?;
    Ok(timeout(TIMEOUT, read_list(body)).await??.1)
}

async fn read_list(mut body: Body) -> Result<(usize, String)> {
    ensure!(body.take(MAGIC.len()).await? == MAGIC[..], "the list is not in protobuf");
    // Every field of the envelope and of the list has a length. In both, 1 is metadata and 2 is content.
    let (mut in_list, mut items, mut meta) = (false, 0, ListMeta::default());
    while body.has_more().await? {
        let (field, length) = (body.varint().await? >> 3, body.varint().await?);
        match (in_list, field) {
            (false, 2) => in_list = true,
            (true, 1) => meta = ListMeta::decode(body.take(length).await?)?,
            (true, 2) => {
                items += 1;
                body.skip(length).await?;
            }
            _ => body.skip(length).await?,
        }
    }
    Ok((items, meta.resource_version))
}

/// Where a watch starts.
#[derive(Clone, PartialEq)]
pub(crate) enum Start {
    /// With all existing objects: a watch-list.
    Objects,
    /// At the latest change.
    Now,
    /// At a resourceVersion.
    At(String),
}

enum Event {
    Change,
    Bookmark,
    EndOfObjects,
}

/// Opens a watch. `collection` is a path, with or without a selector.
pub(crate) async fn open(client: &Client, collection: &str, start: &Start) -> Result<Body> {
    let start = match start {
        Start::Objects => "resourceVersionMatch=NotOlderThan&sendInitialEvents=true".to_owned(),
        Start::Now => "resourceVersionMatch=NotOlderThan&sendInitialEvents=false".to_owned(),
        Start::At(version) => format!("resourceVersion={version}"),
    };
    let separator = if collection.contains('?') { '&' } else { '?' };
    // No run lasts until this timeout, so every end is the server's decision.
    let path = format!("{collection}{separator}allowWatchBookmarks=true&{start}&timeoutSeconds=86400&watch=true");
    client.open(&Request::get(path)).await
}

async fn next_frame(body: &mut Body) -> Result<Bytes> {
    let length = body.take(4).await?.get_u32();
    body.take(length as usize).await
}

/// A watch whose objects are read. It resumes when it ends: the Go server ends one that falls behind.
pub(crate) struct Changes {
    client: Arc<Client>,
    selected: String,
    /// The resourceVersion of the last object.
    version: String,
    body: Body,
}

impl Changes {
    /// Opens a watch of the changes from now on. It is no watch-list, which the Go server refuses on an old etcd.
    pub(crate) async fn open(client: &Arc<Client>, collection: &str, fields: &str) -> Result<Self> {
        let (selected, (_, version)) =
            (format!("{collection}?fieldSelector={fields}"), list(client, collection).await?);
        let body = open(client, &selected, &Start::At(version.clone())).await?;
        Ok(Changes { client: client.clone(), selected, version, body })
    }

    /// Returns the next object that was added or modified.
    pub(crate) async fn next(&mut self) -> Result<Value> {
        loop {
            let Ok(frame) = next_frame(&mut self.body).await else {
                self.body = open(&self.client, &self.selected, &Start::At(self.version.clone())).await?;
                continue;
            };
            match watch_event(&frame)? {
                ("ERROR", status) => bail!("{}", excerpt(status)),
                ("ADDED" | "MODIFIED", object) => {
                    let object = serde_json::to_value(protobuf::decode(object)?)?;
                    self.version = object["metadata"]["resourceVersion"].as_str().context("no version")?.to_owned();
                    return Ok(object);
                }
                _ => {}
            }
        }
    }
}

/// Whether a bookmark is the one that follows a watch-list's objects.
pub(crate) fn ends_objects(bookmark: &[u8]) -> bool {
    memchr::memmem::find(bookmark, b"initial-events-end").is_some()
}

async fn next_event(body: &mut Body) -> Result<Event> {
    let frame = next_frame(body).await?;
    Ok(match watch_event(&frame)? {
        ("ERROR", status) => return Err(Refused::of(&serde_json::to_value(protobuf::decode(status)?)?).into()),
        ("BOOKMARK", object) if ends_objects(object) => Event::EndOfObjects,
        ("BOOKMARK", _) => Event::Bookmark,
        _ => Event::Change,
    })
}

async fn read_objects(body: &mut Body) -> Result<usize> {
    let mut objects = 0;
    loop {
        match next_event(body).await? {
            Event::Change => objects += 1,
            Event::Bookmark => {}
            Event::EndOfObjects => return Ok(objects),
        }
    }
}

/// Reads a collection through a watch-list, and returns its size.
///
/// A replica that shuts down meanwhile sends an error and then a 410. A reflector lists again, and so does this, once.
pub(crate) async fn watch_list(client: &Client, path: &str) -> Result<usize> {
    let read = async {
        let mut body = open(client, path, &Start::Objects).await?;
        let objects = read_objects(&mut body).await;
        if objects.is_err() && next_event(&mut body).await.is_err_and(|next| Refused::with(&next, StatusCode::GONE)) {
            tokio::time::sleep(Duration::from_secs(1)).await;
            return read_objects(&mut open(client, path, &Start::Objects).await?).await;
        }
        objects
    };
    timeout(TIMEOUT, read).await?.with_context(|| format!("cannot watch-list {path}"))
}

/// Runs `work`, and also returns the first change in a collection meanwhile, as the bytes of its event and their length.
pub(crate) async fn first_change<T>(
    client: &Client,
    collection: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, Bytes)> {
    let (_, version) = list(client, collection).await?;
    let mut body = open(client, collection, &Start::At(version)).await?;
    let done = work.await?;
    loop {
        let frame = timeout(TIMEOUT, next_frame(&mut body)).await??;
        if matches!(watch_event(&frame)?, ("ADDED" | "MODIFIED", _)) {
            return Ok((done, [&u32::try_from(frame.len())?.to_be_bytes()[..], &frame[..]].concat().into()));
        }
    }
}

/// A count of failures. The first few are printed.
#[derive(Default)]
pub(crate) struct Failures(AtomicUsize);

impl Failures {
    pub(crate) fn record(&self, what: &str, error: &anyhow::Error) {
        if self.0.fetch_add(1, Relaxed) < 5 {
            eprintln!("{what}: {error:#}");
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// Returns the count, and starts again from zero.
    pub(crate) fn take(&self) -> usize {
        self.0.swap(0, Relaxed)
    }
}

/// What happened to a set of watches.
#[derive(Default)]
pub(crate) struct Counts {
    /// Watches that have been established at least once.
    pub(crate) established: AtomicUsize,
    /// Changes received, without the initial objects.
    pub(crate) events: AtomicUsize,
    /// Attempts that got 429, which clients repeat silently.
    pub(crate) throttled: AtomicUsize,
    /// Attempts of an informer that got 410, after which it lists again.
    pub(crate) expired: AtomicUsize,
    /// Attempts that failed otherwise.
    pub(crate) failed: Failures,
    /// Established watches that the server ended.
    pub(crate) ended: Failures,
}

/// Watches that are reopened whenever they end, until this is dropped.
#[derive(Default)]
pub(crate) struct Watches {
    tasks: JoinSet<()>,
    pub(crate) counts: Arc<Counts>,
}

impl Watches {
    /// Returns an empty set that adds to the counts of this one.
    pub(crate) fn sharing_counts(&self) -> Self {
        Watches { tasks: JoinSet::new(), counts: self.counts.clone() }
    }

    pub(crate) fn add(&mut self, client: &Arc<Client>, collection: impl Into<String>, start: Start) {
        self.spawn(follow(client.clone(), collection.into(), start, self.counts.clone()));
    }

    /// Adds a watch that keeps the counts by itself.
    pub(crate) fn spawn(&mut self, watch: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(watch);
    }

    pub(crate) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(crate) async fn established(&self) -> Result<()> {
        reach(&self.counts.established, self.len(), 3 * TIMEOUT).await.context("watches were not established")
    }

    /// Waits until this many changes have arrived in all.
    pub(crate) async fn received(&self, events: usize) -> Result<()> {
        reach(&self.counts.events, events, TIMEOUT / 4).await.context("watch events are missing")
    }
}

async fn reach(counter: &AtomicUsize, goal: usize, within: Duration) -> Result<()> {
    let deadline = Instant::now() + within;
    while counter.load(Relaxed) < goal {
        ensure!(Instant::now() < deadline, "got {} of {goal}", counter.load(Relaxed));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

async fn follow(client: Arc<Client>, collection: String, mut start: Start, counts: Arc<Counts>) {
    let mut first = true;
    loop {
        let opened = async {
            let mut body = open(&client, &collection, &start).await?;
            if start == Start::Objects {
                read_objects(&mut body).await?;
            }
            anyhow::Ok(body)
        }
        .await;
        match opened {
            Ok(mut body) => {
                counts.established.fetch_add(usize::from(std::mem::take(&mut first)), Relaxed);
                let error = loop {
                    match next_event(&mut body).await {
                        Ok(event) => counts.events.fetch_add(usize::from(matches!(event, Event::Change)), Relaxed),
                        Err(error) => break error,
                    };
                };
                counts.ended.record(&format!("the watch of {collection} ended"), &error);
                start = Start::Now;
            }
            Err(error) if Refused::with(&error, StatusCode::TOO_MANY_REQUESTS) => {
                counts.throttled.fetch_add(1, Relaxed);
            }
            Err(error) => counts.failed.record("cannot watch", &error),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
