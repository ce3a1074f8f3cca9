//! What passes over a tree have found out about an object and all below it, so that later passes can skip it.
//!
//! Any mutable access clears it. A nested value can only be modified through its parents, so it is never stale.

use std::sync::atomic::{AtomicU16, AtomicU32, Ordering::Relaxed};

/// What may hold for an object, as an instance of a built-in type.
#[derive(Clone, Copy)]
pub(crate) enum Property {
    /// No default of the schema is missing.
    Defaulted,
    /// No member is empty in a way that storing would change.
    WithoutEmpty,
}

#[derive(Default)]
pub(crate) struct Memo {
    /// For each [`Property`], the complement of the ID of a type for which it holds, or 0.
    types: [AtomicU16; 2],
    /// The number of values and of bytes, if both fit in 16 bits, or 0.
    size: AtomicU32,
}

impl Memo {
    #[inline]
    pub(crate) fn has(&self, property: Property, of_type: u16) -> bool {
        self.types[property as usize].load(Relaxed) == !of_type
    }

    #[inline]
    pub(crate) fn set(&self, property: Property, of_type: u16) {
        self.types[property as usize].store(!of_type, Relaxed);
    }

    /// Returns the number of values and of bytes.
    #[inline]
    pub(super) fn size(&self) -> Option<(usize, usize)> {
        let size = self.size.load(Relaxed) as usize;
        (size != 0).then_some((size >> 16, size & 0xffff))
    }

    #[inline]
    pub(super) fn set_size(&self, values: usize, bytes: usize) {
        if (values | bytes) <= 0xffff {
            self.size.store((values << 16 | bytes) as u32, Relaxed);
        }
    }
}
