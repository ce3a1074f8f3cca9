//! When a user's access began. A read of the past must not show versions that were gone by then.

use std::sync::{Arc, Weak};

use apimachinery::meta::status::Status;
use async_trait::async_trait;
use auth::{Attributes, User};
use parking_lot::RwLock;
use registry::Lister;
use server_local::ServerLocal;
use storage::Revision;

/// An authorizer whose policy is in the store, so that each permission began at a revision.
#[async_trait]
pub trait AccessHistory: Send + Sync {
    /// Returns whether the revisions of a resource can be compared with those of the policy.
    fn shares_revisions_with(&self, resource: &Lister) -> bool;

    /// Returns the last write to the longest unchanged grant that allows a request. Access began with that write or
    /// earlier. This reads only caches, and returns `None` if they have no such grant.
    fn unchanged_since(&self, attributes: &Attributes<'_>) -> Option<Revision>;

    /// Returns the revision since which a request has been allowed without interruption, if that is after `revision`.
    /// Returns `None` too if an authorizer without a history allows the request.
    async fn began_after(&self, attributes: &Attributes<'_>, revision: Revision) -> Result<Option<Revision>, Status>;
}

static HISTORY: ServerLocal<RwLock<Option<Weak<dyn AccessHistory>>>> = ServerLocal::new(RwLock::default);

/// Sets the server's history of access. Without one, reads are not checked.
pub fn set(history: Weak<dyn AccessHistory>) {
    *HISTORY.get().write() = Some(history);
}

/// Returns the history that limits a user's reads of the past, if there is one.
pub(crate) fn of(user: &User) -> Option<Arc<dyn AccessHistory>> {
    if user.in_group(User::MASTERS) {
        return None;
    }
    HISTORY.get().read().as_ref()?.upgrade()
}

/// Returns the 410 for a read that would show a version from before the user's access.
pub(crate) fn expired() -> Status {
    Status::expired("too old resource version: an object was replaced or deleted before your access began")
}
