//! What `--migrate-custom-resources` stores, audits and reports. `make safeguards` has its generated cases.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicIsize, Ordering::SeqCst},
};

use integration_tests::{Answer, Etcd, Reply, Server, Webhook, crd, send};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::kube_rs;

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ws.a.test";

fn version(name: &str, is_stored: bool, fields: &Value) -> Value {
    let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    json!({"name": name, "served": true, "storage": is_stored, "schema": {"openAPIV3Schema": schema}})
}

/// Starts a server that audits the updates of a kind with these fields in v1.
fn start(fields: &Value) -> Server {
    start_with(fields, &[])
}

fn start_with(fields: &Value, flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    let rule = json!({"level": "RequestResponse", "verbs": ["update"], "resources": [{"group": "a.test"}]});
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]});
    let (file, log) = (server.dir().join("policy.json"), server.dir().join("audit.log"));
    std::fs::write(&file, policy.to_string()).expect("the policy is written");
    let (file, log) =
        (format!("--audit-policy-file={}", file.display()), format!("--audit-log-path={}", log.display()));
    server.set_arguments(&[&["--migrate-custom-resources", &file, &log], flags].concat());
    server.run();
    server.made(CRDS, crd::definition("ws.a.test", "W", "Namespaced", &[version("v1", true, fields)]));
    server
}

fn store_in_v2(server: &Server, old: &Value, new: &Value, webhook: Option<&Webhook>) {
    let reply = try_store_in_v2(server, old, new, webhook);
    assert_eq!(reply.status, 200, "{}", reply.text());
}

fn try_store_in_v2(server: &Server, old: &Value, new: &Value, webhook: Option<&Webhook>) -> Reply {
    let conversion = webhook.map(|webhook| {
        let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
        json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}})
    });
    let spec = json!({"versions": [version("v1", false, old), version("v2", true, new)], "conversion": conversion});
    server.request("PATCH", CRD, Some(&json!({"spec": spec})))
}

/// Starts a webhook that converts each spec, to v2 if it is given `true`. It fails on objects named `bad`.
fn converting(convert: fn(&Value, bool) -> Value) -> Webhook {
    Webhook::start(&["127.0.0.1"], move |review| {
        if review["request"]["objects"][0]["metadata"]["name"] == "bad" {
            return Answer::Raw(500, "no".to_owned());
        }
        Answer::Json(kube_rs::convert(&review, |mut object, to| {
            (object["spec"], object["apiVersion"]) = (convert(&object["spec"], to.ends_with("v2")), to.into());
            object
        }))
    })
}

/// Omits and respells values as Go's types do.
fn typed(spec: &Value) -> Value {
    let members = spec.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null() && **value != false);
    members.map(|(name, value)| (name.clone(), if value == "90s" { json!("1m30s") } else { value.clone() })).collect()
}

fn path(version: &str, name: &str) -> String {
    format!("/apis/a.test/{version}/namespaces/default/ws/{name}")
}

fn get(server: &Server, name: &str) -> Value {
    server.request("GET", &path("v2", name), None).json()
}

fn apply(server: &Server, version: &str, name: &str, manager: &str, spec: Value) -> Reply {
    let object =
        json!({"apiVersion": format!("a.test/{version}"), "kind": "W", "metadata": {"name": name}, "spec": spec});
    let path = format!("{}?fieldManager={manager}", path(version, name));
    send(server.port(), "PATCH", &path, "application/apply-patch+yaml", object.to_string().as_bytes()).expect("a reply")
}

fn change_versions(server: &Server, change: impl FnOnce(&mut Vec<Value>)) {
    let mut versions = server.request("GET", CRD, None).json()["spec"]["versions"].take();
    change(versions.as_array_mut().expect("versions"));
    let reply = server.request("PATCH", CRD, Some(&json!({"spec": {"versions": versions}})));
    assert_eq!(reply.status, 200, "{}", reply.text());
}

/// Stops serving v1, and waits until an object's managers have left it.
fn retire_v1(server: &Server, name: &str) {
    change_versions(server, |versions| versions[0]["served"] = false.into());
    server.in_the_end("the managers are moved", || manager_version(server, name) == "a.test/v2");
}

fn manager_version(server: &Server, name: &str) -> Value {
    get(server, name)["metadata"]["managedFields"][0]["apiVersion"].take()
}

fn condition(definition: &mut Value) -> &mut Value {
    let all = definition["status"]["conditions"].as_array_mut().expect("conditions");
    all.iter_mut().find(|found| found["type"] == "StorageMigrated").expect("the condition")
}

/// Waits for a condition of the current generation with this reason, and returns its message.
fn wait_for(server: &Server, reason: &str) -> String {
    let message = || {
        let definition = server.request("GET", CRD, None).json();
        let found = definition["status"]["conditions"].as_array()?.iter().find(|found| found["reason"] == reason)?;
        if found["observedGeneration"] != definition["metadata"]["generation"] {
            return None;
        }
        found["message"].as_str().map(str::to_owned)
    };
    server.in_the_end(reason, || message().is_some());
    message().expect("the condition stays")
}

#[test]
fn stored_value_is_audited() {
    let text = json!({"type": "string"});
    let old = json!({"size": text, "debug": text});
    let server = start(&old);
    apply(&server, "v1", "a", "git", json!({"size": "big", "debug": "on"}));
    let frozen = json!({"type": "string", "x-kubernetes-validations": [{"rule": "self != oldSelf"}]});
    let new = json!({"size": frozen, "debug": text, "mode": {"type": "string", "default": "safe"}});
    store_in_v2(&server, &old, &new, None);
    let event = || {
        let log = std::fs::read_to_string(server.dir().join("audit.log")).ok()?;
        let mut events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.find(|event| event["responseStatus"]["code"] == 200)
    };
    server.in_the_end("the write is audited", || event().is_some());
    let (event, object) = (event().expect("an event"), get(&server, "a"));
    assert_eq!((&event["responseObject"], &event["requestObject"]["spec"]), (&object, &object["spec"]));
    assert_eq!(event["user"]["username"], "system:apiserver");
    assert_eq!(event["requestURI"], path("v2", "a"));
    assert_eq!(object["metadata"]["generation"], 1);
    let edited = apply(&server, "v2", "a", "git", json!({"size": "small"})).json();
    assert_eq!(edited["spec"], json!({"size": "small", "mode": "safe"}));
}

#[test]
fn concurrent_update_survives() {
    let (release, released) = oneshot::channel();
    let (released, held) = (Mutex::new(Some(released)), Arc::new(Mutex::new(Value::Null)));
    let first = held.clone();
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        let answer = kube_rs::convert(&review, |mut object, to| {
            object["apiVersion"] = to.into();
            object
        });
        let Some(released) = released.lock().expect("a lock").take() else { return Answer::Json(answer) };
        *first.lock().expect("a lock") = answer;
        Answer::Later(released)
    });
    let fields = json!({"size": {"type": "string"}});
    let server = start(&fields);
    apply(&server, "v1", "a", "git", json!({"size": "big"}));
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    server.in_the_end("the migration has read it", || !held.lock().expect("a lock").is_null());
    assert_eq!(apply(&server, "v1", "a", "git", json!({"size": "small"})).status, 200);
    release.send(held.lock().expect("a lock").take()).expect("the webhook waits");
    wait_for(&server, "MigrationSucceeded");
    assert_eq!(get(&server, "a")["spec"]["size"], "small");
}

#[test]
fn obstacles_are_named_and_passed() {
    let old = json!({"on": {"type": "boolean"}, "hold": {"type": "string"}});
    let (server, webhook) = (start(&old), converting(|spec, _| typed(spec)));
    for (name, on) in [("bad", true), ("off", false), ("plain", true)] {
        apply(&server, "v1", name, "git", json!({"on": on, "hold": "90s"}));
    }
    let new = json!({"on": {"type": "boolean", "default": true}, "hold": {"type": "string"}});
    store_in_v2(&server, &old, &new, Some(&webhook));
    let message = wait_for(&server, "FieldsWouldBeLost");
    for part in [
        "1 of 3 objects lose spec.on (such as default/off)",
        "`kubectl patch ws.v1.a.test off -n default --type=merge -p '{}'`",
        "1 of 3 objects cannot be migrated: default/bad (conversion webhook",
    ] {
        assert!(message.contains(part), "{message}");
    }
    assert_eq!(server.request("GET", &path("v1", "plain"), None).json()["spec"]["hold"], "1m30s");
    assert_eq!(server.request("GET", &path("v1", "off"), None).json()["spec"]["on"], false);

    server.request("PATCH", &path("v1", "off"), Some(&json!({})));
    retire_v1(&server, "off");
    wait_for(&server, "MigrationFailed");
}

#[test]
fn shared_respelled_field_still_applies() {
    let fields = json!({"on": {"type": "boolean"}, "hold": {"type": "string"}, "size": {"type": "string"}});
    let (server, webhook) = (start(&fields), converting(|spec, _| typed(spec)));
    let spec = json!({"on": false, "hold": "90s", "size": "big"});
    let apply_both =
        |version| ["git", "helm"].map(|manager| apply(&server, version, "a", manager, spec.clone()).status);
    assert_eq!(apply_both("v1"), [201, 200]);
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    assert_eq!(apply(&server, "v2", "a", "git", json!({"size": "small"})).status, 409);
    assert_eq!(apply_both("v2"), [200, 200]);
}

#[test]
fn new_struct_keeps_separate_owners() {
    let old = json!({"host": {"type": "string"}, "port": {"type": "integer"}});
    let webhook = converting(|spec, is_up| {
        let peer = if is_up { spec } else { &spec["peer"] };
        match peer.get("host") {
            None => json!({}),
            Some(_) if is_up => json!({"peer": peer}),
            Some(_) => peer.clone(),
        }
    });
    let server = start(&old);
    apply(&server, "v1", "a", "git", json!({"host": "one"}));
    apply(&server, "v1", "a", "helm", json!({"port": 80}));
    store_in_v2(&server, &old, &json!({"peer": {"type": "object", "properties": old}}), Some(&webhook));
    retire_v1(&server, "a");
    assert_eq!(apply(&server, "v2", "a", "helm", json!({"peer": {"host": "other", "port": 80}})).status, 409);
    assert_eq!(apply(&server, "v2", "a", "helm", json!({"peer": {"port": 81}})).status, 200);
}

#[test]
fn undeclared_result_spares_appliers() {
    let (old, new) = (json!({"colour": {"type": "string"}}), json!({"color": {"type": "string"}}));
    let webhook = converting(|spec, is_up| {
        let value = &spec[if is_up { "colour" } else { "color" }];
        typed(&json!({"colour": value, "color": value}))
    });
    let server = start(&old);
    apply(&server, "v1", "a", "git", json!({"colour": "red"}));
    store_in_v2(&server, &old, &new, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    assert_eq!(apply(&server, "v1", "a", "git", json!({"colour": "red"})).status, 200);
}

/// Stores one object for each kind of zero in `spec.v.KIND`, and changes the CRD to the versions that `versions` makes of
/// that schema. Protection and the migration must both find that exactly the objects `lost` lose a field.
fn check_zeros(versions: fn(Value) -> [Value; 2], convert: fn(&Value, bool) -> Value, lost: &[&str]) {
    let text = json!({"type": "string"});
    let zeros = [
        ("bool", json!({"type": "boolean"}), json!(false)),
        ("int", json!({"type": "integer"}), json!(0)),
        ("list", json!({"type": "array", "items": text}), json!([])),
        ("map", json!({"type": "object", "additionalProperties": text}), json!({})),
        ("struct", json!({"type": "object", "properties": {"note": text}}), json!({})),
        ("text", text, json!("")),
    ];
    let fields: Value = zeros.iter().map(|(name, schema, _)| (*name, schema.clone())).collect();
    let fields = json!({"v": {"type": "object", "properties": fields}});
    let server = start(&fields);
    for (name, _, zero) in zeros {
        assert_eq!(apply(&server, "v1", name, "git", json!({"v": {name: zero}})).status, 201);
    }
    let protect = |value: &str| {
        let patch = json!({"metadata": {"annotations": {"kube-apiserver/protect-objects": value}}});
        assert_eq!(server.request("PATCH", CRD, Some(&patch)).status, 200);
    };
    let webhook = converting(convert);
    let [old, new] = versions(fields);
    protect("true");
    let refusal = try_store_in_v2(&server, &old, &new, Some(&webhook));
    assert_eq!(refusal.status, 403, "{}", refusal.text());
    for name in ZEROS {
        assert_eq!(refusal.text().contains(&format!("spec.v.{name}")), lost.contains(&name), "{}", refusal.text());
    }
    protect("false");
    store_in_v2(&server, &old, &new, Some(&webhook));
    let message = wait_for(&server, "FieldsWouldBeLost");
    assert!(message.contains(&format!("Left alone: default/{}.", lost.join(", default/"))), "{message}");
}

const ZEROS: [&str; 6] = ["bool", "int", "list", "map", "struct", "text"];

#[test]
fn pruned_zero_is_lost() {
    check_zeros(|old| [old, json!({"v": {"type": "object"}})], |spec, _| spec.clone(), &ZEROS);
}

#[test]
fn renamed_and_pruned_zero_is_lost() {
    // It is no excuse that the webhook would have omitted it on the way back.
    let rename = |spec: &Value, is_up| if is_up { json!({"w": spec["v"]}) } else { json!({"v": {}}) };
    check_zeros(|old| [old, json!({"w": {"type": "object"}})], rename, &ZEROS);
}

#[test]
fn hidden_zero_is_lost() {
    check_zeros(|new| [json!({"v": {"type": "object"}}), new], |spec, _| spec.clone(), &ZEROS);
}

#[test]
fn zero_of_a_forgotten_field_is_lost() {
    check_zeros(|both| [both.clone(), both], |_, _| json!({"v": {}}), &ZEROS);
}

#[test]
fn zero_without_a_new_field_is_lost() {
    check_zeros(|old| [old, json!({"v": {"type": "object"}})], |_, _| json!({"v": {}}), &ZEROS);
}

#[test]
fn any_zero_but_a_struct_may_be_omitted() {
    let rename = |spec: &Value, is_up| {
        let (from, to) = if is_up { ("v", "w") } else { ("w", "v") };
        let zeros = [json!(false), json!(0), json!([]), json!({}), json!("")];
        let mut members = spec[from].as_object().cloned().unwrap_or_default();
        members.retain(|_, value| !zeros.contains(value));
        json!({to: members})
    };
    check_zeros(|old| [old.clone(), json!({"w": old["v"]})], rename, &["struct"]);
}

#[test]
fn clients_of_both_versions_keep_working() {
    let map = json!({"type": "object", "additionalProperties": {"type": "string"}});
    let defaulted = json!({"type": "string", "default": "x"});
    let server = start(&json!({"selector": map, "tags": map}));
    let old = json!({"selector": map, "tags": map, "legacy": defaulted});
    let mut new = json!({"selector": map, "tags": map, "mode": defaulted});
    new["selector"]["x-kubernetes-map-type"] = "atomic".into();
    let fields = ["selector", "tags"];
    for field in fields {
        for client in ["v1", "v2", "later"] {
            apply(
                &server,
                "v1",
                &format!("{field}-{client}"),
                "git",
                json!({field: {"app": "shop", "track": "canary"}}),
            );
        }
    }
    store_in_v2(&server, &old, &new, None);
    wait_for(&server, "MigrationSucceeded");
    let check = |version: &str, client: &str| {
        for field in fields {
            let name = format!("{field}-{client}");
            server.request("PATCH", &path(version, &name), Some(&json!({"metadata": {"labels": {"seen": "yes"}}})));
            let spec = json!({field: {"app": "store"}});
            assert_eq!(apply(&server, version, &name, "helm", spec.clone()).status, 409, "{name}");
            let applied = apply(&server, version, &name, "git", spec.clone());
            assert_eq!(applied.json()["spec"][field], spec[field], "{}", applied.text());
        }
    };
    check("v1", "v1");
    check("v2", "v2");
    change_versions(&server, |versions| drop(versions.remove(0)));
    wait_for(&server, "MigrationSucceeded");
    check("v2", "later");
}

#[test]
#[ignore = "needs etcd"]
fn late_write_is_migrated() {
    const KEY: &str = "/registry/a.test/ws/default/a";
    let etcd = Etcd::start();
    let fields = json!({"size": {"type": "string"}});
    let server = start_with(&fields, &[&format!("--etcd-servers={}", etcd.url())]);
    assert_eq!(apply(&server, "v1", "a", "git", json!({"size": "big"})).status, 201);
    let in_v1 = etcd.get(KEY).expect("stored");
    store_in_v2(&server, &fields, &fields, None);
    wait_for(&server, "MigrationSucceeded");

    etcd.put(KEY, String::from_utf8_lossy(&in_v1).replace(r#""size""#, r#""other""#).as_bytes());
    wait_for(&server, "FieldsWouldBeLost");
    assert_eq!(server.request("GET", CRD, None).json()["status"]["storedVersions"], json!(["v1", "v2"]));
    etcd.put(KEY, &in_v1);
    change_versions(&server, |versions| versions[0]["served"] = false.into());
    wait_for(&server, "MigrationSucceeded");

    change_versions(&server, |versions| drop(versions.remove(0)));
    wait_for(&server, "MigrationSucceeded");
    etcd.put(KEY, &in_v1);
    server.in_the_end("it is rewritten", || etcd.get(KEY).as_ref() != Some(&in_v1));
    assert_eq!(get(&server, "a")["spec"]["size"], "big");
}

#[test]
fn condition_quotes_no_content() {
    let text = json!({"type": "string"});
    let old = json!({"password": text, "refused": text, "users": {"type": "object", "additionalProperties": text}});
    let server = start(&old);
    apply(&server, "v1", "key", "git", json!({"users": {"swordfish": "yes"}}));
    apply(&server, "v1", "type", "git", json!({"password": "swordfish"}));
    apply(&server, "v1", "echo", "git", json!({"refused": "swordfish"}));
    let webhook =
        Webhook::start(&["127.0.0.1"], |review| match review["request"]["objects"][0]["spec"].get("refused") {
            Some(value) => Answer::Raw(500, value.to_string()),
            None => unchanged(&review),
        });
    let new = json!({"password": {"type": "array", "items": text}, "refused": text, "users": {"type": "object"}});
    store_in_v2(&server, &old, &new, Some(&webhook));
    let message = wait_for(&server, "FieldsWouldBeLost");
    assert!(message.contains("spec.users.*") && message.contains("2 of 3 objects cannot"), "{message}");
    assert!(!message.contains("swordfish") && server.log().contains("spec.users.swordfish"), "{message}");
}

fn unchanged(review: &Value) -> Answer {
    Answer::Json(kube_rs::convert(review, |mut object, to| {
        object["apiVersion"] = to.into();
        object
    }))
}

#[test]
fn refused_probe_is_no_failure() {
    let (old, new) = (json!({"v1": {"type": "string"}}), json!({"v2": {"type": "string"}}));
    let server = start(&old);
    apply(&server, "v1", "a", "git", json!({"v1": "big"}));
    let webhook = Webhook::start(&["127.0.0.1"], |review| {
        let spec = &review["request"]["objects"][0]["spec"];
        let Some(size) = spec.get("v1").or(spec.get("v2")) else { return Answer::Raw(500, "no size".to_owned()) };
        Answer::Json(kube_rs::convert(&review, |mut object, to| {
            (object["spec"], object["apiVersion"]) = (json!({to.trim_start_matches("a.test/"): size}), to.into());
            object
        }))
    });
    store_in_v2(&server, &old, &new, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    let removal = json!({"spec": {"versions": [version("v2", true, &new)]}});
    let removal = server.request("PATCH", &format!("{CRD}?dryRun=All"), Some(&removal));
    assert!(removal.headers.iter().any(|(_, text)| text.contains("field managers may still be in v1")));
    retire_v1(&server, "a");
    let metrics = server.request("GET", "/metrics", None).text();
    let calls = Vec::from_iter(metrics.lines().filter(|line| line.starts_with("apiserver_conversion_webhook_request")));
    assert!(
        !calls.is_empty() && calls.iter().all(|line| line.contains("success") || line.ends_with(" 0")),
        "{calls:?}"
    );
    assert_eq!(apply(&server, "v2", "a", "git", json!({"v2": "small"})).status, 200);
}

#[test]
#[ignore = "slow"]
fn hung_webhooks_block_no_other_definition() {
    const HUNG: usize = 6;
    let fields = json!({"size": {"type": "string"}});
    let server = start(&fields);
    let webhook = Webhook::start(&["127.0.0.1"], |_| Answer::Hang);
    let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
    for group in (0..HUNG).map(|i| format!("hung{i}.test")) {
        let mut spec = server.request("GET", CRD, None).json()["spec"].take();
        spec["group"] = json!(group);
        server.made(CRDS, json!({"metadata": {"name": format!("ws.{group}")}, "spec": spec}));
        let object = json!({"apiVersion": format!("{group}/v1"), "kind": "W", "metadata": {"generateName": "w"}});
        for _ in 0..30 {
            server.made(&format!("/apis/{group}/v1/namespaces/default/ws"), object.clone());
        }
        let spec = json!({"versions": [version("v1", false, &fields), version("v2", true, &fields)], "conversion":
            {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}}});
        assert_eq!(server.request("PATCH", &format!("{CRDS}/ws.{group}"), Some(&json!({"spec": spec}))).status, 200);
    }
    server.in_the_end("they hang", || webhook.calls() >= 4 * HUNG);
    store_in_v2(&server, &fields, &fields, None);
    wait_for(&server, "MigrationSucceeded");
}

#[test]
fn new_webhook_does_not_excuse_its_own_loss() {
    let text = json!({"type": "string"});
    let (fields, more) = (json!({"size": text}), json!({"size": text, "note": text}));
    let server = start_with(&fields, &["--protect-custom-resources", "--migrate-custom-resources=false"]);
    apply(&server, "v1", "a", "git", json!({"size": "big"}));
    let (faithful, lossy) = (converting(|spec, _| spec.clone()), converting(|_, _| json!({})));
    store_in_v2(&server, &fields, &fields, Some(&faithful));
    let refusal = try_store_in_v2(&server, &fields, &more, Some(&lossy));
    assert!(refusal.status == 403 && refusal.text().contains("lose spec.size"), "{}", refusal.text());
}

#[test]
fn additive_change_needs_no_webhook() {
    let text = json!({"type": "string"});
    let mut open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let fields = json!({"size": text, "replicas": {"type": "integer", "default": 1}, "extra": open});
    let server = start_with(&fields, &["--protect-custom-resources", "--migrate-custom-resources=false"]);
    let webhook = Webhook::start(&["127.0.0.1"], |_| Answer::Raw(503, "stopped".to_owned()));
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    assert_eq!(apply(&server, "v2", "a", "git", json!({"size": "big"})).status, 201);
    let defaulted = json!({"type": "string", "default": "x"});
    open["properties"] = json!({"note": text});
    let size = json!({"type": "string", "description": "How large it is.", "default": ""});
    let more = json!({"size": size, "replicas": {"type": "integer"}, "extra": open, "zone": defaulted});
    let mut overriding = more.clone();
    overriding["size"] = defaulted;
    let v2 = version("v2", true, &more);
    for (versions, status) in [
        (json!([version("v1", false, &more), v2]), 200),
        (json!([version("v1", false, &json!({"zone": text})), v2]), 403),
        (json!([version("v1", false, &overriding), v2]), 403),
        (json!([version("v1", false, &more), v2, version("v3", false, &more)]), 403),
        (json!([version("v1", true, &more), version("v2", false, &more)]), 403),
    ] {
        let config = json!({"caBundle": null, "url": format!("https://127.0.0.1:{}/moved", webhook.port())});
        let spec = json!({"versions": versions, "conversion": {"webhook": {"clientConfig": config}}});
        let reply = server.request("PATCH", &format!("{CRD}?dryRun=All"), Some(&json!({"spec": spec})));
        assert_eq!(reply.status, status, "{versions}: {}", reply.text());
    }
}

#[test]
fn additive_change_asks_running_webhook() {
    let fields = json!({"size": {"type": "string"}});
    let server = start_with(&fields, &["--protect-custom-resources", "--migrate-custom-resources=false"]);
    let webhook = converting(|spec, _| json!({"size": spec.get("class").unwrap_or(&spec["size"])}));
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    assert_eq!(apply(&server, "v2", "a", "git", json!({"size": "big"})).status, 201);
    let more = json!({"size": {"type": "string"}, "class": {"type": "string", "default": "small"}});
    let change = json!({"spec": {"versions": [version("v1", false, &more), version("v2", true, &fields)]}});
    server.in_the_end("the loss is refused", || {
        let reply = server.request("PATCH", &format!("{CRD}?dryRun=All"), Some(&change));
        reply.status == 403 && reply.text().contains("lose spec.size")
    });
}

#[test]
fn old_errors_excuse_only_themselves() {
    let (text, short) = (json!({"type": "string"}), json!({"type": "string", "maxLength": 1}));
    let item = |a: &Value, rules: &[&str]| {
        let rules = Vec::from_iter(rules.iter().map(|rule| json!({"rule": rule})));
        json!({"type": "object", "properties": {"a": a, "b": text}, "x-kubernetes-validations": rules})
    };
    let (plain, rule, other) = (item(&text, &[]), "has(self.b)", "self.a == 'new'");
    let list = json!({"type": "array", "items": plain});
    let mut keyed = list.clone();
    keyed["items"]["required"] = json!(["b"]);
    keyed["x-kubernetes-list-type"] = "map".into();
    keyed["x-kubernetes-list-map-keys"] = json!(["b"]);
    let cases = [
        ("hidden", item(&short, &[]), item(&short, &[rule]), true),
        ("second", item(&text, &[rule]), item(&text, &[rule, other]), true),
        ("revealed", item(&short, &[rule]), item(&text, &[rule]), false),
        ("reworded", item(&text, &[rule]), item(&text, &["true == has(self.b)"]), false),
        ("keyless", keyed, list.clone(), false),
    ];
    let server =
        start(&json!({"hidden": plain, "second": plain, "revealed": plain, "reworded": plain, "keyless": list}));
    let (mut old, mut new) = (json!({}), json!({}));
    for (name, before, after, _) in cases.clone() {
        let value = if after == list { json!([{"a": "old"}]) } else { json!({"a": "old"}) };
        let statuses = ["git", "helm"].map(|manager| apply(&server, "v1", name, manager, json!({name: value})).status);
        assert_eq!(statuses, [201, 200]);
        (old[name], new[name]) = (before, after);
    }
    store_in_v2(&server, &old, &new, None);
    let message = wait_for(&server, "MigrationFailed");
    for (name, _, _, is_left) in cases {
        assert_eq!(message.contains(name), is_left, "{name}: {message}");
    }
}

#[test]
fn newly_invalid_object_awaits_webhook() {
    let text = json!({"type": "string"});
    let server = start(&json!({"policy": text, "rule": text, "short": text, "count": text}));
    for (name, spec) in [
        ("both", json!({"policy": "old", "short": "too long"})),
        ("enum", json!({"policy": "old"})),
        ("rule", json!({"rule": "old"})),
        ("was-invalid", json!({"short": "too long"})),
        ("was-mistyped", json!({"count": "many"})),
    ] {
        assert_eq!(apply(&server, "v1", name, "git", spec).status, 201);
    }
    let [old, new] = [("old", 3), ("new", 4)].map(|(word, length)| {
        json!({
            "policy": {"type": "string", "enum": [word]},
            "rule": {"type": "string", "x-kubernetes-validations": [{"rule": format!("self == '{word}'")}]},
            "short": {"type": "string", "maxLength": length},
            "count": {"type": "integer"},
        })
    });
    store_in_v2(&server, &old, &new, None);
    let message = wait_for(&server, "MigrationFailed");
    assert!(message.starts_with("3 of 5 objects") && !message.contains("was-"), "{message}");

    let webhook = converting(|spec, is_up| {
        let (from, to) = if is_up { ("old", "new") } else { ("new", "old") };
        serde_json::from_str(&spec.to_string().replace(from, to)).expect("JSON")
    });
    store_in_v2(&server, &old, &new, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    for (name, field) in [("both", "policy"), ("enum", "policy"), ("rule", "rule")] {
        assert_eq!(get(&server, name)["spec"][field], "new");
    }
}

#[test]
fn outage_fails_apply() {
    let text = json!({"type": "string"});
    let (old, new) = (json!({"v1": text, "size": text}), json!({"v2": text, "size": text}));
    let calls_left = Arc::new(AtomicIsize::new(isize::MAX));
    let left = calls_left.clone();
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        if left.fetch_sub(1, SeqCst) <= 0 {
            return Answer::Raw(500, "stopped".to_owned());
        }
        Answer::Json(kube_rs::convert(&review, |mut object, to| {
            if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut)
                && let Some(value) = spec.remove("v1").or_else(|| spec.remove("v2"))
            {
                spec.insert(to.trim_start_matches("a.test/").to_owned(), value);
            }
            object["apiVersion"] = to.into();
            object
        }))
    });
    let server = start(&old);
    store_in_v2(&server, &old, &new, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    for (first, second) in [("v1", "v2"), ("v2", "v1"), ("v1", "v1")] {
        // The outage begins one call later each time, until the apply has ended before it.
        for calls in 0.. {
            let name = format!("{first}-{second}-{calls}");
            assert_eq!(apply(&server, first, &name, "git", json!({first: "red", "size": "big"})).status, 201);
            let withdraw = || apply(&server, second, &name, "git", json!({"size": "big"}));
            calls_left.store(calls, SeqCst);
            let status = withdraw().status;
            let has_failed = calls_left.swap(isize::MAX, SeqCst) < 0;
            assert_eq!(status, if has_failed { 500 } else { 200 }, "{name}");
            assert_eq!(withdraw().json()["spec"], json!({"size": "big"}), "{name}");
            if !has_failed {
                break;
            }
        }
    }
}

#[test]
fn only_unserving_moves_managers() {
    let fields = json!({"size": {"type": "string"}});
    let (server, webhook) = (start(&fields), converting(|spec, _| spec.clone()));
    apply(&server, "v1", "a", "git", json!({"size": "big"}));
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    wait_for(&server, "MigrationSucceeded");
    assert_eq!((webhook.calls(), manager_version(&server, "a")), (2, json!("a.test/v1")));
    retire_v1(&server, "a");

    let succeeded_at = || {
        wait_for(&server, "MigrationSucceeded");
        condition(&mut server.request("GET", CRD, None).json())["lastTransitionTime"].take()
    };
    let before = succeeded_at();
    let conversion = json!({"webhook": {"clientConfig": {"caBundle": null}}});
    assert_eq!(server.request("PATCH", CRD, Some(&json!({"spec": {"conversion": conversion}}))).status, 200);
    assert_eq!(succeeded_at(), before);

    store_in_v2(&server, &fields, &fields, Some(&webhook));
    assert_eq!(succeeded_at(), before);
    // The objects decide whether a pass is due, since a leader may not have seen the CRD's earlier states.
    retire_v1(&server, "a");
    assert_eq!(succeeded_at(), before);
    store_in_v2(&server, &fields, &fields, Some(&webhook));
    assert_eq!(apply(&server, "v1", "b", "git", json!({"size": "big"})).status, 201);
    retire_v1(&server, "b");
}

#[test]
fn condition_survives_older_clients() {
    let fields = json!({"size": {"type": "string"}});
    let server = start(&fields);
    apply(&server, "v1", "a", "git", json!({"size": "big"}));
    store_in_v2(&server, &fields, &fields, None);
    for _ in 0..2 {
        wait_for(&server, "MigrationSucceeded");
        let mut definition = server.request("GET", CRD, None).json();
        condition(&mut definition).as_object_mut().expect("an object").remove("observedGeneration");
        assert_eq!(server.request("PUT", &format!("{CRD}/status"), Some(&definition)).status, 200);
    }
    let mut versions = [version("v1", false, &fields), version("v2", true, &fields)];
    versions[0]["served"] = false.into();
    let mut changed = server.request("PATCH", CRD, Some(&json!({"spec": {"versions": versions}}))).json();
    assert_eq!(changed["metadata"]["generation"], 3);
    assert_eq!(condition(&mut changed)["observedGeneration"], 2);
    server.in_the_end("the managers are moved", || manager_version(&server, "a") == "a.test/v2");
}

#[test]
fn moved_manager_spares_third_version() {
    let old =
        json!({"size": {"type": "string"}, "tags": {"type": "object", "additionalProperties": {"type": "string"}}});
    let mut new = old.clone();
    new["tags"]["x-kubernetes-map-type"] = "atomic".into();
    let server = start(&old);
    apply(&server, "v1", "a", "helm", json!({"size": "big"}));
    store_in_v2(&server, &old, &new, None);
    change_versions(&server, |versions| versions.push(version("v2beta1", false, &old)));
    retire_v1(&server, "a");
    for tags in [json!({"app": "shop", "track": "canary"}), json!({"app": "store"})] {
        assert_eq!(apply(&server, "v2beta1", "a", "git", json!({"tags": tags})).json()["spec"]["tags"], tags);
    }
}

#[test]
fn retiring_a_version_that_stored_nothing_is_reported() {
    let fields = json!({"size": {"type": "string"}});
    for is_removed_at_once in [false, true] {
        let server = start(&fields);
        change_versions(&server, |versions| versions.push(version("v2", false, &fields)));
        assert_eq!(apply(&server, "v2", "a", "git", json!({"size": "big"})).status, 201);
        if is_removed_at_once {
            change_versions(&server, |versions| drop(versions.pop()));
        } else {
            change_versions(&server, |versions| versions[1]["served"] = false.into());
        }
        wait_for(&server, "MigrationSucceeded");
        let object = server.request("GET", &path("v1", "a"), None).json();
        assert!(is_removed_at_once || object["metadata"]["managedFields"][0]["apiVersion"] == "a.test/v1", "{object}");
    }
}

/// Renames `colour` and `weight`, and turns the list `disk` into its one item.
fn reshaped(spec: &Value, is_up: bool) -> Value {
    let member = |(name, value): (&String, &Value)| match name.as_str() {
        "colour" => ("color".to_owned(), value.clone()),
        "color" => ("colour".to_owned(), value.clone()),
        "weight" => ("mass".to_owned(), value.clone()),
        "mass" => ("weight".to_owned(), value.clone()),
        "disk" => (name.clone(), if is_up { value[0].clone() } else { json!([value]) }),
        _ => (name.clone(), value.clone()),
    };
    spec.as_object().into_iter().flatten().map(member).collect()
}

#[test]
fn removed_version_withdraws_or_refuses() {
    withdraw_or_refuse(false, false);
}

#[test]
fn renamed_field_may_stay_in_the_schema() {
    withdraw_or_refuse(true, false);
}

#[test]
fn removed_webhook_is_remembered() {
    withdraw_or_refuse(false, true);
}

#[test]
fn nothing_is_renamed_without_a_webhook() {
    let (text, default) = (json!({"type": "string"}), |value: &str| json!({"type": "string", "default": value}));
    let old = json!({"id": text, "dropped": text, "timeout": default("20s")});
    let server = start_with(&old, &["--migrate-custom-resources=false"]);
    store_in_v2(&server, &old, &json!({"id": text, "timeout": default("60s")}), None);
    server.in_the_end("v2 is served", || server.request("GET", &path("v2", ""), None).status == 200);
    assert_eq!(apply(&server, "v1", "a", "git", json!({"id": "1", "dropped": "x"})).status, 201);
    remove_v1(&server, false);
    let reply = apply(&server, "v2", "a", "git", json!({"id": "1"}));
    assert_eq!(reply.json()["spec"], json!({"id": "1", "timeout": "20s"}), "{}", reply.text());
    assert!(!server.request("GET", CRD, None).text().contains("HadConversionWebhook"));
}

/// Replaces the CRD as an operator does, with nothing of the stored one but its resourceVersion.
fn remove_v1(server: &Server, removes_webhook: bool) {
    let trimmed = json!({"status": {"storedVersions": ["v2"]}});
    let mut stored = server.request("PATCH", &format!("{CRD}/status"), Some(&trimmed)).json();
    let mut new = crd::definition("ws.a.test", "W", "Namespaced", &[stored["spec"]["versions"][1].take()]);
    if !removes_webhook {
        new["spec"]["conversion"] = stored["spec"]["conversion"].take();
    }
    for is_repeated in [false, true] {
        new["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"].take();
        new["spec"]["versions"][0]["deprecated"] = is_repeated.into();
        let reply = server.request("PUT", CRD, Some(&new));
        assert_eq!(reply.status, 200, "{}", reply.text());
        stored = reply.json();
    }
    server.in_the_end("v1 is gone", || server.request("GET", &path("v1", ""), None).status == 404);
}

fn withdraw_or_refuse(declares_old_name: bool, removes_webhook: bool) {
    let text = json!({"type": "string"});
    let disk = json!({"type": "object", "properties": {"size": text, "class": text}});
    let old = json!({"id": text, "colour": text, "weight": text, "disk": {"type": "array", "items": disk}});
    let mut new =
        json!({"id": text, "color": text, "mass": text, "disk": disk, "mode": {"type": "string", "default": "a"}});
    if declares_old_name {
        new["colour"] = text.clone();
    }
    let (server, webhook) = (start_with(&old, &["--migrate-custom-resources=false"]), converting(reshaped));
    store_in_v2(&server, &old, &new, Some(&webhook));
    let is_stored = || server.request("GET", &path("v2", ""), None).status == 200;
    server.in_the_end("v2 is served", is_stored);
    for name in ["kept", "withdrawn", "shared", "disowned"] {
        assert_eq!(apply(&server, "v1", name, "git", json!({"id": "1", "colour": "red"})).status, 201);
    }
    assert_eq!(apply(&server, "v1", "shared", "helm", json!({"weight": "2"})).status, 200);
    assert_eq!(apply(&server, "v1", "disk", "git", json!({"disk": [{"size": "1", "class": "ssd"}]})).status, 201);
    remove_v1(&server, removes_webhook);

    let applied = |name: &str, spec: Value| {
        let reply = apply(&server, "v2", name, "git", spec);
        assert_eq!(reply.status, 200, "{name}: {}", reply.text());
        reply.json()["spec"].take()
    };
    let refusal = |name: &str| {
        server.request("PATCH", &path("v2", name), Some(&json!({"metadata": {"labels": {"seen": "yes"}}})));
        let reply = apply(&server, "v2", name, "git", json!({"id": "1"}));
        assert!(reply.status == 400 && reply.text().contains("withdraws .spec.color"), "{name}: {}", reply.text());
        reply.json()["message"].as_str().expect("a message").to_owned()
    };
    assert_eq!(applied("disk", json!({"disk": {"size": "1"}}))["disk"], json!({"size": "1"}));
    refusal("withdrawn");
    refusal("shared");
    for name in ["kept", "withdrawn", "shared"] {
        applied(name, json!({"id": "1", "color": "red"}));
        let spec = applied(name, json!({"id": "1"}));
        assert_eq!((spec.get("color"), spec.get("mass").is_some()), (None, name == "shared"), "{name}");
    }
    let message = refusal("disowned");
    let (_, patch) = message.rsplit_once(": ").expect("a patch");
    let reply = send(server.port(), "PATCH", &path("v2", "disowned"), "application/json-patch+json", patch.as_bytes());
    assert_eq!(reply.expect("a reply").status, 200);
    assert_eq!(applied("disowned", json!({"id": "1"}))["color"], "red");
}
