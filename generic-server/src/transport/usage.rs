//! Whether a server is in use, for one that exits when it is not.
//!
//! Connections are accepted under a [`Hold`], and [`Usage::close`] succeeds only while there is none. A connection is
//! therefore either accepted and served, or left in the socket's queue for the next process.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The clients of a server, and other work that it must finish. Clones are handles to the same state.
#[derive(Clone, Debug)]
pub struct Usage(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    holds: usize,
    /// How many of the holds are clients.
    clients: usize,
    /// When the last client left, or else when the server started.
    left: Instant,
    is_closed: bool,
}

/// Keeps a server from exiting as idle, until it is dropped.
#[derive(Debug)]
#[must_use = "dropping it ends the hold"]
pub struct Hold {
    usage: Usage,
    is_client: bool,
}

impl Usage {
    pub(super) fn new() -> Self {
        Usage(Arc::new(Mutex::new(State { holds: 0, clients: 0, left: Instant::now(), is_closed: false })))
    }

    /// Holds the server for work that does not restart its idle time. Returns `None` if it is closed.
    pub fn hold(&self) -> Option<Hold> {
        let mut state = self.lock();
        if state.is_closed {
            return None;
        }
        state.holds += 1;
        Some(Hold { usage: self.clone(), is_client: false })
    }

    /// Returns for how long there has been no client.
    pub fn idle_time(&self) -> Duration {
        let state = self.lock();
        if state.clients > 0 { Duration::ZERO } else { state.left.elapsed() }
    }

    /// Stops accepting connections for good, unless there is a hold or has been a client within `idle`.
    pub fn close(&self, idle: Duration) -> bool {
        let mut state = self.lock();
        state.is_closed |= state.holds == 0 && state.left.elapsed() >= idle;
        state.is_closed
    }

    /// Runs `accept`, and returns its result with the new client's hold. Once closed, it no longer polls `accept`.
    pub(super) async fn admit<T>(&self, accept: impl Future<Output = T>) -> (T, Hold) {
        let mut accept = pin!(accept);
        poll_fn(|context| {
            let Some(mut hold) = self.hold() else { return Poll::Pending };
            accept.as_mut().poll(context).map(move |accepted| {
                self.lock().clients += 1;
                hold.is_client = true;
                (accepted, hold)
            })
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut state = self.usage.lock();
        state.holds -= 1;
        if self.is_client {
            state.clients -= 1;
            state.left = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const IDLE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn only_clients_restart_the_idle_time() {
        let usage = Usage::new();
        let ((), client) = usage.admit(async {}).await;
        sleep(IDLE).await;
        assert!(usage.idle_time().is_zero() && !usage.close(IDLE));
        drop(client);
        assert!(!usage.close(IDLE));
        let work = usage.hold();
        sleep(IDLE).await;
        assert!(usage.idle_time() == IDLE && !usage.close(IDLE));
        drop(work);
        assert!(usage.close(IDLE) && usage.hold().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn accepting_and_closing_exclude_each_other() {
        let usage = Usage::new();
        let (has_closed, client) = usage.admit(async { usage.close(Duration::ZERO) }).await;
        assert!(!has_closed);
        drop(client);
        // A listener that waits holds nothing, and takes no connection after the close.
        let late = timeout(3 * IDLE, usage.admit(sleep(2 * IDLE)));
        let close = async {
            sleep(IDLE).await;
            usage.close(IDLE)
        };
        let (late, has_closed) = tokio::join!(late, close);
        assert!(has_closed && late.is_err());
    }
}
