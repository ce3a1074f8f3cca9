//! Store layers that write objects as protobuf or CBOR, as upstream does. Reads pass through unchanged, because
//! registries decode every encoding.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    codec::{cbor, json, protobuf},
    schema::raw,
};
use async_trait::async_trait;
use bytes::Bytes;
use storage::{Error, Expect, KeyValue, Layer, Range, RangeResult, Revision, Store, limits::MAX_VALUE};

use super::codec::StoredForm;

/// The storage encoding of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// For built-in objects.
    Protobuf,
    /// For custom resources.
    Cbor,
}

impl Form {
    /// Returns the magic prefix of stored values.
    fn magic(self) -> &'static [u8] {
        match self {
            Form::Protobuf => protobuf::MAGIC,
            Form::Cbor => cbor::SELF_DESCRIBED,
        }
    }

    fn encode(self, text: &[u8]) -> Result<Bytes, Error> {
        let failed = |why: String| Error::Unavailable(format!("an object cannot be written as {self:?}: {why}"));
        let object = raw::decode(text).map_err(|error| failed(error.to_string()))?;
        match self {
            Form::Protobuf => {
                // What protobuf cannot hold stays JSON, so that an object that does not fit its type can still be
                // marked for deletion.
                let is_readable =
                    |bytes: &Vec<u8>| !json::is_deeper_than(&object, 64) || protobuf::decode(bytes).is_ok();
                Ok(protobuf::encode(&object).ok().filter(is_readable).unwrap_or_else(|| text.to_vec()).into())
            }
            Form::Cbor => Ok(cbor::encode_plain(&object).into()),
        }
    }
}

/// The store of one resource whose objects use this encoding.
pub(super) struct Encoded {
    pub(super) store: Arc<dyn Store>,
    pub(super) form: Form,
    /// What reads the resource's values.
    pub(super) reader: Arc<StoredForm>,
}

#[async_trait]
impl Layer for Encoded {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        self.inner().get_at(key, at).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.inner().range_within(range, max_bytes).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.inner().range_keys(range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.inner().range_keys_before(range, end).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        let Some(write) = self.reader.transcode(&value) else {
            return self.store.put(key, self.form.encode(&value)?, expect, ttl).await;
        };
        let revision = self.store.put(key, write.value(), expect, ttl).await?;
        write.commit();
        Ok(revision)
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        let then = then.iter().map(|value| self.form.encode(value)).collect::<Result<_, _>>()?;
        self.store.put_series(key, self.form.encode(&value)?, then, expect).await
    }

    /// Treats values stored as JSON as stale, so a no-op update rewrites them and a migration can finish.
    async fn is_stale(&self, key: &str) -> Result<bool, Error> {
        let (found, _) = self.store.get(key).await?;
        Ok(found.is_some_and(|found| !found.value.starts_with(self.form.magic())) || self.store.is_stale(key).await?)
    }
}

/// The store of a built-in resource that is written as JSON. An object that is too large that way is written as
/// protobuf, which has no escapes, base64 or member names, so that whatever upstream can store fits.
pub(super) struct ProtobufIfLarge(pub(super) Arc<dyn Store>);

/// Returns an object's protobuf, if it is smaller than its JSON and can be read back.
pub(super) fn smaller(text: &[u8]) -> Option<Bytes> {
    Form::Protobuf.encode(text).ok().filter(|bytes| bytes.len() < text.len() && protobuf::decode(bytes).is_ok())
}

#[async_trait]
impl Layer for ProtobufIfLarge {
    fn inner(&self) -> &dyn Store {
        &*self.0
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        self.inner().get_at(key, at).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.inner().range_within(range, max_bytes).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.inner().range_keys(range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.inner().range_keys_before(range, end).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        if value.len() > MAX_VALUE {
            return self.0.put(key, smaller(&value).unwrap_or(value), expect, ttl).await;
        }
        // The store's limit may be lower than the usual one.
        match self.0.put(key, value.clone(), expect, ttl).await {
            Err(error @ Error::TooLarge { .. }) => self.0.put(key, smaller(&value).ok_or(error)?, expect, ttl).await,
            written => written,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use apimachinery::{Value, object};
    use parking_lot::Mutex;
    use storage::{cache::Decode as _, memory::Memory};

    use super::*;

    async fn check(form: Form, text: &'static [u8], read: impl FnOnce(&[u8]) -> Value) {
        let inner: Arc<dyn Store> = Memory::new();
        let reader = Arc::new(StoredForm::new(&crate::testing::config_maps(), &[]));
        let store: Arc<dyn Store> = Arc::new(Encoded { store: inner.clone(), form, reader });
        inner.put("/c", Bytes::from_static(text), Expect::Absent, None).await.expect("it is written");
        assert!(store.is_stale("/c").await.expect("it is there"));
        let (found, _) = store.get("/c").await.expect("it is there");
        let expect = Expect::Revision(found.expect("it is there").mod_revision);
        store.put("/c", Bytes::from_static(text), expect, None).await.expect("it is written");
        let (found, _) = inner.get("/c").await.expect("it is there");
        let value = found.expect("it is there").value;
        assert_eq!(read(&value).str_at(&["data", "a"]), Some("b"));
        assert!(!store.is_stale("/c").await.expect("it is there"));
    }

    #[tokio::test]
    async fn objects_are_written_in_their_form_and_those_in_json_are_written_anew() {
        let map = br#"{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"c","namespace":"n"},"data":{"a":"b"}}"#;
        check(Form::Protobuf, map, |bytes| protobuf::decode(bytes).expect("protobuf")).await;
        let custom = br#"{"kind":"C","apiVersion":"a.b/v1","metadata":{"name":"c"},"data":{"a":"b"}}"#;
        check(Form::Cbor, custom, |bytes| cbor::decode(bytes).expect("CBOR")).await;
    }

    /// A store that keeps the last value, and answers no write.
    struct Paused(Arc<dyn Store>, Mutex<Bytes>);

    #[async_trait]
    impl Layer for Paused {
        fn inner(&self) -> &dyn Store {
            &*self.0
        }

        async fn put(&self, _: &str, value: Bytes, _: Expect, _: Option<Duration>) -> Result<Revision, Error> {
            *self.1.lock() = value;
            std::future::pending().await
        }
    }

    #[tokio::test]
    async fn cancelled_write_is_freed() {
        let reader = Arc::new(StoredForm::protobuf(&crate::testing::config_maps(), &[]));
        let paused = Arc::new(Paused(Memory::new(), Mutex::default()));
        let store: Arc<dyn Store> =
            Arc::new(Encoded { store: paused.clone(), form: Form::Protobuf, reader: reader.clone() });
        let mut map = object! { "metadata" => object! { "name" => "c" }, "data" => object! { "a" => "b" } };
        let json: Arc<[u8]> = reader.encode_normalized(&mut map)[..].into();
        let mut write = store.put("/c", Bytes::from_owner(json.clone()), Expect::Absent, None);
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let value = paused.1.lock().clone();
        let event = || reader.decode_event("/c", &value, 7, &|| None).unwrap();
        drop(write);
        assert_eq!(Arc::strong_count(&json), 1);

        // The store may apply it all the same. Its event is then decoded, to what a waiting write would have supplied.
        let (decoded, protobuf) = event();
        assert_eq!(protobuf, None);
        let mut write = store.put("/c", Bytes::from_owner(json), Expect::Absent, None);
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let (supplied, protobuf) = event();
        assert_eq!((supplied.bytes, protobuf.is_some()), (decoded.bytes, true));
    }
}
