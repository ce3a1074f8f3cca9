//! What a request asks an update to do to an object.

use apimachinery::{Value, meta::status::Status, schema::Notation};
use async_trait::async_trait;

/// Computes an object's new state from its current one. Called again for each newer state.
#[async_trait]
pub trait Change: Send + Sync {
    /// Returns the new state, decoded and defaulted, in the request version. `current` is `None` if the object does not
    /// exist; a change that cannot create it then returns `None`.
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status>;

    /// Returns whether the last error of [`Change::apply`] is the client's mistake, even if its code is 500.
    fn is_client_error(&self) -> bool {
        false
    }

    /// Returns whether the change tracks field managers itself, as server-side apply does.
    fn tracks_fields(&self) -> bool {
        false
    }

    /// Returns what decoding has dropped from the last result of [`Change::apply`].
    fn notation(&self) -> Notation {
        Notation::default()
    }

    /// Returns the change's document, if it is a JSON merge patch.
    fn merge_patch(&self) -> Option<&Value> {
        None
    }

    /// Returns the Scale from which [`Change::apply`] has made its last result, for a write through that subresource.
    fn scale(&self) -> Option<Value> {
        None
    }

    /// Checks that a missing object may be created, once it is known to be valid.
    async fn may_create(&self) -> Result<(), Status> {
        Ok(())
    }

    /// Checks and completes the new state of an existing object, once mutating admission has run.
    fn admitted(&self, _new: &mut Value, _current: &Value) -> Result<(), Status> {
        Ok(())
    }

    /// Returns the version in the request's path, if the write may go through the row of another.
    fn requested_version(&self) -> Option<&str> {
        None
    }

    /// Returns whether the new state is the client's document as is (PUT), rather than derived from the current state.
    fn replaces(&self) -> bool {
        false
    }

    /// Returns whether upstream compacts the text of raw extensions that the change leaves alone.
    fn compacts_raw_text(&self) -> bool {
        !self.replaces()
    }
}

/// Replaces the whole object (PUT).
pub struct Replace(pub Value);

#[async_trait]
impl Change for Replace {
    async fn apply(&self, current: Option<&Value>, _warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        Ok(current.map(|_| self.0.clone()))
    }

    fn replaces(&self) -> bool {
        true
    }
}

/// Replaces the object, or creates it if it does not exist (PUT on kinds that allow it).
pub struct ReplaceOrCreate(pub Value);

#[async_trait]
impl Change for ReplaceOrCreate {
    async fn apply(&self, _current: Option<&Value>, _warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        Ok(Some(self.0.clone()))
    }

    fn replaces(&self) -> bool {
        true
    }
}
