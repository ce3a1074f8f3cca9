//! Bytes that JSON would change: the text of raw extensions, and strings that are not UTF-8.

use integration_tests::Reply;
use serde_json::json;

use super::{CBOR, JSON, PROTOBUF, get, start};
use crate::protobuf::{Client, envelope, field, int};

const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
const SENT: &str = "{\"z\": \"a && b\",\n\t\"seed\":18446744073709551615,\"a\":1.0}";
/// What the Go server sends to JSON clients.
const COMPACT: &str = r#"{"z":"a \u0026\u0026 b","seed":18446744073709551615,"a":1.0}"#;

fn contains(reply: &Reply, part: &[u8]) -> bool {
    reply.body.windows(part.len()).any(|window| window == part)
}

fn check_text(client: &Client, collection: &str, sent: &str) {
    for path in [collection.to_owned(), format!("{collection}/one")] {
        let message = get(client, &path, PROTOBUF);
        assert!(contains(&message, &field(1, sent)), "{path}: {}", message.text());
        let text = get(client, &path, JSON).text();
        assert!(text.contains(COMPACT) && text.lines().count() == 1, "{path}: {text}");
    }
}

/// Changes other fields in every way, restarts the server, and checks the text after each step.
fn check_kept(client: &mut Client, collection: &str, head: &str, sent: &str) {
    let path = format!("{collection}/one?fieldManager=m");
    check_text(client, collection, sent);
    for (media, patch) in [
        ("merge-patch+json", r#"{"metadata":{"labels":{"a":"1"}}}"#.to_owned()),
        ("strategic-merge-patch+json", r#"{"metadata":{"finalizers":["a.test/b"]}}"#.to_owned()),
        ("json-patch+json", r#"[{"op":"add","path":"/metadata/labels/b","value":"2"}]"#.to_owned()),
        ("apply-patch+yaml", format!(r#"{{{head},"metadata":{{"labels":{{"c":"3"}}}}}}"#)),
    ] {
        let reply = client.ask("PATCH", &path, PROTOBUF, &format!("application/{media}"), patch.as_bytes());
        assert!(contains(&reply, &field(1, sent)), "{media}: {}", reply.text());
    }
    for media in [PROTOBUF, JSON] {
        let read = get(client, &path, media).body;
        assert_eq!(client.ask("PUT", &path, media, media, &read).body, read);
    }
    assert_eq!(client.0.request("DELETE", &path, None).status, 200);
    client.0.kill();
    client.0.run();
    check_text(client, collection, sent);
}

#[test]
fn revision_data_is_kept() {
    for storage in [JSON, PROTOBUF] {
        let (mut client, sent) = (start(&[&format!("--storage-media-type={storage}")]), format!("{SENT}\n"));
        let message = [field(1, field(1, "one")), field(2, field(1, &sent)), int(3, 1)].concat();
        client.call("POST", REVISIONS, &envelope("apps/v1", "ControllerRevision", &message), 201, "ControllerRevision");
        check_kept(&mut client, REVISIONS, r#""apiVersion":"apps/v1","kind":"ControllerRevision""#, &sent);

        let path = format!("{REVISIONS}/one");
        let mut sorted = get(&client, &path, JSON).json();
        assert_eq!(client.0.request("PUT", &path, Some(&sorted)).status, 200);
        check_text(&client, REVISIONS, &sent);
        sorted = get(&client, &path, JSON).json();
        sorted["data"] = json!({"a": 2});
        assert_eq!(client.0.request("PUT", &path, Some(&sorted)).status, 422);
    }
}

#[test]
fn device_parameters_are_kept_in_every_version() {
    let mut client = start(&["--runtime-config=api/beta=true"]);
    let classes = |version: &str| format!("/apis/resource.k8s.io/{version}/deviceclasses");
    let class = |parameters: &str| {
        let config = |parameters: &str| format!(r#"{{"opaque": {{"driver": "a.test", "parameters": {parameters} }}}}"#);
        format!(
            r#"{{"metadata": {{"name": "one"}}, "spec": {{"config": [ {} , {} ]}}}}"#,
            config("{}"),
            config(parameters)
        )
    };
    assert_eq!(client.ask("POST", &classes("v1beta1"), JSON, JSON, class(COMPACT).as_bytes()).status, 201);
    check_text(&client, &classes("v1"), COMPACT);
    let path = format!("{}/one", classes("v1"));
    assert_eq!(client.ask("PUT", &path, JSON, JSON, class(SENT).as_bytes()).status, 200);
    check_kept(
        &mut client,
        &classes("v1beta2"),
        r#""apiVersion":"resource.k8s.io/v1beta2","kind":"DeviceClass""#,
        SENT,
    );
}

fn warns(reply: &Reply) -> bool {
    assert_eq!(reply.status, 201, "{}", reply.text());
    reply.headers.iter().any(|(name, value)| name == "warning" && value.contains("not valid UTF-8"))
}

#[test]
fn invalid_utf8_is_kept_or_reported() {
    let client = start(&["--feature-gates=CBORServingAndStorage=true"]);
    let create = |plural: &str, kind: &str, fields: &[Vec<u8>]| {
        let message = [field(1, field(2, "a-")), fields.concat()].concat();
        client.ask(
            "POST",
            &format!("/api/v1/namespaces/default/{plural}"),
            JSON,
            PROTOBUF,
            &envelope("v1", kind, &message),
        )
    };
    let entry = |number, key: &[u8], value: &[u8]| field(number, [field(1, key), field(2, value)].concat());

    let secret =
        create("secrets", "Secret", &[entry(4, b"k", b"\x9c\xff"), entry(4, b"t", b"a"), entry(2, b"k", b"old")]);
    assert_eq!((warns(&secret), &secret.json()["data"]), (false, &json!({"k": "nP8=", "t": "YQ=="})));
    assert!(warns(&create("configmaps", "ConfigMap", &[entry(2, b"k", b"\xff")])));
    assert!(!warns(&create("configmaps", "ConfigMap", &[entry(2, b"k", "\u{fffd}".as_bytes())])));

    let class = [field(1, field(1, "c")), field(2, "a.test/p"), entry(3, b"\xff", b"v")].concat();
    let class = envelope("storage.k8s.io/v1", "StorageClass", &class);
    assert!(warns(&client.ask("POST", "/apis/storage.k8s.io/v1/storageclasses", JSON, PROTOBUF, &class)));
    let map = b"\xa2\x48metadata\xa1\x44name\x41c\x44data\xa1\x41k\x41\xff";
    assert!(warns(&client.ask("POST", "/api/v1/namespaces/default/configmaps", JSON, CBOR, map)));
}

#[test]
fn note_cut_inside_a_character_is_accepted() {
    let client = start(&[]);
    let create = |len: usize| {
        let note = [&"\u{9519}".repeat(400).as_bytes()[..1022], &b"..."[..len - 1022]].concat();
        let regarding = [field(1, "Pod"), field(2, "default"), field(3, "p")].concat();
        let texts = [(4, "a.test/c"), (5, "i"), (6, "Run"), (7, "Failed"), (11, "Warning")];
        let event = [field(1, field(2, "e-")), field(2, int(1, 1_700_000_000)), field(8, regarding), field(10, note)];
        let event = [event.concat(), texts.map(|(number, text)| field(number, text)).concat()].concat();
        let body = envelope("events.k8s.io/v1", "Event", &event);
        client.ask("POST", "/apis/events.k8s.io/v1/namespaces/default/events", JSON, PROTOBUF, &body).status
    };
    assert_eq!((create(1024), create(1025)), (201, 422));
}
