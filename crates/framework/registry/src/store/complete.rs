//! A kind's own last step of a write, which sees the object in the storage version.

use std::sync::Arc;

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;

use super::{Registry, Write, lossy::LossyVersion};
use crate::{
    admission::{PartialVersions, WholeObjects},
    resource::Resource,
};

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
    /// If admission has `mutated` the whole object, what the request's version lacks comes from that, and not from the
    /// old one.
    async fn complete(
        &self,
        write: &mut Write<'_>,
        new: &Value,
        old: Option<Previous<'_>>,
        mutated: Option<&Value>,
    ) -> Result<Value, Status>;

    /// Returns the kind's versions, if this step keeps fields that some of them lack.
    fn partial_versions(&self) -> Option<Arc<dyn PartialVersions>> {
        None
    }
}

impl Registry {
    /// Returns what admission needs to see a write in other versions. `old` is the object as it is stored.
    pub(super) fn whole_objects(&self, row: &Resource, old: Option<&Value>) -> Option<Arc<WholeObjects>> {
        let versions = match &self.complete {
            Some(step) => step.partial_versions()?,
            None => Arc::new(LossyVersion::of(row)?),
        };
        Some(Arc::new(WholeObjects::new(versions, old)))
    }

    /// Returns an admitted object in the version that its rules apply to: the storage version for a built-in kind, and
    /// the request's for any other. `whole` is the object in the storage version, if admission has had it in that.
    pub(super) async fn in_version_of_rules(
        &self,
        row: &Resource,
        object: Value,
        whole: Option<&Value>,
    ) -> Result<Value, Status> {
        match LossyVersion::of(row).zip(whole) {
            Some((version, whole)) => Ok(version.to_storage(object, whole)),
            None if self.row.built_in => self.in_stored_version(row, object).await,
            None => Ok(object),
        }
    }

    /// Makes a completed object the one that validating admission sees. `shown` is in the request's version.
    pub(super) fn show_completed(
        &self,
        shown: &mut Value,
        completed: &Value,
        old: Option<&Value>,
    ) -> Result<Option<Arc<WholeObjects>>, Status> {
        let whole = self.whole_objects(&self.row, old);
        *shown = match &whole {
            Some(whole) => whole.replace(shown, completed.clone())?,
            None if shown.get("apiVersion") == completed.get("apiVersion") => completed.clone(),
            None => return Ok(None),
        };
        Ok(whole)
    }
}
