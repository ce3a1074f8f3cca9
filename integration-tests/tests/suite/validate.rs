//! `kube-apiserver validate`. In the manifests here, a comment such as `# error: text` expects a finding on its line.

mod causes;
mod context;
mod deployers;
mod excuses;
mod git;
mod governance;
mod pods;
mod programs;
mod releases;
mod remote_charts;
mod report;
mod repositories;
mod schemas;
mod tree;
mod unknowns;
mod untrusted;

use std::{fs, process::Output};

use integration_tests::{binary, isolated};
use serde_json::Value;

/// Runs the command on `in.yaml`, in a directory that has these files and must gain none.
fn run(files: &[(&str, &str)], arguments: &[&str]) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        fs::write(dir.path().join(name), text).expect("written");
    }
    let output = isolated(binary()).args(["validate", "in.yaml"]).args(arguments).current_dir(&dir).output();
    assert_eq!(fs::read_dir(&dir).expect("a directory").count(), files.len());
    output.expect("it runs")
}

/// Asserts that the findings are exactly those that the comments expect, and returns the totals.
fn check_files(files: &[(&str, &str)], arguments: &[&str]) -> Value {
    let output = run(files, &[arguments, &["--output=json"]].concat());
    let mut report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let text = |finding: &Value, name: &str| finding[name].as_str().expect("a string").to_owned();
    let findings = report["findings"].as_array().expect("findings").iter();
    let place = |found: &Value| format!("{}:{} {}:", text(found, "file"), found["line"], text(found, "severity"));
    let mut found: Vec<_> = findings.map(|found| (place(found), text(found, "message"))).collect();
    let mut missing = Vec::new();
    for (name, content) in files {
        for (index, line) in content.lines().enumerate() {
            for (severity, words) in line.split(" # ").skip(1).filter_map(|comment| comment.split_once(": ")) {
                let expected = format!("{name}:{} {severity}:", index + 1);
                match found.iter().position(|(place, message)| *place == expected && message.contains(words)) {
                    Some(at) => drop(found.remove(at)),
                    None => missing.push(format!("{expected} {words}")),
                }
            }
        }
    }
    assert!(found.is_empty() && missing.is_empty(), "unexpected: {found:#?}\nmissing: {missing:#?}");
    let has_error = files.iter().any(|(_, content)| content.contains(" # error: "));
    assert_eq!(output.status.code(), Some(i32::from(has_error)));
    report["summary"].take()
}

fn check(manifests: &str, arguments: &[&str]) -> Value {
    check_files(&[("in.yaml", manifests)], arguments)
}

/// Returns the CRD of `Widget`, whose spec has these properties. Its schema begins on a line with this comment.
fn widgets(properties: &str, comment: &str) -> String {
    format!(
        "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: widgets.example.com}}
spec:
  group: example.com
  scope: Namespaced
  names: {{plural: widgets, kind: Widget}}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {{openAPIV3Schema: {{type: object, properties: {{spec: {{type: object, properties: {properties}}}}}}}}} {comment}
"
    )
}

#[test]
fn all_problems_are_found_at_once() {
    check(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels:
    version: 1 # error: cannot unmarshal number into Go struct field ObjectMeta.metadata.labels of type string
spec:
  replicas: -1 # error: must be greater than or equal to 0
  replica: 2 # error: unknown field "spec.replica"
  paused: true
  paused: false # error: duplicate
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: Web # error: RFC 1123
        image: web
        ports:
        - containerPort: 80
        - containerPort: http # error: cannot unmarshal string
        resources:
          limits:
            cpu: much # error: quantities must match
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: 3} # error: cannot unmarshal number
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: a
  namespace: Shop # error: RFC 1123
  "tab\there": 1 # error: unknown field
"#,
        &[],
    );
}

#[test]
fn real_manifests_are_valid() {
    let totals = check(
        "
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: assumed}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: default, namespace: none, uid: a, resourceVersion: '7'}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: exported, uid: b, resourceVersion: '7', creationTimestamp: null}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-}} # warning: generated name
---
{apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-}} # warning: generated name
---
{apiVersion: v1, kind: Service, metadata: {name: dns}, spec: {clusterIP: 10.96.0.10, ports: [{port: 53}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: six}, spec: {clusterIP: 'fd00::a', ports: [{port: 53}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {priorityClassName: system-node-critical,
  containers: [{name: a, image: a, securityContext: {privileged: true}}]}}
",
        &[],
    );
    assert_eq!(totals["valid"], 8);
}

#[test]
fn nulls_are_not_sent() {
    let manifests = "
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: a}
spec:
  strategy: # warning: unknown field
  selector: {matchLabels: {app: a, tier: null}}
  template:
    metadata: {labels: {app: a}}
    spec: {containers: [{name: a, image: a, resources: {requests: {cpu: 1}, limits: {cpu: null}}}]}
";
    check(manifests, &[]);
    let old = manifests.replace(" # warning: unknown field", "");
    check_files(&[("in.yaml", manifests), ("old.yaml", &old)], &["--against=old.yaml"]);
}

#[test]
fn requested_node_ports_are_never_taken_by_chance() {
    let service = |name: usize, port: &str| {
        format!(
            "{{apiVersion: v1, kind: Service, metadata: {{name: s{name}}}, spec: {{type: NodePort, ports: [{port}]}}}}"
        )
    };
    let mut services: Vec<_> = (0..8).map(|name| service(name, "{port: 1}")).collect();
    services.extend((0..8).map(|name| service(10 + name, &format!("{{port: 1, nodePort: {}}}", 30000 + name))));
    services.push(service(20, "{port: 1, nodePort: 30000}") + " # error: already allocated");
    check(&services.join("\n---\n"), &["--service-node-port-range=30000-30015"]);
}

#[test]
fn two_documents_for_one_object_are_an_error() {
    check(
        "
{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: a},
  spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a, namespace: shop}, # error: duplicate
  spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment}}} # error: Required value
",
        &["-n", "shop"],
    );
}

#[test]
fn unserved_kinds_say_why() {
    let manifests = "
{apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: a}} # error: removed in v1.22; use networking.k8s.io/v1
---
{apiVersion: apps/v1, kind: Deploymnt, metadata: {name: a}} # error: did you mean Deployment?
---
{apiVersion: v1, kind: Deployment, metadata: {name: a}} # error: did you mean apps/v1?
---
{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: a}} # error: new in v1.34
---
{apiVersion: v1, kind: Endpoints, metadata: {name: a}} # warning: deprecated in v1.33+
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}} # MISSING: CustomResourceDefinition
";
    check(&manifests.replace("MISSING", "error"), &["--kubernetes-version=v1.33.4"]);
    let flags = ["-kubernetes-version", "1.33", "-ignore-missing-schemas"];
    assert_eq!(check(&manifests.replace("MISSING", "unchecked"), &flags)["skipped"], 1);
}

#[test]
fn version_is_the_newest_unless_named() {
    let class = "{apiVersion: resource.k8s.io/v1beta1, kind: DeviceClass, metadata: {name: a}}";
    let cases: [(&[&str], &str); 4] = [
        (&[], "removed in v1.38"),
        (&["--kubernetes-version=master"], "removed in v1.38"),
        (&["--kubernetes-version=1.36"], "served only with --runtime-config"),
        (&["--emulated-version=1.37"], "served only with --runtime-config"),
    ];
    for (flags, reason) in cases {
        check(&format!("{class} # error: {reason}"), flags);
    }
}

#[test]
fn flags_change_verdicts() {
    let unknown = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, dta: {}}";
    check(&format!("{unknown} # warning: dta"), &["--strict=false"]);
    check(&format!("{unknown} # error: dta"), &["--strict=false", "--warnings-as-errors"]);
    check(&format!("{unknown} # error: prohibited"), &["--reject=Secret,v1/ConfigMap"]);
    let two = format!("{unknown} # error: dta\n---\n{{apiVersion: v1, kind: Secret}}");
    assert_eq!(check(&two, &["--exit-on-error"])["skipped"], 1);
    let widget = "---\n{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}, spec: {a: 1}} # error: unknown";
    assert_eq!(check(&(widgets("{}", "") + widget), &["--skip=CustomResourceDefinition"])["skipped"], 1);
    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {externalIPs: [192.0.2.1], ports: [{port: 1}]}}";
    let flags = ["--enable-admission-plugins=DenyServiceExternalIPs"];
    check(&format!("{service} # error: external IPs # warning: deprecated"), &flags);
}

#[test]
fn wrong_calls_end_with_status_2() {
    for (argument, expect) in [
        ("--wiht=a", "did you mean --with?"),
        ("missing.yaml", "missing.yaml"),
        ("--with=missing.yaml", "missing.yaml"),
        ("--output=xml", "xml"),
        ("--kubernetes-version=1.20", "not between"),
        ("--feature-gates=Nonsense=true", "Nonsense"),
        ("--as-group=a", "needs --as"),
        ("--audit-log-path=log", "does not apply"),
        ("--authorization-mode=Webhook", "Webhook"),
    ] {
        let output = run(&[("in.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: a}}")], &[argument]);
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &[][..]), "{argument}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(expect), "{output:?}");
    }
}
