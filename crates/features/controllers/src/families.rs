//! Per-controller metrics, registered on a controller's first run and reused on later runs.

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    sync::Arc,
};

use parking_lot::Mutex;
use prometheus::Registry;

/// Each controller's metric families, keyed by type and shared between clones.
#[derive(Clone)]
pub(crate) struct Families {
    registry: Registry,
    made: Arc<Mutex<HashMap<TypeId, Box<dyn Any + Send>>>>,
}

impl Families {
    pub(crate) fn new(registry: &Registry) -> Self {
        Families { registry: registry.clone(), made: Arc::default() }
    }

    /// Returns the families of one type, creating and registering them on first use.
    pub(crate) fn get<T: Clone + Send + 'static>(&self, make: fn(&Registry) -> T) -> T {
        let mut made = self.made.lock();
        let families = made.entry(TypeId::of::<T>()).or_insert_with(|| Box::new(make(&self.registry)));
        families.downcast_ref::<T>().expect("it is kept under its type").clone()
    }
}
