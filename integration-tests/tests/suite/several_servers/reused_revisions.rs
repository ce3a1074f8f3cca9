//! A restored etcd gives its revisions to other objects. Nothing that was derived from the earlier ones stays in use.

use std::process::Command;

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Etcd, Server};
use serde_json::{Value, json};

const RBAC: &str = "rbac.authorization.k8s.io/v1";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";
const SINCE: &str = "2020-01-01T00:00:00Z";

/// Returns the stored objects of one history, by key. Both have the same keys, generations and, but for one, UIDs.
fn objects(is_strict: bool) -> Vec<(String, Value)> {
    let pick = |lax: Value, strict: Value| if is_strict { strict } else { lax };
    let mut all = Vec::new();
    let mut add = |key: &str, (version, kind): (&str, &str), mut object: Value| {
        let path: Vec<&str> = key.rsplit('/').collect();
        (object["apiVersion"], object["kind"]) = (json!(version), json!(kind));
        let metadata = &mut object["metadata"];
        (metadata["name"], metadata["generation"], metadata["creationTimestamp"]) =
            (json!(path[0]), json!(1), json!(SINCE));
        if matches!(path[1], "team" | "limited") {
            metadata["namespace"] = json!(path[1]);
        }
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(key);
        }
        all.push((format!("/registry/{key}"), object));
    };
    let labels = json!({"pod-security.kubernetes.io/enforce": pick(json!("privileged"), json!("baseline"))});
    add("namespaces/team", ("v1", "Namespace"), json!({"metadata": {"labels": labels}}));
    add("namespaces/limited", ("v1", "Namespace"), json!({}));
    add("serviceaccounts/team/default", ("v1", "ServiceAccount"), json!({}));
    let account = json!({"metadata": {"uid": pick(json!("first"), json!("second"))}});
    add("serviceaccounts/team/robot", ("v1", "ServiceAccount"), account);
    let limit = json!({"type": "PersistentVolumeClaim", "max": {"storage": pick(json!("9Gi"), json!("1Gi"))}});
    add("limitranges/limited/l", ("v1", "LimitRange"), json!({"spec": {"limits": [limit]}}));
    let hard = json!({"secrets": pick(json!("9"), json!("0"))});
    let quota = json!({"spec": {"hard": hard}, "status": {"hard": hard, "used": {"secrets": "0"}}});
    add("resourcequotas/limited/q", ("v1", "ResourceQuota"), quota);
    let pod = json!({"nodeName": "n", "imagePullSecrets": [{"name": pick(json!("pull"), json!("other"))}],
        "containers": [{"name": "c", "image": "i"}]});
    add("pods/team/p", ("v1", "Pod"), json!({"spec": pod}));

    let rule = json!({"apiGroups": [""], "resources": ["pods"], "verbs": [pick(json!("list"), json!("get"))]});
    add("roles/team/r", (RBAC, "Role"), json!({"rules": [rule]}));
    let binding = json!({"roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "bob"}]});
    add("rolebindings/team/r", (RBAC, "RoleBinding"), binding);
    let class = json!({"value": pick(json!(1), json!(2)), "globalDefault": true});
    add("priorityclasses/usual", ("scheduling.k8s.io/v1", "PriorityClass"), class);

    let creates = |resource: &str| json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]}]);
    let fixed = pick(json!("true"), json!("object.metadata.name != 'by-policy'"));
    let policy = json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": creates("endpoints")},
        "validations": [{"expression": fixed}, {"expression": "object.metadata.name != params.data.name"}]});
    add("validatingadmissionpolicies/p", (ADMISSION, "ValidatingAdmissionPolicy"), json!({"spec": policy}));
    let binding = json!({"policyName": "p", "validationActions": ["Deny"],
        "paramRef": {"namespace": "team", "name": "param", "parameterNotFoundAction": "Deny"}});
    add(
        "validatingadmissionpolicybindings/p",
        (ADMISSION, "ValidatingAdmissionPolicyBinding"),
        json!({"spec": binding}),
    );
    add("configmaps/team/param", ("v1", "ConfigMap"), json!({"data": {"name": pick(json!("x"), json!("by-param"))}}));
    let hook = json!({"name": "absent.a.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "team", "name": "absent"}}, "rules": creates("serviceaccounts"),
        "failurePolicy": pick(json!("Ignore"), json!("Fail"))});
    add(
        "validatingwebhookconfigurations/w",
        (ADMISSION, "ValidatingWebhookConfiguration"),
        json!({"webhooks": [hook]}),
    );

    let names = json!({"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"});
    let size = json!({"type": "integer", "default": pick(json!(1), json!(2))});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"size": size}}});
    let conditions =
        [("NamesAccepted", "NoConflicts", "no conflicts found"), ("Established", "InitialNamesAccepted", "")].map(
            |(kind, reason, message)| json!({"type": kind, "status": "True", "reason": reason, "message": message}),
        );
    let definition = json!({
        "spec": {"group": "a.test", "scope": "Cluster", "names": names,
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]},
        "status": {"acceptedNames": names, "conditions": conditions, "storedVersions": ["v1"]}});
    let key = "apiextensions.k8s.io/customresourcedefinitions/widgets.a.test";
    add(key, ("apiextensions.k8s.io/v1", "CustomResourceDefinition"), definition);
    add("a.test/widgets/w", ("a.test/v1", "Widget"), json!({}));
    all
}

/// Returns everything that the server makes of the objects.
fn observe(server: &Server, token: &str) -> Value {
    let create = |path: &str, name: &str, spec: Value| {
        let object = json!({"metadata": {"name": name}, "spec": spec});
        server.request("POST", &format!("/api/v1/namespaces/{path}?dryRun=All"), Some(&object))
    };
    let pod =
        |host: bool| create("team/pods", "a", json!({"hostPID": host, "containers": [{"name": "c", "image": "i"}]}));
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "5Gi"}}});
    let review = json!({"spec": {"user": "system:node:n", "groups": ["system:nodes"],
        "resourceAttributes": {"verb": "get", "resource": "secrets", "namespace": "team", "name": "pull"}}});
    let review = server.request("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", Some(&review));
    let document =
        |path: &str| serde_json::from_slice::<Value>(&server.request("GET", path, None).body).unwrap_or_default();
    json!({
        "pod security": pod(true).status,
        "priority": pod(false).json()["spec"]["priority"],
        "limit range": create("limited/persistentvolumeclaims", "a", claim).status,
        "quota": create("limited/secrets", "a", Value::Null).status,
        "node": review.json()["status"]["allowed"],
        "token": server.ask(token, "GET", "/api", None).status,
        "role": server.ask("bobtoken", "GET", "/api/v1/namespaces/team/pods", None).status,
        "policy": create("team/endpoints", "by-policy", Value::Null).status,
        "param": create("team/endpoints", "by-param", Value::Null).status,
        "webhook": create("team/serviceaccounts", "a", Value::Null).status,
        "default": document("/apis/a.test/v1/widgets/w")["size"],
        "openapi": document("/openapi/v3/apis/a.test/v1")["components"]["schemas"]["test.a.v1.Widget"]["properties"]["size"]["default"],
    })
}

fn revision_of(answer: &Value) -> u64 {
    answer["header"]["revision"].as_str().and_then(|text| text.parse().ok()).expect("a revision")
}

/// Writes keys in one transaction, and returns its revision.
fn write(etcd: &Etcd, objects: &[(String, Value)]) -> u64 {
    let put = |(key, object): &(String, Value)| json!({"requestPut": {"key": STANDARD.encode(key), "value": STANDARD.encode(object.to_string())}});
    revision_of(
        &etcd.call("/v3/kv/txn", &json!({"success": objects.iter().map(put).collect::<Vec<_>>()})).expect("written"),
    )
}

#[test]
#[ignore = "needs etcd"]
fn decisions_follow_the_restored_history() {
    let mut etcd = Etcd::start();
    let mut server = Server::prepare();
    // The server writes only after its start and after a restore.
    let quiet = [
        "--endpoint-reconciler-type=none",
        "--feature-gates=APIServerIdentity=false,UnknownVersionInteroperabilityProxy=false",
    ];
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url()), "--authorization-mode=Node", quiet[0], quiet[1]]);
    server.run();
    let restart = |etcd: &mut Etcd, script: &str| {
        etcd.kill();
        assert!(Command::new("sh").args(["-c", script]).current_dir(etcd.dir()).status().expect("sh").success());
        etcd.run();
    };
    let pad = |etcd: &Etcd| write(etcd, &[("/other".into(), Value::Null)]);
    let settles = |token: &str, expect: Value| {
        let since = std::time::Instant::now();
        server.in_the_end("the objects take effect", || {
            observe(&server, token) == expect || since.elapsed().as_secs() > 60
        });
        assert_eq!(observe(&server, token), expect);
    };
    restart(&mut etcd, "cp -r data backup");

    let revision = pad(&etcd) + 100;
    while pad(&etcd) < revision - 1 {}
    let revision = write(&etcd, &objects(false));
    let issue = || server.request("POST", "/api/v1/namespaces/team/serviceaccounts/robot/token", Some(&json!({})));
    server.in_the_end("a token is issued", || issue().status == 201);
    let token = issue().json()["status"]["token"].as_str().expect("a token").to_owned();
    let lax = json!({"pod security": 201, "priority": 1, "limit range": 201, "quota": 201, "node": true, "token": 200,
        "role": 200, "policy": 201, "param": 201, "webhook": 201, "default": 1, "openapi": 1});
    settles(&token, lax);

    restart(&mut etcd, "rm -r data && cp -r backup data");
    server.in_the_end("the restore is noticed", || server.log().contains("etcd was restored"));
    server.freeze(true); // or one of its repairs may take the revision
    while pad(&etcd) < revision - 1 {}
    assert_eq!(write(&etcd, &objects(true)), revision);
    server.freeze(false);
    let strict = json!({"pod security": 403, "priority": 2, "limit range": 403, "quota": 403, "node": false, "token": 401,
        "role": 403, "policy": 422, "param": 422, "webhook": 500, "default": 2, "openapi": 2});
    settles(&token, strict);
}
