//! Explains to administrators why one of the cluster's own credentials was refused.

use apimachinery::Str;

/// A refused credential that a stranger could not have made up.
#[derive(Debug)]
#[non_exhaustive]
pub struct Refusal {
    /// The user to whom it was issued.
    pub user: Str,
    /// Sentences that say why. They are constant, so they cannot quote the credential.
    pub cause: &'static str,
}

impl Refusal {
    /// Describes a refusal.
    pub fn new(user: impl Into<Str>, cause: &'static str) -> Self {
        Refusal { user: user.into(), cause }
    }
}
