//! Replicas that agree on an APIService's status do not overwrite each other's message.

use std::sync::{
    Arc,
    atomic::{AtomicU16, AtomicUsize, Ordering},
};

use integration_tests::{Answer, Server, Webhook, wait_for};
use serde_json::json;

use super::sample_condition;

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
/// A failing check sends five probes, and asks for the same path once more as discovery.
const REQUESTS_PER_CHECK: usize = 6;

/// Writes the condition as another replica does.
fn overwrite(server: &Server, status: &str) {
    let condition = json!({"type": "Available", "status": status, "reason": "Other", "message": "in other words"});
    let path = format!("{API_SERVICES}/v1.sample.test/status");
    wait_for("written", || {
        let mut object = server.request("GET", &path, None).json();
        object["status"]["conditions"] = json!([condition]);
        server.request("PUT", &path, Some(&object)).status == 200
    });
}

#[test]
#[ignore = "slow"]
fn other_replica_keeps_its_message() {
    let code = Arc::new(AtomicU16::new(403));
    let requests = Arc::new(AtomicUsize::new(0));
    let (answered, counted) = (code.clone(), requests.clone());
    let backend = Webhook::serve(&["sample.default.svc"], move |path: &str, _| {
        counted.fetch_add(usize::from(path == "/apis/sample.test/v1"), Ordering::Relaxed);
        Answer::Raw(answered.load(Ordering::Relaxed), String::new())
    });
    let server = Server::start();
    let service = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    server.made("/api/v1/namespaces/default/services", json!({"metadata": {"name": "sample"}, "spec": service}));
    let spec = json!({
        "group": "sample.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": backend.bundle(), "service": {"namespace": "default", "name": "sample", "port": backend.port()},
    });
    server.made(API_SERVICES, json!({"metadata": {"name": "v1.sample.test"}, "spec": spec}));
    let says = |text: &str| sample_condition(&server)["message"].as_str().is_some_and(|it| it.contains(text));
    wait_for("the first failure", || says(": 403;"));

    overwrite(&server, "False");
    let after_whole_check = requests.load(Ordering::Relaxed) + 2 * REQUESTS_PER_CHECK;
    wait_for("further checks", || requests.load(Ordering::Relaxed) > after_whole_check);
    assert_eq!(sample_condition(&server)["message"], "in other words");

    code.store(500, Ordering::Relaxed);
    wait_for("another failure is reported", || says(": 500;"));
    overwrite(&server, "True");
    wait_for("another status is corrected", || says(": 500;"));
    assert_eq!(sample_condition(&server)["status"], "False");
}
