//! A client is who it has proved to be, reaches only what it is granted, and leaves no secret in the server's output.

use integration_tests::{Answer, Authority, Server, Webhook, crd, raw, raw_with};
use serde_json::{Value, json};

use super::{MAPS, run, write};

const GROUP: &str = "/apis/a.test/v1";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

fn define(server: &Server, plural: &str, scope: &str, columns: &[Value]) {
    let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": {"type": "object"}}, "additionalPrinterColumns": columns});
    server.made(crd::PATH, crd::definition(&format!("{plural}.a.test"), &format!("K{plural}"), scope, &[version]));
    server.in_the_end("it is served", || server.request("GET", &format!("{GROUP}/{plural}"), None).status == 200);
}

fn object(plural: &str) -> Value {
    json!({"apiVersion": "a.test/v1", "kind": format!("K{plural}"), "metadata": {"name": "o", "labels": {"a": "marked"}}})
}

/// Binds bob to a cluster role, in this collection of bindings.
fn bind(server: &Server, bindings: &str, role: &str) {
    let binding = json!({"metadata": {"name": "bob"}, "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "User", "name": "bob"}]});
    server.made(&format!("{RBAC}/{bindings}"), binding);
}

/// Sends a GET as the administrator, with one more header line.
fn get_with(server: &Server, path: &str, line: &str) -> integration_tests::Reply {
    let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer admintoken\r\n{line}\r\n\r\n");
    raw(server.port(), request.as_bytes()).expect("an answer")
}

#[test]
fn namespace_role_misses_cluster_objects() {
    let server = Server::start();
    define(&server, "globals", "Cluster", &[]);
    let stored = server.made(&format!("{GROUP}/globals"), object("globals"));
    bind(&server, "namespaces/default/rolebindings", "cluster-admin");
    for rest in ["", "?watch=true&timeoutSeconds=1", "/o", "/o/status"] {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let body = method.starts_with('P').then_some(&stored);
            let reply = server.ask("bobtoken", method, &format!("{GROUP}/namespaces/default/globals{rest}"), body);
            assert_eq!(reply.status, 404, "{method} {rest}: {}", reply.text());
        }
    }
    assert_eq!(server.request("GET", &format!("{GROUP}/globals/o"), None).json(), stored);
}

#[test]
fn dot_segments_reach_no_other_resource() {
    let server = Server::start();
    for plural in ["opens", "others"] {
        define(&server, plural, "Namespaced", &[]);
    }
    let stored = server.made(&format!("{GROUP}/namespaces/default/others"), object("others"));
    let rule = json!({"apiGroups": ["a.test"], "resources": ["opens"], "verbs": ["*"]});
    server.made(&format!("{RBAC}/clusterroles"), json!({"metadata": {"name": "opens"}, "rules": [rule]}));
    bind(&server, "clusterrolebindings", "opens");
    assert_eq!(server.ask("bobtoken", "GET", &format!("{GROUP}/opens"), None).status, 200);
    let version = stored["metadata"]["resourceVersion"].as_str().expect("a version");
    let exact = format!("resourceVersionMatch=Exact&resourceVersion={version}");
    for path in [
        "namespaces/../opens?",
        "namespaces/%2E%2E/opens?",
        "opens?fieldSelector=metadata.namespace=..&",
        "namespaces/default/opens?fieldSelector=metadata.name=../../others/default/o&",
    ] {
        for query in ["", "limit=1", &exact, "watch=true&timeoutSeconds=1"] {
            let reply = server.ask("bobtoken", "GET", &format!("{GROUP}/{path}{query}"), None);
            assert!(!reply.text().contains("marked"), "{path}{query}: {}", reply.text());
        }
    }
}

#[test]
fn names_are_single_key_segments() {
    let server = Server::start();
    // These two kinds have the most lenient rules for names.
    for path in [format!("{RBAC}/clusterroles"), "/api/v1/namespaces/default/events".to_owned()] {
        let create = |name: &str| server.request("POST", &path, Some(&json!({"metadata": {"name": name}}))).status;
        assert_eq!(["a", ".", "..", "../a", "a%2Fb"].map(create), [201, 422, 422, 422, 422], "{path}");
    }
}

#[test]
fn only_leaf_certificate_names_user() {
    let (server, trusted) = (Server::prepare(), Authority::new("clients"));
    let flag = format!("--client-ca-file={}", write(&server, "clients", &trusted.pem()));
    let server = run(server, &[&flag]);
    let admin = trusted.issue("root", &["system:masters"], &[]);
    let request = b"GET /api/v1/secrets HTTP/1.1\r\nHost: a\r\n\r\n";
    assert_eq!(raw_with(server.port(), &admin, request).expect("an answer").status, 200);
    for (issuer, status) in [(trusted, 403), (Authority::new("other"), 401)] {
        let mut chain = issuer.issue("carol", &[], &[]);
        chain.certificate += &admin.certificate;
        assert_eq!(raw_with(server.port(), &chain, request).expect("an answer").status, status);
    }
}

#[test]
fn header_name_with_space_is_refused() {
    let server = Server::start();
    assert_eq!(["A: b", "A : b", "A\t: b"].map(|line| get_with(&server, MAPS, line).status), [200, 400, 400]);
}

#[test]
fn edit_role_cannot_write_endpoints() {
    let server = super::start(&["--controllers=*"]);
    bind(&server, "namespaces/default/rolebindings", "admin");
    let create = |path: &str| server.ask("bobtoken", "POST", path, Some(&json!({"metadata": {"name": "e"}}))).status;
    server.in_the_end("admin includes edit", || create(MAPS) == 201);
    assert_eq!(create("/api/v1/namespaces/default/endpoints"), 403);
    assert_eq!(create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"), 403);
}

#[test]
fn request_text_makes_no_series() {
    let server = Server::start();
    for line in ["User-Agent: invented", "Accept: application/json;invented=1", "Content-Type: invented/a"] {
        assert_eq!(get_with(&server, "/api/v1/namespaces/invented/pods", line).status, 200);
    }
    for method in ["GET", "POST", "INVENTED"] {
        for parameter in ["dryRun", "fieldValidation", "fieldManager", "resourceVersionMatch"] {
            server.request(method, &format!("{MAPS}?{parameter}=invented"), Some(&json!({})));
        }
    }
    for path in ["/healthz/invented", "/readyz?exclude=invented", "/openapi/v3/invented", "/version/invented"] {
        server.request("GET", path, None);
    }
    let metrics = server.request("GET", "/metrics", None).text().to_lowercase();
    assert!(metrics.contains("apiserver_request_total{"));
    assert_eq!(metrics.lines().find(|line| line.contains("invented")), None);
}

#[test]
fn verbose_log_has_no_tokens() {
    let webhook = Webhook::start(&["127.0.0.1"], |mut review| {
        review["status"] = json!({"authenticated": review["spec"]["token"] == "good-hush", "user": {"username": "u"}});
        Answer::Json(review)
    });
    let server = Server::prepare();
    let url = format!("https://127.0.0.1:{}", webhook.port());
    let kubeconfig = json!({"contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}], "current-context": "x",
        "clusters": [{"name": "c", "cluster": {"server": url, "certificate-authority-data": webhook.bundle()}}],
        "users": [{"name": "u", "user": {"token": "own-hush"}}]});
    let file = write(&server, "reviews", &kubeconfig.to_string());
    let mut server = run(server, &["--v=10", &format!("--authentication-token-webhook-config-file={file}")]);
    let statuses = ["admintoken", "good-hush", "bad-hush"].map(|token| server.ask(token, "GET", MAPS, None).status);
    assert_eq!(statuses, [200, 403, 401]);
    assert_eq!(webhook.header("authorization").as_deref(), Some("Bearer own-hush"));
    drop(super::http2::connect(&server));
    server.terminate();
    let log = server.log();
    assert!(log.contains(MAPS), "requests are logged");
    assert_eq!(log.lines().find(|line| line.contains("-hush") || line.contains("admintoken")), None);
}

#[test]
fn concurrent_tables_agree() {
    let server = Server::start();
    let columns = [".metadata.labels.a", ".metadata range .labels.*", ".metadata.name}{range .metadata.*}{@}{end"];
    define(&server, "rows", "Cluster", &columns.map(|path| json!({"name": path, "type": "string", "jsonPath": path})));
    let path = format!("{GROUP}/rows");
    server.made(&path, object("rows"));
    let accept = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io";
    let cells = || get_with(&server, &path, accept).json()["rows"][0]["cells"].take();
    let first = cells();
    assert_eq!(first[1], "marked");
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..10).for_each(|_| assert_eq!(cells(), first)));
        }
    });
}
