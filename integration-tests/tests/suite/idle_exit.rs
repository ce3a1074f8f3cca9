//! Socket activation and `--idle-exit`. The tests act as the service manager; `integration-tests/release/packages` has systemd.

use std::{
    thread,
    time::{Duration, Instant},
};

use integration_tests::{Reply, Server, Watch, WebSocket, send};
use serde_json::json;

const NAMESPACES: &str = "/api/v1/namespaces";
const WATCH: &str = "/api/v1/namespaces?watch=1";
const IDLE_EXIT: &str = "--idle-exit=1s";

fn activated(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.use_socket_activation();
    server.set_arguments(arguments);
    server
}

/// Runs a client with the server's port, and meanwhile starts the server whenever it is not running.
fn supervised<T: Send>(server: &mut Server, client: impl FnOnce(u16) -> T + Send) -> T {
    let port = server.port();
    thread::scope(|scope| {
        let client = scope.spawn(move || client(port));
        while !client.is_finished() {
            if server.has_exited() {
                server.spawn();
            }
            thread::sleep(Duration::from_millis(5));
        }
        client.join().unwrap_or_else(|_| panic!("the client failed:\n{}", server.log()))
    })
}

/// Sends one request, and does not retry.
fn get(server: &mut Server, path: &str) -> Reply {
    supervised(server, |port| send(port, "GET", path, "", b"").expect("an answer"))
}

/// Wakes the server, and keeps it awake until the result is dropped.
fn wake(server: &mut Server) -> Watch {
    let watch = supervised(server, |port| {
        // On a slow machine, the server answers before it is ready.
        (0..1000).find_map(|_| Watch::open(port, WATCH).inspect_err(|_| thread::sleep(Duration::from_millis(100))).ok())
    });
    server.in_the_end("ready", || server.log().lines().any(|line| line == "ready"));
    watch.expect("a watch")
}

#[test]
fn early_and_late_connections_are_served() {
    let mut server = activated(&[IDLE_EXIT, "--advertise-address=192.0.2.1", "--shutdown-delay-duration=1h"]);
    let since = Instant::now();
    let first = get(&mut server, "/readyz");
    // A connection waits for readiness, but only for so long.
    assert!(first.status == 200 || since.elapsed() >= Duration::from_secs(8), "{}", first.text());

    server.in_the_end("the exit begins", || server.log().contains("no clients and no work left"));
    assert_eq!(get(&mut server, "/version").status, 200);

    let _awake = wake(&mut server);
    let kubeconfig = std::fs::read_to_string(server.data().join("admin.kubeconfig")).unwrap();
    assert!(kubeconfig.contains(&format!("server: https://127.0.0.1:{}\n", server.port())), "{kubeconfig}");
    server.in_the_end("the endpoints have the socket's port", || {
        let endpoints = server.request("GET", "/api/v1/namespaces/default/endpoints/kubernetes", None).json();
        endpoints["subsets"][0]["ports"][0]["port"] == server.port()
    });
}

#[test]
fn watches_and_upgraded_connections_prevent_the_exit() {
    let mut server = activated(&[IDLE_EXIT]);
    let mut watch = Some(wake(&mut server));
    let mut upgraded = None;
    for _ in 0..2 {
        thread::sleep(Duration::from_secs(2));
        assert!(!server.has_exited(), "{}", server.log());
        upgraded = watch.take().map(|_watch| {
            WebSocket::open_as(server.port(), &format!("GET {WATCH}"), "Origin: https://localhost\r\n").unwrap()
        });
    }
    assert!(upgraded.is_none());
    server.wait_for_exit();
}

#[test]
fn namespace_deletion_finishes_first() {
    let mut server = activated(&[IDLE_EXIT, "--controllers=namespace-controller"]);
    let (awake, team) = (wake(&mut server), format!("{NAMESPACES}/team"));
    server.made(NAMESPACES, json!({"metadata": {"name": "team"}}));
    server.made(&format!("{team}/configmaps"), json!({"metadata": {"name": "content"}}));
    let syncs = || server.metric(r#"workqueue_adds_total{name="namespace"}"#);
    let before = syncs();
    assert_eq!(server.request("DELETE", &team, None).status, 200);
    // The controller now leaves the content alone for five seconds.
    server.in_the_end("the controller has noticed", || syncs() > before);
    drop(awake);
    server.wait_for_exit();

    server.set_arguments(&[]);
    let _awake = wake(&mut server);
    assert_eq!(server.request("GET", &team, None).status, 404);
}

#[test]
fn short_runs_back_up_and_compact() {
    let mut server = activated(&["--etcd-compaction-interval=0"]);
    let awake = wake(&mut server);
    let [old, _] = ["old", "new"].map(|name| server.made(NAMESPACES, json!({"metadata": {"name": name}})));
    let revision = old["metadata"]["resourceVersion"].as_str().unwrap();
    let at_old = format!("{NAMESPACES}?resourceVersionMatch=Exact&resourceVersion={revision}");
    assert_eq!(server.request("GET", &at_old, None).status, 200);
    drop(awake);
    server.terminate();

    // The history must become older than the interval.
    thread::sleep(Duration::from_secs(3));
    let backups = server.dir().join("backups");
    server.set_arguments(&[IDLE_EXIT, "--etcd-compaction-interval=3s", &format!("--backup-dir={}", backups.display())]);
    server.spawn();
    server.wait_for_exit();
    assert!(server.log().contains("scheduled backup written"), "{}", server.log());

    server.set_arguments(&["--etcd-compaction-interval=0"]);
    let _awake = wake(&mut server);
    assert_eq!(server.request("GET", &at_old, None).status, 410);
}

#[test]
fn contradictions_are_refused() {
    for (arguments, error) in [
        (&["--secure-port=1"][..], "--secure-port differs from the socket in LISTEN_FDS"),
        (&["--idle-exit=10ms"], "--idle-exit must be 0 or at least 1s"),
        (&[IDLE_EXIT, "--etcd-servers=http://127.0.0.1:1"], "--idle-exit is for the embedded store"),
    ] {
        let log = activated(arguments).run_in_vain();
        assert!(log.contains(error), "{log}");
    }
}

#[test]
fn listen_fds_needs_listen_pid() {
    let mut server = Server::prepare();
    server.set_env("LISTEN_FDS", "1");
    server.run();
    assert_eq!(server.request("GET", "/version", None).status, 200);
}
