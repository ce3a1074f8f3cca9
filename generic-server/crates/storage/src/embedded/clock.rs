//! The clock used for key expiration.

use std::time::{Duration, SystemTime};

/// A monotonic millisecond clock: the wall clock at startup, advanced by the system's uptime, which includes suspend.
/// Wall clock jumps have no effect while the store is open. For jumps between runs, see [`super::skew`].
#[derive(Debug)]
pub(crate) struct Clock {
    start: u64,
    started: Duration,
    uptime: fn() -> Duration,
}

impl Clock {
    /// Creates a clock that starts at `wall`.
    pub(crate) fn new(wall: SystemTime) -> Clock {
        Clock::with(platform::uptime, wall)
    }

    fn with(uptime: fn() -> Duration, wall: SystemTime) -> Clock {
        let wall = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO).as_millis() as u64;
        // A write time of 0 means unknown.
        Clock { start: wall.max(1), started: uptime(), uptime }
    }

    /// Returns the current time, in ms.
    pub(crate) fn now(&self) -> u64 {
        self.start + (self.uptime)().saturating_sub(self.started).as_millis() as u64
    }

    /// Returns the time remaining until `deadline`.
    pub(crate) fn until(&self, deadline: u64) -> Duration {
        Duration::from_millis(deadline.saturating_sub(self.now()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    static SECONDS: AtomicU64 = AtomicU64::new(1000);

    #[test]
    fn time_goes_on_while_the_machine_sleeps() {
        let uptime = || Duration::from_secs(SECONDS.load(Ordering::Relaxed));
        let clock = Clock::with(uptime, SystemTime::UNIX_EPOCH + Duration::from_secs(50));
        let deadline = clock.now() + 3_600_000;
        assert_eq!((clock.now(), clock.until(deadline)), (50_000, Duration::from_secs(3600)));
        SECONDS.fetch_add(7200, Ordering::Relaxed);
        assert_eq!((clock.now(), clock.until(deadline)), (7_250_000, Duration::ZERO));
    }
}
