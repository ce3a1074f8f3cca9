//! What Kubernetes 1.38 changes in the answers of the generic server, and the flags that it adds.

use integration_tests::{Reply, Server, Watch, crd, raw, send};
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
const VERSION: &str = "/metadata/resourceVersion";

fn start(minor: u32, flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    let version = format!("--emulated-version=1.{minor}");
    let mut arguments = vec![version.as_str(), "--disable-admission-plugins=ServiceAccount"];
    arguments.extend_from_slice(flags);
    server.set_arguments(&arguments);
    server.run();
    server
}

fn define_widgets(server: &Server) {
    let version = crd::version("v1", true, json!({"type": "object"}));
    server.made(crd::PATH, crd::definition("widgets.example.com", "Widget", "Namespaced", &[version]));
    server.in_the_end("widgets are served", || server.request("GET", WIDGETS, None).status == 200);
}

fn widget(metadata: &Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata})
}

fn pod() -> Value {
    json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
}

fn get_as(server: &Server, path: &str, accept: &str) -> Reply {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nAccept: {accept}\r\n\
         Connection: close\r\n\r\n"
    );
    raw(server.port(), request.as_bytes()).expect("a reply")
}

/// Creates an object, and watches its collection from then on.
fn create_and_watch(server: &Server, collection: &str, object: Value) -> Watch {
    let created = server.made(collection, object);
    let metadata = |member: &str| created["metadata"][member].as_str().expect("a text").to_owned();
    let path = format!(
        "{collection}?watch=1&fieldSelector=metadata.name={}&resourceVersion={}",
        metadata("name"),
        metadata("resourceVersion")
    );
    Watch::open(server.port(), &path).expect("a watch")
}

/// Returns the resourceVersion of the next event of this type.
fn version_of_next(watch: &mut Watch, event_type: &str) -> Value {
    loop {
        let event = watch.next_event().expect("an event");
        if event["type"] == event_type {
            return event["object"]["metadata"]["resourceVersion"].clone();
        }
    }
}

#[test]
fn outcomes_report_their_versions() {
    for (minor, is_reported) in [(37, false), (38, true)] {
        let server = start(minor, &[]);
        let check = |reply: Reply, of_event: Value| {
            let status = reply.json();
            assert_eq!(status["status"], "Success", "{status}");
            assert_eq!(status.pointer(VERSION), is_reported.then_some(&of_event), "1.{minor}: {status}");
        };

        let mut watch = create_and_watch(&server, CONFIGMAPS, json!({"metadata": {"name": "c"}}));
        check(server.request("DELETE", &format!("{CONFIGMAPS}/c"), None), version_of_next(&mut watch, "DELETED"));

        let mut watch = create_and_watch(&server, PODS, pod());
        let binding = json!({"metadata": {"name": "p"}, "target": {"name": "n"}});
        let bound = server.request("POST", &format!("{PODS}/p/binding"), Some(&binding));
        check(bound, version_of_next(&mut watch, "MODIFIED"));

        let eviction = json!({"metadata": {"name": "p"}, "deleteOptions": {"gracePeriodSeconds": 0}});
        let evicted = server.request("POST", &format!("{PODS}/p/eviction"), Some(&eviction));
        check(evicted, version_of_next(&mut watch, "DELETED"));
    }
}

#[test]
fn last_finalizer_reports_the_deletion() {
    for (minor, event_type) in [(37, "MODIFIED"), (38, "DELETED")] {
        let server = start(minor, &[]);
        define_widgets(&server);
        let metadata = json!({"name": "held", "finalizers": ["example.com/hold"]});
        for (collection, object) in [(CONFIGMAPS, json!({"metadata": metadata})), (WIDGETS, widget(&metadata))] {
            let mut watch = create_and_watch(&server, collection, object);
            let path = format!("{collection}/held");
            assert_eq!(server.request("DELETE", &path, None).status, 200);

            let released = server.request("PATCH", &path, Some(&json!({"metadata": {"finalizers": null}}))).json();
            assert_eq!(released.pointer(VERSION), Some(&version_of_next(&mut watch, event_type)), "{path}");
            assert_eq!(released["metadata"].get("finalizers"), None);
        }
    }
}

#[test]
fn unknown_paths_get_a_status() {
    let paths = ["/nosuch", "/healthz/nosuch", "/apis/nosuch.example.com/v1/things", "/apis/example.com/v1/widgets/w"];
    let older = start(37, &[]);
    for path in paths {
        assert_eq!(older.request("GET", path, None).text(), "404 page not found\n", "{path}");
    }

    let server = start(38, &[]);
    define_widgets(&server);
    let expect = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": "404 page not found", "reason": "NotFound", "code": 404,
    });
    for path in paths {
        let reply = server.request("GET", path, None);
        assert_eq!((reply.status, reply.json()), (404, expect.clone()), "{path}");
    }
    assert!(get_as(&server, "/nosuch", "application/vnd.kubernetes.protobuf").body.starts_with(b"k8s\0"));
}

#[test]
fn unserved_version_is_not_found_in_any_format() {
    let server = start(38, &[]);
    assert_eq!(get_as(&server, "/apis/apps/v1", "text/html").status, 406);
    assert_eq!(get_as(&server, "/apis/apps/v9", "text/html").status, 404);
    assert_eq!(server.request("POST", "/apis/apps/v9", Some(&json!({}))).status, 404);
}

#[test]
fn deprecated_alpha_versions_have_no_removal_date() {
    let flags = [
        "--runtime-config=admissionregistration.k8s.io/v1alpha1=true,coordination.k8s.io/v1alpha2=true",
        "--feature-gates=CoordinatedLeaderElection=true",
    ];
    let policies = "admissionregistration.k8s.io/v1alpha1/mutatingadmissionpolicies";
    let candidates = "coordination.k8s.io/v1alpha2/leasecandidates";
    let dated = ", unavailable in v1.38+";
    let replaced = "; use admissionregistration.k8s.io/v1 MutatingAdmissionPolicy";
    for (minor, endings) in [(37, [dated, dated]), (38, [replaced, ""])] {
        let server = start(minor, &flags);
        for (resource, ending) in [policies, candidates].into_iter().zip(endings) {
            let reply = server.request("GET", &format!("/apis/{resource}"), None);
            let (_, warning) = reply.headers.iter().find(|(name, _)| name == "warning").expect("a warning");
            assert!(warning.ends_with(&format!(" is deprecated in v1.35+{ending}\"")), "1.{minor}: {warning}");
        }
    }
}

#[test]
fn bad_queries_are_client_errors() {
    for (minor, of_version, of_selector) in [(37, 500, 500), (38, 422, 400)] {
        let server = start(minor, &["--feature-gates=ShardedListAndWatch=true"]);
        for (query, code, message) in [
            ("/c?resourceVersion=x", of_version, "resourceVersion: Invalid value: \"x\": strconv.ParseUint"),
            ("?shardSelector=true", of_selector, "invalid shard selector: unexpected expression kind"),
            ("?shardSelector=true&watch=1", of_selector, "invalid shard selector: unexpected expression kind"),
        ] {
            let reply = server.request("GET", &format!("{CONFIGMAPS}{query}"), None);
            assert_eq!(reply.status, code, "1.{minor} {query}");
            assert!(reply.json()["message"].as_str().is_some_and(|text| text.contains(message)), "{}", reply.text());
        }
    }
}

#[test]
fn scale_needs_a_well_formed_version() {
    for (minor, code) in [(37, 500), (38, 422)] {
        let server = start(minor, &[]);
        let status = |version: &str| {
            let path = format!("/apis/apps/v1/namespaces/default/deployments/d/scale?resourceVersion={version}");
            server.request("GET", &path, None).status
        };
        assert_eq!([status("x"), status("0"), status("1")], [code, 404, 404], "1.{minor}");
    }
}

#[test]
fn scale_of_another_kind_names_its_scheme() {
    for (minor, line) in [(37, "scale/util.go:146"), (38, "scale/util.go:147")] {
        let server = start(minor, &[]);
        let mut version = crd::version("v1", true, json!({"type": "object"}));
        version["subresources"] = json!({"scale": {"specReplicasPath": ".spec.n", "statusReplicasPath": ".status.n"}});
        server.made(crd::PATH, crd::definition("widgets.example.com", "Widget", "Namespaced", &[version]));
        server.in_the_end("widgets are served", || server.request("GET", WIDGETS, None).status == 200);
        server.made(WIDGETS, widget(&json!({"name": "w"})));

        let patch = json!({"kind": "Other", "spec": {"replicas": 1}});
        let reply = server.request("PATCH", &format!("{WIDGETS}/w/scale"), Some(&patch));
        assert!(reply.text().contains(line), "{}", reply.text());
    }
}

#[test]
fn strategic_patch_rewrites_only_the_fields_that_it_names() {
    let revisions = "/apis/apps/v1/namespaces/default/controllerrevisions";
    let unsorted = br#"{"metadata":{"name":"r"},"data":{"b": 1, "a": 1}}"#;
    for (minor, rewrites_all) in [(37, true), (38, false)] {
        let server = start(minor, &[]);
        assert_eq!(send(server.port(), "POST", revisions, "application/json", unsorted).expect("a reply").status, 201);

        let path = format!("{revisions}/r?dryRun=All");
        for (patch, is_rewritten) in [(r#"{"revision":2}"#, rewrites_all), (r#"{"revision":2,"data":{}}"#, true)] {
            let media_type = "application/strategic-merge-patch+json";
            let reply = send(server.port(), "PATCH", &path, media_type, patch.as_bytes()).expect("a reply");
            let is_warned = reply.headers.iter().any(|(name, _)| name == "warning");
            assert_eq!((reply.status, is_warned), (200, is_rewritten), "1.{minor} {patch}: {}", reply.text());
        }
    }
}

#[test]
fn audit_event_has_the_version_of_a_deletion() {
    let mut server = Server::prepare();
    let policy = server.dir().join("policy.yaml");
    let rules = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse, verbs: [delete]}]}";
    std::fs::write(&policy, format!("---\n{rules}")).expect("written");
    server.set_arguments(&[
        "--emulated-version=1.38",
        &format!("--audit-policy-file={}", policy.display()),
        &format!("--audit-log-path={}", server.dir().join("audit.log").display()),
    ]);
    server.run();

    server.made(CONFIGMAPS, json!({"metadata": {"name": "c"}}));
    let path = format!("{CONFIGMAPS}/c");
    let status = server.request("DELETE", &path, None).json();
    assert!(status.pointer(VERSION).is_some(), "{status}");
    assert_eq!(crate::audit::events(&server, &path).last().expect("an event")["responseObject"], status);
}

#[test]
fn required_fields_of_a_signing_request_are_in_their_order() {
    let document = start(38, &[]).request("GET", "/openapi/v3/apis/certificates.k8s.io/v1", None).json();
    let spec = &document["components"]["schemas"]["io.k8s.api.certificates.v1.CertificateSigningRequestSpec"];
    assert_eq!(spec["required"], json!(["request", "signerName", "usages"]));
}

#[test]
fn custom_resources_are_sharded_by_default() {
    let server = start(38, &[]);
    define_widgets(&server);
    server.made(WIDGETS, widget(&json!({"name": "w"})));

    let as_metadata = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    for accept in ["application/json", as_metadata] {
        let mut listed = 0;
        for range in ["'0x0000000000000000', '0x8000000000000000'", "'0x8000000000000000', '0x10000000000000000'"] {
            let selector = format!("shardRange(object.metadata.uid, {range})");
            let query = selector.replace(' ', "%20").replace('\'', "%27");
            let list = get_as(&server, &format!("{WIDGETS}?shardSelector={query}"), accept).json();
            assert_eq!(list["metadata"]["shardInfo"]["selector"], selector.as_str(), "{accept}");
            listed += list["items"].as_array().map_or(0, Vec::len);
        }
        assert_eq!(listed, 1, "{accept}");
    }
}

#[test]
fn drop_in_accept_is_ignored() {
    let server = start(38, &[]);
    let created = server.made(CONFIGMAPS, json!({"metadata": {"name": "c"}, "data": {"a": "b"}}));
    assert!(created["metadata"]["managedFields"].is_array());
    for accept in ["application/json;drop=metadata.managedFields", "application/json;drop=spec"] {
        assert_eq!(get_as(&server, &format!("{CONFIGMAPS}/c"), accept).json(), created, "{accept}");
    }
}

#[test]
fn disabled_pod_subresources_are_gone() {
    let disabled = ["attach", "ephemeralcontainers", "eviction", "exec", "log", "portforward", "proxy", "resize"];
    for minor in [36, 38] {
        let server = start(minor, &[&format!("--disable-pod-subresources={}", disabled.join(","))]);
        server.made(PODS, pod());
        let discovery = server.request("GET", "/api/v1", None).text();
        let openapi = server.request("GET", "/openapi/v3/api/v1", None).text();
        let is_listed = |name: &str| {
            [discovery.contains(&format!("\"pods/{name}\"")), openapi.contains(&format!("/pods/{{name}}/{name}\""))]
        };

        assert_eq!(is_listed("status"), [true; 2]);
        for name in disabled {
            assert_eq!(is_listed(name), [false; 2], "{name}");
            for method in ["GET", "POST", "PUT"] {
                let reply = server.request(method, &format!("{PODS}/p/{name}"), Some(&pod()));
                assert_eq!(reply.status, 404, "1.{minor} {method} {name}: {}", reply.text());
            }
        }
    }
}

#[test]
fn cached_events_are_bounded() {
    let server = start(38, &["--watch-cache-max-events=100"]);
    server.made(CONFIGMAPS, json!({"metadata": {"name": "c"}}));
    for round in 0..110 {
        let patch = json!({"data": {"round": round.to_string()}});
        assert_eq!(server.request("PATCH", &format!("{CONFIGMAPS}/c"), Some(&patch)).status, 200);
    }
    let kept = server.metric("watch_cache_capacity{group=\"\",resource=\"configmaps\"}");
    assert!((1.0..=100.0).contains(&kept), "{kept}");
}

#[test]
fn conflicts_count_as_storage_errors() {
    let series = "etcd_request_errors_total{group=\"\",operation=\"create\",reason=\"Conflict\",resource=\"pods\"} 1";
    for (minor, is_counted) in [(37, false), (38, true)] {
        let server = start(minor, &[]);
        server.made(PODS, pod());
        assert_eq!(server.request("POST", PODS, Some(&pod())).status, 409);
        let metrics = server.request("GET", "/metrics", None).text();
        assert_eq!(metrics.contains(series), is_counted, "1.{minor}");
    }
}

#[test]
fn scale_metadata_is_discarded() {
    for (minor, code) in [(36, 422), (37, 200), (38, 200)] {
        let server = start(minor, &[]);
        let controllers = "/api/v1/namespaces/default/replicationcontrollers";
        let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": pod()["spec"]});
        server.made(controllers, json!({"metadata": {"name": "r"}, "spec": {"template": template}}));

        let scale =
            json!({"metadata": {"name": "r", "labels": {"-": "-"}, "finalizers": ["-"]}, "spec": {"replicas": 2}});
        let reply = server.request("PUT", &format!("{controllers}/r/scale"), Some(&scale));
        assert_eq!(reply.status, code, "1.{minor}: {}", reply.text());
    }
}

#[test]
fn reasons_name_their_authorizer() {
    for (minor, prefix) in [(36, ""), (37, "node: "), (38, "node: ")] {
        let server = start(minor, &["--authorization-mode=Node"]);
        let attributes = json!({"verb": "get", "resource": "secrets", "namespace": "default", "name": "s"});
        let spec = json!({"user": "system:node:n", "groups": ["system:nodes"], "resourceAttributes": attributes});
        let review = server.made("/apis/authorization.k8s.io/v1/subjectaccessreviews", json!({"spec": spec}));
        let expect = format!("{prefix}no relationship found between node 'n' and this object");
        assert_eq!(review["status"]["reason"], expect.as_str());
    }
}

#[test]
fn creating_put_records_what_it_sent() {
    let server = start(37, &[]);
    let lease = json!({"metadata": {"name": "l", "deletionGracePeriodSeconds": 5}});
    let created =
        server.request("PUT", "/apis/coordination.k8s.io/v1/namespaces/default/leases/l", Some(&lease)).json();
    assert_eq!(created["metadata"].get("deletionGracePeriodSeconds"), None);
    let fields = &created["metadata"]["managedFields"][0]["fieldsV1"];
    assert_eq!(*fields, json!({"f:metadata": {"f:deletionGracePeriodSeconds": {}}}));
}

#[test]
fn default_roles_follow_the_release() {
    let gates = "--feature-gates=EvictionRequestAPI=true";
    for (minor, third_rule, code) in [(37, "events", 404), (38, "servicecidrs", 200)] {
        let server = start(minor, &[gates]);
        let get = |path: &str| server.request("GET", &format!("/apis/rbac.authorization.k8s.io/v1/{path}"), None);
        assert_eq!(get("clusterroles/system:node-proxier").json()["rules"][2]["resources"], json!([third_rule]));
        for controller in ["evictionrequest-controller", "imperative-eviction-responder-controller"] {
            for resource in ["clusterroles", "clusterrolebindings"] {
                assert_eq!(get(&format!("{resource}/system:controller:{controller}")).status, code, "{controller}");
            }
        }
    }
}
