//! Allocation from finite pools (addresses, ports): reserved before a write and released if it fails.
//!
//! A leak is better than a double allocation: once a write may have reached the store, its reservation is rolled back
//! only if the store reports that it failed. The kind's repair task finds leaks.

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;
use storage::Revision;

use super::{
    Registry, Write,
    guaranteed_update::{Attempt, is_too_large},
};

/// The pools that a kind's objects allocate from.
#[async_trait]
pub trait Reserve: Send + Sync {
    /// Reserves what `new` needs beyond `old`, and writes the chosen values into it. Objects are in the storage
    /// version, as the client and admission left them. A dry run only checks.
    ///
    /// # Errors
    /// Returns the status for the client if a pool cannot satisfy the request.
    async fn reserve(
        &self,
        new: &mut Value,
        old: Option<&Value>,
        dry_run: bool,
    ) -> Result<Box<dyn Reservation>, Status>;

    /// Releases what a deleted object held.
    async fn release(&self, object: &Value);

    /// Reserves exactly what deleted objects held, before they are stored again. Returns an outcome for each, or none if
    /// the kind's objects hold nothing. A dry run only checks.
    ///
    /// # Errors
    /// A pool cannot tell. Nothing is then reserved.
    async fn reclaim(&self, _objects: &[Value], _dry_run: bool) -> Result<Vec<Reclaimed>, Status> {
        Ok(Vec::new())
    }

    /// Returns the subresource whose writes reserve; by default none, which is the resource itself.
    fn subresource(&self) -> &str {
        ""
    }
}

/// What a deleted object has got back, or why it cannot.
pub type Reclaimed = Result<Box<dyn Reservation>, String>;

/// The allocations reserved by one write.
#[async_trait]
pub trait Reservation: Send {
    /// Returns the states that immediately follow `object`, the one a create writes. Each is a status write by the
    /// server that watchers see like any other, and all are written together with the create. Called once only the
    /// store can still reject the create.
    async fn sequel(&mut self, _object: &Value) -> Vec<Value> {
        Vec::new()
    }

    /// Learns that the create may wait for its outcome until its deadline. Nothing that others wait for may stay locked.
    fn waits_in_doubt(&mut self) {}

    /// Receives the last revision once the object and its follow-up states are written.
    fn written(&mut self, _last: Revision) {}

    /// Keeps the reservation after a successful write, and releases what the object no longer needs.
    async fn commit(self: Box<Self>);

    /// Releases the reservation of a write that did not happen.
    async fn roll_back(self: Box<Self>);
}

/// A write's reservation, if its kind has pools.
pub(super) struct HeldReservation {
    reservation: Option<Box<dyn Reservation>>,
    /// Whether the write is in flight with an unknown outcome.
    in_doubt: bool,
}

impl HeldReservation {
    /// Marks the write as sent to the store.
    pub(super) fn writing(&mut self) {
        self.in_doubt = true;
    }

    /// Returns the states that follow a new object's initial one.
    pub(super) async fn sequel(&mut self, object: &Value) -> Vec<Value> {
        match &mut self.reservation {
            Some(reservation) => reservation.sequel(object).await,
            None => Vec::new(),
        }
    }

    /// Passes on that the store cannot yet tell the write's outcome.
    pub(super) fn waits_in_doubt(&mut self) {
        if let Some(reservation) = &mut self.reservation {
            reservation.waits_in_doubt();
        }
    }

    /// Records the last revision once everything is written.
    pub(super) fn written(&mut self, last: Revision) {
        if let Some(reservation) = &mut self.reservation {
            reservation.written(last);
        }
    }

    /// Records the answer to the write. Only a conflict or its size proves that it was not applied.
    pub(super) fn answered<T>(&mut self, answer: &Result<Attempt<T>, Status>) {
        if is_too_large(answer) || matches!(answer, Ok(Attempt::Conflict(_))) {
            self.in_doubt = false;
        }
    }

    /// Commits the reservation if the write happened, and rolls it back if it did not.
    pub(super) async fn commit_or_roll_back(mut self, done: bool) {
        let Some(reservation) = self.reservation.take() else { return };
        if done {
            reservation.commit().await;
        } else if !self.in_doubt {
            reservation.roll_back().await;
        }
    }
}

/// Handles a request that was canceled midway.
impl Drop for HeldReservation {
    fn drop(&mut self) {
        if let Some(reservation) = self.reservation.take()
            && !self.in_doubt
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(reservation.roll_back());
        }
    }
}

impl Registry {
    /// Reserves what the object needs.
    pub(super) async fn reserve(
        &self,
        write: &Write<'_>,
        new: &mut Value,
        old: Option<&Value>,
    ) -> Result<HeldReservation, Status> {
        let reservation = match &self.reserve {
            Some(pools) if write.subresource == pools.subresource() => {
                let reserved = pools.reserve(new, old, write.options.dry_run).await;
                // A pool gives its own faults a reason. Upstream gives none to a port that an object repeats.
                if reserved.as_ref().is_err_and(|error| error.reason.is_empty()) {
                    write.audit.blame(audit::Party::Client);
                }
                Some(reserved?)
            }
            _ => None,
        };
        Ok(HeldReservation { reservation, in_doubt: false })
    }

    /// See [`Reserve::reclaim`].
    #[boxed::future]
    pub async fn reclaim(&self, objects: &[Value], dry_run: bool) -> Result<Vec<Reclaimed>, Status> {
        match &self.reserve {
            Some(pools) => pools.reclaim(objects, dry_run).await,
            None => Ok(Vec::new()),
        }
    }

    /// Releases what a deleted object held.
    pub(super) async fn release(&self, object: &Value) {
        if let Some(pools) = &self.reserve {
            pools.release(object).await;
        }
    }
}
