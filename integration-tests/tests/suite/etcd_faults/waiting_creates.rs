//! Creates that a lost etcd leader may still apply.

use std::{thread, time::Duration};

use integration_tests::{Etcd, Reply, Server};
use serde_json::json;

use super::{MAPS, invites_retry, map};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
/// Longer than etcd's own timeout of seven seconds, after which a follower reports a failure.
const PAUSE: Duration = Duration::from_secs(12);
/// How often a test loses a leader. On a busy machine, the next one may be elected before the create is sent.
const ROUNDS: usize = 8;

/// Moves the leader to the front.
fn leader_first(members: &mut [Etcd]) {
    let leads = |member: &Etcd| {
        let status = member.call("/v3/maintenance/status", &json!({})).expect("a status");
        status["leader"] == status["header"]["member_id"]
    };
    integration_tests::wait_for("etcd has no leader", || members.iter().any(leads));
    members.sort_by_cached_key(|member| !leads(member));
}

/// Starts a server that runs one write of the user `operator` at a time.
fn server_with_one_seat(members: &[Etcd]) -> Server {
    let urls = members.iter().map(Etcd::url).collect::<Vec<_>>().join(",");
    let mut server = Server::prepare();
    server.add_tokens("operator,operator,2\n");
    server.set_arguments(&[
        &format!("--etcd-servers={urls}"),
        "--authorization-mode=AlwaysAllow",
        "--enable-priority-and-fairness=false",
        "--max-mutating-requests-inflight=1",
    ]);
    server.run();
    server
}

/// Checks the answer to a create whose outcome was settled before its deadline.
fn assert_settled(reply: &Reply) {
    let is_unconfirmed = reply.status == 504 && reply.text().contains("the storage did not confirm the create");
    assert!((reply.status == 201 || is_unconfirmed) && !invites_retry(reply), "{}", reply.text());
}

/// Pauses the leader under a server that lists the members from position `first_listed` on.
fn check_paused_leader(first_listed: usize) {
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let has_waited = (0..ROUNDS).any(|round| {
        leader_first(&mut members);
        let (server, name) = (server_with_one_seat(&members[first_listed..]), format!("round-{round}"));
        server.made(LEASES, json!({"metadata": {"name": name}}));
        members[0].freeze(true);
        thread::scope(|scope| {
            let create = scope.spawn(|| server.ask("operator", "POST", MAPS, Some(&map(&name, ""))));
            thread::sleep(PAUSE);
            let renewal = json!({"spec": {"holderIdentity": "operator"}});
            let renew = || server.ask("operator", "PATCH", &format!("{LEASES}/{name}"), Some(&renewal)).status == 200;
            server.in_the_end("the Lease is renewed", renew);
            let is_waiting = !create.is_finished();
            members[0].freeze(false);
            let created = create.join().expect("no panic");
            assert!(is_waiting || created.status == 201, "it ended while the leader was paused: {}", created.text());
            assert_settled(&created);
            is_waiting
        })
    });
    assert!(has_waited, "no create was in doubt");
}

#[test]
#[ignore = "needs etcd"]
fn create_waits_for_paused_leader_without_its_seat() {
    check_paused_leader(0);
}

/// The one listed member has forwarded the create, as under kubeadm.
#[test]
#[ignore = "needs etcd"]
fn create_waits_for_unlisted_leader() {
    check_paused_leader(2);
}

#[test]
#[ignore = "needs etcd"]
fn waiting_create_of_a_crd_frees_its_name() {
    const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let has_waited = (0..ROUNDS).any(|round| {
        leader_first(&mut members);
        let server = server_with_one_seat(&members[2..]);
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": schema});
        let crd = integration_tests::crd::definition(&format!("ws.r{round}.test"), "W", "Cluster", &[version]);
        members[0].freeze(true);
        thread::scope(|scope| {
            let create = scope.spawn(|| server.request("POST", CRDS, Some(&crd)));
            thread::sleep(PAUSE);
            let is_waiting = !create.is_finished();
            let repeated = server.request("POST", &format!("{CRDS}?timeout=20s"), Some(&crd));
            members[0].freeze(false);
            assert_eq!(repeated.status, if is_waiting { 201 } else { 409 }, "{}", repeated.text());
            is_waiting
        })
    });
    assert!(has_waited, "no create was in doubt");
}

#[test]
#[ignore = "needs etcd"]
fn create_does_not_wait_for_killed_leader() {
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let was_lost = (0..ROUNDS).any(|round| {
        leader_first(&mut members);
        let server = server_with_one_seat(&members[2..]);
        members[0].kill();
        let created = server.request("POST", MAPS, Some(&map(&format!("round-{round}"), "")));
        assert_settled(&created);
        members[0].run();
        created.status == 504
    });
    assert!(was_lost, "no create was in doubt");
}
