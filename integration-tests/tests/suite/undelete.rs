//! `kube-apiserver undelete`. The oracle is a round trip: delete, undo and compare.

mod access;
mod obstacles;
mod sources;

use std::{collections::BTreeMap, process::Stdio, thread::sleep, time::Duration};

use integration_tests::{Server, Watch, binary, crd, isolated};
use serde_json::{Value, json};

use crate::continuous::run;

const NAMESPACES: &str = "/api/v1/namespaces";
const TEAM: &str = "/api/v1/namespaces/team";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "widgets.x.io";
const RBAC: &str = "rbac.authorization.k8s.io/v1";

/// The API version and kind of each resource that is generated and compared.
const KINDS: [(&str, &str); 8] = [
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", "ServiceAccount"),
    ("v1", "Service"),
    ("batch/v1", "Job"),
    (RBAC, "RoleBinding"),
    ("x.io/v1", "Widget"),
    ("x.io/v1", "Widget"),
];

fn start(more: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[&["--controllers=*"], more].concat());
    server.run();
    server
}

fn kubeconfig(server: &Server) -> String {
    format!("--kubeconfig={}", server.data().join("admin.kubeconfig").display())
}

fn undelete(server: &Server, arguments: &[&str]) -> Result<String, String> {
    run(&[&["undelete", &kubeconfig(server)], arguments].concat())
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

fn collection((api_version, kind): (&str, &str), namespace: &str) -> String {
    let root = if api_version == "v1" { "api" } else { "apis" };
    let scope = if namespace.is_empty() { String::new() } else { format!("/namespaces/{namespace}") };
    format!("/{root}/{api_version}{scope}/{}s", kind.to_lowercase())
}

fn path_of(object: &Value) -> String {
    let text = |value: &'_ Value| value.as_str().unwrap_or_default().to_owned();
    let kind = (&*text(&object["apiVersion"]), &*text(&object["kind"]));
    format!("{}/{}", collection(kind, &text(&object["metadata"]["namespace"])), text(&object["metadata"]["name"]))
}

/// Creates an object that has these members beside its type and metadata.
fn make(server: &Server, kind: (&str, &str), place: &str, owners: &[&Value], mut object: Value) -> Value {
    let (namespace, name) = place.split_once('/').unwrap_or(("", place));
    let reference = |owner: &&Value| {
        json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"],
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]})
    };
    (object["apiVersion"], object["kind"]) = (kind.0.into(), kind.1.into());
    object["metadata"]["name"] = name.into();
    object["metadata"]["ownerReferences"] = owners.iter().map(reference).collect();
    server.made(&collection(kind, namespace), object)
}

fn make_namespace(server: &Server, name: &str) {
    server.made(NAMESPACES, json!({"metadata": {"name": name}}));
    for made in ["serviceaccounts/default", "configmaps/kube-root-ca.crt"] {
        server.in_the_end(made, || exists(server, &format!("{NAMESPACES}/{name}/{made}")));
    }
}

fn widget_version(name: &str, is_stored: bool, properties: Value) -> Value {
    let mut schema = crd::spec_schema(properties);
    schema["properties"]["status"] = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let mut version = crd::version(name, is_stored, schema);
    version["subresources"] = json!({"status": {}});
    version
}

fn define_widgets(server: &Server) -> Value {
    let versions = [widget_version("v1", true, json!({"size": {"type": "integer"}}))];
    server.made(CRDS, crd::definition(WIDGETS, "Widget", "Namespaced", &versions))
}

fn patch(server: &Server, path: &str, patch: Value) {
    let reply = server.request("PATCH", path, Some(&patch));
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
}

fn exists(server: &Server, path: &str) -> bool {
    let reply = server.request("GET", path, None);
    assert!(matches!(reply.status, 200 | 404), "{path}: {}", reply.text());
    reply.status == 200
}

fn delete(server: &Server, path: &str) {
    let reply = server.request("DELETE", path, Some(&json!({"propagationPolicy": "Background"})));
    assert!(matches!(reply.status, 200 | 202), "{}", reply.text());
    server.in_the_end(path, || !exists(server, path));
}

/// Waits until the garbage collector has worked off something that was queued after everything else.
fn settle(server: &Server) {
    let absent = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "absent", "uid": "absent"}});
    let sentinel = path_of(&make(server, KINDS[0], "default/sentinel", &[&absent], json!({})));
    server.in_the_end("the collector", || !exists(server, &sentinel));
}

/// Returns the objects of the generated kinds in a namespace, by their paths.
fn state(server: &Server, namespace: &str) -> BTreeMap<String, Value> {
    let mut objects = BTreeMap::new();
    for path in KINDS.map(|kind| collection(kind, namespace)) {
        let list = server.request("GET", &path, None);
        let items = if list.status == 404 { json!([]) } else { list.json()["items"].take() };
        for item in items.as_array().expect("a list") {
            objects.insert(format!("{path}/{}", item["metadata"]["name"].as_str().expect("a name")), item.clone());
        }
    }
    objects
}

fn without_versions(mut objects: BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    objects.values_mut().for_each(|object| object["metadata"]["resourceVersion"] = Value::Null);
    objects
}

/// Fills a namespace with objects that own each other at random. Each widget has a status.
fn generate(server: &Server, namespace: &str, mut seed: u64) {
    let mut below = |end: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % end
    };
    let mut made = Vec::<Value>::new();
    for number in 0..24 {
        let kind = KINDS[(KINDS.len() - 1 + number * (1 + below(2))) % KINDS.len()];
        let service_type = ["NodePort", "ClusterIP"][below(2)];
        let members = match kind.1 {
            "ConfigMap" => json!({"data": {"text": "é".repeat(below(3000))}}),
            "Secret" => json!({"stringData": {"password": below(1 << 30).to_string()}}),
            "Service" => json!({"spec": {"type": service_type, "selector": {"a": "b"}, "ports": [{"port": 80}]}}),
            "Job" => json!({"spec": {"template": {"spec":
                {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}}}),
            "RoleBinding" => json!({"roleRef": {"kind": "ClusterRole", "name": "view"},
                "subjects": [{"kind": "User", "name": "bob"}]}),
            "Widget" => json!({"spec": {"size": below(100)}}),
            _ => json!({}),
        };
        let mut owners: Vec<_> = (0..below(3).min(made.len())).map(|_| &made[below(made.len())]).collect();
        owners.dedup();
        let object = make(server, kind, &format!("{namespace}/o{number}"), &owners, members);
        if kind.1 == "Widget" {
            patch(server, &format!("{}/status", path_of(&object)), json!({"status": {"seen": number}}));
        }
        made.push(object);
    }
}

#[test]
fn namespace_comes_back_as_it_was() {
    let server = start(&[]);
    define_widgets(&server);
    for (seed, namespace) in [(1, "team"), (2, "other")] {
        make_namespace(&server, namespace);
        generate(&server, namespace, seed);
    }
    let token = server.made(&format!("{TEAM}/serviceaccounts/default/token"), json!({"spec": {}}));
    let token = token["status"]["token"].as_str().expect("a token");
    let (before, other) = (without_versions(state(&server, "team")), state(&server, "other"));
    delete(&server, TEAM);
    assert_eq!(server.ask(token, "GET", "/api", None).status, 401);

    let plan = undelete(&server, &["namespace", "team", "--dry-run"]).unwrap();
    assert_has(
        &plan,
        &["just before the deletion", "ClusterRole view for User bob", "will run again:\n  jobs.batch team/o"],
    );
    assert!(!exists(&server, TEAM));
    let version = server.request("GET", NAMESPACES, None).json()["metadata"]["resourceVersion"].take();
    let path = format!("{NAMESPACES}?watch=true&resourceVersion={}", version.as_str().unwrap());
    let mut watch = Watch::open(server.port(), &path).unwrap();
    assert_has(&undelete(&server, &["namespace", "team"]).unwrap(), &[&format!("back {} objects", before.len() + 1)]);
    assert_eq!(watch.next_event().unwrap()["type"], "ADDED");

    for _ in ["at once", "settled"] {
        assert_eq!(without_versions(state(&server, "team")), before);
        assert_eq!(state(&server, "other"), other);
        assert_eq!(server.ask(token, "GET", "/api", None).status, 200);
        settle(&server);
    }
    // The addresses and ports are reserved again.
    let service = before.values().find(|object| object["spec"]["type"] == "NodePort").expect("a Service");
    for spec in [
        json!({"clusterIP": service["spec"]["clusterIP"], "ports": [{"port": 80}]}),
        json!({"type": "NodePort", "ports": service["spec"]["ports"]}),
    ] {
        let thief = json!({"metadata": {"name": "thief"}, "spec": spec});
        assert_eq!(server.request("POST", &collection(KINDS[3], "other"), Some(&thief)).status, 422);
    }
    assert_has(&undelete(&server, &["namespace", "team"]).unwrap_err(), &["team exists", "take a snapshot now"]);
}

#[test]
fn definition_comes_back_with_its_dependents() {
    let server = start(&[]);
    define_widgets(&server);
    for (seed, namespace) in [(3, "team"), (4, "other")] {
        make_namespace(&server, namespace);
        generate(&server, namespace, seed);
    }
    // An object that also has another owner stays, and loses its reference.
    let without_owners = |mut objects: BTreeMap<String, Value>| {
        for object in objects.values_mut() {
            (object["metadata"]["ownerReferences"], object["metadata"]["managedFields"]) = Default::default();
        }
        without_versions(objects)
    };
    let before = state(&server, "team");
    for is_recreated in [false, true] {
        delete(&server, &format!("{CRDS}/{WIDGETS}"));
        settle(&server);
        let kept = before.keys().filter(|path| !path.contains("widgets")).count();
        server.in_the_end("a dependent goes", || state(&server, "team").len() < kept);
        if is_recreated {
            define_widgets(&server);
        }
        undelete(&server, &["crd", WIDGETS]).unwrap();
        for _ in ["at once", "settled"] {
            assert_eq!(without_owners(state(&server, "team")), without_owners(before.clone()));
            settle(&server);
        }
    }
}

#[test]
fn plan_names_a_loss_that_stays_allowed() {
    let server = start(&[]);
    let definition = format!("{CRDS}/{WIDGETS}");
    define_widgets(&server);
    for (generation, is_named) in [("1", true), ("0", false)] {
        patch(&server, &definition, json!({"metadata": {"annotations": {"kube-apiserver/allow-loss": generation}}}));
        delete(&server, &definition);
        let plan = undelete(&server, &["crd", WIDGETS]).unwrap();
        assert_eq!(plan.contains(&format!("annotate crd {WIDGETS} kube-apiserver/allow-loss-")), is_named, "{plan}");
    }
}

#[test]
fn second_deletion_of_a_definition_collects_newer_dependents() {
    for is_established in [true, false] {
        let (mut server, definition) = (Server::prepare(), format!("{CRDS}/{WIDGETS}"));
        // The collector sees neither deletion, so it has only the store's record of them.
        server.set_arguments(&["--controllers=namespace-controller"]);
        server.run();
        let created = define_widgets(&server);
        let widget = make(&server, ("x.io/v1", "Widget"), "default/owner", &[], json!({}));
        delete(&server, &definition);
        let early = format!("--revision={}", created["metadata"]["resourceVersion"].as_str().unwrap());
        let arguments = ["crd", WIDGETS, &early];
        undelete(&server, &arguments[..if is_established { 2 } else { 3 }]).unwrap();
        server.in_the_end("widgets", || exists(&server, "/apis/x.io/v1/widgets"));
        let dependent = path_of(&make(&server, KINDS[0], "default/dependent", &[&widget], json!({})));
        delete(&server, &definition);
        server.kill();
        server.set_arguments(&["--controllers=*"]);
        server.run();
        server.in_the_end("the dependent goes", || !exists(&server, &dependent));
    }
}

#[test]
#[ignore = "slow"]
fn kills_leave_all_or_nothing() {
    let mut server = start(&["--history=1h"]);
    define_widgets(&server);
    make_namespace(&server, "team");
    generate(&server, "team", 5);
    let before = without_versions(state(&server, "team"));
    delete(&server, TEAM);
    for delay in (0..).map(|step| Duration::from_millis(20 + 15 * step * step)) {
        let mut command = isolated(binary());
        command
            .args(["undelete", "namespace", "team", &kubeconfig(&server)])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut child = command.stdin(Stdio::null()).spawn().unwrap();
        sleep(delay);
        server.kill();
        child.wait().unwrap();
        server.run();
        if exists(&server, TEAM) {
            break;
        }
        assert_eq!(state(&server, "team"), BTreeMap::new());
        assert!(delay < Duration::from_secs(10), "{:?}", undelete(&server, &["namespace", "team"]));
    }
    settle(&server);
    assert_eq!(without_versions(state(&server, "team")), before);
}
