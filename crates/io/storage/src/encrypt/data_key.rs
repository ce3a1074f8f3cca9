//! Data keys, which encrypt values and are themselves decrypted by a KMS plugin.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use aws_lc_rs::hkdf;

use super::{
    error::{CipherError, KmsError, ObjectError},
    keys::{self, Cipher, random},
};
use crate::tally::{DATA_KEY_FAILURES, DATA_KEYS};

/// The size in bytes of a new data key, of the salt preceding a value, and of a key derived from a seed and salt.
pub(super) const SEED: usize = 32;

/// The `source_type` values of a stored object: a plain data key and a seed.
pub(super) const TYPE_KEY: i32 = 0;
pub(super) const TYPE_SEED: i32 = 1;

/// A data key.
pub(super) enum DataKey {
    /// A key used directly, as written by servers that predate seeds.
    Plain(Cipher),
    /// A seed from which each value's key is derived with the value's salt.
    Seed(Vec<u8>),
}

impl DataKey {
    pub(super) fn new(bytes: Vec<u8>, source_type: i32) -> Result<DataKey, KmsError> {
        match source_type {
            TYPE_KEY => Ok(DataKey::Plain(Cipher::gcm(&bytes)?)),
            TYPE_SEED if (SEED..=64).contains(&bytes.len()) => Ok(DataKey::Seed(bytes)),
            TYPE_SEED => Err(ObjectError::Seed(bytes.len()).into()),
            other => Err(ObjectError::SourceType(other).into()),
        }
    }

    fn decrypt(&self, path: &str, data: &[u8]) -> Result<Vec<u8>, KmsError> {
        match self {
            DataKey::Plain(key) => Ok(key.decrypt(path, data)?),
            DataKey::Seed(seed) => {
                let (salt, text) = data.split_at_checked(SEED).ok_or(CipherError::TooShort)?;
                Ok(derive(seed, salt)?.decrypt(path, text)?)
            }
        }
    }
}

/// Generates a data key: a per-value key or a seed. Success or failure is counted regardless of the plugin's result.
pub(super) fn new_key() -> keys::Result<[u8; SEED]> {
    counted(random)
}

fn counted<T>(make: impl FnOnce() -> keys::Result<T>) -> keys::Result<T> {
    let begun = Instant::now();
    let made = make();
    match made {
        Ok(_) => DATA_KEYS.note(begun.elapsed().as_secs_f64()),
        Err(_) => DATA_KEY_FAILURES.add(),
    }
    made
}

/// A cached data key.
pub(super) struct Kept {
    key: DataKey,
    /// Whether the key has decrypted a value or was generated locally. Otherwise the plugin's response is unverified.
    fits: AtomicBool,
}

impl Kept {
    /// Wraps a locally generated key.
    pub(super) fn own(key: DataKey) -> Arc<Self> {
        Arc::new(Kept { key, fits: AtomicBool::new(true) })
    }

    /// Wraps a key decrypted by the plugin.
    pub(super) fn told(key: DataKey) -> Arc<Self> {
        Arc::new(Kept { key, fits: AtomicBool::new(false) })
    }

    /// Decrypts a value.
    pub(super) fn decrypt(&self, path: &str, data: &[u8]) -> Result<Vec<u8>, KmsError> {
        let value = self.key.decrypt(path, data)?;
        self.fits.store(true, Relaxed);
        Ok(value)
    }

    /// Returns whether the key is known to be correct.
    pub(super) fn fits(&self) -> bool {
        self.fits.load(Relaxed)
    }
}

/// Derives a value's key from a seed and a salt (the expand step of HKDF-SHA256).
pub(super) fn derive(seed: &[u8], salt: &[u8]) -> Result<Cipher, KmsError> {
    struct Length;
    impl hkdf::KeyType for Length {
        fn len(&self) -> usize {
            SEED
        }
    }
    let mut key = [0; SEED];
    let seed = hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, seed);
    let made = seed.expand(&[salt], Length).and_then(|made| made.fill(&mut key));
    made.map_err(|_| KmsError::Derivation)?;
    Ok(Cipher::gcm(&key)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_is_counted_and_one_that_could_not_be_made_is_a_failure() {
        // No other test in this crate generates a data key.
        let seen = || (DATA_KEYS.read().counts.iter().sum::<u64>(), DATA_KEY_FAILURES.get());
        let before = seen();
        let (one, other) = (new_key().expect("a key"), new_key().expect("a key"));
        assert_ne!(one, other);
        assert_eq!(seen(), (before.0 + 2, before.1));
        assert_eq!(counted(|| Err::<(), _>(CipherError::NoRandom)), Err(CipherError::NoRandom));
        assert_eq!(seen(), (before.0 + 2, before.1 + 1));
    }
}
