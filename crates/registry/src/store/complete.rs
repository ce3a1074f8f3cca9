//! A kind's own last step of a write, which sees the object in the storage version.

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;

use super::Write;

/// The object that an update replaces.
#[derive(Clone, Copy, Debug)]
pub struct Previous<'a> {
    /// The object in the request's version.
    pub shown: &'a Value,
    /// The object as it is stored, in whichever version.
    pub stored: &'a Value,
}

/// Turns the object of a write into the one to store. It runs between the strategy's validation and validating
/// admission.
#[async_trait]
pub trait Complete: Send + Sync {
    /// Returns `new`, which is in the request's version, in the storage version, or refuses it.
    async fn complete(&self, write: &mut Write<'_>, new: &Value, old: Option<Previous<'_>>) -> Result<Value, Status>;
}
