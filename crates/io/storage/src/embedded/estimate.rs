//! Estimates the memory that objects take once they are cached, without compression.
//!
//! Compression depends on an object's neighbors and on the order of the writes, so an update or a start can lose it.
//! The estimate depends only on what is stored.

use std::sync::Arc;

use super::index::Size;

/// The memory of an object beside its bytes, in the store's index and in its cache.
const OBJECT_OVERHEAD: u64 = 1536;
/// The memory of a schema that is in use, as a multiple of its bytes. Each parsed field takes up to 700 bytes,
/// so schemas with long descriptions were measured at 5 times their size, and those without any at 13 to 17 times.
const SCHEMA_FACTOR: u64 = 12;
/// The memory of the resource that a schema defines, without its objects.
const SCHEMA_OVERHEAD: u64 = 128 << 10;

/// Tells the memory of an object from its key and its stored size.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryEstimator {
    /// See [`EmbeddedOptions::schema_prefix`](super::EmbeddedOptions::schema_prefix).
    pub(crate) schema_prefix: Option<Arc<str>>,
}

impl MemoryEstimator {
    /// Returns the memory of a key's object, in bytes. A deletion has the size 0.
    pub(crate) fn memory_of(&self, key: &str, size: Size) -> u64 {
        if self.schema_prefix.as_deref().is_some_and(|prefix| key.starts_with(prefix)) {
            size.bytes * SCHEMA_FACTOR + size.keys * SCHEMA_OVERHEAD
        } else {
            // The allocator rounds sizes up.
            size.bytes + size.bytes / 5 + size.keys * OBJECT_OVERHEAD
        }
    }
}
