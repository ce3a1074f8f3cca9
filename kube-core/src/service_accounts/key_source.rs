//! Sources of service account token keys: files or an external signer.

use std::sync::Arc;

use apimachinery::Value;
use authn::{TokenError, jwt::Token};
use tokio::sync::SetOnce;

use super::{
    external::ExternalSigner,
    jwt,
    keys::{self, Keys},
};

/// How long clients may cache file-based keys, in seconds.
const MAX_AGE: u64 = 3600;

/// The source of token signatures and verification keys.
#[derive(Clone)]
pub enum KeySource {
    /// Local signing with keys from files, which may become available after startup. A request waits for them until
    /// its own deadline, since a busy machine may take long to generate one.
    Files(Arc<SetOnce<Keys>>),
    /// An external signer process (`--service-account-signing-endpoint`).
    External(Arc<ExternalSigner>),
}

/// Public information about the keys.
pub(super) struct Published {
    /// The keys as a JSON Web Key Set.
    pub(super) keys: Value,
    pub(super) algorithms: Vec<&'static str>,
    /// Cache lifetime in seconds.
    pub(super) max_age: u64,
}

impl KeySource {
    /// Returns a number that changes whenever a key is withdrawn. A signature that was checked earlier then proves nothing.
    pub(super) fn generation(&self) -> u64 {
        match self {
            KeySource::Files(_) => 0,
            KeySource::External(signer) => signer.generation(),
        }
    }

    /// Checks that one of the keys signed a token.
    ///
    /// # Errors
    /// The signature cannot be verified.
    pub(super) async fn check_signature(&self, token: &Token<'_>) -> Result<(), TokenError> {
        match self {
            KeySource::Files(keys) => {
                jwt::check_signature(token, keys.wait().await).map_err(|why| TokenError::Invalid(why.to_owned()))
            }
            KeySource::External(signer) => {
                signer.check_signature(token).await.map_err(|why| TokenError::Invalid(why.to_owned()))
            }
        }
    }

    /// Returns whether the key that a token names has signed it, or `None` if that key is unknown. Fetches no keys.
    pub(super) fn has_signed(&self, token: &Token<'_>) -> Option<bool> {
        let id = token.key_id();
        match self {
            KeySource::Files(keys) => keys.get()?.candidates(id).map(|key| token.is_signed_by(key)).max(),
            KeySource::External(signer) => signer.current().of(id).map(|(key, _)| token.is_signed_by(key)).max(),
        }
    }

    /// Signs a token with these claims.
    ///
    /// # Errors
    /// Signing fails.
    pub(super) async fn sign(&self, claims: &Value) -> Result<String, String> {
        match self {
            KeySource::Files(keys) => {
                let signer = keys.wait().await.signer().ok_or("this server has no signing key")?;
                jwt::sign(signer, claims).map_err(str::to_owned)
            }
            KeySource::External(signer) => signer.sign(claims).await,
        }
    }

    /// Returns the public key information.
    pub(super) async fn published(&self) -> Published {
        match self {
            KeySource::Files(source) => {
                let keys = source.wait().await;
                Published { keys: keys.jwks(), algorithms: keys.algorithms(), max_age: MAX_AGE }
            }
            KeySource::External(signer) => {
                let current = signer.current();
                let public = || current.keys.iter().filter(|(_, excluded)| !excluded).map(|(key, _)| key);
                let max_age = current.refresh_at.saturating_duration_since(tokio::time::Instant::now()).as_secs();
                Published { keys: keys::jwks(public()), algorithms: keys::algorithms(public()), max_age }
            }
        }
    }
}
