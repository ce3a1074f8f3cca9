//! Tokens with verified signatures. They are cached, since a client sends the same token with every request.

use std::sync::Arc;

use apimachinery::Str;
use auth::User;
use aws_lc_rs::digest;

use super::{claims::Validity, legacy::Legacy, lookup::BoundObjects, notes::Noted};

/// A token whose signature has been verified. Its validity must still be checked on each use.
pub(super) struct Verified {
    /// The generation of the keys just before the signature was checked.
    pub(super) key_generation: u64,
    pub(super) user: Arc<User>,
    /// The token's audiences.
    pub(super) audiences: Vec<Str>,
    /// The audiences that it shares with this server.
    pub(super) own_audiences: Arc<[Str]>,
    pub(super) validity: Validity,
    /// Objects that must exist.
    pub(super) bound: Arc<BoundObjects>,
    /// The secret that must hold the token.
    pub(super) legacy: Option<Legacy>,
    /// Properties to report on use.
    pub(super) noted: Noted,
}

/// The number of verified tokens that are kept.
pub(super) const CAPACITY: usize = 4096;
/// The longest token that is kept, in bytes. A pod's has about 1,300, but its requester may add any audiences.
pub(super) const MAX_KEPT_TOKEN: usize = 4096;

/// A token's hash. The token itself is not stored.
pub(super) type Fingerprint = [u8; 32];

/// Hashes a token.
pub(super) fn fingerprint(token: &str) -> Fingerprint {
    let hash = digest::digest(&digest::SHA256, token.as_bytes());
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}
