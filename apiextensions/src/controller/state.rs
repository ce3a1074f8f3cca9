//! The controller's per-CRD state.

use std::{
    collections::HashMap,
    ops::{Deref, DerefMut},
    sync::Arc,
};

use apimachinery::Str;
use parking_lot::Mutex;
use storage::Epoch;
use tokio::sync::OwnedMutexGuard;

use super::cleanup::Running;
use crate::serving::Served;

/// The state of one CRD. Only its holder may change what is served.
#[derive(Default)]
pub(super) struct Slot {
    /// The revision that is served; 0 for none.
    pub(super) observed: u64,
    /// The last revision that needed no write; 0 for none.
    pub(super) synced: u64,
    /// The store's epoch that both revisions belong to. They are forgotten when it ends.
    pub(super) epoch: Epoch,
    /// The versions that the CRD asks to have served.
    pub(super) versions: Vec<Str>,
    /// The served resource.
    pub(super) served: Option<Served>,
    /// Whether the served resource's CRD has been seen waiting for its cleanup.
    pub(super) terminating: bool,
    /// The removal of the objects.
    pub(super) cleanup: Option<Running>,
}

impl Slot {
    pub(super) fn is_empty(&self) -> bool {
        self.observed == 0 && self.served.is_none()
    }
}

/// The slots, by CRD name.
#[derive(Clone, Default)]
pub(super) struct Slots(Arc<Mutex<HashMap<Str, Arc<tokio::sync::Mutex<Slot>>>>>);

/// Exclusive access to a slot. An empty slot is dropped with its last guard.
pub(super) struct SlotGuard {
    slots: Slots,
    name: Str,
    slot: OwnedMutexGuard<Slot>,
}

impl Slots {
    /// Locks a CRD's slot, creating it if needed.
    pub(super) async fn lock(&self, name: &str) -> SlotGuard {
        let name = Str::from(name);
        let slot = self.0.lock().entry(name.clone()).or_default().clone();
        let mut slot = slot.lock_owned().await;
        if slot.epoch.is_over() {
            (slot.observed, slot.synced) = (0, 0);
        }
        SlotGuard { slots: self.clone(), name, slot }
    }

    /// Returns all names.
    pub(super) fn names(&self) -> Vec<Str> {
        self.0.lock().keys().cloned().collect()
    }
}

impl Deref for SlotGuard {
    type Target = Slot;

    fn deref(&self) -> &Slot {
        &self.slot
    }
}

impl DerefMut for SlotGuard {
    fn deref_mut(&mut self) -> &mut Slot {
        &mut self.slot
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let mut all = self.slots.0.lock();
        // Two references, the map's and this one, mean that nobody is waiting.
        if self.slot.is_empty() && Arc::strong_count(OwnedMutexGuard::mutex(&self.slot)) <= 2 {
            all.remove(&self.name);
        }
    }
}
