//! Watches that are proxied to an aggregated server, and the changes that make the aggregator check one.

use integration_tests::{Aggregated, Server, Watch};
use serde_json::{Value, json};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const SERVICES: &str = "/api/v1/namespaces/default/services";
/// The requests of administrators that hold a seat, the one for the metrics included.
const SEATED: &str =
    r#"apiserver_flowcontrol_current_executing_requests{flow_schema="exempt",priority_level="exempt"}"#;

fn reason(server: &Server) -> Value {
    server.request("GET", &format!("{API_SERVICES}/v1.boxes.test"), None).json()["status"]["conditions"][0]["reason"]
        .clone()
}

#[test]
fn proxied_watches_hold_no_seats() {
    let (server, backend) = (Server::start(), Aggregated::start("boxes.default.svc"));
    let spec = json!({"group": "boxes.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": backend.bundle(), "service": {"namespace": "default", "name": "boxes", "port": backend.port()}});
    server.made(API_SERVICES, json!({"metadata": {"name": "v1.boxes.test"}, "spec": spec}));
    server.in_the_end("checked", || reason(&server) == "ServiceNotFound");
    let spec = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    server.made(SERVICES, json!({"metadata": {"name": "boxes"}, "spec": spec}));
    server.in_the_end("available", || reason(&server) == "Passed");

    let open = |_| Watch::open(server.port(), "/apis/boxes.test/v1/boxes?watch=true").expect("a watch");
    let mut watches: Vec<Watch> = (0..5).map(open).collect();
    server.in_the_end("the seats are free", || server.metric(SEATED) as u64 == 1);
    server.made("/apis/boxes.test/v1/namespaces/default/boxes", json!({"metadata": {"name": "a"}}));
    for watch in &mut watches {
        assert_eq!(watch.next_event().expect("still open")["object"]["metadata"]["name"], "a");
    }

    assert_eq!(server.request("DELETE", &format!("{SERVICES}/boxes"), None).status, 200);
    server.in_the_end("unavailable", || reason(&server) == "ServiceNotFound");
}
