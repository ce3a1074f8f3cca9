//! Every proxy route passes bodies on unchanged, whatever their size, encoding and framing.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
};

use bytes::Bytes;
use http::{Request, Response, Version};
use http_body_util::{BodyExt as _, Collected, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use integration_tests::{Kubelet, Server, own_address, raw, tls_config};
use rustls::{
    ClientConnection, ServerConfig, ServerConnection, StreamOwned,
    pki_types::{PrivateKeyDer, ServerName},
};
use serde_json::json;
use tokio_rustls::TlsConnector;

const NAMESPACE: &str = "/api/v1/namespaces/default";

/// How the backend frames a response.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Framing {
    Length,
    Chunked,
    /// HTTP/1.0, up to the end of the connection.
    Close,
    /// A length, and a content encoding of the backend's own.
    Encoded,
    Trailers,
    ShortLength,
    ShortChunked,
}

const FRAMINGS: [Framing; 7] = {
    use Framing::*;
    [Length, Chunked, Close, Encoded, Trailers, ShortLength, ShortChunked]
};

fn content(size: usize) -> Vec<u8> {
    let mut content = b"0123456789abcdefghijklm".repeat(size / 23 + 1);
    content.truncate(size);
    content
}

/// Builds a query that selects a response, from parameters that the log route also passes on.
fn query(size: usize, framing: Framing) -> String {
    format!("?limitBytes={}&tailLines={}", size + 1, framing as usize)
}

fn response(target: &str) -> Vec<u8> {
    let number = |name: &str| target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok());
    let (Some(limit), Some(framing)) = (number("limitBytes="), number("tailLines=")) else {
        return b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}".to_vec();
    };
    let body = content(limit - 1);
    let chunk = |data: &[u8]| [format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"].concat();
    let chunked = |end: &[u8]| [&body.chunks(50_000).map(chunk).collect::<Vec<_>>().concat(), end].concat();
    let (length, chunks) = (format!("Content-Length: {}\r\n", body.len()), "Transfer-Encoding: chunked\r\n");
    let (minor, headers, body) = match FRAMINGS[framing] {
        Framing::Length => (1, length, body.clone()),
        Framing::Chunked => (1, chunks.to_owned(), chunked(b"0\r\n\r\n")),
        Framing::Close => (0, String::new(), body.clone()),
        Framing::Encoded => (1, length + "Content-Encoding: br\r\n", body.clone()),
        Framing::Trailers => (1, format!("{chunks}Trailer: X-Sum\r\n"), chunked(b"0\r\nX-Sum: 7\r\n\r\n")),
        Framing::ShortLength => (1, format!("Content-Length: {limit}\r\n"), body.clone()),
        Framing::ShortChunked => (1, chunks.to_owned(), chunked(b"")),
    };
    [format!("HTTP/1.{minor} 200 OK\r\nConnection: close\r\n{headers}\r\n").into_bytes(), body].concat()
}

/// Answers one request. A request body is echoed with its framing, and so is an upgraded stream once it has ended.
fn answer(stream: &mut (impl Read + Write)) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let head: Vec<String> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| head.iter().find_map(|line| Some(line.to_lowercase().strip_prefix(name)?.to_owned()));
    let mut body = Vec::new();
    let framing = if header("upgrade: ").is_some() {
        stream
            .get_mut()
            .write_all(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")?;
        stream.read_to_end(&mut body)?;
        return stream.get_mut().write_all(&body);
    } else if let Some(length) = header("content-length: ").and_then(|n| n.parse().ok()).filter(|n| *n > 0) {
        stream.by_ref().take(length).read_to_end(&mut body)?;
        format!("Content-Length: {length}")
    } else if header("transfer-encoding: ").is_some() {
        while !body.ends_with(b"\r\n0\r\n\r\n") && stream.read_until(b'\n', &mut body)? > 0 {}
        "Transfer-Encoding: chunked".to_owned()
    } else {
        let target = head.first().and_then(|line| line.split(' ').nth(1));
        return stream.get_mut().write_all(&response(target.unwrap_or_default()));
    };
    let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{framing}\r\n\r\n");
    stream.get_mut().write_all(&[head.into_bytes(), body].concat())
}

/// Starts the backend of all routes, and returns its port.
fn backend(address: &str) -> u16 {
    let issued = rcgen::generate_simple_self_signed([address.to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::Pkcs8(issued.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has suites")
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key)
        .expect("a certificate and its key");
    let (config, listener) = (Arc::new(config), TcpListener::bind((address, 0)).expect("a port"));
    let port = listener.local_addr().expect("bound").port();
    std::thread::spawn(move || {
        for tcp in listener.incoming().flatten() {
            tcp.set_nodelay(true).expect("an option");
            let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).expect("a session"), tcp);
            std::thread::spawn(move || {
                answer(&mut stream)?;
                stream.conn.send_close_notify();
                stream.flush()
            });
        }
    });
    port
}

/// Makes a backend reachable as an aggregated server, pod, service and node. Returns their paths and the pod's log.
fn routes(server: &Server) -> ([String; 4], String) {
    let address = own_address();
    let port = backend(&address);
    let create = |resource: &str, object| server.made(&format!("{NAMESPACE}/{resource}"), object);
    create("serviceaccounts", json!({"metadata": {"name": "default"}}));
    let status = json!({"addresses": [{"type": "InternalIP", "address": address}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
    server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status}));
    let spec = json!({"nodeName": "n", "containers": [{"name": "c", "image": "i"}]});
    create("pods", json!({"metadata": {"name": "p"}, "spec": spec}));
    let running = json!({"status": {"podIPs": [{"ip": address}], "podIP": address}});
    assert_eq!(server.request("PATCH", &format!("{NAMESPACE}/pods/p/status"), Some(&running)).status, 200);
    create("services", json!({"metadata": {"name": "s"}, "spec": {"type": "ExternalName", "externalName": address}}));
    let pod = json!({"ip": address, "targetRef": {"kind": "Pod", "namespace": "default", "name": "p"}});
    let subset = json!({"addresses": [pod], "ports": [{"name": "web", "port": port}]});
    create("endpoints", json!({"metadata": {"name": "s"}, "subsets": [subset]}));
    let spec = json!({"group": "a.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "s", "port": port}});
    server
        .made("/apis/apiregistration.k8s.io/v1/apiservices", json!({"metadata": {"name": "v1.a.test"}, "spec": spec}));
    server.in_the_end("available", || server.request("GET", "/apis/a.test/v1", None).status == 200);
    let routes = [
        "/apis/a.test/v1/things".to_owned(),
        format!("{NAMESPACE}/pods/https:p:{port}/proxy/x"),
        format!("{NAMESPACE}/services/https:s:web/proxy/x"),
        "/api/v1/nodes/n/proxy/x".to_owned(),
    ];
    (routes, format!("{NAMESPACE}/pods/p/log"))
}

/// Sends a request that accepts gzip and trailers, and reads the whole response.
async fn fetch(port: u16, version: Version, path: &str, body: Vec<u8>) -> hyper::Result<Response<Collected<Bytes>>> {
    let (mut config, is_http2) = (tls_config(), version == Version::HTTP_2);
    config.alpn_protocols = vec![if is_http2 { b"h2".to_vec() } else { b"http/1.1".to_vec() }];
    let tcp = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("a connection");
    tcp.set_nodelay(true).expect("an option");
    let name = ServerName::try_from("localhost").expect("a name");
    let io = TokioIo::new(TlsConnector::from(Arc::new(config)).connect(name, tcp).await.expect("a handshake"));
    let request = Request::builder()
        .method(if body.is_empty() { "GET" } else { "POST" })
        .uri(if is_http2 { format!("https://localhost{path}") } else { path.to_owned() })
        .version(version)
        .header("host", "localhost")
        .header("authorization", "Bearer admintoken")
        .header("accept-encoding", "gzip")
        .header("te", "trailers");
    let request = request.body(Full::new(Bytes::from(body))).expect("a request");
    let response = if is_http2 {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    } else {
        let (mut sender, connection) = http1::handshake(io).await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    };
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, body.collect().await?))
}

async fn check_response(port: u16, version: Version, route: &str, size: usize, framing: Framing) {
    let case = format!("{route} {version:?} {size} {framing:?}");
    let response = fetch(port, version, &format!("{route}{}", query(size, framing)), Vec::new()).await;
    if matches!(framing, Framing::ShortLength | Framing::ShortChunked) {
        return assert!(response.is_err(), "{case}: truncation went unnoticed");
    }
    let (head, body) = response.expect(&case).into_parts();
    let encoding = head.headers.get("content-encoding").map(|value| value.as_bytes());
    assert_eq!((head.status.as_u16(), encoding), (200, (framing == Framing::Encoded).then_some(&b"br"[..])), "{case}");
    if framing == Framing::Trailers {
        assert!(body.trailers().is_some_and(|trailers| trailers["x-sum"] == "7"), "{case}");
    }
    assert!(body.to_bytes() == content(size), "{case}");
}

/// Sends data on an upgraded connection, closes that direction, and reads the other.
fn check_half_close(port: u16, route: &str) -> io::Result<()> {
    let name = ServerName::try_from("localhost").expect("a name");
    let session = ClientConnection::new(Arc::new(tls_config()), name).expect("a session");
    let mut stream = BufReader::new(StreamOwned::new(session, TcpStream::connect(("127.0.0.1", port))?));
    let headers = "Host: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: Upgrade\r\nUpgrade: echo";
    stream.get_mut().write_all(format!("GET {route} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())?;
    let head: Vec<String> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains(" 101 "), "{route}: {head:?}");
    stream.get_mut().write_all(&content(300_000))?;
    stream.get_mut().conn.send_close_notify();
    stream.get_mut().flush()?;
    let mut echoed = Vec::new();
    stream.read_to_end(&mut echoed)?;
    assert!(echoed == content(300_000), "{route}: {} bytes", echoed.len());
    Ok(())
}

#[tokio::test]
#[ignore = "needs a network address"]
async fn bodies_pass_unchanged() {
    let mut server = Server::prepare();
    // Later releases find a Service's pods in its EndpointSlices.
    server.set_arguments(&[Kubelet::UNVERIFIED, "--emulated-version=1.36"]);
    server.run();
    let (port, (routes, log)) = (server.port(), routes(&server));
    for (version, size) in [Version::HTTP_11, Version::HTTP_2].into_iter().flat_map(|v| [(v, 0), (v, 131_073)]) {
        for framing in FRAMINGS {
            let of_log = (!matches!(framing, Framing::Encoded | Framing::Trailers)).then_some(&log);
            for route in routes.iter().chain(of_log) {
                check_response(port, version, route, size, framing).await;
            }
        }
    }
    for route in &routes {
        check_response(port, Version::HTTP_10, route, 131_073, Framing::Chunked).await;
        for version in [Version::HTTP_11, Version::HTTP_2] {
            let echoed = fetch(port, version, route, content(4 << 20)).await.expect(route).into_body().to_bytes();
            assert!(echoed == content(4 << 20), "{route} {version:?}: {} bytes", echoed.len());
        }
        for method in ["POST", "GET"] {
            let headers = "Host: localhost\r\nAuthorization: Bearer admintoken\r\nTransfer-Encoding: chunked";
            let request = format!("{method} {route} HTTP/1.1\r\n{headers}\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n");
            assert_eq!(raw(port, request.as_bytes()).expect("an answer").text(), "abc", "{method} {route}");
        }
        check_half_close(port, route).expect(route);
        // A query that cannot be forwarded is never dropped.
        let headers = "Host: localhost\r\nAuthorization: Bearer admintoken";
        let request = format!("DELETE {route}?labelSelector={} HTTP/1.1\r\n{headers}\r\n\r\n", "a".repeat(70_000));
        assert_eq!(raw(port, request.as_bytes()).expect("an answer").status, 414, "{route}");
    }
}
