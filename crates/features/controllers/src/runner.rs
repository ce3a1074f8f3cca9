//! Runs a controller as a supervised task while this server is the leader.

use std::sync::Arc;

use generic_server::{
    table::Lookup,
    tasks::{Task, TaskContext},
};

use crate::{
    context::ControllerContext,
    ready::Ready,
    term::{Leadership, Role, Term},
    work::Work,
};

/// A controller's entry point, called again each time it takes over.
pub(crate) type Start = Arc<dyn Fn(Arc<ControllerContext>, Ready) -> Work + Send + Sync>;

/// Builds a controller's task. A controller on standby also counts as ready.
pub(crate) fn task(name: &'static str, start: Start, shared: ControllerContext, leadership: Leadership) -> Task {
    let run = move |context: TaskContext| {
        let (start, shared, leadership) = (start.clone(), shared.clone(), leadership.clone());
        async move {
            let mut is_first = true;
            loop {
                let term = tokio::select! {
                    term = next_term(&shared, &leadership, &context) => Arc::new(term),
                    () = context.cancelled() => return Ok(()),
                };
                let shared = Arc::new(ControllerContext { term: Arc::downgrade(&term), ..shared.clone() });
                tracing::debug!(controller = name, "starting controller");
                let work = async {
                    // After a restore, a write under the schema from before it would prune the restored fields. If the
                    // CRDs cannot be read, the controller finds out itself where that matters.
                    if !std::mem::take(&mut is_first) {
                        let _ = shared.kinds.confirmed(Lookup::All).await;
                    }
                    start(shared, Ready::new(context.clone())).await;
                };
                tokio::select! {
                    () = work => {
                        return Err("a watch cache that it follows has stopped".into());
                    }
                    () = term.ended() => {}
                    () = context.cancelled() => return Ok(()),
                }
                tracing::debug!(controller = name, "stopping controller: lost leadership");
            }
        }
    };
    Task::new(name, run).after("storage-readiness").after("rbac/bootstrap-roles")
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
