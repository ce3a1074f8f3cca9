//! Objects that do not fit their type: those that earlier releases and the Go server have stored, and the ways in.

use apimachinery::codec::protobuf;
use integration_tests::Etcd;
use serde_json::{Value, json};

use super::{JSON, PROTOBUF, get, start};
use crate::protobuf::{Client, envelope, field, int};

const PODS: &str = "/api/v1/namespaces/default/pods";
const AUTOSCALERS: &str = "namespaces/default/horizontalpodautoscalers";
const LAST: &str = "9999-12-31T23:59:59Z";

fn on(etcd: &Etcd, arguments: &[&str]) -> Client {
    start(&[&[format!("--etcd-servers={}", etcd.url()).as_str()][..], arguments].concat())
}

/// Lists objects as protobuf, and returns the first.
fn first(client: &Client, path: &str) -> Value {
    let list = protobuf::decode(&get(client, path, PROTOBUF).body).expect("protobuf");
    serde_json::to_value(&list).expect("JSON")["items"][0].take()
}

fn pod(grace: Value) -> Value {
    let spec =
        json!({"nodeName": "n", "containers": [{"name": "c", "image": "i"}], "terminationGracePeriodSeconds": grace});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "slow", "namespace": "default"}, "spec": spec})
}

#[test]
#[ignore = "needs etcd"]
fn stored_values_are_clamped() {
    let etcd = Etcd::start();
    let mut slow = pod(999_999_999_999i64.into());
    slow["metadata"]["deletionTimestamp"] = "33715-09-22T20:30:00Z".into();
    slow["metadata"]["deletionGracePeriodSeconds"] = 999_999_999_999i64.into();
    slow["spec"]["overhead"] = json!({"cpu": "10e2147483646"});
    slow["status"] = json!({"startTime": "-001-12-31T23:00:00Z"});
    etcd.put("/registry/pods/default/slow", slow.to_string().as_bytes());
    let lease = [field(1, [field(1, "l"), field(3, "default")].concat()), field(2, field(4, int(1, 1 << 40)))].concat();
    etcd.put("/registry/leases/default/l", &envelope("coordination.k8s.io/v1", "Lease", &lease));
    let autoscaler = json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "h", "namespace": "default"},
        "spec": {"maxReplicas": 3}, "status": {"desiredReplicas": 2, "conditions": [1]},
    });
    etcd.put("/registry/horizontalpodautoscalers/default/h", autoscaler.to_string().as_bytes());
    let client = on(&etcd, &[]);

    let read = first(&client, PODS);
    assert_eq!(read["metadata"]["deletionTimestamp"], LAST);
    assert_eq!(read["status"]["startTime"], "0000-01-01T00:00:00Z");
    assert_eq!(read["spec"]["overhead"]["cpu"], "1e9999");
    let read = first(&client, "/apis/coordination.k8s.io/v1/namespaces/default/leases");
    assert_eq!(read["spec"]["renewTime"], "9999-12-31T23:59:59.999999Z");
    let read = first(&client, &format!("/apis/autoscaling/v2/{AUTOSCALERS}"));
    assert_eq!(read["status"], json!({"currentMetrics": null, "desiredReplicas": 2}));

    let shortened = client.0.request("DELETE", &format!("{PODS}/slow?gracePeriodSeconds=30"), None).json();
    assert_eq!(shortened["metadata"]["deletionGracePeriodSeconds"], 30);
    assert_ne!(shortened["metadata"]["deletionTimestamp"], LAST);
}

#[test]
#[ignore = "needs etcd"]
fn unservable_object_is_named_and_deleted() {
    let etcd = Etcd::start();
    let client = on(&etcd, &["--storage-media-type=application/vnd.kubernetes.protobuf"]);
    for path in [format!("{PODS}/slow"), PODS.to_owned()] {
        etcd.put("/registry/pods/default/slow", pod("long".into()).to_string().as_bytes());
        for read in [PODS.to_owned(), format!("{PODS}/slow"), format!("{PODS}?watch=1")] {
            let text = client.ask("GET", &read, PROTOBUF, JSON, b"").text();
            assert!(text.contains(r#"object "slow" in namespace "default" cannot be encoded"#), "{read}: {text}");
        }
        let deleted = client.ask("DELETE", &format!("{path}?gracePeriodSeconds=0"), PROTOBUF, JSON, b"");
        assert_eq!(deleted.status, 200, "{}", deleted.text());
        let is_json = deleted.headers.contains(&("content-type".into(), JSON.into()));
        assert_eq!(is_json, deleted.body.starts_with(b"{"));
        assert_eq!(etcd.get("/registry/pods/default/slow"), None);
    }
}

#[test]
fn mistyped_autoscaler_annotations_are_ignored() {
    let client = start(&[]);
    let path = format!("/apis/autoscaling/v1/{AUTOSCALERS}");
    let annotations = json!({
        "autoscaling.alpha.kubernetes.io/metrics": r#"[{"type":"Pods","pods":{"metricName":"m","targetAverageValue":"x"}}]"#,
        "autoscaling.alpha.kubernetes.io/behavior": r#"{"ScaleUp":{"StabilizationWindowSeconds":"x"}}"#,
        "autoscaling.alpha.kubernetes.io/conditions": r#"[{"type":"A","lastTransitionTime":"x"}]"#,
        "autoscaling.alpha.kubernetes.io/current-metrics": "[1]",
    });
    let spec =
        json!({"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}});
    let object = json!({"metadata": {"name": "h", "annotations": annotations}, "spec": spec});
    client.0.made(&path, object.clone());
    assert_eq!(client.0.request("PUT", &format!("{path}/h/status"), Some(&object)).status, 200);
    let read = first(&client, &format!("/apis/autoscaling/v2/{AUTOSCALERS}"));
    assert_eq!(read["spec"]["metrics"][0]["resource"]["name"], "cpu");
    assert_eq!((read["spec"].get("behavior"), read["status"].get("conditions")), (None, None));
}

#[test]
fn deep_definition_survives_protobuf() {
    let client = start(&["--storage-media-type=application/vnd.kubernetes.protobuf"]);
    let nest = |inner: Value, _: i32| json!({"type": "object", "additionalProperties": inner});
    let schema = json!({"type": "object", "properties": {"a": (0..110).fold(json!({"type": "string"}), nest)}});
    let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]);
    let spec =
        json!({"group": "a.test", "scope": "Cluster", "names": {"plural": "ws", "kind": "W"}, "versions": versions});
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    client.0.made(path, json!({"metadata": {"name": "ws.a.test"}, "spec": spec}));
    let message = get(&client, &format!("{path}/ws.a.test"), PROTOBUF).body;
    let again = client.ask("POST", path, JSON, PROTOBUF, &message);
    assert!(again.text().contains("resourceVersion should not be set"), "{}", again.text());
}
