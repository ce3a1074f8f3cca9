//! Tests writes through several versions, and what a resource's own functions return.

mod functions;
mod generated;
mod types;

use types::*;

use super::*;

const APPLY: &str = "application/apply-patch+yaml";
const MERGE: &str = "application/merge-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";

async fn serving<T: crate::resource::Object>(resource: Resource<T>) -> (ApiServer, TempDir) {
    let directory = TempDir::new().expect("a directory");
    (started(standalone(&directory).storage(Storage::Memory).group(group(resource))).await, directory)
}

fn rig(version: &str, name: &str) -> String {
    format!("/apis/a.test/{version}/namespaces/one/rigs/{name}")
}

async fn patch(server: &ApiServer, media: &str, path: &str, body: Value) -> (u16, Value) {
    let request = http::Request::patch(path).header("content-type", media).body(body.to_string().into());
    let response = server.pipeline().clone().handle_as(Arc::new(User::loopback()), request.expect("a request")).await;
    let (head, body) = response.into_parts();
    (head.status.as_u16(), serde_json::from_slice(&body.collect().await.expect("a body").to_bytes()).expect("JSON"))
}

/// Applies a `v2` spec to the rig `a`, in a version.
async fn apply(server: &ApiServer, version: &str, manager: &str, spec: Value) -> (u16, Value) {
    let path = format!("{}?fieldManager={manager}", rig(version, "a"));
    patch(server, APPLY, &path, in_version(version, "a", &json!({"spec": spec}))).await
}

#[track_caller]
fn succeeded((code, body): (u16, Value)) -> Value {
    assert!(code < 300, "{code} {body}");
    body
}

fn mains(room: &str) -> Value {
    json!({"room": room, "power": {"Mains": {"volts": 230}}})
}

#[tokio::test]
async fn a_manifest_moves_to_another_version_and_variant() {
    let (server, _directory) = serving(rigs()).await;
    let bulbs = json!([{"name": "a", "watts": 1, "tint": "red"}, {"name": "b", "watts": 2}]);
    let first = json!({"room": "hall", "level": 5, "power": {"Mains": {"volts": 230}}, "bulbs": bulbs, "tags": ["x"],
        "timer": {"type": "After", "minutes": 3, "repeat": true}, "color": "red"});
    let second = json!({"room": "den", "level": 0, "power": {"Battery": {"cells": 2}}, "timer": {"type": "Off"},
        "bulbs": [{"name": "a", "watts": 1}], "tags": []});
    for (version, spec) in [("v1", &first), ("v2", &second), ("v1", &first), ("v1", &second), ("v2", &first)] {
        succeeded(apply(&server, version, "a", spec.clone()).await);
        let stored = get(&server, &rig("v2", "a")).await;
        assert_eq!((&stored["spec"], &stored["metadata"]["annotations"]), (spec, &Value::Null), "{version}");
    }
    let battery = json!({"power": {"Battery": {"cells": 1}}});
    assert_status(apply(&server, "v1", "b", battery.clone()).await, 409, "conflict");
    succeeded(apply(&server, "v1", "b&force=true", battery).await);
    assert_status(apply(&server, "v1", "a", json!({"level": 1})).await, 422, "spec.location: Required");
}

#[tokio::test]
async fn an_older_version_leaves_alone_what_it_lacks() {
    let (server, _directory) = serving(rigs()).await;
    let mut spec = mains("hall");
    (spec["hidden"], spec["color"]) = (json!(1), json!("red"));
    spec["bulbs"] = json!([{"name": "a", "watts": 1, "hidden": 2}]);
    let spec = succeeded(apply(&server, "v2", "a", spec).await)["spec"].clone();
    let (old, new) = (rig("v1", "a"), rig("v2", "a"));
    succeeded(patch(&server, MERGE, &format!("{new}/status"), json!({"status": {"level": 1, "hidden": 3}})).await);

    let mut shown = get(&server, &old).await;
    (shown["status"]["size"], shown["spec"]["size"], shown["metadata"]["annotations"]) =
        (json!(2), json!(9), json!({}));
    let shown = succeeded(send(&server, "PUT", &format!("{old}/status"), shown).await);
    let version = shown["metadata"]["resourceVersion"].clone();
    assert_eq!(succeeded(send(&server, "PUT", &old, shown).await)["metadata"]["resourceVersion"], version);
    let stored = get(&server, &new).await;
    assert_eq!((&stored["spec"], &stored["status"]), (&spec, &json!({"level": 2, "hidden": 3})));
    assert_eq!(stored["metadata"]["generation"], 1);

    let edits = json!([
        {"op": "remove", "path": "/metadata/annotations"},
        {"op": "replace", "path": "/spec/sockets/0/load", "value": "4W"},
    ]);
    succeeded(patch(&server, "application/json-patch+json", &old, edits).await);
    succeeded(patch(&server, MERGE, &format!("{old}/scale"), json!({"spec": {"replicas": 6}})).await);
    let stored = get(&server, &new).await;
    let expected = json!({"room": "hall", "level": 6, "power": spec["power"], "tags": [], "hidden": 1,
        "bulbs": [{"name": "a", "watts": 4, "hidden": 2}]});
    assert_eq!((&stored["spec"], &stored["status"]["hidden"]), (&expected, &json!(3)));

    // In `v1` this changes only the metadata.
    let colored = patch(&server, MERGE, &old, json!({"metadata": {"annotations": {COLOR: "blue"}}})).await;
    assert_eq!(succeeded(colored)["metadata"]["generation"], 4);
}

#[tokio::test]
async fn a_failed_conversion_is_reported() {
    let (server, _directory) = serving(rigs()).await;
    let mut spec = mains("hall");
    spec["level"] = json!(1);
    succeeded(apply(&server, "v1", "a", spec).await);
    let (old, all) = (rig("v1", "a"), "/apis/a.test/v1/rigs");
    let unparsable = json!({"spec": {"sockets": [{"id": "a", "load": "bright"}]}});
    assert_status(patch(&server, MERGE, &old, unparsable).await, 422, "spec.sockets: Invalid value: \"bright\"");
    assert_status(patch(&server, MERGE, &old, json!({"spec": {"location": "attic"}})).await, 422, "v1 has no attic");

    // The manager of the older version neither blocks the write nor loses its fields.
    assert_status(apply(&server, "v2", "b", json!({"room": "attic"})).await, 409, "conflict with \"a\": .spec.room");
    succeeded(apply(&server, "v2", "b&force=true", json!({"room": "attic"})).await);
    assert_status(apply(&server, "v2", "b", json!({"room": "attic", "level": 2})).await, 409, ".spec.level");
    let why = "\"one/a\" cannot be read as a v1 Rig";
    assert_status(send(&server, "GET", &old, Value::Null).await, 500, why);
    assert_status(send(&server, "GET", all, Value::Null).await, 500, why);
    let event = get(&server, &format!("{all}?watch=true")).await;
    assert_eq!((&event["type"], &event["object"]["code"]), (&json!("ERROR"), &json!(500)), "{event}");
    succeeded(apply(&server, "v2", "b", json!({"room": "den"})).await);
    assert_eq!(get(&server, all).await["items"][0]["spec"]["location"], "den");
}

#[tokio::test]
async fn what_an_earlier_program_stored_is_moved_or_repaired() {
    let directory = TempDir::new().expect("a directory");
    let earlier = started(standalone(&directory).group(group(Resource::<OldRig>::stored("v1", "Rig", "rigs")))).await;
    let mut spec = mains("hall");
    (spec["level"], spec["color"]) = (json!(5), json!("red"));
    succeeded(apply(&earlier, "v1", "a", spec).await);
    let mut broken = in_version("v1", "b", &json!({"spec": mains("hall")}));
    broken["spec"]["sockets"] = json!([{"id": "a", "load": "bright"}]);
    succeeded(patch(&earlier, APPLY, &format!("{}?fieldManager=a", rig("v1", "b")), broken).await);
    earlier.stop().await.expect("it stops");

    let later = started(standalone(&directory).group(group(rigs()))).await;
    let moved = succeeded(apply(&later, "v2", "a", mains("hall")).await);
    assert_eq!([&moved["spec"]["level"], &moved["spec"]["color"]], [&json!(0), &Value::Null], "{moved}");
    assert_status(send(&later, "GET", &rig("v2", "b"), Value::Null).await, 500, "is no number of watts");
    succeeded(
        patch(&later, STRATEGIC, &rig("v1", "b"), json!({"spec": {"sockets": [{"id": "a", "load": "3W"}]}})).await,
    );
    assert_eq!(get(&later, &rig("v2", "b")).await["spec"]["bulbs"][0]["watts"], 3);
}

#[tokio::test]
async fn strategic_patches_merge_by_list_keys() {
    let (server, _directory) = serving(rigs()).await;
    let mut spec = mains("hall");
    (spec["bulbs"], spec["tags"]) = (json!([{"name": "a", "watts": 1}, {"name": "b", "watts": 2}]), json!(["x", "y"]));
    succeeded(apply(&server, "v2", "a", spec).await);
    let path = rig("v2", "a");
    succeeded(patch(&server, STRATEGIC, &path, json!({"metadata": {"finalizers": ["a.test/a"]}})).await);
    let change = json!({"metadata": {"finalizers": ["a.test/b"]}, "spec": {
        "bulbs": [{"name": "a", "$patch": "delete"}, {"name": "b", "tint": "red"}],
        "$deleteFromPrimitiveList/tags": ["x"], "power": {"Battery": {"cells": 1}},
    }});
    let patched = succeeded(patch(&server, STRATEGIC, &path, change).await);
    let expected = json!({"room": "hall", "level": 0, "power": {"Battery": {"cells": 1}}, "tags": ["y"],
        "bulbs": [{"name": "b", "watts": 2, "tint": "red"}]});
    assert_eq!(patched["spec"], expected);
    assert_eq!(patched["metadata"]["finalizers"].as_array().map(Vec::len), Some(2));
    assert_status(patch(&server, STRATEGIC, &path, json!({"spec": {"level": "high"}})).await, 422, "spec.level");

    for (path, definitions) in [("/openapi/v3/apis/a.test/v2", "/components/schemas"), ("/openapi/v2", "/definitions")]
    {
        let document = get(&server, path).await;
        let spec = &document.pointer(definitions).expect("definitions")["test.a.v2.Rig"]["properties"]["spec"];
        assert_eq!(spec["properties"]["bulbs"]["x-kubernetes-patch-merge-key"], "name", "{path}");
        let operation = &document["paths"]["/apis/a.test/v2/namespaces/{namespace}/rigs/{name}"]["patch"];
        assert!(operation.to_string().contains(STRATEGIC), "{path}");
    }
}

#[test]
fn round_trips_name_the_field_that_is_lost() {
    let lost = rigs().check_round_trips([]).expect_err("v1 lacks fields").to_string();
    assert!(lost.lines().next().is_some_and(|line| line.ends_with("hidden changes on the way through v1:")), "{lost}");
    let halved = pools().version::<OldPool>("v0").check_round_trips([]).expect_err("odd numbers");
    assert!(halved.to_string().contains("changes on the way through v0"), "{halved}");
    assert_eq!(pools().version::<Pool>("v2").check_round_trips([]), Ok(()));
    let never_valid = pools().validation(|_, _| vec![FieldError::forbidden("spec", "no")]).version::<Pool>("v2");
    assert!(never_valid.check_round_trips([]).expect_err("untested").to_string().contains("pass examples"));
}

#[tokio::test]
async fn normalized_apply_is_no_write() {
    let (server, _directory) = serving(rigs()).await;
    let mut manifest = in_version("v1", "a", &json!({"spec": mains("hall")}));
    manifest["spec"]["sockets"] = json!([{"id": "a", "load": "007W"}]);
    let path = format!("{}?fieldManager=a", rig("v1", "a"));
    succeeded(patch(&server, APPLY, &path, manifest.clone()).await);
    let mut aged = succeeded(apply(&server, "v1", "b", json!({"tags": ["x"]})).await);
    for entry in aged["metadata"]["managedFields"].as_array_mut().expect("managers") {
        entry["time"] = json!("2020-01-01T00:00:00Z");
    }
    aged["metadata"]["labels"] = json!({"aged": "yes"});
    let before = succeeded(send(&server, "PUT", &rig("v1", "a"), aged).await);
    assert_eq!(before["metadata"]["managedFields"][0]["time"], "2020-01-01T00:00:00Z");
    assert_eq!(succeeded(patch(&server, APPLY, &path, manifest).await), before);
}
