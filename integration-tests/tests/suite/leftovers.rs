//! A namespace cannot be created while objects of an earlier one with its name remain.

use apimachinery::meta::{TimeForm, Timestamp};
use integration_tests::{Etcd, Reply, Server, crd};
use serde_json::{Value, json};

const NAMESPACES: &str = "/api/v1/namespaces";
const TEAM: &str = "/api/v1/namespaces/team";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/team/widgets";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const WITH_CONTROLLER: &str = "--controllers=namespace-controller";

fn restart(server: &mut Server, arguments: &[&str]) {
    server.kill();
    server.set_arguments(&[&["--disable-admission-plugins=ServiceAccount"], arguments].concat());
    server.run();
}

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    restart(&mut server, arguments);
    server
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn pod(finalizers: &[&str]) -> Value {
    json!({"metadata": {"name": "p", "finalizers": finalizers}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
}

fn create_team(server: &Server) -> Reply {
    server.request("POST", NAMESPACES, Some(&named("team")))
}

fn patch(server: &Server, path: &str, patch: &Value) -> u16 {
    server.request("PATCH", path, Some(patch)).status
}

/// Deletes a namespace, and removes its finalizer without waiting for its objects.
fn force_deletion(server: &Server, name: &str) {
    let path = format!("{NAMESPACES}/{name}");
    assert_eq!(server.request("DELETE", &path, None).status, 200);
    let finalized = json!({"metadata": {"name": name}, "spec": {"finalizers": []}});
    assert_eq!(server.request("PUT", &format!("{path}/finalize"), Some(&finalized)).status, 200);
    assert_eq!(server.request("GET", &path, None).status, 404);
}

#[track_caller]
fn assert_blocked(server: &Server, counts: &str) {
    let reply = create_team(server);
    assert!(reply.status == 403 && reply.text().contains(&format!("remain ({counts})")), "{}", reply.text());
}

/// Leaves objects whose kinds are then no longer served, and follows the error's advice.
fn check_unserved_kinds(store: &[&str]) {
    let mut server = start(store);
    let versions = [crd::version("v1", true, json!({"type": "object"}))];
    let mut definition = crd::definition("widgets.example.com", "Widget", "Namespaced", &versions);
    server.made(CRDS, definition.clone());
    server.made(NAMESPACES, named("team"));
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}});
    server.in_the_end("the CRD is served", || server.request("POST", WIDGETS, Some(&widget)).status == 201);
    server.made(&format!("{TEAM}/pods"), pod(&[]));
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "team"}});
    server.made(&format!("{TEAM}/events"), event);
    force_deletion(&server, "team");

    let mut serve = |server: &Server, is_served: bool| {
        definition["spec"]["versions"][0]["served"] = json!(is_served);
        assert_eq!(patch(server, &format!("{CRDS}/widgets.example.com"), &json!({"spec": definition["spec"]})), 200);
    };
    serve(&server, false);
    restart(&mut server, &[store, &[WITH_CONTROLLER, "--runtime-config=api/v1/pods=false"]].concat());
    assert_blocked(&server, "widgets.example.com: 1, pods: 1");
    server.made(NAMESPACES, named("tea"));
    server.made(NAMESPACES, named("team-2"));

    restart(&mut server, &[store, &[WITH_CONTROLLER]].concat());
    assert_eq!(server.request("DELETE", &format!("{TEAM}/pods"), None).status, 200);
    assert_blocked(&server, "widgets.example.com: 1");
    serve(&server, true);
    server.in_the_end("the widget is deleted", || server.request("DELETE", WIDGETS, None).status == 200);
    assert_eq!(create_team(&server).status, 201);
}

#[test]
fn unserved_kinds_block_the_name() {
    check_unserved_kinds(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn unserved_kinds_block_the_name_on_etcd() {
    let etcd = Etcd::start();
    check_unserved_kinds(&[&format!("--etcd-servers={}", etcd.url())]);
}

#[test]
fn rule_needs_a_namespace_controller() {
    let server = start(&[]);
    let dry_run = || server.request("POST", &format!("{NAMESPACES}?dryRun=All"), Some(&named("team"))).status;
    server.made(NAMESPACES, named("team"));
    server.made(&format!("{TEAM}/secrets"), named("s"));
    force_deletion(&server, "team");
    assert_eq!(dry_run(), 201);

    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let spec = json!({"holderIdentity": "other", "leaseDurationSeconds": 600,
        "renewTime": Timestamp::now().text(TimeForm::Micros).as_str()});
    for (collection, name, spec) in [
        (leases, "kube-controller-manager", &spec),
        (leases, "kube-apiserver-controllers", &spec),
        ("/api/v1/namespaces/kube-system/serviceaccounts", "namespace-controller", &Value::Null),
    ] {
        server.made(collection, json!({"metadata": {"name": name}, "spec": spec}));
        assert_blocked(&server, "secrets: 1");
        assert_eq!(server.request("DELETE", &format!("{collection}/{name}"), None).status, 200);
        assert_eq!(dry_run(), 201, "{name}");
    }
}

#[test]
fn existing_and_system_namespaces_are_not_blocked() {
    let server = start(&[]);
    server.made("/api/v1/namespaces/kube-system/serviceaccounts", named("namespace-controller"));
    server.made(NAMESPACES, named("team"));
    server.made(&format!("{TEAM}/secrets"), named("s"));
    assert_eq!(create_team(&server).json()["message"], "namespaces \"team\" already exists");
    assert_eq!(server.request("DELETE", TEAM, None).status, 200);
    assert_eq!(create_team(&server).json()["message"], "object is being deleted: namespaces \"team\" already exists");

    server.made("/api/v1/namespaces/kube-node-lease/secrets", named("s"));
    force_deletion(&server, "kube-node-lease");
    server.made(NAMESPACES, named("kube-node-lease"));
}

#[test]
fn leftovers_can_be_removed_but_not_changed() {
    let server = start(&["--enable-admission-plugins=NamespaceExists,PodTolerationRestriction"]);
    server.made(NAMESPACES, named("team"));
    server.made(&format!("{TEAM}/pods"), pod(&["example.com/one", "example.com/two"]));

    // Both the selector and the expression need the namespace.
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["pods"]});
    let selector = json!({"matchExpressions": [{"key": "exempt", "operator": "DoesNotExist"}]});
    let policy = json!({"matchConstraints": {"resourceRules": [rule], "namespaceSelector": selector},
        "validations": [{"expression": "namespaceObject.metadata.name == 'team'"}]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        server.made(&format!("{ADMISSION}/{plural}"), json!({"metadata": {"name": "p"}, "spec": spec}));
    }
    let elsewhere = "/api/v1/namespaces/default/pods?dryRun=All";
    server.in_the_end("the policy applies", || server.request("POST", elsewhere, Some(&pod(&[]))).status == 422);
    force_deletion(&server, "team");

    let path = format!("{TEAM}/pods/p");
    let other_image = json!({"metadata": {"finalizers": null}, "spec": {"containers": [{"name": "c", "image": "j"}]}});
    assert_eq!(patch(&server, &path, &other_image), 404);
    assert_eq!(patch(&server, &path, &json!({"metadata": {"finalizers": ["example.com/two"]}})), 200);
    assert_eq!(server.request("DELETE", &path, None).status, 200);
    assert_eq!(patch(&server, &path, &json!({"metadata": {"finalizers": null}})), 200);
    assert_eq!(server.request("GET", &path, None).status, 404);
}
