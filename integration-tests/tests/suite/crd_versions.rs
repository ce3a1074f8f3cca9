//! Storage of custom resources that are served in several versions or whose schema changes.

use std::collections::BTreeMap;

use integration_tests::{Server, crd, send};
use serde_json::{Value, json};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const GROUP: &str = "kept.test";

/// Builds a CRD whose storage version v1 has its own default, and whose v2 adds one field, also with a default.
fn definition() -> Value {
    let text = json!({"type": "string"});
    let number = |default: i64| json!({"type": "integer", "default": default});
    let v1 = crd::version("v1", true, crd::spec_schema(json!({"title": text, "scale": number(100)})));
    let v2 = crd::version("v2", false, crd::spec_schema(json!({"title": text, "zoom": number(3)})));
    crd::definition(&format!("maps.{GROUP}"), "Map", "Namespaced", &[v1, v2])
}

fn path(version: &str, name: &str) -> String {
    format!("/apis/{GROUP}/{version}/namespaces/default/maps{}{name}", if name.is_empty() { "" } else { "/" })
}

fn create(server: &Server, version: &str, name: &str, spec: Value) -> Value {
    let body = json!({
        "apiVersion": format!("{GROUP}/{version}"), "kind": "Map", "metadata": {"name": name}, "spec": spec,
    });
    let reply = server.request("POST", &path(version, ""), Some(&body));
    assert_eq!(reply.status, 201, "{}", reply.text());
    reply.json()
}

/// Patches an object. Returns it and whether it was written.
fn patch(server: &Server, version: &str, name: &str, patch: &Value) -> (Value, bool) {
    let revision = |object: &Value| object["metadata"]["resourceVersion"].clone();
    let before = server.request("GET", &path(version, name), None).json();
    let reply = server.request("PATCH", &path(version, name), Some(patch));
    assert_eq!(reply.status, 200, "{}", reply.text());
    let after = reply.json();
    let written = revision(&before) != revision(&after);
    (after, written)
}

#[test]
fn what_one_version_alone_knows_is_not_stored_by_another() {
    let mut server = Server::start();
    assert_eq!(server.request("POST", DEFINITIONS, Some(&definition())).status, 201);
    let spec = |server: &Server, version: &str, name: &str| {
        server.request("GET", &path(version, name), None).json()["spec"].clone()
    };
    // Each version's defaults apply only to objects submitted or stored in that version.
    let made = create(&server, "v2", "b", json!({"title": "world", "zoom": 9}));
    assert_eq!(made["spec"], json!({"title": "world"}));
    assert_eq!(spec(&server, "v1", "b"), json!({"title": "world", "scale": 100}));
    create(&server, "v1", "a", json!({"title": "atlas", "scale": 5}));
    assert_eq!(spec(&server, "v2", "a"), json!({"title": "atlas"}));
    // A write through v2 drops the fields unknown to it, so v1 reads its default again.
    let (patched, written) = patch(&server, "v2", "a", &json!({"spec": {"title": "atlas 2"}}));
    assert!(written);
    assert_eq!(patched["spec"], json!({"title": "atlas 2"}));
    assert_eq!(spec(&server, "v1", "a"), json!({"title": "atlas 2", "scale": 100}));
    server.kill();
    server.run();
    assert_eq!(spec(&server, "v1", "a"), json!({"title": "atlas 2", "scale": 100}));
    assert_eq!(spec(&server, "v2", "b"), json!({"title": "world"}));
    let dry = server.request(
        "POST",
        &format!("{}?dryRun=All", path("v2", "")),
        Some(&json!({"apiVersion": format!("{GROUP}/v2"), "kind": "Map", "metadata": {"name": "dry"}, "spec": {"zoom": 1}})),
    );
    assert_eq!((dry.status, dry.json()["spec"].clone()), (201, json!({})));
}

#[test]
fn a_write_that_changes_nothing_is_spared_only_if_the_store_has_the_same() {
    let server = Server::start();
    let mut definition = definition();
    let v2 = &mut definition["spec"]["versions"][1]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"];
    v2["zoom"] = json!({"type": "integer"});
    assert_eq!(server.request("POST", DEFINITIONS, Some(&definition)).status, 201);
    let check = |version: &str, name: &str, written: bool, why: &str| {
        assert_eq!(patch(&server, version, name, &json!({"spec": {"title": "t"}})).1, written, "{why}");
    };
    create(&server, "v2", "a", json!({"title": "t"}));
    check("v1", "a", true, "v1's default was not stored yet");
    check("v1", "a", false, "now it is");
    check("v2", "a", false, "v2 keeps what it does not know");
    check("v1", "a", false, "so it is still there");
    create(&server, "v2", "c", json!({"title": "t"}));
    check("v2", "c", false, "a default that v2 hides is no reason to write");

    create(&server, "v1", "b", json!({"title": "t"}));
    check("v1", "b", false, "stored with its default");
    let added = json!([{
        "op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/unit",
        "value": {"type": "string", "default": "km"},
    }]);
    let path = format!("{DEFINITIONS}/maps.{GROUP}");
    let changed = send(server.port(), "PATCH", &path, "application/json-patch+json", added.to_string().as_bytes());
    assert_eq!(changed.expect("an answer").status, 200);
    let (patched, written) = patch(&server, "v1", "b", &json!({"spec": {"title": "t"}}));
    assert!(written, "a default that came later is stored with the next write");
    assert_eq!(patched["spec"]["unit"], "km");
    check("v1", "b", false, "and then it is there");
}

#[test]
fn versions_without_a_status_subresource_own_the_status_they_set() {
    let server = Server::start();
    let mut definition = definition();
    for version in definition["spec"]["versions"].as_array_mut().expect("a list") {
        version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"] = json!({"title": {"type": "string"}});
        let status = json!({"type": "object", "properties": {"seen": {"type": "integer"}}});
        version["schema"]["openAPIV3Schema"]["properties"]["status"] = status;
    }
    definition["spec"]["versions"][0]["subresources"] = json!({"status": {}});
    assert_eq!(server.request("POST", DEFINITIONS, Some(&definition)).status, 201);
    create(&server, "v1", "a", json!({}));
    let owned = |version: &str| {
        let query = format!("{}?fieldManager={version}", path(version, "a"));
        let reply = server.request("PATCH", &query, Some(&json!({"status": {"seen": 1}, "spec": {"title": version}})));
        let object = reply.json();
        let managers = object["metadata"]["managedFields"].as_array().cloned().unwrap_or_default();
        let entry =
            managers.into_iter().find(|m| m["manager"] == version).unwrap_or_else(|| panic!("{}", reply.text()));
        entry["fieldsV1"].get("f:status").is_some()
    };
    assert!(!owned("v1"), "its status is written through the subresource alone");
    assert!(owned("v2"));
}

fn apply(server: &Server, version: &str, name: &str, manager: &str, content: Value) {
    let mut object = content;
    (object["apiVersion"], object["kind"]) = (format!("{GROUP}/{version}").into(), "Map".into());
    object["metadata"] = json!({"name": name});
    let subresource = if object.get("status").is_some() { "/status" } else { "" };
    let path = format!("{}{subresource}?fieldManager={manager}", path(version, name));
    let reply = send(server.port(), "PATCH", &path, "application/apply-patch+yaml", object.to_string().as_bytes());
    let reply = reply.expect("a reply");
    assert!(reply.status < 300, "{manager} applies {object}: {}", reply.text());
}

/// Builds a version with both subresources. v2 is the storage version.
fn version_with(name: &str, spec: Value) -> Value {
    let (number, mut schema) = (json!({"type": "integer"}), crd::spec_schema(spec));
    schema["properties"]["spec"]["properties"]["replicas"] = number.clone();
    schema["properties"]["status"] = json!({"type": "object", "properties": {"seen": number, "replicas": number}});
    let mut version = crd::version(name, name == "v2", schema);
    let scale = json!({"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"});
    version["subresources"] = json!({"status": {}, "scale": scale});
    version
}

fn start_with(versions: &[Value]) -> Server {
    let server = Server::start();
    server.made(DEFINITIONS, crd::definition(&format!("maps.{GROUP}"), "Map", "Namespaced", versions));
    server
}

fn remove_v1(server: &Server, rest: &[Value]) {
    let change = json!({"spec": {"versions": rest}});
    assert_eq!(server.request("PATCH", &format!("{DEFINITIONS}/maps.{GROUP}"), Some(&change)).status, 200);
    server.in_the_end("v1 is gone", || server.request("GET", &path("v1", ""), None).status == 404);
}

fn stored(server: &Server, name: &str) -> Value {
    server.request("GET", &path("v2", name), None).json()
}

/// Each version's fields. `git` applies those before `d`, and `helm` the others.
const FIELDS: [(&str, &str); 3] = [("v1", "abde"), ("v2", "abcdef"), ("v3", "bcef")];

/// What one object's spec must be, apart from its replicas.
struct Model {
    name: String,
    spec: BTreeMap<char, u64>,
    seed: u64,
    history: Vec<String>,
}

impl Model {
    fn below(&mut self, limit: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.seed >> 33) as usize % limit
    }

    /// Makes one write through one of these versions, and checks its result.
    fn step(&mut self, server: &Server, versions: &[(&str, &str)]) {
        let (version, fields) = versions[self.below(versions.len())];
        let (path, mark) = (path(version, &self.name), self.history.len());
        let write = |method: &str, subresource: &str, body: Value| {
            let reply = server.request(method, &format!("{path}{subresource}"), Some(&body));
            assert_eq!(reply.status, 200, "{}", reply.text());
            format!("{method} {version}{subresource} {body}")
        };
        let step = match self.below(8) {
            0 => write("PATCH", "", json!({"metadata": {"labels": {"step": mark.to_string()}}})),
            1 => write("PATCH", "/status", json!({"status": {"seen": mark}})),
            2 => write("PATCH", "/scale", json!({"spec": {"replicas": 1}})),
            3 => {
                let mut object = server.request("GET", &path, None).json();
                object["metadata"]["annotations"] = json!({"step": mark.to_string()});
                write("PUT", "", object)
            }
            _ => self.apply(server, version, fields),
        };
        self.history.push(step);
        let mut expected = json!(self.spec);
        expected["replicas"] = 1.into();
        assert_eq!(stored(server, &self.name)["spec"], expected, "{}: {:#?}", self.name, self.history);
    }

    fn apply(&mut self, server: &Server, version: &str, fields: &str) -> String {
        let (manager, own) = [("git", "abc"), ("helm", "def")][self.below(2)];
        let shown = |spec: &BTreeMap<char, u64>| {
            let mut spec = spec.clone();
            spec.retain(|field, _| fields.contains(*field));
            spec
        };
        let before = shown(&self.spec);
        let mut applied = before.clone();
        applied.retain(|field, _| own.contains(*field));
        // Many applies repeat what their version shows.
        for field in own.chars().filter(|field| fields.contains(*field)) {
            match self.below(6) {
                0 => applied.remove(&field),
                1 | 2 => applied.insert(field, self.below(2) as u64),
                _ => None,
            };
        }
        apply(server, version, &self.name, manager, json!({"spec": applied}));
        self.spec.retain(|field, _| !own.contains(*field));
        self.spec.extend(&applied);
        if shown(&self.spec) != before {
            self.spec = shown(&self.spec);
        }
        format!("{manager} applies {applied:?} in {version}")
    }
}

#[test]
fn writes_keep_hidden_fields_and_remove_withdrawn_ones() {
    let versions = FIELDS.map(|(name, fields)| {
        version_with(name, fields.chars().map(|field| (field.to_string(), json!({"type": "integer"}))).collect())
    });
    let server = start_with(&versions);
    let model = |seed| Model { name: format!("seed-{seed}"), spec: BTreeMap::new(), seed, history: Vec::new() };
    let mut models: Vec<Model> = (0..24).map(model).collect();
    for model in &mut models {
        create(&server, "v1", &model.name, json!({"replicas": 1}));
        (0..12).for_each(|_| model.step(&server, &FIELDS));
    }
    remove_v1(&server, &versions[1..]);
    for model in &mut models {
        (0..8).for_each(|_| model.step(&server, &FIELDS[1..]));
    }
}

/// Starts a server whose v1 lacks `retention`, which v2 requires, and `note`, `data.new` and `spec.new`.
fn start_with_top_level_fields() -> Server {
    let text = json!({"type": "string"});
    let version = |name: &str, fields: Value| {
        let mut version = version_with(name, fields.clone());
        version["schema"]["openAPIV3Schema"]["properties"]["data"] = json!({"type": "object", "properties": fields});
        version
    };
    let mut new = version("v2", json!({"old": text, "new": text}));
    let root = &mut new["schema"]["openAPIV3Schema"];
    root["properties"]["retention"] = text.clone();
    root["properties"]["note"] = text.clone();
    root["required"] = json!(["retention"]);
    start_with(&[version("v1", json!({"old": text})), new])
}

fn top_level_fields() -> Value {
    json!({"spec": {"replicas": 1, "new": "s"}, "data": {"old": "a", "new": "b"}, "retention": "90d", "note": "n"})
}

/// Returns a stored object without its type, metadata and status.
fn content(server: &Server, name: &str) -> Value {
    let mut object = stored(server, name);
    let is_content = |name: &str| !["apiVersion", "kind", "metadata", "status"].contains(&name);
    object.as_object_mut().expect("an object").retain(|name, _| is_content(name));
    object
}

#[test]
fn writes_keep_hidden_fields_outside_the_spec() {
    let server = start_with_top_level_fields();
    apply(&server, "v2", "a", "git", top_level_fields());
    let mut annotated = server.request("GET", &path("v1", "a"), None).json();
    annotated["metadata"]["annotations"] = json!({"a": "b"});
    for (method, name, body) in [
        ("PUT", "a", annotated),
        ("PATCH", "a", json!({"metadata": {"labels": {"a": "b"}}})),
        ("PATCH", "a/status", json!({"status": {"seen": 1}, "note": null})),
        ("PATCH", "a/scale", json!({"spec": {"replicas": 1}})),
    ] {
        assert_eq!(server.request(method, &path("v1", name), Some(&body)).status, 200);
        assert_eq!(content(&server, "a"), top_level_fields(), "{method} {name} {body}");
    }
    apply(&server, "v1", "a", "operator", json!({"status": {"seen": 1, "replicas": 1}}));
    apply(&server, "v1", "a", "helm", json!({"data": {"old": "a"}}));
    assert_eq!(content(&server, "a"), top_level_fields());

    // A change of another member leaves the spec whole.
    patch(&server, "v1", "a", &json!({"data": {"old": "c"}}));
    assert_eq!(content(&server, "a"), json!({"spec": {"replicas": 1, "new": "s"}, "data": {"old": "c"}}));
}

#[test]
fn hidden_fields_outside_the_spec_can_be_removed() {
    let server = start_with_top_level_fields();
    apply(&server, "v2", "a", "git", top_level_fields());
    let refused = server.request("PATCH", &path("v1", "a"), Some(&json!({"retention": null})));
    assert!(refused.status == 422 && refused.text().contains("retention: Required value"), "{}", refused.text());
    patch(&server, "v1", "a", &json!({"note": null}));
    let mut expected = top_level_fields();
    expected.as_object_mut().unwrap().remove("note");
    assert_eq!(content(&server, "a"), expected);

    apply(&server, "v2", "a", "helm", json!({"retention": "90d"}));
    let shown = json!({"spec": {"replicas": 1}, "data": {"old": "a"}});
    apply(&server, "v1", "a", "git", shown);
    assert_eq!(content(&server, "a"), json!({"spec": {"replicas": 1}, "data": {"old": "a"}, "retention": "90d"}));
}

#[test]
fn policies_see_hidden_fields_outside_the_spec() {
    const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
    let server = start_with_top_level_fields();
    apply(&server, "v2", "a", "git", top_level_fields());
    let rule = json!({"apiGroups": [GROUP], "apiVersions": ["v2"], "resources": ["maps"], "operations": ["UPDATE"]});
    let validation =
        json!({"expression": "false", "messageExpression": "string(object.retention) + string(object.data.new)"});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        server.made(&format!("{ADMISSION}/{plural}"), json!({"metadata": {"name": "p"}, "spec": spec}));
    }
    let label = json!({"metadata": {"labels": {"env": "prod"}}});
    server.in_the_end("the policy sees the kept fields", || {
        let reply = server.request("PATCH", &format!("{}?dryRun=All", path("v1", "a")), Some(&label));
        reply.text().contains("denied request: 90db")
    });
}

#[test]
fn hidden_parts_of_nested_values() {
    let text = json!({"type": "string"});
    let object = |fields: Value| json!({"type": "object", "properties": fields});
    let list = |fields: Value| json!({"type": "array", "items": object(fields)});
    let old = json!({"ports": list(json!({"name": text})), "mode": {"type": "string", "default": "old"}});
    let backup = object(json!({"to": text, "every": {"type": "string", "default": "day"}}));
    let new = json!({"ports": list(json!({"name": text, "protocol": text})), "backup": backup, "note": text});
    let server = start_with(&[version_with("v1", old), version_with("v2", new)]);
    let ports = json!([{"name": "dns", "protocol": "UDP"}]);
    apply(&server, "v2", "a", "git", json!({"spec": {"ports": ports, "backup": {"to": "s3"}}}));
    apply(&server, "v2", "a", "helm", json!({"spec": {"note": "kept"}}));
    let before = stored(&server, "a")["spec"].take();
    patch(&server, "v1", "a", &json!({"metadata": {"labels": {"a": "b"}}}));
    assert_eq!(stored(&server, "a")["spec"], before, "a default of v1 is no change");
    apply(&server, "v1", "a", "git", json!({"spec": {"ports": [{"name": "dns"}]}}));
    assert_eq!(stored(&server, "a")["spec"], json!({"ports": [{"name": "dns"}], "note": "kept"}));
}

#[test]
fn merge_patch_removes_the_hidden_fields_that_it_names() {
    let text = json!({"type": "string"});
    let new = json!({"size": text, "note": text, "backup": {"type": "object", "properties": {"to": text, "at": text}}});
    let server = start_with(&[version_with("v1", json!({"size": text})), version_with("v2", new)]);
    create(&server, "v2", "a", json!({"size": "1", "note": "n", "backup": {"to": "s3", "at": "noon"}}));
    patch(&server, "v1", "a", &json!({"spec": {"note": null, "backup": {"at": null, "to": "unchecked"}}}));
    assert_eq!(stored(&server, "a")["spec"], json!({"size": "1", "backup": {"to": "s3"}}));
    let of_status = json!({"spec": {"size": null, "backup": null}, "status": {"seen": 1}});
    assert_eq!(server.request("PATCH", &path("v1", "a/status"), Some(&of_status)).status, 200);
    assert_eq!(stored(&server, "a")["spec"], json!({"size": "1", "backup": {"to": "s3"}}));
}

#[test]
fn removal_of_a_hidden_field_is_validated() {
    let text = json!({"type": "string"});
    let fields = json!({"to": text, "note": text, "mode": {"type": "string", "default": "safe"}});
    let mut new = version_with("v2", fields);
    new["schema"]["openAPIV3Schema"]["properties"]["spec"]["required"] = json!(["to", "mode"]);
    let server = start_with(&[version_with("v1", json!({})), new]);
    apply(&server, "v2", "a", "git", json!({"spec": {"replicas": 1, "to": "s3", "note": "n", "mode": "fast"}}));
    let patched = server.request("PATCH", &path("v1", "a"), Some(&json!({"spec": {"to": null}})));
    let object =
        json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Map", "metadata": {"name": "a"}, "spec": {"replicas": 1}});
    let target = format!("{}?fieldManager=git", path("v1", "a"));
    let applied = send(server.port(), "PATCH", &target, "application/apply-patch+yaml", object.to_string().as_bytes());
    for reply in [patched, applied.expect("a reply")] {
        assert!(reply.status == 422 && reply.text().contains("spec.to: Required value"), "{}", reply.text());
    }
    patch(&server, "v1", "a", &json!({"spec": {"note": null, "mode": null}}));
    assert_eq!(stored(&server, "a")["spec"], json!({"replicas": 1, "to": "s3", "mode": "safe"}));
}

#[test]
fn policies_see_the_hidden_spec_that_is_kept() {
    const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
    let new = json!({"privileged": {"type": "boolean"}});
    let server = start_with(&[version_with("v1", json!({})), version_with("v2", new)]);
    create(&server, "v2", "a", json!({"replicas": 1, "privileged": true}));
    let rule = json!({"apiGroups": [GROUP], "apiVersions": ["v2"], "resources": ["maps"], "operations": ["UPDATE"]});
    let expression = "!has(object.metadata.labels) || !has(object.spec.privileged) || !has(oldObject.spec.privileged)";
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        server.made(&format!("{ADMISSION}/{plural}"), json!({"metadata": {"name": "p"}, "spec": spec}));
    }
    let label = json!({"metadata": {"labels": {"env": "prod"}}});
    let status = |version| server.request("PATCH", &format!("{}?dryRun=All", path(version, "a")), Some(&label)).status;
    server.in_the_end("the policy applies", || status("v2") == 422);
    assert_eq!(status("v1"), 422);
}

#[test]
fn policies_see_no_hidden_field_that_the_storage_version_drops() {
    const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
    let version = |name: &str, fields: &[&str], storage: bool| {
        let mut fields: Value = fields.iter().map(|field| (*field, json!({"type": "string"}))).collect();
        fields["items"] = json!({"type": "array", "items": {"type": "object", "properties": fields}});
        let mut version = version_with(name, fields);
        version["storage"] = json!(storage);
        version
    };
    let versions = |moved: bool| {
        let v1 = version("v1", &["shown", "kept", "dropped"], !moved);
        [v1, version("v2", &["kept"], moved), version("v3", &["shown"], false)]
    };
    let server = start_with(&versions(false));
    let mut spec = json!({"shown": "s", "kept": "k", "dropped": "d"});
    spec["items"] = json!([spec]);
    create(&server, "v1", "a", spec);
    let unprotected = json!({"annotations": {"kube-apiserver/protect-objects": "false"}});
    let change = json!({"metadata": unprotected, "spec": {"versions": versions(true)}});
    assert_eq!(server.request("PATCH", &format!("{DEFINITIONS}/maps.{GROUP}"), Some(&change)).status, 200);

    let rule = json!({"apiGroups": [GROUP], "apiVersions": ["v1"], "resources": ["maps"], "operations": ["UPDATE"]});
    let message = "[object.spec, object.spec.items[0], oldObject.spec].map(it, \
        (has(it.shown) ? it.shown : '') + (has(it.kept) ? it.kept : '') + (has(it.dropped) ? it.dropped : '')).join(' ')";
    let validation = json!({"expression": "false", "messageExpression": message});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        server.made(&format!("{ADMISSION}/{plural}"), json!({"metadata": {"name": "p"}, "spec": spec}));
    }
    let label = json!({"metadata": {"labels": {"env": "prod"}}});
    server.in_the_end("the policy sees only the hidden fields that are kept", || {
        let reply = server.request("PATCH", &format!("{}?dryRun=All", path("v3", "a")), Some(&label));
        reply.text().contains("denied request: sk sk skd")
    });
}

#[test]
fn applied_field_that_its_version_hides_is_a_change() {
    let open = json!({"limits": {"type": "object"}});
    let declared = json!({"limits": {"type": "object", "properties": {"cpu": {"type": "string"}}}});
    let server = start_with(&[version_with("v1", open), version_with("v2", declared)]);
    for cpu in ["1", "2"] {
        apply(&server, "v1", "a", "git", json!({"spec": {"limits": {"cpu": cpu}}}));
        assert_eq!(stored(&server, "a")["spec"]["limits"]["cpu"], cpu);
    }
}

#[test]
fn ignored_part_of_a_write_takes_no_ownership() {
    let server = start_with(&[version_with("v1", json!({})), version_with("v2", json!({}))]);
    create(&server, "v2", "a", json!({}));
    apply(&server, "v1", "a", "operator", json!({"status": {"seen": 1, "replicas": 1}}));
    patch(&server, "v2", "a", &json!({"spec": {"replicas": 2}, "status": {"seen": null}}));
    apply(&server, "v1", "a", "operator", json!({"status": {"replicas": 1}}));
    assert_eq!(stored(&server, "a")["status"], json!({"replicas": 1}));
}

#[test]
fn value_of_another_type_erases_no_managers() {
    let text = json!({"type": "string"});
    let with = |size: Value| json!({"size": size, "note": text});
    let (old, new) = (with(json!({"type": "integer"})), with(json!({"x-kubernetes-int-or-string": true})));
    let server = start_with(&[version_with("v1", old), version_with("v2", new)]);
    apply(&server, "v1", "a", "git", json!({"spec": {"replicas": 1, "note": "withdrawn"}}));
    for size in [json!("big"), json!(1)] {
        patch(&server, "v2", "a", &json!({"spec": {"size": size}}));
    }
    apply(&server, "v1", "a", "git", json!({"spec": {"replicas": 1}}));
    assert_eq!(stored(&server, "a")["spec"], json!({"replicas": 1, "size": 1}));
}
