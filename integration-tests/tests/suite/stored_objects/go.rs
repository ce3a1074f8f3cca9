//! A stock kube-apiserver, and the resources it serves.

use std::{
    fs::{self, File},
    process::{Child, Command},
    time::{Duration, Instant},
};

use integration_tests::{Etcd, Reply, free_port, isolated, send};
use serde_json::Value;
use tempfile::TempDir;

/// A running Go server. It is killed on drop.
pub(crate) struct Go {
    child: Child,
    dir: TempDir,
    port: u16,
}

/// A stored resource in one version.
pub(super) struct Resource {
    pub(super) api_version: String,
    pub(super) kind: String,
    plural: String,
    namespaced: bool,
}

/// Returns the path of a stock program of the given release, or else of the one that the tests use by default.
pub(crate) fn program(release: Option<&str>, name: &str) -> String {
    let peers = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/go-peers")).args(release).output();
    let peers = peers.expect("go-peers runs");
    assert!(peers.status.success(), "{}", String::from_utf8_lossy(&peers.stderr));
    format!("{}/{name}", String::from_utf8_lossy(&peers.stdout).trim())
}

impl Go {
    /// Starts the given release, or else the one that the tests use by default, and waits until it accepts objects.
    pub(crate) fn start(release: Option<&str>, etcd: &Etcd, arguments: &[&str]) -> Go {
        let (dir, port, key) = (TempDir::new().expect("a directory"), free_port(), rcgen::KeyPair::generate());
        let key = key.expect("a key");
        let tokens = "admintoken,admin,admin,system:masters\n".to_owned();
        for (name, text) in [("tokens", tokens), ("sa.key", key.serialize_pem()), ("sa.pub", key.public_key_pem())] {
            fs::write(dir.path().join(name), text).expect("written");
        }
        let child = isolated(program(release, "kube-apiserver"))
            .current_dir(dir.path())
            .args([format!("--etcd-servers={}", etcd.url()), format!("--secure-port={port}")])
            .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"])
            .args(["--cert-dir=.", "--token-auth-file=tokens", "--watch-cache=false", "--allow-privileged"])
            .args(["--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key"])
            .args(["--service-account-issuer=https://issuer.test", "--service-cluster-ip-range=10.0.0.0/24"])
            .args(arguments)
            .stderr(File::create(dir.path().join("log")).expect("a log"))
            .spawn()
            .expect("the server starts");
        let (mut go, since) = (Go { child, dir, port }, Instant::now());
        let is_there = |path| send(port, "GET", path, "", b"").is_ok_and(|reply| reply.status == 200);
        while !(is_there("/readyz") && is_there("/api/v1/namespaces/default/services/kubernetes")) {
            let runs = go.child.try_wait().expect("waited for").is_none();
            assert!(runs && since.elapsed() < Duration::from_secs(180), "not ready:\n{}", go.log());
            std::thread::sleep(Duration::from_millis(100));
        }
        go
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Sends a request as the administrator.
    pub(super) fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Reply {
        let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let body = body.map(Value::to_string).unwrap_or_default();
        send(self.port, method, path, content_type, body.as_bytes()).unwrap_or_else(|e| panic!("{e}\n{}", self.log()))
    }

    /// Returns the stored resources, preferred versions first.
    pub(super) fn resources(&self) -> Vec<Resource> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let items = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let groups = items(&self.request("GET", "/apis", None).json()["groups"]);
        let versions = groups.iter().flat_map(|group| items(&group["versions"])).map(|v| text(&v["groupVersion"]));
        let of_version = |api_version: String| {
            let listed = items(&self.request("GET", &root(&api_version), None).json()["resources"]);
            listed.into_iter().filter(|found| items(&found["verbs"]).contains(&"watch".into())).map(move |found| {
                Resource {
                    api_version: api_version.clone(),
                    kind: text(&found["kind"]),
                    plural: text(&found["name"]),
                    namespaced: found["namespaced"] == true,
                }
            })
        };
        std::iter::once("v1".to_owned()).chain(versions).flat_map(of_version).collect()
    }
}

impl Drop for Go {
    fn drop(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("waited for");
    }
}

fn root(api_version: &str) -> String {
    if api_version == "v1" { "/api/v1".to_owned() } else { format!("/apis/{api_version}") }
}

impl Resource {
    /// Returns the path that lists the objects of all namespaces.
    pub(super) fn all(&self) -> String {
        format!("{}/{}", root(&self.api_version), self.plural)
    }

    /// Returns the path of the collection, in the default namespace.
    pub(super) fn collection(&self) -> String {
        let namespace = if self.namespaced { "/namespaces/default" } else { "" };
        format!("{}{namespace}/{}", root(&self.api_version), self.plural)
    }

    /// Returns an object's key in etcd.
    pub(super) fn key(&self, name: &str) -> String {
        let directory = match self.plural.as_str() {
            "nodes" => "minions",
            "replicationcontrollers" => "controllers",
            "services" => "services/specs",
            "endpoints" => "services/endpoints",
            "ingresses" => "ingress",
            plural => plural,
        };
        format!("/registry/{directory}/{}{name}", if self.namespaced { "default/" } else { "" })
    }
}
