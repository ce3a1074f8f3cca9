//! Objects under a schema that changes after they are stored.

use integration_tests::{Etcd, Server, Watch, raw, send};
use serde_json::{Value, json};

use super::{CRDS, crd, patch, server_on, widget, widgets};

/// Gives the widgets' spec these properties, a status, and a column for `spec.color`.
fn redefine(server: &Server, properties: Value) {
    let mut versions = crd("a.test")["spec"]["versions"].take();
    let all = &mut versions[0]["schema"]["openAPIV3Schema"]["properties"];
    (all["spec"]["properties"], all["status"]) = (properties, json!({"type": "string"}));
    versions[0]["subresources"] = json!({"status": {}});
    versions[0]["additionalPrinterColumns"] = json!([{"name": "Color", "type": "string", "jsonPath": ".spec.color"}]);
    let change = json!({"metadata": crd::unprotected(), "spec": {"versions": versions}});
    patch(server, &format!("{CRDS}/widgets.a.test"), change);
}

/// Watches the widgets' changes after an object's.
fn watch_after(server: &Server, object: &Value) -> Watch {
    let version = object["metadata"]["resourceVersion"].as_str().expect("a version");
    let path = format!("{}?watch=1&timeoutSeconds=120&resourceVersion={version}", widgets("a.test"));
    Watch::open(server.port(), &path).expect("a watch")
}

#[test]
#[ignore = "needs etcd"]
fn objects_newer_than_the_schema_are_made_to_fit() {
    let (etcd, path) = (Etcd::start(), widgets("a.test"));
    let (mut server, key) = (server_on(&etcd.url()), |name: &str| format!("/registry/a.test/widgets/{name}"));
    server.made(CRDS, crd("a.test"));
    server.made(&path, widget("a.test", "sealed"));
    let label = |server: &Server, value: &str| {
        patch(server, &format!("{path}/sealed"), json!({"metadata": {"labels": {"a": value}, "managedFields": [{}]}}));
        etcd.get(&key("sealed")).expect("it is stored")
    };
    let sealed = label(&server, "b");
    server.kill();
    server.run();
    assert_ne!(label(&server, "c"), sealed);
    assert_eq!(label(&server, "b"), sealed, "a seal outlasts the process");
    redefine(&server, json!({"color": {"type": "string", "default": "blue"}}));
    let mut watch = watch_after(&server, &server.request("GET", &path, None).json());

    let rest = |name: &str| format!(r#""metadata":{{"name":"{name}","generation":1}},"spec":{{"size":1}}}}"#);
    let values = [
        ("go", format!(r#"{{"apiVersion":"a.test/v1","kind":"Widget",{}"#, rest("go")).into_bytes()),
        ("released", format!(r#"{{"kind":"Widget","apiVersion":"a.test/v1",{}"#, rest("released")).into_bytes()),
        ("sealed", sealed), // by a replica that still has the old schema
    ];
    let wanted = json!({"color": "blue"});
    for (name, value) in &values {
        etcd.put(&key(name), value);
        assert_eq!(watch.next_event().expect("an event")["object"]["spec"], wanted, "{name}");
        assert_eq!(server.request("GET", &format!("{path}/{name}"), None).json()["spec"], wanted, "{name}");
    }
    let list = server.request("GET", &path, None).json();
    let table = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\
         Accept: application/json;as=Table;g=meta.k8s.io;v=v1\r\n\r\n"
    );
    let table = raw(server.port(), table.as_bytes()).expect("an answer").json();
    for at in 0..values.len() {
        assert_eq!((&list["items"][at]["spec"], &table["rows"][at]["cells"][1]), (&wanted, &json!("blue")), "{at}");
    }

    // What this server writes is sealed, and so is read without parsing.
    let is_sealed = || etcd.get(&key("own")).is_some_and(|value| value.len() == value.trim_ascii_end().len() + 32);
    server.made(&path, widget("a.test", "own"));
    assert!(is_sealed(), "created");
    patch(&server, &format!("{path}/own"), json!({"metadata": {"finalizers": ["a.test/f"]}, "spec": {"color": "red"}}));
    assert!(is_sealed(), "patched");
    patch(&server, &format!("{path}/own/status"), json!({"status": "well"}));
    assert!(is_sealed(), "with a status");
    let config =
        json!({"apiVersion": "a.test/v1", "kind": "Widget", "metadata": {"name": "own", "labels": {"a": "b"}}});
    let (apply, config) = (format!("{path}/own?fieldManager=m"), config.to_string());
    let applied = send(server.port(), "PATCH", &apply, "application/apply-patch+yaml", config.as_bytes());
    assert!(applied.expect("an answer").status == 200 && is_sealed(), "applied");
    assert!(server.request("DELETE", &format!("{path}/own"), None).status == 200 && is_sealed(), "marked");
}

#[test]
fn watches_never_prune_a_new_field() {
    let (server, path) = (Server::start(), widgets("a.test"));
    server.made(CRDS, crd("a.test"));
    let first = server.made(&path, widget("a.test", "w"));
    let mut watch = watch_after(&server, &first);
    redefine(&server, json!({"size": {"type": "integer"}, "color": {"type": "string"}}));
    patch(&server, &format!("{path}/w"), json!({"spec": {"color": "red"}}));
    // It ends, or makes the client list again.
    assert_eq!(watch.next_event().map_or(json!(410), |event| event["object"]["code"].clone()), 410);
    assert_eq!(watch_after(&server, &first).next_event().expect("an event")["object"]["code"], 410);
}

#[test]
fn updates_under_a_changed_schema() {
    let server = Server::start();
    let mut definition = crd("a.test");
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["x-kubernetes-preserve-unknown-fields"] =
        json!(true);
    server.made(CRDS, definition.clone());
    let mut object = widget("a.test", "w");
    (object["list"], object["map"], object["text"]) = (json!([1]), json!({"a": "b"}), Value::Null);
    server.made(&widgets("a.test"), object);
    let mut check = |properties: Value, change: Value, expect: Option<&str>| {
        definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = properties.clone();
        patch(&server, &format!("{CRDS}/widgets.a.test"), json!({"spec": definition["spec"]}));
        let reply = server.request("PATCH", &format!("{}/w?dryRun=All", widgets("a.test")), Some(&change));
        let is_right = expect.map_or(reply.status == 200, |text| reply.status == 422 && reply.text().contains(text));
        assert!(is_right, "{properties} {change}: {}", reply.text());
    };
    let label = || json!({"metadata": {"labels": {"a": "b"}}});
    let ruled = |mut schema: Value, rule: &str| {
        schema["x-kubernetes-validations"] = json!([{"rule": rule}]);
        schema
    };

    for name in ["apiVersion", "kind"] {
        check(json!({name: {"type": "string", "pattern": "^x$"}}), label(), Some("should match '^x$'"));
    }
    let closed = json!({"map": {"type": "object", "additionalProperties": false}});
    check(closed.clone(), label(), None);
    check(closed.clone(), json!({"map": {"a": null}}), None);
    check(closed, json!({"map": {"c": {"d": 1}}}), Some("map.c in body is a forbidden property"));

    let misplaced = json!({"list": {"type": "object", "items": ruled(json!({"type": "integer"}), "self > 0")}});
    check(misplaced, label(), Some("rule compiler initialization error: failed to convert to declType"));
    let map = || json!({"type": "object", "additionalProperties": {"type": "string"}});
    check(json!({"map": ruled(map(), "self.a == 'c'")}), label(), None);
    check(json!({"map": ruled(map(), "self.z == 'c'")}), label(), Some("no such key: z"));
    let text = ruled(json!({"type": "string", "nullable": true}), "self == oldSelf");
    check(json!({"text": text}), json!({"text": "set"}), None);

    let url = json!({"type": "string", "maxLength": 100});
    let urls = json!({"type": "object", "properties": {"a": url, "b": url, "map": map()}});
    let rule = "url(self.a) == url(self.b) && self.?map['z'].orValue('') == ''";
    let same = json!({"urls": {"a": "https://a.test/", "b": "HTTPS://a.test/", "map": {"a": "b"}}});
    check(json!({"urls": ruled(urls, rule)}), same, None);
}
