//! Tracks connection activity and decides when to close idle connections. Timeouts match upstream: those of Go's server
//! for request headers and idle connections, and the request timeout for unread responses.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use crate::unauthenticated::{OpenRequest, Unsent};

/// The timeout for a request head, from its first byte or, for the first request, from the handshake.
const HEAD_TIMEOUT: Duration = Duration::from_secs(32);
/// The timeout for idle connections. Go's clients keep theirs no longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a client that is asked to disconnect has after the last response (same as Go).
pub(crate) const LINGER: Duration = Duration::from_secs(1);
/// The margin added to the request timeout, so requests time out on their own first.
const GRACE: Duration = Duration::from_secs(30);

/// The state of one connection.
pub(crate) struct Activity {
    state: Mutex<State>,
    /// Notified when the last long-running response ends and a deadline applies again.
    changed: Notify,
    request_timeout: Duration,
}

struct State {
    /// The number of responses that are pending or not fully written.
    open: usize,
    /// How many of those are pending. Their handlers have deadlines of their own, unless they are long-running.
    pending: usize,
    /// How many are long-running: watches and streams.
    lasting: usize,
    /// Whether the last response to end was long-running.
    last_lasted: bool,
    /// When the last response that is not long-running ended.
    answered_at: Instant,
    /// What the connection expects while no response is open.
    waits: Waits,
    /// When a request last began, a response began or ended, or a head's first byte arrived.
    since: Instant,
    /// Whether no request has been seen since a head began.
    unseen: bool,
    /// The length of a body that is not known to have arrived, or `u64::MAX` if its end cannot be told. Bytes after its
    /// response may still belong to it, whatever they look like.
    body: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Waits {
    /// The rest of a head.
    Head,
    /// The next request, if any.
    Request,
    /// Nothing: another protocol has taken over the connection.
    Nothing,
}

/// A guard for a request whose response is not fully written. Dropping it ends the request.
pub(crate) struct InUse {
    usage: Arc<Activity>,
    is_pending: bool,
    lasts: bool,
    /// Its cost, if its connection was not authenticated when it began.
    cost: Option<OpenRequest>,
}

impl Activity {
    /// Starts tracking a connection after its handshake.
    pub(crate) fn new(http2: bool, request_timeout: Duration) -> Arc<Self> {
        // An HTTP/2 client may connect before it has a request to send.
        let waits = if http2 { Waits::Request } else { Waits::Head };
        let now = Instant::now();
        let state = State {
            open: 0,
            pending: 0,
            lasting: 0,
            last_lasted: false,
            answered_at: now,
            waits,
            since: now,
            unseen: true,
            body: None,
        };
        Arc::new(Activity { state: Mutex::new(state), changed: Notify::new(), request_timeout })
    }

    /// Records the start of a request whose head has arrived.
    pub(crate) fn begin(self: &Arc<Self>) -> InUse {
        let mut state = self.state.lock();
        state.open += 1;
        state.pending += 1;
        state.since = Instant::now();
        state.unseen = false;
        drop(state);
        InUse { usage: self.clone(), is_pending: true, lasts: false, cost: None }
    }

    /// Records incoming bytes. Returns whether they start a head.
    pub(crate) fn read(&self) -> bool {
        let mut state = self.state.lock();
        let begins = state.open == 0 && state.waits == Waits::Request;
        if begins {
            (state.waits, state.since, state.unseen) = (Waits::Head, Instant::now(), true);
        }
        begins
    }

    /// Returns whether the bytes being read are a head that has not yet produced a request.
    pub(crate) fn in_head(&self) -> bool {
        let state = self.state.lock();
        state.open == 0 && state.unseen && state.waits == Waits::Head
    }

    /// Records that the new request has a body, and its length unless it is chunked.
    pub(crate) fn brings_body(&self, length: Option<u64>) {
        let mut state = self.state.lock();
        state.body = Some(length.filter(|_| state.body.is_none()).unwrap_or(u64::MAX));
    }

    /// Records how many bytes came between the last head and what is now read as the next.
    pub(crate) fn body_arrived(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.body = state.body.filter(|length| *length != bytes).map(|_| u64::MAX);
    }

    /// Returns whether the bytes being read as a head are certain to be one.
    pub(crate) fn is_certainly_head(&self) -> bool {
        self.in_head() && self.state.lock().body.is_none()
    }

    /// Hands the connection over to another protocol.
    pub(crate) fn hand_over(&self) {
        self.state.lock().waits = Waits::Nothing;
    }

    /// Returns the current deadline for closing the connection. `told` is when the client was asked to disconnect.
    fn deadline(&self, told: Option<Instant>) -> Option<Instant> {
        let state = self.state.lock();
        match (state.open, state.waits, told) {
            (_, Waits::Nothing, _) => None,
            (0, _, Some(told)) => Some(told.max(state.since) + LINGER),
            (0, Waits::Head, None) => Some(state.since + HEAD_TIMEOUT),
            (0, Waits::Request, None) => Some(state.since + IDLE_TIMEOUT),
            (_, _, _) if state.lasting > 0 => None,
            // An upload or a proxied request may take any time. Looking again later saves a wakeup for each response.
            (_, _, _) if state.pending > 0 => Some(Instant::now() + GRACE),
            // Stalled: the newest request has timed out, and the client has not consumed its response.
            (_, _, _) => Some(state.since + self.request_timeout + GRACE),
        }
    }

    /// Restarts the current timeout.
    pub(crate) fn touch(&self) {
        self.state.lock().since = Instant::now();
    }

    /// Returns whether the end of the last response may still wait for its client. A stream's may for any time.
    pub(crate) fn is_within_deadline(&self) -> bool {
        let state = self.state.lock();
        state.last_lasted || state.answered_at.elapsed() < self.request_timeout + GRACE
    }

    /// Returns whether no response has been open since that time.
    pub(crate) fn is_idle_since(&self, time: Instant) -> bool {
        let state = self.state.lock();
        state.open == 0 && state.since <= time
    }

    /// Waits until the connection is kept only by long-running responses, or by the end of one.
    pub(crate) async fn only_streams(&self) {
        let has_only_streams = || {
            let state = self.state.lock();
            (state.lasting > 0 || state.last_lasted)
                && state.open == state.lasting
                && state.answered_at.elapsed() >= LINGER
        };
        while !has_only_streams() {
            tokio::time::sleep(LINGER).await;
        }
    }

    /// Waits until the connection should be closed. Returns false if unconsumed responses remain.
    pub(crate) async fn overdue(&self, told: Option<Instant>) -> bool {
        loop {
            match self.deadline(told) {
                Some(at) if at <= Instant::now() => return self.state.lock().open == 0,
                // The end of a response makes the deadline earlier, and wakes nobody.
                Some(at) if told.is_some() => sleep_until(at.min(Instant::now() + LINGER)).await,
                Some(at) => sleep_until(at).await,
                None => self.changed.notified().await,
            }
        }
    }
}

impl InUse {
    /// Keeps the request's cost for as long as it is open.
    pub(crate) fn costing(mut self, cost: Option<OpenRequest>) -> Self {
        self.cost = cost;
        self
    }

    /// Counts a part of the response, unless the connection is authenticated.
    pub(crate) fn unsent(&self, bytes: usize) -> Option<Unsent> {
        self.cost.as_ref()?.unsent(bytes)
    }

    /// Records that the handler has returned a response, which the client now has to read.
    pub(crate) fn responds(&mut self) {
        if let Some(cost) = &self.cost {
            cost.responds();
        }
        let mut state = self.usage.state.lock();
        state.pending -= usize::from(std::mem::take(&mut self.is_pending));
        state.since = Instant::now();
    }

    /// Marks the response as long-running, keeping the connection in use until it ends.
    pub(crate) fn lasts(&mut self) {
        if !self.lasts {
            self.lasts = true;
            self.usage.state.lock().lasting += 1;
        }
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut state = self.usage.state.lock();
        state.open -= 1;
        state.pending -= usize::from(self.is_pending);
        state.lasting -= usize::from(self.lasts);
        state.since = Instant::now();
        state.last_lasted = self.lasts;
        if !self.lasts {
            state.answered_at = state.since;
        }
        if state.waits == Waits::Head {
            state.waits = Waits::Request;
        }
        if self.lasts && state.lasting == 0 {
            self.usage.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Measures the time until the connection should be closed.
    async fn lasts(usage: &Activity, told: Option<Instant>) -> (u64, bool) {
        let begun = Instant::now();
        let closed = usage.overdue(told).await;
        ((Instant::now() - begun).as_secs(), closed)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_streams_end_waits_for_ever() {
        let usage = Activity::new(true, TIMEOUT);
        drop(usage.begin());
        assert!(usage.is_within_deadline());
        tokio::time::sleep(TIMEOUT + GRACE).await;
        assert!(!usage.is_within_deadline());
        usage.begin().lasts();
        tokio::time::sleep(100 * TIMEOUT).await;
        assert!(usage.is_within_deadline());
    }

    #[tokio::test(start_paused = true)]
    async fn heads_idle_connections_and_answers_have_upstreams_times() {
        assert_eq!(lasts(&Activity::new(false, TIMEOUT), None).await, (32, true), "the first head");
        assert_eq!(lasts(&Activity::new(true, TIMEOUT), None).await, (90, true), "HTTP/2 without a request");
        let usage = Activity::new(false, TIMEOUT);
        drop(usage.begin());
        assert_eq!(lasts(&usage, None).await, (90, true), "idle");
        assert!(usage.read());
        assert!(!usage.read() && usage.in_head());
        assert_eq!(lasts(&usage, None).await, (32, true), "the next head");
        let mut open = usage.begin();
        open.responds();
        assert!(!usage.in_head());
        assert_eq!(lasts(&usage, None).await, (90, false), "an answer that nobody takes");
        drop(open);
        assert_eq!(lasts(&usage, Some(Instant::now())).await, (1, true), "told to go");
    }

    #[tokio::test(start_paused = true)]
    async fn pending_request_keeps_its_connection() {
        for (http2, told) in [(false, None), (true, None), (true, Some(Instant::now()))] {
            let usage = Activity::new(http2, TIMEOUT);
            let mut upload = usage.begin();
            drop(usage.begin());
            let respond = async {
                tokio::time::sleep(Duration::from_secs(3601)).await;
                upload.responds();
            };
            assert_eq!(tokio::join!(lasts(&usage, told), respond).0, (3601 + 90, false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn response_beside_stream_is_awaited() {
        let usage = Activity::new(true, TIMEOUT);
        let (mut watch, list) = (usage.begin(), usage.begin());
        watch.lasts();
        assert!(tokio::time::timeout(TIMEOUT, usage.only_streams()).await.is_err());
        drop(list);
        assert!(tokio::time::timeout(TIMEOUT, usage.only_streams()).await.is_ok());
        drop(watch);
        assert!(tokio::time::timeout(TIMEOUT, usage.only_streams()).await.is_ok(), "the end of a stream");
        drop(usage.begin());
        assert!(tokio::time::timeout(TIMEOUT, usage.only_streams()).await.is_err(), "the end of a list");
    }

    #[tokio::test(start_paused = true)]
    async fn what_lasts_keeps_its_connection() {
        let usage = Activity::new(true, TIMEOUT);
        let mut watch = usage.begin();
        watch.lasts();
        let (waiting, other) = (usage.clone(), usage.clone());
        let closed = tokio::spawn(async move { lasts(&waiting, None).await });
        tokio::time::sleep(Duration::from_secs(3600)).await;
        assert!(!closed.is_finished());
        drop(watch);
        assert_eq!(closed.await.expect("no panic"), (3600 + 90, true));
        other.hand_over();
        let forever = tokio::time::timeout(Duration::from_secs(3600), other.overdue(None));
        assert!(forever.await.is_err(), "another protocol has times of its own");
    }
}
