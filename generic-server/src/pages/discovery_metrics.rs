//! Metrics for discovery rebuilds and the requests that cause them, under upstream's names.

use prometheus::{IntCounter, Registry};
use server_local::ServerLocal;

/// A counted discovery event.
#[derive(Clone, Copy)]
pub(super) enum Event {
    /// The documents were rebuilt.
    Made,
    /// A client requested discovery for this server only.
    Alone,
    /// Peer-aggregated discovery was served from the cache.
    Hit,
    /// Peer-aggregated discovery was rebuilt for a request.
    Miss,
}

/// The metric families, in [`Event`] order.
static FAMILIES: ServerLocal<[IntCounter; 4]> = ServerLocal::new(|| {
    [
        ("aggregation_count", "Times that discovery was made anew."),
        ("nopeer_requests", "Requests for discovery of this server alone."),
        ("peer_aggregated_cache_hits", "Requests for discovery of all servers that found it made."),
        ("peer_aggregated_cache_misses", "Requests for discovery of all servers for which it was made anew."),
    ]
    .map(|(name, help)| {
        IntCounter::new(format!("aggregator_discovery_{name}_total"), help).expect("constant names are valid")
    })
});

pub(super) fn count(event: Event) {
    FAMILIES.get()[event as usize].inc();
}

/// Registers the discovery metrics.
pub(crate) fn register_discovery(registry: &Registry) {
    for family in &*FAMILIES.get() {
        histograms::register(registry, Ok(family.clone()));
    }
}
