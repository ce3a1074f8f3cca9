//! Service account tokens: issuance, verification, and key publication for external verifiers.

mod attestations;
mod claims;
mod discovery;
mod external;
mod external_metrics;
mod jwt;
mod key_source;
mod keys;
mod legacy;
mod lookup;
mod notes;
mod refusal;
mod request;
mod tracking;
mod verified;
mod verify;

use std::sync::Arc;

use apimachinery::Str;
pub(crate) use discovery::endpoints as discovery_endpoints;
pub use external::{ExternalSigner, SignerError};
pub use key_source::KeySource;
pub use keys::{KeyFault, KeyFileError, Keys};
pub use lookup::Lookup;
pub(crate) use request::TokenRequests;
pub(crate) use tracking::task as track;
pub use verify::Verifier;

/// Settings for issuing and verifying tokens.
#[derive(Clone)]
pub struct TokenSettings {
    /// Accepted issuers; the first is used for signing. Never empty.
    pub issuers: Vec<Str>,
    /// The audiences of this server's own tokens.
    pub audiences: Arc<[Str]>,
    /// The source of signing and verification keys.
    pub keys: KeySource,
    /// The advertised URI of the public keys; empty means this server's own address.
    pub jwks_uri: Str,
    /// Maximum token lifetime in seconds; 0 means no limit.
    pub max_expiration_seconds: i64,
    /// Extended lifetime of pod tokens in seconds, overriding a shorter request; `None` uses the requested lifetime.
    pub extended_seconds: Option<i64>,
    /// Whether a secret-based token is compared with its secret.
    pub lookup: bool,
}

/// Returns a service account's username.
pub(crate) fn username(namespace: &str, name: &str) -> String {
    format!("system:serviceaccount:{namespace}:{name}")
}
