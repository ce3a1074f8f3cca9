//! An operator written with kopf: its own webhook server, and its ordinary loop. kopf has no conversion webhooks.

use std::{
    fs::{self, File},
    process::Child,
};

use integration_tests::{Authority, Reply, Server, isolated};
use serde_json::{Value, json};

use crate::clients::{installed, source};

const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
const WIDGET: &str = "/apis/example.com/v1/namespaces/default/widgets/w";

/// The operator's process. On drop it is killed, and a failed test gets its log.
struct Operator {
    child: Child,
    dir: tempfile::TempDir,
}

impl Operator {
    /// Starts the operator, and waits until it has registered both webhooks.
    fn start(server: &Server) -> Self {
        let (dir, authority) = (tempfile::tempdir().expect("a directory"), Authority::new("kopf"));
        let own = authority.issue("widgets", &[], &["127.0.0.1"]);
        for (name, text) in [("ca.pem", authority.pem()), ("webhook.pem", own.certificate), ("webhook.key", own.key)] {
            fs::write(dir.path().join(name), text).expect("written");
        }
        let child = isolated("python3")
            .args(["-B", "-m", "kopf", "run", "--standalone", "--all-namespaces"])
            .arg(source("kopf/widgets.py"))
            .current_dir(dir.path())
            .env("PYTHONPATH", installed("kopf"))
            .env("KUBECONFIG", server.data().join("admin.kubeconfig"))
            .stderr(File::create(dir.path().join("log")).expect("a log"))
            .spawn()
            .expect("Python starts");
        let operator = Operator { child, dir };
        for kind in ["mutating", "validating"] {
            let path = format!("/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations/widgets.example.com");
            server
                .in_the_end(&path, || server.request("GET", &path, None).json()["webhooks"][0]["rules"][0].is_object());
        }
        operator
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("waited for");
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.dir.path().join("log")).unwrap_or_default());
        }
    }
}

fn widget(spec: Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": spec})
}

fn resize(server: &Server, size: u8) -> Reply {
    server.request("PATCH", WIDGET, Some(&json!({"spec": {"size": size}})))
}

#[test]
#[ignore = "needs kopf"]
fn kopf_operator() {
    let server = Server::start();
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}});
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]});
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": spec});
    server.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    let _operator = Operator::start(&server);
    mutates(&server);
    validates(&server);
    reconciles(&server);
}

fn mutates(server: &Server) {
    for (query, spec, size, creator) in
        [("?dryRun=All", json!({}), 1, "admin, dry run: True"), ("", json!({"size": 2}), 2, "admin, dry run: False")]
    {
        let made = server.made(&format!("{WIDGETS}{query}"), widget(spec));
        assert_eq!(made["spec"]["size"], size);
        assert_eq!(made["metadata"]["annotations"]["example.com/creator"], creator);
    }
}

fn validates(server: &Server) {
    for (size, code, why) in [(1, 422, "a widget cannot shrink"), (13, 500, "a bug in the handler")] {
        let refused = resize(server, size);
        let message = format!("admission webhook \"limits.widgets.example.com\" denied the request: {why}");
        assert_eq!((refused.status, &refused.json()["message"]), (code, &json!(message)));
    }
    let warned = resize(server, 6);
    let warning = ("warning".to_owned(), r#"299 - "this is \"large\"""#.to_owned());
    assert!(warned.status == 200 && warned.headers.contains(&warning), "{:?} {}", warned.headers, warned.text());
}

fn reconciles(server: &Server) {
    let get = |path| server.request("GET", path, None);
    server.in_the_end("the status", || get(WIDGET).json()["status"]["size"] == 6);
    assert_eq!(resize(server, 7).status, 200);
    server.in_the_end("the new status", || get(WIDGET).json()["status"]["size"] == 7);
    let deleted = server.request("DELETE", WIDGET, None).json();
    assert_eq!(deleted["metadata"]["finalizers"], json!(["kopf.zalando.org/KopfFinalizerMarker"]), "{deleted}");
    server.in_the_end("the finalizer's removal", || get(WIDGET).status == 404);
    let events = "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name%3Dw,reason%3DFinalized";
    server.in_the_end("the event", || get(events).json()["items"][0]["source"]["component"] == "kopf");
}
