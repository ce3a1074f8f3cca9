//! The effects of command-line flags on a running server.

mod access;
mod audit;
mod changes;
mod clients;
mod lifecycle;
mod output;
mod serving;
mod signers;
mod storage;

use integration_tests::{Issued, Reply, Server, Webhook, raw};
use serde_json::{Value, json};

const DEFAULT: &str = "/api/v1/namespaces/default";

/// Prepares a server with space-separated flags, in which `{dir}` stands for its directory.
fn prepare(flags: &str) -> Server {
    let mut server = Server::prepare();
    let dir = server.dir().display().to_string();
    let flags: Vec<String> = flags.split_whitespace().map(|flag| flag.replace("{dir}", &dir)).collect();
    server.set_arguments(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    server
}

/// Starts a server with these files in its directory.
fn start(flags: &str, files: &[(&str, &str)]) -> Server {
    let mut server = prepare(flags);
    for (name, content) in files {
        write(&server, name, content);
    }
    server.run();
    server
}

fn write(server: &Server, name: &str, content: &str) {
    std::fs::write(server.dir().join(name), content).expect("written");
}

/// A certificate and its key in one PEM file.
fn pair(issued: &Issued) -> String {
    format!("{}{}", issued.certificate, issued.key)
}

fn get(server: &Server, path: &str) -> Reply {
    server.request("GET", path, None)
}

/// A GET with only these headers, each ending in CRLF.
fn get_with(server: &Server, path: &str, headers: &str) -> Reply {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    raw(server.port(), request.as_bytes()).expect("a response")
}

/// Creates the pod `p` on the node `n`, and its service account.
fn create_pod(server: &Server) -> Value {
    server.made(&format!("{DEFAULT}/serviceaccounts"), json!({"metadata": {"name": "default"}}));
    let spec = json!({"nodeName": "n", "containers": [{"name": "c", "image": "i"}]});
    server.made(&format!("{DEFAULT}/pods"), json!({"metadata": {"name": "p"}, "spec": spec}))
}

fn kubeconfig(webhook: &Webhook) -> String {
    let url = format!("https://localhost:{}/", webhook.port());
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c", "users": [{"name": "u", "user": {}}],
        "clusters": [{"name": "c", "cluster": {"server": url, "certificate-authority-data": webhook.bundle()}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    });
    config.to_string()
}
