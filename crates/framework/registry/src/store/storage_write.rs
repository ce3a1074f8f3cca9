//! Replaces a stored custom resource, for a migration. Admission, validation and field management do not run.

use apimachinery::{
    Value, json,
    meta::{Meta, status::Status},
};
use bytes::Bytes;
use storage::KeyValue;

use super::{
    Lister,
    backend::{Put, Subject},
    guaranteed_update::Attempt,
};

impl Lister {
    /// Stores exactly `object` in place of a value from [`Lister::stored_page`], and returns the JSON that is served.
    ///
    /// # Errors
    /// 409 if the value has been changed or deleted, or its CRD has changed. Others if the object is too large or too
    /// deep, or the store fails.
    #[boxed::future]
    pub async fn replace_stored(&self, old: &KeyValue, object: &Value) -> Result<Bytes, Status> {
        let name = Meta::of(object).name();
        let subject = Subject { key: &old.key, name, verb: "update" };
        if json::is_deeper_than(object, json::max_depth()) {
            return Err(Status::bad_request(format!("the object exceeded max depth of {}", json::max_depth())));
        }
        let (stored, _) = self.form.encode_bare(object.clone()).map_err(|e| Status::internal_error(e.0))?;
        self.backend.check_headroom(self, &stored).map_err(|error| self.store_error(error, subject.verb, name))?;
        if self.is_outdated() {
            return Err(Status::stale(&self.group_resource(), name));
        }
        match self.backend.put(self, subject, Put::replacing(old.mod_revision, stored.clone())).await? {
            Attempt::Done(committed) => {
                self.form.with_revision(&stored, committed.revision).map_err(|e| Status::internal_error(e.0))
            }
            Attempt::Conflict(_) => Err(Status::stale(&self.group_resource(), name)),
            Attempt::Failed(_, status) => Err(*status),
        }
    }
}
