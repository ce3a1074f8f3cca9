//! Changes of a CRD that has objects: the warnings, the protection and the automatic migration.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use integration_tests::{Answer, Etcd, Reply, Server, Webhook, crd};
use serde_json::{Map, Value, json};

use crate::{check::check, kube_rs};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ws.a.test";
const PROTECT: &str = "kube-apiserver/protect-objects";
const ALLOW_LOSS: &str = "kube-apiserver/allow-loss";
const MIGRATE: &str = "--migrate-custom-resources";

/// Returns a CRD with these versions and schemas of `spec`. The last is stored.
fn with_schemas(versions: &[(&str, Value)]) -> Value {
    let version = |(name, spec): &(&str, Value)| {
        crd::version(
            name,
            *name == versions[versions.len() - 1].0,
            json!({"type": "object", "properties": {"spec": spec}}),
        )
    };
    crd::definition("ws.a.test", "W", "Cluster", &versions.iter().map(version).collect::<Vec<_>>())
}

/// Returns a CRD whose versions have one field each.
fn crd(versions: &[(&str, &str)]) -> Value {
    let schema = |field: &str| json!({"type": "object", "properties": {field: {"type": "string"}}});
    with_schemas(&Vec::from_iter(versions.iter().map(|(name, field)| (*name, schema(field)))))
}

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.add_tokens("bob-token,bob,7\n");
    server.set_arguments(arguments);
    server.run();
    server
}

fn create(server: &Server, name: &str, spec: &Value) {
    let object = json!({"apiVersion": "a.test/v1", "kind": "W", "metadata": {"name": name}, "spec": spec});
    server.made("/apis/a.test/v1/ws", object);
}

/// Starts a server with more than a page of objects, of which the last has `spec.colour`.
fn populated(arguments: &[&str]) -> Server {
    let server = start(arguments);
    server.made(CRDS, crd(&[("v1", "colour")]));
    (0..19).for_each(|i| create(&server, &format!("plain-{i}"), &json!({})));
    create(&server, "red", &json!({"colour": "red"}));
    server
}

#[track_caller]
fn warnings(reply: &Reply, status: u16) -> Vec<String> {
    assert_eq!(reply.status, status, "{}", reply.text());
    let texts = reply.headers.iter().filter(|(name, _)| name == "warning").map(|(_, text)| &text[7..text.len() - 1]);
    texts.map(|text| text.trim_start_matches("ws.a.test: ").to_owned()).collect()
}

#[track_caller]
fn patch(server: &Server, path: &str, body: &Value) -> Vec<String> {
    warnings(&server.request("PATCH", path, Some(body)), 200)
}

#[track_caller]
fn assert_refused(reply: &Reply, why: &str) {
    assert!(reply.status == 403 && reply.text().contains(why), "{}", reply.text());
}

fn protect(server: &Server, value: &str) {
    patch(server, CRD, &json!({"metadata": {"annotations": {PROTECT: value}}}));
}

/// Replaces the CRD, as an operator does.
fn put(server: &Server, path: &str, mut new: Value) -> Reply {
    new["metadata"]["resourceVersion"] = server.request("GET", CRD, None).json()["metadata"]["resourceVersion"].take();
    server.request("PUT", path, Some(&new))
}

/// Sets the annotation that a refusal advises, and returns it.
#[track_caller]
fn follow_advice(server: &Server, refusal: &Reply) -> Value {
    assert_refused(refusal, "; to allow it, run: kubectl annotate crd ws.a.test ");
    let text = refusal.text();
    let advised = text.split(' ').skip_while(|word| *word != "annotate").nth(3);
    let (key, value) = advised.and_then(|word| word.split_once('=')).expect("an annotation");
    patch(server, CRD, &json!({"metadata": {"annotations": {key: value}}}));
    json!({key: value})
}

/// Waits for a condition with this reason, and returns the CRD's status.
fn wait_for(server: &Server, reason: &str) -> Value {
    let status = || server.request("GET", CRD, None).json()["status"].take();
    server
        .in_the_end(reason, || status()["conditions"].as_array().into_iter().flatten().any(|c| c["reason"] == reason));
    status()
}

#[test]
fn rename_is_warned_of() {
    let mut server = populated(&[]);
    protect(&server, "false");
    let (dry_run, loss) = (format!("{CRD}?dryRun=All"), "1 of 20 objects lose spec.colour (such as red)");
    assert_eq!(warnings(&server.request("DELETE", &dry_run, None), 200), ["deleting it also deletes 20 objects"]);
    assert_eq!(patch(&server, &dry_run, &crd(&[("v1", "colour"), ("v2", "color")])), [loss]);
    assert_eq!(patch(&server, CRD, &crd(&[("v1", "color")])), [loss]);
    assert!(patch(&server, CRD, &crd(&[("v1", "color")])).is_empty());
    server.kill();
    let report = check(server.dir(), &[&format!("--data-dir={}", server.data().display())]);
    assert!(report.contains(&format!("warning: ws.a.test: at their next write, {loss}")), "{report}");
}

#[test]
fn warnings_can_be_disabled() {
    let (server, renamed) = (populated(&["--crd-change-warnings=false"]), crd(&[("v1", "color")]));
    assert_refused(&server.request("PATCH", CRD, Some(&renamed)), "lose spec.colour");
    protect(&server, "false");
    assert!(patch(&server, CRD, &renamed).is_empty());
}

fn check_default_protection(arguments: &[&str]) {
    let server = populated(arguments);
    let refused = |versions: &[(&str, &str)], why: &str| {
        let generation = server.request("GET", CRD, None).json()["metadata"]["generation"].take();
        let command =
            format!("; to allow it, run: kubectl annotate crd ws.a.test {ALLOW_LOSS}={generation} --overwrite");
        let why = format!("the change loses data: {why}{command}");
        assert_refused(&server.request("PATCH", CRD, Some(&crd(versions))), &why);
    };
    refused(&[("v1", "color")], "1 of 20 objects lose spec.colour (such as red)");
    refused(&[("v1", "colour"), ("v2", "color")], "1 of 20 objects lose spec.colour (such as red)");
    // Nobody need ever write through this version.
    assert!(patch(&server, CRD, &crd(&[("v2", "color"), ("v1", "colour")]))[0].contains("when written through v2"));
    patch(&server, CRD, &crd(&[("v1", "colour"), ("v2", "colour")]));
    patch(&server, &format!("{CRD}/status"), &json!({"status": {"storedVersions": ["v2"]}}));
    refused(&[("v2", "colour")], "20 of 20 objects become unreadable without version v1 (such as plain-0)");
    assert_eq!(server.request("DELETE", CRD, None).status, 200);
}

#[test]
fn proven_loss_is_refused() {
    check_default_protection(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn proven_loss_is_refused_on_etcd() {
    let etcd = Etcd::start();
    check_default_protection(&[&format!("--etcd-servers={}", etcd.url())]);
}

#[test]
#[ignore = "needs etcd"]
fn incomplete_check_passes_without_proof() {
    let etcd = Etcd::start();
    let server = populated(&[&format!("--etcd-servers={}", etcd.url())]);
    etcd.put("/registry/a.test/ws/damaged", b"{");
    assert_refused(&server.request("PATCH", CRD, Some(&crd(&[("v1", "color")]))), "lose spec.colour");
    let harmless = crd(&[("v1", "colour"), ("v2", "colour")]);
    assert_eq!(patch(&server, CRD, &harmless), ["1 of 21 objects were not checked, because they are unreadable"]);
}

#[test]
fn default_check_calls_no_webhook() {
    let server = populated(&[]);
    let webhook = Webhook::start(&["127.0.0.1"], |_| Answer::Raw(500, String::new()));
    let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
    let change = |versions: &[(&str, &str)]| {
        let mut new = crd(versions);
        new["spec"]["conversion"] =
            json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}});
        server.request("PATCH", &format!("{CRD}?dryRun=All"), Some(&new))
    };
    assert!(warnings(&change(&[("v1", "colour"), ("v2", "color")]), 200)[0].contains("were not checked in v2"));
    assert_refused(&change(&[("v1", "color"), ("v2", "color")]), "lose spec.colour");
    assert_eq!(webhook.calls(), 0);
}

#[test]
fn stored_exemption_holds_for_put() {
    for arguments in [&[][..], &["--protect-custom-resources"]] {
        let server = populated(arguments);
        let replace = |field: &str| put(&server, CRD, crd(&[("v1", field)]));
        assert_refused(&replace("color"), "lose spec.colour");
        protect(&server, "false");
        assert_eq!(replace("color").status, 200);
        assert_eq!(replace("colour").status, 200);
        assert_refused(&replace("color"), "lose spec.colour");
    }
}

#[test]
fn advice_allows_one_loss() {
    for arguments in [&[][..], &["--protect-custom-resources"]] {
        let server = populated(arguments);
        let replace = |field: &str| put(&server, CRD, crd(&[("v1", field)]));
        let advised = follow_advice(&server, &replace("color"));
        assert_eq!(warnings(&replace("color"), 200), ["1 of 20 objects lose spec.colour (such as red)"]);
        assert_eq!(server.request("GET", CRD, None).json()["metadata"]["annotations"], advised);
        assert_eq!(replace("colour").status, 200);
        assert_refused(&replace("color"), &format!("{ALLOW_LOSS}=3 "));

        // A manifest may have the annotation, and may go on having it.
        let annotated = |generation: &str, field: &str| {
            let mut new = crd(&[("v1", field)]);
            new["metadata"]["annotations"] = json!({ALLOW_LOSS: generation});
            server.request("PATCH", CRD, Some(&new))
        };
        for wrong in ["1", "4", "true", ""] {
            assert_refused(&annotated(wrong, "color"), "lose spec.colour");
        }
        assert_eq!(annotated("3", "color").status, 200);
        assert_eq!(annotated("3", "colour").status, 200);
        follow_advice(&server, &annotated("3", "color"));
        assert_eq!(annotated("3", "color").status, 200);
    }
}

#[test]
fn strict_protection_outlasts_put_and_yields_to_advice() {
    let server = populated(&[]);
    protect(&server, "true");
    follow_advice(&server, &server.request("DELETE", CRD, None));
    assert!(warnings(&put(&server, CRD, crd(&[("v2", "colour"), ("v1", "colour")])), 200).is_empty());
    let mut bare = server.request("GET", CRD, None).json();
    bare["metadata"]["annotations"].take();
    let kept = put(&server, &format!("{CRD}/status"), bare).json()["metadata"]["annotations"].take();
    assert_eq!(kept, json!({PROTECT: "true", ALLOW_LOSS: "1"}));

    follow_advice(&server, &server.request("DELETE", CRD, None));
    assert_eq!(server.request("DELETE", CRD, None).status, 200);
    server.in_the_end("it is deleted", || server.request("GET", CRD, None).status == 404);
}

/// Validating these objects takes longer than the check may.
#[test]
fn costly_rule_hides_no_loss() {
    let server = start(&[]);
    let definition = |rules: Value, field: &str| {
        let ports =
            json!({"type": "array", "maxItems": 256, "items": {"type": "integer"}, "x-kubernetes-validations": rules});
        with_schemas(&[("v1", json!({"type": "object", "properties": {"ports": ports, field: {"type": "string"}}}))])
    };
    server.made(CRDS, definition(json!([]), "colour"));
    for number in 0..100 {
        create(&server, &format!("plain-{number}"), &json!({"ports": Vec::from_iter(0..256)}));
    }
    create(&server, "red", &json!({"colour": "red"}));

    let rules =
        Vec::from_iter((0..8).map(|n| json!({"rule": format!("self.all(a, self.exists_one(b, a == b + {n} - {n}))")})));
    let renamed = definition(rules.into(), "color");
    let loss = "the change loses data: 1 of 101 objects lose spec.colour (such as red); to allow";
    assert_refused(&server.request("PATCH", CRD, Some(&renamed)), loss);
    protect(&server, "true");
    assert_refused(&server.request("PATCH", CRD, Some(&renamed)), loss);
}

#[test]
fn both_passes_warn() {
    let server = populated(&[]);
    let text = |rest: Value| json!({"type": "object", "properties": {"colour": rest}});
    let short = text(json!({"type": "string", "maxLength": 1, "default": "x"}));
    for protection in ["true", "false"] {
        protect(&server, protection);
        let warned = patch(&server, &format!("{CRD}?dryRun=All"), &with_schemas(&[("v1", short.clone())]));
        assert!(warned[0].starts_with("1 of 20 objects would fail validation in v1 at spec.colour"), "{warned:?}");
        assert_eq!(warned[1..], ["19 of 20 objects gain a default for spec.colour (such as plain-0)"]);
    }
}

/// Returns a number below `n` that depends only on the seed and the place.
fn draw(seed: usize, place: &str, n: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    (seed, place).hash(&mut hasher);
    hasher.finish() % n
}

/// Returns a schema with some of the fields `text`, `part` and `list`, and an object that has just those.
fn generated(seed: usize, at: &str) -> (Value, Value) {
    let (mut properties, mut object) = (Map::new(), Map::new());
    for name in ["text", "part", "list"] {
        let at = format!("{at}.{name}");
        if draw(seed, &at, 4) == 0 || at.len() > 15 {
            continue;
        }
        let (schema, value) = match (name, generated(seed, &at)) {
            ("text", _) => (json!({"type": "string"}), json!("x")),
            ("list", (schema, value)) => (json!({"type": "array", "items": schema}), json!([{}, value, value])),
            (_, part) => part,
        };
        properties.insert(name.to_owned(), schema);
        object.insert(name.to_owned(), value);
    }
    let preserves = (draw(seed, &format!("{at}?"), 5) == 0).then_some(true);
    (
        json!({"type": "object", "properties": properties, "x-kubernetes-preserve-unknown-fields": preserves}),
        object.into(),
    )
}

fn missing(before: &Value, after: &Value, at: &str) -> Vec<String> {
    match before {
        _ if after.is_null() => vec![at.to_owned()],
        Value::Object(members) => {
            members.iter().flat_map(|(name, value)| missing(value, &after[name], &format!("{at}.{name}"))).collect()
        }
        Value::Array(items) => missing(&items[1], &after[1], &format!("{at}[*]")),
        _ => Vec::new(),
    }
}

/// The oracle is what a real write leaves, read under a schema that hides nothing.
#[test]
fn warned_fields_are_those_erased() {
    let (server, mut losses) = (Server::start(), 0);
    let open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let whole = with_schemas(&[("v2", open.clone()), ("v1", open.clone())]);
    server.made(CRDS, whole.clone());
    for seed in (0..200).step_by(10) {
        let specs = [1, 2, 3].map(|i| (format!("w{i}"), generated(seed + i, "").1));
        specs.iter().for_each(|(name, spec)| create(&server, name, spec));
        let mut schema = generated(seed, "").0;
        schema["properties"]["changed"] = json!({"type": "boolean"});
        let new = match draw(seed, "change", 3) {
            0 => [("v2", open.clone()), ("v1", schema)],
            1 => [("v1", open.clone()), ("v2", schema)],
            _ => [("v2", schema), ("v1", open.clone())],
        };
        patch(&server, CRD, &json!({"metadata": {"annotations": null}}));
        let verdict = server.request("PATCH", &format!("{CRD}?dryRun=All"), Some(&with_schemas(&new))).status;
        protect(&server, "false");
        let (mut warned, mut erased) = (BTreeMap::new(), BTreeMap::new());
        for warning in patch(&server, CRD, &with_schemas(&new)) {
            let count: usize = warning[..1].parse().expect("a count");
            let fields = warning.split([' ', ',']).filter(|word| word.starts_with("spec."));
            warned.extend(fields.map(|field| (field.to_owned(), count)));
        }
        for (name, _) in &specs {
            patch(&server, &format!("/apis/a.test/v2/ws/{name}"), &json!({"spec": {"changed": true}}));
        }
        assert!(patch(&server, CRD, &whole).is_empty());
        for (name, spec) in &specs {
            let path = format!("/apis/a.test/v1/ws/{name}");
            for field in missing(spec, &server.request("GET", &path, None).json()["spec"], "spec") {
                *erased.entry(field).or_insert(0) += 1;
            }
            server.request("DELETE", &path, None);
        }
        assert_eq!(warned, erased, "seed {seed}");
        let is_proven = !erased.is_empty() && draw(seed, "change", 3) < 2;
        assert_eq!(verdict, if is_proven { 403 } else { 200 }, "seed {seed}");
        losses += erased.len();
    }
    assert!(losses > 20, "{losses}");
}

#[test]
fn details_need_list_permission() {
    let server = populated(&[]);
    let grant = |group: &str, verb: &str| {
        let (rbac, metadata) = ("/apis/rbac.authorization.k8s.io/v1", json!({"name": group}));
        let rule = json!({"apiGroups": [group], "resources": ["*"], "verbs": [verb]});
        server.made(&format!("{rbac}/clusterroles"), json!({"metadata": metadata, "rules": [rule]}));
        let (role, bob) = (json!({"kind": "ClusterRole", "name": group}), json!({"kind": "User", "name": "bob"}));
        let binding = json!({"metadata": metadata, "roleRef": role, "subjects": [bob]});
        server.made(&format!("{rbac}/clusterrolebindings"), binding);
    };
    grant("apiextensions.k8s.io", "*");
    let ask =
        |method, body: Option<Value>| server.ask("bob-token", method, &format!("{CRD}?dryRun=All"), body.as_ref());
    let rename = || ask("PATCH", Some(crd(&[("v1", "color")])));
    assert_refused(&rename(), "the change loses data: objects lose spec.colour; to allow");
    let many = Vec::from_iter((1..20).rev().map(|n| format!("v{n}")));
    let many = crd(&Vec::from_iter(many.iter().map(|name| (name.as_str(), "colour"))));
    assert!(warnings(&ask("PATCH", Some(many)), 200)[0].starts_with("objects were not checked in v3 and later"));
    protect(&server, "false");
    for reply in [rename(), ask("DELETE", None)] {
        assert_eq!(warnings(&reply, 200), ["its objects were not checked, because you may not list them"]);
    }
    assert!(warnings(&ask("PATCH", Some(crd(&[("v2", "colour")]))), 422)[0].starts_with("objects may be stored in v1"));
    protect(&server, "true");
    assert_refused(&rename(), "the change loses data; to allow");
    assert_refused(&ask("DELETE", None), "also deletes objects; to allow");
    grant("a.test", "list");
    assert_refused(&rename(), "1 of 20 objects lose spec.colour");
}

#[test]
fn annotation_protects_objects() {
    let server = populated(&[]);
    protect(&server, "true");
    let mut renamed = crd(&[("v1", "color")]);
    renamed["metadata"]["annotations"] = Value::Null;
    assert_refused(&server.request("PATCH", CRD, Some(&renamed)), "lose spec.colour");
    for path in [CRD, CRDS] {
        assert_refused(&server.request("DELETE", path, None), "deletes 20 objects");
    }
    patch(&server, CRD, &crd(&[("v1", "colour"), ("v2", "colour")]));
    patch(&server, &format!("{CRD}/status"), &json!({"status": {"storedVersions": ["v2"]}}));
    assert_refused(
        &server.request("PATCH", CRD, Some(&crd(&[("v2", "colour")]))),
        "20 of 20 objects become unreadable",
    );
    for path in ["/apis/a.test/v1/ws", CRD] {
        assert_eq!(server.request("DELETE", path, None).status, 200);
    }
}

#[test]
fn removed_protection_is_warned_of() {
    let (server, removal) = (populated(&[]), json!({"metadata": {"annotations": null}}));
    protect(&server, "true");
    assert!(patch(&server, CRD, &removal)[0].contains("no longer strictly protected"));
    protect(&server, "false");
    assert!(patch(&server, CRD, &removal).is_empty());
}

#[test]
fn protection_checks_through_webhook() {
    let server = populated(&["--protect-custom-resources"]);
    let rename = |mut object: Value, to: &str| {
        let (old, new) = if to.ends_with("v1") { ("color", "colour") } else { ("colour", "color") };
        (object["spec"], object["apiVersion"]) = (json!({new: object["spec"][old], "unused": 0}), to.into());
        object
    };
    let webhook = Webhook::start(&["127.0.0.1"], move |review| Answer::Json(kube_rs::convert(&review, rename)));
    let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
    let change = |versions: &[(&str, &str)]| {
        let mut new = crd(versions);
        new["spec"]["conversion"] =
            json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}});
        server.request("PATCH", CRD, Some(&new))
    };
    let (v1, v2) = (("v1", "colour"), ("v2", "color"));
    assert_refused(&change(&[("v2", "shade"), v1]), "1 of 20 objects lose spec.colour when written through v2");
    assert!(warnings(&change(&[v1, v2]), 200).is_empty());
    assert_refused(&change(&[v1, ("v2", "shade")]), "1 of 20 objects lose spec.colour (such as red)");

    // A version that already lacked the field may change, but must not become the storage version.
    protect(&server, "false");
    assert_eq!(change(&[("v3", "shade"), v1, v2]).status, 200);
    protect(&server, "true");
    assert_eq!(change(&[("v3", "tint"), v1, v2]).status, 200);
    assert_refused(&change(&[v1, v2, ("v3", "tint")]), "lose spec.colour");

    drop(webhook);
    assert_refused(&change(&[("v3", "color"), v1, v2]), "not all of them could be checked");
}

#[test]
fn flag_protects_objects() {
    let server = populated(&["--protect-custom-resources"]);
    assert_refused(&server.request("PATCH", CRD, Some(&crd(&[("v1", "color")]))), "lose spec.colour");
    assert_refused(&server.request("DELETE", CRD, None), "deletes 20 objects");
    protect(&server, "false");
    assert_eq!(patch(&server, CRD, &crd(&[("v1", "color")])).len(), 1);
    assert_eq!(server.request("DELETE", CRD, None).status, 200);
}

#[test]
#[ignore = "needs etcd"]
fn protection_holds_on_shared_etcd() {
    let etcd = Etcd::start();
    let server = populated(&[&format!("--etcd-servers={}", etcd.url()), "--protect-custom-resources"]);
    etcd.put("/registry/a.test/ws/damaged", b"{");
    let harmless = crd(&[("v1", "colour"), ("v2", "colour")]);
    assert_refused(&server.request("PATCH", CRD, Some(&harmless)), "1 of 21 objects were not checked");
    etcd.delete("/registry/a.test/ws/damaged");

    // Another server admitted a deletion before the objects came.
    let key = "/registry/apiextensions.k8s.io/customresourcedefinitions/ws.a.test";
    let mut stored: Value = serde_json::from_slice(&etcd.get(key).expect("the CRD")).expect("JSON");
    stored["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    stored["metadata"]["finalizers"] = json!(["customresourcecleanup.apiextensions.k8s.io"]);
    etcd.put(key, stored.to_string().as_bytes());
    wait_for(&server, "InstanceDeletionFailed");
    assert!(etcd.get("/registry/a.test/ws/red").is_some());
    patch(&server, CRD, &json!({"metadata": {"annotations": {ALLOW_LOSS: "1"}}}));
    server.in_the_end("it is deleted", || etcd.get(key).is_none());
}

#[test]
fn known_traps_are_warned_of() {
    let server = Server::start();
    let send = |crd: &Value| server.request("POST", &format!("{CRDS}?dryRun=All"), Some(crd));
    let bounded = |most: u32| with_schemas(&[("v1", json!({"type": "integer", "format": "int32", "maximum": most}))]);
    assert!(warnings(&send(&bounded((1 << 31) - 1)), 201).is_empty());
    assert!(
        warnings(&send(&bounded(1 << 31)), 201)[0].starts_with("version v1: spec: maximum 2147483648 does not fit")
    );
    let mut large = with_schemas(&[("v1", json!({"type": "object", "description": "x".repeat(256 << 10)}))]);
    assert!(warnings(&send(&large), 201)[0].ends_with("use kubectl apply --server-side"));
    let path = format!("{CRDS}/{}?fieldManager=a&dryRun=All", large["metadata"]["name"].as_str().expect("a name"));
    let body = large.to_string();
    let applied =
        integration_tests::send(server.port(), "PATCH", &path, "application/apply-patch+yaml", body.as_bytes());
    assert!(warnings(&applied.expect("an answer"), 201).is_empty());
    large["metadata"]["annotations"] = json!({"kubectl.kubernetes.io/last-applied-configuration": large.to_string()});
    assert!(warnings(&send(&large), 422)[0].ends_with("use kubectl apply --server-side"));
}

#[test]
#[ignore = "slow"]
fn migration_stops_and_resumes() {
    let mut server = populated(&[MIGRATE]);
    protect(&server, "false");
    patch(&server, CRD, &crd(&[("v1", "colour"), ("v2", "color")]));
    let status = wait_for(&server, "FieldsWouldBeLost");
    assert!(status.to_string().contains("1 of 20 objects lose spec.colour (such as red)"), "{status}");
    let only_v2 = crd(&[("v2", "colour")]);
    let advice = warnings(&server.request("PATCH", CRD, Some(&only_v2)), 422);
    assert!(advice[0].starts_with("1 of 20 objects are stored in v1; rewrite them"), "{advice:?}");

    patch(&server, CRD, &crd(&[("v1", "colour"), ("v2", "colour")]));
    server.kill();
    server.run();
    assert_eq!(wait_for(&server, "MigrationSucceeded")["storedVersions"], json!(["v2"]));
    assert!(patch(&server, CRD, &only_v2).is_empty());
    assert_eq!(server.request("GET", "/apis/a.test/v2/ws/red", None).json()["spec"], json!({"colour": "red"}));
}

#[test]
#[ignore = "needs etcd"]
fn migration_checks_webhook_on_shared_etcd() {
    let is_mended = Arc::new(AtomicBool::new(false));
    let keeps = is_mended.clone();
    let convert = move |mut object: Value, to: &str| {
        let (old, new) = if to.ends_with("v2") { ("colour", "color") } else { ("color", "colour") };
        if keeps.load(Ordering::SeqCst) && !object["spec"][old].is_null() {
            object["spec"] = json!({new: object["spec"][old]});
        }
        object["apiVersion"] = to.into();
        object
    };
    let webhook = Webhook::start(&["127.0.0.1"], move |review| Answer::Json(kube_rs::convert(&review, &convert)));
    let etcd = Etcd::start();
    let servers = format!("--etcd-servers={}", etcd.url());
    let (server, _migrator) = (populated(&[&servers]), start(&[&servers, MIGRATE]));
    let mut new = crd(&[("v1", "colour"), ("v2", "color")]);
    let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
    new["spec"]["conversion"] =
        json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}});
    assert!(patch(&server, CRD, &new)[0].starts_with("20 of 20 objects were not checked in v2"));
    assert_eq!(wait_for(&server, "FieldsWouldBeLost")["storedVersions"], json!(["v1", "v2"]));
    is_mended.store(true, Ordering::SeqCst);
    // A change of the spec ends the pause.
    patch(&server, CRD, &json!({"spec": {"names": {"shortNames": ["ww"]}}}));
    wait_for(&server, "MigrationSucceeded");
    let stored: Value = serde_json::from_slice(&etcd.get("/registry/a.test/ws/red").expect("stored")).expect("JSON");
    assert_eq!((&stored["apiVersion"], &stored["spec"]), (&json!("a.test/v2"), &json!({"color": "red"})));
}

#[test]
fn failed_second_migration_keeps_versions() {
    let server = populated(&[
        "--controllers=storage-version-migrator-controller",
        "--feature-gates=StorageVersionMigrator=true",
        "--runtime-config=storagemigration.k8s.io/v1beta1=true",
    ]);
    let migrate = |name: &str| {
        let migration =
            json!({"metadata": {"name": name}, "spec": {"resource": {"group": "a.test", "resource": "ws"}}});
        server.made("/apis/storagemigration.k8s.io/v1beta1/storageversionmigrations", migration);
    };
    patch(&server, CRD, &crd(&[("v1", "colour"), ("v2", "colour")]));
    migrate("first");
    wait_for(&server, "MigrationSucceeded");
    let mut frozen = crd(&[("v2", "colour"), ("v3", "colour")]);
    let rules = json!([{"rule": "self.spec != oldSelf.spec"}]);
    frozen["spec"]["versions"][1]["schema"]["openAPIV3Schema"]["x-kubernetes-validations"] = rules;
    patch(&server, CRD, &frozen);
    migrate("second");
    assert_eq!(wait_for(&server, "MigrationFailed")["storedVersions"], json!(["v2", "v3"]));
}
