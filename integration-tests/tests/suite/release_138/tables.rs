//! The kinds, fields and declared rules that the tables give 1.38.

use apimachinery::codec::{json as tree, protobuf};
use integration_tests::{Etcd, Reply, Server, send};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const RESOURCE: &str = "/apis/resource.k8s.io/v1";
const ALL_APIS: &str = "--runtime-config=api/all=true";

fn restart(server: &mut Server, version: &str, flags: &[&str]) {
    server.kill();
    let version = format!("--emulated-version={version}");
    let always = [version.as_str(), "--disable-admission-plugins=ServiceAccount"];
    server.set_arguments(&[&always[..], flags].concat());
    server.run();
}

fn start(version: &str, flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    restart(&mut server, version, flags);
    server
}

fn ok(reply: Reply) -> Value {
    assert!(reply.status < 300, "{}", reply.text());
    reply.json()
}

fn get(server: &Server, path: &str) -> Value {
    ok(server.request("GET", path, None))
}

fn post(server: &Server, path: &str, body: &Value) -> Reply {
    let path = format!("{path}?fieldValidation=Strict");
    send(server.port(), "POST", &path, "application/json", body.to_string().as_bytes()).expect("an answer")
}

fn patch(server: &Server, path: &str, body: &Value) -> Reply {
    send(server.port(), "PATCH", path, "application/merge-patch+json", body.to_string().as_bytes()).expect("an answer")
}

/// Returns the causes of a refusal, each as `field: message`.
fn causes(reply: Reply) -> Vec<String> {
    assert_eq!(reply.status, 422, "{}", reply.text());
    let status = reply.json();
    let text =
        |cause: &Value| [&cause["field"], &cause["message"]].map(|part| part.as_str().expect("a text")).join(": ");
    status["details"]["causes"].as_array().expect("causes").iter().map(text).collect()
}

#[test]
fn declared_rules_replace_their_twins() {
    const SECRETS: &str = "/api/v1/namespaces/default/secrets";
    let owned = json!({"metadata": {"name": "m", "ownerReferences": [{"apiVersion": "v1", "kind": "K", "name": "n"}]}});
    for (version, without_uid, retyped) in
        [("1.37", "Required value: must not be empty", r#""a/b""#), ("1.38", "Required value", "null")]
    {
        let server = start(version, &[]);
        let without_uid = [format!("metadata.ownerReferences[0].uid: {without_uid}")];
        assert_eq!(causes(post(&server, MAPS, &owned)), without_uid, "{version}");
        ok(post(&server, MAPS, &json!({"metadata": {"name": "m"}})));
        assert_eq!(causes(patch(&server, &format!("{MAPS}/m"), &owned)), without_uid, "{version}");

        ok(post(&server, SECRETS, &json!({"metadata": {"name": "s"}})));
        let refusal = patch(&server, &format!("{SECRETS}/s"), &json!({"type": "a/b"}));
        assert_eq!(causes(refusal), [format!("type: Invalid value: {retyped}: field is immutable")], "{version}");
    }
}

#[test]
fn a_selector_of_all_devices_stands_alone() {
    let server = start("1.38", &[]);
    let create = |selector: Value| {
        let spec = json!({"deviceSelector": selector, "taint": {"key": "k", "effect": "None"}});
        post(&server, &format!("{RESOURCE}/devicetaintrules"), &json!({"metadata": {"name": "r"}, "spec": spec}))
    };
    for (selector, cause) in [
        (json!({"all": false}), "all: Invalid value: false: must not be equal to false"),
        (json!({"all": true, "pool": "p"}), "pool: Forbidden: may not be set when all is set"),
    ] {
        assert_eq!(causes(create(selector)), [format!("spec.deviceSelector.{cause}")]);
    }
    assert_eq!(ok(create(json!({"all": true})))["spec"]["deviceSelector"], json!({"all": true}));
}

#[test]
fn alpha_fields_are_known_and_dropped() {
    let server = start("1.38", &["--feature-gates=AllAlpha=true,AllBeta=true"]);
    let container = json!({"name": "c", "image": "i", "hostCgroupNamespace": true,
        "securityContext": {"cgroupOptions": {"mountMode": "ReadWrite"}}});
    let template = |policy: &str| {
        let spec = json!({"restartPolicy": policy, "containers": [container]});
        json!({"metadata": {"labels": {"a": "b"}}, "spec": spec})
    };
    let rule = json!({"name": "named", "action": "Ignore", "onExitCodes": {"operator": "In", "values": [1]}});
    let counters = json!({"c": {"value": "1", "valueFrom": {"capacityName": "named"}}});
    let slice = json!({"driver": "d.example", "allNodes": true, "pool": {"name": "p", "resourceSliceCount": 1},
        "devices": [{"name": "d", "consumesCounters": [{"counterSet": "s", "counters": counters}]}]});
    for (path, spec, dropped) in [
        (
            "/apis/apps/v1/namespaces/default/deployments",
            json!({"selector": {"matchLabels": {"a": "b"}}, "template": template("Always"),
                "scheduling": {"schedulingPolicy": {"basic": {}}}}),
            vec!["scheduling", "hostCgroupNamespace", "cgroupOptions"],
        ),
        (
            "/apis/batch/v1/namespaces/default/jobs",
            json!({"template": template("Never"), "podFailurePolicy": {"rules": [rule]}}),
            vec!["named"],
        ),
        ("/apis/resource.k8s.io/v1/resourceslices", slice, vec!["valueFrom"]),
        (
            "/apis/resource.k8s.io/v1/deviceclasses",
            json!({"extendedResourceRequest": {"capacity": {"requests": {"a": "1"}}}}),
            vec!["extendedResourceRequest"],
        ),
        (
            "/apis/storage.k8s.io/v1/csinodes",
            json!({"drivers": [], "driverRegistrations": [{"name": "d", "nodeID": "n"}]}),
            vec!["driverRegistrations"],
        ),
    ] {
        let created = ok(post(&server, path, &json!({"metadata": {"name": "a"}, "spec": spec})))["spec"].to_string();
        assert!(dropped.iter().all(|text| !created.contains(&format!(r#""{text}""#))), "{path}: {created}");
    }
}

#[test]
fn openapi_marks_a_granular_type() {
    let server = start("1.38", &[ALL_APIS, "--feature-gates=EvictionRequestAPI=true"]);
    let definitions = &get(&server, "/openapi/v2")["definitions"];
    assert_eq!(definitions["io.k8s.api.lifecycle.v1alpha1.ResponderStatus"]["x-kubernetes-map-type"], "granular");
}

#[test]
fn openapi_describes_new_and_renamed_types() {
    let server = start("1.38", &[]);
    let definitions = &get(&server, "/openapi/v2")["definitions"];
    for (name, member) in [
        ("resource.v1.DeviceTaintSelector", "all"),
        ("resource.v1.CounterRequirement", "value"),
        ("scheduling.v1.WorkloadPodGroupSchedulingPolicy", "gang"),
        ("scheduling.v1.WorkloadTopologyConstraint", "key"),
    ] {
        let field = &definitions[format!("io.k8s.api.{name}")]["properties"][member];
        assert!(field["description"].is_string(), "{name}.{member}: {field}");
    }
    assert_eq!(definitions["io.k8s.api.events.v1.EventSeries"]["x-kubernetes-map-type"], "atomic");
    assert!(definitions.get("io.k8s.api.scheduling.v1alpha3.WorkloadPodGroupSchedulingPolicy").is_none());
}

#[test]
fn composite_groups_cross_releases() {
    let flags =
        [ALL_APIS, "--feature-gates=GenericWorkload=true,TopologyAwareWorkloadScheduling=true,CompositePodGroup=true"];
    let groups = |version: &str| format!("/apis/scheduling.k8s.io/{version}/namespaces/default/compositepodgroups");
    let group = |name: &str| {
        let reference = json!({"workloadName": "w", "templateName": "t"});
        json!({"metadata": {"name": name}, "spec": {"workloadRef": reference, "schedulingPolicy": {"basic": {}}}})
    };
    let storage_hash = |server: &Server| {
        let discovery = get(server, "/apis/scheduling.k8s.io/v1alpha3");
        let mut resources = discovery["resources"].as_array().expect("resources").iter();
        resources.find(|it| it["name"] == "compositepodgroups").expect("the resource")["storageVersionHash"].clone()
    };

    let mut server = start("1.37", &flags);
    let old = ok(post(&server, &groups("v1alpha3"), &group("old")));
    assert_eq!(server.request("GET", &groups("v1beta1"), None).status, 404);
    assert_eq!(storage_hash(&server), "L+dT284DGFE=");

    restart(&mut server, "1.38", &flags);
    assert_eq!(get(&server, &format!("{}/old", groups("v1beta1")))["spec"], old["spec"]);
    let new = ok(post(&server, &groups("v1beta1"), &group("new")));
    assert_eq!(storage_hash(&server), "5vMsYhftljI=");

    restart(&mut server, "1.37", &flags);
    assert_eq!(get(&server, &format!("{}/new", groups("v1alpha3")))["spec"], new["spec"]);
}

#[test]
#[ignore = "needs etcd"]
fn devices_of_v1beta1_stay_readable() {
    let etcd = Etcd::start();
    let request = json!({"name": "r", "deviceClassName": "c", "allocationMode": "ExactCount", "count": 2});
    let slice = json!({"driver": "d.example", "allNodes": true, "pool": {"name": "p", "resourceSliceCount": 1},
        "devices": [{"name": "d", "basic": {"attributes": {"a": {"int": 2}}}}]});
    for (kind, key, spec) in [
        ("ResourceClaim", "resourceclaims/default", json!({"devices": {"requests": [request]}})),
        ("ResourceSlice", "resourceslices", slice),
    ] {
        let object = |name: &str| {
            let metadata = json!({"name": name, "uid": name, "namespace": key.split('/').nth(1).unwrap_or_default()});
            json!({"apiVersion": "resource.k8s.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec})
                .to_string()
        };
        etcd.put(&format!("/registry/{key}/json"), object("json").as_bytes());
        let encoded = protobuf::encode(&tree::decode(object("protobuf").as_bytes()).expect("JSON")).expect("protobuf");
        etcd.put(&format!("/registry/{key}/protobuf"), &encoded);
    }

    let servers = format!("--etcd-servers={}", etcd.url());
    let server = start("1.38", &[&servers, "--runtime-config=resource.k8s.io/v1beta1=true"]);
    assert_eq!(server.request("GET", "/apis/resource.k8s.io/v1beta1/resourceslices", None).status, 404);
    for name in ["json", "protobuf"] {
        let claim = get(&server, &format!("{RESOURCE}/namespaces/default/resourceclaims/{name}"));
        assert_eq!(claim["spec"]["devices"]["requests"][0]["exactly"]["count"], 2, "{claim}");
        let slice = get(&server, &format!("{RESOURCE}/resourceslices/{name}"));
        assert_eq!(slice["spec"]["devices"][0]["attributes"]["a"]["int"], 2, "{slice}");
    }
}
