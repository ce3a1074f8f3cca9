//! Metrics of watches.

use std::time::Instant;

use apimachinery::compatibility::Change;
use histograms::{Histogram, HistogramVec, owned::Removable};
use prometheus::{HistogramOpts, IntCounter, IntCounterVec, Opts, exponential_buckets};
use registry::resource::Resource;

use super::per_resource;

/// Watch event metrics, by resource.
pub(crate) struct WatchMetrics {
    events: IntCounterVec,
    sizes: HistogramVec,
    listings: HistogramVec,
}

/// Bucket bounds, in seconds.
const LISTINGS: [f64; 17] =
    [0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 2.0, 4.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0];
/// The bounds that Kubernetes 1.37 adds.
const MORE_LISTINGS: [f64; 8] = [1.25, 1.5, 3.0, 5.0, 90.0, 120.0, 180.0, 300.0];

/// One watch's series, looked up when it starts.
pub(crate) struct WatchCounter {
    events: IntCounter,
    sizes: Histogram,
    /// The start time, if the watch begins with a list.
    listing: Option<(Instant, Histogram)>,
}

impl WatchMetrics {
    pub(super) fn new(families: &mut Vec<Box<dyn Removable>>) -> Self {
        let labels = ["group", "version", "resource"];
        let events = Opts::new("apiserver_watch_events_total", "Events that were sent to watches.");
        let sizes = HistogramOpts::new("apiserver_watch_events_sizes", "Bytes of events that were sent to watches.")
            .buckets(exponential_buckets(1024.0, 2.0, 8).expect("constant arguments"));
        let listings = HistogramOpts::new(
            "apiserver_watch_list_duration_seconds",
            "Time until watches that begin with a list have sent it, in seconds.",
        );
        let mut bounds = LISTINGS.to_vec();
        if Change::MoreWatchListBuckets.applies() {
            bounds.extend(MORE_LISTINGS);
            bounds.sort_by(f64::total_cmp);
        }
        let listings = listings.buckets(bounds);
        WatchMetrics {
            listings: per_resource(families, HistogramVec::new(listings, &["group", "version", "resource", "scope"])),
            events: per_resource(families, IntCounterVec::new(events, &labels)),
            sizes: per_resource(families, HistogramVec::new(sizes, &labels)),
        }
    }

    /// Returns the series for a watch of this resource. `listing` holds its start time and scope if it begins with a
    /// list.
    pub(crate) fn of(&self, row: &Resource, listing: Option<(Instant, &'static str)>) -> WatchCounter {
        let labels @ [group, version, resource] = [row.group.as_str(), row.version.as_str(), row.plural.as_str()];
        WatchCounter {
            events: self.events.with_label_values(&labels),
            sizes: self.sizes.with_label_values(&labels),
            listing: listing
                .map(|(begun, scope)| (begun, self.listings.with_label_values(&[group, version, resource, scope]))),
        }
    }
}

impl WatchCounter {
    /// Records a sent event and its size in bytes.
    pub(crate) fn sent(&self, bytes: usize) {
        self.events.inc();
        self.sizes.observe(bytes as f64);
    }

    /// Records that the watch's initial list was sent.
    pub(crate) fn listed(&mut self) {
        if let Some((begun, listings)) = self.listing.take() {
            listings.observe(begun.elapsed().as_secs_f64());
        }
    }
}
