//! Servers on one etcd elect one of themselves to run coordinated leader election.

use integration_tests::{Etcd, Server};
use serde_json::Value;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/leader-election-controller";

fn start(etcd: &Etcd) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[
        &format!("--etcd-servers={}", etcd.url()),
        "--feature-gates=CoordinatedLeaderElection=true",
        "--runtime-config=coordination.k8s.io/v1beta1=true",
        "--coordinated-leadership-lease-duration=1h",
        "--coordinated-leadership-retry-period=100ms",
    ]);
    server.run();
    server
}

fn spec(server: &Server) -> Value {
    server.request("GET", LEASE, None).json()["spec"].take()
}

#[test]
#[ignore = "needs etcd"]
fn lease_is_renewed_and_handed_over() {
    let etcd = Etcd::start();
    let mut first = start(&etcd);
    first.in_the_end("acquired", || spec(&first)["holderIdentity"].is_string());
    let second = start(&etcd);
    let held = spec(&second);
    second.in_the_end("renewed", || spec(&second)["renewTime"] != held["renewTime"]);
    assert_eq!((&spec(&second)["leaseTransitions"], &held["leaseDurationSeconds"]), (&0.into(), &3600.into()));
    first.terminate();
    second.in_the_end("taken over", || spec(&second)["leaseTransitions"] == 1);
    assert_ne!(spec(&second)["holderIdentity"], held["holderIdentity"]);
}
