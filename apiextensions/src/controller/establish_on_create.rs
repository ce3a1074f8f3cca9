//! Accepts, establishes and serves a new CRD as part of the write that creates it.
//!
//! The controller's status updates for a new CRD are known before it is stored, so they are stored with it, as separate
//! writes in one commit. Serving starts before the commit, so no client can see the CRD as established and fail to find
//! the resource.

use std::sync::Arc;

use apimachinery::{Str, Value, codec::json, meta::status::Status};
use async_trait::async_trait;
use registry::{Reservation, Reserve};
use storage::Revision;
use tokio::sync::OwnedRwLockWriteGuard;

use super::{
    Controller,
    naming::{self, Step},
    state::SlotGuard,
};
use crate::{definition::Definition, serving::Served};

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
        // Until the other CRDs are loaded, their names would look free.
        let controller = (old.is_none() && !dry_run && self.0.loaded.initialized()).then(|| self.0.clone());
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
    slot: SlotGuard,
    /// Delays the creation of objects until the CRD is stored.
    paused: Option<OwnedRwLockWriteGuard<()>>,
    /// Whether the write is known to have either succeeded or not happened.
    settled: bool,
}

#[async_trait]
impl Reservation for Acceptance {
    async fn sequel(&mut self, definition: &Value) -> Vec<Value> {
        let Some(controller) = &self.controller else { return Vec::new() };
        let name = Str::from(definition.str_at(&["metadata", "name"]).unwrap_or(""));
        let slot = controller.slots.lock(&name).await;
        let (cache, key) = (controller.definitions.cache(), controller.definitions.key("", &name));
        if !slot.is_empty() || !cache.synced().is_ok_and(|snapshot| snapshot.get(&key).is_none()) {
            return Vec::new(); // the store will conflict too, or the old one is not yet cleaned up
        }
        let mut taken = Taken { controller: controller.clone(), name, slot, paused: None, settled: false };
        let states = taken.states(definition);
        if let Some(last) = states.last() {
            taken.serve(last);
        }
        self.taken = Some(taken);
        states
    }

    /// Leaves the CRD to the controller, which follows all CRDs in one task and would wait for this one's lock.
    fn waits_in_doubt(&mut self) {
        self.taken = None;
    }

    fn written(&mut self, _last: Revision) {
        // The sync that follows makes up for status updates that a remote store did not take.
        if let Some(taken) = &mut self.taken {
            taken.settled = true;
        }
    }

    async fn commit(mut self: Box<Self>) {
        // Dropping is enough: the write has already been recorded as complete.
    }

    async fn roll_back(mut self: Box<Self>) {
        if let Some(taken) = &mut self.taken {
            taken.controller.forget(&taken.name, &mut taken.slot);
            taken.settled = true;
        }
    }
}

impl Taken {
    /// Returns the CRD's state after each write.
    fn states(&self, definition: &Value) -> Vec<Value> {
        let names = self.controller.claim(&self.name, definition);
        let (mut states, mut current) = (Vec::new(), definition.clone());
        while states.len() < MAX_WRITES
            && let Step::Write(edit) = naming::next(&current, &names)
        {
            edit(&mut current);
            states.push(current.clone());
        }
        states
    }

    fn serve(&mut self, definition: &Value) {
        let Controller { dependencies, tables, .. } = &*self.controller;
        let text = json::encode(definition).into();
        if let Some(served) = Served::new(Definition(definition), None, &text, None, dependencies) {
            self.paused = served.creates().pause();
            tables.set(&served);
            self.slot.served = Some(served);
        }
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        if self.settled {
            return;
        }
        // The request was canceled mid-write, or the store could not report the outcome.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (controller, name) = (self.controller.clone(), self.name.clone());
            runtime.spawn(async move { controller.sync(&name).await });
        }
    }
}
