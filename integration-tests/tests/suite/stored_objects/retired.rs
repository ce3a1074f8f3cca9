//! Objects stored by an old release, and in versions that are no longer served.

use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Etcd, raw};
use serde_json::{Value, json};

use super::{
    create_every_kind,
    go::{Go, Resource},
    samples::{Peers, Sample, label, manifests, ours, timeless},
};

/// Stored values with the Go server's answers, one a line. `old_release` rewrites the file if `RECORD` is set.
const RECORDED: &str = "tests/suite/stored_objects/recorded.jsonl";

/// The flags with which the old release serves every version that later ones can decode.
const EVERY_VERSION: [&str; 4] = [
    "--disable-admission-plugins=ServiceAccount",
    "--insecure-port=0",
    "--feature-gates=TokenRequest=true",
    "--runtime-config=api/all=true,extensions/v1beta1/daemonsets=true,extensions/v1beta1/deployments=true,\
     extensions/v1beta1/replicasets=true,extensions/v1beta1/networkpolicies=true,flowcontrol.apiserver.k8s.io/v1alpha1=false",
];

fn recorded() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(RECORDED)
}

#[test]
#[ignore = "needs etcd"]
fn retired_versions_read_as_recorded() {
    let etcd = Etcd::start();
    let server = ours(&etcd);
    let lines = std::fs::read_to_string(recorded()).expect("the recording");
    assert!(lines.lines().count() > 40);
    for line in lines.lines() {
        let record: Value = serde_json::from_str(line).expect("JSON");
        let [about, key, path, value] = ["about", "key", "path", "value"].map(|k| record[k].as_str().expect("a text"));
        etcd.put(key, &STANDARD.decode(value).expect("base64"));
        assert_eq!(timeless(&server.request("GET", path, None)), record["read"], "{about}");

        // Like upstream's, an update that changes nothing migrates the value, once.
        let writes = etcd.version_of(key);
        for _ in 0..2 {
            let reply = server.request("PATCH", path, Some(&json!({})));
            assert_eq!(reply.status, record["patched"], "{about}: {}", reply.text());
        }
        if record["patched"] == 200 {
            let stored: Value = serde_json::from_slice(&etcd.get(key).expect("it is stored")).expect("JSON");
            assert_eq!(
                (etcd.version_of(key), &stored["apiVersion"]),
                (writes + 1, &record["read"]["apiVersion"]),
                "{about}"
            );
            assert_eq!(server.request("PATCH", path, Some(&label())).status, 200, "{about}");
        }
        assert_eq!(server.request("DELETE", path, None).status, 200, "{about}");
        assert_eq!(etcd.get(key), None, "{about}");
    }
}

/// Creates an object in the old release, if that accepts it, and returns its protobuf in that version.
fn as_protobuf(old: &Go, served: &[Resource], manifest: &Value) -> Option<Vec<u8>> {
    let resource = served.iter().find(|r| manifest["apiVersion"] == *r.api_version && manifest["kind"] == *r.kind)?;
    let body = manifest.to_string();
    let request = format!(
        "POST {}?dryRun=All HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\
         Accept: application/vnd.kubernetes.protobuf\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        resource.collection(),
        body.len()
    );
    let reply = raw(old.port(), request.as_bytes()).expect("an answer");
    (reply.status == 201).then_some(reply.body)
}

#[test]
#[ignore = "installs Kubernetes 1.17; `make interop` runs it"]
fn old_release() {
    let etcd = Etcd::start();
    let old = Go::start(Some("1.17"), &etcd, &EVERY_VERSION);
    let served = old.resources();
    let retired = manifests(include_str!("retired.yaml"));
    let messages: Vec<_> = retired.iter().map(|manifest| as_protobuf(&old, &served, manifest)).collect();
    assert!(messages.iter().flatten().count() > 20);
    // What the release stores, in whichever version it prefers.
    let written = create_every_kind(&old, &served, &etcd);
    drop(old);

    let mut peers = Peers::start(etcd);
    let resources = peers.go.resources();
    for resource in resources.iter().filter(|resource| !matches!(resource.kind.as_str(), "Lease" | "APIService")) {
        // One server reads first, and the other at the same revision.
        let go = peers.go.request("GET", &resource.all(), None).json();
        let at = go["metadata"]["resourceVersion"].as_str().expect("a list");
        let path = format!("{}?resourceVersionMatch=Exact&resourceVersion={at}", resource.all());
        peers.compare(&resource.all(), &go["items"], &peers.ours.request("GET", &path, None).json()["items"]);
    }
    assert!(written.len() > 30);
    for (manifest, sample) in &written {
        // Its version may no longer be served.
        let resource = resources.iter().find(|resource| manifest["kind"] == *resource.kind).expect("it is served");
        let name = manifest["metadata"]["name"].as_str().expect("a name");
        let sample = Sample::new(resource, name, sample.about.clone(), sample.value.clone());
        peers.read(&sample);
        peers.edit(&sample);
    }

    let mut lines = String::new();
    for (mut manifest, message) in retired.into_iter().zip(messages) {
        let resource = resources.iter().find(|resource| manifest["kind"] == *resource.kind).expect("it is served");
        manifest["metadata"]["uid"] = "00000000-0000-0000-0000-000000000001".into();
        manifest["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z".into();
        if resource.collection().contains("/default/") {
            manifest["metadata"]["namespace"] = "default".into();
        }
        for (encoding, value) in [("JSON", Some(manifest.to_string().into_bytes())), ("protobuf", message)] {
            let Some(value) = value else { continue };
            let about = format!("{} {} as {encoding}", manifest["apiVersion"].as_str().expect("a text"), resource.kind);
            let sample = Sample::new(resource, manifest["metadata"]["name"].as_str().expect("a name"), about, value);
            let (read, patched) = (timeless(&peers.read(&sample)), peers.edit(&sample));
            let Sample { about, key, path, value } = sample;
            let value = STANDARD.encode(value);
            lines +=
                &json!({"about": about, "key": key, "path": path, "value": value, "read": read, "patched": patched})
                    .to_string();
            lines.push('\n');
        }
    }
    if std::env::var_os("RECORD").is_some() {
        std::fs::write(recorded(), lines).expect("written");
    }
    peers.finish();
}
