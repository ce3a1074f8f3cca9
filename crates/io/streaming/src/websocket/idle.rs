//! Tracks the time of the last read or write.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The time of the last read or write. Clones share state.
#[derive(Clone)]
pub struct Idle(Arc<Mutex<Instant>>);

impl Default for Idle {
    fn default() -> Self {
        Idle(Arc::new(Mutex::new(Instant::now())))
    }
}

impl Idle {
    /// Records activity.
    pub(crate) fn touch(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits until there has been no activity for the given duration.
    pub(crate) async fn lasted(&self, patience: Duration) {
        loop {
            let until = *self.0.lock() + patience;
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }
}
