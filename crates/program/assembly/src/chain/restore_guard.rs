//! Refuses a live restore beside kube-controller-manager. Its garbage collector remembers which owners were deleted, and
//! would delete their restored dependents again. The built-in controllers start over after a restore.

use std::sync::Arc;

use apimachinery::meta::{Status, status::reason};
use generic_server::{
    pages::RestoreGuard,
    tasks::{Task, TaskContext},
};
use kube_core::leader_election::{CONTROLLER_MANAGER, LeaseObserver, NAMESPACE};
use registry::Lister;

pub(super) struct ControllerManager(LeaseObserver);

impl ControllerManager {
    pub(super) fn new(leases: Arc<Lister>) -> Arc<Self> {
        Arc::new(ControllerManager(LeaseObserver::new(leases, CONTROLLER_MANAGER)))
    }

    /// Returns the task that follows its lease. The built-in controllers do that too, but they may be off.
    pub(super) fn task(self: Arc<Self>) -> Task {
        let run = move |context: TaskContext| {
            let this = self.clone();
            async move {
                context.ready();
                context.cancel_token().run_until_cancelled(this.0.follow()).await.unwrap_or(Ok(()))
            }
        };
        Task::new("controller-manager-lease", run).after_readiness()
    }
}

impl RestoreGuard for ControllerManager {
    fn check(&self) -> Result<(), Status> {
        let Some(left) = self.0.held_for()? else { return Ok(()) };
        let message = format!(
            "nothing was restored, because kube-controller-manager renews the Lease {NAMESPACE}/{CONTROLLER_MANAGER}, and \
             its garbage collector would delete restored objects again; stop all its replicas, wait until the Lease has \
             expired ({}s from now if it is not renewed), restore, and then start them again",
            left.as_secs().saturating_add(1)
        );
        Err(Status::new(409, reason::CONFLICT, message))
    }

    fn restored(&self) {
        self.0.forget();
    }
}
