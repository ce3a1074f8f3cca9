//! Watches. One task per stream sends changes to all of that client's watchers, as fast as the client reads.
//!
//! Synced watchers share a position, up to which they have received everything. New changes come from the window. A
//! watcher that starts in the past, or whose stream has fallen behind the window, catches up individually from the log
//! and is then synced. A slow client therefore costs a position, not memory.

mod fragment;
mod watcher;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use self::{fragment::fragments, watcher::Watcher};
use crate::{
    database::Database,
    error::Refusal,
    proto::{Event, WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion},
    window::{Group, event_bytes},
};

/// The watch ID for a failed create and for stream-wide progress.
const NONE: i64 = -1;
/// The maximum event bytes per response, unless one revision has more.
const MAX_BYTES: usize = 1 << 20;
/// The maximum number of watchers per stream.
const MAX_WATCHERS: usize = 100_000;

/// The channel for responses to the client.
pub(crate) type Responses = mpsc::Sender<Result<WatchResponse, Status>>;

/// One client watch stream.
pub(crate) struct Stream {
    database: Arc<Database>,
    responses: Responses,
    watchers: BTreeMap<i64, Watcher>,
    /// The revision up to which synced watchers have received everything.
    position: i64,
    /// The start of the next search for a free watch ID.
    next_id: i64,
    progress_interval: Duration,
}

/// The client is gone.
struct Gone;

impl Stream {
    pub(crate) fn new(database: Arc<Database>, responses: Responses, progress_interval: Duration) -> Stream {
        let position = database.revision();
        Stream { database, responses, watchers: BTreeMap::new(), position, next_id: 0, progress_interval }
    }

    /// Serves the stream until the client cancels it or the server stops. The end of the requests does not end it.
    pub(crate) async fn run(mut self, mut requests: Streaming<WatchRequest>, stopped: CancellationToken) {
        let mut newest = self.database.window().newest();
        // Also pick up changes made before subscribing.
        newest.mark_changed();
        let left = tokio::select! {
            left = self.serve(&mut requests, &mut newest) => left,
            () = stopped.cancelled() => Ok(Refusal::Stopped.into()),
        };
        if let Ok(status) = left {
            // The client may be gone as well.
            let _ = self.responses.try_send(Err(status));
        }
    }

    /// Runs until the client disconnects or an error ends the stream.
    async fn serve(
        &mut self,
        requests: &mut Streaming<WatchRequest>,
        newest: &mut watch::Receiver<i64>,
    ) -> Result<Status, Gone> {
        let (client, mut has_requests) = (self.responses.clone(), true);
        let mut tick = tokio::time::interval_at(Instant::now() + self.progress_interval, self.progress_interval);
        loop {
            let lagging = self.watchers.values().any(|watcher| watcher.lags);
            tokio::select! {
                request = requests.message(), if has_requests => match request {
                    Ok(Some(request)) => self.act(request).await?,
                    Ok(None) => has_requests = false,
                    Err(status) => return Ok(status),
                },
                () = client.closed() => return Err(Gone),
                changed = newest.changed() => match changed {
                    Ok(()) => self.tell_news().await?,
                    Err(_) => return Ok(Refusal::Stopped.into()),
                },
                // Lagging watchers catch up whenever there is no other work.
                () = std::future::ready(()), if lagging => {
                    if let Some(refusal) = self.catch_up().await? {
                        return Ok(refusal.into());
                    }
                }
                _ = tick.tick() => self.tell_progress().await?,
            }
        }
    }

    async fn act(&mut self, request: WatchRequest) -> Result<(), Gone> {
        match request.request_union {
            Some(RequestUnion::Create(request)) => self.create(request).await,
            Some(RequestUnion::Cancel(request)) => {
                if self.watchers.remove(&request.watch_id).is_none() {
                    return Ok(());
                }
                let canceled = WatchResponse { watch_id: request.watch_id, canceled: true, ..WatchResponse::default() };
                self.send(self.database.revision(), canceled).await
            }
            Some(RequestUnion::Progress(_)) => {
                // The response must cover any revision already read, but the window receives it slightly after readers
                // do.
                let read = self.database.revision();
                // An error means that the server is stopping.
                let _ = self.database.window().newest().wait_for(|newest| *newest >= read).await;
                self.tell_news().await?;
                // Do not respond while a watcher lags, since that would claim undelivered progress.
                if self.watchers.values().any(|watcher| watcher.lags) {
                    return Ok(());
                }
                self.send(self.position, WatchResponse { watch_id: NONE, ..WatchResponse::default() }).await
            }
            None => Ok(()),
        }
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Gone> {
        let revision = self.database.revision();
        let refused = match request.watch_id {
            _ if self.watchers.len() >= MAX_WATCHERS => Some("etcdserver: too many watchers on one stream"),
            id if id != 0 && self.watchers.contains_key(&id) => {
                Some("mvcc: duplicate watch ID provided on the WatchStream")
            }
            _ => None,
        };
        let mut watcher = Watcher::new(&request, revision);
        let refused = refused.or(watcher.range.is_empty().then_some("mvcc: watcher range is empty"));
        if let Some(reason) = refused {
            let cancel_reason = reason.to_owned();
            let response = WatchResponse {
                watch_id: NONE,
                created: true,
                canceled: true,
                cancel_reason,
                ..WatchResponse::default()
            };
            return self.send(revision, response).await;
        }
        let id = if request.watch_id == 0 { self.free_id() } else { request.watch_id };
        watcher.lags = watcher.next <= self.position;
        self.watchers.insert(id, watcher);
        self.send(revision, WatchResponse { watch_id: id, created: true, ..WatchResponse::default() }).await
    }

    fn free_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Sends new events to the synced watchers.
    async fn tell_news(&mut self) -> Result<(), Gone> {
        let Ok(groups) = self.database.window().after(self.position) else {
            // The stream fell behind the window, so each watcher catches up individually.
            let told = std::mem::replace(&mut self.position, self.database.revision());
            for watcher in self.watchers.values_mut().filter(|watcher| !watcher.lags) {
                watcher.next = watcher.next.max(told + 1);
                watcher.lags = watcher.next <= self.position;
            }
            return Ok(());
        };
        let Some(newest) = groups.last().map(|group| group.revision) else { return Ok(()) };
        let ids: Vec<i64> = self.watchers.iter().filter(|(_, watcher)| !watcher.lags).map(|(id, _)| *id).collect();
        for id in ids {
            self.tell(id, &groups).await?;
        }
        self.position = newest;
        Ok(())
    }

    /// Sends a watcher its matching events, never splitting a revision across responses.
    async fn tell(&mut self, id: i64, groups: &[Arc<Group>]) -> Result<(), Gone> {
        let (mut events, mut bytes, mut revision): (Vec<Event>, usize, i64) = (Vec::new(), 0, 0);
        for group in groups {
            let Some(watcher) = self.watchers.get(&id) else { return Ok(()) };
            if group.revision < watcher.next {
                continue;
            }
            let before = events.len();
            events.extend(group.events.iter().filter_map(|event| watcher.picks(event)));
            bytes += events[before..].iter().map(event_bytes).sum::<usize>();
            revision = group.revision;
            if bytes >= MAX_BYTES {
                self.send_events(id, revision, std::mem::take(&mut events)).await?;
                bytes = 0;
            }
        }
        if events.is_empty() { Ok(()) } else { self.send_events(id, revision, events).await }
    }

    async fn send_events(&mut self, id: i64, revision: i64, events: Vec<Event>) -> Result<(), Gone> {
        let Some(watcher) = self.watchers.get_mut(&id) else { return Ok(()) };
        watcher.quiet = false;
        let response = WatchResponse { watch_id: id, events, ..WatchResponse::default() };
        // Fragment responses for clients whose size limit is this server's request limit.
        let most = if watcher.fragments { self.database.limits().request_bytes } else { usize::MAX };
        for part in fragments(response, most) {
            self.send(revision, part).await?;
        }
        Ok(())
    }

    /// Advances one lagging watcher by a batch. An error ends the stream.
    async fn catch_up(&mut self) -> Result<Option<Refusal>, Gone> {
        // Pick the watcher that is furthest behind.
        let behind = self.watchers.iter().filter(|(_, watcher)| watcher.lags).min_by_key(|(_, watcher)| watcher.next);
        let Some((id, next)) = behind.map(|(id, watcher)| (*id, watcher.next)) else { return Ok(None) };
        let replay = match self.database.replay(next).await {
            Ok(replay) => replay,
            Err(Refusal::Compacted) => {
                self.watchers.remove(&id);
                let compact_revision = self.database.compacted();
                let response =
                    WatchResponse { watch_id: id, canceled: true, compact_revision, ..WatchResponse::default() };
                self.send(self.database.revision(), response).await?;
                return Ok(None);
            }
            Err(refusal) => return Ok(Some(refusal)),
        };
        // Changes after the shared position are sent to all watchers together.
        let upto = replay.groups.partition_point(|group| group.revision <= self.position);
        self.tell(id, &replay.groups[..upto]).await?;
        if let Some(watcher) = self.watchers.get_mut(&id) {
            watcher.next = replay.next.min(self.position + 1);
            watcher.lags = watcher.next <= self.position;
        }
        Ok(None)
    }

    /// Sends progress notifications to idle watchers that requested them.
    async fn tell_progress(&mut self) -> Result<(), Gone> {
        self.tell_news().await?;
        let wants = |watcher: &Watcher| watcher.progress && watcher.quiet && !watcher.lags;
        let ids: Vec<i64> = self.watchers.iter().filter(|(_, watcher)| wants(watcher)).map(|(id, _)| *id).collect();
        self.watchers.values_mut().for_each(|watcher| watcher.quiet = true);
        for id in ids {
            self.send(self.position, WatchResponse { watch_id: id, ..WatchResponse::default() }).await?;
        }
        Ok(())
    }

    async fn send(&self, revision: i64, response: WatchResponse) -> Result<(), Gone> {
        let header = Some(self.database.header_at(revision));
        self.responses.send(Ok(WatchResponse { header, ..response })).await.map_err(|_| Gone)
    }
}
