//! Events about objects, and the allowance that keeps routine ones from costing more than the pods that they describe.

use std::time::Duration;

use apimachinery::{Value, meta::Meta};
use controllers::framework::About;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The reason of the warning about a pod that runs here, and might not in a real cluster.
pub(crate) const NOT_ENFORCED: &str = "RuleNotEnforced";
/// The number of pods that get their routine events in a burst.
const BURST: u32 = 100;
/// The time after which one more pod gets them.
const REFILL: Duration = Duration::from_millis(100);

/// Returns the reference to an object of the core group.
pub(crate) fn about<'a>(kind: &'a str, object: &'a Value) -> About<'a> {
    let meta = Meta::of(object);
    About { api_version: "v1", kind, namespace: meta.namespace(), name: meta.name(), uid: meta.uid() }
}

/// A rate limit for Normal events. It holds the time at which the whole burst is available again.
pub(crate) struct Allowance(Mutex<Instant>);

impl Allowance {
    pub(crate) fn new() -> Self {
        Allowance(Mutex::new(Instant::now()))
    }

    /// Returns whether one more pod gets its events.
    pub(crate) fn take(&self) -> bool {
        let (mut full, now) = (self.0.lock(), Instant::now());
        let next = (*full).max(now) + REFILL;
        // Unlike in a token bucket, a refusal counts too, so that a burst costs the same however long it takes.
        *full = next.min(now + REFILL * (BURST + BURST / 10));
        next <= now + REFILL * BURST
    }
}
