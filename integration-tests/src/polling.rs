//! Waits for conditions.

use std::time::{Duration, Instant};

/// Checks a condition at an interval until it holds. Returns false if it still does not after the timeout.
#[must_use]
pub fn poll(interval: Duration, timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let since = Instant::now();
    while !holds() {
        if since.elapsed() >= timeout {
            return false;
        }
        std::thread::sleep(interval);
    }
    true
}

/// Polls until a condition holds, and panics with `what` if it never does.
#[track_caller]
pub fn wait_for(what: &str, holds: impl FnMut() -> bool) {
    assert!(poll(Duration::from_millis(20), Duration::from_secs(120), holds), "{what}");
}
