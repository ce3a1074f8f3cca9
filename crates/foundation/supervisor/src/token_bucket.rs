//! A rate limit that allows bursts.

use std::time::{Duration, Instant};

/// A token bucket. It reads no clock.
#[derive(Debug)]
pub struct TokenBucket {
    per_second: f64,
    burst: f64,
    tokens: f64,
    refilled: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn new(per_second: f64, burst: f64, now: Instant) -> Self {
        TokenBucket { per_second, burst, tokens: burst, refilled: now }
    }

    /// Takes a token, or returns the time until there is one.
    pub fn take(&mut self, now: Instant) -> Result<(), Duration> {
        let gained = now.saturating_duration_since(self.refilled).as_secs_f64() * self.per_second;
        self.tokens = (self.tokens + gained).min(self.burst);
        // A caller that waited for a lock may bring an earlier time, which must not be credited twice.
        self.refilled = self.refilled.max(now);
        if self.tokens < 1.0 {
            return Err(Duration::try_from_secs_f64((1.0 - self.tokens) / self.per_second).unwrap_or(Duration::MAX));
        }
        self.tokens -= 1.0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_time_earns_no_token() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(1.0, 1.0, start);
        let taken = [1, 0, 1, 2].map(|seconds| bucket.take(start + Duration::from_secs(seconds)).is_ok());
        assert_eq!(taken, [true, false, false, true]);
    }
}
