//! The store's two clocks: a steady one for key expiration, and the wall clock for write times.
//!
//! A write's time is read after the write has arrived and before it is acknowledged, in microseconds. So the state at a
//! time has every write that was acknowledged before it, and none that was sent after it.

use std::{
    collections::VecDeque,
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};

use crate::Revision;

/// Marks a stored write time in microseconds. Without it, the time is in ms, as earlier versions wrote it.
pub(crate) const IN_MICROS: u64 = 1 << 62;
/// The number of backward steps of the wall clock that are remembered.
const MAX_STEPS: usize = 1024;

/// Converts a record's write time to microseconds since 1970. 0 means unknown.
pub(crate) fn written_micros(written: u64) -> u64 {
    if written & IN_MICROS == 0 { written.saturating_mul(1000) } else { written & !IN_MICROS }
}

/// Converts a time to microseconds since 1970. Earlier times are 0.
pub(crate) fn micros(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// The steady clock is the wall clock at startup, advanced by the system's uptime, which includes suspend. Wall clock
/// jumps have no effect on it while the store is open. For jumps between runs, see [`super::skew`].
#[derive(Debug)]
pub(crate) struct Clock {
    start: u64,
    started: Duration,
    uptime: fn() -> Duration,
    wall: fn() -> SystemTime,
    /// How far a simulated wall clock is ahead of the system's, in microseconds.
    offset: i64,
    readings: Mutex<Readings>,
}

/// What the wall clock has shown.
#[derive(Debug)]
struct Readings {
    /// The last reading in microseconds, and the uptime then.
    last: (u64, Duration),
    /// For each backward step, the last revision before it and the latest time that it can have had by the new clock.
    /// Both increase. The revision is [`Revision::MAX`] until the next write.
    steps: VecDeque<(Revision, u64)>,
}

impl Clock {
    /// Creates a clock that follows the system's, or simulates one that now shows `start`.
    pub(crate) fn new(start: Option<SystemTime>) -> Clock {
        Clock::with(platform::uptime, SystemTime::now, start)
    }

    fn with(uptime: fn() -> Duration, wall: fn() -> SystemTime, start: Option<SystemTime>) -> Clock {
        let (system, started) = (micros(wall()), uptime());
        let start = start.map_or(system, micros);
        let readings = Mutex::new(Readings { last: (start, started), steps: VecDeque::new() });
        // A write time of 0 means unknown.
        Clock {
            start: (start / 1000).max(1),
            started,
            uptime,
            wall,
            offset: start.wrapping_sub(system) as i64,
            readings,
        }
    }

    /// Returns the steady clock's time, in ms.
    pub(crate) fn now(&self) -> u64 {
        self.start + (self.uptime)().saturating_sub(self.started).as_millis() as u64
    }

    /// Returns the time remaining until `deadline`.
    pub(crate) fn until(&self, deadline: u64) -> Duration {
        Duration::from_millis(deadline.saturating_sub(self.now()))
    }

    /// Returns the wall clock's time, in microseconds.
    pub(crate) fn wall(&self) -> u64 {
        self.read().last.0
    }

    /// Returns the write time to store with the revisions that follow `after`.
    pub(crate) fn stamp(&self, after: Revision) -> u64 {
        let mut readings = self.read();
        for (revision, _) in readings.steps.iter_mut().rev().take_while(|(revision, _)| *revision > after) {
            *revision = after;
        }
        readings.last.0 | IN_MICROS
    }

    /// Limits a revision's write time, in microseconds, to what the clock was later set back to. Times then increase
    /// with revisions, and a time that the clock showed twice means the second.
    pub(crate) fn limit(&self, revision: Revision, time: u64) -> u64 {
        let steps = &self.readings.lock().steps;
        steps.get(steps.partition_point(|(last, _)| *last < revision)).map_or(time, |(_, limit)| time.min(*limit))
    }

    /// Reads the wall clock, and notices if it went back.
    fn read(&self) -> MutexGuard<'_, Readings> {
        let mut readings = self.readings.lock();
        let (now, uptime) = (micros((self.wall)()).saturating_add_signed(self.offset).max(1), (self.uptime)());
        let (before, then) = std::mem::replace(&mut readings.last, (now, uptime));
        if now < before {
            let limit = now.saturating_sub(uptime.saturating_sub(then).as_micros() as u64).max(1);
            readings.steps.retain(|(_, earlier)| *earlier < limit);
            if readings.steps.len() == MAX_STEPS {
                readings.steps.pop_front();
            }
            readings.steps.push_back((Revision::MAX, limit));
        }
        readings
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    thread_local! {
        static UPTIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        static WALL: Cell<u64> = const { Cell::new(0) };
    }

    fn clock_at(wall: u64) -> Clock {
        WALL.set(wall);
        Clock::with(|| UPTIME.get(), || SystemTime::UNIX_EPOCH + Duration::from_micros(WALL.get()), None)
    }

    fn pass(micros: u64) {
        UPTIME.set(UPTIME.get() + Duration::from_micros(micros));
        WALL.set(WALL.get() + micros);
    }

    #[test]
    fn expiry_follows_uptime_alone() {
        let clock = clock_at(50_000_000);
        let deadline = clock.now() + 3_600_000;
        WALL.set(1 << 40);
        assert_eq!((clock.now(), clock.until(deadline)), (50_000, Duration::from_secs(3600)));
        pass(7_200_000_000);
        assert_eq!((clock.now(), clock.until(deadline)), (7_250_000, Duration::ZERO));
    }

    #[test]
    fn earlier_versions_wrote_milliseconds() {
        assert_eq!([0, 1_790_000_000_123].map(written_micros), [0, 1_790_000_000_123_000]);
    }

    proptest! {
        /// Before each write, the wall clock may be stepped by more than the pause, and a client reads it.
        #[test]
        fn times_separate_writes(steps in vec(prop_oneof![Just(0), -5000..-30i64, 0..5000i64], 1..30)) {
            let (clock, mut written, mut moments) = (clock_at(1_000_000), Vec::new(), Vec::new());
            for step in steps {
                pass(10);
                WALL.set(WALL.get().saturating_add_signed(step));
                // Only what the clock has shown since it last went back is unambiguous.
                if step < 0 {
                    moments.clear();
                }
                pass(10);
                moments.push((WALL.get(), written.len()));
                pass(10);
                written.push(written_micros(clock.stamp(written.len() as Revision)));
                let times: Vec<u64> = (1..).zip(&written).map(|(at, time)| clock.limit(at, *time)).collect();
                prop_assert!(times.is_sorted(), "{times:?}");
                for (moment, before) in &moments {
                    prop_assert_eq!(times.partition_point(|time| time <= moment), *before);
                }
            }
        }
    }
}
