//! Failed requests, logged errors, reloads and rates, and their end after a repair.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

use super::{MAPS, add_webhook, expect, printed, run, started};
use crate::kube_rs;

pub(super) fn recovers(server: &Server) {
    server.in_the_end("no problems", || run(server, &["--window=1s"]).status.success());
}

/// Writes a file, and returns the flag that names it.
pub(super) fn file_flag(server: &Server, flag: &str, content: &str) -> String {
    let path = server.dir().join(flag);
    fs::write(&path, content).expect("written");
    format!("--{flag}={}", path.display())
}

pub(super) fn webhook_flag(server: &Server, flag: &str, webhook: &Webhook) -> String {
    let cluster = json!({"server": format!("https://localhost:{}", webhook.port()),
        "certificate-authority-data": webhook.bundle()});
    let config = json!({"current-context": "a", "clusters": [{"name": "a", "cluster": cluster}],
        "contexts": [{"name": "a", "context": {"cluster": "a"}}]});
    file_flag(server, flag, &config.to_string())
}

pub(super) fn audit_flag(server: &Server, resource: &str) -> String {
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy",
        "rules": [{"level": "Request", "users": ["admin"], "resources": [{"resources": [resource]}]}]});
    file_flag(server, "audit-policy-file", &policy.to_string())
}

pub(super) fn client_config(webhook: &Webhook) -> Value {
    json!({"url": format!("https://localhost:{}/", webhook.port()), "caBundle": webhook.bundle()})
}

#[test]
fn failing_authorizer_is_named() {
    let (mut server, webhook) =
        (Server::prepare(), Webhook::start(&["localhost"], |_| Answer::Raw(404, String::new())));
    let config = webhook_flag(&server, "authorization-webhook-config-file", &webhook);
    server.set_arguments(&["--authorization-mode=Webhook", &config]);
    server.run();
    for number in 0..20 {
        assert_eq!(server.ask("bobtoken", "GET", &format!("{MAPS}/{number}"), None).status, 500);
    }
    expect(
        &server,
        &[
            ["ServerErrors", "requests", "20, such as get configmaps, got 500: authorization error"],
            ["LoggedError", "20 times", "authorization webhook request failed"],
            ["LoggedError", "20 times", "check the failing authorizer"],
        ],
    );
    recovers(&server);
}

#[test]
fn unanswered_requests_are_failures() {
    let (server, webhook) = (Server::start(), Webhook::start(&["localhost"], |_| Answer::Hang));
    add_webhook(&server, "configmaps", client_config(&webhook));
    let script = "import http.client, ssl, sys, time
tls = ssl._create_unverified_context()
all = [http.client.HTTPSConnection('127.0.0.1', sys.argv[1], context=tls) for _ in range(9)]
for it in all:
    it.request('POST', sys.argv[2], '{}', {'Authorization': 'Bearer admintoken'})
time.sleep(1)";
    server.in_the_end("a problem", || {
        let port = server.port().to_string();
        assert!(
            std::process::Command::new("python3")
                .args(["-c", script, &port, MAPS])
                .status()
                .expect("it runs")
                .success()
        );
        printed(&server, "text").contains("request got no response before the client gave up")
    });
}

#[test]
#[cfg(target_os = "linux")]
fn rare_failures_are_found_in_the_log() {
    const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic";
    let mut server = Server::prepare();
    let log = server.dir().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &log).expect("linked");
    server.set_arguments(&[
        &audit_flag(&server, "services"),
        &format!("--audit-log-path={}", log.display()),
        "--service-cluster-ip-range=10.0.0.0/29",
        "--service-node-port-range=30000-30001",
    ]);
    server.run();
    for kind in ["NodePort", "ClusterIP"] {
        let service = json!({"metadata": {"generateName": "a"}, "spec": {"type": kind, "ports": [{"port": 1}]}});
        let create = || server.request("POST", "/api/v1/namespaces/default/services", Some(&service));
        server.in_the_end("a full range", || create().status == 500);
    }
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]});
    let policy = json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "true"}]});
    server.made(&format!("{POLICIES}ies"), json!({"metadata": {"name": "limits"}, "spec": policy}));
    let binding = json!({"policyName": "limits", "validationActions": ["Deny"],
        "paramRef": {"name": "gone", "parameterNotFoundAction": "Deny"}});
    server.made(&format!("{POLICIES}ybindings"), json!({"metadata": {"name": "limits"}, "spec": binding}));
    let map = json!({"metadata": {"generateName": "a"}});
    server.in_the_end("a refusal", || server.request("POST", MAPS, Some(&map)).status == 422);

    let causes = ["IP range is full", "port range is full", "No space left", "policy limits lacks its parameters"];
    expect(&server, &causes.map(|cause| ["LoggedError", "", cause]));
    recovers(&server);
}

#[test]
fn failed_reload_lasts_until_its_repair() {
    let server = Server::start();
    let path = server.dir().join("tokens.csv");
    let good = fs::read(&path).expect("the tokens");
    for broken in [Some("hunter2\n"), None] {
        broken.map_or_else(|| fs::remove_file(&path), |text| fs::write(&path, text)).expect("changed");
        expect(&server, &[["Reload", &path.to_string_lossy(), "token file"]]);
        assert!(!printed(&server, "json").contains("hunter2"));
        fs::write(&path, &good).expect("written");
        expect(&server, &[]);
    }
}

#[test]
fn webhook_is_judged_by_its_rate() {
    let (server, is_broken) = (Server::start(), Arc::new(AtomicBool::new(false)));
    let fails = is_broken.clone();
    let webhook = Webhook::start(&["localhost"], move |review| {
        if fails.load(Relaxed) { Answer::Raw(404, String::new()) } else { Answer::Json(kube_rs::allow(&review)) }
    });
    add_webhook(&server, "configmaps", client_config(&webhook));
    let call = |has_to_fail: bool| {
        is_broken.store(has_to_fail, Relaxed);
        server.request("POST", MAPS, Some(&json!({"metadata": {"generateName": "a"}})));
    };
    (0..80).for_each(|number| call(number >= 77));
    assert!(run(&server, &["--window=5m"]).status.success(), "{}", printed(&server, "text"));
    (0..40).for_each(|number| call(number % 2 == 0));
    let rate = ["AdmissionWebhook", "configmaps.example.com", "23 of 120 calls failed"];
    expect(&server, &[rate, ["FailingAPI", "configmaps in v1 (23 of", "from the webhook configmaps.example.com"]]);
    recovers(&server);
}

#[test]
fn echoed_credentials_are_not_reported() {
    let echo = Webhook::start(&["localhost"], |body| {
        let quoted = json!([body["spec"], body["items"][0]["requestObject"], body["request"]["object"]["data"]]);
        let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": quoted.to_string()});
        Answer::Raw(400, status.to_string())
    });
    let mut server = Server::prepare();
    server.set_arguments(&[
        &webhook_flag(&server, "authentication-token-webhook-config-file", &echo),
        &webhook_flag(&server, "audit-webhook-config-file", &echo),
        &audit_flag(&server, "secrets"),
        "--audit-webhook-mode=blocking",
        "--audit-webhook-initial-backoff=1ms",
    ]);
    server.run();
    add_webhook(&server, "secrets", client_config(&echo));
    assert_eq!(server.ask("hunter2", "GET", MAPS, None).status, 401);
    let secret = json!({"metadata": {"name": "a"}, "data": {"a": "aHVudGVy"}});
    for _ in 0..10 {
        assert!(
            server.request("POST", "/api/v1/namespaces/default/secrets", Some(&secret)).text().contains("aHVudGVy")
        );
    }
    expect(
        &server,
        &[
            ["FailingAPI", "secrets in v1", "not shown"],
            ["AdmissionWebhook", "secrets.example.com", "not shown"],
            ["LoggedError", "", "authentication webhook"],
            ["LoggedError", "", "plugin=webhook"],
        ],
    );
    let report = printed(&server, "json");
    assert!(!report.contains("hunter2") && !report.contains("aHVudGVy"), "{report}");
}

#[test]
fn certificate_is_due_by_its_lifetime() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("ca.crt");
    let issue = |age: u32, left: u32| {
        let (mut terms, day) = (rcgen::CertificateParams::default(), Duration::from_secs(86_400));
        (terms.not_before, terms.not_after) =
            ((SystemTime::now() - day * age).into(), (SystemTime::now() + day * left).into());
        let certificate = terms.self_signed(&rcgen::KeyPair::generate().expect("a key")).expect("a certificate");
        fs::write(&path, certificate.pem()).expect("written");
    };
    issue(0, 6);
    let server = started(&[&format!("--kubelet-certificate-authority={}", path.display())]);
    for (age, left, is_due) in [(0, 6, false), (5, 1, true), (350, 15, false), (359, 6, true)] {
        issue(age, left);
        expect(&server, is_due.then_some(["Certificate", "kubelet-ca", "expires in"]).as_slice());
    }
}
