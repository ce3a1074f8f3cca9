//! Orders the creation of custom resources against the creation and deletion of their CRD, so that no object is stored
//! without one.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use apimachinery::{
    Value,
    meta::{GroupResource, status::Status},
};
use async_trait::async_trait;
use registry::{Reservation, Reserve};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// Why a closed gate refuses a create.
pub(super) const REFUSAL: &str = "create not allowed while custom resource definition is terminating";

/// Admits the creates of one CRD's objects on this server.
pub(crate) struct CreateGate {
    resource: GroupResource,
    closed: AtomicBool,
    /// Whether the CRD is no longer served. Another may have taken its name.
    retired: AtomicBool,
    /// Read-locked by each admitted create until the store has answered.
    in_flight: Arc<RwLock<()>>,
}

impl CreateGate {
    /// Creates an open gate.
    pub(super) fn new(resource: GroupResource) -> Arc<Self> {
        let (closed, retired) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(CreateGate { resource, closed, retired, in_flight: Arc::default() })
    }

    /// Sets whether creates are refused.
    pub(crate) fn set_closed(&self, closed: bool) {
        self.closed.store(closed, Ordering::SeqCst);
    }

    /// Sends creates back to be routed again, for good.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::SeqCst);
    }

    fn is_retired(&self) -> bool {
        self.retired.load(Ordering::SeqCst)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst) && !self.is_retired()
    }

    /// Waits for the creates that have been admitted.
    pub(crate) async fn drain(&self) {
        drop(self.in_flight.write().await);
    }

    /// Delays creates until the guard is dropped; `None` if some are in flight.
    pub(crate) fn pause(&self) -> Option<OwnedRwLockWriteGuard<()>> {
        self.in_flight.clone().try_write_owned().ok()
    }
}

#[async_trait]
impl Reserve for CreateGate {
    async fn reserve(
        &self,
        _new: &mut Value,
        old: Option<&Value>,
        _dry_run: bool,
    ) -> Result<Box<dyn Reservation>, Status> {
        if old.is_some() {
            return Ok(Box::new(Admitted { _in_flight: None }));
        }
        let in_flight = self.in_flight.clone().read_owned().await;
        // The gate was open when the request was routed. Only routing confirms a refusal against the store.
        if self.is_closed() || self.is_retired() {
            let text = format!("the definition of {} changed during the request", self.resource);
            return Err(Status::service_unavailable(text).with_retry_after(1));
        }
        Ok(Box::new(Admitted { _in_flight: Some(in_flight) }))
    }

    async fn release(&self, _object: &Value) {}
}

/// A write that has passed the gate. Dropping it ends the write.
struct Admitted {
    _in_flight: Option<OwnedRwLockReadGuard<()>>,
}

#[async_trait]
impl Reservation for Admitted {
    async fn commit(self: Box<Self>) {}

    async fn roll_back(self: Box<Self>) {}
}
