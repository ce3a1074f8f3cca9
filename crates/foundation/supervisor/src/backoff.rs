//! Exponential backoff.

use std::time::Duration;

/// A delay that doubles up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    delay: Duration,
}

impl Backoff {
    /// Starts at `initial`, even if that exceeds `max`.
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Backoff { initial, max, delay: initial }
    }

    /// Returns the current delay.
    pub fn delay(&self) -> Duration {
        self.delay
    }

    /// Returns the delay after this many doublings, at most `max`, for callers that count their failures.
    pub fn after(&self, doublings: u32) -> Duration {
        self.delay.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max)
    }

    /// Returns the current delay, and doubles the next.
    pub fn step(&mut self) -> Duration {
        let next = self.after(1);
        std::mem::replace(&mut self.delay, next)
    }

    /// Goes back to the initial delay.
    pub fn reset(&mut self) {
        self.delay = self.initial;
    }
}
