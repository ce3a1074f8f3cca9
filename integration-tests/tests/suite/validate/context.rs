//! `--with` and `--against`.

use integration_tests::{Server, send};
use serde_json::json;

use super::{check, check_files, governance::policy, widgets};

#[test]
fn context_is_not_judged() {
    let context = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: breaks-the-policy}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: invalid}}
---
{apiVersion: example.com/v1, kind: Unknown, metadata: {name: a}}"
        .to_owned()
        + &policy("a", "configmaps", "validations: [{expression: 'false', message: never}]", "");
    let manifests = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}} # error: never";
    let totals = check_files(&[("in.yaml", manifests), ("with.yaml", &context)], &["--with=with.yaml"]);
    assert_eq!((&totals["valid"], &totals["invalid"]), (&json!(0), &json!(1)));
}

#[test]
fn invalid_policies_in_the_context_are_reported() {
    let context = policy("a", "configmaps", "validations: [{expression: '1 +'}] # error: compilation failed", "");
    let manifests = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}} # unchecked: which is invalid";
    check_files(&[("in.yaml", manifests), ("with.yaml", &context)], &["--with=with.yaml"]);
}

#[test]
fn exports_and_snapshots_are_context() {
    let server = Server::start();
    let schema = json!({"type": "object", "properties": {"size": {"type": "integer", "maximum": 3}}});
    server.made(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com", "scope": "Cluster",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]}}),
    );
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "shop", "labels": labels}}));
    let spec = json!({"type": "NodePort", "ports": [{"port": 1, "nodePort": 30001}]});
    server.made("/api/v1/namespaces/shop/services", json!({"metadata": {"name": "a"}, "spec": spec}));
    let manifests = "
{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}, size: 4} # error: less than or equal to 3
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostPID: true, containers: [{name: a, image: a}]}} # error: PodSecurity
---
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {type: NodePort, ports: [{port: 1}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: b}, spec: {type: NodePort, ports: [{port: 1, nodePort: 30001}]}} # error: allocated
";
    let get = |path: &str| send(server.port(), "GET", path, "", b"").expect("an answer").body;
    let lists = [
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        "/apis/scheduling.k8s.io/v1/priorityclasses",
        "/api/v1/namespaces",
        "/api/v1/services",
    ];
    for (name, content) in
        [("export", lists.map(get).join(&b"\n---\n"[..])), ("snapshot", get("/debug/storage/snapshot"))]
    {
        let file = server.dir().join(name);
        std::fs::write(&file, content).expect("written");
        check(manifests, &["-n=shop", "--with", file.to_str().expect("text")]);
    }
}

#[test]
fn updates_follow_kubectl_apply() {
    let old = "
{apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {selector: {matchLabels: {a: a, b: b}},
  template: {metadata: {labels: {a: a, b: b}}, spec: {containers: [{name: a, image: a}]}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {selector: {matchLabels: {a: a}},
  template: {metadata: {labels: {a: a}}, spec: {volumes: [{name: a}], containers: [{name: a, image: a,
    livenessProbe: {exec: {command: [a]}}}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {ports: [{name: a, port: 53}, {name: b, port: 53, protocol: UDP}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: a}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, immutable: true, data: {a: a}}
---
{apiVersion: apps/v1beta2, kind: DaemonSet, metadata: {name: a}, spec: {selector: {matchLabels: {a: a}},
  template: {metadata: {labels: {a: a}}, spec: {containers: [{name: a, image: a}]}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: a}, data: {'a b': ''}}
";
    let new = "
{apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {selector: {matchLabels: {a: a}}, # error: immutable
  template: {metadata: {labels: {a: a}}, spec: {containers: [{name: a, image: a}]}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {selector: {matchLabels: {a: a}}, strategy: {type: Recreate},
  template: {metadata: {labels: {a: a}}, spec: {volumes: [{name: a, secret: {secretName: a}}], containers: [{name: a, image: b,
    livenessProbe: {tcpSocket: {port: 1}}}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {ports: [{name: a, port: 53}, {name: c, port: 53, protocol: UDP}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: b}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, immutable: true} # error: immutable
---
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: {selector: {matchLabels: {b: b}}, # error: immutable
  template: {metadata: {labels: {b: b}}, spec: {containers: [{name: a, image: a}]}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: a}} # unchecked: the earlier document
";
    check_files(&[("in.yaml", new), ("old.yaml", old)], &["--against=old.yaml"]);
}

#[test]
fn changed_definitions_must_accept_existing_objects() {
    let widget = |name: &str, spec: &str| {
        format!("\n---\n{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: {name}}}, spec: {spec}}}")
    };
    let old = widgets("{size: {type: integer}, color: {type: string}}", "")
        + &[
            ("small", "{size: 1}"),
            ("large", "{size: 9}"),
            ("red", "{color: red}"),
            ("kept", "{size: 9}"),
            ("fixed", "{size: 9}"),
        ]
        .map(|(name, spec)| widget(name, spec))
        .concat();
    let comment = "# error: default/large is no longer accepted: spec.size # error: default/red is no longer accepted";
    let new = widgets("{size: {type: integer, maximum: 3}}", comment)
        + &widget("fixed", "{size: 2}")
        + &widget("kept", "{size: 9}")
        + " # error: no longer accepts";
    check_files(&[("in.yaml", &new), ("old.yaml", &old)], &["--against=old.yaml"]);
}

#[test]
fn new_storage_version_must_keep_fields() {
    let widget = |name: &str| {
        format!(
            "\n---\n{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: {name}}}, spec: {{colour: red}}}}"
        )
    };
    let v1 = widgets("{colour: {type: string}}", "");
    let v2 = "\n  - {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: \
              {spec: {type: object}}}}} # error: default/left loses spec.colour";
    let new = v1.replace("storage: true", "storage: false") + v2 + &widget("kept") + " # error: spec.colour is lost";
    let old = v1 + &widget("left") + &widget("kept");
    check_files(&[("in.yaml", &new), ("old.yaml", &old)], &["--against=old.yaml"]);
}
