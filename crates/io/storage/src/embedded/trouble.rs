//! Tracks a store's current faults by component. A component that recovers clears only its own fault.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::Error;

/// A component that can fail. Rejected writes and health checks report the first failure in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The whole store has stopped.
    Store,
    /// Writes cannot be made durable.
    Journal,
    /// The database cannot be checkpointed or opened.
    Database,
    /// Unused space cannot be reclaimed.
    Copy,
}

/// The current failures, by component.
#[derive(Default)]
pub(crate) struct Troubles(Mutex<BTreeMap<Part, Error>>);

impl Troubles {
    /// Records a component's failure.
    pub(crate) fn set(&self, part: Part, error: Error) {
        self.0.lock().insert(part, error);
    }

    /// Records a component's failure, unless it already has one.
    pub(crate) fn set_first(&self, part: Part, error: Error) {
        self.0.lock().entry(part).or_insert(error);
    }

    /// Marks a component as healthy.
    pub(crate) fn clear(&self, part: Part) {
        self.0.lock().remove(&part);
    }

    /// Returns the most severe current failure.
    pub(crate) fn worst(&self) -> Option<(Part, Error)> {
        let troubles = self.0.lock();
        troubles.first_key_value().map(|(part, error)| (*part, error.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_is_well_again_hides_no_others_trouble() {
        let troubles = Troubles::default();
        let worst = || troubles.worst().map(|(part, _)| part);
        assert_eq!(worst(), None);
        troubles.set(Part::Copy, Error::NoSpace("full".into()));
        troubles.set(Part::Database, Error::Unavailable("cannot be read".into()));
        assert_eq!(worst(), Some(Part::Database));
        troubles.clear(Part::Journal);
        troubles.clear(Part::Copy);
        assert_eq!(worst(), Some(Part::Database));
        troubles.clear(Part::Database);
        assert_eq!(worst(), None);
    }
}
