//! CRDs and APIServices across starts, restores and lagging replicas, and as older releases stored them.

mod conditions;
mod deletion;
mod documents;
mod expiry;
mod loading;
mod schemas;
mod stored;

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, RwLock},
    time::Duration,
};

use integration_tests::{Etcd, Server, crd};
use serde_json::{Value, json};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const CRD_KEYS: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions";
const API_SERVICE_KEYS: &str = "/registry/apiregistration.k8s.io/apiservices";

/// Builds the CRD of cluster-scoped widgets in a group.
fn crd(group: &str) -> Value {
    let schema = crd::spec_schema(json!({"size": {"type": "integer"}}));
    crd::definition(&format!("widgets.{group}"), "Widget", "Cluster", &[crd::version("v1", true, schema)])
}

fn widgets(group: &str) -> String {
    format!("/apis/{group}/v1/widgets")
}

fn widget(group: &str, name: &str) -> Value {
    json!({"apiVersion": format!("{group}/v1"), "kind": "Widget", "metadata": {"name": name}, "spec": {"size": 1}})
}

fn code(server: &Server, method: &str, path: &str) -> u16 {
    server.request(method, path, None).status
}

/// Returns the status, reason and message of a condition of the widgets' CRD.
fn condition(server: &Server, group: &str, kind: &str) -> [String; 3] {
    let definition = server.request("GET", &format!("{CRDS}/widgets.{group}"), None).json();
    let found = definition["status"]["conditions"].as_array().into_iter().flatten().find(|c| c["type"] == kind);
    ["status", "reason", "message"].map(|key| found.and_then(|found| found[key].as_str()).unwrap_or("").to_owned())
}

/// Sends a merge patch that must succeed, and returns the result.
fn patch(server: &Server, path: &str, patch: Value) -> Value {
    let reply = server.request("PATCH", path, Some(&patch));
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

fn server_on(url: &str) -> Server {
    let mut server = Server::prepare();
    server.set_version("1.36"); // so that a start does not wait for etcd
    server.set_arguments(&[&format!("--etcd-servers={url}"), "--endpoint-reconciler-type=none"]);
    server.run();
    server
}

/// A TCP relay to etcd that delays its responses.
struct Lag {
    url: String,
    /// The delay of each chunk. Responses also wait while it is write-locked.
    delay: Arc<RwLock<Duration>>,
}

impl Lag {
    fn to(etcd: &Etcd) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let (target, delay) = (etcd.url().replace("http://", ""), Arc::<RwLock<Duration>>::default());
        let shared = delay.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(etcd) = TcpStream::connect(&target) else { continue };
                let copy = |stream: &TcpStream| stream.try_clone().expect("a handle");
                for (from, to, delay) in [(copy(&client), copy(&etcd), Arc::default()), (etcd, client, shared.clone())]
                {
                    std::thread::spawn(move || pump(from, to, &delay));
                }
            }
        });
        Lag { url, delay }
    }

    fn set(&self, milliseconds: u64) {
        *self.delay.write().expect("not poisoned") = Duration::from_millis(milliseconds);
    }
}

fn pump(mut from: TcpStream, mut to: TcpStream, delay: &RwLock<Duration>) {
    let mut buffer = vec![0; 1 << 16];
    let _ = to.set_nodelay(true);
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let delay = delay.read().map(|delay| *delay).unwrap_or_default();
        std::thread::sleep(delay);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
