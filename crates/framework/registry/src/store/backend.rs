//! The interface between the write path and the place where a resource's objects are: the server's store, or a
//! program's own [`External`] keeper.

use std::time::Duration;

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;
use bytes::Bytes;
use storage::{Error as StoreError, Expect, KeyValue, Revision, growth::Purpose};

use super::{
    Lister,
    backing::check_size,
    external::External,
    guaranteed_update::{Attempt, Current, Failure},
};

/// The object that a call is about.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) key: &'a str,
    /// The object's name and the request's verb, for errors.
    pub(super) name: &'a str,
    pub(super) verb: &'static str,
}

/// A compare-and-swap.
pub(super) struct Put {
    pub(super) value: Bytes,
    /// The states that follow in the same transaction. Only kinds with reservations have any.
    pub(super) then: Vec<Bytes>,
    pub(super) expect: Expect,
    pub(super) ttl: Option<Duration>,
}

impl Put {
    /// Replaces the object that has this revision.
    pub(super) fn replacing(revision: Revision, value: Bytes) -> Self {
        Put { value, then: Vec::new(), expect: Expect::Revision(revision), ttl: None }
    }
}

/// The result of a [`Put`].
pub(super) struct Committed {
    pub(super) revision: Revision,
    /// The revision of the last state that followed, or else the same.
    pub(super) last: Revision,
    /// The object's JSON, if the backend may have changed more than its revision.
    pub(super) json: Option<Bytes>,
}

/// A function that is shown objects, and can end that with an error.
pub(super) type Visitor<'a> = dyn FnMut(Value) -> Result<(), Status> + Send + 'a;

/// Where a resource's objects are.
#[async_trait]
pub(super) trait Backend: Send + Sync {
    /// Reads an object's latest state, bypassing any cache.
    async fn get(&self, lister: &Lister, subject: Subject<'_>) -> Result<Option<KeyValue>, Status>;

    /// Visits the latest state of the objects in a namespace, or of all if it is empty.
    async fn for_each(&self, lister: &Lister, namespace: &str, visit: &mut Visitor<'_>) -> Result<(), Status>;

    /// Creates or replaces an object.
    async fn put(&self, lister: &Lister, subject: Subject<'_>, put: Put) -> Result<Attempt<Committed>, Status>;

    /// Removes the object that has a revision, and returns the revision to report.
    async fn delete(&self, lister: &Lister, subject: Subject<'_>, at: Revision) -> Result<Attempt<Revision>, Status>;

    /// Returns whether a write that changes nothing for readers would change nothing in the backend either.
    async fn holds(
        &self,
        _lister: &Lister,
        _subject: Subject<'_>,
        _current: &Current,
        _value: &Bytes,
    ) -> Result<bool, Status> {
        Ok(true)
    }

    /// Refuses a value so large that the object could no longer be marked for deletion.
    fn check_headroom(&self, _lister: &Lister, _value: &[u8]) -> Result<(), StoreError> {
        Ok(())
    }

    /// See [`External::assume`].
    fn assume(&self, _sent: &Value) {}

    /// Returns the keeper that serves reads, unless the watch cache does.
    fn external(&self) -> Option<&dyn External> {
        None
    }
}

/// The lister's store.
pub(super) struct Stored;

impl Subject<'_> {
    fn failed(self, lister: &Lister, error: StoreError) -> Status {
        lister.store_error(error, self.verb, self.name)
    }

    pub(super) fn attempt<T>(self, lister: &Lister, written: Result<T, StoreError>) -> Result<Attempt<T>, Status> {
        match written {
            Ok(done) => Ok(Attempt::Done(done)),
            Err(StoreError::Conflict { current }) => Ok(Attempt::Conflict(current.map(|found| *found))),
            // A local store has not written what it refuses, so what was reserved for the object is released.
            Err(error @ StoreError::NoSpace(_)) if lister.store.delivered_revision().is_some() => {
                Err(self.failed(lister, error))
            }
            // etcd can apply the very write for which it reports its quota as exhausted.
            Err(error @ (StoreError::Timeout(_) | StoreError::NoSpace(_))) => {
                Ok(Attempt::Failed(Failure::Unconfirmed, Box::new(self.failed(lister, error))))
            }
            Err(error @ StoreError::TooLarge { .. }) => {
                Ok(Attempt::Failed(Failure::TooLarge, Box::new(self.failed(lister, error))))
            }
            Err(error) => Err(self.failed(lister, error)),
        }
    }
}

#[async_trait]
impl Backend for Stored {
    async fn get(&self, lister: &Lister, subject: Subject<'_>) -> Result<Option<KeyValue>, Status> {
        Ok(lister.store.get(subject.key).await.map_err(|error| subject.failed(lister, error))?.0)
    }

    async fn for_each(&self, lister: &Lister, namespace: &str, visit: &mut Visitor<'_>) -> Result<(), Status> {
        let snapshot = lister.current_in(namespace).await?;
        lister.objects(&snapshot, namespace).try_for_each(|object| visit(lister.decode(&object?.json())?))
    }

    async fn put(&self, lister: &Lister, subject: Subject<'_>, put: Put) -> Result<Attempt<Committed>, Status> {
        let Put { mut value, then, expect, ttl } = put;
        // If this finds another revision than the expected one, the write fails anyway.
        if lister.form.has_read_foreign()
            && matches!(expect, Expect::Revision(_))
            && let Some(found) = self.get(lister, subject).await?
        {
            value = lister.form.keeping_foreign(&value, &found.value);
        }
        let written = if then.is_empty() {
            let purpose = if subject.verb == "delete" { Purpose::Deletion } else { Purpose::current() };
            purpose.of(lister.store.put(subject.key, value, expect, ttl)).await.map(|revision| (revision, revision))
        } else {
            let all = lister.store.put_series(subject.key, value, then, expect).await;
            all.map(|all| (all.first().copied().unwrap_or(0), all.last().copied().unwrap_or(0)))
        };
        subject.attempt(lister, written.map(|(revision, last)| Committed { revision, last, json: None }))
    }

    async fn delete(&self, lister: &Lister, subject: Subject<'_>, at: Revision) -> Result<Attempt<Revision>, Status> {
        subject.attempt(lister, lister.store.delete(subject.key, at).await)
    }

    /// The cache may lag or an old key may encrypt the value, and one written in another version or with other defaults
    /// differs from what readers see. The object is then written, and the compare-and-swap decides.
    async fn holds(
        &self,
        lister: &Lister,
        subject: Subject<'_>,
        current: &Current,
        value: &Bytes,
    ) -> Result<bool, Status> {
        if !lister.form.is_verbatim() || !current.is_latest {
            let found = self.get(lister, subject).await?.filter(|found| found.mod_revision == current.revision);
            if !found
                .is_some_and(|found| lister.form.same(&found.value, &lister.form.keeping_foreign(value, &found.value)))
            {
                return Ok(false);
            }
        }
        Ok(!lister.store.is_stale(subject.key).await.map_err(|error| subject.failed(lister, error))?)
    }

    fn check_headroom(&self, lister: &Lister, value: &[u8]) -> Result<(), StoreError> {
        check_size(&lister.row, &*lister.store, value)
    }
}
