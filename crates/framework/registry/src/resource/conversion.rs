//! Conversion between versions of a resource.

use std::sync::Arc;

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;

/// A pure converter between a served version and the storage version. It preserves everything that the storage version
/// can represent.
pub trait Conversion: Send + Sync {
    /// Converts from the storage version to the served one, including apiVersion.
    #[allow(
        clippy::wrong_self_convention,
        reason = "`from` and `to` are the two directions, and both need the converter"
    )]
    fn from_storage(&self, object: Value) -> Value;
    /// Converts from the served version to the storage one, including apiVersion.
    fn to_storage(&self, object: Value) -> Value;

    /// Applies the computed defaults to an object of the served version, given those of the storage version.
    fn with_defaults(&self, object: Value, default: &dyn Fn(&mut Value)) -> Value {
        let mut stored = self.to_storage(object);
        default(&mut stored);
        self.from_storage(stored)
    }

    /// Adds what readers of the served version see, but [`Conversion::with_defaults`] leaves out because it would be stored.
    #[doc(hidden)]
    fn add_derived(&self, _object: &mut Value) {}

    /// Returns a warning if upstream refuses a webhook's patch of the served version by mistake.
    #[doc(hidden)]
    fn mutation_warning(&self, _before: &Value, _patched: &Value) -> Option<&'static str> {
        None
    }

    /// Returns whether a round trip through the served version can alter a stored object, such as the order of a list.
    #[doc(hidden)]
    fn is_lossy(&self) -> bool {
        false
    }

    /// Returns whether the two versions differ only in name.
    fn renames(&self) -> bool {
        false
    }

    /// Converts from the served version toward another served one, to compare the fields set through each.
    fn to_sibling(&self, object: Value) -> Value {
        self.to_storage(object)
    }

    /// Completes that conversion, into the served version.
    #[allow(clippy::wrong_self_convention, reason = "as above")]
    fn from_sibling(&self, object: Value) -> Value {
        self.from_storage(object)
    }
}

/// A converter that calls a remote server, and so may be slow or fail.
#[async_trait]
pub trait RemoteConversion: Send + Sync {
    /// Converts objects to `api_version` (`example.com/v1`), preserving order. None is in that version yet, and the
    /// caller bounds their number. Each result has the right kind and version, is the same object and fits the schema's
    /// shape; anything else is an error.
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status>;

    /// Like [`RemoteConversion::convert`], but the results keep what the schema of `api_version` does not declare.
    async fn convert_unpruned(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        self.convert(objects, api_version).await
    }

    /// Like [`RemoteConversion::convert_unpruned`], for objects that the server has made up. The webhook may refuse
    /// them, so the call does not count for its health.
    async fn probe(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        self.convert_unpruned(objects, api_version).await
    }

    /// Returns what is known of the webhook that converts, if one does.
    fn webhook_health(&self) -> Option<outbound::WebhookHealth> {
        None
    }

    /// Returns the recent calls of its webhook, if it has one.
    #[doc(hidden)]
    fn webhook_outcomes(&self) -> Option<histograms::recent::Outcomes> {
        None
    }
}

/// The converter for a row's objects.
#[derive(Clone)]
pub enum Converter {
    /// A local conversion, synchronous and infallible.
    Rule(Arc<dyn Conversion>),
    /// A remote conversion.
    Remote(Arc<dyn RemoteConversion>),
}
