//! Graceful shutdown, in upstream's order: `/readyz` fails, the shutdown delay elapses, listeners close, requests
//! finish, watches end, and connections close. The caller then closes storage.

use std::{
    future::Future,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    signal::unix::{SignalKind, signal},
    time::timeout,
};
use tokio_util::{
    sync::CancellationToken,
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};

use super::usage::Usage;

/// The grace period for a connection that is still busy after its streams were signaled to end.
const LAST_WORDS: Duration = Duration::from_secs(10);

/// The part of that period that a connection gets for streams alone. The port is closed meanwhile, and leaders give up
/// their leases after ten seconds without a server.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2);

/// The slowest pace at which streams end (upstream: 200 per second), so that a few do not use the whole grace period.
const STREAM_INTERVAL: Duration = Duration::from_millis(5);

/// Settings from the `--shutdown-*` flags.
#[derive(Clone, Debug)]
pub struct ShutdownOptions {
    /// `--shutdown-delay-duration`: how long readyz fails before anything else changes.
    pub delay: Duration,
    /// The time allowed for in-flight requests to finish (upstream: `--request-timeout`).
    pub drain: Duration,
    /// `--shutdown-watch-termination-grace-period`: watches are ended evenly over this time.
    pub stream_grace: Duration,
    /// `--shutdown-send-retry-after`: while draining, new requests get a 429 instead of a closed port.
    pub retry_after: bool,
}

impl Default for ShutdownOptions {
    fn default() -> Self {
        Self { delay: Duration::ZERO, drain: Duration::from_secs(60), stream_grace: Duration::ZERO, retry_after: false }
    }
}

/// A cheap handle to the shutdown phases. Each phase is a token: check `is_cancelled` or await `cancelled`.
#[derive(Clone, Debug)]
pub struct Lifecycle(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    options: ShutdownOptions,
    requested: CancellationToken,
    not_ready: CancellationToken,
    refuse_requests: CancellationToken,
    stopped_listening: CancellationToken,
    end_streams: CancellationToken,
    streams_overdue: CancellationToken,
    close_connections: CancellationToken,
    requests: TaskTracker,
    connections: TaskTracker,
    usage: Usage,
    /// The number of streams that have been assigned a termination time.
    ended: AtomicU64,
}

impl Lifecycle {
    /// Creates the lifecycle of a running server.
    pub fn new(options: ShutdownOptions) -> Self {
        Self(Arc::new(Inner {
            options,
            requested: CancellationToken::new(),
            not_ready: CancellationToken::new(),
            refuse_requests: CancellationToken::new(),
            stopped_listening: CancellationToken::new(),
            end_streams: CancellationToken::new(),
            streams_overdue: CancellationToken::new(),
            close_connections: CancellationToken::new(),
            requests: TaskTracker::new(),
            connections: TaskTracker::new(),
            usage: Usage::new(),
            ended: AtomicU64::new(0),
        }))
    }

    /// Returns the token canceled when shutdown is requested (by a signal or [`Self::request_shutdown`]).
    pub fn requested(&self) -> &CancellationToken {
        &self.0.requested
    }

    /// Returns the token canceled when readyz starts failing, so that load balancers stop sending traffic.
    pub fn not_ready(&self) -> &CancellationToken {
        &self.0.not_ready
    }

    /// Returns the token canceled when new requests start getting a 429 (only with `--shutdown-send-retry-after`).
    pub(crate) fn refuse_requests(&self) -> &CancellationToken {
        &self.0.refuse_requests
    }

    /// Returns the token canceled when new connections are no longer accepted. Open ones finish their requests.
    pub fn stopped_listening(&self) -> &CancellationToken {
        &self.0.stopped_listening
    }

    /// Returns the token canceled when watches and other streams must end. A stream that ends itself should await
    /// [`Self::stream_end`] instead.
    pub fn end_streams(&self) -> &CancellationToken {
        &self.0.end_streams
    }

    /// Returns the token that is canceled when the remaining connections are closed.
    #[doc(hidden)]
    pub fn close_connections(&self) -> &CancellationToken {
        &self.0.close_connections
    }

    /// Waits until this stream should end: as soon as streams are signaled, or spread evenly over
    /// `--shutdown-watch-termination-grace-period` so that clients do not all reconnect at once.
    pub fn stream_end(&self) -> impl Future<Output = ()> + Send + use<> {
        let inner = Arc::clone(&self.0);
        async move {
            inner.end_streams.cancelled().await;
            if !inner.options.stream_grace.is_zero() {
                let place = inner.ended.fetch_add(1, Ordering::Relaxed) as f64;
                let paced = STREAM_INTERVAL.mul_f64(place);
                if paced < inner.options.stream_grace {
                    return tokio::time::sleep(paced).await;
                }
                // Multiples of the golden ratio fill the interval evenly for any number of streams.
                let turn = place * 0.618_033_988_749_895;
                tokio::time::sleep(inner.options.stream_grace.mul_f64(turn.fract())).await;
            }
        }
    }

    /// Returns the token canceled when streams have had their time to end. One that is still open is proxied, or is not
    /// being read.
    pub(crate) fn streams_overdue(&self) -> &CancellationToken {
        &self.0.streams_overdue
    }

    /// Tracks a request as in flight until the guard is dropped. The connection layer tracks every request until its
    /// response starts; longer work (an upgraded connection) needs its own guard if it must be awaited.
    pub fn track_request(&self) -> TaskTrackerToken {
        self.0.requests.token()
    }

    pub(crate) fn track_connection(&self) -> TaskTrackerToken {
        self.0.connections.token()
    }

    /// Returns the number of open connections.
    pub fn open_connections(&self) -> usize {
        self.0.connections.len()
    }

    /// Returns whether and since when the server is without clients.
    #[doc(hidden)]
    pub fn usage(&self) -> &Usage {
        &self.0.usage
    }

    /// Requests shutdown, as the first signal does.
    pub fn request_shutdown(&self) {
        self.0.requested.cancel();
    }

    /// Requests a shutdown that waits for no client: open connections are closed at once.
    pub fn abort(&self) {
        let Inner { requested, stopped_listening, end_streams, streams_overdue, close_connections, .. } = &*self.0;
        for phase in [requested, stopped_listening, end_streams, streams_overdue, close_connections] {
            phase.cancel();
        }
    }

    /// Requests shutdown on SIGTERM or SIGINT. A second signal exits immediately with code 1.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub fn listen_for_signals(&self) -> io::Result<()> {
        let mut term = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let lifecycle = self.clone();
        tokio::spawn(async move {
            let name = tokio::select! { _ = term.recv() => "SIGTERM", _ = interrupt.recv() => "SIGINT" };
            tracing::info!(signal = name, "shutting down; a second signal exits at once");
            lifecycle.request_shutdown();
            tokio::select! { _ = term.recv() => {}, _ = interrupt.recv() => {} }
            tracing::warn!("received a second signal, exiting without graceful shutdown");
            std::process::exit(1);
        });
        Ok(())
    }

    /// Runs the shutdown sequence. On return, no request is running and every connection is closed.
    #[boxed::future]
    pub async fn shutdown(&self) {
        let Inner { options, requests, connections, .. } = &*self.0;
        self.0.requested.cancel();
        self.0.not_ready.cancel();
        tracing::info!(delay = ?options.delay, "shutdown started, /readyz now fails");
        self.0.close_connections.run_until_cancelled(tokio::time::sleep(options.delay)).await;
        if options.retry_after {
            self.0.refuse_requests.cancel();
            self.drain_requests().await;
        }
        self.0.stopped_listening.cancel();
        tracing::info!(requests = requests.len(), connections = connections.len(), "stopped listening");
        self.drain_requests().await;
        self.0.end_streams.cancel();
        connections.close();
        // The next wait reports the connections that remain.
        let _ = timeout(options.stream_grace + STREAM_TIMEOUT, connections.wait()).await;
        self.0.streams_overdue.cancel();
        if timeout(LAST_WORDS.saturating_sub(STREAM_TIMEOUT), connections.wait()).await.is_err() {
            tracing::warn!(
                connections = connections.len(),
                "shutdown grace period expired, closing active connections"
            );
        }
        self.0.close_connections.cancel();
        connections.wait().await;
        tracing::info!("all connections are closed");
    }

    async fn drain_requests(&self) {
        self.0.requests.close();
        if timeout(self.0.options.drain, self.0.requests.wait()).await.is_err() {
            tracing::warn!(requests = self.0.requests.len(), "timed out draining in-flight requests at shutdown");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_phases_come_in_order_and_wait_for_requests_and_connections() {
        let lifecycle = Lifecycle::new(ShutdownOptions { delay: Duration::from_secs(5), ..Default::default() });
        let request = lifecycle.track_request();
        let connection = lifecycle.track_connection();
        let shutdown = tokio::spawn({
            let lifecycle = lifecycle.clone();
            async move { lifecycle.shutdown().await }
        });
        lifecycle.not_ready().cancelled().await;
        assert!(!lifecycle.stopped_listening().is_cancelled(), "the delay comes first");
        lifecycle.stopped_listening().cancelled().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!lifecycle.end_streams().is_cancelled(), "a request is still running");
        drop(request);
        lifecycle.end_streams().cancelled().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!shutdown.is_finished(), "a connection is still open");
        drop(connection);
        shutdown.await.expect("the shutdown ends");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_hangs_and_a_connection_that_hangs_do_not_hold_the_shutdown_for_ever() {
        let lifecycle = Lifecycle::new(ShutdownOptions { drain: Duration::from_secs(3), ..Default::default() });
        let _request = lifecycle.track_request();
        let guard = lifecycle.track_connection();
        tokio::spawn({
            let lifecycle = lifecycle.clone();
            async move {
                let _guard = guard;
                lifecycle.close_connections().cancelled().await;
            }
        });
        let start = tokio::time::Instant::now();
        lifecycle.shutdown().await;
        assert_eq!(start.elapsed().as_secs(), 3 + LAST_WORDS.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn with_retry_after_the_port_stays_open_while_requests_drain() {
        let lifecycle = Lifecycle::new(ShutdownOptions { retry_after: true, ..Default::default() });
        let request = lifecycle.track_request();
        let shutdown = tokio::spawn({
            let lifecycle = lifecycle.clone();
            async move { lifecycle.shutdown().await }
        });
        lifecycle.refuse_requests().cancelled().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!lifecycle.stopped_listening().is_cancelled());
        drop(request);
        shutdown.await.expect("the shutdown ends");
    }

    #[tokio::test(start_paused = true)]
    async fn streams_end_spread_over_the_grace_period() {
        let grace = Duration::from_millis(200);
        let lifecycle = Lifecycle::new(ShutdownOptions { stream_grace: grace, ..Default::default() });
        let streams: Vec<_> = (0..100).map(|_| tokio::spawn(lifecycle.stream_end())).collect();
        lifecycle.end_streams().cancel();
        tokio::time::sleep(grace / 2).await;
        let ended = streams.iter().filter(|stream| stream.is_finished()).count();
        assert!((40..=60).contains(&ended), "{ended} of 100 ended in the first half");
        tokio::time::sleep(grace / 2).await;
        assert!(streams.iter().all(tokio::task::JoinHandle::is_finished));
    }
}
