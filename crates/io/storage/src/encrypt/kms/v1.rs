//! KMS v1 (the KMSv1 feature gate). Each value has its own key, which the plugin encrypts on write and decrypts on read
//! if the server has not cached it.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use prost::Message;

use super::{
    Reached,
    keys::{LastKeys, ValueKey},
    thread::{Connection, Meter, Thread},
};
use crate::{
    encrypt::{
        data_key::new_key,
        error::{EncryptionFault, KmsError, KmsFailure, ObjectError},
        metrics::{FROM_STORAGE, TO_STORAGE},
    },
    tally::DATA_KEY_MISSES,
};

const SERVICE: &str = "v1beta1.KeyManagementService";
const VERSION: &str = "v1beta1";
/// The encryption probe intervals for a healthy and an unhealthy plugin.
const POLL: Duration = Duration::from_secs(20);
const POLL_FAILED: Duration = Duration::from_secs(3);
/// The maximum number of concurrent key requests.
const AT_ONCE: usize = 32;
/// The minimum key cache size, regardless of configuration: enough for one batch of a list, and for a write until it
/// reaches the caches. Differs: upstream keeps only the configured number; its caches also need no keys for what they
/// already hold.
const LEAST_KEYS: usize = 1024;
/// The backoff before requesting keys from an unavailable plugin again.
const AWAY_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Message)]
struct VersionRequest {
    #[prost(string, tag = "1")]
    version: String,
}

#[derive(Clone, PartialEq, Message)]
struct VersionResponse {
    #[prost(string, tag = "1")]
    version: String,
}

/// EncryptRequest and DecryptRequest.
#[derive(Clone, PartialEq, Message)]
struct CryptRequest {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(bytes = "vec", tag = "2")]
    text: Vec<u8>,
}

/// EncryptResponse and DecryptResponse.
#[derive(Clone, PartialEq, Message)]
struct CryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
}

/// A KMS v1 plugin client.
pub(in crate::encrypt) struct KmsV1 {
    thread: Thread,
    shared: Arc<Shared>,
    keys: i32,
}

struct Shared {
    meter: Meter,
    /// Whether the plugin has confirmed that it supports this protocol.
    checked: AtomicBool,
    health: Mutex<Result<(), KmsError>>,
    keys: Mutex<LastKeys>,
    /// Whether uncached keys count as misses. False if caching is configured off.
    counts_misses: bool,
    /// When and why the plugin failed to respond.
    away: Mutex<Option<(Instant, KmsFailure)>>,
}

impl KmsV1 {
    /// Starts the plugin client. `keys` is the configured `cachesize`.
    pub(super) fn start(reached: Reached<'_>, keys: i32, meter: Meter) -> Result<KmsV1, EncryptionFault> {
        let most = usize::try_from(keys).unwrap_or_default().max(LEAST_KEYS);
        let shared = Arc::new(Shared {
            meter: meter.clone(),
            checked: AtomicBool::new(false),
            health: Mutex::new(Err(KmsError::NotAsked)),
            keys: Mutex::new(LastKeys::new(most)),
            counts_misses: keys > 0,
            away: Mutex::default(),
        });
        let polled = shared.clone();
        let thread = Thread::start(reached, meter, move |connection| {
            let shared = polled.clone();
            async move { if shared.check(&connection).await.is_ok() { POLL } else { POLL_FAILED } }
        })?;
        Ok(KmsV1 { thread, shared, keys })
    }

    /// Returns the plugin's thread.
    pub(super) fn thread(&self) -> &Thread {
        &self.thread
    }

    /// Returns the configured `cachesize`.
    pub(super) fn keys(&self) -> i32 {
        self.keys
    }

    /// Checks the plugin's health now.
    pub(super) async fn probe(&self) -> Result<(), KmsError> {
        let shared = self.shared.clone();
        self.thread.probe(move |connection| async move { shared.check(&connection).await }).await
    }

    /// Returns an error if the plugin is unhealthy.
    pub(super) fn health(&self) -> Result<(), KmsError> {
        self.shared.health.lock().clone()
    }

    /// Appends the plugin-encrypted key and then the encrypted value to `out`.
    pub(super) async fn encrypt(&self, path: &str, value: &[u8], out: &mut Vec<u8>) -> Result<(), KmsFailure> {
        let bytes = new_key()?;
        let key = Arc::new(ValueKey::new(&bytes)?);
        let shared = self.shared.clone();
        let wrap = move |connection: Connection| async move { shared.crypt(&connection, "Encrypt", &bytes).await };
        let wrapped = self.thread.ask(wrap).await?;
        let length = u16::try_from(wrapped.len()).map_err(|_| ObjectError::Source(wrapped.len()))?;
        self.shared.keys.lock().put(&wrapped, key.clone());
        self.count(TO_STORAGE);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&wrapped);
        Ok(key.encrypt(path, value, out)?)
    }

    /// Returns whether a stored value uses the current format. Values from before v1.25 do not.
    pub(super) fn is_current(&self, path: &str, stored: &[u8]) -> bool {
        let Ok((wrapped, text)) = split(stored) else { return false };
        self.known(wrapped).is_none_or(|key| key.wrote(path, text))
    }

    /// Decrypts the uncached keys of stored values.
    pub(super) async fn prepare(&self, stored: impl Iterator<Item = &[u8]> + Send) {
        let wrapped = stored.filter_map(|stored| split(stored).ok()).map(|(wrapped, _)| wrapped);
        let missing: HashSet<&[u8]> = wrapped.filter(|wrapped| self.known(wrapped).is_none()).collect();
        let missing: Vec<&[u8]> = missing.into_iter().collect();
        for part in missing.chunks(AT_ONCE) {
            if self.shared.is_away().is_some() {
                return; // decryption reports the error
            }
            let asked = part.iter().map(|wrapped| self.thread.ask(self.shared.clone().fetching(wrapped.to_vec())));
            join_all(asked).await;
        }
    }

    /// Decrypts a stored value. Blocks on the plugin if the key is not cached.
    pub(super) fn decrypt(&self, path: &str, stored: &[u8]) -> Result<Vec<u8>, KmsFailure> {
        let (wrapped, text) = split(stored)?;
        let key = match self.known(wrapped) {
            Some(key) => key,
            None => match self.shared.is_away() {
                Some(error) => return Err(error),
                None => self.thread.ask_blocking(self.shared.clone().fetching(wrapped.to_vec()))?,
            },
        };
        self.count(FROM_STORAGE);
        let opened = key.decrypt(path, text);
        if opened.is_err() {
            self.shared.keys.lock().forget(wrapped); // the plugin may have returned a wrong key
        }
        Ok(opened?)
    }

    fn count(&self, direction: &str) {
        let fill = self.shared.keys.lock().fill();
        self.shared.meter.metrics.arrived(direction, fill);
    }

    fn known(&self, wrapped: &[u8]) -> Option<Arc<ValueKey>> {
        self.shared.keys.lock().get(wrapped)
    }
}

/// Splits a stored value into its key and the remainder.
fn split(stored: &[u8]) -> Result<(&[u8], &[u8]), ObjectError> {
    let (length, rest) = stored.split_first_chunk::<2>().ok_or(ObjectError::NoKey)?;
    rest.split_at_checked(u16::from_be_bytes(*length).into()).ok_or(ObjectError::NoKey)
}

impl Shared {
    /// Checks the plugin's health, and remembers the result.
    async fn check(&self, connection: &Connection) -> Result<(), KmsError> {
        let result = self.probe(connection).await;
        if let Err(error) = &result {
            tracing::warn!(
                provider = &*self.meter.provider,
                %error,
                "KMS provider health check failed; check the plugin and its socket"
            );
        }
        self.health.lock().clone_from(&result);
        result
    }

    /// Encrypts and decrypts a probe value.
    async fn probe(&self, connection: &Connection) -> Result<(), KmsError> {
        let failed = |section| move |failure: KmsFailure| KmsError::Probe { section, error: Box::new(failure.error) };
        let made = self.crypt(connection, "Encrypt", b"ping").await.map_err(failed("encrypt"))?;
        self.crypt(connection, "Decrypt", &made).await.map(drop).map_err(failed("decrypt"))
    }

    /// Returns a job that fetches an uncached key. Counts the miss immediately.
    fn fetching(
        self: Arc<Self>,
        wrapped: Vec<u8>,
    ) -> impl FnOnce(Connection) -> BoxFuture<'static, Result<Arc<ValueKey>, KmsFailure>> + Send {
        if self.counts_misses {
            DATA_KEY_MISSES.add();
        }
        move |connection| {
            Box::pin(async move {
                let bytes = self.crypt(&connection, "Decrypt", &wrapped).await;
                let away = |failure: &KmsFailure| matches!(failure.error, KmsError::Away(_) | KmsError::Timeout { .. });
                *self.away.lock() =
                    bytes.as_ref().err().filter(|why| away(why)).map(|why| (Instant::now(), why.clone()));
                let key = Arc::new(ValueKey::new(&bytes?)?);
                self.keys.lock().put(&wrapped, key.clone());
                Ok(key)
            })
        }
    }

    /// Returns the recent error, if any, that lets callers skip the plugin for now.
    fn is_away(&self) -> Option<KmsFailure> {
        self.away.lock().as_ref().filter(|(since, _)| since.elapsed() < AWAY_FOR).map(|(_, error)| error.clone())
    }

    async fn crypt(&self, connection: &Connection, method: &'static str, text: &[u8]) -> Result<Vec<u8>, KmsFailure> {
        if !self.checked.load(Relaxed) {
            let asked = VersionRequest { version: VERSION.into() };
            let told: VersionResponse = connection.call(SERVICE, "Version", asked).await?;
            if told.version != VERSION {
                return Err(KmsError::FirstVersion(told.version).into());
            }
            self.checked.store(true, Relaxed);
        }
        let request = CryptRequest { version: VERSION.into(), text: text.to_vec() };
        let answer: CryptResponse = connection.call(SERVICE, method, request).await?;
        Ok(answer.text)
    }
}
