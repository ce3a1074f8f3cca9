//! `--manifests-prune`, and what `status` lists as left over.
//!
//! That an object stays is shown by its reason in `status`, or by a later object that has been pruned, and never by a pause.

use std::{
    fs,
    os::unix::fs::symlink,
    time::{Duration, Instant},
};

use integration_tests::{Server, binary, isolated, send};
use serde_json::{Value, json};

use super::{MAPS, WIDGETS_CRD, becomes, directory, get, map, prepare, problems, value, write};

pub(super) const DELAY: &str = "KUBE_APISERVER_TEST_PRUNE_SECONDS";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";

/// Prepares a server that prunes after a second, and whose directory is not empty.
fn pruning() -> Server {
    let mut server = prepare(&["--manifests-prune"]);
    server.set_env(DELAY, "1");
    write(&server, "kept.yaml", &map("kept", "a"));
    server
}

fn remove(server: &Server, name: &str) {
    fs::remove_file(directory(server).join(name)).expect("removed");
}

fn leftovers(server: &Server) -> Vec<Value> {
    get(server, "/debug/status")["leftovers"]["objects"].as_array().cloned().unwrap_or_default()
}

pub(super) fn is_left(server: &Server, object: &str, reason: &str) {
    let is_it = |it: &Value| it["object"] == object && it["reason"].as_str().is_some_and(|it| it.contains(reason));
    server.in_the_end(&format!("{object}: {reason}"), || leftovers(server).iter().any(is_it));
}

fn is_pruned(server: &Server, name: &str) {
    server.in_the_end(&format!("{name} is pruned"), || {
        server.request("GET", &format!("{MAPS}/{name}"), None).status == 404
    });
}

/// Waits until whatever was going to be pruned has been.
fn prune_a_later_object(server: &Server) {
    write(server, "later.yaml", &map("later", "a"));
    becomes(server, "later", "a");
    remove(server, "later.yaml");
    is_pruned(server, "later");
}

fn claim(name: &str, owners: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "ownerReferences": owners},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}})
}

fn owner(object: &Value) -> Value {
    let metadata = &object["metadata"];
    json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "name": metadata["name"], "uid": metadata["uid"]})
}

#[test]
fn only_created_objects_are_pruned() {
    let mut server = pruning();
    write(&server, "a.yaml", &(map("created", "a") + &map("replaced", "a")));
    server.run();
    let mut export = get(&server, &format!("{MAPS}/created"));
    assert!(export["metadata"]["annotations"].is_null() && export["metadata"]["labels"].is_null(), "{export}");
    export["metadata"]["resourceVersion"].take();
    export["metadata"]["uid"].take();
    assert_eq!(server.request("DELETE", &format!("{MAPS}/replaced"), None).status, 200);
    for name in ["copy", "replaced", "adopted"] {
        export["metadata"]["name"] = json!(name);
        server.made(MAPS, export.clone());
    }
    export["data"]["key"] = json!("b");
    write(&server, "b.json", &export.to_string());
    becomes(&server, "adopted", "b");
    prune_a_later_object(&server);

    server.terminate();
    remove(&server, "a.yaml");
    remove(&server, "b.json");
    server.run();
    is_pruned(&server, "created");
    prune_a_later_object(&server);
    assert_eq!(["copy", "replaced", "adopted", "kept"].map(|name| value(&server, name)), ["a", "a", "b", "a"]);
    is_left(&server, "ConfigMap default/adopted", "not known to have created it");
    server.in_the_end("nothing else is listed", || leftovers(&server).len() == 1);
}

#[test]
fn full_budget_stops_no_pruning() {
    let mut server = pruning();
    server.run();
    let budget = json!({"metadata": {"annotations": {"kube-apiserver/max-stored-bytes": "0"}}});
    assert_eq!(server.request("PATCH", "/api/v1/namespaces/default", Some(&budget)).status, 200);
    assert_eq!(server.request("POST", MAPS, Some(&json!({"metadata": {"name": "by-hand"}}))).status, 403);
    prune_a_later_object(&server);
}

#[test]
fn kill_loses_no_mark() {
    let mut server = pruning();
    server.run();
    write(&server, "a.yaml", &(0..200).map(|n| map(&format!("m{n}"), "pruned")).collect::<String>());
    becomes(&server, "m0", "pruned");
    server.kill();
    remove(&server, "a.yaml");
    server.run();
    server.in_the_end("all are pruned", || !get(&server, MAPS).to_string().contains("pruned"));
}

#[test]
fn moved_objects_stay() {
    let manifests = |version: &str, namespace: &str, event: &str| {
        let scaler = json!({"apiVersion": version, "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"},
            "spec": {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}}});
        let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
            "metadata": {"name": "a", "namespace": namespace}});
        let mut event = json!({"apiVersion": event, "kind": "Event", "metadata": {"name": "a", "labels": {"a": "b"}}});
        if event["apiVersion"] == "v1" {
            event["involvedObject"] = json!({"namespace": "default"});
        }
        format!("{scaler}\n---\n{role}\n---\n{event}\n---\n{}", map("moved", "a"))
    };
    let mut server = pruning();
    write(&server, "a.yaml", &manifests("autoscaling/v1", "one", "v1"));
    server.run();
    let paths = [
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/a",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/a",
        "/api/v1/namespaces/default/events/a",
        &format!("{MAPS}/moved"),
    ];
    let uids = || paths.map(|path| get(&server, path)["metadata"]["uid"].as_str().expect(path).to_owned());
    let before = uids();
    write(&server, "team/b.yaml", &manifests("autoscaling/v2", "two", "events.k8s.io/v1"));
    remove(&server, "a.yaml");
    prune_a_later_object(&server);
    assert_eq!(uids(), before);

    // Its mark has followed it into a directory that now looks unmounted.
    remove(&server, "team/b.yaml");
    is_left(&server, "ConfigMap default/moved", "may be unmounted");
    fs::remove_dir(directory(&server).join("team")).expect("removed");
    server.in_the_end("all are pruned", || paths.iter().all(|path| server.request("GET", path, None).status == 404));
}

#[test]
fn protected_objects_stay() {
    let mut server = pruning();
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "a"},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1"}, "hostPath": {"path": "/a"}}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "a"}});
    let others = [volume, namespace, role, claim("a", &[])].map(|object| format!("{object}\n---\n")).concat();
    let maps = ["direct", "indirect", "final, finalizers: [example.com/a]"].map(|name| map(name, "a")).concat();
    write(&server, "a.yaml", &(others + &maps + WIDGETS_CRD));
    server.run();
    let [direct, indirect] = ["direct", "indirect"].map(|name| owner(&get(&server, &format!("{MAPS}/{name}"))));
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "spec": {"size": 1},
        "metadata": {"name": "a", "ownerReferences": [indirect]}});
    let widget = server.made("/apis/example.com/v1/namespaces/default/widgets", widget);
    server.made(CLAIMS, claim("b", &[direct]));
    server.made(CLAIMS, claim("c", &[owner(&widget)]));
    let role = owner(&get(&server, "/apis/rbac.authorization.k8s.io/v1/clusterroles/a"));
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "b", "ownerReferences": [role]}}));

    server.terminate();
    remove(&server, "a.yaml");
    server.run();
    prune_a_later_object(&server);
    for (object, reason) in [
        ("Namespace a", "never pruned"),
        ("CustomResourceDefinition widgets.example.com", "never pruned"),
        ("PersistentVolume a", "never pruned"),
        ("PersistentVolumeClaim default/a", "never pruned"),
        ("ConfigMap default/final", "finalizer"),
        ("ConfigMap default/direct", "owns PersistentVolumeClaim default/b"),
        ("ConfigMap default/indirect", "owns PersistentVolumeClaim default/c"),
        ("ClusterRole a", "owns Namespace b"),
    ] {
        is_left(&server, object, reason);
    }
    let path = format!("{MAPS}/final");
    assert!(get(&server, &path)["metadata"]["deletionTimestamp"].is_null());
    assert_eq!(server.ask("admintoken", "PATCH", &path, Some(&json!({"metadata": {"finalizers": null}}))).status, 200);
    is_pruned(&server, "final");
}

#[test]
fn unapplied_manifests_stop_pruning() {
    let mut server = pruning();
    write(&server, "a.yaml", &map("a", "a"));
    server.run();
    let is_held = |reason| is_left(&server, "ConfigMap default/a", reason);
    write(&server, "b.yaml", "data: {");
    remove(&server, "a.yaml");
    is_held("until every manifest is applied");

    remove(&server, "kept.yaml");
    remove(&server, "b.yaml");
    is_held("has no manifests");
    fs::remove_dir(directory(&server)).expect("removed");
    server.in_the_end("the directory is missed", || problems(&server).contains("cannot read"));

    write(&server, "b.yaml", &map("b, namespace: missing", "a"));
    write(&server, "kept.yaml", &map("kept", "a"));
    server.in_the_end("it is refused", || problems(&server).contains("ConfigMap b"));
    is_held("until every manifest is applied");
    remove(&server, "b.yaml");
    is_pruned(&server, "a");
    assert_eq!(value(&server, "kept"), "a");
}

#[test]
fn unread_manifests_keep_their_objects() {
    let mut server = pruning();
    let mounted = server.dir().join("mounted");
    fs::create_dir(&mounted).and_then(|()| symlink(&mounted, directory(&server).join("link"))).expect("linked");
    for (file, name) in [("a.yaml", "truncated"), ("b.yaml", "templated"), ("link/a.yaml", "unmounted")] {
        write(&server, file, &map(name, "a"));
    }
    server.run();
    write(&server, "a.yaml", "apiVersion: v1\n");
    write(&server, "chart/Chart.yaml", "name: a");
    write(&server, "chart/templates/b.yaml", &map("templated", "{{ .Values.a }}"));
    remove(&server, "b.yaml");
    fs::remove_dir_all(mounted).expect("removed");
    prune_a_later_object(&server);
    is_left(&server, "ConfigMap default/truncated", "a.yaml, which is skipped");
    is_left(&server, "ConfigMap default/templated", "b.yaml, which is skipped");
    is_left(&server, "ConfigMap default/unmounted", "may be unmounted");
}

#[test]
fn unreadable_link_stops_pruning() {
    let mut server = pruning();
    write(&server, "a.yaml", &map("moved", "a"));
    server.run();
    // Unlike a missing permission, a loop also stops root.
    symlink("team", directory(&server).join("team")).expect("linked");
    remove(&server, "a.yaml");
    is_left(&server, "ConfigMap default/moved", "team, which is skipped");
    remove(&server, "team");
    is_pruned(&server, "moved");
}

#[test]
fn directory_without_manifests_prunes_nothing() {
    let mut server = pruning();
    for (file, name) in [("bare/a.yaml", "bare"), ("deep/er/a.yaml", "deep"), ("used/a.yaml", "used")] {
        write(&server, file, &map(name, "a"));
    }
    write(&server, "bare/README.md", "Mount the team's manifests here.");
    write(&server, "used/more/b.yaml", &map("more", "a"));
    fs::create_dir(directory(&server).join("deep/empty")).expect("created");
    server.run();

    remove(&server, "bare/a.yaml");
    fs::remove_dir_all(directory(&server).join("deep/er")).expect("removed");
    remove(&server, "used/a.yaml");
    is_pruned(&server, "used");
    is_left(&server, "ConfigMap default/bare", "bare has no manifests");
    is_left(&server, "ConfigMap default/deep", "deep has no manifests");
}

#[test]
fn handed_over_objects_stay() {
    let annotated = |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
    let flux = "kustomize.toolkit.fluxcd.io/prune";
    let argo_cd = "argocd.argoproj.io/sync-options";
    let applied = "the field manager \"other\" applies it";
    // Each with a merge patch, and the reason to stay.
    let cases = [
        ("helm", annotated("helm.sh/resource-policy", "keep"), Some("helm.sh/resource-policy")),
        ("flux", annotated(flux, "disabled"), Some(flux)),
        ("flux-label", json!({"metadata": {"labels": {flux: "disabled"}}}), Some(flux)),
        ("argo", annotated(argo_cd, "Validate=false, Prune=false"), Some(argo_cd)),
        ("client-side", annotated("kubectl.kubernetes.io/last-applied-configuration", "{}"), Some(applied)),
        ("helm-release", annotated("meta.helm.sh/release-name", "app"), Some(applied)),
        ("flux-enabled", annotated(flux, "enabled"), None),
        ("argo-other", annotated(argo_cd, "PruneLast=false"), None),
        ("edited", json!({"data": {"key": "b"}}), None),
    ];
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": {"ports": [{"port": 80}]}});
    let maps: String =
        cases.iter().map(|(name, ..)| *name).chain(["shared", "taken"]).map(|name| map(name, "a")).collect();
    let mut server = pruning();
    write(&server, "a.yaml", &format!("{maps}{service}"));
    server.run();

    let patch = |path: &str, query: &str, media: &str, body: &str| {
        let reply = send(server.port(), "PATCH", &format!("{path}?fieldManager=other{query}"), media, body.as_bytes());
        assert_eq!(reply.expect("a reply").status, 200, "{path}");
    };
    let apply = |path: &str, body: &str| patch(path, "&force=true", "application/apply-patch+yaml", body);
    for (name, change, _) in &cases {
        patch(&format!("{MAPS}/{name}"), "", "application/merge-patch+json", &change.to_string());
    }
    for (name, value) in [("shared", "a"), ("taken", "b")] {
        apply(&format!("{MAPS}/{name}"), &map(name, value));
    }
    let service = "/api/v1/namespaces/default/services/a";
    let status = json!({"conditions": [{"type": "Seen", "status": "True", "reason": "Seen", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z"}]});
    let status = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "status": status});
    apply(&format!("{service}/status"), &status.to_string());

    remove(&server, "a.yaml");
    server.in_the_end("the Service is pruned", || server.request("GET", service, None).status == 404);
    for (name, _, reason) in cases {
        match reason {
            Some(reason) => is_left(&server, &format!("ConfigMap default/{name}"), reason),
            None => is_pruned(&server, name),
        }
    }
    is_left(&server, "ConfigMap default/shared", applied);
    is_left(&server, "ConfigMap default/taken", applied);
}

#[test]
fn restore_brings_marks_back() {
    let mut server = pruning();
    write(&server, "a.yaml", &map("created", "a"));
    server.run();
    server.made(MAPS, json!({"metadata": {"name": "own"}, "data": {"key": "own"}}));
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    assert_eq!(server.request("DELETE", &format!("{MAPS}/own"), None).status, 200);
    write(&server, "a.yaml", &map("own", "file"));
    becomes(&server, "own", "file");
    is_pruned(&server, "created");

    let restored = send(server.port(), "PUT", "/debug/storage/snapshot", "application/octet-stream", &snapshot);
    assert_eq!(restored.expect("a reply").status, 200);
    becomes(&server, "own", "file");
    prune_a_later_object(&server);
    remove(&server, "a.yaml");
    is_left(&server, "ConfigMap default/own", "not known to have created it");
    is_pruned(&server, "created");
}

#[test]
fn leftovers_are_no_problem() {
    let mut server = prepare(&[]);
    server.set_env(DELAY, "1");
    write(&server, "a.yaml", &(map("a", "a") + &map("kept", "a")));
    server.run();
    write(&server, "a.yaml", &map("kept", "a"));
    is_left(&server, "ConfigMap default/a", "--manifests-prune is off");
    let mut status = isolated(binary());
    let status = status.args(["status", "--kubeconfig"]).arg(server.data().join("admin.kubeconfig"));
    let text = String::from_utf8(status.output().expect("it runs").stdout).expect("text");
    assert!(text.contains("Left over     ConfigMap default/a: --manifests-prune is off"), "{text}");
    assert!(!get(&server, "/debug/status")["problems"].to_string().contains("ConfigMap"));
    assert_eq!(server.request("DELETE", &format!("{MAPS}/a"), None).status, 200);
    server.in_the_end("it is forgotten", || leftovers(&server).is_empty());
}

#[test]
fn flag_needs_a_writable_embedded_store() {
    let mut server = prepare(&["--manifests-prune", "--etcd-servers=http://etcd.invalid"]);
    assert!(server.run_in_vain().contains("--manifests-prune is for the embedded store"));
    server.set_arguments(&["--manifests-prune"]);
    assert!(server.run_in_vain().contains("--manifests-prune needs --manifests-dir"));

    let mut server = pruning();
    server.run();
    server.terminate();
    let flag = format!("--manifests-dir={}", directory(&server).display());
    server.set_arguments(&[&flag, "--manifests-prune", "--read-only"]);
    server.run_until(|log| log.contains("--manifests-prune is ignored with --read-only"));
}

#[test]
#[ignore = "slow"]
fn pruning_waits_a_minute() {
    let mut server = prepare(&["--manifests-prune"]);
    write(&server, "a.yaml", &(map("a", "a") + &map("kept", "a")));
    server.run();
    let start = Instant::now();
    write(&server, "a.yaml", &map("kept", "a"));
    is_pruned(&server, "a");
    assert!(start.elapsed() >= Duration::from_secs(60));
}
