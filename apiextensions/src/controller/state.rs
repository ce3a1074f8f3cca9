//! The controller's per-CRD state.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use apimachinery::Str;

use crate::serving::Served;

/// The state of one CRD. Only its holder may act on the CRD.
#[derive(Default)]
pub(super) struct Slot {
    /// The last fully synced revision; 0 for none.
    pub(super) revision: u64,
    /// The served resource.
    pub(super) served: Option<Served>,
    /// The uid of the definition whose objects are being removed.
    pub(super) clearing: Option<Str>,
}

impl Slot {
    pub(super) fn is_empty(&self) -> bool {
        self.revision == 0 && self.served.is_none()
    }
}

/// The slots, by CRD name.
#[derive(Default)]
pub(super) struct Slots(Mutex<HashMap<Str, Arc<tokio::sync::Mutex<Slot>>>>);

impl Slots {
    fn lock(&self) -> MutexGuard<'_, HashMap<Str, Arc<tokio::sync::Mutex<Slot>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a CRD's slot, creating it if needed.
    pub(super) fn get(&self, name: &str) -> Arc<tokio::sync::Mutex<Slot>> {
        let mut slots = self.lock();
        match slots.get(name) {
            Some(slot) => slot.clone(),
            None => slots.entry(name.into()).or_default().clone(),
        }
    }

    /// Returns a CRD's slot, if any.
    pub(super) fn find(&self, name: &str) -> Option<Arc<tokio::sync::Mutex<Slot>>> {
        self.lock().get(name).cloned()
    }

    /// Drops an empty slot that has no other waiters.
    pub(super) fn forget(&self, name: &str) {
        let mut slots = self.lock();
        // Two references: the map's and the caller's.
        if slots.get(name).is_some_and(|slot| Arc::strong_count(slot) <= 2) {
            slots.remove(name);
        }
    }

    /// Returns all names.
    pub(super) fn names(&self) -> Vec<Str> {
        self.lock().keys().cloned().collect()
    }
}
