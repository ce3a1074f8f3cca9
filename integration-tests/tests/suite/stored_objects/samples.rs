//! Stored values, and how our answers for them are compared with the Go server's.

use apimachinery::codec::{json, protobuf, yaml};
use integration_tests::{Etcd, Reply, Server};
use serde_json::{Value, json};

use super::go::{Go, Resource};

/// A value in etcd.
#[derive(Clone)]
pub(super) struct Sample {
    /// What it is, for failure messages.
    pub(super) about: String,
    pub(super) key: String,
    /// The path at which it is served.
    pub(super) path: String,
    pub(super) value: Vec<u8>,
}

impl Sample {
    pub(super) fn new(resource: &Resource, name: &str, about: String, value: Vec<u8>) -> Sample {
        Sample { about, key: resource.key(name), path: format!("{}/{name}", resource.collection()), value }
    }

    /// Returns samples that store this object under the same key instead, as JSON and as protobuf.
    pub(super) fn holding(&self, object: &Value, about: &str) -> [Sample; 2] {
        let mut object = object.clone();
        object["metadata"].as_object_mut().expect("metadata").remove("resourceVersion");
        let text = object.to_string().into_bytes();
        let message = protobuf::encode(&json::decode(&text).expect("JSON")).expect("a built-in kind");
        [("JSON", text), ("protobuf", message)].map(|(encoding, value)| Sample {
            about: format!("{} {about}, as {encoding}", self.about),
            value,
            ..self.clone()
        })
    }
}

/// Parses YAML documents.
pub(super) fn manifests(text: &str) -> Vec<Value> {
    let parse = |document: &str| json::encode(&yaml::decode(document.as_bytes()).expect("YAML"));
    text.split("\n---\n").skip(1).map(|document| serde_json::from_slice(&parse(document)).expect("JSON")).collect()
}

/// The flag that keeps either server from rewriting flow schemas behind a test's back.
const NO_FLOW_CONTROL: &str = "--enable-priority-and-fairness=false";
const POLICIES: [&str; 2] =
    ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"];

/// Starts our server with the defaults of the Go server's release.
pub(super) fn ours(etcd: &Etcd) -> Server {
    let mut server = Server::prepare();
    let (etcd, range) = (format!("--etcd-servers={}", etcd.url()), "--service-cluster-ip-range=10.0.0.0/24");
    server.set_arguments(&[&etcd, range, "--emulated-version=1.34", NO_FLOW_CONTROL, POLICIES[0], POLICIES[1]]);
    server.run();
    server
}

pub(super) fn label() -> Value {
    json!({"metadata": {"labels": {"edited": "yes"}}})
}

/// Returns an answer without what differs from one write to the next.
pub(super) fn timeless(reply: &Reply) -> Value {
    let mut object = reply.json();
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.remove("resourceVersion");
        metadata.remove("selfLink"); // storage clears it, but a dry run does not
        if let Some(managers) = metadata.get_mut("managedFields").and_then(Value::as_array_mut) {
            managers.iter_mut().for_each(|manager| manager["time"] = Value::Null);
            managers.sort_by_key(Value::to_string);
        }
    }
    object
}

/// Both servers on one etcd.
pub(super) struct Peers {
    pub(super) go: Go,
    pub(super) ours: Server,
    pub(super) etcd: Etcd,
    differences: Vec<String>,
}

impl Peers {
    pub(super) fn start(etcd: Etcd) -> Peers {
        let go = Go::start(None, &etcd, &[NO_FLOW_CONTROL, POLICIES[0], POLICIES[1]]);
        Peers { go, ours: ours(&etcd), etcd, differences: Vec::new() }
    }

    /// Records a difference between the Go server's answer and ours.
    pub(super) fn compare(&mut self, what: &str, go: &Value, ours: &Value) {
        match (go, ours) {
            _ if go == ours => {}
            (Value::Object(a), Value::Object(b)) if a.keys().eq(b.keys()) => {
                a.iter().for_each(|(name, member)| self.compare(&format!("{what}.{name}"), member, &b[name]));
            }
            (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
                a.iter().zip(b).for_each(|(a, b)| self.compare(&format!("{what}[]"), a, b));
            }
            _ => self.differences.push(format!("{what}\n    Go: {go}\n  ours: {ours}")),
        }
    }

    /// Stores a sample and reads it through both servers. Returns the Go server's answer.
    pub(super) fn read(&mut self, sample: &Sample) -> Reply {
        self.etcd.put(&sample.key, &sample.value);
        let (go, ours) = (self.go.request("GET", &sample.path, None), self.ours.request("GET", &sample.path, None));
        assert_eq!(go.status, 200, "{}: {}", sample.about, go.text());
        self.compare(&format!("{}: read: ", sample.about), &go.json(), &ours.json());
        go
    }

    /// Patches and deletes a stored sample through our server, and reads each result through the Go server. Returns
    /// the code with which the Go server answers the patch: a sample may be invalid.
    pub(super) fn edit(&mut self, Sample { about, key, path, .. }: &Sample) -> u16 {
        let go = self.go.request("PATCH", &format!("{path}?fieldManager=editor&dryRun=All"), Some(&label()));
        let ours = self.ours.request("PATCH", &format!("{path}?fieldManager=editor"), Some(&label()));
        if go.status == 200 || ours.status != go.status {
            self.compare(&format!("{about}: patch: "), &timeless(&go), &timeless(&ours));
        }
        if ours.status == 200 {
            self.compare(&format!("{about}: read back: "), &self.go.request("GET", path, None).json(), &ours.json());
        }
        let deleted = self.ours.request("DELETE", path, None);
        assert_eq!(deleted.status, 200, "{about}: {}", deleted.text());
        let left = self.go.request("GET", path, None);
        let is_finalizing = left.json()["metadata"]["deletionTimestamp"].is_string();
        assert!(left.status == 404 || is_finalizing, "{about}: {}", left.text());
        self.etcd.delete(key);
        go.status
    }

    /// Fails if the servers have differed.
    pub(super) fn finish(self) {
        assert!(
            self.differences.is_empty(),
            "{} differences:\n{}",
            self.differences.len(),
            self.differences.join("\n")
        );
    }
}
