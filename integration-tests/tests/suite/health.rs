//! Liveness and readiness when writes are refused, and the endpoint that a ready server publishes.

use std::{
    io::{Read, Write},
    process::Command,
};

use integration_tests::{Etcd, Server, free_port};
use serde_json::{Value, json};

const WEBHOOKS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
const SLICE: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server
}

fn health(server: &Server) -> [u16; 3] {
    ["/livez", "/readyz", "/healthz"].map(|path| server.request("GET", path, None).status)
}

/// Returns the addresses in the slice of the `kubernetes` service.
fn endpoints(server: &Server) -> Vec<Value> {
    let slice = server.request("GET", SLICE, None).json();
    slice["endpoints"].as_array().into_iter().flatten().map(|endpoint| endpoint["addresses"][0].clone()).collect()
}

/// Registers a webhook for writes of a resource, on a port that nothing listens on.
fn add_dead_webhook(server: &Server, resource: &str) {
    let webhook = json!({"name": "dead.hooks.test", "clientConfig": {"url": format!("https://127.0.0.1:{}/", free_port())},
        "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": [resource]}]});
    server.made(WEBHOOKS, json!({"metadata": {"name": "dead"}, "webhooks": [webhook]}));
}

#[test]
fn ready_with_dead_webhook() {
    let mut server = start(&["--advertise-address=192.0.2.1"]);
    add_dead_webhook(&server, "*/*");
    server.kill();
    server.set_arguments(&["--advertise-address=192.0.2.2"]);
    server.run();
    assert_eq!(health(&server), [200; 3]);
    assert_eq!(server.request("DELETE", &format!("{WEBHOOKS}/dead"), None).status, 200);
    server.in_the_end("the refused write is retried", || endpoints(&server).contains(&json!("192.0.2.2")));
}

#[test]
#[ignore = "needs etcd"]
fn unready_server_is_live_and_unlisted() {
    let etcd = Etcd::start();
    let on_etcd = format!("--etcd-servers={}", etcd.url());
    let first = start(&[&on_etcd, "--advertise-address=192.0.2.1"]);
    let mut second = start(&[&on_etcd, "--advertise-address=192.0.2.2"]);
    assert_eq!(endpoints(&first), ["192.0.2.1", "192.0.2.2"]);
    second.kill();
    // The next server cannot become ready, because it cannot restore a bootstrap role.
    let role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:basic-user";
    assert_eq!(first.request("DELETE", role, None).status, 200);
    add_dead_webhook(&first, "clusterroles");

    second.run_until(|line| line.contains("task failed") && line.contains("rbac/bootstrap-roles"));
    let check = "/readyz/poststarthook/bootstrap-controller";
    second.in_the_end("the service is in place", || second.request("GET", check, None).status == 200);
    second.in_the_end("it is live", || second.request("GET", "/livez", None).status == 200);
    assert_eq!(second.request("GET", "/readyz", None).status, 500);
    assert!(etcd.get("/registry/masterleases/192.0.2.2").is_none());
    first.in_the_end("the stale address is gone", || endpoints(&first) == ["192.0.2.1"]);
    assert!(!second.log().lines().any(|line| line == "ready"));

    assert_eq!(first.request("DELETE", &format!("{WEBHOOKS}/dead"), None).status, 200);
    second.in_the_end("it is ready", || second.log().lines().any(|line| line == "ready"));
    assert_eq!(health(&second), [200; 3]);
    first.in_the_end("it is listed", || endpoints(&first) == ["192.0.2.1", "192.0.2.2"]);
}

#[test]
#[ignore = "needs etcd"]
fn ready_when_etcd_is_full() {
    let etcd = Etcd::start_with(|_| vec!["--quota-backend-bytes=4000000".to_owned()]);
    let mut server = start(&[&format!("--etcd-servers={}", etcd.url())]);
    let filler = json!({"metadata": {"generateName": "filler-"}, "data": {"filler": "x".repeat(500_000)}});
    server.in_the_end("etcd is full", || {
        server.request("POST", "/api/v1/namespaces/default/configmaps", Some(&filler)).text().contains("space exceeded")
    });
    server.kill();
    server.run();
    assert_eq!(health(&server), [200; 3]);
}

#[test]
fn loopback_address_is_not_published() {
    let server = start(&["--advertise-address=127.0.0.1"]);
    assert_eq!(health(&server), [200; 3]);
    assert!(endpoints(&server).is_empty());
}

#[test]
fn endpoints_follow_the_ip_family() {
    let mut server = start(&["--advertise-address=192.0.2.1"]);
    server.terminate();
    server.set_arguments(&["--advertise-address=2001:db8::1", "--service-cluster-ip-range=fd00::/112"]);
    server.run();
    assert_eq!(health(&server), [200; 3]);
    assert_eq!(endpoints(&server), ["2001:db8::1"]);
    assert_eq!(server.request("GET", SLICE, None).json()["addressType"], "IPv6");
}

#[test]
#[ignore = "needs etcd"]
fn every_etcd_cluster_is_checked() {
    let (main, mut events) = (Etcd::start(), Etcd::start());
    let overrides = format!("--etcd-servers-overrides=/events#{}", events.url());
    let server = start(&[&format!("--etcd-servers={}", main.url()), &overrides]);
    assert_eq!(server.request("GET", "/readyz/etcd-override-readiness-0", None).status, 200);
    events.kill();
    assert_eq!(server.request("GET", "/livez/etcd-override-0", None).status, 500);
    assert_eq!(server.request("GET", "/livez?exclude=etcd", None).status, 200);
    let report = server.request("GET", "/livez?verbose&exclude=nope&exclude=etcd&exclude=nada", None).text();
    assert!(report.contains("[+]etcd-override-0 excluded with etcd: ok\n"), "{report}");
    let end = "warn: some health checks cannot be excluded: no matches for \"nada\",\"nope\"\nlivez check passed\n";
    assert!(report.ends_with(end), "{report}");
}

#[test]
fn open_connection_gets_a_last_response() {
    let server = start(&["--shutdown-delay-duration=1h"]);
    let config = std::sync::Arc::new(integration_tests::tls_config());
    let session = rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let socket = std::net::TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    let mut connection = rustls::StreamOwned::new(session, socket);
    let pid = server.pid().expect("it runs").to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill runs").success());
    server.in_the_end("readyz fails", || server.request("GET", "/readyz", None).status == 500);
    connection
        .write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\n\r\n")
        .unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("Connection: close"), "{answer}");
}
