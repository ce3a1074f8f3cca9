//! The memory that requests can take is bounded. The server runs under a cap on its data segment, which ends it if it
//! asks for more, and its peak resident memory is checked too.

use std::{
    cell::RefCell,
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    sync::Arc,
    thread,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Reply, Server, Webhook, crd, raw, send, tls_config};
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::kube_rs;

const MAX_BODY: usize = 3 << 20;
const PODS: &str = "/api/v1/namespaces/default/pods";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WIDGETS: &str = "/apis/example.com/v1/widgets";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const JSON: &str = "application/json";
const YAML: &str = "application/yaml";
const MERGE: &str = "application/merge-patch+json";
const APPLY: &str = "application/apply-patch+yaml";
const TOO_LARGE: &str = "exceeds the limit of 1048576 values or 12582912 bytes";

/// A server under a memory cap.
struct Capped {
    server: Server,
    /// Its resident memory when idle, in MiB.
    idle: u64,
}

impl Capped {
    /// Starts a server with widgets that may grow by `mib`.
    fn start(mib: u64, arguments: &[&str]) -> Self {
        let mut server = Server::prepare();
        server.set_arguments(arguments);
        // The cap counts address space, which the allocator otherwise keeps when it frees memory.
        server.set_env("_RJEM_MALLOC_CONF", "retain:false,dirty_decay_ms:0");
        server.run();
        let item = json!({"type": "object", "properties": {"text": {"type": "string", "default": "x".repeat(10_000)}}});
        let schema = json!({
            "type": "object", "x-kubernetes-preserve-unknown-fields": true,
            "properties": {"items": {"type": "array", "items": item}},
        });
        server.made(DEFINITIONS, definition(schema));
        let mut capped = Capped { server, idle: 0 };
        capped.idle = capped.mib("VmRSS");
        // It also counts the untouched stacks of further threads.
        let cap = format!("--data={}", (capped.mib("VmData") + mib + 12 * 64) << 20);
        let pid = format!("--pid={}", capped.server.pid().expect("it runs"));
        assert!(Command::new("prlimit").args([pid, cap]).status().expect("prlimit runs").success());
        capped
    }

    fn mib(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.server.pid().expect("it runs")));
        let status = status.expect("procfs");
        let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).expect("it runs");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") >> 10
    }

    /// Checks how much the resident memory has grown at its peak.
    #[track_caller]
    fn assert_peak_below(&self, mib: u64) {
        let grown = self.mib("VmHWM") - self.idle;
        assert!(grown < mib, "grew by {grown} MiB");
    }

    #[track_caller]
    fn send(&self, method: &str, path: &str, media: &str, body: impl AsRef<[u8]>) -> Reply {
        let reply = send(self.server.port(), method, path, media, body.as_ref());
        reply.unwrap_or_else(|error| panic!("{method} {path}: {error}\n{}", self.server.log()))
    }

    /// Checks that a request is refused with this code and message, and in little memory.
    #[track_caller]
    fn refuses(&self, (method, path, media): (&str, &str, &str), body: impl AsRef<[u8]>, code: u16, says: &str) {
        let reply = self.send(method, path, media, body);
        let text = reply.text();
        assert!(reply.status == code && text.contains(says), "{} {text:.300}", reply.status);
        self.assert_peak_below(160);
    }
}

fn definition(schema: Value) -> Value {
    crd::definition("widgets.example.com", "Widget", "Cluster", &[crd::version("v1", true, schema)])
}

fn list(item: &str, count: usize) -> String {
    format!("[{}]", vec![item; count].join(","))
}

fn pod(containers: &str) -> String {
    format!(r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{"name":"p"}},"spec":{{"containers":{containers}}}}}"#)
}

fn widget(member: &str, value: &str) -> String {
    format!(r#"{{"apiVersion":"example.com/v1","kind":"Widget","metadata":{{"name":"w"}},"{member}":{value}}}"#)
}

fn config_map(name: &str, bytes: usize) -> String {
    format!(r#"{{"metadata":{{"name":"{name}"}},"data":{{"a":"{}"}}}}"#, "x".repeat(bytes))
}

/// Encodes a length-delimited protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut out = vec![number << 3 | 2];
    prost::encoding::encode_varint(content.len() as u64, &mut out);
    [&out, content].concat()
}

/// Registers a mutating webhook for creates in the default namespace.
fn register(server: &Server, webhook: &Webhook, resource: &str) {
    let hook = json!({
        "name": "memory.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30,
        "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
    });
    let path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
    server.made(path, json!({"metadata": {"name": "memory"}, "webhooks": [hook]}));
}

#[test]
#[ignore = "needs prlimit"]
fn every_encoding_is_bounded() {
    let server = Capped::start(384, &["--feature-gates=CBORServingAndStorage=true"]);
    server.refuses(("POST", PODS, JSON), pod(&list("{}", 1_000_000)), 413, TOO_LARGE);
    // Few enough to decode, but not with their defaults.
    server.refuses(("POST", PODS, YAML), pod(&list("{}", 100_000)), 413, TOO_LARGE);
    let aliases = format!("text: &a {}\nmore: {}", "x".repeat(1 << 20), list("*a", 500));
    server.refuses(("POST", PODS, YAML), aliases, 400, "excessive aliasing: the limit is 4194304 bytes");
    let kind = field(1, &[field(1, b"v1"), field(2, b"Pod")].concat());
    let message = [b"k8s\0".to_vec(), kind, field(2, &field(2, &b"\x12\0".repeat(1_500_000)))].concat();
    server.refuses(("POST", PODS, "application/vnd.kubernetes.protobuf"), message, 413, TOO_LARGE);
    let nested = [&[0x81; 99][..], &[0x80]].concat().repeat(30_000);
    let lists = [b"\xa1\x61x\x9f", &nested[..], b"\xff"].concat();
    server.refuses(("POST", WIDGETS, "application/cbor"), lists, 413, TOO_LARGE);
    server.refuses(("POST", WIDGETS, JSON), widget("items", &list("{}", 500_000)), 413, TOO_LARGE);
}

#[test]
#[ignore = "needs prlimit"]
fn every_patch_is_bounded() {
    let server = Capped::start(384, &["--disable-admission-plugins=ServiceAccount"]);
    let valid = pod(r#"[{"name":"a","image":"a"}]"#);
    assert_eq!(server.send("POST", PODS, JSON, &valid).status, 201);
    let (path, many) = (format!("{PODS}/p"), list("{}", 600_000));
    server.refuses(("PATCH", &path, MERGE), pod(&many), 413, TOO_LARGE);
    let strategic = format!(r#"{{"spec":{{"readinessGates":{many}}}}}"#);
    server.refuses(("PATCH", &path, "application/strategic-merge-patch+json"), strategic, 413, TOO_LARGE);
    let add = format!(r#"{{"op":"add","path":"/spec/containers/0/env","value":{}}}"#, list("{}", 1000));
    let copy = r#",{"op":"copy","from":"/spec/containers/0","path":"/spec/containers/-"}"#.repeat(900);
    server.refuses(("PATCH", &path, "application/json-patch+json"), format!("[{add}{copy}]"), 413, TOO_LARGE);
    let applied = format!("{WIDGETS}/w?fieldManager=a");
    server.refuses(("PATCH", &applied, APPLY), widget("items", &list("{}", 50_000)), 413, TOO_LARGE);

    let patch = STANDARD.encode(format!(r#"[{{"op":"add","path":"/spec/containers","value":{many}}}]"#));
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        // In base64, so that the reply is small and only the patched object is too large.
        let response =
            json!({"uid": review["request"]["uid"], "allowed": true, "patchType": "JSONPatch", "patch": patch});
        Answer::Json(json!({"kind": "AdmissionReview", "apiVersion": review["apiVersion"], "response": response}))
    });
    register(&server.server, &webhook, "pods");
    server.refuses(("POST", PODS, JSON), valid, 500, TOO_LARGE);
}

#[test]
#[ignore = "needs prlimit"]
fn error_lists_are_bounded() {
    // The number of hidden errors depends on which rules the release declares.
    let server = Capped::start(384, &["--emulated-version=1.36", "--disable-admission-plugins=ServiceAccount"]);
    let finalizers = format!(r#"{{"metadata":{{"name":"a","finalizers":{}}}}}"#, list(r#""_""#, 500_000));
    server.refuses(("POST", MAPS, JSON), finalizers, 422, "metadata.finalizers: Invalid value");
    let rules = format!(r#"{{"metadata":{{"name":"a"}},"rules":{}}}"#, list("{}", 100_000));
    let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    server.refuses(("POST", roles, JSON), rules, 422, "290000 more errors are not shown");
    // Each of these errors shows the whole list.
    let added = list(r#""CAP_SYS_ADMIN""#, 50_000);
    let context = format!(r#"{{"allowPrivilegeEscalation":false,"capabilities":{{"add":{added}}}}}"#);
    let containers = format!(r#"[{{"name":"a","image":"a","securityContext":{context}}}]"#);
    server.refuses(("POST", PODS, JSON), pod(&containers), 422, "`capabilities.Add` CAP_SYS_ADMIN");
    let hard: Value = (1..=20_000).map(|size| (format!("hugepages-{size}"), "1")).collect();
    let selector = json!({"matchExpressions": vec![json!({"scopeName": "BestEffort", "operator": "Exists"}); 10_000]});
    for (member, scopes) in [("scopes", json!(vec!["BestEffort"; 10_000])), ("scopeSelector", selector)] {
        let quota = json!({"metadata": {"name": "a"}, "spec": {"hard": hard, member: scopes}}).to_string();
        let quotas = "/api/v1/namespaces/default/resourcequotas";
        server.refuses(("POST", quotas, JSON), quota, 422, "unsupported scope applied to resource");
    }
    // Each of these shows the object's name.
    let metadata = json!({"name": "a".repeat(200_000)});
    let volumes = json!({"metadata": metadata, "spec": {"volumes": vec![json!({"name": "a", "ephemeral": {}}); 5000]}});
    server.refuses(("POST", PODS, JSON), volumes.to_string(), 422, "PVC name");
    let policy = json!({"metadata": metadata, "spec": {"auditAnnotations": vec![json!({"key": "a"}); 5000]}});
    let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
    server.refuses(("POST", policies, JSON), policy.to_string(), 422, "prefix part must be no more than 253");
    // Each of these shows the whole path.
    let hooks = json!({"webhooks": [{"clientConfig": {"service": {"path": "/".repeat(200_000)}}}]});
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    server.refuses(("POST", configurations, JSON), hooks.to_string(), 422, "segment[1] may not be empty");
    let conditions = format!(r#"{{"status":{{"conditions":{}}}}}"#, list("{}", 20_000));
    let status = "/apis/apiregistration.k8s.io/v1/apiservices/v1.apps/status";
    let text = server.send("PATCH", status, MERGE, conditions).text();
    assert!(text.contains("conditions[9999]") && !text.contains("conditions[10000]"), "{text:.300}");

    // In the rest, many errors have the same long path.
    let key = "k".repeat(300_000);
    let members = |value: Value| Value::Object((0..5000).map(|i| (i.to_string(), value.clone())).collect());
    let schema = json!({"type": "object", "properties": {&key: {"type": "object", "properties": members(json!({}))}}});
    server.refuses(("POST", DEFINITIONS, JSON), definition(schema).to_string(), 422, "kkk...");
    let nested = |value| (0..100).fold(members(json!(value)), |inner, _| json!({&key[..1000]: inner}));
    let applied = |value| widget("spec", &nested(value).to_string());
    assert_eq!(server.send("PATCH", &format!("{WIDGETS}/w?fieldManager=a"), APPLY, applied(1)).status, 201);
    server.refuses(("PATCH", &format!("{WIDGETS}/w?fieldManager=b"), APPLY), applied(2), 409, "- ...");
}

#[test]
#[ignore = "needs prlimit"]
fn storable_objects_are_accepted() {
    let server = Capped::start(384, &[]);
    let deep = format!("{}{}{}", "[".repeat(400), list("0", 700_000), "]".repeat(400));
    assert_eq!(server.send("POST", WIDGETS, JSON, widget("deep", &deep)).status, 201);
    let path = format!("{WIDGETS}/w");
    // Indented, it would take 560 MB.
    let patched = server.send("PATCH", &format!("{path}?pretty=true"), MERGE, r#"{"more":1}"#);
    assert!(patched.status == 200 && patched.body.len() < 20 << 20, "{} of {}", patched.status, patched.body.len());
    assert_eq!(server.send("DELETE", &path, JSON, "").status, 200);
    server.assert_peak_below(160);

    let mut largest = config_map("largest", 1000).into_bytes();
    largest.resize(MAX_BODY, b' ');
    assert_eq!(server.send("POST", MAPS, JSON, &largest).status, 201);
    largest.push(b' ');
    server.refuses(("POST", MAPS, JSON), largest, 413, "limit is 3145728");
}

#[test]
#[ignore = "needs prlimit"]
fn dozens_at_once_are_bounded() {
    let server = Capped::start(512, &[]);
    let body = pod(&list("{}", 1_000_000));
    thread::scope(|scope| {
        let clients = [(); 48].map(|()| scope.spawn(|| server.send("POST", PODS, JSON, &body)));
        assert_eq!(server.send("POST", MAPS, JSON, config_map("small", 10)).status, 201);
        let codes = clients.map(|client| client.join().expect("an answer").status);
        assert!(codes.contains(&413) && codes.iter().all(|code| matches!(code, 413 | 429)), "{codes:?}");
    });
    server.assert_peak_below(256);
}

#[test]
#[ignore = "needs prlimit"]
fn stalled_senders_block_nobody() {
    let server = Capped::start(384, &[]);
    let port = server.server.port();
    let head = |path: &str, token: &str, length: usize| {
        format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\
             Content-Type: {JSON}\r\nContent-Length: {length}\r\n\r\n"
        )
    };
    let (config, most) = (Arc::new(tls_config()), head(MAPS, "admintoken", MAX_BODY) + &" ".repeat(MAX_BODY - 1));
    let stalled = [(); 72].map(|()| {
        let session = ClientConnection::new(config.clone(), "localhost".try_into().expect("a name"));
        let socket = TcpStream::connect(("127.0.0.1", port)).expect("connected");
        let mut stream = StreamOwned::new(session.expect("a session"), socket);
        _ = stream.write_all(most.as_bytes()).and_then(|()| stream.flush()); // it may be refused meanwhile
        stream.sock.set_read_timeout(Some(Duration::from_millis(1))).expect("set");
        RefCell::new(stream)
    });
    server.server.in_the_end("a stalled sender is told to retry", || {
        stalled.iter().any(|stream| {
            let mut text = Vec::new();
            _ = stream.borrow_mut().read_to_end(&mut text);
            let text = String::from_utf8_lossy(&text).to_lowercase();
            text.starts_with("http/1.1 429") && text.contains("retry-after: 1")
        })
    });
    assert_eq!(server.send("POST", MAPS, JSON, config_map("small", 10)).status, 201);
    let review = format!("{{{}}}", " ".repeat(1 << 20));
    let request = head("/apis/authentication.k8s.io/v1/selfsubjectreviews", "bobtoken", review.len()) + &review;
    assert_eq!(raw(port, request.as_bytes()).expect("an answer").status, 201);
    assert_eq!(server.send("POST", MAPS, JSON, config_map("large", 1_000_000)).status, 201);
    server.assert_peak_below(160);
}

#[test]
fn webhook_callbacks_do_not_deadlock() {
    let server = Server::start();
    let port = server.port();
    // Padded bodies are cheap to handle, but a few of them fill their flow's share.
    let create = move |name: &str| {
        let body = config_map(name, 10) + &"\n".repeat(150_000);
        send(port, "POST", MAPS, JSON, body.as_bytes()).expect("an answer").status
    };
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        let (answer, later) = tokio::sync::oneshot::channel();
        thread::spawn(move || {
            let name = review["request"]["name"].as_str().expect("a name");
            let allowed = name.ends_with("-copy") || create(&format!("{name}-copy")) == 201;
            _ = answer.send(if allowed { kube_rs::allow(&review) } else { kube_rs::deny(&review, "no copy") });
        });
        Answer::Later(later)
    });
    register(&server, &webhook, "configmaps");
    let clients: Vec<_> = (0..16).map(|i| thread::spawn(move || create(&format!("map-{i}")))).collect();
    let codes: Vec<u16> = clients.into_iter().map(|client| client.join().expect("an answer")).collect();
    assert_eq!(codes, [201; 16]);
}

#[test]
#[ignore = "needs prlimit"]
fn unicode_patterns_take_little_memory() {
    let capped = Capped::start(100, &[]);
    let pattern = |n: usize| format!(r"^[\p{{L}}\p{{N}} ]{{0,{}}}$", 256 - n);
    let rules: Vec<String> = (0..40).map(|n| format!("device.driver.matches(r'{}')", pattern(n))).collect();
    let exactly = json!({"deviceClassName": "c", "selectors": [{"cel": {"expression": rules.join(" || ")}}]});
    let claim =
        json!({"metadata": {"name": "c"}, "spec": {"devices": {"requests": [{"name": "r", "exactly": exactly}]}}});
    capped.server.made("/apis/resource.k8s.io/v1/namespaces/default/resourceclaims", claim);

    let patterns: Vec<Value> = (0..40).map(|n| json!({"pattern": pattern(n)})).collect();
    let changed = definition(json!({"type": "object", "properties": {"title": {"type": "string", "allOf": patterns}}}));
    assert_eq!(
        capped.send("PATCH", &format!("{DEFINITIONS}/widgets.example.com"), MERGE, changed.to_string()).status,
        200
    );
    assert_eq!(capped.send("POST", WIDGETS, JSON, widget("title", r#""語—""#)).status, 422);
    assert_eq!(capped.send("POST", WIDGETS, JSON, widget("title", r#""語 ٣""#)).status, 201);
    capped.assert_peak_below(100);
}
