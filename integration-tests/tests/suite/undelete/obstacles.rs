//! What is left out, and what is refused.

use std::thread;

use integration_tests::crd;
use serde_json::{Value, json};

use super::{
    CRDS, KINDS, RBAC, TEAM, WIDGETS, assert_has, define_widgets, delete, exists, make, make_namespace, patch, path_of,
    start, undelete, widget_version,
};

const MAP: (&str, &str) = KINDS[0];
const SERVICE: (&str, &str) = KINDS[3];
const WIDGET: (&str, &str) = KINDS[6];

#[test]
fn what_cannot_come_back_is_named() {
    let server = start(&[]);
    let sized = json!({"size": {"type": "integer"}});
    let wide = json!({"size": {"type": "integer"}, "color": {"type": "string"}, "hidden": {"type": "string"}});
    let mut definition = crd::definition(WIDGETS, "Widget", "Namespaced", &[widget_version("v1", true, wide.clone())]);
    definition["metadata"]["annotations"] = crd::unprotected()["annotations"].take();
    server.made(CRDS, definition);
    let change_crd =
        |versions: Value| patch(&server, &format!("{CRDS}/{WIDGETS}"), json!({"spec": {"versions": versions}}));
    make_namespace(&server, "team");
    let in_team =
        |kind, name: &str, owners: &[&Value], members| make(&server, kind, &format!("team/{name}"), owners, members);
    let service = |spec: Value| json!({"spec": spec});
    let at_address = |ip: &str| service(json!({"clusterIP": ip, "ports": [{"port": 80}]}));
    let at_port = || service(json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30077}]}));
    let pod = |node: &str| json!({"spec": {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [{"name": "c", "image": "i"}]}});

    let role = make(&server, (RBAC, "ClusterRole"), "owner", &[], json!({}));
    let (addressed, ownerless) =
        (in_team(SERVICE, "addressed", &[], at_address("10.0.0.7")), in_team(MAP, "ownerless", &[&role], json!({})));
    let lost = [
        (in_team(MAP, "of-service", &[&addressed], json!({})), "it would have no owner without Service addressed"),
        (in_team(MAP, "of-ownerless", &[&ownerless], json!({})), "it would have no owner without ConfigMap ownerless"),
        (in_team(SERVICE, "ported", &[], at_port()), "its node port 30077 is taken"),
        (in_team(WIDGET, "colored", &[], json!({"spec": {"color": "red"}})), "today's schema would prune spec.color"),
        (in_team(("v1", "Pod"), "bound", &[], pod("node")), "it was bound to a node"),
        (addressed, "its address 10.0.0.7 is taken"),
        (ownerless, "it would have no owner without ClusterRole owner"),
    ];
    let pending = in_team(("v1", "Pod"), "pending", &[], pod(""));
    let owned = in_team(("v1", "Pod"), "owned", &[&pending], pod(""));
    let leaked = in_team(SERVICE, "leaked", &[], at_address("10.0.0.8"));
    let hiding = in_team(WIDGET, "hiding", &[], json!({"spec": {"size": 1, "hidden": "x"}}));
    change_crd(json!([widget_version("v1", true, json!({"size": wide["size"], "color": wide["color"]}))]));
    delete(&server, TEAM);

    delete(&server, &path_of(&role));
    make(&server, SERVICE, "default/address-thief", &[], at_address("10.0.0.7"));
    make(&server, SERVICE, "default/port-thief", &[], at_port());
    // This is what a crash after the reservation leaves.
    let parent = json!({"resource": "services", "namespace": "team", "name": "leaked"});
    server.made(
        "/apis/networking.k8s.io/v1/ipaddresses",
        json!({"metadata": {"name": "10.0.0.8"}, "spec": {"parentRef": parent}}),
    );
    change_crd(json!([widget_version("v1", true, sized)]));
    let output = undelete(&server, &["namespace", "team"]).unwrap();
    for (object, why) in &lost {
        assert_has(&output, &[&format!("team/{}: {why}", object["metadata"]["name"].as_str().unwrap())]);
        assert!(!exists(&server, &path_of(object)), "{object}");
    }
    assert_has(&output, &["1 pods that have an owner"]);
    assert_eq!([&pending, &leaked, &hiding, &owned].map(|it| exists(&server, &path_of(it))), [true, true, true, false]);
}

#[test]
fn definition_spares_what_exists_now() {
    let server = start(&[]);
    define_widgets(&server);
    make_namespace(&server, "team");
    let [replaced, moved, plain] =
        ["default/replaced", "team/moved", "default/plain"].map(|place| make(&server, WIDGET, place, &[], json!({})));
    let dependent = make(&server, MAP, "default/dependent", &[&replaced], json!({}));
    delete(&server, &format!("{CRDS}/{WIDGETS}"));
    server.in_the_end("it is collected", || !exists(&server, &path_of(&dependent)));
    delete(&server, TEAM);
    make_namespace(&server, "team");

    server.made(CRDS, crd::definition(WIDGETS, "Widget", "Namespaced", &[widget_version("v2", true, json!({}))]));
    let plan = undelete(&server, &["crd", WIDGETS, "--dry-run"]).unwrap();
    assert_has(&plan, &["default/plain: its version x.io/v1 is no longer stored"]);
    let revision = plan.split_whitespace().skip_while(|word| *word != "revision").nth(1).unwrap();
    delete(&server, &format!("{CRDS}/{WIDGETS}"));

    define_widgets(&server);
    let successor = make(&server, WIDGET, "default/replaced", &[], json!({"spec": {"size": 2}}));
    assert_has(&undelete(&server, &["crd", WIDGETS, "--dry-run"]).unwrap(), &[&format!("pass --revision={revision}.")]);
    let output = undelete(&server, &["crd", WIDGETS, &format!("--revision={revision}")]).unwrap();
    assert_has(&output, &["default/replaced: it has been created again", "team/moved: its namespace has been deleted"]);
    assert_eq!(server.request("GET", &path_of(&replaced), None).json(), successor);
    assert_eq!([&plain, &moved, &dependent].map(|it| exists(&server, &path_of(it))), [true, false, false]);
}

#[test]
fn refusals_change_nothing() {
    let server = start(&["--disable-admission-plugins=StorageObjectInUseProtection"]);
    make_namespace(&server, "team");
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "volumeName": "disk", "resources": {"requests": {"storage": "1"}}});
    let claim = make(&server, ("v1", "PersistentVolumeClaim"), "team/data", &[], json!({"spec": spec}));
    let held = make(&server, MAP, "team/held", &[], json!({"metadata": {"finalizers": ["x.io/held"]}}));
    let refused = |more: &[&str], why: &str| {
        assert_has(
            &undelete(&server, &[&["namespace", "team"], more].concat()).unwrap_err(),
            &[why, "take a snapshot now"],
        );
    };
    let marked = server.request("DELETE", TEAM, None).json();
    refused(&[], "is still being deleted");
    patch(&server, &path_of(&held), json!({"metadata": {"finalizers": null}}));
    server.in_the_end("it goes", || !exists(&server, TEAM));
    refused(&[&format!("--revision={}", marked["metadata"]["resourceVersion"].as_str().unwrap())], "was being deleted");
    refused(&["--at=2001-01-01T00:00:00Z"], "does not reach back");
    assert_has(&undelete(&server, &["namespace", "tema"]).unwrap_err(), &["no deletion of the namespace tema"]);

    refused(&[], "its volume disk is gone");
    let reference = json!({"namespace": "team", "name": "data", "uid": claim["metadata"]["uid"]});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1"}, "hostPath": {"path": "/tmp/x"},
        "claimRef": reference, "persistentVolumeReclaimPolicy": "Delete"});
    let volume = path_of(&make(&server, ("v1", "PersistentVolume"), "disk", &[], json!({"spec": spec})));
    refused(&[], "will be erased");
    patch(&server, &volume, json!({"spec": {"persistentVolumeReclaimPolicy": "Retain", "claimRef": {"uid": "other"}}}));
    refused(&[], "names another claim");
    undelete(&server, &["namespace", "team", "--allow-lost-volumes", "--dry-run"]).unwrap();
    patch(&server, &volume, json!({"spec": {"claimRef": reference}}));
    undelete(&server, &["namespace", "team", "--dry-run"]).unwrap();

    // The path alone is not enough.
    make(&server, (RBAC, "ClusterRole"), "paths", &[], json!({"rules": [{"nonResourceURLs": ["*"], "verbs": ["*"]}]}));
    let binding =
        json!({"roleRef": {"kind": "ClusterRole", "name": "paths"}, "subjects": [{"kind": "User", "name": "bob"}]});
    make(&server, (RBAC, "ClusterRoleBinding"), "paths", &[], binding);
    let reply = server.ask("bobtoken", "POST", "/debug/storage/undelete?namespace=team", None);
    assert_has(&format!("{} {}", reply.status, reply.text()), &["403", "embeddedstores"]);

    let spec =
        json!({"holderIdentity": "manager", "leaseDurationSeconds": 3600, "renewTime": "2999-01-01T00:00:00.000000Z"});
    make(
        &server,
        ("coordination.k8s.io/v1", "Lease"),
        "kube-system/kube-controller-manager",
        &[],
        json!({"spec": spec}),
    );
    refused(&[], "kube-controller-manager renews");
    assert_eq!(server.request("POST", "/debug/storage/undelete?namespace=team", None).status, 409);
    assert!(!exists(&server, TEAM));
}

/// Returns the flag that follows a text.
fn revision_after(output: &str, text: &str) -> String {
    let rest = output.split_once(text).and_then(|(_, rest)| rest.split_once("--revision=")).expect(output).1;
    format!("--revision={}", rest.split(|it: char| !it.is_ascii_digit()).next().expect(output))
}

#[test]
fn earlier_sources_give_no_withdrawn_access_back() {
    let server = start(&[]);
    make_namespace(&server, "team");
    let namespace = server.request("GET", TEAM, None).json();
    let binding =
        json!({"roleRef": {"kind": "ClusterRole", "name": "view"}, "subjects": [{"kind": "User", "name": "bob"}]});
    let inside = path_of(&make(&server, KINDS[5], "team/bob", &[], binding.clone()));
    let outside = path_of(&make(&server, (RBAC, "ClusterRoleBinding"), "bob", &[&namespace], binding));
    delete(&server, TEAM);
    server.in_the_end("it is collected", || !exists(&server, &outside));
    let snapshot = super::sources::snapshot(&server);
    undelete(&server, &["namespace", "team"]).unwrap();
    assert!(exists(&server, &inside) && exists(&server, &outside));

    delete(&server, &inside);
    delete(&server, TEAM);
    let plan = undelete(&server, &["namespace", "team", "--dry-run"]).unwrap();
    for source in [revision_after(&plan, "It lacks 1 objects"), revision_after(&plan, "another deletion"), snapshot] {
        let plan = undelete(&server, &["namespace", "team", "--dry-run", &source]).unwrap();
        assert_has(&plan, &["team/bob: it may have been deleted to withdraw access"]);
    }
}

#[test]
fn namespace_and_definition_come_back_in_either_order() {
    let server = start(&[]);
    define_widgets(&server);
    make_namespace(&server, "team");
    let (widget, definition) = (path_of(&make(&server, WIDGET, "team/a", &[], json!({}))), format!("{CRDS}/{WIDGETS}"));
    let (namespace, crd) = (["namespace", "team"], ["crd", WIDGETS]);
    for (deleted, undone) in [([TEAM, &*definition], [namespace, crd]), ([&*definition, TEAM], [crd, namespace])] {
        deleted.into_iter().for_each(|path| delete(&server, path));
        let revision = revision_after(&undelete(&server, &undone[0]).unwrap(), "team/a: ");
        undelete(&server, &undone[1]).unwrap();
        assert_has(&undelete(&server, &crd).unwrap_err(), &["is back"]);
        undelete(&server, &["crd", WIDGETS, &revision]).unwrap();
        assert!(exists(&server, &widget));
    }
    delete(&server, &definition);
    let mut rival = crd::definition("gadgets.x.io", "Widget", "Namespaced", &[widget_version("v1", true, json!({}))]);
    rival["spec"]["names"]["singular"] = "gadget".into();
    server.made(CRDS, rival);
    assert_has(&undelete(&server, &crd).unwrap_err(), &["gadgets.x.io has taken the name Widget"]);
}

#[test]
fn no_node_port_is_given_twice() {
    let server = start(&[]);
    make_namespace(&server, "team");
    let service = |port: u16| json!({"metadata": {"name": format!("s{port}")}, "spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]}});
    let ports = 30001..30061;
    ports.clone().for_each(|port| drop(server.made(&format!("{TEAM}/services"), service(port))));
    delete(&server, TEAM);
    thread::scope(|scope| {
        for first in 0..4 {
            let (server, ports) = (&server, ports.clone().skip(first).step_by(4));
            scope.spawn(move || {
                ports.for_each(|port| {
                    drop(server.request("POST", "/api/v1/namespaces/default/services", Some(&service(port))))
                });
            });
        }
        let undo = || server.request("POST", "/debug/storage/undelete?namespace=team", None).status == 200;
        server.in_the_end("it is undone", undo);
    });
    let services = server.request("GET", "/api/v1/services", None).json();
    let held =
        services["items"].as_array().unwrap().iter().filter_map(|it| it["spec"]["ports"][0]["nodePort"].as_u64());
    let mut held: Vec<_> = held.collect();
    held.sort_unstable();
    assert!(!held.is_empty() && held.is_sorted_by(|one, next| one < next), "{held:?}");
}
