//! Leader election for controllers. A kube-controller-manager that holds its lease takes precedence; otherwise one API
//! server runs them.

use std::{sync::Arc, time::Duration};

use apimachinery::{Str, Value, meta::GvrRef};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use kube_core::leader_election::{Candidate, NAMESPACE, Outcome, Timers};
use registry::Lister;
use tokio::sync::watch;

use crate::{
    client::{Client, PipelineSlot},
    kinds::collection,
    term::{Leadership, Role, Standing},
};

const MANAGER: &str = "kube-controller-manager";
/// The lease for leader election among servers on one store.
const OWN: &str = "kube-apiserver-controllers";
/// Interval between renewals. The other timings are kube-controller-manager's.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);

/// The leader election.
pub(crate) struct Election {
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
    let election = Arc::new(election);
    let run = move |context: TaskContext| {
        let (election, role) = (election.clone(), role.clone());
        async move { election.run(&context, &role).await }
    };
    let task = Task::new("controllers-leader-election", run);
    (task.after("start-system-namespaces-controller").after("storage-readiness"), Leadership(leadership))
}

impl Election {
    async fn run(&self, context: &TaskContext, standing: &watch::Sender<Standing>) -> TaskResult {
        let mut candidate = Candidate::new(OWN, self.identity.clone(), Timers::default());
        candidate.renew_interval = RENEW_INTERVAL;
        candidate.yields_to = Some(MANAGER);
        candidate.is_alone = self.single;
        let client = &Client::of_server(self.pipeline_slot.clone());
        let write = |lease: Value| async move {
            let leases = collection(GvrRef::new("coordination.k8s.io", "v1", "leases"), NAMESPACE);
            match lease.at(&["metadata", "resourceVersion"]) {
                Some(_) => client.update(&format!("{leases}/{OWN}"), &lease).await.map(drop),
                None => client.create(&leases, &lease).await.map(drop),
            }
        };
        let report = |outcome| {
            set(standing, outcome);
            context.ready();
        };
        tokio::select! {
            ended = candidate.run(&self.leases, write, report) => ended,
            () = context.cancelled() => Ok(()),
        }
    }
}

fn set(standing: &watch::Sender<Standing>, outcome: Outcome) {
    let (role, until) = match outcome {
        Outcome::Leader { until } => (Role::Leads, until),
        Outcome::Follower => (Role::StandsDown, None),
    };
    standing.send_if_modified(|standing| {
        standing.until = until;
        let changes = standing.role != role;
        if changes {
            match role {
                Role::Leads => tracing::info!("became leader, running the built-in controllers"),
                Role::StandsDown => tracing::info!("not the leader, the built-in controllers are on standby"),
                Role::Undecided => {}
            }
            (standing.role, standing.transitions) = (role, standing.transitions + 1);
        }
        changes
    });
}
