//! Leader election for controllers. A kube-controller-manager that holds its lease takes precedence; otherwise one API
//! server runs them.

use std::{sync::Arc, time::Duration};

use apimachinery::{Str, Value, meta::GvrRef};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use kube_core::leader_election::{BUILT_IN_CONTROLLERS, CONTROLLER_MANAGER, Candidate, NAMESPACE, Outcome, Timers};
use registry::Lister;
use storage::growth::Purpose;
use tokio::sync::watch;

use crate::{
    client::{Client, PipelineSlot},
    kinds::collection,
    term::{Leadership, Role, Standing},
};

/// The election of the built-in controllers.
pub(crate) const CONTROLLERS: Office = Office {
    task: "controllers-leader-election",
    lease: BUILT_IN_CONTROLLERS,
    yields_to: Some(CONTROLLER_MANAGER),
    runs: "the built-in controllers",
};
/// Interval between renewals. The other timings are kube-controller-manager's.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);

/// What an election is for.
#[derive(Clone, Copy, Debug)]
pub struct Office {
    /// The name of the election's task.
    pub task: &'static str,
    /// The lease for which the servers on one store compete.
    pub lease: &'static str,
    /// The lease of a program that takes precedence.
    pub yields_to: Option<&'static str>,
    /// What the leader runs, as a plural for the log.
    pub runs: &'static str,
}

/// The leader election.
pub(crate) struct Election {
    pub(crate) office: Office,
    pub(crate) leases: Arc<Lister>,
    pub(crate) pipeline_slot: PipelineSlot,
    /// Whether this is the only server on the store, so that no lease is needed.
    pub(crate) single: bool,
    /// This server's identity.
    pub(crate) identity: Str,
}

/// Creates the leader election task.
pub(crate) fn task(election: Election) -> (Task, Leadership) {
    let (role, leadership) = watch::channel(Standing::default());
    let (name, election) = (election.office.task, Arc::new(election));
    let run = move |context: TaskContext| {
        let (election, role) = (election.clone(), role.clone());
        async move { election.run(&context, &role).await }
    };
    let task = Task::new(name, run);
    (task.after("start-system-namespaces-controller").after("storage-readiness"), Leadership(leadership))
}

impl Election {
    async fn run(&self, context: &TaskContext, standing: &watch::Sender<Standing>) -> TaskResult {
        let Office { lease: own, yields_to, runs, .. } = self.office;
        let mut candidate = Candidate::new(own, self.identity.clone(), Timers::default());
        candidate.renew_interval = RENEW_INTERVAL;
        candidate.yields_to = yields_to;
        candidate.is_alone = self.single;
        let client = &Client::of_server(self.pipeline_slot.clone());
        let write = |lease: Value| async move {
            let leases = collection(GvrRef::new("coordination.k8s.io", "v1", "leases"), NAMESPACE);
            match lease.at(&["metadata", "resourceVersion"]) {
                Some(_) => client.update(&format!("{leases}/{own}"), &lease).await.map(drop),
                None => client.create(&leases, &lease).await.map(drop),
            }
        };
        let report = |outcome| {
            set(standing, outcome, runs);
            context.ready();
        };
        tokio::select! {
            // A full store needs the controllers to delete namespaces and dependents.
            ended = Purpose::Server.of(candidate.run(&self.leases, write, report)) => ended,
            () = context.cancelled() => Ok(()),
        }
    }
}

fn set(standing: &watch::Sender<Standing>, outcome: Outcome, runs: &str) {
    let (role, until) = match outcome {
        Outcome::Leader { until } => (Role::Leads, until),
        Outcome::Follower => (Role::StandsDown, None),
    };
    standing.send_if_modified(|standing| {
        standing.until = until;
        let changes = standing.role != role;
        if changes {
            match role {
                Role::Leads => tracing::info!("became leader, running {runs}"),
                Role::StandsDown => tracing::info!("not the leader, {runs} are on standby"),
                Role::Undecided => {}
            }
            (standing.role, standing.transitions) = (role, standing.transitions + 1);
        }
        changes
    });
}
