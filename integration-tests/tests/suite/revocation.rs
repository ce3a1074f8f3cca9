//! `revoke`, and the end of streams that have lost their access.

mod certificates;
mod colleague;
mod copies;
mod lockouts;
mod namespaces;
mod reviews;
mod streams;
mod watches;

use std::{fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Aggregated, Connection, Issued, Server, tls_config_with};
use serde_json::json;

const BOXES: &str = "/apis/boxes.test/v1/namespaces/default/boxes";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const WATCH: &str = "GET /api/v1/namespaces/default/secrets?watch=1";
const WEBSOCKET: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nOrigin: https://localhost\r\n\
                         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

/// Runs a subcommand on a server's data directory. Returns its output, as an error if it failed.
fn attempt(server: &Server, arguments: &[&str]) -> Result<String, String> {
    crate::continuous::run(&[arguments, &["--data-dir", &server.data().to_string_lossy()]].concat())
}

#[track_caller]
fn run(server: &Server, arguments: &[&str]) -> String {
    attempt(server, arguments).expect("the command succeeds")
}

fn credentials(kubeconfig: &str) -> Issued {
    let field = |name: &str| {
        let data = kubeconfig.lines().find_map(|line| line.trim().strip_prefix(name)).expect(name);
        String::from_utf8(STANDARD.decode(data).expect("base64")).expect("PEM")
    };
    Issued { certificate: field("client-certificate-data: "), key: field("client-key-data: ") }
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("readable")
}

/// Returns the path of a file beside the data directory.
fn path(server: &Server, name: &str) -> String {
    server.dir().join(name).display().to_string()
}

/// Starts and registers the server of [`BOXES`].
fn aggregate(server: &Server) -> Aggregated {
    let backend = Aggregated::start("boxes.default.svc");
    let spec = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    server.made("/api/v1/namespaces/default/services", json!({"metadata": {"name": "boxes"}, "spec": spec}));
    let spec = json!({"group": "boxes.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": backend.bundle(), "service": {"namespace": "default", "name": "boxes", "port": backend.port()}});
    server.made(
        "/apis/apiregistration.k8s.io/v1/apiservices",
        json!({"metadata": {"name": "v1.boxes.test"}, "spec": spec}),
    );
    server.in_the_end("boxes are served", || server.request("GET", BOXES, None).status == 200);
    backend
}

fn admin(server: &Server) -> Issued {
    credentials(&read(&server.data().join("admin.kubeconfig")))
}

fn issue(server: &Server, user: &str) -> Issued {
    credentials(&run(server, &["kubeconfig", "--user", user, "--group=system:masters"]))
}

fn status(server: &Server, identity: &Issued) -> u16 {
    Connection::open(server.port(), &tls_config_with(identity)).ask("GET /api", "")
}

fn comes_to(server: &Server, identity: &Issued, expect: u16) {
    server.in_the_end(&format!("the certificate gets {expect}"), || status(server, identity) == expect);
}

#[track_caller]
fn assert_ends(stream: &mut Connection) {
    assert!(!stream.receives("a text that never comes"));
}
