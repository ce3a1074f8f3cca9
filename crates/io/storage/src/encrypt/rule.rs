//! One resource's encryption rule: encrypts and decrypts its values and detects stale ones.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    BROKEN, ENCRYPTED, Encryption, Provider, advice,
    error::{DecryptError, KmsFailure},
    metrics::{FROM_STORAGE, NOT_GRPC, OK, TO_STORAGE},
};
use crate::{Error, KeyValue};

/// The maximum number of undecryptable values to retry. One is enough to detect that a key is available again.
const MAX_SAMPLES: usize = 64;
/// The maximum number of failures that one resource logs in an interval. Metrics count all of them.
const MAX_LOGGED: usize = 10;
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// One resource's rule, in whatever configuration is current.
pub(super) struct Rule {
    encryption: Arc<Encryption>,
    /// The names that may match it in the file, most specific first.
    names: [String; 3],
    failed: Failed,
}

/// Values that could not be decrypted, each with its key.
#[derive(Default)]
struct Failed {
    samples: Mutex<Vec<(Arc<str>, Bytes)>>,
    news: Notify,
    /// The start of the current log interval, and the number of failures in it.
    logged: Mutex<Option<(Instant, usize)>>,
}

impl Failed {
    /// Counts a failure. If it may be logged, returns how many were not since the last one that was.
    fn may_log(&self, now: Instant) -> Option<usize> {
        let mut logged = self.logged.lock();
        let (start, count) = logged.get_or_insert((now, 0));
        let mut suppressed = 0;
        if now.saturating_duration_since(*start) >= LOG_INTERVAL {
            suppressed = count.saturating_sub(MAX_LOGGED);
            (*start, *count) = (now, 0);
        }
        *count += 1;
        (*count <= MAX_LOGGED).then_some(suppressed)
    }

    fn samples(&self) -> parking_lot::MutexGuard<'_, Vec<(Arc<str>, Bytes)>> {
        self.samples.lock()
    }
}

impl Rule {
    pub(super) fn new(encryption: Arc<Encryption>, names: [String; 3]) -> Rule {
        Rule { encryption, names, failed: Failed::default() }
    }

    /// Returns the names that may match a resource in the file, most specific first.
    pub(super) fn names(group: &str, resource: &str) -> [String; 3] {
        let name = if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") };
        [name, format!("*.{group}"), "*.*".to_owned()]
    }

    /// Waits until there is a value that could not be decrypted.
    pub(super) async fn has_failed(&self) {
        while self.failed.samples().is_empty() {
            self.failed.news.notified().await;
        }
    }

    /// Returns whether a previously undecryptable value can now be decrypted. If so, clears all samples, since the
    /// values must be reread.
    pub(super) async fn has_recovered(&self) -> bool {
        let samples = self.failed.samples().clone();
        self.prepare(samples.iter().map(|(_, stored)| stored)).await;
        let recovered = samples.iter().any(|(key, stored)| self.try_decrypt(key, stored).is_ok());
        if recovered {
            self.failed.samples().clear();
        }
        recovered
    }

    fn note_failure(&self, key: &str, stored: &Bytes) {
        let mut samples = self.failed.samples();
        if samples.len() < MAX_SAMPLES && !samples.iter().any(|(known, value)| **known == *key && value == stored) {
            samples.push((key.into(), stored.clone()));
            drop(samples);
            self.failed.news.notify_one();
        }
    }

    /// Returns whether an earlier configuration had providers for this resource.
    pub(super) fn was_replaced(&self) -> bool {
        let current = self.encryption.current.load();
        self.names.iter().any(|name| current.replaced.contains(name))
    }

    fn providers(&self) -> Option<Arc<Vec<Provider>>> {
        let current = self.encryption.current.load();
        self.names.iter().find_map(|name| current.rules.get(name).cloned())
    }

    pub(super) async fn encrypt(&self, key: &str, value: Bytes) -> Result<Bytes, Error> {
        let providers = self.providers();
        let Some(provider) = providers.as_ref().and_then(|providers| providers.first()) else { return Ok(value) };
        let begun = Instant::now();
        let start = |prefix: &str| {
            let mut out = Vec::with_capacity(prefix.len() + value.len() + 128);
            out.extend_from_slice(prefix.as_bytes());
            out
        };
        let result = match provider {
            Provider::Identity => Ok(value),
            Provider::Local { prefix, cipher } => {
                let mut out = start(prefix);
                cipher.encrypt(key, &value, &mut out).map(|()| out.into()).map_err(DecryptError::from)
            }
            Provider::Kms { prefix, kms } => {
                let mut out = start(prefix);
                kms.encrypt(key, &value, &mut out).await.map(|()| out.into()).map_err(DecryptError::from)
            }
        };
        self.count(TO_STORAGE, Some(provider), result.as_ref().err(), begun);
        result.map_err(|error| Error::Unavailable(format!("the value of {key} cannot be encrypted: {error}")))
    }

    fn count(&self, direction: &str, provider: Option<&Provider>, error: Option<&DecryptError>, begun: Instant) {
        let prefix = match provider {
            None => "unknown",
            Some(Provider::Identity) => "identity",
            Some(Provider::Local { prefix, .. } | Provider::Kms { prefix, .. }) => prefix,
        };
        let code;
        let status = match error {
            None => OK,
            Some(DecryptError::Kms(KmsFailure { code: Some(known), .. })) => {
                code = net::grpc::code_name(*known);
                &code
            }
            Some(_) => NOT_GRPC,
        };
        self.encryption.metrics.transformed(&self.names[0], direction, prefix, status, begun.elapsed());
    }

    /// Prefetches the data keys of these values so that decryption does not block.
    pub(super) async fn prepare(&self, values: impl Iterator<Item = &Bytes> + Send) {
        let Some(providers) = self.providers() else { return };
        if !providers.iter().any(|provider| matches!(provider, Provider::Kms { .. })) {
            return;
        }
        let values: Vec<&Bytes> = values.collect();
        for provider in &*providers {
            if let Provider::Kms { kms, .. } = provider {
                kms.prepare(values.iter().filter_map(|value| provider.own(value))).await;
            }
        }
    }

    /// Returns the decrypted value, or a placeholder on failure.
    pub(super) fn decrypt(&self, key: &str, stored: Bytes) -> Bytes {
        self.decrypt_or(key, stored, |error| {
            if let Some(suppressed) = self.failed.may_log(Instant::now()) {
                tracing::error!(
                    key,
                    %error,
                    suppressed,
                    "failed to decrypt a stored object; check that --encryption-provider-config has its key"
                );
            }
        })
    }

    /// Like [`Rule::decrypt`], for a value from history, which a finished key rotation leaves unreadable.
    pub(super) fn decrypt_past(&self, key: &str, stored: Bytes) -> Bytes {
        self.decrypt_or(key, stored, |error| tracing::debug!(key, %error, "failed to decrypt a past version"))
    }

    fn decrypt_or(&self, key: &str, stored: Bytes, log: impl FnOnce(&str)) -> Bytes {
        // The store has already put a placeholder in place of a damaged value.
        if stored.starts_with(BROKEN) {
            return stored;
        }
        match self.try_decrypt(key, &stored) {
            Ok(None) => stored,
            Ok(Some(value)) => value.into(),
            Err(error) => {
                let error = advice::explain(&error, &stored);
                log(&error);
                self.note_failure(key, &stored);
                [BROKEN, error.as_bytes()].concat().into()
            }
        }
    }

    /// Decrypts a value. Returns `None` if it is stored as plaintext.
    pub(super) fn try_decrypt(&self, key: &str, stored: &[u8]) -> Result<Option<Vec<u8>>, DecryptError> {
        let identity = || match stored.starts_with(ENCRYPTED) {
            true => Err(DecryptError::Identity),
            false => Ok(None),
        };
        let Some(providers) = self.providers() else { return identity() };
        let (begun, mut failed) = (Instant::now(), None);
        for provider in &*providers {
            let Some(own) = provider.own(stored) else { continue };
            let result = match provider {
                Provider::Identity => identity(),
                Provider::Local { cipher, .. } => cipher.decrypt(key, own).map(Some).map_err(DecryptError::from),
                Provider::Kms { kms, .. } => kms.decrypt(key, own).map(Some).map_err(DecryptError::from),
            };
            // `identity` passes an encrypted value on, and an error from a matching key says more than its own.
            let passes_on = result.is_err() && matches!(provider, Provider::Identity);
            if !passes_on {
                self.count(FROM_STORAGE, Some(provider), result.as_ref().err(), begun);
            }
            match result {
                Ok(value) => return Ok(value),
                Err(_) if passes_on && failed.is_some() => {}
                Err(error) => failed = Some(error),
            }
        }
        let error = failed.unwrap_or(DecryptError::NoProvider);
        if matches!(error, DecryptError::NoProvider | DecryptError::Identity) {
            self.count(FROM_STORAGE, None, Some(&error), begun);
        }
        Err(error)
    }

    /// Returns whether a value would be stored differently if written now.
    pub(super) async fn is_stale(&self, key: &str, stored: &Bytes) -> bool {
        self.prepare(std::iter::once(stored)).await;
        let providers = self.providers();
        match providers.as_ref().and_then(|providers| providers.first()) {
            None | Some(Provider::Identity) => stored.starts_with(ENCRYPTED),
            Some(provider) => provider.own(stored).is_none_or(|own| match provider {
                Provider::Kms { kms, .. } => !kms.is_current(key, own),
                _ => false,
            }),
        }
    }

    pub(super) fn key_value(&self, stored: KeyValue) -> KeyValue {
        KeyValue { value: self.decrypt(&stored.key, stored.value), ..stored }
    }

    /// Decrypts the current value in a conflict error.
    pub(super) async fn told<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        match result {
            Err(Error::Conflict { current: Some(current) }) => {
                self.prepare(std::iter::once(&current.value)).await;
                Err(Error::Conflict { current: Some(Box::new(self.key_value(*current))) })
            }
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_log_is_rate_limited() {
        let (failed, now) = (Failed::default(), Instant::now());
        assert_eq!((0..100).filter_map(|_| failed.may_log(now)).collect::<Vec<_>>(), [0; MAX_LOGGED]);
        assert_eq!(failed.may_log(now + LOG_INTERVAL), Some(100 - MAX_LOGGED));
        assert_eq!(failed.may_log(now + LOG_INTERVAL), Some(0));
    }
}
