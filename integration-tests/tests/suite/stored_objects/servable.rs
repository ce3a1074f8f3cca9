//! Whatever is accepted can be served in every encoding, version and form, and can be deleted.
//!
//! The ignored test is the long form, which tries every extreme of every field.

mod bytes;
mod extremes;
mod stored;

use apimachinery::{
    Value, array,
    codec::{cbor, json, protobuf, yaml},
    fields::items,
    meta::GvkRef,
    schema::{self, Schema, builtin},
};
use integration_tests::{Reply, Server};

use self::extremes::{Variant, variants};
use crate::protobuf::Client;

const JSON: &str = "application/json";
const YAML: &str = "application/yaml";
const CBOR: &str = "application/cbor";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const GENERATED: &str = "labelSelector=generated";

/// A resource in one version.
struct Served {
    api_version: String,
    kind: String,
    /// The path of its collection.
    path: String,
}

impl Served {
    fn schema(&self) -> &'static Schema {
        let (group, version) = self.api_version.split_once('/').unwrap_or(("", &self.api_version));
        builtin::schema_of(GvkRef::new(group, version, &self.kind)).expect("a built-in kind")
    }
}

fn start(arguments: &[&str]) -> Client {
    let mut server = Server::prepare();
    server.set_version("1.36"); // the samples are of that release's kinds
    server.set_arguments(arguments);
    server.run();
    Client(server)
}

fn parsed(reply: &Reply) -> Value {
    json::decode(&reply.body).unwrap_or_else(|error| panic!("{error}: {}", reply.text()))
}

fn get(client: &Client, path: &str, accept: &str) -> Reply {
    let reply = client.ask("GET", path, accept, JSON, b"");
    assert_eq!(reply.status, 200, "{path} as {accept}: {}", reply.text());
    reply
}

/// Returns the resources that can be listed, in all versions.
fn discover(client: &Client) -> Vec<Served> {
    let groups = parsed(&get(client, "/apis", JSON));
    let versions = items(&groups, &["groups"]).iter().flat_map(|group| items(group, &["versions"]));
    let mut all = Vec::new();
    for api_version in versions.filter_map(|version| version.str_at(&["groupVersion"])).chain(["v1"]) {
        let root = if api_version == "v1" { "/api/v1".to_owned() } else { format!("/apis/{api_version}") };
        for resource in items(&parsed(&get(client, &root, JSON)), &["resources"]) {
            let text = |name| resource.str_at(&[name]).unwrap_or_default();
            let scope = if resource.get("namespaced") == Some(&true.into()) { "/namespaces/default" } else { "" };
            if items(resource, &["verbs"]).contains(&"watch".into()) {
                let path = format!("{root}{scope}/{}", text("name"));
                all.push(Served { api_version: api_version.into(), kind: text("kind").into(), path });
            }
        }
    }
    all
}

/// Sends an object in the encoding that its number selects. It may be refused, but not with a server error.
fn write(client: &Client, (method, path): (&str, &str), object: &Value, number: usize) -> Option<Value> {
    let (media, body) = match number % 5 {
        0 => (YAML, yaml::encode(object)),
        1 => (CBOR, cbor::encode(object)),
        2 if let Ok(message) = protobuf::encode(object) => (PROTOBUF, message),
        _ => (JSON, json::encode(object)),
    };
    let reply = client.ask(method, path, JSON, media, &body);
    assert!(reply.status < 500, "{method} {path} {}: {}", json::encode_text(object), reply.text());
    (reply.status < 300).then(|| parsed(&reply))
}

/// Creates a variant, and writes its status if that is what varies. Returns whether it was accepted.
fn store(client: &Client, served: &Served, variant: &Variant, number: usize) -> bool {
    let mut object = variant.object.clone();
    if object.str_at(&["metadata", "name"]).is_some_and(|name| name.starts_with("one") && !name.contains("example")) {
        object.set(&["metadata", "name"], format!("n{number}"));
    }
    let name = object.str_at(&["metadata", "name"]).unwrap_or_default().to_owned();
    let created = write(client, ("POST", &served.path), &object, number);
    if !name.bytes().all(|byte| byte.is_ascii_graphic()) || created.is_some() && !variant.path.starts_with(".status") {
        return created.is_some();
    }
    // Where the name follows from the content, each variant replaces the one before.
    let path = format!("{}/{name}", served.path);
    let current = parsed(&client.ask("GET", &path, JSON, JSON, b""));
    object.set(&["metadata", "resourceVersion"], current.at(&["metadata", "resourceVersion"]).cloned());
    let path = if variant.path.starts_with(".status") { path + "/status" } else { path };
    current.str_at(&["kind"]) == Some(&served.kind) && write(client, ("PUT", &path), &object, number).is_some()
}

/// Checks that the generated objects fit their type, and are the same in every encoding and form.
fn check(client: &Client, served: &Served) {
    let path = format!("{}?{GENERATED}", served.path);
    let list = parsed(&get(client, &path, JSON));
    let typed = |item: &Value| {
        let (mut item, _) = schema::decode(served.schema(), item.clone())
            .unwrap_or_else(|error| panic!("{path}: {error}: {}", json::encode_text(item)));
        schema::normalize_empty(served.schema(), &mut item);
        json::encode_text(&json::decode(&json::encode(&item)).expect("JSON"))
    };
    let expected: Vec<String> = items(&list, &["items"]).iter().map(typed).collect();
    for media in [YAML, CBOR, PROTOBUF] {
        let body = get(client, &path, media).body;
        let list = match media {
            YAML => yaml::decode(&body).expect("YAML"),
            CBOR => cbor::decode(&body).expect("CBOR"),
            _ => protobuf::decode(&body).expect("protobuf"),
        };
        assert_eq!(items(&list, &["items"]).len(), expected.len(), "{path} as {media}");
        for (item, expected) in items(&list, &["items"]).iter().zip(&expected) {
            assert_eq!(&typed(item), expected, "{path} as {media}");
        }
    }
    let table = parsed(&get(client, &path, "application/json;as=Table;g=meta.k8s.io;v=v1"));
    assert_eq!(items(&table, &["rows"]).len(), expected.len(), "{path}");
    let metadata = get(client, &path, &format!("{PROTOBUF};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"));
    assert_eq!(items(&protobuf::decode(&metadata.body).expect("protobuf"), &["items"]).len(), expected.len(), "{path}");
}

/// Tries the variants of an object that `is_chosen` selects by their number. Returns how many were accepted.
fn try_kind(client: &Client, all: &[Served], mut base: Value, is_chosen: impl Fn(usize, &Variant) -> bool) -> usize {
    let versions: Vec<&Served> = all.iter().filter(|served| base.str_at(&["kind"]) == Some(&served.kind)).collect();
    let Some(served) = versions.iter().find(|served| base.str_at(&["apiVersion"]) == Some(&served.api_version)) else {
        return 0; // a review
    };
    base.set(&["metadata", "labels", "generated"], "");
    match served.kind.as_str() {
        "Pod" => base.set(&["spec", "nodeName"], "one"), // so that it is deleted gracefully
        "ConfigMap" => base.set(&["metadata", "finalizers"], array!["example.com/kept"]),
        _ => {}
    }
    // All kinds share their metadata.
    let is_own = |variant: &Variant| !variant.path.starts_with(".metadata") || served.kind == "ConfigMap";
    let variants = variants(served.schema(), &base, 0).into_iter().filter(is_own).enumerate();
    let chosen = variants.filter(|(number, variant)| is_chosen(*number, variant));
    let accepted = chosen.filter(|(number, variant)| store(client, served, variant, *number)).count();
    versions.iter().for_each(|version| check(client, version));
    if served.kind != "Namespace" {
        let deleted = client.ask("DELETE", &format!("{}?{GENERATED}", served.path), PROTOBUF, JSON, b"");
        assert_eq!(deleted.status, 200, "{}: {}", served.path, deleted.text());
    }
    if matches!(served.kind.as_str(), "Pod" | "ConfigMap") {
        check(client, served);
    }
    accepted
}

fn try_every_kind(is_chosen: impl Fn(usize, &Variant) -> bool) -> usize {
    let gates = "--feature-gates=AllBeta=true,CBORServingAndStorage=true";
    let client = start(&["--runtime-config=api/beta=true", gates, "--disable-admission-plugins=ServiceAccount"]);
    let all = discover(&client);
    let documents = yaml::documents(include_str!("../every_kind.yaml")).expect("documents");
    let bases = documents.into_iter().map(|(_, text)| yaml::decode(text.as_bytes()).expect("YAML"));
    let accepted = bases.map(|base| try_kind(&client, &all, base, &is_chosen)).sum();
    assert!(!client.0.log().contains("panicked"), "{}", client.0.log());
    accepted
}

#[test]
#[ignore = "slow"]
fn extreme_values_are_servable() {
    let accepted = try_every_kind(|number, variant| variant.is_temporal && variant.path.len() < 40 || number % 97 == 0);
    assert!(accepted > 60, "{accepted}");
}

#[test]
#[ignore = "takes minutes; `make interop` runs it"]
fn all_extreme_values_are_servable() {
    let accepted = try_every_kind(|_, _| true);
    assert!(accepted > 2000, "{accepted}");
}
