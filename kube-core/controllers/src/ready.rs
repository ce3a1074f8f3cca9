//! Controller readiness reporting.

use generic_server::tasks::TaskContext;

/// A handle for reporting readiness to readyz.
#[derive(Clone)]
pub(crate) struct Ready(TaskContext);

impl Ready {
    pub(crate) fn new(context: TaskContext) -> Self {
        Ready(context)
    }

    /// Reports that the controller's view of its objects has synced.
    pub(crate) fn synced(&self) {
        self.0.ready();
    }
}
