//! The sample that keeps its objects in SQLite, with kubectl, informers and the garbage collector.

use std::{collections::BTreeMap, time::Duration};

use futures_util::StreamExt as _;
use integration_tests::{Watch, free_port, send, wait_for};
use kube_rs::{
    Api, Client, Config, ResourceExt as _,
    api::{ApiResource, DynamicObject, GroupVersionKind},
    config::Kubeconfig,
    runtime::{WatchStreamExt as _, reflector, watcher},
};
use serde_json::{Value, json};

use super::cluster::Cluster;

const NOTES: &str = "/apis/notes.test/v1/namespaces/default/notes";

fn note(metadata: Value, text: &str) -> String {
    json!({"apiVersion": "notes.test/v1", "kind": "Note", "metadata": metadata, "spec": {"text": text}}).to_string()
}

#[test]
#[ignore = "needs kubectl, stock Kubernetes"]
fn work_behind_this_server() {
    notes_work(&Cluster::ours(), false);
}

#[test]
#[ignore = "needs etcd, kubectl, stock Kubernetes"]
fn work_behind_the_go_server() {
    notes_work(&Cluster::go(), true);
}

fn notes_work(cluster: &Cluster, needs_controllers: bool) {
    let (port, token) = (free_port(), cluster.register_lamps().1);
    cluster.kubectl("delete apiservice v1.sample.test", ""); // a group that is down stops the namespace controller
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("notes", &token));
    let mut sample = cluster.start_sample("note-apiserver", port, &[&kubeconfig]);
    cluster.register("notes.test", "v1", port);
    wait_for("the notes are served", || cluster.try_kubectl("get notes --cache-dir=", "").is_ok());
    let manager = needs_controllers.then(|| cluster.start_controller_manager());

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let selected = watcher::Config::default().labels("shown").page_size(2);
    let early = runtime.block_on(informer(cluster, selected.clone()));
    notes_are_written_and_paged(cluster);
    let late = [selected.clone(), selected.streaming_lists()].map(|config| runtime.block_on(informer(cluster, config)));
    let agree = |expected: &[(&str, &str)]| {
        for store in late.iter().chain([&early]) {
            let text = |note: &DynamicObject| note.data["spec"]["text"].clone();
            let known = || store.state().iter().map(|note| (note.name_any(), text(note))).collect::<BTreeMap<_, _>>();
            wait_for("the informer agrees", || {
                json!(known()) == json!(expected.iter().copied().collect::<BTreeMap<_, _>>())
            });
        }
    };
    agree(&[("n0", "tea"), ("n2", "milk"), ("n4", "milk")]);
    cluster.kubectl("label note n0 shown-", "");
    cluster.kubectl("label note n1 shown=yes", "");
    cluster.kubectl("delete note n2", "");
    agree(&[("n1", "milk"), ("n4", "milk")]);
    notes_are_collected(cluster);
    // The controller manager's informers would complain of a list or watch that they cannot use.
    let log = manager.map(|manager| manager.log()).unwrap_or_default();
    assert!(!log.lines().any(|line| line.contains("reflector.go") && line.starts_with('E')), "{log}");

    // The objects and their history outlast the process.
    sample.terminate();
    let _sample = cluster.start_sample("note-apiserver", port, &[&kubeconfig]);
    assert_eq!(send(port, "DELETE", &format!("{NOTES}/n4"), "", b"").expect("a reply").status, 200);
    agree(&[("n1", "milk")]);
    let from = |version: u64| format!("{NOTES}?watch=true&resourceVersion={version}");
    assert_eq!(Watch::open(port, &from(1)).expect("a watch").next_event().expect("an event")["type"], "ADDED");
    let expired = send(port, "GET", &from(1_000_000), "", b"").expect("a reply").json();
    assert_eq!((&expired["type"], &expired["object"]["code"]), (&json!("ERROR"), &json!(410)));
}

/// Starts one of kube-rs's reflectors, through the aggregator.
async fn informer(cluster: &Cluster, config: watcher::Config) -> reflector::Store<DynamicObject> {
    let kubeconfig = Kubeconfig::read_from(cluster.dir.path().join("admin")).expect("a kubeconfig");
    let client = Config::from_custom_kubeconfig(kubeconfig, &Default::default()).await.expect("a config");
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("notes.test", "v1", "Note"));
    let api = Api::<DynamicObject>::all_with(Client::try_from(client).expect("a client"), &resource);
    let writer = reflector::store::Writer::new(resource);
    let store = writer.as_reader();
    tokio::spawn(watcher(api, config).reflect(writer).for_each(|event| async move {
        if event.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }));
    store
}

fn notes_are_written_and_paged(cluster: &Cluster) {
    let labels = |n: usize| if n.is_multiple_of(2) { json!({"shown": "yes"}) } else { json!({}) };
    let all: String = (0..5).map(|n| note(json!({"name": format!("n{n}"), "labels": labels(n)}), "milk")).collect();
    cluster.kubectl("apply --server-side -f -", &all);
    cluster.kubectl(r#"patch note n0 --type=merge -p {"spec":{"text":"tea"}}"#, "");
    cluster.assert_refused("apply --server-side -f -", &all, "conflict with \"kubectl-patch\"");
    cluster.assert_refused("create -f -", &note(json!({"name": "n0"}), "tea"), "AlreadyExists");
    cluster.assert_refused("create -f -", &note(json!({"name": "long"}), &"a".repeat(281)), "spec.text");
    let page = send(cluster.port, "GET", &format!("{NOTES}?limit=2"), "", b"").expect("a reply").json();
    assert!(page["items"].as_array().map(Vec::len) == Some(2) && page["metadata"]["continue"] != "", "{page}");
    let table = cluster.kubectl("get notes --chunk-size=2 --no-headers", "");
    let texts: Vec<_> = table.lines().filter_map(|row| row.split_whitespace().nth(1)).collect();
    assert_eq!(texts, ["tea", "milk", "milk", "milk", "milk"]);
}

fn notes_are_collected(cluster: &Cluster) {
    let create = |kind: &str, name: &str, owner: &Value| {
        let mut object: Value = serde_json::from_str(&note(json!({"name": name}), "")).expect("JSON");
        if kind == "Secret" {
            object = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}});
        }
        object["metadata"]["ownerReferences"] = owner.clone();
        let uid = cluster.kubectl("create -o jsonpath={.metadata.uid} -f -", &object.to_string());
        json!([{"apiVersion": object["apiVersion"], "kind": kind, "name": name, "uid": uid, "blockOwnerDeletion": true}])
    };
    let left = |names: &str| cluster.kubectl(&format!("get {names} --ignore-not-found -o name"), "");
    create("Secret", "last", &create("Note", "middle", &create("Secret", "first", &json!([]))));
    cluster.kubectl("delete secret first", "");
    wait_for("both are collected", || left("note/middle secret/last").is_empty());

    // kubectl waits until the collector has removed the policy's finalizer.
    for (policy, expected) in [("foreground", ""), ("orphan", "note.notes.test/child")] {
        create("Note", "child", &create("Note", "parent", &json!([])));
        cluster.kubectl(&format!("delete note parent --cascade={policy} --timeout=120s"), "");
        assert_eq!(left("note/parent note/child"), expected);
    }
    assert_eq!(cluster.kubectl("get note child -o jsonpath={.metadata.ownerReferences}", ""), "");

    cluster.kubectl("create namespace team", "");
    cluster.kubectl("create -n team -f -", &note(json!({"name": "a"}), ""));
    cluster.kubectl("delete namespace team --timeout=120s", "");
    assert_eq!(cluster.kubectl("get notes -n team -o name", ""), "");
}
