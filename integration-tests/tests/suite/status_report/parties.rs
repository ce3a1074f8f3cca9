//! Each party that the server calls is named when it is down, hangs, fails or refuses the server's credentials.

use std::{
    io::Write as _,
    net::TcpStream,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use integration_tests::{Answer, Server, WebSocket, Webhook, send, tls_config};
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use super::{
    CRDS, HOOKS, MAPS, add_webhook, change, definition, expect, report,
    symptoms::{audit_flag, client_config, file_flag, webhook_flag},
};
use crate::kube_rs;

const PODS: &str = "/api/v1/namespaces/default/pods";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Down,
    Hung,
    Failing,
    Refusing,
}

/// Starts a server that serves discovery, as an identity provider and as an aggregated API, and fails all else.
fn faulty(fault: Fault) -> Webhook {
    let url = Arc::new(OnceLock::<String>::new());
    let own = url.clone();
    let party = Webhook::serve(&["localhost"], move |path, _| match (path, fault) {
        ("/.well-known/openid-configuration", _) => {
            Answer::Json(json!({"issuer": own.wait(), "jwks_uri": format!("{}/keys", own.wait())}))
        }
        ("/apis/shop.test/v1", _) => Answer::Json(json!({"kind": "APIResourceList", "apiVersion": "v1"})),
        ("/apis" | "/openapi/v2" | "/openapi/v3", _) => Answer::Raw(404, String::new()),
        ("/apis/shop.test/v1/carts/typo", _) => Answer::Raw(500, json!({"kind": "Status", "code": 500}).to_string()),
        ("/apis/shop.test/v1/carts/fault", _) => {
            Answer::Raw(500, json!({"kind": "Status", "code": 500, "reason": "InternalError"}).to_string())
        }
        (_, Fault::Down) => Answer::Cut,
        (_, Fault::Hung) => Answer::Hang,
        (_, Fault::Failing) => Answer::Raw(500, String::new()),
        (_, Fault::Refusing) => Answer::Raw(401, String::new()),
    });
    url.get_or_init(|| format!("https://localhost:{}", party.port()));
    party
}

/// Starts a server that calls `party` in every role.
fn calling(party: &Webhook) -> Server {
    let mut server = Server::prepare();
    let images = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [
        {"name": "ImagePolicyWebhook", "configuration": {"imagePolicy": {"defaultAllow": true, "retryBackoff": 1,
            "kubeConfigFile": server.dir().join("audit-webhook-config-file")}}}]});
    server.run();
    server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "default"}}));
    server.made(PODS, pod());
    server.kill();
    server.set_arguments(&[
        &webhook_flag(&server, "authentication-token-webhook-config-file", party),
        &webhook_flag(&server, "authorization-webhook-config-file", party),
        "--authorization-mode=Webhook",
        &webhook_flag(&server, "audit-webhook-config-file", party),
        &audit_flag(&server, "services"),
        "--audit-webhook-batch-max-wait=1ms",
        "--audit-webhook-initial-backoff=1ms",
        &format!("--oidc-issuer-url=https://localhost:{}", party.port()),
        "--oidc-client-id=a",
        &file_flag(&server, "kubelet-certificate-authority", &party.authority()),
        &file_flag(&server, "oidc-ca-file", &party.authority()),
        "--enable-admission-plugins=ImagePolicyWebhook",
        &file_flag(&server, "admission-control-config-file", &images.to_string()),
    ]);
    server.run();
    add_webhook(&server, "podtemplates", client_config(party));
    let mut lamps = definition("lamps", "v1");
    lamps["spec"]["conversion"] = json!({"strategy": "Webhook",
        "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client_config(party)}});
    server.made(CRDS, lamps);
    let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": party.port()}}});
    server.made("/api/v1/nodes", json!({"metadata": {"name": "a"}, "status": status}));
    add_service(&server);
    add_api_service(&server, party);
    server
}

fn pod() -> Value {
    json!({"metadata": {"name": "a"}, "spec": {"nodeName": "a", "containers": [{"name": "a", "image": "a"}]}})
}

fn add_service(server: &Server) {
    let service = json!({"metadata": {"name": "shop"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    server.made("/api/v1/namespaces/default/services", service);
}

fn add_api_service(server: &Server, party: &Webhook) {
    let spec = json!({"group": "shop.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "service": {"namespace": "default", "name": "shop", "port": party.port()}, "insecureSkipTLSVerify": true});
    let object = json!({"metadata": {"name": "v1.shop.test"}, "spec": spec});
    server.made("/apis/apiregistration.k8s.io/v1/apiservices", object);
}

/// Sends a request that needs each party, and gives up on those that have no response soon.
fn send_requests(server: &Server) {
    let lamp = json!({"apiVersion": "example.com/v2", "kind": "Lamp", "metadata": {"name": "a"}});
    let requests = [
        ("stranger", "POST", MAPS, json!({}).to_string()),
        ("bobtoken", "POST", MAPS, json!({}).to_string()),
        ("admintoken", "POST", PODS, pod().to_string()),
        ("admintoken", "POST", "/api/v1/namespaces/default/podtemplates", json!({}).to_string()),
        ("admintoken", "POST", "/apis/example.com/v2/lamps", lamp.to_string()),
        ("admintoken", "GET", "/apis/shop.test/v1/carts", String::new()),
        ("admintoken", "GET", "/api/v1/namespaces/default/pods/a/log", String::new()),
    ];
    let _open = requests.map(|(token, method, path, body)| {
        let tls = ClientConnection::new(Arc::new(tls_config()), "localhost".try_into().expect("a name")).expect("TLS");
        let mut stream = StreamOwned::new(tls, TcpStream::connect(("127.0.0.1", server.port())).expect("connected"));
        let head = format!("Host: localhost\r\nAuthorization: Bearer {token}\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).expect("sent");
        stream
    });
    std::thread::sleep(Duration::from_millis(1500));
}

fn check(fault: Fault) {
    let party = faulty(fault);
    let server = calling(&party);
    let mut expected = vec![
        ("AdmissionWebhook", "podtemplates.example.com"),
        ("ConversionWebhook", "lamps.example.com"),
        ("FailingAPI", "carts in shop.test/v1"),
        ("FailingAPI", "pods/log in v1"),
        ("LoggedError", "authorization webhook"),
        ("LoggedError", "image policy webhook"),
        ("LoggedError", "authentication webhook"),
        ("LoggedError", "signing keys"),
    ];
    // Events for a hung audit webhook are lost only after five timeouts of 30 seconds.
    if fault != Fault::Hung {
        expected.push(("LoggedError", "plugin=webhook"));
    }
    let exec = format!("{PODS}/a/exec?command=a&stdout=1");
    let _session = WebSocket::open(server.port(), &exec, "v5.channel.k8s.io").expect("an upgrade");
    if matches!(fault, Fault::Down | Fault::Refusing) {
        expected.push(("LoggedError", "exec or attach"));
    }
    for (kind, text) in expected {
        server.in_the_end(&format!("{kind} with {text}"), || {
            let report = report(&server);
            let mut problems = report["problems"].as_array().expect("problems").iter();
            let is_named = problems.any(|it| it["kind"] == kind && it.to_string().contains(text));
            if !is_named {
                send_requests(&server);
            }
            is_named
        });
    }
}

#[test]
#[ignore = "slow"]
fn down_parties_are_named() {
    check(Fault::Down);
}

#[test]
#[ignore = "slow"]
fn hung_parties_are_named() {
    check(Fault::Hung);
}

#[test]
#[ignore = "slow"]
fn failing_parties_are_named() {
    check(Fault::Failing);
}

#[test]
#[ignore = "slow"]
fn refusing_parties_are_named() {
    check(Fault::Refusing);
}

#[test]
fn late_aggregated_server_leaves_no_problem() {
    let (server, party) = (Server::start(), faulty(Fault::Failing));
    add_api_service(&server, &party);
    expect(&server, &[["APIService", "v1.shop.test", "not present"]]);
    (0..20).for_each(|_| assert_eq!(server.request("GET", "/apis/shop.test/v1", None).status, 503));
    add_service(&server);
    expect(&server, &[]);

    (0..20).for_each(|_| assert_eq!(server.request("GET", "/apis/shop.test/v1/carts", None).status, 500));
    expect(&server, &[["FailingAPI", "carts in shop.test/v1 (20 of 20", "got 500"]]);
}

#[test]
fn stopped_aggregated_server_is_one_problem() {
    let is_up = Arc::new(AtomicBool::new(true));
    let serves = is_up.clone();
    let party = Webhook::serve(&["localhost"], move |path, _| match path {
        "/apis" | "/openapi/v2" | "/openapi/v3" => Answer::Raw(404, String::new()),
        "/apis/shop.test/v1" | "/apis/shop.test/v2" if serves.load(Relaxed) => {
            Answer::Json(json!({"kind": "APIResourceList", "apiVersion": "v1"}))
        }
        _ => Answer::Cut,
    });
    let server = Server::start();
    add_service(&server);
    add_api_service(&server, &party);
    let mut second = server.request("GET", "/apis/apiregistration.k8s.io/v1/apiservices/v1.shop.test", None).json();
    (second["metadata"], second["spec"]["version"]) = (json!({"name": "v2.shop.test"}), "v2".into());
    server.made("/apis/apiregistration.k8s.io/v1/apiservices", second);
    let get = |path: &str| server.request("GET", &format!("/apis/shop.test/{path}"), None).status;
    server.in_the_end("the API", || get("v1") == 200 && get("v2") == 200);
    for path in ["v1/carts", "v1/shelves", "v2/carts"].repeat(3) {
        assert_eq!(get(path), 503);
    }
    assert!(report(&server)["problems"].to_string().contains("FailingAPI"));

    is_up.store(false, Relaxed);
    server.in_the_end("one problem", || {
        get("v1");
        get("v2");
        let problems = report(&server)["problems"].clone();
        problems.as_array().is_some_and(|all| all.len() == 1) && problems[0]["otherSubjects"] == json!(["v2.shop.test"])
    });
}

fn apply(server: &Server, path: &str, object: &Value) -> Value {
    let body = object.to_string();
    send(server.port(), "PATCH", path, "application/apply-patch+yaml", body.as_bytes()).expect("a response").json()
}

#[test]
fn typo_for_aggregated_server_is_no_problem() {
    let (server, party) = (Server::start(), faulty(Fault::Failing));
    add_service(&server);
    add_api_service(&server, &party);
    server.in_the_end("the API", || server.request("GET", "/apis/shop.test/v1", None).status == 200);
    (0..3).for_each(|_| assert_eq!(apply(&server, "/apis/shop.test/v1/carts/typo", &json!({}))["code"], 500));
    expect(&server, &[]);
    (0..3).for_each(|_| assert_eq!(apply(&server, "/apis/shop.test/v1/carts/fault", &json!({}))["code"], 500));
    expect(&server, &[["FailingAPI", "carts in shop.test/v1 (3 of 6", "got 500"]]);
}

#[test]
fn conversion_outage_in_apply_is_a_failure() {
    let (server, party) = (Server::start(), faulty(Fault::Failing));
    server.made(CRDS, definition("lamps", "v1"));
    let label = |version: &str| {
        let lamp = json!({"apiVersion": format!("example.com/{version}"), "kind": "Lamp",
            "metadata": {"name": "a", "labels": {version: "a"}}});
        apply(&server, &format!("/apis/example.com/{version}/lamps/a?fieldManager={version}"), &lamp)
    };
    assert_eq!(label("v2")["kind"], "Lamp");
    let conversion = json!({"strategy": "Webhook",
        "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client_config(&party)}});
    change(&server, "PATCH", &format!("{CRDS}/lamps.example.com"), Some(json!({"spec": {"conversion": conversion}})));
    // Only the other manager's fields need the webhook.
    server.in_the_end("a failure", || label("v1")["code"] == 500);
    assert_eq!(server.metric("apiserver_request_failures_total") as u64, 1);
}

#[test]
fn crash_is_told_from_denials() {
    let server = Server::start();
    let webhook = Webhook::start(&["localhost"], |review| {
        let mut answer = kube_rs::allow(&review);
        if review["request"]["name"] != "good" {
            answer["response"]["allowed"] = false.into();
            answer["response"]["status"] = json!({"code": 500, "reason": "InternalError", "message": "panic"});
        }
        Answer::Json(answer)
    });
    add_webhook(&server, "configmaps", client_config(&webhook));
    let path = format!("{HOOKS}/configmaps");
    let mut hooks = server.request("GET", &path, None).json();
    hooks["webhooks"][0]["rules"][0]["resources"] = json!(["configmaps", "secrets"]);
    change(&server, "PUT", &path, Some(hooks));
    let create = |plural: &str, name: &str| {
        let path = format!("/api/v1/namespaces/default/{plural}?dryRun=All");
        server.request("POST", &path, Some(&json!({"metadata": {"name": name}}))).status
    };
    (0..6).for_each(|_| assert_eq!(create("configmaps", "bad"), 500));
    expect(&server, &[["AdmissionWebhook", "configmaps.example.com", "with a 5xx code"]]);

    assert_eq!(create("configmaps", "good"), 201);
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "a", "controller": true});
    let owned = json!({"metadata": {"generateName": "a", "ownerReferences": [owner]}});
    for _ in 0..10 {
        assert_eq!([create("configmaps", "bad"), server.request("POST", MAPS, Some(&owned)).status], [500, 500]);
    }
    expect(&server, &[]);

    for (plural, other) in [("configmaps", "secrets"), ("secrets", "configmaps")] {
        for _ in 0..2 {
            assert_eq!(create(plural, "good"), 201);
            (0..5).for_each(|number| assert_eq!(create(plural, &format!("bad{number}")), 500));
        }
        expect(&server, &[]);
        assert_eq!([create(plural, "bad"), create(other, "good")], [500, 201]);
        expect(&server, &[["AdmissionWebhook", "configmaps.example.com", plural]]);
        assert_eq!(create(plural, "good"), 201);
        expect(&server, &[]);
    }
}
