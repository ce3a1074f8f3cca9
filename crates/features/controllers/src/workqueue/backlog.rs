//! All work queues of a server, for questions about the work that they have left.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// A queue, whatever its keys are.
pub(super) trait Unfinished: Send + Sync {
    /// Returns the total and longest duration of the work in progress.
    fn unfinished(&self) -> (Duration, Duration);
    fn has_work_before(&self, horizon: Instant) -> bool;
}

/// The work queues of a server. Clones are handles to the same set.
#[derive(Clone, Default)]
pub struct Backlog(Arc<Mutex<HashMap<&'static str, Weak<dyn Unfinished>>>>);

impl Backlog {
    /// Returns whether any key is queued or in progress, or is delayed until no later than `horizon`.
    pub fn has_work_before(&self, horizon: Instant) -> bool {
        self.queues().values().filter_map(Weak::upgrade).any(|queue| queue.has_work_before(horizon))
    }

    pub(super) fn queues(&self) -> MutexGuard<'_, HashMap<&'static str, Weak<dyn Unfinished>>> {
        self.0.lock()
    }
}
