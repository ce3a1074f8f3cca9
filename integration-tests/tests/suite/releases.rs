//! The server as 1.36 and as 1.37, and one store under both.

use integration_tests::{Etcd, Reply, Server, send};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";

fn restart(server: &mut Server, version: &str, flags: &[&str]) {
    server.kill();
    let version = format!("--emulated-version={version}");
    let always = [&*version, "--disable-admission-plugins=ServiceAccount"];
    server.set_arguments(&[&always[..], flags].concat());
    server.run();
}

fn ok(reply: Reply) -> Value {
    assert!(reply.status < 300, "{}", reply.text());
    reply.json()
}

fn get(server: &Server, path: &str) -> Value {
    ok(server.request("GET", path, None))
}

fn patch(server: &Server, path: &str, kind: &str, body: &Value) -> Reply {
    let path = format!("{path}?fieldValidation=Strict&fieldManager=test");
    send(server.port(), "PATCH", &path, &format!("application/{kind}"), body.to_string().as_bytes()).expect("an answer")
}

fn pod() -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "finalizers": ["example.com/f"]}, "spec": {
        "containers": [{"name": "c", "image": "i"}], "volumes": [{"name": "v", "emptyDir": {"mode": 448}}],
    }})
}

#[test]
fn each_release_shows_only_its_own() {
    let mut server = Server::prepare();
    for (version, is_new) in [("1.36", false), ("1.37", true)] {
        restart(&mut server, version, &["--runtime-config=api/beta=true"]);
        let has = |path: &str, text: &str| server.request("GET", path, None).text().contains(text);
        assert!(has("/version", &format!("\"v{version}.")));
        assert_eq!(has("/metrics", "EmptyDirVolumeMode"), is_new);
        assert_eq!(has("/metrics", "SidecarContainers"), !is_new);
        assert_eq!(has("/apis", "networking.k8s.io/v1beta1"), !is_new);
        assert_eq!(has("/apis/certificates.k8s.io/v1", "podcertificaterequests"), is_new);
        let schemas = &get(&server, "/openapi/v3/apis/batch/v1")["components"]["schemas"];
        let mode = &schemas["io.k8s.api.core.v1.EmptyDirVolumeSource"]["properties"]["mode"];
        assert_eq!((mode.is_object(), mode["description"].is_string()), (is_new, is_new));
        let created = server.request("POST", &format!("{PODS}?fieldValidation=Strict&dryRun=All"), Some(&pod()));
        assert_eq!(created.status, if is_new { 201 } else { 400 }, "{}", created.text());
        assert_eq!(patch(&server, &format!("{PODS}/p"), "apply-patch+yaml", &pod()).status == 201, is_new);
    }
}

fn survives_an_earlier_release(storage: &[&str]) {
    let mut server = Server::prepare();
    let new = [storage, &["--feature-gates=EmptyDirVolumeMode=true"]].concat();
    restart(&mut server, "1.37", &new);
    let spec = server.made(PODS, pod())["spec"].clone();
    assert_eq!(spec["volumes"], pod()["spec"]["volumes"]);
    let rules = |version: &str| format!("/apis/resource.k8s.io/{version}/devicetaintrules");
    let rule = json!({"metadata": {"name": "r"}, "spec": {"taint": {"key": "k", "effect": "None"}}});
    let rule = server.made(&rules("v1"), rule);

    restart(&mut server, "1.36", &[storage, &["--runtime-config=api/all=true"]].concat());
    assert_eq!(get(&server, &rules("v1alpha3"))["items"][0]["spec"], rule["spec"]);
    let path = format!("{PODS}/p");
    let mut read = get(&server, &path);
    assert_eq!(read["spec"]["volumes"][0]["emptyDir"], json!({}));
    assert_eq!(ok(server.request("PUT", &path, Some(&read))), read, "nothing is written");
    read["metadata"]["labels"] = json!({"put": "a"});
    ok(server.request("PUT", &format!("{path}?fieldValidation=Strict"), Some(&read)));
    for kind in ["merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"] {
        let body = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "labels": {&kind[..5]: "a"}}});
        assert_eq!(ok(patch(&server, &path, kind, &body))["spec"], read["spec"]);
    }
    ok(patch(&server, &format!("{path}/status"), "merge-patch+json", &json!({"status": {"message": "m"}})));
    ok(server.request("DELETE", &path, None));

    restart(&mut server, "1.37", &new);
    let read = get(&server, &path);
    assert_eq!((&read["spec"], &read["metadata"]["labels"]["apply"]), (&spec, &json!("a")));
}

#[test]
fn hidden_field_keeps_its_applier() {
    const PATH: &str = "/api/v1/namespaces/default/podtemplates/t";
    let apply = |server: &Server, volumes: &[&str], source: Value| {
        let volumes: Vec<Value> = volumes.iter().map(|name| json!({"name": name, "emptyDir": source})).collect();
        let spec = json!({"containers": [{"name": "c", "image": "i"}], "volumes": volumes});
        let body =
            json!({"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "t"}, "template": {"spec": spec}});
        ok(patch(server, PATH, "apply-patch+yaml", &body))
    };
    let (mut server, gate) = (Server::prepare(), ["--feature-gates=EmptyDirVolumeMode=true"]);
    let (plain, with_mode) = (json!({"medium": "Memory"}), json!({"medium": "Memory", "mode": 448}));
    restart(&mut server, "1.37", &gate);
    apply(&server, &["kept", "dropped"], with_mode.clone());

    restart(&mut server, "1.36", &[]);
    let applied = apply(&server, &["kept"], plain.clone());
    assert!(!applied.to_string().contains("dropped"), "{applied}");
    assert_eq!(apply(&server, &["kept"], plain.clone()), applied, "nothing is written");

    restart(&mut server, "1.37", &gate);
    assert_eq!(get(&server, PATH)["template"]["spec"]["volumes"][0]["emptyDir"], with_mode);
    assert_eq!(apply(&server, &["kept"], plain.clone())["template"]["spec"]["volumes"][0]["emptyDir"], plain);
}

#[test]
fn json_survives_an_earlier_release() {
    survives_an_earlier_release(&[]);
    pod_groups_cross_releases(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn protobuf_survives_an_earlier_release() {
    let etcd = Etcd::start();
    let servers = format!("--etcd-servers={}", etcd.url());
    let storage = [&*servers, "--storage-media-type=application/vnd.kubernetes.protobuf"];
    survives_an_earlier_release(&storage);
    pod_groups_cross_releases(&storage);
}

fn pod_groups_cross_releases(storage: &[&str]) {
    let mut server = Server::prepare();
    let flags = |gates| [storage, &["--runtime-config=api/all=true", gates]].concat();
    let old = flags("--feature-gates=GenericWorkload=true,GangScheduling=true,WorkloadAwarePreemption=true");
    let new = flags("--feature-gates=GenericWorkload=true,PodGroupPreemptionPolicy=true");
    let path = |version: &str, rest: &str| format!("/apis/scheduling.k8s.io/{version}/namespaces/default/{rest}");
    let gang = json!({"gang": {"minCount": 2}});
    let workload =
        |name: &str, template: Value| json!({"metadata": {"name": name}, "spec": {"podGroupTemplates": [template]}});
    let label = |server: &Server, path: &str| {
        ok(patch(server, path, "merge-patch+json", &json!({"metadata": {"labels": {"a": "b"}}})))["spec"].clone()
    };

    restart(&mut server, "1.36", &old);
    server.made(&path("v1alpha2", "workloads"), workload("old", json!({"name": "t", "schedulingPolicy": gang})));
    let reference = json!({"workload": {"workloadName": "old", "podGroupTemplateName": "t"}});
    let spec = json!({"podGroupTemplateRef": reference, "schedulingPolicy": gang, "disruptionMode": "PodGroup"});
    let group = server.made(&path("v1alpha2", "podgroups"), json!({"metadata": {"name": "g"}, "spec": spec}));

    restart(&mut server, "1.37", &new);
    let spec = label(&server, &path("v1beta1", "podgroups/g"));
    assert_eq!(spec["workloadRef"], json!({"workloadName": "old", "templateName": "t"}));
    assert_eq!(spec["disruptionMode"], json!({"all": {}}));
    let template =
        json!({"name": "t", "schedulingPolicy": gang, "disruptionMode": {"all": {}}, "preemptionPolicy": "Never"});
    let made = server.made(&path("v1beta1", "workloads"), workload("new", template));
    assert_eq!(made["spec"]["podGroupTemplates"][0]["preemptionPolicy"], "Never");

    restart(&mut server, "1.36", &old);
    assert_eq!(get(&server, &path("v1alpha2", "podgroups/g"))["spec"], group["spec"]);
    let shown =
        json!({"name": "t", "schedulingConstraints": null, "schedulingPolicy": gang, "disruptionMode": "PodGroup"});
    assert_eq!(label(&server, &path("v1alpha2", "workloads/new"))["podGroupTemplates"][0], shown);

    restart(&mut server, "1.37", &new);
    assert_eq!(get(&server, &path("v1beta1", "workloads/new"))["spec"], made["spec"]);
}
