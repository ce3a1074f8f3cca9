//! Flags for startup, health checks and shutdown. Periods are an hour long, so none ends during a test.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    sync::Arc,
};

use integration_tests::{Etcd, Server, Watch, tls_config};
use rustls::{ClientConnection, StreamOwned};

use super::{DEFAULT, get, prepare, start};

fn without_etcd(flags: &str) -> Server {
    let mut server = prepare(&format!(
        "--etcd-servers=http://127.0.0.1:1 --etcd-healthcheck-timeout=100ms --etcd-readycheck-timeout=100ms {flags}"
    ));
    server.set_version("1.36"); // so that a start does not wait for etcd
    server.run_until(|line| line.contains("serving"));
    server
}

fn begin_shutdown(server: &Server) {
    let pid = server.pid().expect("it runs").to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill runs").success());
}

#[test]
fn livez_ignores_unfinished_hooks_during_the_grace_period() {
    assert_eq!(get(&without_etcd(""), "/livez?exclude=etcd").status, 500);
    let server = without_etcd("--livez-grace-period=1h");
    assert_eq!(get(&server, "/livez").status, 500);
    assert_eq!(get(&server, "/healthz?exclude=etcd").status, 500);
    assert_eq!(get(&server, "/livez?exclude=etcd").status, 200);
}

#[test]
#[ignore = "needs etcd"]
fn checks_that_are_not_requested_do_not_run() {
    let etcd = Etcd::start();
    let server = start(&format!("--etcd-servers={}", etcd.url()), &[]);
    for path in ["/livez?exclude=etcd", "/livez/ping"] {
        assert_eq!(get(&server, path).status, 200);
    }
    let counts = get(&server, "/metrics/slis").text();
    assert!(counts.contains(r#"name="ping""#));
    assert!(!counts.contains(r#"name="etcd""#), "a probe would wait for an etcd that hangs");
}

#[test]
fn requests_are_refused_until_the_server_is_ready() {
    let server = without_etcd("--send-retry-after-while-not-ready-once --storage-initialization-timeout=1ms");
    server.in_the_end("the timeout", || get(&server, "/readyz/poststarthook/storage-readiness").status == 200);
    assert_eq!(get(&server, "/version").status, 503);
}

#[test]
fn the_server_leaves_the_endpoints_during_the_shutdown_delay() {
    let server = start("--shutdown-delay-duration=1h --advertise-address=192.0.2.9", &[]);
    let is_listed = || get(&server, &format!("{DEFAULT}/endpoints/kubernetes")).text().contains("192.0.2.9");
    assert!(is_listed());
    begin_shutdown(&server);
    server.in_the_end("readyz fails", || get(&server, "/readyz").status == 500);
    server.in_the_end("the address is removed", || !is_listed());
    assert_eq!(get(&server, "/livez").status, 200);
}

#[test]
fn only_probes_and_metrics_are_served_while_requests_drain() {
    let server = start("--shutdown-send-retry-after --request-timeout=1h", &[]);
    let session = ClientConnection::new(Arc::new(tls_config()), "localhost".try_into().unwrap()).unwrap();
    let mut pending = StreamOwned::new(session, TcpStream::connect(("127.0.0.1", server.port())).unwrap());
    let head = "POST /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\n\
                Content-Type: application/json\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n";
    pending.write_all(head.as_bytes()).unwrap();
    let mut status = [0; 12];
    pending.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 100");
    begin_shutdown(&server);
    server.in_the_end("requests are refused", || get(&server, "/version").status == 429);
    assert_eq!(["/readyz", "/livez", "/metrics"].map(|path| get(&server, path).status), [500, 200, 200]);
}

#[test]
fn a_few_watches_do_not_use_the_whole_grace_period() {
    let server = start("--shutdown-watch-termination-grace-period=1h", &[]);
    let _watches = [(); 3].map(|()| Watch::open(server.port(), "/api/v1/pods?watch=1").unwrap());
    begin_shutdown(&server);
    server.in_the_end("the shutdown", || server.log().contains("all connections are closed"));
}
