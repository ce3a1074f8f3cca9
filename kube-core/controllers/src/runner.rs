//! Runs a controller as a supervised task while this server is the leader.

use std::sync::Arc;

use generic_server::tasks::{Task, TaskContext};

use crate::{
    context::ControllerContext,
    names::Name,
    ready::Ready,
    term::{Leadership, Role, Term},
};

/// Builds a controller's task. A controller on standby also counts as ready.
pub(crate) fn task(controller: &'static Name, shared: ControllerContext, leadership: Leadership) -> Task {
    let run = move |context: TaskContext| {
        let (shared, leadership) = (shared.clone(), leadership.clone());
        async move {
            loop {
                let term = tokio::select! {
                    term = next_term(&shared, &leadership, &context) => Arc::new(term),
                    () = context.cancelled() => return Ok(()),
                };
                let shared = Arc::new(ControllerContext { term: Arc::downgrade(&term), ..shared.clone() });
                tracing::debug!(controller = controller.name, "starting controller");
                tokio::select! {
                    () = (controller.work)(shared, Ready::new(context.clone())) => {
                        return Err("a watch cache that it follows has stopped".into());
                    }
                    () = term.ended() => {}
                    () = context.cancelled() => return Ok(()),
                }
                tracing::debug!(controller = controller.name, "stopping controller: lost leadership");
            }
        }
    };
    Task::new(controller.name, run).after("storage-readiness").after("rbac/bootstrap-roles")
}

/// Waits until this server leads, its resource tables are loaded, and no restore is under way.
async fn next_term(shared: &ControllerContext, leadership: &Leadership, context: &TaskContext) -> Term {
    if leadership.until(|standing| standing.role != Role::Undecided).await.role == Role::StandsDown {
        context.ready();
    }
    shared.kinds.loaded().await;
    let standing = leadership.until(|standing| standing.role == Role::Leads).await;
    Term::new(leadership.clone(), standing, shared.definitions.hold_restores().await)
}
