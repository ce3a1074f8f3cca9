//! Shows admission the whole object, when versions of a resource lack some of its fields.
//!
//! A write through such a version keeps those fields. Converting the request's object would lose them, so a policy on
//! another version would judge an object other than the one that is stored.

use std::{fmt, sync::Arc};

use apimachinery::{Value, meta::status::Status};
use parking_lot::Mutex;

/// The versions of a resource, of which only the storage version is sure to hold a whole object.
pub trait PartialVersions: Send + Sync {
    /// Returns an object of any version as readers of `api_version` see it.
    fn view(&self, object: &Value, api_version: &str) -> Result<Value, Status>;

    /// Converts an object to the storage version. What its own version lacks comes from `base`, which is in any.
    fn merge(&self, object: &Value, base: Option<&Value>) -> Result<Value, Status>;
}

/// The objects of one write in any version, with the fields that the request's version lacks.
pub struct WholeObjects {
    versions: Arc<dyn PartialVersions>,
    /// The object before the write, as it is stored.
    old: Option<Value>,
    /// The new object in the request's version and in the storage version, once more than the request has shaped it.
    new: Mutex<Option<(Value, Value)>>,
}

impl WholeObjects {
    pub(crate) fn new(versions: Arc<dyn PartialVersions>, old: Option<&Value>) -> Self {
        WholeObjects { versions, old: old.cloned(), new: Mutex::default() }
    }

    /// Returns the object before the write in a version such as `example.com/v1`, or null for a create.
    ///
    /// # Errors
    /// That version cannot hold it.
    pub fn old_in(&self, api_version: &str) -> Result<Value, Status> {
        self.old.as_ref().map_or(Ok(Value::Null), |old| self.versions.view(old, api_version))
    }

    /// Returns the new object in a version, or null for a delete. `object` is the one that the plugin was called with.
    ///
    /// # Errors
    /// It does not convert.
    pub fn new_in(&self, api_version: &str, object: &Value) -> Result<Value, Status> {
        if object.is_null() { Ok(Value::Null) } else { self.versions.view(&self.whole(object)?, api_version) }
    }

    /// Adopts `changed`, an edited result of [`Self::new_in`]. Returns what must take the place of `object`.
    ///
    /// # Errors
    /// The result does not convert.
    pub fn mutate(&self, object: &Value, changed: &Value) -> Result<Value, Status> {
        self.replace(object, self.versions.merge(changed, Some(&self.whole(object)?))?)
    }

    /// Makes `whole` the new object, and returns it in the version of `object`.
    pub(crate) fn replace(&self, object: &Value, whole: Value) -> Result<Value, Status> {
        let shown = self.versions.view(&whole, object.str_at(&["apiVersion"]).unwrap_or_default())?;
        *self.new.lock() = Some((shown.clone(), whole));
        Ok(shown)
    }

    /// Returns the result of the last mutation in another version, in the storage version.
    pub(crate) fn mutated(&self) -> Option<Value> {
        self.new.lock().as_ref().map(|(_, whole)| whole.clone())
    }

    fn whole(&self, object: &Value) -> Result<Value, Status> {
        let known = self.new.lock().clone();
        match known {
            Some((shown, whole)) if shown == *object => Ok(whole),
            Some((_, whole)) => self.versions.merge(object, Some(&whole)),
            None => self.versions.merge(object, self.old.as_ref()),
        }
    }
}

impl fmt::Debug for WholeObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WholeObjects").finish_non_exhaustive()
    }
}
