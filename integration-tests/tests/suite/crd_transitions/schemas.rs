//! Objects under a schema that changes after they are stored.

use integration_tests::Server;
use serde_json::{Value, json};

use super::{CRDS, crd, patch, widget, widgets};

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
