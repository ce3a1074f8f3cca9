//! What clients without credentials make the server hold is bounded, and those that read their responses are served.

use std::{sync::Mutex, time::Duration};

use futures_util::future::join_all;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use integration_tests::{Answer, Server, Webhook};
use net::http2::{END_HEADERS, END_STREAM, HEADERS, SETTINGS};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::oneshot,
    time::timeout,
};
use tokio_rustls::client::TlsStream;

use super::{agreed_on_http1, agreed_on_http2, http2, nothing, request};
use crate::frames::{PREFACE, frame, hpack_string};

/// Starts a server that allows 16 MiB for the requests of unauthenticated connections.
fn small_server() -> Server {
    let mut server = Server::prepare();
    server.set_env("GOMEMLIMIT", "256MiB");
    server.run();
    server
}

/// Returns 99 requests on a connection without a window. All but the first take their path from the table of headers.
fn unread_streams(path: &str, flags: u8, fields: &[u8]) -> Vec<u8> {
    let mut sent = [&PREFACE[..], &frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]), &frame(SETTINGS, 1, 0, &[])].concat();
    for stream in (1..199).step_by(2) {
        let path = if stream == 1 { [vec![0x44], hpack_string(path)].concat() } else { vec![0xbe] };
        let block = [b"\x82\x87\x01\x01a", &path[..], fields].concat();
        sent.extend(frame(HEADERS, END_HEADERS | flags, stream, &block));
    }
    sent
}

/// Sends the same bytes on many connections that read nothing, and checks that the server closes most of them.
async fn check_bounded(name: &str, is_http2: bool, clients: usize, sent: &[u8]) {
    let server = small_server();
    let before = server.resident_kib();
    let mut streams = Vec::new();
    for _ in 0..clients {
        let mut stream = if is_http2 { agreed_on_http2(&server).await } else { agreed_on_http1(&server).await };
        // The server may close the connection, or stop reading.
        let _ =
            timeout(Duration::from_millis(100), async { stream.write_all(sent).await.and(stream.flush().await) }).await;
        streams.push(stream);
    }
    let is_closed = |stream: &TlsStream<TcpStream>| {
        let ready = futures_util::FutureExt::now_or_never(stream.get_ref().0.ready(tokio::io::Interest::READABLE));
        ready.is_some_and(|ready| ready.is_ok_and(|ready| ready.is_read_closed()))
    };
    let most_are_closed = async {
        while streams.iter().filter(|stream| is_closed(stream)).count() < clients / 3 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    // This is shorter than every timeout of a connection.
    timeout(Duration::from_secs(25), most_are_closed).await.unwrap_or_else(|_| panic!("{name}: they stay open"));
    let grown = server.resident_kib().saturating_sub(before);
    assert!(grown < 80 << 10, "{name}: {grown} KiB");
    assert_eq!(ask(&server, "/livez", "").await, StatusCode::OK, "{name}");
}

async fn ask(server: &Server, path: &str, token: &str) -> StatusCode {
    let (mut sender, connection) = http2(server).await;
    tokio::spawn(connection);
    let response = sender.send_request(request(Method::GET, path, token, nothing())).await.expect("a response");
    let status = response.status();
    response.into_body().collect().await.expect("a body");
    status
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn unread_refusals_are_bounded() {
    let path = format!("/api/v1/watch/namespaces/a/pods/{}", "&".repeat(3900));
    check_bounded("forbidden", true, 30, &unread_streams(&path, END_STREAM, &[])).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn every_unread_response_is_bounded() {
    let wrong_token = [vec![0x0f, 0x08], hpack_string("Bearer wrong")].concat();
    for (name, path, flags, fields) in [
        ("allowed", "/version", END_STREAM, &[][..]),
        ("wrong token", "/api", END_STREAM, &wrong_token),
        ("invalid timeout", "/api?timeout=a", END_STREAM, &[]),
        ("invalid path", "/%zz", END_STREAM, &[]),
        ("open body", "/version", 0, &[]),
        ("repeated fields", "/version", END_STREAM, &[0x90; 30_000]),
    ] {
        check_bounded(name, true, 60, &unread_streams(path, flags, fields)).await;
    }
    let head = format!("GET /api/v1/namespaces/a/pods/{} HTTP/1.1\r\nHost: a\r\n\r\n", "&".repeat(60_000));
    check_bounded("pipelined", false, 60, head.repeat(4).as_bytes()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn answered_head_keeps_counting() {
    let server = small_server();
    let head = format!("GET /livez HTTP/1.1\r\nHost: a\r\nX: {}\r\n\r\n", "a".repeat(1_000_000));
    let before = server.resident_kib();
    let mut idle = Vec::new();
    for _ in 0..100 {
        let mut stream = agreed_on_http1(&server).await;
        // A connection may be closed before it has its response.
        let _ =
            stream.write_all(head.as_bytes()).await.and(stream.flush().await).and(stream.read(&mut [0; 1024]).await);
        idle.push(stream);
    }
    let grown = server.resident_kib().saturating_sub(before);
    assert!(grown < 60 << 10, "{grown} KiB");
}

#[tokio::test]
#[ignore = "slow"]
async fn simultaneous_probes_are_answered() {
    let server = small_server();
    let statuses = join_all((0..700).map(|_| ask(&server, "/readyz", ""))).await;
    assert_eq!(statuses, [StatusCode::OK; 700]);
}

#[test]
#[ignore = "slow"]
fn clients_outlast_slow_authenticator() {
    let (verdict, awaited) = oneshot::channel();
    let awaited = Mutex::new(Some(awaited));
    let webhook = Webhook::start(&["127.0.0.1"], move |_| {
        awaited.lock().expect("not poisoned").take().map_or(Answer::Hang, Answer::Later)
    });
    let mut server = Server::prepare();
    let cluster = json!({"server": format!("https://127.0.0.1:{}", webhook.port()), "certificate-authority-data": webhook.bundle()});
    let kubeconfig = json!({"clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}], "current-context": "x"});
    let file = server.dir().join("reviews");
    std::fs::write(&file, kubeconfig.to_string()).expect("written");
    server.set_arguments(&[&format!("--authentication-token-webhook-config-file={}", file.display())]);
    server.run();
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let mut pending = Vec::new();
        // More connections than the room has, and some with all their streams.
        for streams in [[1; 600].as_slice(), &[99; 20]].concat() {
            let (mut sender, connection) = http2(&server).await;
            tokio::spawn(connection);
            let version = || request(Method::GET, "/version", "remote", nothing());
            pending.extend((0..streams).map(|_| tokio::spawn(sender.send_request(version()))));
        }
        assert_eq!(ask(&server, "/version", "admintoken").await, StatusCode::OK);
        verdict.send(json!({"status": {"authenticated": true, "user": {"username": "ann"}}})).expect("it is awaited");
        for response in pending {
            assert_eq!(response.await.expect("no panic").expect("a response").status(), StatusCode::OK);
        }
    });
}
