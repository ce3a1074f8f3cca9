//! A cluster in which workloads run without a kubelet, a container or another process (`--simulate-nodes`). It is for
//! tests.

mod controller;
mod placement;
mod workloads;

use controllers::framework::{Framework, Office};
use generic_server::tasks::Task;

/// The election of what kube-controller-manager would do. It is not that of the built-in controllers, which a server
/// without simulated nodes may win.
const MANAGER: Office = Office {
    task: "simulated-controllers-leader-election",
    lease: "kube-apiserver-simulated-controllers",
    yields_to: Some("kube-controller-manager"),
    runs: "the simulated workload controllers",
};

/// Builds the tasks that simulate a cluster.
pub fn tasks(framework: &Framework) -> Vec<Task> {
    let (election, leadership) = framework.election(MANAGER);
    let workloads = workloads::CONTROLLERS.iter().map(|controller| controller.task(framework, &leadership));
    std::iter::once(election).chain(workloads).collect()
}
