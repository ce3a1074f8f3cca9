//! An entry in a table of controllers.

use std::sync::Arc;

use controllers::framework::{ControllerContext, Framework, Leadership, Ready, Work};
use generic_server::tasks::Task;

/// A controller that stands in for one of kube-controller-manager's.
pub(crate) struct Controller {
    /// Its name in `/readyz`.
    pub(crate) name: &'static str,
    /// Its service account in kube-system.
    pub(crate) account: &'static str,
    /// The entry point, called again each time the controller takes over.
    pub(crate) work: fn(Arc<ControllerContext>, Ready) -> Work,
}

impl Controller {
    pub(crate) fn task(&self, framework: &Framework, leadership: &Leadership) -> Task {
        framework.controller(self.name, self.account, leadership, self.work)
    }
}
