//! `kube-apiserver status`, on real servers with real faults.

mod alerts;
mod client_mistakes;
mod credentials;
mod deletions;
mod extension_certificates;
mod members;
mod parties;
mod refused;
mod symptoms;

use std::{collections::BTreeSet, process::Output};

use integration_tests::{Answer, Etcd, Server, Webhook, binary, crd, free_port, isolated, raw};
use serde_json::{Value, json};

use crate::monitoring::faults::Faults;

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const HOOKS: &str = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn run(server: &Server, arguments: &[&str]) -> Output {
    let mut command = isolated(binary());
    command.arg("status").args(arguments).env("KUBECONFIG", server.data().join("admin.kubeconfig"));
    command.output().expect("it runs")
}

fn printed(server: &Server, format: &str) -> String {
    String::from_utf8(run(server, &["-o", format, "--stuck-after=0s", "--window=5m"]).stdout).expect("UTF-8")
}

fn report(server: &Server) -> Value {
    let output = run(server, &["-ojson", "--stuck-after=0s", "--window=5m"]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let is_healthy = report["problems"] == json!([]) && report["unchecked"] == json!([]);
    assert_eq!(output.status.code(), Some(i32::from(!is_healthy)));
    report
}

/// Waits until the problems are exactly these. Each has its kind, the start of its subject and a part of its message.
fn expect(server: &Server, expected: &[[&str; 3]]) {
    server.in_the_end("the expected problems", || {
        let report = report(server);
        let problems = report["problems"].as_array().expect("problems");
        eprintln!("{}", report["problems"]);
        let mut found = Vec::new();
        for problem in problems {
            let subjects = problem["otherSubjects"].as_array().expect("subjects").iter().chain([&problem["subject"]]);
            let texts = |subject: &Value| {
                [&problem["kind"], subject, &problem["message"]].map(|it| it.as_str().expect("a text").to_owned())
            };
            found.extend(subjects.map(texts));
            assert_ne!(problem["nextStep"], "");
        }
        // An overloaded machine is slow indeed.
        found.retain(|[kind, ..]| !kind.starts_with("Slow") || expected.iter().any(|it| it[0] == kind));
        let is_named = |[kind, subject, part]: &[&str; 3]| {
            found.iter().any(|it| it[0] == *kind && it[1].starts_with(subject) && it[2].contains(part))
        };
        found.len() == expected.len() && expected.iter().all(is_named)
    });
}

fn started(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server
}

fn change(server: &Server, method: &str, path: &str, body: Option<Value>) {
    let reply = server.ask("admintoken", method, path, body.as_ref());
    assert!(reply.status < 300, "{}", reply.text());
}

fn definition(plural: &str, storage: &str) -> Value {
    let versions = ["v1", "v2"].map(|name| crd::version(name, name == storage, json!({"type": "object"})));
    crd::definition(&format!("{plural}.example.com"), "Lamp", "Cluster", &versions)
}

fn add_webhook(server: &Server, resource: &str, client: Value) {
    let hook = json!({"name": format!("{resource}.example.com"), "admissionReviewVersions": ["v1"],
        "sideEffects": "None", "clientConfig": client,
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}]});
    server.made(HOOKS, json!({"metadata": {"name": resource}, "webhooks": [hook]}));
}

fn delete_held_map(server: &Server, namespace: &str, name: &str) {
    let maps = format!("/api/v1/namespaces/{namespace}/configmaps");
    server.made(&maps, json!({"metadata": {"name": name, "finalizers": ["example.com/hold"]}}));
    change(server, "DELETE", &format!("{maps}/{name}"), None);
}

/// Deletes a new namespace, and its pod on a node without a kubelet.
fn delete_namespace_with_pod(server: &Server, namespace: &str, grace: u32) {
    let path = format!("/api/v1/namespaces/{namespace}");
    server.made("/api/v1/namespaces", json!({"metadata": {"name": namespace}}));
    server.made(&format!("{path}/serviceaccounts"), json!({"metadata": {"name": "default"}}));
    let spec = json!({"nodeName": "lost", "terminationGracePeriodSeconds": grace,
        "containers": [{"name": "a", "image": "a"}]});
    server.made(&format!("{path}/pods"), json!({"metadata": {"name": "web"}, "spec": spec}));
    change(server, "DELETE", &format!("{path}/pods/web"), None);
    change(server, "DELETE", &path, None);
}

#[test]
fn planted_problems_are_named() {
    let mut server = Server::prepare();
    let [ca, backups] = ["old-ca.crt", "backups"].map(|name| server.dir().join(name));
    let mut expired = rcgen::CertificateParams::default();
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let expired = expired.self_signed(&rcgen::KeyPair::generate().expect("a key")).expect("a certificate");
    std::fs::write(&ca, expired.pem()).expect("written");
    std::os::unix::fs::symlink("unmounted/disk", &backups).expect("a link");
    server.set_arguments(&[
        &format!("--kubelet-certificate-authority={}", ca.display()),
        &format!("--backup-dir={}", backups.display()),
    ]);
    server.run();

    server.made(CRDS, definition("lamps", "v1"));
    server.made(
        "/apis/example.com/v1/lamps",
        json!({"apiVersion": "example.com/v1", "kind": "Lamp", "metadata": {"name": "old"}}),
    );
    change(&server, "PATCH", &format!("{CRDS}/lamps.example.com"), Some(definition("lamps", "v2")));
    server.made(CRDS, definition("lights", "v1"));
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "shop"}}));
    delete_held_map(&server, "shop", "cart");
    change(&server, "DELETE", "/api/v1/namespaces/shop", None);
    delete_namespace_with_pod(&server, "edge", 1);
    add_webhook(&server, "nodes", json!({"service": {"namespace": "default", "name": "uninstalled"}}));
    let faults = Faults::prepare(&server);
    faults.begin();
    (0..3).for_each(|_| faults.send_requests());
    server.in_the_end("a throttled request", || {
        faults.send_requests();
        printed(&server, "text").contains("ThrottledClient")
    });

    // The share of failures must stay high however often the report is asked for.
    for _ in 0..200 {
        let toy = json!({"apiVersion": "example.com/v2", "kind": "Toy", "metadata": {"name": "a"}});
        server.request("POST", "/apis/example.com/v2/toys", Some(&toy));
    }

    let planted = [
        ["ServerErrors", "requests", "create toys, got 500"],
        ["FailingAPI", "toys in example.com/v2", "conversion webhook"],
        ["FailingAPI", "secrets in v1", "not shown"],
        ["Backup", "--backup-dir", "No backup has succeeded"],
        ["Certificate", "kubelet-ca", "expired"],
        ["AdmissionWebhook", "closed.example.com", "failed to call webhook: Post"],
        ["AdmissionWebhook", "open.example.com", "pass without it"],
        ["AdmissionWebhook", "nodes.example.com", "service/uninstalled"],
        ["ConversionWebhook", "toys.example.com", "Kind=Toy failed"],
        ["APIService", "v1.gone.example.com", "service/gone"],
        ["CRD", "lights.example.com", "already in use"],
        ["OldVersion", "lamps.example.com", "old are stored as example.com/v1"],
        ["StuckDeletion", "configmaps shop/cart", "example.com/hold"],
        ["StuckDeletion", "namespaces shop", "configmaps shop/cart, which waits for the finalizer example.com/hold"],
        ["StuckDeletion", "pods edge/web", "kubelet of lost"],
        ["StuckDeletion", "namespaces edge", "pods edge/web"],
        ["ThrottledClient", "bob", "create selfsubjectreviews"],
    ];
    expect(&server, &planted);
    for output in ["text", "html"].map(|format| printed(&server, format)) {
        let count = planted.len() + output.matches(" took over ").count();
        assert!(
            output.contains(&format!("{count} problems")) && planted.iter().flatten().all(|text| output.contains(text)),
            "{output}"
        );
    }

    // What is stored is found again before anything has used it. Calls and clients are forgotten.
    server.kill();
    server.run();
    let forgotten = ["closed.example.com", "open.example.com", "toys.example.com", "bob", "requests"];
    expect(
        &server,
        &Vec::from_iter(
            planted.into_iter().filter(|[kind, subject, _]| *kind != "FailingAPI" && !forgotten.contains(subject)),
        ),
    );
    assert_eq!(report(&server)["webhooks"], json!({"working": 0, "failing": 1, "notCalled": 3}));
}

#[test]
fn healthy_server_fits_a_screen() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = started(&[&format!("--backup-dir={}", directory.path().display())]);
    let faults = Faults::prepare(&server);
    faults.send_requests();
    delete_namespace_with_pod(&server, "draining", 3600);
    let labels = json!({"deletionTimestamp": "never"});
    server.made(MAPS, json!({"metadata": {"name": "large", "labels": labels}, "data": {"a": "a".repeat(500_000)}}));
    server.in_the_end("a backup", || report(&server)["backups"][0]["ageSeconds"].is_i64());
    server.in_the_end("no problems", || printed(&server, "text").starts_with("No problems found."));
    let (report, text) = (report(&server), printed(&server, "text"));
    assert!(text.lines().count() <= 24 && text.contains("Namespaces    default "), "{text}");
    assert_eq!(report["webhooks"], json!({"working": 3, "failing": 0, "notCalled": 0}));
    assert_eq!(report["pendingDeletions"], 2);
    assert_eq!(report["largestResources"][0]["name"], "configmaps");
    assert_eq!(report["servers"][2]["groups"], json!({"apiextensions.k8s.io": 1, "example.com": 1}));
}

#[test]
fn server_flag_chooses_the_replica() {
    let (mut first, mut second) = (Server::start(), Server::prepare());
    first.terminate();
    let kubeconfig = first.dir().join("copy");
    std::fs::copy(first.data().join("admin.kubeconfig"), &kubeconfig).expect("copied");
    second.set_data(first.data());
    second.run();
    let answers = |flag: &str| !run(&second, &["--kubeconfig", &kubeconfig.to_string_lossy(), flag]).stdout.is_empty();
    assert!(!answers("--window=1s"));
    assert!(answers(&format!("--server=https://127.0.0.1:{}/", second.port())));
    assert!(answers(&format!("--server=localhost:{}", second.port())));
}

#[test]
fn long_lists_are_counted() {
    let server = Server::start();
    for name in (0..23).map(|number| format!("map-{number}")) {
        server.made(MAPS, json!({"metadata": {"name": name, "finalizers": [format!("example.com/{name}")]}}));
        change(&server, "DELETE", &format!("{MAPS}/{name}"), None);
    }
    let text = printed(&server, "text");
    assert!(text.starts_with("23 problems.") && text.contains("And 3 more of the kind StuckDeletion."), "{text}");
    server.in_the_end("no problems", || run(&server, &["--stuck-after=1h"]).status.success());
}

#[test]
fn only_administrators_may_ask() {
    let mut server = Server::prepare();
    server.add_tokens("monitor,monitor,1,system:monitoring\nkubeadm,kubernetes-admin,2,kubeadm:cluster-admins\n");
    server.run();
    let rules = json!([{"nonResourceURLs": ["*", "/debug/status"], "verbs": ["*"]},
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "watch"]}]);
    server.made(&format!("{RBAC}/clusterroles"), json!({"metadata": {"name": "reader"}, "rules": rules}));
    for (role, group) in [("reader", "system:authenticated"), ("cluster-admin", "kubeadm:cluster-admins")] {
        let binding = json!({"metadata": {"name": group}, "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "Group", "name": group}]});
        server.made(&format!("{RBAC}/clusterrolebindings"), binding);
    }
    let statuses = |path| ["bobtoken", "monitor", "kubeadm"].map(|token| server.ask(token, "GET", path, None).status);
    assert_eq!(statuses("/metrics"), [200; 3]);
    assert_eq!(statuses("/debug/status"), [403, 403, 200]);
    assert_eq!(statuses("/debug/status?stuckAfterSeconds=soon"), [403, 403, 400]);
    assert!(!server.request("GET", "/", None).text().contains("/debug/status"));
    for mistake in [
        "--output=yaml",
        "--data-dir=data",
        "--stuck-after=-1s",
        "--window=6m",
        "--server=",
        "--server=http://localhost",
    ] {
        let (output, (flag, _)) = (run(&server, &[mistake]), mistake.split_once('=').expect("a value"));
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(flag), "{output:?}");
    }
}

#[test]
fn webhook_errors_are_hidden_and_clear() {
    let server = Server::start();
    let webhook = Webhook::start(&["localhost"], |review| match &review["request"]["object"]["data"] {
        Value::Null => Answer::Json(crate::kube_rs::allow(&review)),
        data => {
            let message = data.to_string();
            let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": message});
            Answer::Raw(500, status.to_string())
        }
    });
    for (resource, value) in [("secrets", "aHVudGVy"), ("configmaps", "harmless")] {
        let url = format!("https://localhost:{}/", webhook.port());
        add_webhook(&server, resource, json!({"url": url, "caBundle": webhook.bundle()}));
        let object = json!({"metadata": {"name": "a"}, "data": {"a": value}});
        let refusal = server.request("POST", &format!("/api/v1/namespaces/default/{resource}"), Some(&object)).text();
        assert!(refusal.contains(value), "{refusal}");
    }
    let hidden = ["AdmissionWebhook", "secrets.example.com", "not shown"];
    expect(&server, &[hidden, ["AdmissionWebhook", "configmaps.example.com", "had the code 500"]]);
    for output in ["text", "json", "html"].map(|format| printed(&server, format)) {
        assert!(!output.contains("harmless") && !output.contains("aHVudGVy"), "{output}");
    }

    server.made(&format!("{MAPS}?dryRun=All"), json!({"metadata": {"name": "a"}}));
    expect(&server, &[hidden]);
    change(&server, "DELETE", &format!("{HOOKS}/secrets"), None);
    expect(&server, &[]);
}

#[test]
fn foreign_text_stays_text() {
    let server = Server::start();
    let forged = "/%3Cscript%3E%1b[2J%c2%9b%e2%80%ae%0Aforged";
    (0..10).for_each(|_| assert_eq!(server.ask("bobtoken", "GET", forged, None).status, 403));
    for output in ["text", "json", "html"].map(|format| printed(&server, format)) {
        assert!(output.contains("forged") && !output.contains("\nforged"), "{output}");
        assert!(!output.contains(['\x1b', '\u{9b}', '\u{202e}']), "{output}");
    }
    assert!(!printed(&server, "html").contains("<script"));
}

#[test]
fn report_and_log_name_the_client() {
    let server = started(&["-v=4"]);
    let request = "GET /api/v1/pods?limit=4321 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer bobtoken\r\n\
        User-Agent: hot/1 user=root\r\nX-Forwarded-For: 192.0.2.1\r\nConnection: close\r\n\r\n";
    for _ in 0..30 {
        raw(server.port(), request.as_bytes()).expect("a response");
    }
    let report = report(&server);
    let busiest = ["user", "userAgent", "address", "typicalRequest", "requests"].map(|key| &report["clients"][0][key]);
    assert_eq!(json!(busiest), json!(["bob", "hot/1 user=root", "127.0.0.1", "list pods", 30]));
    let steps = report["timeline"].as_array().expect("a timeline");
    assert!(steps.iter().filter_map(|step| step["requests"].as_u64()).sum::<u64>() >= 30);
    let fields = r#"query="limit=4321" user=bob user_agent="hot/1 user=root" address=127.0.0.1"#;
    server.in_the_end("the log line", || server.log().contains(fields));
}

#[test]
#[ignore = "needs etcd"]
fn etcd_faults_are_named() {
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let urls: Vec<String> = members.iter().map(Etcd::url).collect();
    let server = started(&[&format!("--etcd-servers={}", urls.join(","))]);
    server.in_the_end("no problems", || run(&server, &[]).status.success());
    server.made(CRDS, definition("lamps", "v1"));
    delete_held_map(&server, "default", "a");
    members[0].put("/registry/secrets/default/torn", b"{\"hunter2");
    let alarm = json!({"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1});
    members[0].call("/v3/maintenance/alarm", &alarm).expect("an alarm");
    members[0].kill();
    expect(
        &server,
        &[
            ["EtcdMember", &urls[0], "probe"],
            ["EtcdAlarm", "etcd", "NOSPACE"],
            ["UnreadableObject", "secrets default/torn", "decoded"],
            ["StuckDeletion", "configmaps default/a", "example.com/hold"],
        ],
    );

    members[1..].iter().for_each(|member| member.freeze(true));
    let report = report(&server);
    let kinds: BTreeSet<_> =
        report["problems"].as_array().expect("problems").iter().filter_map(|it| it["kind"].as_str()).collect();
    assert!(kinds.contains("Store") && kinds.contains("StuckDeletion"), "{report}");
    let unchecked = report["unchecked"].to_string();
    assert!(unchecked.contains("Recent changes in etcd") && unchecked.contains("not in sync"), "{unchecked}");
    assert!(!report.to_string().contains("hunter2"));
}

#[test]
#[ignore = "needs etcd"]
fn etcd_values_of_other_writers_are_read() {
    let etcd = Etcd::start();
    let metadata = r#""metadata":{"name":"a","resourceVersion":"1",
        "deletionTimestamp":"2020-01-01T00:00:00Z","finalizers":["a.b/c"]}"#;
    let node = format!(r#"{{"apiVersion":"v1","kind":"Node",{metadata}}}"#);
    let node = apimachinery::json::decode(node.as_bytes()).expect("JSON");
    etcd.put("/registry/minions/a", &apimachinery::codec::protobuf::encode(&node).expect("protobuf"));
    let lamp = format!(r#"{{"apiVersion":"example.com/v1","kind":"Lamp",{metadata}}}"#);
    etcd.put("/registry/example.com/lamps/a", lamp.as_bytes());
    let server = started(&[&format!("--etcd-servers={}", etcd.url())]);
    server.made(CRDS, definition("lamps", "v1"));
    expect(&server, &["nodes a", "lamps.example.com a"].map(|subject| ["StuckDeletion", subject, "a.b/c"]));
}

#[test]
fn failing_readiness_is_a_problem() {
    let server = started(&["--shutdown-delay-duration=10m"]);
    let pid = server.pid().and_then(|pid| rustix::process::Pid::from_raw(pid.cast_signed())).expect("it runs");
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("a signal");
    expect(&server, &[["NotReady", "shutdown", "shutting down"]]);
}

#[test]
fn unsynced_caches_are_not_checked() {
    let (mut server, url) = (Server::prepare(), format!("http://127.0.0.1:{}", free_port()));
    server.set_version("1.36"); // so that a start does not wait for etcd
    server.set_arguments(&[&format!("--etcd-servers={url}")]);
    server.run_until(|line| line.contains("INFO serving"));
    let text = server.request("GET", "/debug/status", None).text();
    let (problems, unchecked) = text.split_once("unchecked").expect(&text);
    assert!(problems.contains("Store") && problems.matches("NotReady").count() < 5, "{text}");
    for part in ["have not been loaded", "not in sync", "admission webhooks are unknown"] {
        assert!(unchecked.contains(part), "{text}");
    }
}
