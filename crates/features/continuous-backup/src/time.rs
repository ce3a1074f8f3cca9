//! Times, with the store's precision.

use std::{fmt, time::Duration};

use anyhow::{Result, anyhow};
use jiff::Timestamp;

/// Microseconds since 1970. It is displayed in RFC 3339.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Time(pub(crate) u64);

impl Time {
    pub(crate) fn now() -> Self {
        Self::of(Timestamp::now())
    }

    fn of(time: Timestamp) -> Self {
        Time(time.as_microsecond().try_into().unwrap_or(0))
    }

    /// Reads RFC 3339, or what [`Time::compact`] writes.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        text.parse().map(Self::of).map_err(|_| anyhow!("{text:?} is not a time such as 2026-01-02T15:04:05Z"))
    }

    pub(crate) fn timestamp(self) -> Timestamp {
        self.0.try_into().ok().and_then(|micros| Timestamp::from_microsecond(micros).ok()).unwrap_or(Timestamp::MAX)
    }

    /// Returns the form for names: `20260102T150405.000000Z`.
    pub(crate) fn compact(self) -> String {
        self.to_string().replace(['-', ':'], "")
    }

    pub(crate) fn plus(self, duration: Duration) -> Time {
        Time(self.0.saturating_add(duration.as_micros() as u64))
    }

    pub(crate) fn minus(self, duration: Duration) -> Time {
        Time(self.0.saturating_sub(duration.as_micros() as u64))
    }

    /// Returns the time since `earlier`, or zero if that is later.
    pub(crate) fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.6}", self.timestamp())
    }
}
