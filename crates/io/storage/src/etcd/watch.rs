//! Watches on etcd. Each runs as a task that feeds its sink, and resumes from its last position on another member if
//! its own is lost or falls behind. It ends when no member serves for a while, or when etcd's history is replaced.

use std::{pin::pin, sync::Arc, time::Duration};

use etcd_client::GetOptions;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    Shared,
    convert::{Failure, prefix_end},
    history::History,
    members::{BACKOFF, Link},
    progress::{Asking, LOOSE_ANSWERS},
    watch_stream::{Change, Create, Response, WatchStream},
};
use crate::{
    Error, Event, Revision, Sink, Watch,
    watchers::{Alive, Watcher},
};

/// etcd syncs lagging watches every 100 ms, so a watch that requested history has caught up after a few such rounds.
const SETTLED: Duration = Duration::from_millis(500);
/// The number of revisions in one such round. A watch that gets so many events at once, or fragments, may still lag.
const FULL_BATCH: usize = 1000;
/// How often a watch requests progress unasked, so that its position is not compacted by the time it has to resume.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// When a new watch asks whether etcd answers progress requests at all, so that this is known before the first lag. etcd
/// ignores a watch that has yet to catch up.
const FIRST_REQUEST: Duration = Duration::from_secs(1);
/// How long etcd may take to end a watch of compacted history.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The watch ID in responses to progress requests.
const ASKED: i64 = -1;
/// The end of a watch whose sink has to list again.
const RELIST: Error = Error::Compacted { oldest: 0 };

/// Opens a watch; fails if no member can be reached.
pub(super) async fn open(
    shared: &Arc<Shared>,
    prefix: &str,
    after: Revision,
    sink: Arc<dyn Sink>,
) -> Result<Watch, Error> {
    let (alive, ended) = Alive::new();
    let mut feed = Feed {
        shared: shared.clone(),
        prefix: prefix.into(),
        prompt: shared.progress.of(prefix),
        history: shared.members.history(),
        watcher: Watcher { sink, alive, after },
        resume_after: after,
    };
    let stream = feed.connect().await?;
    let task = shared.tasks.spawn(async move {
        let (shared, epoch) = (feed.shared.clone(), feed.history.epoch.clone());
        let name = format!("etcd-watch {}", feed.prefix);
        let run = async {
            tokio::select! {
                biased;
                () = shared.closed.cancelled() => Error::Closed,
                () = epoch.ended() => RELIST,
                error = shared.members.cut_off() => error,
                error = feed.run(stream) => error,
            }
        };
        match supervisor::catch(&name, run).await {
            Ok(error) => feed.watcher.close(error),
            Err(_) => feed.watcher.sink.panicked(),
        }
    });
    let abort = task.abort_handle();
    Ok(Watch::new(move || {
        drop(ended);
        abort.abort();
    }))
}

struct Feed {
    shared: Arc<Shared>,
    prefix: String,
    /// Signals a progress request.
    prompt: Arc<Notify>,
    history: Arc<History>,
    /// The watcher, whose `after` is the last revision delivered.
    watcher: Watcher,
    /// Where a new stream starts. It trails `watcher.after` over revisions without events that a new connection cannot
    /// verify, so that events which a restored etcd has there are noticed.
    resume_after: Revision,
}

struct Stream {
    link: Arc<Link>,
    watch: WatchStream,
    /// The first response, until it is handled.
    first: Option<Response>,
}

/// Why a stream was abandoned.
enum Left {
    /// The stream can be reopened.
    Lost(String),
    /// The watch has ended permanently.
    Ended(Error),
}

impl Feed {
    /// Follows one stream after another, and returns why that is no longer possible.
    async fn run(&mut self, mut stream: Stream) -> Error {
        loop {
            let (shared, used) = (self.shared.clone(), [stream.link.clone()]);
            let left = tokio::select! {
                biased;
                _ = shared.members.better_than(&used) => Left::Lost("its etcd member is unhealthy".into()),
                left = self.follow(stream) => left,
            };
            match left {
                Left::Ended(error) => return error,
                Left::Lost(reason) => tracing::debug!(prefix = self.prefix, reason, "reopening a watch"),
            }
            sleep(BACKOFF).await;
            stream = match self.connect().await {
                // Its backlog may lack a change, so the sink must know that this is a new watch.
                Ok(stream) if !stream.link.guarantees.complete_reads => {
                    return Error::Unavailable("the watch was interrupted".into());
                }
                Ok(stream) => stream,
                Err(error) => return error,
            };
        }
    }

    async fn connect(&self) -> Result<Stream, Error> {
        let create = Create {
            key: if self.prefix.is_empty() { vec![0] } else { self.prefix.clone().into() },
            range_end: prefix_end(&self.prefix),
            start_revision: self.resume_after + 1,
            progress_notify: true,
            prev_kv: self.watcher.sink.wants_previous(),
            fragment: true,
        };
        let stream = start(&self.shared, &create).await?;
        if self.history.epoch.is_over() { Err(RELIST) } else { Ok(stream) }
    }

    /// Delivers a stream's events until it is lost or ends.
    async fn follow(&mut self, Stream { link, mut watch, first }: Stream) -> Left {
        if let Some(left) = first.and_then(|first| self.take(first)) {
            return left;
        }
        let (prompt, mut lagged, mut asking) = (self.prompt.clone(), Instant::now(), Asking::default());
        let (mut asked, mut refresh) = (pin!(prompt.notified()), pin!(sleep(REFRESH_INTERVAL)));
        link.answers.expect();
        let mut probe = pin!(sleep(FIRST_REQUEST));
        loop {
            let must_ask = tokio::select! {
                response = watch.next() => match response {
                    Ok(Some(response)) if response.watch_id == ASKED && !response.canceled => {
                        link.answers.saw_one();
                        let revision = self.history.saw_revision(response.revision());
                        self.skip_own_writes();
                        let after = self.watcher.after;
                        let (known, again) = asking.answered(link.guarantees.progress, revision, after, Instant::now());
                        match known {
                            // A loose answer must not pass an event that is known to be on its way.
                            Some(revision) => {
                                self.progress(revision.min(self.history.own.before_next(&self.prefix, after)));
                            }
                            None if lagged.elapsed() < SETTLED => sleep(SETTLED / LOOSE_ANSWERS).await,
                            None => {}
                        }
                        again
                    }
                    Ok(Some(response)) if response.is_progress() => {
                        let revision = self.history.saw_revision(response.revision());
                        if let Some(known) = asking.reported(link.guarantees.progress, revision, Instant::now()) {
                            self.progress(known);
                        }
                        false
                    }
                    Ok(Some(response)) => {
                        let is_backlog = response.fragment || response.events.len() >= FULL_BATCH;
                        if let Some(left) = self.take(response) {
                            return left;
                        }
                        if is_backlog {
                            lagged = Instant::now();
                            asking.distrust();
                        }
                        false
                    }
                    Ok(None) => return Left::Lost("the stream ended".into()),
                    // A server that sends no fragments has a large backlog, or one revision is too large.
                    Err(Failure::TooLarge) => return Left::Ended(RELIST),
                    Err(failed) => return Left::Lost(Error::from(failed).to_string()),
                },
                () = &mut asked => {
                    asked.set(prompt.notified());
                    !self.skip_own_writes() && asking.begin(Instant::now())
                }
                () = &mut probe, if link.answers.verdict() != Some(true) => {
                    probe.set(sleep(REFRESH_INTERVAL));
                    link.answers.verdict() != Some(true)
                }
                () = &mut refresh => {
                    refresh.set(sleep(REFRESH_INTERVAL));
                    !self.skip_own_writes() && asking.begin(Instant::now())
                }
            };
            if must_ask && !watch.request_progress().await {
                return Left::Lost("the stream is closed for requests".into());
            }
        }
    }

    fn take(&mut self, response: Response) -> Option<Left> {
        if response.compact_revision > 0 {
            return Some(Left::Ended(Error::Compacted { oldest: response.compact_revision as Revision }));
        }
        if response.canceled {
            return Some(Left::Ended(cancelled(&response)));
        }
        if response.created {
            return None;
        }
        self.history.saw_revision(response.revision());
        let events: Vec<Event> = response.events.into_iter().filter_map(Change::into_event).collect();
        // After a restore, or when an old etcd reports progress ahead of a lagging watch. Skipping it would lose it.
        if events.first().is_some_and(|event| event.revision <= self.watcher.after) {
            tracing::warn!(
                prefix = self.prefix,
                "etcd sent a watch event out of order, relisting; upgrade etcd if this repeats"
            );
            return Some(Left::Ended(RELIST));
        }
        let last = events.last()?.revision;
        self.history.saw_events(&events);
        self.watcher.feed(&events);
        self.watcher.after = self.watcher.after.max(last);
        self.resume_after = self.resume_after.max(last);
        None
    }

    /// Advances over this client's writes to other keys. Returns whether that led to the newest revision seen.
    fn skip_own_writes(&mut self) -> bool {
        let unchanged = self.history.own.unchanged(&self.prefix, self.watcher.after);
        if unchanged == self.watcher.after {
            return false;
        }
        self.progress(unchanged);
        unchanged >= self.history.revision()
    }

    fn progress(&mut self, revision: Revision) {
        self.watcher.after = self.watcher.after.max(revision);
        self.resume_after = self.resume_after.max(self.history.verifiable().min(revision));
        self.watcher.progress(revision);
    }
}

/// Opens a stream with one watch, and waits until a member has accepted it.
async fn start(shared: &Shared, create: &Create) -> Result<Stream, Error> {
    let opened = shared.call(|link| async move {
        let slot = link.watch_slots.take(&link).await?;
        let (watch, first) = WatchStream::open(slot, create.clone()).await?;
        Ok(Stream { link, watch, first })
    });
    let (stream, _) = opened.await?;
    match &stream.first {
        Some(first) if first.canceled && first.compact_revision == 0 => {
            let error = cancelled(first);
            let key = String::from_utf8_lossy(&create.key);
            tracing::warn!(key = &*key, %error, "etcd refused a watch; check this client's permissions in etcd");
            Err(error)
        }
        _ => Ok(stream),
    }
}

fn cancelled(response: &Response) -> Error {
    match &response.cancel_reason {
        // SQL gateways do not always tell the revision.
        reason if reason.contains("compacted") => RELIST,
        reason => Error::Unavailable(format!("etcd ended the watch: {reason}")),
    }
}

/// Returns the oldest revision etcd can still serve, as reported to a watch from the beginning. The key is one under
/// the prefix, which may be all that this user can read.
pub(super) async fn oldest(shared: &Shared) -> Result<Revision, Error> {
    let key = shared.health_key.as_str();
    // The watch starts at 2, because kine before v0.16.3 never refuses one that starts at 1.
    for revision in [1, 2] {
        match shared.get(key.as_bytes(), &GetOptions::new().with_revision(revision as i64).with_count_only()).await {
            Ok(_) => return Ok(revision),
            Err(Failure::Compacted) => {}
            Err(failed) => return Err(failed.into()),
        }
    }
    let mut stream = start(shared, &Create { key: key.into(), start_revision: 2, ..Create::default() }).await?;
    let told = async {
        let mut next = stream.first.take();
        while let Some(response) = next {
            if response.compact_revision > 0 {
                return Ok(response.compact_revision as Revision);
            }
            next = stream.watch.next().await?;
        }
        Err(Error::Unavailable("etcd ended a watch without a reason".into()))
    };
    timeout(REFUSAL_TIMEOUT, told)
        .await
        .unwrap_or_else(|_| Err(Error::Timeout("etcd did not report its compacted revision".into())))
}
