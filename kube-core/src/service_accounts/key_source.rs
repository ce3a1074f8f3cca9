//! Sources of service account token keys: files or an external signer.

use std::{sync::Arc, time::Duration};

use apimachinery::Value;
use authn::{TokenError, jwt::Token};
use tokio::sync::SetOnce;

use super::{
    external::ExternalSigner,
    jwt,
    keys::{self, Keys},
};

/// How long a request waits for key generation.
const KEYS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long clients may cache file-based keys, in seconds.
const MAX_AGE: u64 = 3600;

/// The source of token signatures and verification keys.
#[derive(Clone)]
pub enum KeySource {
    /// Local signing with keys from files, which may become available after startup.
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
    /// Checks that one of the keys signed a token.
    ///
    /// # Errors
    /// The signature cannot be verified.
    pub(super) async fn check_signature(&self, token: &Token<'_>) -> Result<(), TokenError> {
        match self {
            KeySource::Files(keys) => {
                let not_ready = || TokenError::undecided("the keys of service account tokens are not ready");
                let keys = wait(keys).await.ok_or_else(not_ready)?;
                jwt::check_signature(token, keys).map_err(|why| TokenError::Invalid(why.to_owned()))
            }
            KeySource::External(signer) => {
                signer.check_signature(token).await.map_err(|why| TokenError::Invalid(why.to_owned()))
            }
        }
    }

    /// Signs a token with these claims.
    ///
    /// # Errors
    /// Signing fails.
    pub(super) async fn sign(&self, claims: &Value) -> Result<String, String> {
        match self {
            KeySource::Files(keys) => {
                let keys = wait(keys).await.ok_or("the signing key is not ready")?;
                let signer = keys.signer().ok_or("this server has no signing key")?;
                jwt::sign(signer, claims).map_err(str::to_owned)
            }
            KeySource::External(signer) => signer.sign(claims).await,
        }
    }

    /// Returns the public key information; `None` if the keys are not ready.
    pub(super) async fn published(&self) -> Option<Published> {
        match self {
            KeySource::Files(source) => {
                let keys = wait(source).await?;
                Some(Published { keys: keys.jwks(), algorithms: keys.algorithms(), max_age: MAX_AGE })
            }
            KeySource::External(signer) => {
                let current = signer.current();
                let public = || current.keys.iter().filter(|(_, excluded)| !excluded).map(|(key, _)| key);
                let max_age = current.refresh_at.saturating_duration_since(tokio::time::Instant::now()).as_secs();
                Some(Published { keys: keys::jwks(public()), algorithms: keys::algorithms(public()), max_age })
            }
        }
    }
}

/// Waits for the keys to become available.
async fn wait(keys: &SetOnce<Keys>) -> Option<&Keys> {
    if let Some(keys) = keys.get() {
        return Some(keys);
    }
    tokio::time::timeout(KEYS_TIMEOUT, keys.wait()).await.ok()
}
