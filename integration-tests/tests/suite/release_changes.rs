//! What Kubernetes 1.37 changes in the generic server, admission and authorization, and that 1.36 lacks it.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Child,
};

use apimachinery::codec::cbor;
use integration_tests::{Etcd, Proxy, Reply, Server, Watch, etcd_binary, free_port, isolated, raw, scenario::parse};
use serde_json::json;

use crate::{kube_rs, scenarios::target};

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";
const NEWER: &str = "--emulated-version=1.37";

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server
}

#[test]
fn answers_follow_the_release() {
    for (minor, other) in [(36, "[37] "), (37, "[36] ")] {
        let server = start(&[
            &format!("--emulated-version=1.{minor}"),
            "--authorization-mode=Node",
            "--enable-admission-plugins=NodeRestriction",
            "--disable-admission-plugins=ServiceAccount",
            "--feature-gates=PodCertificateRequest=true,CSIVolumeHealth=true,StorageVersionMigrator=true",
            "--runtime-config=certificates.k8s.io/v1beta1=true",
        ]);
        // A line that begins with a minor version is only for that release.
        let lines: Vec<_> =
            include_str!("../release_changes.http").lines().filter(|it| !it.starts_with(other)).collect();
        let scenarios = parse(&lines.join("\n").replace(&format!("[{minor}] "), "")).expect("scenarios");
        let played = scenarios.iter().map(|one| one.play(&target(server.port()), &one.line.to_string()));
        assert_eq!(played.filter_map(Result::err).collect::<Vec<_>>(), [""; 0], "1.{minor}");

        server.request("GET", CONFIGMAPS, None);
        let path = format!("{CONFIGMAPS}?watch=1&fieldSelector=metadata.name=timed");
        let mut watch = Watch::open(server.port(), &path).expect("a watch");
        server.made(CONFIGMAPS, json!({"metadata": {"name": "timed"}}));
        watch.next_event().expect("an event");
        let metrics = server.request("GET", "/metrics", None).text();
        let has =
            ["apiserver_cache_list_total", "storage=\"watchcache\"", "watch_cache_initialization_duration_seconds"];
        assert_eq!(has.map(|text| metrics.contains(text)), [minor == 36, minor == 37, minor == 37]);
        for series in [
            r#"apiserver_storage_list_duration_seconds_count{group="",resource="configmaps",streamed="false"}"#,
            r#"apiserver_watch_events_dispatch_duration_seconds_count{group="",resource="configmaps",stage="total"}"#,
        ] {
            assert_eq!(metrics.contains(series), minor == 37, "{series}");
        }
    }
}

fn get_with(server: &Server, path: &str, headers: &str) -> Reply {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    raw(server.port(), request.as_bytes()).expect("an answer")
}

#[test]
fn discovery_and_early_errors_are_cbor() {
    let aggregated = "application/cbor;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    for version in ["--emulated-version=1.36", NEWER] {
        let server = start(&[version, "--feature-gates=CBORServingAndStorage=true"]);
        for (path, token, media, kind) in [
            ("/api", "admintoken", aggregated, "APIGroupDiscoveryList"),
            ("/apis", "admintoken", aggregated, "APIGroupDiscoveryList"),
            ("/api", "admintoken", "application/cbor", "APIVersions"),
            ("/apis", "admintoken", "application/cbor", "APIGroupList"),
            ("/apis/apps", "admintoken", "application/cbor", "APIGroup"),
            (CONFIGMAPS, "unknown", "application/cbor", "Status"),
        ] {
            let reply = get_with(&server, path, &format!("Authorization: Bearer {token}\r\nAccept: {media}\r\n"));
            let is_cbor = reply.headers.iter().any(|(name, value)| name == "content-type" && value == media);
            assert_eq!(is_cbor, version == NEWER, "{version} {path} {media}");
            if is_cbor {
                assert_eq!(cbor::decode(&reply.body).expect("CBOR").str_at(&["kind"]), Some(kind));
            }
        }
    }
}

#[test]
fn users_may_have_many_groups() {
    let groups = "Impersonate-Group: g\r\n".repeat(16_380);
    let headers = format!("Authorization: Bearer admintoken\r\nImpersonate-User: u\r\n{groups}");
    let server = start(&[NEWER]);
    assert_eq!(get_with(&server, "/version", &headers).status, 200);
    assert_eq!(get_with(&server, "/version", &(headers + "A: b\r\n")).status, 431);
}

#[test]
fn colliding_header_names_get_431() {
    // The place of a name in the `http` crate's table: the low bits of its FNV hash.
    let slot = |name: &str| {
        let bytes = 1_u64.to_le_bytes().into_iter().chain(name.bytes());
        bytes.fold(0x2325, |hash, byte| ((hash ^ u32::from(byte)) * 0x1B3) & 0x7FFF)
    };
    let colliding = (0..1_000_000).map(|n| format!("y-{n}")).filter(|name| slot(name) < 256).take(1000);
    let headers: String = (0..15_000).map(|n| format!("x-{n}")).chain(colliding).map(|name| name + ": 1\r\n").collect();
    assert_eq!(get_with(&start(&[NEWER]), "/version", &headers).status, 431);
}

#[test]
fn watch_lists_are_compressed() {
    let (older, newer) = (start(&["--emulated-version=1.36"]), start(&[NEWER]));
    let large = "x".repeat(200_000);
    newer.made(CONFIGMAPS, json!({"metadata": {"name": "large"}, "data": {"k": large}}));
    let watch = |(server, query, encoding): (&Server, &str, &str)| {
        let request = format!(
            "GET {CONFIGMAPS}?watch=1&timeoutSeconds=1&allowWatchBookmarks=true{query} HTTP/1.1\r\nHost: localhost\r\n\
             Authorization: Bearer admintoken\r\nAccept-Encoding: {encoding}\r\nConnection: close\r\n\r\n"
        );
        raw(server.port(), request.as_bytes()).expect("an answer")
    };
    let list = "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan";
    let cases = [(&newer, list, "gzip"), (&newer, "", "gzip"), (&newer, list, "br"), (&older, list, "gzip")];
    let replies = std::thread::scope(|scope| {
        cases.map(|case| scope.spawn(move || watch(case))).map(|thread| thread.join().expect("no panic"))
    });
    let is_encoded = replies.each_ref().map(|reply| reply.headers.iter().any(|(name, _)| name == "content-encoding"));
    assert_eq!(is_encoded, [true, false, false, false]);
    let mut text = String::new();
    flate2::read::GzDecoder::new(&replies[0].body[..]).read_to_string(&mut text).expect("one whole gzip member");
    assert!(text.contains(&large) && text.contains("initial-events-end") && replies[0].body.len() < 20_000);
}

/// Checks that a server loads what an earlier run has stored. The roles take more than one chunk.
fn reloads_from(url: &str) -> Server {
    let mut server = start(&[NEWER, &format!("--etcd-servers={url}")]);
    let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    (0..40).for_each(|n| drop(server.made(roles, json!({"metadata": {"name": format!("r{n}")}}))));
    let before = server.request("GET", roles, None).json();
    server.kill();
    server.run();
    assert_eq!(server.request("GET", roles, None).json()["items"], before["items"]);
    server
}

#[test]
#[ignore = "needs etcd"]
fn old_etcd_gets_plain_ranges() {
    let etcd = Etcd::start();
    assert!(!reloads_from(&etcd.url()).request("GET", "/metrics", None).text().contains("streamed=\"true\""));
}

#[test]
fn ranges_are_streamed() {
    struct Running(Child);
    impl Drop for Running {
        fn drop(&mut self) {
            let _ = self.0.kill().and_then(|()| self.0.wait());
        }
    }
    let (folder, address) = (tempfile::tempdir().expect("a folder"), format!("127.0.0.1:{}", free_port()));
    let flags =
        format!("--unsafe-no-fsync --listen-client-urls=http://{address} --advertise-client-urls=http://{address}");
    let _etcd = Running(isolated(etcd_binary()).args(flags.split(' ')).current_dir(&folder).spawn().expect("etcd"));
    let server = reloads_from(&format!("http://{address}"));
    assert!(server.request("GET", "/metrics", None).text().contains("streamed=\"true\""));
    let (mut connection, mut metrics) = (TcpStream::connect(address).expect("connected"), String::new());
    connection.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("sent");
    connection.read_to_string(&mut metrics).expect("text");
    assert!(metrics.contains(r#"grpc_code="Ok",grpc_method="RangeStream""#), "{metrics}");
}

#[test]
fn calls_reach_the_endpoints_of_slices() {
    let webhook = kube_rs::allowing(&["hook.default.svc"]);
    let port = webhook.port();
    // The proxy stands in for the pods' network.
    let (proxy, address) = Proxy::serve_tcp(move |_| Some(format!("127.0.0.1:{port}")));
    let mut server = Server::prepare();
    server.set_env("HTTPS_PROXY", &address);
    server.set_env("NO_PROXY", "localhost");
    server.set_arguments(&[NEWER, "--enable-aggregator-routing", "--disable-admission-plugins=ServiceAccount"]);
    server.run();
    let (services, pods) = ("/api/v1/namespaces/default/services", "/api/v1/namespaces/default/pods");
    server.made(services, json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"port": 443}]}}));
    for hosts in [[1, 2], [3, 4]] {
        let pod = json!({"namespace": "default", "name": "p"});
        let slice = json!({
            "metadata": {"generateName": "hook-", "labels": {"kubernetes.io/service-name": "hook"}},
            "addressType": "IPv4", "ports": [{"port": 8443}],
            "endpoints": hosts.map(|host| json!({"addresses": [format!("192.0.2.{host}")], "targetRef": pod})),
        });
        server.made("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", slice);
    }
    let proxied = || server.request("GET", &format!("{services}/https:hook:443/proxy"), None).status;
    assert_eq!(proxied(), 503, "no pod has one of the addresses");
    server.made(pods, json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}));
    server.request("PATCH", &format!("{pods}/p/status"), Some(&json!({"status": {"podIP": "192.0.2.3"}})));
    assert_eq!(proxied(), 301, "the redirect to a path with a slash comes once a backend is found");

    let hook = json!({
        "name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "hook"}, "caBundle": webhook.bundle()},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}],
    });
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    server.made(configurations, json!({"metadata": {"name": "a"}, "webhooks": [hook]}));
    let reaches_all = (0..200).any(|_| {
        server.made(CONFIGMAPS, json!({"metadata": {"generateName": "c"}}));
        (1..=4).all(|host| proxy.asked().contains(&format!("192.0.2.{host}:8443")))
    });
    assert!(reaches_all, "{:?}", proxy.asked());
}
