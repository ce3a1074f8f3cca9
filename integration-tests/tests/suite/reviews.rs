//! Every kind of webhook sends this server and the stock Go server the same odd responses, and both must act alike.
//! The responses are generated from a valid one, by changing each of its members in turn.

use std::{
    collections::HashMap,
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use integration_tests::{Answer, Etcd, Server, Webhook, send};
use serde_json::{Value, json};

use crate::stored_objects::go::Go;

/// A kind of webhook.
struct Review {
    /// The webhook's path.
    name: &'static str,
    /// A valid response, which puts `seen` into the outcome. `$UID` and `$OBJECT` are filled in from the request.
    valid: Value,
    /// Where to post a request that calls the webhook.
    path: &'static str,
    /// That request. `$N` differs each time, so that no cache answers.
    request: Value,
}

fn reviews() -> [Review; 5] {
    let status = json!({"status": "Success", "message": "m", "reason": "r", "code": 403, "details": {"name": "n"}});
    let user = json!({"username": "seen", "uid": "1", "groups": ["g"], "extra": {"k": ["v"]}});
    let patch = br#"[{"op":"add","path":"/data","value":{"a":"seen"}}]"#.to_vec();
    [
        Review {
            name: "/admission",
            valid: json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
                "request": {"uid": "u", "operation": "CREATE", "object": {}},
                "response": {"uid": "$UID", "allowed": true, "status": status, "patch": patch, "patchType": "JSONPatch",
                    "warnings": ["w"], "auditAnnotations": {"k": "v"}}}),
            path: "/api/v1/namespaces/default/configmaps?dryRun=All",
            request: json!({"metadata": {"name": "c", "labels": {"hook": "yes"}}}),
        },
        Review {
            name: "/conversion",
            valid: json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview",
                "response": {"uid": "$UID", "result": status, "convertedObjects": ["$OBJECT"]}}),
            path: "/apis/a.test/v2/ws?dryRun=All",
            request: json!({"apiVersion": "a.test/v2", "kind": "W", "metadata": {"name": "w"}, "data": "seen"}),
        },
        Review {
            name: "/token",
            valid: json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "metadata": {"name": "n"},
                "spec": {"token": "t"}, "status": {"authenticated": true, "user": user, "error": "e"}}),
            path: "/apis/authentication.k8s.io/v1/tokenreviews",
            request: json!({"spec": {"token": "t$N"}}),
        },
        Review {
            name: "/access",
            valid: json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": {"user": "u"},
                "status": {"allowed": true, "denied": false, "reason": "seen", "evaluationError": "e"}}),
            path: "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            request: json!({"spec": {"user": "u$N", "nonResourceAttributes": {"verb": "get", "path": "/x"}}}),
        },
        Review {
            name: "/image",
            valid: json!({"apiVersion": "imagepolicy.k8s.io/v1alpha1", "kind": "ImageReview",
                "spec": {"containers": [{"image": "i"}]},
                "status": {"allowed": false, "reason": "seen", "auditAnnotations": {"k": "v"}}}),
            path: "/api/v1/namespaces/default/pods?dryRun=All",
            request: json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i$N"}]}}),
        },
    ]
}

/// Returns copies of a value in which one member or first item, at any depth, is replaced, removed or capitalized.
fn variants(value: &Value) -> Vec<Value> {
    let odd = json!([null, true, 1, 1.5, "", "x", "W1\n0=", [], [null], [256], {}, {"k": 1}]);
    let changed = |inner: &Value| [odd.as_array().expect("a list").clone(), variants(inner)].into_iter().flatten();
    let mut all = Vec::new();
    if let Some([first, rest @ ..]) = value.as_array().map(Vec::as_slice) {
        all.extend(changed(first).map(|first| [first].into_iter().chain(rest.iter().cloned()).collect::<Value>()));
    }
    for (key, inner) in value.as_object().into_iter().flatten() {
        let mut others = value.clone();
        others.as_object_mut().expect("an object").remove(key);
        let with = |key: &str, member: Value| {
            let mut copy = others.clone();
            copy[key] = member;
            copy
        };
        all.extend(changed(inner).map(|member| with(key, member)));
        all.extend([with(&key.to_uppercase(), inner.clone()), others.clone()]);
    }
    all
}

/// Returns the bodies to try: the variants, and the valid response in other forms.
fn bodies(valid: &Value) -> Vec<String> {
    let text = valid.to_string();
    let members = &text[1..text.len() - 1];
    let forms = [
        format!("---\n{text}\n"),
        format!(" \n{text}\n"),
        format!("{text}{text}"),
        format!("[{text}]"),
        format!(r#"{{{members},"response":{{}},"status":{{}}}}"#),
        format!(r#"{{{members},"kind":"Status"}}"#),
        format!(r#"{{{members},"apiVersion":"a/b/c"}}"#),
    ];
    let others = ["null", "{}", " ", "{", "<html>"].map(String::from);
    variants(valid).iter().map(Value::to_string).chain(forms).chain(others).collect()
}

/// The body that each path answers with, and the UID of the latest request.
#[derive(Default)]
struct Script {
    bodies: HashMap<&'static str, String>,
    uid: String,
}

fn respond(script: &Mutex<Script>, path: &str, review: &Value) -> Answer {
    let mut script = script.lock().expect("not poisoned");
    let request = &review["request"];
    script.uid = request["uid"].as_str().unwrap_or("$UID").to_owned();
    let mut object = request["objects"][0].clone();
    object["apiVersion"] = request["desiredAPIVersion"].clone();
    let body = script.bodies.get(path).map_or("{}", String::as_str);
    Answer::Raw(200, body.replace("$UID", &script.uid).replace("\"$OBJECT\"", &object.to_string()))
}

/// Writes the files of the webhooks that flags configure, and returns those flags.
fn flags(dir: &Path, webhook: &Webhook) -> Vec<String> {
    let write = |name: &str, content: Value| {
        fs::write(dir.join(name), content.to_string()).expect("written");
        dir.join(name).display().to_string()
    };
    let kubeconfig = |name: &str, authority: Value| {
        let server = format!("https://127.0.0.1:{}/{name}", webhook.port());
        let cluster = json!({"name": "c", "cluster": {"server": server, "certificate-authority-data": authority}});
        let contexts = json!([{"name": "x", "context": {"cluster": "c"}}]);
        write(name, json!({"clusters": [cluster], "contexts": contexts, "current-context": "x"}))
    };
    // Each kubeconfig has another form of bytes.
    let (head, tail) = webhook.bundle().split_at(76);
    let token = kubeconfig("token", format!("{head}\r\n{tail}\n").into());
    let access = kubeconfig("access", webhook.authority().into_bytes().into());
    let image = json!({"imagePolicy": {"kubeConfigFile": kubeconfig("image", webhook.bundle().into())}});
    let admission = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": "ImagePolicyWebhook", "configuration": image}]});
    vec![
        format!("--authentication-token-webhook-config-file={token}"),
        format!("--authorization-webhook-config-file={access}"),
        format!("--admission-control-config-file={}", write("admission", admission)),
        "--authentication-token-webhook-version=v1".into(),
        "--authorization-webhook-version=v1".into(),
        "--authorization-mode=Webhook".into(),
        "--api-audiences=a.test".into(),
        "--enable-admission-plugins=ImagePolicyWebhook".into(),
        "--disable-admission-plugins=ServiceAccount".into(),
        "--runtime-config=imagepolicy.k8s.io/v1alpha1=true".into(),
    ]
}

/// Registers the admission and conversion webhooks.
fn register(port: u16, webhook: &Webhook) {
    let config = |path: &str| json!({"url": format!("https://127.0.0.1:{}{path}", webhook.port()), "caBundle": webhook.bundle()});
    let hook = json!({"name": "m.a.test", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": config("/admission"), "objectSelector": {"matchLabels": {"hook": "yes"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}]});
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let versions =
        ["v1", "v2"].map(|name| json!({"name": name, "served": true, "storage": name == "v1", "schema": schema}));
    let conversion = json!({"clientConfig": config("/conversion"), "conversionReviewVersions": ["v1"]});
    let spec = json!({"group": "a.test", "scope": "Cluster", "names": {"plural": "ws", "kind": "W"},
        "versions": versions, "conversion": {"strategy": "Webhook", "webhook": conversion}});
    for (path, object) in [
        (
            "admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
            json!({"metadata": {"name": "m"}, "webhooks": [hook]}),
        ),
        ("apiextensions.k8s.io/v1/customresourcedefinitions", json!({"metadata": {"name": "ws.a.test"}, "spec": spec})),
    ] {
        let made = send(port, "POST", &format!("/apis/{path}"), "application/json", object.to_string().as_bytes());
        let made = made.expect("an answer");
        assert_eq!(made.status, 201, "{}", made.text());
    }
}

/// Calls a webhook through a server, and returns what the client sees of its response.
fn outcome(port: u16, review: &Review, number: usize, script: &Mutex<Script>) -> String {
    let request = review.request.to_string().replace("$N", &number.to_string());
    let reply = send(port, "POST", review.path, "application/json", request.as_bytes()).expect("an answer");
    let warnings: Vec<_> = reply.headers.iter().filter(|(name, _)| name == "warning").collect();
    let body = reply.json();
    let seen = ["message", "reason", "data", "status"].map(|key| body[key].to_string()).join(" ");
    let seen = seen.replace(&script.lock().expect("not poisoned").uid, "$UID");
    // The rest of that message is a line of Go's source, which changes with each release.
    format!("{} {warnings:?} {}", reply.status, seen.split(" in scheme ").next().unwrap_or_default())
}

/// Returns whether two outcomes differ only as differential/README.md says of responses.
fn is_documented(ours: &str, go: &str) -> bool {
    let verdict = |outcome: &str| (outcome[..3].to_owned(), outcome.contains("seen"));
    let is_worded_apart = ours.contains("of type []uint8") || ours.contains("converting (v1.Status) to");
    (is_worded_apart && verdict(ours) == verdict(go)) || ours.replace(r#"{"k":[]}"#, r#"{"k":null}"#) == go
}

#[test]
#[ignore = "takes minutes; `make interop` runs it"]
fn responses_are_read_as_go_reads_them() {
    let script = Arc::new(Mutex::new(Script::default()));
    let webhook = Webhook::serve(&["127.0.0.1"], {
        let script = script.clone();
        move |path, review| respond(&script, path, &review)
    });
    let (mut ours, etcd) = (Server::prepare(), Etcd::start());
    ours.set_version("1.36"); // the nearest to the Go server
    let flags = flags(ours.dir(), &webhook);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    ours.set_arguments(&flags);
    ours.run();
    let go = Go::start(None, &etcd, &[&["--authorization-mode=RBAC"][..], &flags[..]].concat());
    let ports = [ours.port(), go.port()];
    ports.iter().for_each(|port| register(*port, &webhook));
    let (mut number, mut differences) = (0, Vec::new());
    for review in reviews() {
        let mut outcomes = |body: &str| {
            script.lock().expect("not poisoned").bodies.insert(review.name, body.to_owned());
            number += 1;
            ports.map(|port| outcome(port, &review, number, &script))
        };
        let (valid, since) = (review.valid.to_string(), Instant::now());
        while let Some(seen) = outcomes(&valid).iter().find(|seen| !seen.contains("seen")) {
            assert!(since.elapsed() < Duration::from_secs(30), "{}: {seen}", review.name);
            std::thread::sleep(Duration::from_millis(50));
        }
        for body in bodies(&review.valid) {
            let [ours, go] = outcomes(&body);
            // Differs: of two responses in one ConversionReview, the last counts.
            let is_refused = review.name == "/conversion" && body.contains(r#","response":{},"status":{}"#);
            if is_refused {
                assert!(ours.contains("expected response.uid"), "{ours}");
            } else if ours != go && !is_documented(&ours, &go) {
                differences.push(format!("{body}\n  ours: {ours}\n  Go:   {go}"));
            }
        }
    }
    assert!(differences.is_empty(), "{} of {number} differ:\n{}", differences.len(), differences.join("\n"));
}
