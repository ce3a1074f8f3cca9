//! The watch cache: every resource's objects as immutable snapshots, and a window of recent changes.
//!
//! ```text
//! Store ──Sink──▶ writer ──▶ latest snapshot (persistent map) ──▶ Cache::read ─▶ get, list at any recent revision
//!                    └─────▶ window of changes ───────────────▶ Cache::watch ─▶ Watcher (a position, no queue)
//! ```
//!
//! There is one writer for each resource, called by the store in revision order. A change is decoded once, goes into the
//! map and the window, and then the new snapshot is published: whoever sees a snapshot finds all its changes in the
//! window. Readers never block the writer beyond a few pointer copies, and the writer never waits for a reader: a watcher
//! that falls out of the window ends. One that starts before the window reads the store's history first.
#![allow(clippy::disallowed_methods, reason = "the cache knows its own phase")]

mod budget;
mod change;
mod comparison;
mod compression;
mod consistency;
mod converted;
mod delta;
mod encodings;
mod fallback;
mod follow;
mod history;
mod index;
mod key_scan;
mod lineage;
mod listing;
mod metrics;
mod object;
mod packed_strings;
mod past;
mod progress_requests;
mod reader;
mod reflector;
mod snapshot;
mod sync;
mod synced;
mod term_map;
mod text;
mod unsent;
mod waits;
mod wakers;
mod watcher;
mod window;
mod writer;

#[cfg(test)]
mod interleavings;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

pub use budget::{local_page_bytes, memory_by_part};
pub use change::{Change, EventType, Everything, Filter, WatchEvent};
pub use converted::Converted;
pub use encodings::FormId;
pub use follow::{Followed, Follower};
pub use index::Term;
pub use lineage::CacheLineage;
pub use listing::Listing;
pub use metrics::{FoundBy, Histogram, Initializations, Latencies, Metrics, Waits};
pub use object::{Broken, CacheEntry, Decode, DecodeError, Decoded, Object, Previous, ReadFailure};
pub use packed_strings::{Fields, Labels};
pub use reader::{Cache, CacheError, ReadAt};
pub use snapshot::Snapshot;
pub use unsent::Unsent;
pub use watcher::{Scope, Start, WatchEnd, WatchOptions, Watcher};
pub use window::WindowLimits;

/// Cache settings. The defaults are suitable for production.
#[derive(Clone, Debug)]
pub struct CacheOptions {
    /// Whether keys are `prefix`, namespace, `/`, name rather than `prefix`, name.
    pub namespaced: bool,
    /// The indexed selectable fields, such as spec.nodeName, as positions in [`Decoded::fields`].
    pub indexed: Vec<usize>,
    /// The object count at which labels are indexed. Scanning fewer is fast, and the index costs about forty bytes per
    /// label per object.
    pub labels_from: usize,
    /// How much history is kept for watches.
    pub window: WindowLimits,
    /// The page size of the initial list, in keys.
    pub page: usize,
    /// How long a read waits for the cache to be ready or to reach a revision (upstream: 3 s). Requests to the store
    /// are limited by the store's timeout and the caller's deadline instead.
    pub patience: Duration,
    /// The bookmark interval, plus up to a quarter of jitter (upstream: one minute).
    pub bookmark_every: Duration,
    /// The total budget for alternate forms of objects, in bytes.
    pub form_bytes: usize,
    /// The other caches of the same resource, if one replaces another while the server runs.
    pub lineage: Option<Arc<CacheLineage>>,
}

impl Default for CacheOptions {
    fn default() -> Self {
        CacheOptions {
            namespaced: true,
            indexed: Vec::new(),
            labels_from: 4096,
            window: WindowLimits::default(),
            page: 5000,
            patience: Duration::from_secs(3),
            bookmark_every: Duration::from_secs(60),
            form_bytes: platform::capacity::by_memory(16 << 20),
            lineage: None,
        }
    }
}
