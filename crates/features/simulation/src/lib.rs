//! A cluster in which workloads run without a kubelet, a container or another process (`--simulate-nodes`). It is for
//! tests.

mod addresses;
mod annotations;
mod controller;
mod events;
mod hint;
mod kubelet;
mod lifecycle;
mod load_balancers;
mod nodes;
mod placement;
mod routes;
mod rules;
mod scheduler;
mod volumes;
mod workloads;

use std::sync::Arc;

use controller::Controller;
use controllers::framework::{Framework, Leadership, Office};
use generic_server::tasks::Task;
pub use routes::Routes;
pub use rules::{Rules, RulesError};

/// The election of what kube-controller-manager would do. It is not that of the built-in controllers, which a server
/// without simulated nodes may win.
const MANAGER: Office = Office {
    task: "simulated-controllers-leader-election",
    lease: "kube-apiserver-simulated-controllers",
    yields_to: Some(nodes::MANAGER_LEASE),
    runs: "the simulated workload controllers",
};
const SCHEDULER: Office = Office {
    task: "simulated-scheduler-leader-election",
    lease: "kube-apiserver-simulated-scheduler",
    yields_to: Some("kube-scheduler"),
    runs: "the simulated scheduler's workers",
};
/// No real program takes the place of the kubelets and their storage.
const KUBELETS: Office = Office {
    task: "simulated-kubelets-leader-election",
    lease: "kube-apiserver-simulated-kubelets",
    yields_to: None,
    runs: "the simulated kubelets",
};

/// What kube-controller-manager would do besides making pods.
const MANAGED: &[Controller] = &[
    Controller {
        name: "simulated-node-lifecycle",
        account: "node-controller",
        work: |shared, ready| Box::pin(lifecycle::run(shared, ready)),
    },
    Controller {
        name: "simulated-volume-binder",
        account: "persistent-volume-binder",
        work: |shared, ready| Box::pin(volumes::bind(shared, ready)),
    },
    Controller {
        name: "simulated-ephemeral-volumes",
        account: "ephemeral-volume-controller",
        work: |shared, ready| Box::pin(volumes::make_ephemeral_claims(shared, ready)),
    },
    Controller {
        name: "simulated-load-balancers",
        account: "service-controller",
        work: |shared, ready| Box::pin(load_balancers::run(shared, ready)),
    },
];

/// Builds the tasks that simulate a cluster with this many nodes, and with rules for how pods behave.
pub fn tasks(framework: &Framework, count: u32, rules: Rules) -> Vec<Task> {
    let (mut tasks, rules) = (Vec::new(), Arc::new(rules));
    let [manager, scheduling, kubelets] = [MANAGER, SCHEDULER, KUBELETS].map(|office| {
        let (election, leadership) = framework.election(office);
        tasks.push(election);
        leadership
    });
    tasks.extend(workloads::CONTROLLERS.iter().chain(MANAGED).map(|controller| controller.task(framework, &manager)));
    // These are not service accounts, and choose their own users.
    tasks.extend([
        framework.controller("simulated-scheduler", "", &scheduling, |c, ready| Box::pin(scheduler::run(c, ready))),
        framework.controller("simulated-nodes", "", &kubelets, move |c, ready| Box::pin(nodes::run(c, ready, count))),
        framework.controller("simulated-kubelets", "", &kubelets, move |c, ready| {
            Box::pin(kubelet::run(c, ready, rules.clone()))
        }),
        framework.controller("simulated-storage", "", &kubelets, |c, ready| Box::pin(volumes::provision(c, ready))),
    ]);
    tasks
}

/// Builds the task that tells a workload why it has no pods, for a server that runs the built-in controllers under
/// this leadership and simulates nothing.
pub fn hint(framework: &Framework, leadership: &Leadership) -> Task {
    let start = |shared, ready| Box::pin(hint::run(shared, ready)) as _;
    framework.controller("workload-hints", "deployment-controller", leadership, start)
}
