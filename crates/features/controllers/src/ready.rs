//! Controller readiness reporting.

use generic_server::tasks::TaskContext;

/// A handle for reporting readiness to readyz.
#[derive(Clone)]
pub struct Ready(TaskContext);

impl Ready {
    pub(crate) fn new(context: TaskContext) -> Self {
        Ready(context)
    }

    /// Reports that the controller's view of its objects has synced.
    pub fn synced(&self) {
        self.0.ready();
    }
}
