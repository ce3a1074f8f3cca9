//! Shows a test the requests that authorization refused.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use assembly::chain::{Refusal, RefusalLog};

/// A server's refusals, which it prints when it is dropped.
pub(super) struct Report {
    log: Arc<RefusalLog>,
    was_read: AtomicBool,
}

impl Report {
    pub(super) fn new(log: Arc<RefusalLog>) -> Self {
        Report { log, was_read: AtomicBool::new(false) }
    }

    pub(super) fn get(&self) -> Vec<Refusal> {
        self.was_read.store(true, Ordering::Relaxed);
        self.log.get().kept
    }

    pub(super) fn take(&self) -> Vec<Refusal> {
        self.log.take().kept
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        let refusals = self.log.get();
        // A test can also fail by returning an error, which cannot be seen here. The test harness captures this macro's
        // output, and shows it only for a test that fails.
        if !refusals.kept.is_empty() && (std::thread::panicking() || !*self.was_read.get_mut()) {
            eprint!("The control plane refused these requests:\n{refusals}");
        }
    }
}
