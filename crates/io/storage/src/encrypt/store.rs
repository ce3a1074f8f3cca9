//! A store whose values are encrypted by a rule.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;

use super::rule::Rule;
use crate::{Error, Event, Expect, KeyValue, Layer, Range, RangeResult, Revision, Sink, Store, Watch};

/// The number of values above which decryption moves to a blocking thread.
const MANY: usize = 200;
/// The number of list values decrypted per batch. Their data keys stay cached until it is done.
const PART: usize = 512;
/// The initial and subsequent retry delays for undecryptable values.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(10);

pub(super) struct Encrypted {
    pub(super) store: Arc<dyn Store>,
    pub(super) rule: Arc<Rule>,
}

struct Decrypting {
    sink: Arc<dyn Sink>,
    rule: Arc<Rule>,
}

impl Sink for Decrypting {
    fn apply(&self, events: &[Event]) {
        // Only the readers of history want previous values. A cache's own watch reports what is unreadable now.
        let decrypt = if self.sink.wants_previous() { Rule::decrypt_past } else { Rule::decrypt };
        let decrypted = events.iter().map(|event| Event {
            value: event.value.clone().map(|value| decrypt(&self.rule, &event.key, value)),
            previous: event.previous.clone().map(|kv| KeyValue { value: decrypt(&self.rule, &kv.key, kv.value), ..kv }),
            ..event.clone()
        });
        self.sink.apply(&decrypted.collect::<Vec<_>>());
    }

    fn progress(&self, revision: Revision) {
        self.sink.progress(revision);
    }

    fn closed(&self, error: Error) {
        self.sink.closed(error);
    }

    fn panicked(&self) {
        self.sink.panicked();
    }

    fn is_done(&self) -> bool {
        self.sink.is_done()
    }

    fn wants_previous(&self) -> bool {
        self.sink.wants_previous()
    }
}

/// Ends a watch once an undecryptable value becomes readable (a KMS plugin recovers, or a key is restored to the file),
/// since only a relist can correct what was already delivered.
async fn end_on_recovery(rule: Arc<Rule>, sink: Arc<dyn Sink>) {
    let mut backoff = supervisor::Backoff::new(FIRST_RETRY, LAST_RETRY);
    loop {
        rule.has_failed().await;
        tokio::time::sleep(backoff.step()).await;
        if rule.has_recovered().await {
            return sink.closed(Error::Compacted { oldest: 0 });
        }
    }
}

impl Encrypted {
    async fn decrypted(&self, part: Vec<KeyValue>) -> Result<Vec<KeyValue>, Error> {
        self.rule.prepare(part.iter().map(|item| &item.value)).await;
        let (many, rule) = (part.len() > MANY, self.rule.clone());
        let decrypt = move || part.into_iter().map(|item| rule.key_value(item)).collect();
        if many {
            let done = tokio::task::spawn_blocking(decrypt).await;
            done.map_err(|error| Error::Unavailable(format!("decryption failed: {error}")))
        } else {
            Ok(decrypt())
        }
    }

    async fn decrypted_range(&self, mut result: RangeResult) -> Result<RangeResult, Error> {
        let mut stored = std::mem::take(&mut result.items).into_iter();
        result.items.reserve_exact(stored.len());
        while stored.len() > 0 {
            let part: Vec<KeyValue> = stored.by_ref().take(PART).collect();
            result.items.extend(self.decrypted(part).await?);
        }
        Ok(result)
    }
}

#[async_trait]
impl Layer for Encrypted {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        let value = self.rule.encrypt(key, value).await?;
        self.rule.told(self.store.put(key, value, expect, ttl).await).await
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        let value = self.rule.encrypt(key, value).await?;
        let mut encrypted = Vec::with_capacity(then.len());
        for value in then {
            encrypted.push(self.rule.encrypt(key, value).await?);
        }
        self.rule.told(self.store.put_series(key, value, encrypted, expect).await).await
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        self.rule.told(self.store.delete(key, expected).await).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        let (found, revision) = self.store.get(key).await?;
        self.rule.prepare(found.iter().map(|found| &found.value)).await;
        Ok((found.map(|found| self.rule.key_value(found)), revision))
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        let found = self.store.get_at(key, at).await?;
        Ok(self.decrypted(found.into_iter().collect()).await?.pop())
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        self.decrypted_range(self.store.range(range).await?).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.decrypted_range(self.store.range_within(range, max_bytes).await?).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.inner().range_keys(range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.inner().range_keys_before(range, end).await
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        let decrypting = Decrypting { sink: sink.clone(), rule: self.rule.clone() };
        let watch = self.store.watch(prefix, after, Arc::new(decrypting)).await?;
        let rule = self.rule.clone();
        let retry = move || end_on_recovery(rule.clone(), sink.clone());
        let retry = tokio::spawn(supervisor::supervise(format!("decryption-retry {prefix}"), retry));
        Ok(Watch::new(move || {
            retry.abort();
            drop(watch);
        }))
    }

    fn has_new_keys(&self) -> bool {
        self.rule.was_replaced()
    }

    async fn is_stale(&self, key: &str) -> Result<bool, Error> {
        let (found, _) = self.store.get(key).await?;
        Ok(match found {
            Some(found) => self.rule.is_stale(key, &found.value).await,
            None => false,
        })
    }
}
