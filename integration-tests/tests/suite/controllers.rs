//! A server running its controllers (`--controllers`) as a self-contained API.

use integration_tests::{Etcd, Server, crd};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn server() -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    server
}

fn code(server: &Server, path: &str) -> u16 {
    server.request("GET", path, None).status
}

fn is_gone(server: &Server, path: &str) {
    server.in_the_end(&format!("{path} is still there"), || code(server, path) == 404);
}

/// Creates a ConfigMap with these owners, each referenced by UID and name and optionally blocked from deletion.
fn map(server: &Server, name: &str, owners: &[(&Value, bool)]) -> Value {
    let owner = |(owner, blocks): &(&Value, bool)| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "name": owner["metadata"]["name"],
            "uid": owner["metadata"]["uid"], "blockOwnerDeletion": blocks})
    };
    let owners: Vec<Value> = owners.iter().map(owner).collect();
    server.made(MAPS, json!({"metadata": {"name": name, "ownerReferences": owners}}))
}

fn delete(server: &Server, path: &str, propagation: &str) {
    let reply = server.request("DELETE", path, Some(&json!({"propagationPolicy": propagation})));
    assert_eq!(reply.status, 200, "{}", reply.text());
}

pub(crate) fn widgets(server: &Server) {
    let version = crd::version("v1", true, json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    server.made(crd::PATH, crd::definition("widgets.example.com", "Widget", "Namespaced", &[version]));
}

#[test]
#[ignore = "slow"]
fn a_namespace_is_whole_and_goes_with_all_that_is_in_it() {
    let server = server();
    widgets(&server);
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "team"}}));
    let path = |rest: &str| format!("/api/v1/namespaces/team{rest}");
    let root_ca = path("/configmaps/kube-root-ca.crt");
    server.in_the_end("it is whole", || {
        code(&server, &path("/serviceaccounts/default")) == 200 && code(&server, &root_ca) == 200
    });
    let authority = server.request("GET", &root_ca, None).json()["data"]["ca.crt"].clone();
    assert_eq!(authority, json!(std::fs::read_to_string(server.data().join("pki/ca.crt")).expect("a file")));
    let changed = server.request("PATCH", &root_ca, Some(&json!({"data": {"ca.crt": "mine"}})));
    assert_eq!(changed.status, 200);
    server.in_the_end("it is mended", || server.request("GET", &root_ca, None).json()["data"]["ca.crt"] == authority);

    let widgets = "/apis/example.com/v1/namespaces/team/widgets";
    server.made(
        widgets,
        json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": "held", "finalizers": ["example.com/hold"]}}),
    );
    for i in 0..100 {
        server.made(&path("/secrets"), json!({"metadata": {"name": format!("s{i}")}}));
    }
    assert_eq!(server.request("DELETE", "/api/v1/namespaces/team", None).status, 200);
    let message = |kind: &str| {
        let namespace = server.request("GET", "/api/v1/namespaces/team", None).json();
        let conditions = namespace["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let found = conditions.iter().find(|condition| condition["type"] == kind);
        found.map(|c| format!("{} {} {}", c["status"], c["reason"], c["message"]).replace('"', "")).unwrap_or_default()
    };
    server.in_the_end("its conditions tell what is left", || {
        message("NamespaceContentRemaining")
            == "True SomeResourcesRemain Some resources are remaining: widgets.example.com has 1 resource instances"
    });
    assert_eq!(
        message("NamespaceFinalizersRemaining"),
        "True SomeFinalizersRemain Some content in the namespace has finalizers remaining: example.com/hold in 1 resource \
         instances"
    );
    assert_eq!(
        message("NamespaceDeletionContentFailure"),
        "False ContentDeleted All content successfully deleted, may be waiting on finalization"
    );
    assert_eq!(
        message("NamespaceDeletionDiscoveryFailure"),
        "False ResourcesDiscovered All resources successfully discovered"
    );
    let secrets = server.request("GET", &path("/secrets"), None).json();
    assert_eq!(secrets["items"], json!([]));
    let free = json!({"metadata": {"finalizers": null}});
    assert_eq!(server.request("PATCH", &format!("{widgets}/held"), Some(&free)).status, 200);
    is_gone(&server, "/api/v1/namespaces/team");
    assert_eq!(server.request("GET", widgets, None).json()["items"], json!([]));
}

#[test]
fn manifest_is_deleted_namespace_first() {
    let server = server();
    widgets(&server);
    let namespace = |name: &str| format!("/api/v1/namespaces/{name}");
    for name in ["shop", "unused"] {
        server.made("/api/v1/namespaces", json!({"metadata": {"name": name}}));
    }
    let account = namespace("shop/serviceaccounts/default");
    server.in_the_end("it has its account", || code(&server, &account) == 200);
    assert_eq!(server.request("PATCH", &account, Some(&json!({"automountServiceAccountToken": false}))).status, 200);
    server.made(&namespace("shop/secrets"), json!({"metadata": {"name": "s"}}));
    let widgets = "/apis/example.com/v1/namespaces/shop/widgets";
    server.made(widgets, json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}}));

    delete(&server, &namespace("shop"), "Background");
    // A later deletion finishes first, so the controller has seen the earlier one, and is not holding this one back.
    delete(&server, &namespace("unused"), "Background");
    is_gone(&server, &namespace("unused"));
    for path in [namespace("shop/secrets/s"), format!("{widgets}/w"), account] {
        delete(&server, &path, "Background");
    }
    is_gone(&server, &namespace("shop"));
}

#[test]
fn adopted_objects_delay_their_namespace() {
    const ACCOUNT: &str = "serviceaccounts/default";
    let server = server();
    let namespace = |name: &str| format!("/api/v1/namespaces/{name}");
    // The garbage collector keeps the dependents of a kind that it does not know.
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Team", "name": "t", "uid": "1"});
    // No patch makes its client a field manager of the account.
    let patches = [
        ("annotated", ACCOUNT, json!({"metadata": {"annotations": {"a": "b"}}})),
        ("labeled", ACCOUNT, json!({"metadata": {"labels": {"a": "b"}}})),
        ("owned", ACCOUNT, json!({"metadata": {"ownerReferences": [owner]}})),
        ("pulling", ACCOUNT, json!({"imagePullSecrets": [{"name": "s"}]})),
        ("unmounted", ACCOUNT, json!({"automountServiceAccountToken": false})),
        ("trusting", "configmaps/kube-root-ca.crt", json!({"metadata": {"labels": {"a": "b"}}})),
    ];
    for (name, object, patch) in patches {
        let path = |name: &str| format!("{}/{object}", namespace(name));
        let unused = format!("{name}-control");
        for name in [name, &unused] {
            server.made("/api/v1/namespaces", json!({"metadata": {"name": name}}));
            server.in_the_end("the controller has created it", || code(&server, &path(name)) == 200);
        }
        assert_eq!(server.request("PATCH", &path(name), Some(&patch)).status, 200);
        delete(&server, &namespace(name), "Background");
        delete(&server, &namespace(&unused), "Background");
        is_gone(&server, &namespace(&unused));
        delete(&server, &path(name), "Background");
        is_gone(&server, &namespace(name));
    }
}

#[test]
fn dependents_go_before_their_owner_after_it_or_not_at_all() {
    let server = server();
    let path = |name: &str| format!("{MAPS}/{name}");

    let owner = map(&server, "background", &[]);
    map(&server, "b1", &[(&owner, true)]);
    let child = map(&server, "b2", &[(&owner, false)]);
    map(&server, "b3", &[(&child, false)]);
    delete(&server, &path("background"), "Background");
    assert_eq!(code(&server, &path("background")), 404);
    ["b1", "b2", "b3"].iter().for_each(|name| is_gone(&server, &path(name)));

    let owner = map(&server, "foreground", &[]);
    let blocking = json!({"metadata": {"finalizers": ["example.com/hold"]}});
    map(&server, "f1", &[(&owner, true)]);
    map(&server, "f2", &[(&owner, false)]);
    assert_eq!(server.request("PATCH", &path("f1"), Some(&blocking)).status, 200);
    delete(&server, &path("foreground"), "Foreground");
    is_gone(&server, &path("f2"));
    server.in_the_end("f1 is marked", || {
        server.request("GET", &path("f1"), None).json()["metadata"]["deletionTimestamp"].is_string()
    });
    assert_eq!(code(&server, &path("foreground")), 200, "it waits");
    assert_eq!(server.request("PATCH", &path("f1"), Some(&json!({"metadata": {"finalizers": null}}))).status, 200);
    is_gone(&server, &path("foreground"));

    let (owner, other) = (map(&server, "orphan", &[]), map(&server, "other", &[]));
    map(&server, "o1", &[(&owner, true)]);
    map(&server, "o2", &[(&owner, true), (&other, false)]);
    delete(&server, &path("orphan"), "Orphan");
    is_gone(&server, &path("orphan"));
    let owners = |name: &str| server.request("GET", &path(name), None).json()["metadata"]["ownerReferences"].clone();
    assert_eq!(owners("o1"), Value::Null);
    assert_eq!(
        owners("o2"),
        json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "other",
        "uid": other["metadata"]["uid"], "blockOwnerDeletion": false}])
    );

    // One of two owners is deleted: the dependent stays with the other.
    let (first, second) = (map(&server, "first", &[]), map(&server, "second", &[]));
    map(&server, "shared", &[(&first, true), (&second, false)]);
    delete(&server, &path("first"), "Background");
    server.in_the_end("it has one owner left", || owners("shared").as_array().is_some_and(|o| o.len() == 1));
    assert_eq!(owners("shared")[0]["name"], "second");
}

#[test]
fn owners_that_wait_for_each_other_go() {
    let server = server();
    let path = |name: &str| format!("{MAPS}/{name}");
    let a = map(&server, "a", &[]);
    let b = map(&server, "b", &[(&a, true)]);
    let c = map(&server, "c", &[(&b, true)]);
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": c["metadata"]["uid"],
        "blockOwnerDeletion": true}]);
    let closed = server.request("PATCH", &path("a"), Some(&json!({"metadata": {"ownerReferences": owners}})));
    assert_eq!(closed.status, 200, "{}", closed.text());
    delete(&server, &path("a"), "Foreground");
    ["a", "b", "c"].iter().for_each(|name| is_gone(&server, &path(name)));
}

#[test]
fn an_object_that_owns_itself_is_deleted_in_the_foreground() {
    let server = server();
    let (a, path) = (map(&server, "a", &[]), format!("{MAPS}/a"));
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": a["metadata"]["uid"],
        "blockOwnerDeletion": true}]);
    assert_eq!(server.request("PATCH", &path, Some(&json!({"metadata": {"ownerReferences": owners}}))).status, 200);
    delete(&server, &path, "Foreground");
    is_gone(&server, &path);
}

#[test]
fn deleting_a_crd_collects_the_dependents_of_its_objects() {
    let server = server();
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    // Only the built-in events are exempt from garbage collection.
    let names = json!({"plural": "events", "kind": "Event"});
    let spec = json!({"group": "x.io", "scope": "Cluster", "names": names, "versions": [version]});
    server.made(crds, json!({"metadata": {"name": "events.x.io"}, "spec": spec}));
    let owner = json!({"apiVersion": "x.io/v1", "kind": "Event", "metadata": {"name": "o"}});
    let owner = server.made("/apis/x.io/v1/events", owner);
    let owners = json!([{"apiVersion": "x.io/v1", "kind": "Event", "name": "o", "uid": owner["metadata"]["uid"]}]);
    for n in 0..100 {
        server.made(MAPS, json!({"metadata": {"name": format!("d{n}"), "ownerReferences": owners}}));
    }
    delete(&server, &format!("{crds}/events.x.io"), "Background");
    (0..100).for_each(|n| is_gone(&server, &format!("{MAPS}/d{n}")));
}

/// The cache of a CRD's previous spec runs beside the new one for a while, and then stops.
fn collects_dependents_written_while_their_crd_changes(server: &Server) {
    const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com";
    const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
    const ROUNDS: usize = 20;
    widgets(server);
    server.in_the_end("widgets are served", || code(server, WIDGETS) == 200);
    let policies = ["Background", "Foreground", "Orphan"];
    let owners = policies.map(|policy| map(server, &policy.to_lowercase(), &[])["metadata"].take());
    let create = |owner: &Value| {
        let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": owner["name"], "uid": owner["uid"],
            "blockOwnerDeletion": true}]);
        let metadata = json!({"generateName": "w-", "ownerReferences": owners});
        let made =
            server.made(WIDGETS, json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata}));
        format!("{WIDGETS}/{}", made["metadata"]["name"].as_str().expect("a name"))
    };
    let change = |round: usize| {
        let schema = json!({"openAPIV3Schema": {"type": "object", "description": round.to_string()}});
        let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
        assert_eq!(server.request("PATCH", CRD, Some(&json!({"spec": {"versions": versions}}))).status, 200);
    };
    for round in 0..ROUNDS {
        let deleted = owners.each_ref().map(create);
        std::thread::scope(|scope| {
            scope.spawn(|| change(round));
            deleted.iter().for_each(|path| delete(server, path, "Background"));
        });
    }
    owners.iter().cycle().take(ROUNDS * owners.len()).for_each(|owner| drop(create(owner)));
    std::thread::sleep(std::time::Duration::from_secs(3)); // longer than the previous caches run
    for policy in policies {
        let path = format!("{MAPS}/{}", policy.to_lowercase());
        delete(server, &path, policy);
        is_gone(server, &path);
    }
    server.in_the_end("only the orphans are left", || {
        let list = server.request("GET", WIDGETS, None).json();
        let items = list["items"].as_array().expect("items");
        items.len() == ROUNDS && items.iter().all(|item| item["metadata"]["ownerReferences"].is_null())
    });
}

#[test]
fn dependents_written_while_their_crd_changes_are_collected() {
    collects_dependents_written_while_their_crd_changes(&server());
}

#[test]
#[ignore = "needs etcd"]
fn dependents_written_while_their_crd_changes_are_collected_on_etcd() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    server.set_arguments(&["--controllers=*", &format!("--etcd-servers={}", etcd.url())]);
    server.run();
    collects_dependents_written_while_their_crd_changes(&server);
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_dependent_blocks_its_owner_across_a_crd_change() {
    const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com";
    const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
    const KEY: &str = "/registry/example.com/widgets/default/w";
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    server.set_arguments(&["--controllers=*", &format!("--etcd-servers={}", etcd.url())]);
    server.run();
    widgets(&server);
    server.in_the_end("widgets are served", || code(&server, WIDGETS) == 200);
    let (owner, uid) = (format!("{MAPS}/owner"), map(&server, "owner", &[])["metadata"]["uid"].take());
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid,
        "blockOwnerDeletion": true}]);
    let metadata = json!({"name": "w", "ownerReferences": owners});
    server.made(WIDGETS, json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata}));
    // A foreground deletion ends only after the collector has seen every object.
    map(&server, "barrier", &[]);
    delete(&server, &format!("{MAPS}/barrier"), "Foreground");
    is_gone(&server, &format!("{MAPS}/barrier"));

    etcd.put(KEY, b"k8s:enc:aescbc:v1:lost:data");
    let schema = json!({"openAPIV3Schema": {"type": "object", "description": "changed"}});
    let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
    assert_eq!(server.request("PATCH", CRD, Some(&json!({"spec": {"versions": versions}}))).status, 200);
    delete(&server, &owner, "Foreground");
    std::thread::sleep(std::time::Duration::from_secs(3)); // longer than the previous cache runs
    assert_eq!(code(&server, &owner), 200);
    etcd.delete(KEY);
    is_gone(&server, &owner);
}

#[test]
#[ignore = "slow"]
fn it_is_told_whose_finalizers_an_owner_waits_for() {
    let server = server();
    let owner = map(&server, "owner", &[]);
    let held = map(&server, "held", &[(&owner, true)]);
    let finalizers = |of: serde_json::Value| json!({"metadata": {"finalizers": of}});
    let path = |name: &str| format!("{MAPS}/{name}");
    let patched = server.request("PATCH", &path("held"), Some(&finalizers(json!(["example.com/a", "example.com/b"]))));
    assert_eq!(patched.status, 200, "{}", patched.text());
    delete(&server, &path("owner"), "Foreground");
    let message = format!(
        "the dependent [v1/ConfigMap, namespace: default, name: held, uid: {}] blocks the deletion and waits for its \
         finalizers: example.com/a, example.com/b",
        held["metadata"]["uid"].as_str().expect("a uid")
    );
    server.in_the_end("an event tells it", || {
        let events = server.request("GET", "/api/v1/namespaces/default/events", None).json();
        let is_told = |event: &Value| event["reason"] == "DependentNotDeleted" && event["message"] == message.as_str();
        events["items"].as_array().is_some_and(|events| events.iter().any(is_told))
    });
    assert_eq!(code(&server, &path("owner")), 200);
    assert_eq!(server.request("PATCH", &path("held"), Some(&finalizers(json!(null)))).status, 200);
    ["owner", "held"].iter().for_each(|name| is_gone(&server, &path(name)));
}

#[test]
fn owners_must_exist_in_the_namespace_of_their_dependents() {
    let server = server();
    widgets(&server);
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "elsewhere"}}));
    let owner = server.made("/api/v1/namespaces/elsewhere/configmaps", json!({"metadata": {"name": "owner"}}));
    map(&server, "misplaced", &[(&owner, false)]);
    is_gone(&server, &format!("{MAPS}/misplaced"));
    let events = || server.request("GET", "/api/v1/namespaces/default/events", None).json()["items"].clone();
    let uid = owner["metadata"]["uid"].as_str().expect("a uid");
    let message = format!(
        "ownerRef [v1/ConfigMap, namespace: default, name: owner, uid: {uid}] does not exist in namespace \"default\""
    );
    server.in_the_end("an event tells it", || {
        let events = events();
        let is_told =
            |event: &Value| event["reason"] == "OwnerRefInvalidNamespace" && event["message"] == message.as_str();
        events.as_array().is_some_and(|events| events.iter().any(is_told))
    });
    assert_eq!(code(&server, "/api/v1/namespaces/elsewhere/configmaps/owner"), 200);

    // Custom resources can be owners and dependents as soon as their definition exists.
    let widgets = "/apis/example.com/v1/namespaces/default/widgets";
    let widget =
        server.made(widgets, json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}}));
    let owners =
        json!([{"apiVersion": "example.com/v1", "kind": "Widget", "name": "w", "uid": widget["metadata"]["uid"]}]);
    server.made(MAPS, json!({"metadata": {"name": "of-widget", "ownerReferences": owners}}));
    let owner = map(&server, "of-map", &[]);
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "of-map", "uid": owner["metadata"]["uid"]}]);
    server.made(
        widgets,
        json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": "owned", "ownerReferences": owners}}),
    );
    delete(&server, &format!("{widgets}/w"), "Background");
    delete(&server, &format!("{MAPS}/of-map"), "Background");
    is_gone(&server, &format!("{MAPS}/of-widget"));
    is_gone(&server, &format!("{widgets}/owned"));
}

#[test]
#[ignore = "slow"]
fn what_a_kill_interrupts_is_finished_after_the_next_start() {
    let mut server = server();
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "doomed"}}));
    let owner = map(&server, "owner", &[]);
    for i in 0..150 {
        map(&server, &format!("d{i}"), &[(&owner, true)]);
        server.made("/api/v1/namespaces/doomed/secrets", json!({"metadata": {"name": format!("s{i}")}}));
    }
    assert_eq!(server.request("DELETE", "/api/v1/namespaces/doomed", None).status, 200);
    delete(&server, &format!("{MAPS}/owner"), "Foreground");
    server.kill();
    server.run();
    is_gone(&server, "/api/v1/namespaces/doomed");
    is_gone(&server, &format!("{MAPS}/owner"));
    let left = server.request("GET", MAPS, None).json();
    let names: Vec<_> = left["items"].as_array().expect("items").iter().map(|map| &map["metadata"]["name"]).collect();
    assert_eq!(names, ["kube-root-ca.crt"]);
    assert_eq!(server.request("GET", "/api/v1/namespaces/doomed/secrets", None).json()["items"], json!([]));
}

#[test]
fn they_stand_down_while_a_controller_manager_holds_its_lease() {
    let server = server();
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let lease = json!({"metadata": {"name": "kube-controller-manager"}, "spec": {"holderIdentity": "other",
        "leaseDurationSeconds": 3600, "renewTime": "2100-01-01T00:00:00.000000Z"}});
    server.made(leases, lease);
    server.in_the_end("they stand down", || server.log().contains("on standby"));
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "kept"}}));
    assert_eq!(server.request("DELETE", "/api/v1/namespaces/kept", None).status, 200);
    assert_eq!(
        server.request("GET", "/api/v1/namespaces/kept", None).json()["status"],
        json!({"phase": "Terminating"})
    );
    let ready = server.request("GET", "/readyz?verbose", None).text();
    assert!(ready.contains("[+]poststarthook/namespace-controller ok"), "{ready}");
    let released = json!({"spec": {"holderIdentity": ""}});
    assert_eq!(server.request("PATCH", &format!("{leases}/kube-controller-manager"), Some(&released)).status, 200);
    is_gone(&server, "/api/v1/namespaces/kept");
}

#[test]
#[ignore = "needs etcd"]
fn of_several_servers_one_works_and_another_takes_over() {
    let etcd = Etcd::start();
    let start = || {
        let mut server = Server::prepare();
        let store = format!("--etcd-servers={}", etcd.url());
        server.set_arguments(&[store.as_str(), "--controllers=*"]);
        server.run();
        server
    };
    let mut first = start();
    let lease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-apiserver-controllers";
    let holder = |server: &Server| server.request("GET", lease, None).json()["spec"]["holderIdentity"].clone();
    let held = holder(&first);
    assert!(held.is_string(), "{held}");
    let second = start();
    assert!(second.log().contains("on standby"), "{}", second.log());
    second.made("/api/v1/namespaces", json!({"metadata": {"name": "one"}}));
    let account = |name: &str| format!("/api/v1/namespaces/{name}/serviceaccounts/default");
    second.in_the_end("the first one works", || code(&second, &account("one")) == 200);
    first.kill();
    second.made("/api/v1/namespaces", json!({"metadata": {"name": "two"}}));
    second.in_the_end("the second one takes over", || code(&second, &account("two")) == 200);
    assert_ne!(holder(&second), held);
}

#[test]
fn they_are_counted_and_chosen_by_name() {
    let server = server();
    let metrics = server.request("GET", "/metrics", None).text();
    for family in [
        "workqueue_adds_total",
        "workqueue_depth",
        "workqueue_longest_running_processor_seconds",
        "workqueue_queue_duration_seconds_bucket",
        "workqueue_retries_total",
        "workqueue_unfinished_work_seconds",
        "workqueue_work_duration_seconds_count",
    ] {
        assert!(metrics.contains(&format!("{family}{{")), "{family} is not there");
        assert!(metrics.contains("name=\"namespace\""));
    }
    let mut other = Server::prepare();
    other.set_arguments(&["--controllers=*,nosuch"]);
    assert!(other.run_in_vain().contains("\"nosuch\" is not in the list of known controllers"));
}
