//! Watches under changes to RBAC and to their tokens.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use integration_tests::{Answer, Connection, Server, Webhook, tls_config};
use serde_json::{Value, json};

use super::{BOXES, SECRETS, WATCH, WEBSOCKET, aggregate, assert_ends, path};

pub(super) const CLUSTER: &str = "/apis/rbac.authorization.k8s.io/v1/cluster";
pub(super) const LOCAL: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/";

fn rules(verb: &str) -> Value {
    json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": [verb]}])
}

/// Creates a role and its binding, both with this name.
pub(super) fn allow(server: &Server, scope: &str, name: &str, user: &str, verb: &str) {
    server.made(&format!("{scope}roles"), json!({"metadata": {"name": name}, "rules": rules(verb)}));
    let role = json!({"kind": if scope == LOCAL { "Role" } else { "ClusterRole" }, "name": name});
    let binding = json!({"metadata": {"name": name}, "roleRef": role, "subjects": [{"kind": "User", "name": user}]});
    server.made(&format!("{scope}rolebindings"), binding);
}

pub(super) fn delete(server: &Server, scope: &str, object: &str) {
    assert_eq!(server.request("DELETE", &format!("{scope}{object}"), None).status, 200);
}

fn watch(server: &Server, token: &str, lines: &str) -> Connection {
    let mut connection = Connection::open(server.port(), &tls_config());
    assert!(matches!(connection.ask(WATCH, &format!("Authorization: Bearer {token}\r\n{lines}")), 101 | 200));
    connection
}

fn watch_as(server: &Server, user: &str, lines: &str) -> Connection {
    watch(server, "admintoken", &format!("Impersonate-User: {user}\r\n{lines}"))
}

pub(super) fn checks(server: &Server, result: &str) -> usize {
    server.metric(&format!("apiserver_watch_reauthorizations_total{{result=\"{result}\"}}")) as usize
}

/// Writes a kubeconfig for one path of a webhook, and returns the file's path.
pub(super) fn webhook_file(server: &Server, webhook: &Webhook, name: &str) -> String {
    let url = format!("https://127.0.0.1:{}/{name}", webhook.port());
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": {"server": url, "certificate-authority-data": webhook.bundle()}}],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
    });
    let file = path(server, name);
    std::fs::write(&file, config.to_string()).expect("written");
    file
}

#[test]
fn only_affected_watches_end() {
    let server = Server::start();
    allow(&server, LOCAL, "bystander", "bystander", "watch");
    allow(&server, LOCAL, "first", "twice", "watch");
    allow(&server, LOCAL, "second", "twice", "watch");
    allow(&server, CLUSTER, "bob", "bob", "impersonate");
    let [mut bystander, mut twice] = ["bystander", "twice"].map(|user| watch_as(&server, user, ""));
    let mut ending = vec![watch(&server, "bobtoken", "Impersonate-User: bystander\r\n")];
    delete(&server, CLUSTER, "rolebindings/bob");
    delete(&server, LOCAL, "rolebindings/first");
    for scope in [LOCAL, CLUSTER] {
        for (method, resource, patch) in [
            ("DELETE", "roles", None),
            ("DELETE", "rolebindings", None),
            ("PATCH", "roles", Some(json!({"rules": rules("list")}))),
            ("PATCH", "rolebindings", Some(json!({"subjects": []}))),
        ] {
            let name = format!("user-{}", ending.len());
            allow(&server, scope, &name, &name, "watch");
            ending.extend(["", WEBSOCKET].map(|lines| watch_as(&server, &name, lines)));
            assert_eq!(server.request(method, &format!("{scope}{resource}/{name}"), patch.as_ref()).status, 200);
        }
    }
    ending.iter_mut().for_each(assert_ends);
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!(bystander.receives("afterward") && twice.receives("afterward"));
    // The two watches of each user share their checks.
    assert_eq!(checks(&server, "denied"), 1 + ending.len() / 2);

    // The watch now depends on its other binding, whose loss costs no check of the bystander.
    let allowed = checks(&server, "allowed");
    delete(&server, LOCAL, "rolebindings/second");
    assert_ends(&mut twice);
    assert_eq!(checks(&server, "allowed"), allowed);
}

#[test]
fn watches_end_with_their_token() {
    const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
    let server = Server::start();
    let lines = |groups: &str| format!("admintoken,admin,admin,system:masters\nchanged,changed,1,{groups}\n");
    let write_tokens = |text: String| std::fs::write(path(&server, "tokens.csv"), text).expect("written");
    write_tokens(lines("system:masters") + "removed,removed,2,system:masters\n");
    server.in_the_end("the file is loaded", || server.ask("removed", "GET", SECRETS, None).status == 200);
    let account = |name: &str, spec: Value| {
        server.made(ACCOUNTS, json!({"metadata": {"name": name}}));
        allow(&server, LOCAL, name, &format!("system:serviceaccount:default:{name}"), "watch");
        let request = server.made(&format!("{ACCOUNTS}/{name}/token"), json!({"spec": spec}));
        request["status"]["token"].as_str().expect("a token").to_owned()
    };
    server.made(SECRETS, json!({"metadata": {"name": "bound"}}));
    let bound = account("bound", json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "bound"}}));
    let mut ending = Vec::new();
    for token in ["changed", "removed", &bound, &account("replaced", json!({}))] {
        ending.extend(["", WEBSOCKET].map(|lines| watch(&server, token, lines)));
    }
    ending.push(watch(&server, "removed", "Impersonate-User: x\r\nImpersonate-Group: system:masters\r\n"));
    let mut kept = ["admintoken", &account("kept", json!({}))].map(|token| watch(&server, token, ""));

    write_tokens(lines("others"));
    delete(&server, SECRETS, "/bound");
    delete(&server, ACCOUNTS, "/replaced");
    server.made(ACCOUNTS, json!({"metadata": {"name": "replaced"}}));
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    assert_eq!(server.request("PATCH", &format!("{ACCOUNTS}/kept"), Some(&label)).status, 200);
    ending.iter_mut().for_each(assert_ends);
    // One more check passes.
    std::thread::sleep(std::time::Duration::from_millis(2500));
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!(kept.iter_mut().all(|watch| watch.receives("afterward")));
}

#[test]
fn ended_watches_are_logged_with_a_limit() {
    let mut server = Server::start();
    allow(&server, LOCAL, "bob", "bob", "watch");
    // With different groups, the watches share no check.
    let mut watches: [Connection; 60] =
        std::array::from_fn(|group| watch_as(&server, "bob", &format!("Impersonate-Group: {group}\r\n")));
    delete(&server, LOCAL, "rolebindings/bob");
    watches.iter_mut().for_each(assert_ends);
    server.terminate();
    let log = server.log();
    let lines = log.lines().filter(|line| ["no longer allowed", "bob", "secrets"].iter().all(|it| line.contains(it)));
    assert!((1..watches.len()).contains(&lines.count()), "{log}");
}

#[test]
fn every_form_of_watch_ends() {
    let server = Server::start();
    let _backend = aggregate(&server);
    // A binding to a missing role must not count as an authorizer that cannot answer.
    allow(&server, LOCAL, "dangling", "bob", "watch");
    delete(&server, LOCAL, "roles/dangling");
    allow(&server, LOCAL, "bob", "bob", "watch");
    let mut watches = [&*format!("{BOXES}?watch=true"), "/api/v1/watch/namespaces/default/secrets"].map(|target| {
        let mut watch = Connection::open(server.port(), &tls_config());
        assert_eq!(watch.ask(&format!("GET {target}"), "Authorization: Bearer bobtoken\r\n"), 200);
        watch
    });
    delete(&server, LOCAL, "rolebindings/bob");
    watches.iter_mut().for_each(assert_ends);
}

#[test]
fn failing_authorizer_ends_nothing() {
    let answers = Arc::new(AtomicBool::new(false));
    let shared = answers.clone();
    let webhook = Webhook::start(&["127.0.0.1"], move |mut review| {
        review["status"] = json!({"allowed": review["spec"]["user"] == "kept"});
        if shared.load(Ordering::SeqCst) { Answer::Json(review) } else { Answer::Raw(400, String::new()) }
    });
    let mut server = Server::prepare();
    let file = webhook_file(&server, &webhook, "webhook");
    server.set_arguments(&["--authorization-mode=Webhook", "--authorization-webhook-config-file", &file]);
    server.run();
    let [mut kept, mut lost] = ["kept", "lost"].map(|user| {
        allow(&server, LOCAL, user, user, "watch");
        let watch = watch_as(&server, user, "");
        delete(&server, LOCAL, &format!("rolebindings/{user}"));
        watch
    });
    server.in_the_end("both are checked", || checks(&server, "undecided") >= 2);
    server.made(SECRETS, json!({"metadata": {"name": "meanwhile"}}));
    assert!(kept.receives("meanwhile") && lost.receives("meanwhile"));
    answers.store(true, Ordering::SeqCst);
    assert_ends(&mut lost);
    server.in_the_end("the other is checked", || checks(&server, "allowed") > 0);
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!(kept.receives("afterward"));
}
