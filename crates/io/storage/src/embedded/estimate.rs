//! Estimates the memory that objects take once they are cached, without compression.
//!
//! Compression depends on an object's neighbors and on the order of the writes, so an update or a start can lose it.
//! The estimate depends only on what is stored.
//!
//! A value that upstream has stored [compressed](crate::compressed) counts at its unpacked size from when it is written or
//! first listed. If it is encrypted too, the store cannot tell that size.

use std::sync::Arc;

use super::index::Size;

/// The memory of an object beside its bytes, in the store's index and in its cache.
const OBJECT_OVERHEAD: u64 = 1536;
/// The memory of a schema that is in use, as a multiple of its bytes. Each parsed field takes up to 700 bytes,
/// so schemas with long descriptions were measured at 5 times their size, and those without any at 13 to 17 times.
const SCHEMA_FACTOR: u64 = 12;
/// The memory of the resource that a schema defines, without its objects.
const SCHEMA_OVERHEAD: u64 = 128 << 10;

/// Tells the memory of an object from its key and its size.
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::{
        Expect, Range, Store as _,
        compressed::tests::pack,
        embedded::{Embedded, EmbeddedOptions},
    };

    #[tokio::test]
    async fn compressed_values_count_unpacked() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Embedded::open(&dir.path().join("data"), EmbeddedOptions::default()).unwrap();
        let estimate = |store: &Embedded| store.shared.index().estimated_memory;
        let plain = Bytes::from(vec![b'{'; 100_000]);

        let store = open();
        let first = store.put("/a", plain.clone(), Expect::Absent, None).await.unwrap();
        let expected = estimate(&store);
        let second = store.put("/a", pack(&plain).into(), Expect::Revision(first), None).await.unwrap();
        assert_eq!(estimate(&store), expected);
        store.close().await;
        drop(store);

        let store = open();
        for _ in 0..2 {
            store.range(Range { prefix: "/".into(), ..Range::default() }).await.unwrap();
            assert_eq!(estimate(&store), expected);
        }

        // Neither the deleted value nor a list of the past leaves anything in the estimate.
        store.delete("/a", second).await.unwrap();
        store.range(Range { prefix: "/".into(), at: Some(second), ..Range::default() }).await.unwrap();
        assert_eq!(estimate(&store), 0);
    }
}
