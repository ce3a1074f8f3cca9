//! Notices a server that hangs while every caller gives up before the call's own timeout.

use tokio::time::Instant;

use crate::balancer::SUSPICIOUS_WAIT;

/// Reports a call that is dropped after it has waited long enough to count as a timeout.
pub struct UnansweredGuard<F: FnOnce()> {
    begun: Instant,
    report: Option<F>,
}

impl<F: FnOnce()> UnansweredGuard<F> {
    /// Starts to watch a call.
    pub fn new(report: F) -> Self {
        UnansweredGuard { begun: Instant::now(), report: Some(report) }
    }

    /// Notes that the call has a result, which its caller reports.
    pub fn disarm(mut self) {
        self.report = None;
    }
}

impl<F: FnOnce()> Drop for UnansweredGuard<F> {
    fn drop(&mut self) {
        if let Some(report) = self.report.take()
            && self.begun.elapsed() >= SUSPICIOUS_WAIT
        {
            report();
        }
    }
}
