//! What the requests of a production cluster ask of etcd.

use std::thread;

use integration_tests::{Etcd, Server};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

/// Starts a server with running pods of 50 kB. The first one is on the node `quiet`, and the others are on `busy`.
fn with_pods(etcd: &Etcd, count: usize) -> (Server, Vec<Value>) {
    let mut server = Server::prepare();
    server.add_tokens("kubelet,system:node:busy,9,system:nodes\n");
    let etcd = format!("--etcd-servers={}", etcd.url());
    server.set_arguments(&[&etcd, "--authorization-mode=Node", "--enable-admission-plugins=NodeRestriction"]);
    server.run();
    server.made(ACCOUNTS, json!({"metadata": {"name": "web"}}));
    let pod = |n: usize| {
        let metadata = json!({"name": format!("web-{n}"), "annotations": {"text": "x".repeat(50_000)}});
        let spec = json!({"nodeName": if n == 0 { "quiet" } else { "busy" }, "serviceAccountName": "web",
            "containers": [{"name": "web", "image": "web"}]});
        let mut pod = server.made(PODS, json!({"metadata": metadata, "spec": spec}));
        pod["status"] = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
        assert_eq!(server.request("PUT", &format!("{PODS}/web-{n}/status"), Some(&pod)).status, 200);
        pod
    };
    let pods = (0..count).map(pod).collect();
    (server, pods)
}

#[test]
#[ignore = "needs etcd"]
fn requests_read_no_more_than_they_need() {
    let etcd = Etcd::start();
    let (server, pods) = with_pods(&etcd, 21);
    // The server also probes etcd, which the least of several counts leaves out.
    let reads = |status, send: &dyn Fn(usize) -> u16| {
        let count = |n| {
            let before = etcd.calls("Range");
            assert_eq!(send(n), status);
            etcd.calls("Range") - before
        };
        (1..pods.len()).map(count).min().unwrap()
    };
    let seats = |query: &str| {
        let total = || {
            let metrics = server.request("GET", "/metrics", None).text();
            let sums =
                metrics.lines().filter(|line| line.starts_with("apiserver_flowcontrol_work_estimated_seats_sum"));
            let own = sums.filter(|line| line.contains("global-default"));
            own.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum::<f64>()
        };
        let before = total();
        server.ask("bobtoken", "GET", &format!("{PODS}?fieldSelector=spec.nodeName{query}"), None);
        total() - before
    };
    assert_eq!(seats("=quiet"), 1.0);
    for query in ["=busy", "!=quiet", "=quiet&resourceVersion=5&limit=500"] {
        assert!(seats(query) > 5.0, "{query}");
    }

    assert_eq!(reads(403, &|_| server.ask("bobtoken", "GET", ACCOUNTS, None).status), 1, "a denial");
    let token = |n: usize| {
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "name": format!("web-{n}"), "uid": pods[n]["metadata"]["uid"]});
        let request = json!({"spec": {"boundObjectRef": pod}});
        server.ask("kubelet", "POST", &format!("{ACCOUNTS}/web/token"), Some(&request)).status
    };
    assert_eq!(reads(201, &token), 2, "a token's account and pod");
    let delete = |n| server.ask("kubelet", "DELETE", &format!("{PODS}/web-{n}?gracePeriodSeconds=0"), None).status;
    assert_eq!(reads(200, &delete), 1, "a kubelet's delete");
    assert_eq!((token(0), delete(0)), (403, 403), "another node's pod");
}

#[test]
#[ignore = "needs etcd"]
fn drain_writes_grow_linearly() {
    const ALLOWED: usize = 40;
    let etcd = Etcd::start();
    let (server, pods) = with_pods(&etcd, ALLOWED + 5);
    let mut budget = server.made(BUDGETS, json!({"metadata": {"name": "web"}, "spec": {"selector": {}}}));
    budget["status"] = json!({"observedGeneration": 1, "disruptionsAllowed": ALLOWED});
    assert_eq!(server.request("PUT", &format!("{BUDGETS}/web/status"), Some(&budget)).status, 200);
    let (before, server) = (etcd.calls("Txn"), &server);
    let evict = |n| {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": format!("web-{n}")}});
        server.request("POST", &format!("{PODS}/web-{n}/eviction"), Some(&eviction)).status
    };
    let mut statuses: Vec<u16> = thread::scope(|scope| {
        let threads: Vec<_> = (0..pods.len()).map(|n| scope.spawn(move || evict(n))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [&[201; ALLOWED][..], &[429; 5]].concat());
    // Two for the pod, and one for the budget, or two if the cache lags.
    let writes = etcd.calls("Txn") - before;
    assert!(writes <= 5 * ALLOWED, "{writes}");
}

#[test]
#[ignore = "needs etcd"]
fn watch_holds_no_seat_while_it_waits_for_history() {
    let etcd = Etcd::start();
    let (mut server, pods) = with_pods(&etcd, 2);
    server.terminate();
    server.run();
    let version = pods[0]["metadata"]["resourceVersion"].as_str().unwrap();
    let path = format!("{PODS}?fieldSelector=spec.nodeName=busy&watch=1&timeoutSeconds=5&resourceVersion={version}");
    let count = |name: &str| {
        server.metric(&format!(r#"apiserver_flowcontrol_{name}{{flow_schema="system-nodes",priority_level="system"}}"#))
    };
    etcd.freeze(true);
    thread::scope(|scope| {
        let watch = scope.spawn(|| server.ask("kubelet", "GET", &path, None).text());
        let is_free = || count("dispatched_requests_total") == 1.0 && count("current_executing_seats") == 0.0;
        server.in_the_end("the seat is free", is_free);
        etcd.freeze(false);
        assert!(watch.join().unwrap().contains("web-1"));
    });
}
