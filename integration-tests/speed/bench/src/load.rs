//! A closed loop: a fixed number of requests in flight.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::Result;
use futures_util::{TryStreamExt as _, stream::FuturesUnordered};

/// When a load ends, and how many of its requests are in flight (16 by default).
#[derive(Clone, Copy)]
pub struct Limit {
    pub(crate) count: usize,
    time: Duration,
    in_flight: usize,
}

impl Limit {
    /// Ends after this many requests.
    pub fn count(count: usize) -> Self {
        Limit { count, time: Duration::MAX, in_flight: 16 }
    }

    pub(crate) fn time(time: Duration) -> Self {
        Limit { time, ..Limit::count(usize::MAX) }
    }

    pub(crate) fn in_flight(self, in_flight: usize) -> Self {
        Limit { in_flight, ..self }
    }

    /// Returns a fifth of this load.
    pub(crate) fn warm_up(self) -> Self {
        Limit { count: self.count.div_ceil(5), time: self.time / 5, ..self }
    }

    /// Calls `request` with 0, 1, 2, … at least once, and until the limit or an error. Returns the number of calls.
    pub(crate) async fn drive<F: Future<Output = Result<()>>>(self, request: impl Fn(usize) -> F) -> Result<usize> {
        let (start, next) = (Instant::now(), AtomicUsize::new(0));
        let worker = || async {
            while next.load(Relaxed) < self.count && (next.load(Relaxed) == 0 || start.elapsed() < self.time) {
                request(next.fetch_add(1, Relaxed)).await?;
            }
            anyhow::Ok(())
        };
        (0..self.in_flight).map(|_| worker()).collect::<FuturesUnordered<_>>().try_collect::<()>().await?;
        Ok(next.into_inner())
    }
}
