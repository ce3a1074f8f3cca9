//! Watches on etcd. Each runs as a task that feeds its sink and resumes from its last position after losing a
//! connection or server.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use etcd_client::{Client, WatchOptions, WatchRequestSender, WatchResponse, WatchResponseStream};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{
    MAX_BYTES, Shared,
    convert::{event, failure, prefix_end, revision_of},
};
use crate::{
    Error, Event, Revision, Sink, Watch,
    watchers::{Alive, Watcher},
};

/// Initial and maximum backoff between attempts to reopen a lost watch.
const BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// etcd syncs lagging watches every 100 ms, so a watch that requested history has caught up after a few such rounds.
const SETTLED: Duration = Duration::from_millis(500);
/// Time after which an unanswered progress request counts as ignored, as happens since etcd 3.4.31 and 3.5.13 while a
/// watch lags. (Upstream sends one every 100 ms while a read waits.)
const IGNORED: Duration = Duration::from_millis(100);
/// The watch ID in responses to progress requests.
const ASKED: i64 = -1;

/// How a server orders its responses to progress requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// After all earlier events (3.4.31, 3.5.13 and later).
    Exact,
    /// Possibly ahead of in-flight events, so it takes several responses to confirm the first.
    Loose,
}

/// Number of progress requests needed to confirm one response from a loose server. The server picks at random between
/// pending events and responses, so an event practically never trails this many.
const LOOSE_ANSWERS: u32 = 24;

/// Queries the server's version. A server that does not respond is assumed to be old.
pub(super) async fn progress_of(client: &Client, patience: Duration) -> Progress {
    let status = timeout(patience, client.maintenance_client().status()).await;
    let version = status.ok().and_then(Result::ok).map(|status| status.version().to_owned());
    if version.is_some_and(|version| is_exact(&version)) { Progress::Exact } else { Progress::Loose }
}

fn is_exact(version: &str) -> bool {
    let mut numbers = version.split(['.', '-', '+']).map_while(|part| part.parse::<u32>().ok());
    let (major, minor, patch) = (numbers.next(), numbers.next(), numbers.next());
    match (major, minor, patch) {
        (Some(3), Some(4), Some(patch)) => patch >= 31,
        (Some(3), Some(5), Some(patch)) => patch >= 13,
        (Some(major), Some(minor), _) => (major, minor) > (3, 5),
        _ => false,
    }
}

/// Progress request signals for watches, by key prefix. (Requesting progress on all watches whenever one cache waits
/// would dominate the server's load.)
#[derive(Default)]
pub(super) struct Prompts(Mutex<HashMap<Arc<str>, Weak<Notify>>>);

impl Prompts {
    /// Returns the signal for a new watch on `prefix`.
    fn of(&self, prefix: &str) -> Arc<Notify> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(prompt) = all.get(prefix).and_then(Weak::upgrade) {
            return prompt;
        }
        all.retain(|_, prompt| prompt.strong_count() > 0);
        let prompt = Arc::new(Notify::new());
        all.insert(prefix.into(), Arc::downgrade(&prompt));
        prompt
    }

    /// Requests progress for the watches on a prefix.
    pub(super) fn ask(&self, prefix: &str) {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(prompt) = all.get(prefix).and_then(Weak::upgrade) {
            prompt.notify_waiters();
        }
    }
}

/// Opens a watch; fails if no server can be reached.
pub(super) async fn open(
    shared: &Arc<Shared>,
    prefix: &str,
    after: Revision,
    sink: Arc<dyn Sink>,
) -> Result<Watch, Error> {
    if shared.closed.is_cancelled() {
        return Err(Error::Closed);
    }
    let (alive, ended) = Alive::new();
    let prompt = shared.progress.of(prefix);
    let feed = Feed { shared: shared.clone(), prefix: prefix.into(), prompt, watcher: Watcher { sink, alive, after } };
    let stream = feed.connect().await?;
    let task = shared.tasks.spawn(async move { feed.run(stream).await });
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
    /// The watcher, whose `after` is the last revision delivered.
    watcher: Watcher,
}

type Stream = (WatchRequestSender, WatchResponseStream);

/// Why a stream was abandoned.
enum Left {
    /// The stream can be reopened.
    Lost(String),
    /// The watch has ended permanently.
    Ended(Error),
}

impl Feed {
    async fn run(mut self, mut stream: Stream) {
        let mut pause = BACKOFF;
        let closed = self.shared.closed.clone();
        loop {
            let before = self.watcher.after;
            let left = tokio::select! {
                left = self.follow(&mut stream) => left,
                () = closed.cancelled() => Left::Ended(Error::Closed),
            };
            match left {
                Left::Ended(error) => return self.watcher.close(error),
                Left::Lost(reason) => tracing::debug!(prefix = self.prefix, reason, "a watch is opened again"),
            }
            if self.watcher.after > before {
                pause = BACKOFF;
            }
            loop {
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = closed.cancelled() => return self.watcher.close(Error::Closed),
                }
                pause = (pause * 2).min(MAX_BACKOFF);
                match self.connect().await {
                    Ok(again) => break stream = again,
                    Err(Error::Closed) => return self.watcher.close(Error::Closed),
                    Err(error) => tracing::debug!(prefix = self.prefix, %error, "a watch cannot be opened again yet"),
                }
            }
        }
    }

    async fn connect(&self) -> Result<Stream, Error> {
        let options = WatchOptions::new()
            .with_range(prefix_end(&self.prefix))
            .with_start_revision(self.watcher.after as i64 + 1)
            .with_prev_key()
            .with_progress_notify();
        let key = if self.prefix.is_empty() { "\0" } else { &self.prefix };
        let stream = self.shared.call(true, || {
            let mut client = self.shared.client.watch_client().max_decoding_message_size(MAX_BYTES);
            let options = options.clone();
            async move { client.watch(key, Some(options)).await }
        });
        Ok(stream.await?.split())
    }

    /// Delivers a stream's events until it is lost or ends.
    async fn follow(&mut self, (requests, responses): &mut Stream) -> Left {
        let (progress, begun) = (self.prompt.clone(), Instant::now());
        let mut asking = Asking::default();
        let mut asked = std::pin::pin!(progress.notified());
        loop {
            let response = tokio::select! {
                response = responses.message() => response,
                () = &mut asked => {
                    asked.set(progress.notified());
                    if asking.begin(self.shared.told, Instant::now()) && requests.request_progress().await.is_err() {
                        return Left::Lost("the stream takes no requests".into());
                    }
                    continue;
                }
            };
            let response = match response {
                Ok(Some(response)) => response,
                Ok(None) => return Left::Lost("the stream ended".into()),
                Err(error) => return Left::Lost(error.to_string()),
            };
            if response.watch_id() == ASKED {
                let (known, again) = asking.answered(self.shared.told, revision_of(response.header()), Instant::now());
                if let Some(revision) = known {
                    self.progress(revision);
                }
                if again && requests.request_progress().await.is_err() {
                    return Left::Lost("the stream takes no requests".into());
                }
                if known.is_none() && begun.elapsed() < SETTLED {
                    tokio::time::sleep(SETTLED / LOOSE_ANSWERS).await;
                }
            } else if let Some(left) = self.take(&response) {
                return left;
            }
        }
    }

    fn take(&mut self, response: &WatchResponse) -> Option<Left> {
        if response.compact_revision() > 0 {
            return Some(Left::Ended(Error::Compacted { oldest: response.compact_revision() as Revision }));
        }
        if response.canceled() {
            return Some(Left::Lost(format!("etcd ended the watch: {}", response.cancel_reason())));
        }
        if response.created() {
            return None;
        }
        let events: Vec<Event> = response.events().iter().filter_map(event).collect();
        match events.last() {
            Some(last) => {
                let last = last.revision;
                self.watcher.feed(&events);
                self.watcher.after = self.watcher.after.max(last);
            }
            None => self.progress(revision_of(response.header())),
        }
        None
    }

    fn progress(&mut self, revision: Revision) {
        self.watcher.after = self.watcher.after.max(revision);
        self.watcher.progress(revision);
    }
}

/// An in-flight progress request.
#[derive(Default)]
struct Asking {
    /// Number of responses still needed.
    left: u32,
    /// The revision of the first response.
    first: Revision,
    /// Whether progress was requested again, for which the in-flight response may be too old.
    again: bool,
    /// When the last request was sent.
    sent: Option<Instant>,
}

impl Asking {
    /// Returns whether a request must be sent.
    fn begin(&mut self, told: Progress, now: Instant) -> bool {
        let ignored = told == Progress::Exact && self.sent.is_some_and(|sent| now >= sent + IGNORED);
        if self.left > 0 && !ignored {
            self.again = true;
            return false;
        }
        self.left = LOOSE_ANSWERS;
        self.first = 0;
        self.sent = Some(now);
        true
    }

    /// Handles a response. Returns the confirmed revision, if any, and whether another request must be sent.
    fn answered(&mut self, told: Progress, revision: Revision, now: Instant) -> (Option<Revision>, bool) {
        if self.first == 0 {
            self.first = revision;
        }
        self.left = self.left.saturating_sub(1);
        if told == Progress::Loose && self.left > 0 {
            return (None, true);
        }
        self.left = 0;
        let known = self.first;
        let again = std::mem::take(&mut self.again) && self.begin(told, now);
        (Some(known), again)
    }
}

/// Returns the oldest revision etcd can still serve, as reported to a watch from the beginning.
pub(super) async fn oldest(shared: &Shared) -> Result<Revision, Error> {
    let options = etcd_client::GetOptions::new().with_revision(1).with_count_only();
    match shared.get("\0", Some(options)).await {
        Ok(_) => return Ok(1),
        Err(failed) if failed.compacted => {}
        Err(failed) => return Err(failed.into()),
    }
    let stream = shared.call(true, || {
        let mut client = shared.client.watch_client();
        async move { client.watch("\0", Some(WatchOptions::new().with_start_revision(1))).await }
    });
    let mut stream = stream.await?;
    let told = async {
        while let Some(response) = stream.message().await.map_err(|error| Error::from(failure(&error)))? {
            if response.compact_revision() > 0 {
                return Ok(response.compact_revision() as Revision);
            }
        }
        Err(Error::Unavailable("etcd ended a watch without a reason".into()))
    };
    timeout(shared.options.timeout, told).await.unwrap_or_else(|_| Err(Error::Timeout("etcd ended no watch".into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_that_tell_progress_exactly_are_known() {
        let check = |version: &str, exact: bool| assert_eq!(is_exact(version), exact, "{version}");
        check("3.4.23", false);
        check("3.4.31", true);
        check("3.5.12", false);
        check("3.5.13", true);
        check("3.6.0-rc.1", true);
        check("4.0.0", true);
        check("2.3.8", false);
        check("", false);
    }

    #[test]
    fn a_loose_answer_counts_once_it_is_certain() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert!(asking.begin(Progress::Loose, now));
        assert!(!asking.begin(Progress::Loose, now), "one at a time");
        for n in 1..LOOSE_ANSWERS {
            assert_eq!(asking.answered(Progress::Loose, Revision::from(100 + n), now), (None, true));
        }
        assert_eq!(asking.answered(Progress::Loose, 200, now), (Some(101), true), "asked again meanwhile");
        assert_eq!(asking.answered(Progress::Exact, 300, now), (Some(300), false));
        assert!(asking.begin(Progress::Loose, now));
        assert_eq!(asking.answered(Progress::Exact, 400, now), (Some(400), false));
    }

    #[test]
    fn a_request_that_is_ignored_is_sent_again() {
        let (mut asking, now) = (Asking::default(), Instant::now());
        assert!(asking.begin(Progress::Exact, now));
        assert!(!asking.begin(Progress::Exact, now + IGNORED / 2), "one at a time");
        assert!(asking.begin(Progress::Exact, now + IGNORED));
        assert!(!asking.begin(Progress::Exact, now + IGNORED), "just sent");
        assert_eq!(asking.answered(Progress::Exact, 7, now + IGNORED), (Some(7), true), "for who came in between");
    }
}
