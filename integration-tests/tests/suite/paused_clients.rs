//! A client that stops reading, or whose requests wait in a queue, holds nothing that others need.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    body::Incoming,
    client::conn::http2::{Builder, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use integration_tests::{Server, Watch, WebSocket, crd, own_address, tls_config};
use serde_json::{Value, json};
use tokio::{
    net::TcpStream,
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";
const TIMEOUT: Duration = Duration::from_secs(100);

type Sender = SendRequest<Full<Bytes>>;

async fn connect(server: &Server, protocol: &str) -> TlsStream<TcpStream> {
    let mut config = tls_config();
    config.alpn_protocols = vec![protocol.into()];
    let tcp = TcpStream::connect(("127.0.0.1", server.port())).await.expect("a connection");
    let name = "localhost".try_into().expect("a name");
    TlsConnector::from(Arc::new(config)).connect(name, tcp).await.expect("a handshake")
}

/// Opens an HTTP/2 connection on which a response that is not read soon blocks.
async fn http2(server: &Server) -> Sender {
    let stream = TokioIo::new(connect(server, "h2").await);
    let handshake = Builder::new(TokioExecutor::new()).initial_stream_window_size(64 << 10).handshake(stream).await;
    let (sender, connection) = handshake.expect("HTTP/2");
    tokio::spawn(connection);
    sender
}

/// Sends a GET as Bob, or a POST if there is a body.
async fn ask(sender: &Sender, path: &str, body: Bytes) -> Response<Incoming> {
    let request = Request::builder()
        .method(if body.is_empty() { "GET" } else { "POST" })
        .uri(format!("https://localhost{path}"))
        .header("authorization", "Bearer bobtoken")
        .header("content-type", "application/json");
    let response = sender.clone().send_request(request.body(Full::new(body)).expect("a request"));
    timeout(TIMEOUT, response).await.expect("no timeout").expect("a response")
}

async fn get(sender: &Sender, query: &str) -> Response<Incoming> {
    ask(sender, &format!("{CONFIGMAPS}?{query}"), Bytes::new()).await
}

/// Starts a server on which Bob may do anything.
fn start(flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(flags);
    server.set_env("GOMEMLIMIT", "1GiB");
    server.run();
    let binding = json!({
        "metadata": {"name": "bob"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "bob"}],
    });
    server.made("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding);
    server.in_the_end("Bob may list", || server.ask("bobtoken", "GET", CONFIGMAPS, None).status == 200);
    server
}

fn fill(server: &Server, count: usize, size: usize) {
    for n in 0..count {
        let metadata = json!({"name": format!("c{n:02}"), "labels": {"test": "yes"}});
        server.made(CONFIGMAPS, json!({"metadata": metadata, "data": {"k": "x".repeat(size)}}));
    }
}

fn websocket(server: &Server, query: &str) -> WebSocket {
    let request = format!("GET {CONFIGMAPS}?watch=1&labelSelector=test&{query}");
    WebSocket::open_as(server.port(), &request, "Origin: https://localhost\r\n").expect("an upgrade")
}

/// Returns the codes of a watch's errors.
fn errors(events: impl Iterator<Item = Value>) -> Vec<u64> {
    events.filter_map(|event| event["object"]["code"].as_u64()).collect()
}

async fn errors_in(response: Response<Incoming>) -> Vec<u64> {
    let body = response.into_body().collect().await.expect("a clean end").to_bytes();
    errors(serde_json::Deserializer::from_slice(&body).into_iter().map(|event| event.expect("a whole event")))
}

/// Opens a watch that blocks within its initial events, and then replaces its cache.
async fn watch_of_changed_crd(server: &Server, sender: &Sender) -> Response<Incoming> {
    const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    const NOTES: &str = "/apis/paused.test/v1/notes";
    let schema = json!({"type": "object", "properties": {"text": {"type": "string"}}});
    server.made(CRDS, crd::definition("notes.paused.test", "Note", "Cluster", &[crd::version("v1", true, schema)]));
    server.in_the_end("notes are served", || server.request("GET", NOTES, None).status == 200);
    for name in ["a", "b", "c", "d"] {
        let text = "x".repeat(500_000);
        server.made(
            NOTES,
            json!({"apiVersion": "paused.test/v1", "kind": "Note", "metadata": {"name": name}, "text": text}),
        );
    }
    let watch = ask(sender, &format!("{NOTES}?watch=1"), Bytes::new()).await;
    let path = format!("{CRDS}/notes.paused.test");
    server.in_the_end("the schema changes", || {
        let mut crd = server.request("GET", &path, None).json();
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["text"]["default"] = json!("x");
        server.request("PUT", &path, Some(&crd)).status == 200
    });
    watch
}

fn messages(mut watch: WebSocket) -> impl Iterator<Item = Value> {
    std::iter::from_fn(move || serde_json::from_slice(&watch.frame()?.1).ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn paused_watches_end_only_if_their_cache_is_replaced() {
    const OBJECTS: usize = 16;
    const OVERDUE: &str = "timeoutSeconds=20";
    let server = start(&[]);
    let shared = http2(&server).await;
    let of_old_schema = watch_of_changed_crd(&server, &shared).await;
    let quiet = get(&shared, "watch=1&fieldSelector=metadata.name%3Dlate").await;
    let in_changes = get(&shared, &format!("watch=1&labelSelector=test&{OVERDUE}")).await;
    let http1 = |query| {
        Watch::open(server.port(), &format!("{CONFIGMAPS}?watch=1&labelSelector=test&{query}")).expect("a watch")
    };
    let paused_in_changes = http1("");
    fill(&server, OBJECTS, 800_000);
    let paused_in_list = http1("");
    let paused_websocket = websocket(&server, "");
    let in_list = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let in_list = get(&shared, &format!("{in_list}&{OVERDUE}")).await;
    let mut over_http1 = http1(OVERDUE);
    let over_websocket = websocket(&server, OVERDUE);

    // The cache is checked every 30 seconds, and its client then has as long again.
    sleep(Duration::from_secs(65)).await;
    assert_eq!(errors_in(of_old_schema).await, [500, 410]);
    assert!(errors_in(in_changes).await.is_empty(), "its client can resume");
    assert!(errors_in(in_list).await.is_empty());
    assert_eq!(
        std::iter::from_fn(|| over_http1.next_event()).filter(|event| event["type"] == "ADDED").count(),
        OBJECTS
    );
    assert_eq!(messages(over_websocket).count(), OBJECTS);
    let name = |event: Option<Value>| event.expect("an event")["object"]["metadata"]["name"].clone();
    for mut watch in [paused_in_changes, paused_in_list] {
        assert_eq!(name(std::iter::from_fn(|| watch.next_event()).nth(OBJECTS - 1)), "c15");
    }
    assert_eq!(name(messages(paused_websocket).nth(OBJECTS - 1)), "c15");
    server.made(CONFIGMAPS, json!({"metadata": {"name": "late"}}));
    let event = quiet.into_body().frame().await.expect("a frame").expect("no error").into_data().expect("data");
    assert!(event.starts_with(br#"{"type":"ADDED""#));
}

#[test]
#[ignore = "slow"]
fn evicted_initial_events_end_with_errors() {
    let server = start(&[]);
    let replace_all = || {
        let path = format!("{CONFIGMAPS}?labelSelector=test");
        assert_eq!(server.request("DELETE", &path, None).status, 200);
        fill(&server, 100, 1_000_000);
    };
    let http1 = || Watch::open(server.port(), &format!("{CONFIGMAPS}?watch=1")).expect("a watch");
    replace_all();
    let mut over_http1 = http1();
    let over_websocket = websocket(&server, "");
    replace_all();
    // The watch that has read last may exceed the budget.
    let _newer = http1();
    replace_all();
    server.in_the_end("the budget is enforced", || server.log().contains("kept old objects in memory"));
    assert_eq!(errors(std::iter::from_fn(|| over_http1.next_event())), [500, 410]);
    assert_eq!(errors(messages(over_websocket)), [410]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn shutdown_ends_initial_events_with_errors() {
    let mut server = start(&[]);
    // This is more than the sockets' buffers hold.
    fill(&server, 60, 200_000);
    let over_http2 = get(&http2(&server).await, "watch=1").await;
    let mut over_http1 = Watch::open(server.port(), &format!("{CONFIGMAPS}?watch=1")).expect("a watch");
    let over_websocket = websocket(&server, "");
    let mut idle = Watch::open(server.port(), "/api/v1/secrets?watch=1").expect("a watch");
    let stopping = spawn_blocking(move || server.terminate());
    assert!(idle.next_event().is_none(), "watches are being ended");
    let over_http1 = spawn_blocking(move || errors(std::iter::from_fn(|| over_http1.next_event())));
    let over_websocket = spawn_blocking(move || errors(messages(over_websocket)));
    assert_eq!(errors_in(over_http2).await, [500, 410]);
    assert_eq!(over_http1.await.expect("no panic"), [500, 410]);
    assert_eq!(over_websocket.await.expect("no panic"), [410]);
    stopping.await.expect("no panic");
}

#[test]
fn websocket_message_is_one_event() {
    let server = Server::start();
    fill(&server, 3, 1);
    let mut watch = websocket(&server, "");
    for name in ["c00", "c01", "c02"] {
        let event: Value = serde_json::from_slice(&watch.frame().expect("a message").1).expect("one event");
        assert_eq!(event["object"]["metadata"]["name"], name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn unread_list_frees_its_seat_at_the_deadline() {
    let server = start(&["--enable-priority-and-fairness=false", "--max-requests-inflight=1"]);
    fill(&server, 8, 100_000);
    let shared = http2(&server).await;
    let _keeps_connection = get(&shared, "watch=1&fieldSelector=metadata.name%3Dnone").await;
    let unread = loop {
        // The server's own clients take the seat at times.
        let response = get(&shared, "timeout=2s").await;
        if response.status() != 429 {
            break response;
        }
    };
    assert_eq!(unread.status(), 200);
    server.in_the_end("the seat is free", || server.ask("bobtoken", "GET", "/version", None).status == 200);
    assert!(unread.into_body().collect().await.is_err());
}

/// Makes Bob's requests for ConfigMaps wait for seats that do not exist.
fn queue_configmaps(server: &Server) {
    const GROUP: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
    let limited = json!({
        "nominalConcurrencyShares": 0, "lendablePercent": 0, "borrowingLimitPercent": 0,
        "limitResponse": {"type": "Queue", "queuing": {"queues": 1, "handSize": 1, "queueLengthLimit": 1000}},
    });
    let level = json!({"metadata": {"name": "jail"}, "spec": {"type": "Limited", "limited": limited}});
    server.made(&format!("{GROUP}/prioritylevelconfigurations"), level);
    let spec = json!({"priorityLevelConfiguration": {"name": "jail"}, "rules": [{
        "subjects": [{"kind": "User", "user": {"name": "bob"}}],
        "resourceRules": [{"verbs": ["*"], "apiGroups": [""], "resources": ["configmaps"], "namespaces": ["*"]}],
    }]});
    server.made(&format!("{GROUP}/flowschemas"), json!({"metadata": {"name": "jail"}, "spec": spec}));
    let path = format!("{CONFIGMAPS}?timeout=1s");
    server.in_the_end("the schema applies", || server.ask("bobtoken", "GET", &path, None).status == 429);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn queued_uploads_are_bounded_and_block_no_stream() {
    /// The budget, in windows of a stream.
    const ROOM: usize = 384;
    let server = start(&["--request-timeout=4m"]);
    queue_configmaps(&server);
    let body = Bytes::from(vec![b' '; 256 << 10]);
    let mut connections = Vec::new();
    for _ in 0..4 {
        connections.push(http2(&server).await);
    }
    let senders = connections.iter().cycle().take(ROOM + 8);
    let mut uploads: FuturesUnordered<_> = senders.map(|sender| ask(sender, CONFIGMAPS, body.clone())).collect();
    while uploads.len() > ROOM {
        let refused = uploads.next().await.expect("a response");
        assert!(refused.status() == 429 && refused.headers().contains_key("retry-after"), "{refused:?}");
    }
    // It needs more than its share of a window that the others could fill.
    let secret = Bytes::from(r#"{"metadata":{"name":"s"}}"#.to_owned() + &" ".repeat(300_000));
    for sender in &connections {
        assert_eq!(ask(sender, "/api/v1/namespaces/default/secrets?dryRun=All", secret.clone()).await.status(), 201);
    }
    assert!(uploads.next().now_or_never().is_none(), "the others still wait");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs a network address"]
async fn uploads_to_silent_backend_are_bounded() {
    /// One user's half of the budget, in windows of a stream.
    const ROOM: usize = 384;
    let server = start(&[]);
    let backend = std::net::TcpListener::bind((own_address(), 0)).expect("a port");
    let status = json!({"addresses": [{"type": "InternalIP", "address": own_address()}]});
    server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status}));
    // The handshake is never answered, so no body is read.
    let path = format!("/api/v1/nodes/https:n:{}/proxy/upload", backend.local_addr().expect("an address").port());
    let body = Bytes::from(vec![b' '; 256 << 10]);
    let connections = futures_util::future::join_all((0..4).map(|_| http2(&server))).await;
    let senders = connections.iter().cycle().take(ROOM + 1);
    let mut uploads: FuturesUnordered<_> = senders.map(|sender| ask(sender, &path, body.clone())).collect();
    assert_eq!(uploads.next().await.expect("a response").status(), 429);
    drop(backend);
    assert_ne!(uploads.next().await.expect("a response").status(), 429);
    assert_ne!(ask(&connections[0], &path, body.clone()).await.status(), 429, "its room is free again");
}
