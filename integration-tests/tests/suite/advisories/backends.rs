//! Neither a backend's response nor a user's text sends a request to another place than the authorized one.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    sync::{Arc, Mutex},
};

use integration_tests::{Connection, Kubelet, Server, raw, tls_config};
use serde_json::json;

use super::{
    MAPS, PODS,
    mock::{self, API},
    pod, start,
};

const ADMIN: &str = "Authorization: Bearer admintoken\r\n";
const SPDY: &str = "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n";
const WEBSOCKET: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
    Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: v5.channel.k8s.io, SPDY/3.1+portforward.k8s.io\r\n";
const THINGS: &str = "/apis/a.test/v1/things";
const STREAMS: [&str; 3] = [
    "/api/v1/namespaces/default/pods/p/exec?command=c&stdout=true",
    "/api/v1/namespaces/default/pods/p/attach?stdout=true",
    "/api/v1/namespaces/default/pods/p/portforward",
];

/// A server with a pod, and one mock as its kubelet and as an aggregated server.
struct Cluster {
    server: Server,
    port: u16,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Cluster {
    /// The mock serves discovery, and says that `absent` is missing. All else gets this status, with a location, on a connection that stays open.
    fn answering(status: u16, arguments: &[&str]) -> Self {
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let seen = heads.clone();
        let port = mock::listen("http/1.1", move |stream| {
            let things = json!({"name": "things", "kind": "Thing", "namespaced": false, "verbs": ["get"]});
            let discovery = json!({"kind": "APIResourceList", "groupVersion": "a.test/v1", "resources": [things]});
            let absent = json!({"kind": "Status", "apiVersion": "v1", "code": 404, "details": {"name": "absent"}});
            let mut stream = BufReader::new(stream);
            loop {
                let lines = (&mut stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(target) = head.first().and_then(|line| line.split(' ').nth(1)) else { return Ok(()) };
                seen.lock().expect("not poisoned").push(head.join("\n"));
                let (status, body) = match target.strip_prefix(API) {
                    Some("") => (200, discovery.to_string()),
                    Some("/things/absent") => (404, absent.to_string()),
                    _ => (status, String::new()),
                };
                let head = format!("HTTP/1.1 {status} X\r\nLocation: /elsewhere\r\nContent-Length: {}", body.len());
                stream.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
            }
        });
        let server = start(&[&[Kubelet::UNVERIFIED], arguments].concat());
        let status = json!({"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
        server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status}));
        server.made(PODS, pod());
        mock::register(&server, port);
        mock::wait_until_available(&server);
        let cluster = Cluster { server, port, heads };
        cluster.set_node_address("127.0.0.1");
        cluster
    }

    fn set_node_address(&self, address: &str) {
        let patch = json!({"status": {"addresses": [{"type": "Hostname", "address": address}]}});
        assert_eq!(self.server.request("PATCH", "/api/v1/nodes/n/status", Some(&patch)).status, 200);
    }

    /// Counts the mock's requests whose head contains a text.
    fn requests(&self, text: &str) -> usize {
        self.heads.lock().expect("not poisoned").iter().filter(|head| head.contains(text)).count()
    }

    fn check_refused(&self, path: &str, message: &str) {
        let reply = self.server.request("GET", path, None);
        assert!(reply.status == 400 && reply.text().contains(message), "{path}: {} {}", reply.status, reply.text());
    }
}

#[test]
fn refused_upgrade_leaves_no_tunnel() {
    for status in [200, 400] {
        let cluster = Cluster::answering(status, &[]);
        for path in STREAMS.into_iter().chain([THINGS]) {
            let mut connection = Connection::open(cluster.server.port(), &tls_config());
            assert!(connection.ask(&format!("GET {path}"), &format!("{ADMIN}{SPDY}")) >= 400, "{path}");
            // The server itself refuses the next request, which has no credentials.
            assert_eq!(connection.ask("GET /elsewhere", ""), 403, "{path}");
        }
        assert_eq!(["/default/p", THINGS, "elsewhere"].map(|text| cluster.requests(text)), [3, 1, 0]);
    }
}

#[test]
fn redirects_are_neither_followed_nor_forwarded() {
    for status in [302, 307] {
        let cluster = Cluster::answering(status, &[]);
        let check = |path: &str, upgrade: &str| {
            let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{ADMIN}{upgrade}\r\n");
            let reply = raw(cluster.server.port(), request.as_bytes()).expect("an answer");
            assert!(reply.headers.iter().all(|(name, _)| name != "location"), "{path} {upgrade}: {reply:?}");
        };
        for path in STREAMS.into_iter().chain([THINGS]) {
            check(path, SPDY);
            check(path, WEBSOCKET);
        }
        check(THINGS, "");
        check(&format!("{PODS}/p/log"), "");
        assert_eq!(["/default/p", THINGS, "elsewhere"].map(|text| cluster.requests(text)), [7, 3, 0]);
    }
}

#[test]
fn flag_forwards_redirects_of_aggregated_servers() {
    let cluster = Cluster::answering(302, &["--aggregator-reject-forwarding-redirect=false"]);
    let reply = cluster.server.request("GET", THINGS, None);
    assert!(reply.status == 302 && reply.headers.contains(&("location".into(), "/elsewhere".into())), "{reply:?}");
    assert_eq!(cluster.requests("elsewhere"), 0);
}

#[test]
fn container_must_belong_to_pod() {
    let cluster = Cluster::answering(200, &[]);
    for subresource in ["log", "exec", "attach"] {
        cluster.check_refused(&format!("{PODS}/p/{subresource}?container=../other/c"), "is not valid for pod p");
    }
    assert_eq!(cluster.requests("other"), 0);
}

#[test]
fn node_proxy_refuses_loopback() {
    let cluster = Cluster::answering(200, &[]);
    for address in ["127.0.0.1", "::ffff:127.0.0.1", "localhost"] {
        cluster.set_node_address(address);
        for id in ["n".to_owned(), format!("https:n:{}", cluster.port)] {
            cluster.check_refused(&format!("/api/v1/nodes/{id}/proxy/elsewhere"), "address not allowed");
        }
    }
    assert_eq!(cluster.requests("elsewhere"), 0);
}

#[test]
fn node_address_is_only_a_host() {
    let cluster = Cluster::answering(200, &[]);
    let log = format!("{PODS}/p/log");
    assert_eq!(cluster.server.request("GET", &log, None).status, 200);
    for address in [format!("::ffff:127.0.0.1]:{}/elsewhere?", cluster.port), "a@127.0.0.1".to_owned()] {
        cluster.set_node_address(&address);
        for path in [log.as_str()].into_iter().chain(STREAMS) {
            cluster.check_refused(path, "address not allowed");
        }
    }
    assert_eq!(["/default/p", "elsewhere"].map(|text| cluster.requests(text)), [1, 0]);
}

/// Neither target has an allowed address, so nothing is dialed even if a port passes.
#[test]
fn proxy_port_is_only_a_number() {
    let cluster = Cluster::answering(200, &[]);
    for port in ["1@127.0.0.1", "1%3F", "1%23", "web", "65536"] {
        cluster.check_refused(&format!("{PODS}/p:{port}/proxy/"), "invalid pod request");
        cluster.check_refused(&format!("/api/v1/nodes/n:{port}/proxy/"), "invalid node request");
    }
    cluster.check_refused(&format!("{PODS}/p:65535/proxy/"), "address not allowed");
}

#[test]
fn owner_name_selects_no_subresource() {
    let cluster = Cluster::answering(404, &["--controllers=*"]);
    let server = &cluster.server;
    for (version, kind, name) in
        [("a.test/v1", "Thing", "absent"), ("a.test/v1", "Thing", "t/elsewhere"), ("v1", "Pod", "p/log")]
    {
        let owner = json!({"apiVersion": version, "kind": kind, "name": name, "uid": name});
        server.made(MAPS, json!({"metadata": {"name": "m", "ownerReferences": [owner]}}));
        server.in_the_end("it is collected", || server.request("GET", &format!("{MAPS}/m"), None).status == 404);
    }
    assert_ne!(cluster.requests("things/absent"), 0);
    assert_eq!(["elsewhere", "containerLogs"].map(|text| cluster.requests(text)), [0, 0]);
}

#[test]
fn service_proxy_skips_domain_names() {
    let cluster = Cluster::answering(200, &["--emulated-version=1.37"]);
    let server = &cluster.server;
    let running = json!({"status": {"podIP": "127.0.0.1", "podIPs": [{"ip": "127.0.0.1"}]}});
    assert_eq!(server.request("PATCH", &format!("{PODS}/p/status"), Some(&running)).status, 200);
    let target = json!({"kind": "Pod", "namespace": "default", "name": "p"});
    let slice = json!({"metadata": {"name": "w", "labels": {"kubernetes.io/service-name": "w"}}, "addressType": "FQDN",
        "endpoints": [{"addresses": ["127.0.0.1"], "targetRef": target}], "ports": [{"port": cluster.port}]});
    server.made("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", slice);
    let reply = server.request("GET", "/api/v1/namespaces/default/services/https:w:/proxy/elsewhere", None);
    assert_eq!((reply.status, cluster.requests("elsewhere")), (503, 0), "{}", reply.text());
}

#[test]
fn proxy_drops_excessive_trailer_names() {
    let cluster = Cluster::answering(200, &[]);
    let mut connection = Connection::open(cluster.server.port(), &tls_config());
    for (name, count) in [("few", 1000), ("many", 1001)] {
        let lines = format!("{ADMIN}Trailer: {}\r\n", vec![name; count].join(","));
        assert_eq!(connection.ask(&format!("GET {THINGS}"), &lines), 200);
    }
    assert_eq!(["few,few", "many,many"].map(|text| cluster.requests(text)), [1, 0]);
}
