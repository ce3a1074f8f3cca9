//! Looks up CRDs by name, in the cache and among in-flight writes.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use apimachinery::{Str, Value, codec::json};
use registry::Lister;

/// Read access to CRDs.
pub(crate) struct CrdLister {
    lister: Arc<Lister>,
    /// The CRDs that are already served although their first write is still in flight.
    arriving: Mutex<HashMap<Str, Value>>,
}

impl CrdLister {
    /// Wraps a lister of CRDs.
    pub(crate) fn new(lister: Arc<Lister>) -> Self {
        CrdLister { lister, arriving: Mutex::default() }
    }

    fn arriving(&self) -> MutexGuard<'_, HashMap<Str, Value>> {
        self.arriving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current state of a CRD.
    pub(crate) fn get(&self, name: &str) -> Option<Value> {
        if let Some(definition) = self.arriving().get(name) {
            return Some(definition.clone());
        }
        let snapshot = self.lister.cache().latest();
        let object = snapshot.get(&self.lister.key("", name))?.object()?;
        json::decode(object.bytes()).ok()
    }

    /// Exposes a CRD until it [has arrived](CrdLister::arrived).
    pub(crate) fn announce(&self, name: &str, definition: Value) {
        self.arriving().insert(name.into(), definition);
    }

    /// Records that the CRD is in the cache, or never will be.
    pub(crate) fn arrived(&self, name: &str) {
        self.arriving().remove(name);
    }
}
