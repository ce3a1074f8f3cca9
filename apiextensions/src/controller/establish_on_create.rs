//! Accepts, establishes and serves a new CRD as part of the write that creates it.
//!
//! The controller's status updates for a new CRD are known before it is stored, so they are stored with it, as separate
//! writes in one commit. Serving starts before the commit, so no client can see the CRD as established and fail to find
//! the resource.

use std::sync::Arc;

use apimachinery::{Str, Value, meta::status::Status};
use async_trait::async_trait;
use registry::{Reservation, Reserve};
use storage::Revision;
use tokio::sync::OwnedMutexGuard;

use super::{
    Controller,
    naming::{self, Step},
    state::Slot,
};

/// The maximum number of writes that follow a CRD's initial one.
const MAX_WRITES: usize = 8;

/// Accepts new definitions.
pub(crate) struct Acceptances(pub(crate) Arc<Controller>);

#[async_trait]
impl Reserve for Acceptances {
    async fn reserve(
        &self,
        _new: &mut Value,
        old: Option<&Value>,
        dry_run: bool,
    ) -> Result<Box<dyn Reservation>, Status> {
        let controller = (old.is_none() && !dry_run).then(|| self.0.clone());
        Ok(Box::new(Acceptance { controller, taken: None }))
    }

    /// Does nothing: the controller detects deleted CRDs itself.
    async fn release(&self, _definition: &Value) {}
}

/// The reservation for one new CRD.
struct Acceptance {
    /// None for writes this does not apply to.
    controller: Option<Arc<Controller>>,
    taken: Option<Taken>,
}

struct Taken {
    controller: Arc<Controller>,
    name: Str,
    /// The lock that gives exclusive access to the CRD.
    slot: OwnedMutexGuard<Slot>,
    /// Whether the write is known to have either succeeded or not happened.
    settled: bool,
}

#[async_trait]
impl Reservation for Acceptance {
    async fn sequel(&mut self, definition: &Value) -> Vec<Value> {
        let Some(controller) = &self.controller else { return Vec::new() };
        let name = Str::from(definition.str_at(&["metadata", "name"]).unwrap_or(""));
        let slot = controller.slots.get(&name).lock_owned().await;
        if !slot.is_empty() || controller.crds.get(&name).is_some() {
            return Vec::new(); // the store will conflict too, or the old one is not yet cleaned up
        }
        let mut taken = Taken { controller: controller.clone(), name, slot, settled: false };
        let states = taken.states(definition);
        if let Some(last) = states.last() {
            taken.serve(last);
        }
        self.taken = Some(taken);
        states
    }

    fn written(&mut self, last: Revision) {
        if let Some(taken) = &mut self.taken {
            taken.slot.revision = last;
            taken.settled = true;
        }
    }

    async fn commit(mut self: Box<Self>) {
        // Dropping is enough: the write has already been recorded as complete.
    }

    async fn roll_back(mut self: Box<Self>) {
        if let Some(taken) = &mut self.taken {
            taken.controller.forget(&taken.name, &mut taken.slot);
            taken.controller.slots.forget(&taken.name);
            taken.settled = true;
        }
    }
}

impl Taken {
    /// Returns the CRD's state after each write.
    fn states(&self, definition: &Value) -> Vec<Value> {
        let claim = self.controller.claims.claim(&self.name, definition);
        let (mut states, mut current) = (Vec::new(), definition.clone());
        while states.len() < MAX_WRITES
            && let Step::Write(edit) = naming::next(&current, &claim.names)
        {
            edit(&mut current);
            states.push(current.clone());
        }
        states
    }

    fn serve(&mut self, definition: &Value) {
        self.controller.crds.announce(&self.name, definition.clone());
        // None of its objects predates the store's current revision.
        let revision = self.controller.definitions.cache().latest().revision();
        self.controller.serve(&self.name, &mut self.slot, definition, revision);
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.controller.crds.arrived(&self.name);
        if self.settled {
            return;
        }
        // The request was canceled mid-write, or the store could not report the outcome.
        self.slot.revision = 0;
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (controller, name) = (self.controller.clone(), self.name.clone());
            runtime.spawn(async move { controller.sync(&name).await });
        }
    }
}
