//! KMS v2: values are encrypted with keys derived from a seed. The plugin sees only the seed: once when it is
//! generated, and once when a server that has not cached it reads a value.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use apimachinery::meta::{domains::fully_qualified_domain_name, field_error::aggregate};
use aws_lc_rs::digest;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;

use super::{
    Reached,
    thread::{Connection, Meter, Thread},
};
use crate::{
    encrypt::{
        data_key::{DataKey, Kept, SEED, TYPE_KEY, TYPE_SEED, derive, new_key},
        error::{CipherError, EncryptionFault, KmsError, KmsFailure, ObjectError, UnwellPlugin},
        keys::random,
        metrics::{FROM_STORAGE, TO_STORAGE},
    },
    tally::DATA_KEY_MISSES,
};

const SERVICE: &str = "v2.KeyManagementService";

/// The status polling intervals for a healthy and an unhealthy plugin.
const POLL: Duration = Duration::from_secs(60);
const POLL_FAILED: Duration = Duration::from_secs(10);
/// How long a seed stays usable for writes after the last healthy status.
const WRITE_FOR: Duration = Duration::from_secs(180);
/// Size limits for plugin responses.
const MAX_KEY_ID: usize = 1024;
const MAX_SOURCE: usize = 1024;
const MAX_ANNOTATIONS: usize = 32 * 1024;
/// How long a failure to decrypt a data key is cached for all values that use it.
const FAILED_FOR: Duration = Duration::from_secs(2);
/// The maximum number of cached data keys.
const MAX_KEYS: usize = 4096;

/// The message stored after a KMS provider's prefix.
#[derive(Clone, PartialEq, Message)]
struct EncryptedObject {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(bytes = "vec", tag = "3")]
    source: Vec<u8>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
    #[prost(int32, tag = "5")]
    source_type: i32,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

#[derive(Clone, PartialEq, Message)]
struct EncryptRequest {
    #[prost(bytes = "vec", tag = "1")]
    plaintext: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
}

#[derive(Clone, PartialEq, Message)]
struct EncryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "3")]
    annotations: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct DecryptRequest {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct DecryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    plaintext: Vec<u8>,
}

/// The seed that values are written with.
struct Current {
    seed: Vec<u8>,
    /// The envelope stored with each value, without the data.
    object: EncryptedObject,
    until: Instant,
}

/// A KMS v2 plugin client.
pub(in crate::encrypt) struct KmsV2 {
    thread: Thread,
    shared: Arc<Shared>,
}

struct Shared {
    meter: Meter,
    /// The protocol version that the plugin reported first.
    version: OnceLock<String>,
    current: Mutex<Option<Arc<Current>>>,
    health: Mutex<Result<(), KmsError>>,
    keys: Mutex<HashMap<Vec<u8>, Arc<Kept>>>,
    /// Recent key decryption failures with their time and cause. Thousands of values may share one key.
    failures: Mutex<HashMap<Vec<u8>, (Instant, KmsFailure)>>,
}

impl KmsV2 {
    /// Starts the plugin client.
    pub(super) fn start(reached: Reached<'_>, meter: Meter) -> Result<KmsV2, EncryptionFault> {
        let shared = Arc::new(Shared {
            meter: meter.clone(),
            version: OnceLock::new(),
            current: Mutex::default(),
            health: Mutex::new(Err(KmsError::NotAsked)),
            keys: Mutex::default(),
            failures: Mutex::default(),
        });
        let polled = shared.clone();
        let thread = Thread::start(reached, meter, move |connection| {
            let shared = polled.clone();
            async move { if shared.check(&connection).await.is_ok() { POLL } else { POLL_FAILED } }
        })?;
        Ok(KmsV2 { thread, shared })
    }

    /// Returns the plugin's thread.
    pub(super) fn thread(&self) -> &Thread {
        &self.thread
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

    /// Appends the encrypted value to `out`.
    pub(super) fn encrypt(&self, path: &str, value: &[u8], out: &mut Vec<u8>) -> Result<(), KmsError> {
        let current = self.shared.current.lock().clone();
        let current = current.ok_or_else(|| {
            let error = self.health().err().unwrap_or(KmsError::NotAsked);
            KmsError::NeverWell(Box::new(UnwellPlugin { name: self.thread.name().to_owned(), error }))
        })?;
        if current.until < Instant::now() {
            return Err(KmsError::Expired(self.thread.name().to_owned()));
        }
        self.shared.meter.metrics.key_used(TO_STORAGE, self.thread.name(), &current.object.key_id);
        let mut object = current.object.clone();
        let salt: [u8; SEED] = random()?;
        object.data.extend_from_slice(&salt);
        derive(&current.seed, &salt)?.encrypt(path, value, &mut object.data)?;
        object.encode(out).map_err(|error| ObjectError::Encode(error).into())
    }

    /// Returns whether a stored value was written with the current key.
    pub(super) fn is_current(&self, stored: &[u8]) -> bool {
        let Ok(object) = EncryptedObject::decode(stored) else { return false };
        let current = self.shared.current.lock();
        current.as_ref().is_some_and(|current| {
            current.object.key_id == object.key_id && current.object.source_type == object.source_type
        })
    }

    /// Decrypts the uncached data keys of stored values, each once.
    pub(super) async fn prepare(&self, stored: impl Iterator<Item = &[u8]> + Send) {
        let mut missing = HashMap::new();
        for object in stored.filter_map(|stored| decode(stored).ok()) {
            let name = fingerprint(&object);
            if self.shared.keys.lock().contains_key(&name) {
                continue;
            }
            missing.entry(name).or_insert_with(|| keyless(object));
        }
        for object in missing.into_values() {
            // Decrypting the value reports any error.
            let _ = self.thread.ask(self.shared.clone().fetching(object)).await;
        }
    }

    /// Decrypts a stored value. Blocks on the plugin if the data key is not cached.
    pub(super) fn decrypt(&self, path: &str, stored: &[u8]) -> Result<Vec<u8>, KmsFailure> {
        let object = decode(stored)?;
        if let Some(key) = self.shared.known(&object) {
            return Ok(self.shared.open(&key, path, &object)?);
        }
        if let Some(error) = self.shared.recent_failure(&object) {
            return Err(error);
        }
        let key = self.thread.ask_blocking(self.shared.clone().fetching(keyless(object.clone())))?;
        Ok(self.shared.open(&key, path, &object)?)
    }
}

fn decode(stored: &[u8]) -> Result<EncryptedObject, ObjectError> {
    let object = EncryptedObject::decode(stored).map_err(ObjectError::Decode)?;
    check(&object)?;
    if object.data.is_empty() {
        return Err(ObjectError::NoData);
    }
    Ok(object)
}

/// Returns the object without the value's data, which a plugin never sees.
fn keyless(object: EncryptedObject) -> EncryptedObject {
    EncryptedObject { data: Vec::new(), ..object }
}

fn check(object: &EncryptedObject) -> Result<(), ObjectError> {
    if ![TYPE_KEY, TYPE_SEED].contains(&object.source_type) {
        return Err(ObjectError::SourceType(object.source_type));
    }
    if object.source.is_empty() || object.source.len() > MAX_SOURCE {
        return Err(ObjectError::Source(object.source.len()));
    }
    check_key_id(&object.key_id)?;
    let annotations: usize = object.annotations.iter().map(|(name, value)| name.len() + value.len()).sum();
    if annotations > MAX_ANNOTATIONS {
        return Err(ObjectError::Annotations(annotations));
    }
    Ok(())
}

/// Checks what a plugin has returned for a new seed, after its status named `key_id`.
fn check_new(object: &EncryptedObject, key_id: &str) -> Result<(), String> {
    if object.key_id != key_id {
        let [status, encrypt] = [key_id, object.key_id.as_str()].map(|id| reload::hash(id.as_bytes()));
        return Err(format!(
            "Status and Encrypt name different keys: statusKeyIDHash={status}, encryptKeyIDHash={encrypt}"
        ));
    }
    // Upstream could not read values with other annotations.
    let errors = object.annotations.keys().flat_map(|name| fully_qualified_domain_name(name, "annotations"));
    aggregate(&errors.collect::<Vec<_>>()).map_or(Ok(()), |why| Err(format!("failed to validate annotations: {why}")))
}

fn check_key_id(key_id: &str) -> Result<(), ObjectError> {
    if key_id.is_empty() || key_id.len() > MAX_KEY_ID {
        return Err(ObjectError::KeyId(key_id.len()));
    }
    Ok(())
}

impl Shared {
    fn known(&self, object: &EncryptedObject) -> Option<Arc<Kept>> {
        self.keys.lock().get(&fingerprint(object)).cloned()
    }

    /// Decrypts a value. A data key that fails and has never worked is refetched next time.
    fn open(&self, kept: &Kept, path: &str, object: &EncryptedObject) -> Result<Vec<u8>, KmsError> {
        self.meter.metrics.key_used(FROM_STORAGE, &self.meter.provider, &object.key_id);
        let opened = kept.decrypt(path, &object.data);
        if opened.is_err() && !kept.fits() {
            self.keys.lock().remove(&fingerprint(object));
        }
        opened
    }

    fn recent_failure(&self, object: &EncryptedObject) -> Option<KmsFailure> {
        let failures = self.failures.lock();
        failures.get(&fingerprint(object)).filter(|(at, _)| at.elapsed() < FAILED_FOR).map(|(_, error)| error.clone())
    }

    fn note_failure(&self, object: &EncryptedObject, error: &KmsFailure) {
        let mut failures = self.failures.lock();
        if failures.len() >= MAX_KEYS {
            failures.clear();
        }
        failures.insert(fingerprint(object), (Instant::now(), error.clone()));
    }

    fn keep(&self, object: &EncryptedObject, key: Arc<Kept>) {
        let mut keys = self.keys.lock();
        if keys.len() >= MAX_KEYS {
            keys.clear();
        }
        keys.insert(fingerprint(object), key);
        self.meter.metrics.seeds_cached(&self.meter.provider, keys.len());
    }
}

/// Identifies a data key by all inputs to its decryption.
fn fingerprint(object: &EncryptedObject) -> Vec<u8> {
    let named = EncryptedObject { data: Vec::new(), ..object.clone() };
    digest::digest(&digest::SHA256, &named.encode_to_vec()).as_ref().to_vec()
}

impl Shared {
    /// Checks the plugin's health, and remembers the result.
    async fn check(&self, connection: &Connection) -> Result<(), KmsError> {
        let result = self.poll(connection).await.map_err(|failure| failure.error);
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

    /// Polls the status. As upstream, a plugin that reports a problem but names its key keeps writes working.
    async fn poll(&self, connection: &Connection) -> Result<(), KmsFailure> {
        let status: StatusResponse = connection.call(SERVICE, "Status", StatusRequest {}).await?;
        if !["v2", "v2beta1"].contains(&&*status.version) {
            return Err(KmsError::Version(status.version).into());
        }
        let renewed = self.renew(connection, &status).await;
        if status.healthz != "ok" {
            return Err(KmsError::Healthz(status.healthz).into());
        }
        let (first, version) = (self.version.get_or_init(|| status.version.clone()), &status.version);
        if first != version {
            let rule = "KMSv2 API version should not change after the initial status response";
            return Err(KmsError::Call(format!("{rule} version {first}, got {version}")).into());
        }
        renewed
    }

    /// Extends the use of the seed, or generates a new one if the plugin's key has changed.
    async fn renew(&self, connection: &Connection, status: &StatusResponse) -> Result<(), KmsFailure> {
        let Meter { provider, metrics } = &self.meter;
        check_key_id(&status.key_id).inspect_err(|_| metrics.invalid_key_reported(provider, &status.key_id))?;
        metrics.key_reported(provider, &status.key_id);
        let until = Instant::now() + WRITE_FOR;
        let current = self.current.lock().clone();
        if let Some(current) = current.filter(|current| current.object.key_id == status.key_id) {
            let next = Current { seed: current.seed.clone(), object: current.object.clone(), until };
            *self.current.lock() = Some(Arc::new(next));
            return Ok(());
        }
        self.make(connection, &status.key_id, until).await
    }

    /// Generates a new seed under the plugin's key `key_id` that is valid for writes up to `until`.
    async fn make(&self, connection: &Connection, key_id: &str, until: Instant) -> Result<(), KmsFailure> {
        let seed = new_key()?;
        let request = EncryptRequest { plaintext: seed.to_vec(), uid: uid()? };
        let made: EncryptResponse = connection.call(SERVICE, "Encrypt", request).await?;
        let object = EncryptedObject {
            data: Vec::new(),
            key_id: made.key_id,
            source: made.ciphertext,
            annotations: made.annotations,
            source_type: TYPE_SEED,
        };
        check(&object)?;
        check_new(&object, key_id).map_err(|why| KmsError::Call(format!("failed to rotate DEK: {why}")))?;
        self.keep(&object, Kept::own(DataKey::new(seed.to_vec(), TYPE_SEED)?));
        *self.current.lock() = Some(Arc::new(Current { seed: seed.to_vec(), object, until }));
        Ok(())
    }

    /// Returns a job that fetches an uncached data key. Counts the miss immediately.
    fn fetching(
        self: Arc<Self>,
        object: EncryptedObject,
    ) -> impl FnOnce(Connection) -> BoxFuture<'static, Result<Arc<Kept>, KmsFailure>> + Send {
        DATA_KEY_MISSES.add();
        move |connection| {
            Box::pin(async move {
                let result = self.fetch(&connection, &object).await;
                if let Err(error) = &result {
                    self.note_failure(&object, error);
                }
                result
            })
        }
    }

    async fn fetch(&self, connection: &Connection, object: &EncryptedObject) -> Result<Arc<Kept>, KmsFailure> {
        if let Some(key) = self.known(object) {
            return Ok(key);
        }
        let request = DecryptRequest {
            ciphertext: object.source.clone(),
            uid: uid()?,
            key_id: object.key_id.clone(),
            annotations: object.annotations.clone(),
        };
        let answer: Result<DecryptResponse, _> = connection.call(SERVICE, "Decrypt", request).await;
        let of_data_key = |KmsFailure { error, code }| KmsFailure { error: KmsError::DataKey(Box::new(error)), code };
        let bytes = answer.map_err(of_data_key)?.plaintext;
        let key = Kept::told(DataKey::new(bytes, object.source_type)?);
        self.keep(object, key.clone());
        Ok(key)
    }
}

/// Generates a request ID for the plugin's logs: a random UUID, as upstream.
fn uid() -> Result<String, CipherError> {
    let hex = format!("{:032x}", u128::from_be_bytes(random()?));
    Ok(format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]))
}
