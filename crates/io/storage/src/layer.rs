//! Layers: stores that wrap another store and override some of its behavior.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use bytes::Bytes;

use crate::{
    Error, Expect, KeyValue, Range, RangeResult, RangeSummary, RestoreGate, Revision, Sink, Store, StoreStatus, Watch,
    key_groups::{GroupOf, KeyGroups},
};

/// A wrapper around another store. Implementors override the methods they need; the rest delegate to the inner store.
/// The methods mirror [`Store`], which every layer implements.
#[async_trait]
#[allow(missing_docs, reason = "the methods are those of Store")]
pub trait Layer: Send + Sync + 'static {
    /// Returns the wrapped store.
    fn inner(&self) -> &dyn Store;

    /// Runs when the store is about to close, and can still be read.
    async fn before_close(&self) {}

    /// Returns whether nothing may be written through this layer. Its own methods that write are then not called.
    fn refuses_writes(&self) -> bool {
        false
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        self.inner().put(key, value, expect, ttl).await
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        self.inner().put_series(key, value, then, expect).await
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        self.inner().delete(key, expected).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        self.inner().get(key).await
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        self.inner().range(range).await
    }

    /// The default ignores the bound, because it must not bypass the layer's own [`Layer::range`].
    async fn range_within(&self, range: Range, _max_bytes: usize) -> Result<RangeResult, Error> {
        Layer::range(self, range).await
    }

    /// The default reads the values too, for the same reason.
    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        Layer::range(self, range).await
    }

    /// The default reads past the end, for the same reason.
    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        Ok(Layer::range_keys(self, range).await?.before(end))
    }

    /// The default reads a range, for the same reason. A layer that may wrap kine must forward this as a get.
    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        Ok(Layer::range(self, Range::starting_with(key, at)).await?.into_value_of(key))
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        self.inner().count(prefix).await
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        self.inner().watch(prefix, after, sink).await
    }

    async fn is_stale(&self, key: &str) -> Result<bool, Error> {
        self.inner().is_stale(key).await
    }

    fn has_new_keys(&self) -> bool {
        self.inner().has_new_keys()
    }
}

fn check_writable(layer: &impl Layer) -> Result<(), Error> {
    if layer.refuses_writes() { Err(Error::Unavailable("it was opened read-only".to_owned())) } else { Ok(()) }
}

#[async_trait]
impl<L: Layer> Store for L {
    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        check_writable(self)?;
        Layer::put(self, key, value, expect, ttl).await
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        check_writable(self)?;
        Layer::put_series(self, key, value, then, expect).await
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        check_writable(self)?;
        Layer::delete(self, key, expected).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        Layer::get(self, key).await
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        Layer::get_at(self, key, at).await
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        Layer::range(self, range).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        Layer::range_within(self, range, max_bytes).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        Layer::range_keys(self, range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        Layer::range_keys_before(self, range, end).await
    }

    async fn revision_at(&self, time: SystemTime) -> Result<Revision, Error> {
        self.inner().revision_at(time).await
    }

    async fn end_of_commit(&self, revision: Revision) -> Result<Revision, Error> {
        self.inner().end_of_commit(revision).await
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        Layer::count(self, prefix).await
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        Layer::watch(self, prefix, after, sink).await
    }

    async fn key_groups(&self, group_of: GroupOf) -> Result<Option<Arc<KeyGroups>>, Error> {
        self.inner().key_groups(group_of).await
    }

    async fn revision(&self) -> Result<Revision, Error> {
        self.inner().revision().await
    }

    fn delivered_revision(&self) -> Option<Revision> {
        self.inner().delivered_revision()
    }

    fn guarantees(&self) -> crate::Guarantees {
        self.inner().guarantees()
    }

    fn known_compaction(&self) -> Revision {
        self.inner().known_compaction()
    }

    fn restore_gate(&self) -> Option<RestoreGate> {
        self.inner().restore_gate()
    }

    async fn request_progress(&self, prefix: &str) -> Result<(), Error> {
        self.inner().request_progress(prefix).await
    }

    fn answers_progress(&self) -> bool {
        self.inner().answers_progress()
    }

    fn streams_ranges(&self) -> bool {
        self.inner().streams_ranges()
    }

    fn is_progress_costly(&self, after: Revision) -> bool {
        self.inner().is_progress_costly(after)
    }

    async fn summarize(&self, prefix: &str, after: Revision) -> Result<Option<RangeSummary>, Error> {
        self.inner().summarize(prefix, after).await
    }

    fn cache_check_interval(&self) -> Option<Duration> {
        self.inner().cache_check_interval()
    }

    fn epoch(&self) -> crate::Epoch {
        self.inner().epoch()
    }

    async fn is_stale(&self, key: &str) -> Result<bool, Error> {
        Layer::is_stale(self, key).await
    }

    fn has_new_keys(&self) -> bool {
        Layer::has_new_keys(self)
    }

    fn is_read_only(&self) -> bool {
        self.refuses_writes() || self.inner().is_read_only()
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        check_writable(self)?;
        self.inner().compact(revision).await
    }

    async fn compacted_revision(&self) -> Result<Revision, Error> {
        self.inner().compacted_revision().await
    }

    async fn health(&self) -> Result<(), Error> {
        self.inner().health().await
    }

    fn status(&self) -> StoreStatus {
        self.inner().status()
    }

    async fn failed(&self) -> Error {
        self.inner().failed().await
    }

    async fn unlisted_members(&self) -> Result<Option<Vec<(String, crate::MemberHealth)>>, Error> {
        self.inner().unlisted_members().await
    }

    async fn member_readers(&self) -> Result<Vec<Box<dyn crate::MemberReader>>, Error> {
        self.inner().member_readers().await
    }

    async fn quota(&self) -> Result<Option<u64>, Error> {
        self.inner().quota().await
    }

    async fn alarms(&self) -> Result<Vec<String>, Error> {
        self.inner().alarms().await
    }

    async fn size(&self) -> Result<u64, Error> {
        self.inner().size().await
    }

    async fn close(&self) {
        self.before_close().await;
        self.inner().close().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::{conformance, memory::Memory};

    /// A layer that counts reads by key.
    struct Counting {
        memory: Arc<Memory>,
        gets: AtomicUsize,
    }

    #[async_trait]
    impl Layer for Counting {
        fn inner(&self) -> &dyn Store {
            &*self.memory
        }

        async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
            self.gets.fetch_add(1, Ordering::Relaxed);
            self.inner().get(key).await
        }
    }

    fn counting() -> Arc<Counting> {
        Arc::new(Counting { memory: Memory::new(), gets: AtomicUsize::new(0) })
    }

    #[tokio::test]
    async fn a_layer_that_changes_nothing_is_as_good_a_store_as_the_one_within() {
        conformance::run(async || counting() as Arc<dyn Store>).await;
    }

    #[tokio::test]
    async fn a_layer_does_what_it_writes_and_else_what_the_store_within_does() {
        let layer = counting();
        let store: Arc<dyn Store> = layer.clone();
        store.put("/a", Bytes::from_static(b"1"), Expect::Absent, None).await.expect("written");
        assert!(store.get("/a").await.expect("read").0.is_some());
        assert_eq!((store.count("/").await.expect("counted"), layer.gets.load(Ordering::Relaxed)), (1, 1));
        assert_eq!(store.delivered_revision(), layer.memory.delivered_revision());
    }
}
