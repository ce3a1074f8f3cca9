//! A view of a store through which nothing can be written.

use std::sync::Arc;

use async_trait::async_trait;

use crate::{Error, KeyValue, Range, RangeResult, Revision, Store};

/// Wraps a store, so that it gets no put, delete or compaction. Leases are granted only for puts.
pub fn read_only(store: Arc<dyn Store>) -> Arc<dyn Store> {
    Arc::new(ReadOnly(store))
}

struct ReadOnly(Arc<dyn Store>);

#[async_trait]
impl crate::Layer for ReadOnly {
    fn inner(&self) -> &dyn Store {
        &*self.0
    }

    fn refuses_writes(&self) -> bool {
        true
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        self.0.get_at(key, at).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.0.range_within(range, max_bytes).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.0.range_keys(range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.0.range_keys_before(range, end).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Expect, Memory};

    #[tokio::test]
    async fn no_write_reaches_the_store() {
        let inner = Memory::new();
        let revision = inner.put("/a", "1".into(), Expect::Absent, None).await.expect("written");
        let oldest = inner.compacted_revision().await.expect("read");
        let store = read_only(inner.clone());
        assert!(store.is_read_only() && !inner.is_read_only());
        assert!(store.put("/b", "1".into(), Expect::Absent, None).await.is_err());
        assert!(store.put_series("/b", "1".into(), vec!["2".into()], Expect::Absent).await.is_err());
        assert!(store.delete("/a", revision).await.is_err());
        assert!(store.compact(revision).await.is_err());
        let (found, current) = store.get("/a").await.expect("read");
        assert_eq!((found.map(|found| found.value), current), (Some("1".into()), revision));
        assert_eq!(inner.compacted_revision().await.expect("read"), oldest);
    }
}
