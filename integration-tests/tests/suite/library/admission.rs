//! The cluster's admission policies and webhooks, applied by the sample that stores lamps.

use integration_tests::{Answer, Reply, Webhook, built, free_port, isolated, raw_with, send, wait_for};
use kube::{DynamicObject, admission::AdmissionRequest};
use serde_json::{Value, json};

use super::{AS_MASTER, LAMPS, cluster::Cluster, lamp};
use crate::kube_rs;

const CONFIGURATION: &str = "/apis/admissionregistration.k8s.io/v1";

fn post(port: u16, path: &str, body: &str) -> Reply {
    send(port, "POST", path, "application/json", body.as_bytes()).expect("a reply")
}

#[track_caller]
fn create(cluster: &Cluster, path: &str, object: &Value) {
    let made = post(cluster.port, path, &object.to_string());
    assert_eq!(made.status, 201, "{}", made.text());
}

#[track_caller]
fn delete(cluster: &Cluster, path: &str) {
    assert_eq!(send(cluster.port, "DELETE", path, "", b"").expect("a reply").status, 200);
}

fn lamps_in(namespace: &str) -> String {
    LAMPS.replace("default", namespace)
}

/// Tries to create a lamp, as a dry run.
fn try_lamp(port: u16, namespace: &str, brightness: u32) -> Reply {
    let lamp = lamp(json!({"name": "tried"}), json!({"room": "hall", "brightness": brightness}));
    post(port, &format!("{}?dryRun=All", lamps_in(namespace)), &lamp)
}

/// Creates a namespace that the selectors of [`in_namespaces`] match.
fn create_namespace(cluster: &Cluster, name: &str, subject: &str) {
    create(cluster, "/api/v1/namespaces", &json!({"metadata": {"name": name, "labels": {"subject": subject}}}));
}

fn in_namespaces(subject: &str) -> Value {
    json!({"matchLabels": {"subject": subject}})
}

pub(super) fn rules(version: &str, resources: &[&str]) -> Value {
    json!([{"operations": ["*"], "apiGroups": ["sample.test"], "apiVersions": [version], "resources": resources}])
}

/// Creates a policy and its binding. `kind` is `validating` or `mutating`.
pub(super) fn bind(cluster: &Cluster, kind: &str, name: &str, policy: Value, mut binding: Value) {
    binding["policyName"] = json!(name);
    for (plural, spec) in [("policies", policy), ("policybindings", binding)] {
        let object = json!({"metadata": {"name": name}, "spec": spec});
        create(cluster, &format!("{CONFIGURATION}/{kind}admission{plural}"), &object);
    }
}

/// Refuses lamps above a brightness, in all namespaces.
fn limit_brightness(cluster: &Cluster, most: u32) {
    let validation =
        json!({"expression": format!("object.spec.brightness <= {most}"), "message": format!("over {most}")});
    let policy = json!({"matchConstraints": {"resourceRules": rules("v1", &["lamps"])}, "validations": [validation]});
    bind(cluster, "validating", &format!("most-{most}"), policy, json!({"validationActions": ["Deny"]}));
}

/// Checks the policies and webhooks of a cluster whose aggregator serves lamps, from the example's service account.
pub(super) fn follows_the_cluster(cluster: &Cluster) {
    policies_have_params(cluster);
    webhooks_are_called(cluster);
}

fn policies_have_params(cluster: &Cluster) {
    let port = cluster.port;
    create_namespace(cluster, "policed", "policy");
    let params = |most: &str| json!({"metadata": {"name": "most"}, "data": {"level": most}}).to_string();
    assert_eq!(post(port, "/api/v1/namespaces/default/configmaps", &params("50")).status, 201);
    // It names the old version, so the lamps below are converted for it.
    let policy = json!({
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": rules("v1alpha1", &["lamps"]), "namespaceSelector": in_namespaces("policy")},
        "validations": [{
            "expression": "object.spec.level <= int(params.data.level)",
            "messageExpression": "'too bright for ' + namespaceObject.metadata.name",
        }],
    });
    let param = json!({"name": "most", "namespace": "default", "parameterNotFoundAction": "Deny"});
    bind(cluster, "validating", "dim", policy, json!({"validationActions": ["Deny"], "paramRef": param}));

    wait_for("the policy fails", || try_lamp(port, "policed", 0).text().contains("configmaps is forbidden"));
    assert_eq!(try_lamp(port, "default", 100).status, 201);
    cluster.kubectl("create clusterrole params --verb=list,watch --resource=configmaps", "");
    cluster.kubectl("create clusterrolebinding params --clusterrole=params --serviceaccount=default:lamps", "");
    wait_for("the params are read", || try_lamp(port, "policed", 50).status == 201);
    for name in ["new-1", "new-2", "new-3"] {
        create_namespace(cluster, name, "policy");
        let refused = try_lamp(port, name, 51);
        assert!(
            refused.status == 422 && refused.text().contains(&format!("too bright for {name}")),
            "{}",
            refused.text()
        );
    }

    let most = "/api/v1/namespaces/default/configmaps/most";
    assert_eq!(send(port, "PUT", most, "application/json", params("60").as_bytes()).expect("a reply").status, 200);
    wait_for("the params change", || try_lamp(port, "policed", 60).status == 201);
    delete(cluster, most);
    wait_for("the params are gone", || try_lamp(port, "policed", 0).text().contains("no params found"));
    delete(cluster, &format!("{CONFIGURATION}/validatingadmissionpolicybindings/dim"));
    wait_for("the binding is gone", || try_lamp(port, "policed", 100).status == 201);
}

fn webhooks_are_called(cluster: &Cluster) {
    let mutating = Webhook::start(&["hooks.default.svc"], |review| {
        let object = &review["request"]["object"];
        assert_eq!(review["request"]["kind"]["kind"], object["kind"]);
        let operation = match object["kind"].as_str() {
            Some("Dimming") => json!({"op": "replace", "path": "/by", "value": 1}),
            _ => json!({"op": "add", "path": "/spec/tone", "value": "Cold"}),
        };
        // kube-rs takes only objects with metadata.
        let mut review = review.clone();
        review["request"]["object"]["metadata"] = json!({});
        Answer::Json(kube_rs::patch(&review, json!([operation])))
    });
    let validating = kube_rs::admitting(|request: &AdmissionRequest<DynamicObject>, response| {
        let user = request.user_info.username.as_deref().unwrap_or_default();
        match request.object.as_ref().map(|lamp| &lamp.data["spec"]) {
            Some(spec) if spec["brightness"] == 13 => response.deny(format!("{user} is unlucky in {}", spec["tone"])),
            Some(_) => response,
            None => response.deny("lamps stay"),
        }
    });
    let external = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    create(cluster, "/api/v1/namespaces/default/services", &json!({"metadata": {"name": "hooks"}, "spec": external}));
    let service = json!({"namespace": "default", "name": "hooks", "port": mutating.port()});
    let url = format!("https://127.0.0.1:{}/", validating.port());
    for (kind, client, rules) in [
        ("mutating", json!({"service": service, "caBundle": mutating.bundle()}), rules("v1alpha1", &["lamps/*"])),
        ("validating", json!({"url": url, "caBundle": validating.bundle()}), rules("v1", &["lamps"])),
    ] {
        let mut hook = json!({
            "name": "hook.sample.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": client, "rules": rules, "namespaceSelector": in_namespaces("webhook"),
        });
        if kind == "mutating" {
            hook["rules"][0]["operations"] = json!(["CREATE", "UPDATE"]);
        }
        let configuration = json!({"metadata": {"name": "lamps"}, "webhooks": [hook]});
        create(cluster, &format!("{CONFIGURATION}/{kind}webhookconfigurations"), &configuration);
    }

    let (port, lamps) = (cluster.port, lamps_in("hooked"));
    create_namespace(cluster, "hooked", "webhook");
    wait_for("both are called", || try_lamp(port, "hooked", 13).text().contains(r#"admin is unlucky in \"Cold\""#));
    assert_eq!(try_lamp(port, "default", 13).json()["spec"]["tone"], "Neutral");
    assert_eq!(post(port, &lamps, &lamp(json!({"name": "a"}), json!({"room": "hall", "brightness": 9}))).status, 201);
    let dimming = json!({"apiVersion": "sample.test/v1", "kind": "Dimming", "by": 5});
    create(cluster, &format!("{lamps}/a/dim"), &dimming);
    let stored = send(port, "GET", &format!("{lamps}/a"), "", b"").expect("a reply").json();
    assert_eq!(stored["spec"], json!({"room": "hall", "brightness": 8, "tone": "Cold"}));
    assert!(send(port, "DELETE", &format!("{lamps}/a"), "", b"").expect("a reply").text().contains("lamps stay"));
}

#[test]
fn policies_outlast_an_outage() {
    let (mut cluster, port) = (Cluster::ours(), free_port());
    limit_brightness(&cluster, 90);
    let patch = json!({"expression": "Object{spec: Object.spec{tone: 'Cold'}}"});
    let policy = json!({
        "matchConstraints": {"resourceRules": rules("v1", &["lamps"])}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": patch}],
    });
    bind(&cluster, "mutating", "cold", policy, json!({}));
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", "admintoken"));
    let _lamps =
        cluster.start_sample("lamp-apiserver", port, &[&kubeconfig, "--disable-admission-plugins=NamespaceLifecycle"]);
    // Neither this caller nor its rights are looked up in the cluster.
    let proxy = cluster.proxies.issue("aggregator", &[], &[]);
    let try_lamp = |brightness: u32| {
        let body = lamp(json!({"name": "a"}), json!({"room": "hall", "brightness": brightness}));
        let headers = format!("Connection: close\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        let request = format!("POST {LAMPS}?dryRun=All HTTP/1.1\r\nHost: a\r\n{AS_MASTER}{headers}\r\n\r\n{body}");
        raw_with(port, &proxy, request.as_bytes()).expect("a reply")
    };
    let assert_policed = || {
        assert!(try_lamp(91).text().contains("over 90"));
        assert_eq!(try_lamp(90).json()["spec"]["tone"], "Cold");
    };
    assert_policed();
    cluster.server().kill();
    assert_policed();
    cluster.server().run();
    limit_brightness(&cluster, 80);
    wait_for("the new policy applies", || try_lamp(81).text().contains("over 80"));
}

#[test]
fn policies_apply_to_a_backend() {
    let (cluster, port) = (Cluster::ours(), free_port());
    let mut rules = rules("v1", &["notes"]);
    rules[0]["apiGroups"] = json!(["notes.test"]);
    let validation = json!({"expression": "object.spec.text != 'wine'"});
    let policy = json!({"matchConstraints": {"resourceRules": rules}, "validations": [validation]});
    bind(&cluster, "validating", "sober", policy, json!({"validationActions": ["Deny"]}));
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("notes", "admintoken"));
    let _notes = cluster.start_sample("note-apiserver", port, &[&kubeconfig]);
    let create = |text: &str| {
        let note =
            json!({"apiVersion": "notes.test/v1", "kind": "Note", "metadata": {"name": "a"}, "spec": {"text": text}});
        post(port, "/apis/notes.test/v1/namespaces/default/notes", &note.to_string()).status
    };
    assert_eq!(["wine", "milk"].map(create), [422, 201]);
}

#[test]
#[ignore = "needs kubectl"]
fn writes_wait_for_the_configuration() {
    let cluster = Cluster::ours();
    let (port, token) = cluster.register_lamps();
    limit_brightness(&cluster, 90);
    cluster.kubectl("delete clusterrole lamps:admission-reader", "");
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", &token));
    let start = |name: &str, port: u16, flag: &str| {
        let mut sample = isolated(built("lamp-apiserver"));
        sample.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}"), &kubeconfig, flag]);
        cluster.spawn(name, sample.arg(format!("--data-dir={name}")))
    };
    let readyz = |port| send(port, "GET", "/readyz", "", b"").map_or(0, |reply| reply.status);

    let waiting = start("waiting", port, "--disable-admission-plugins=NamespaceLifecycle");
    wait_for("it asks for a role", || waiting.log().contains("give this server's user a role") && readyz(port) == 500);
    let refused = try_lamp(port, "default", 0);
    assert!(refused.status == 503 && refused.text().contains("cannot list resource"), "{}", refused.text());
    cluster.register_lamps();
    wait_for("it is ready", || readyz(port) == 200);
    assert!(try_lamp(port, "default", 91).text().contains("over 90"));

    let port = free_port();
    let _lenient = start("lenient", port, "--disable-admission-plugins=ValidatingAdmissionPolicy");
    wait_for("it is ready", || readyz(port) == 200);
    assert_eq!(try_lamp(port, "default", 91).status, 201);

    let mut failing = start("failing", 0, "--enable-admission-plugins=ValidatingAdmissionPolicy,ResourceQuota");
    assert!(!failing.child.wait().expect("it ends").success());
    assert!(failing.log().contains("cannot enable \"ResourceQuota\""), "{}", failing.log());
}
