//! Whatever was stored is read as the Go server reads it, and stays editable.
//!
//! The ignored tests are the long forms: they remove every member in turn, and run an old release.

pub(crate) mod go;
mod limits;
mod retired;
mod samples;
mod servable;

use integration_tests::{Etcd, Server};
use serde_json::{Value, json};

use self::{
    go::{Go, Resource},
    samples::{Peers, Sample, manifests, timeless},
};

/// Kinds that other servers of the chain store.
const OTHERS: [&str; 2] = ["APIService", "CustomResourceDefinition"];

/// Samples that only our server rewrites: the policies have another storage version in the Go server's release, and the
/// service is stored with a member that no reader sees.
const REWRITTEN: [&str; 2] = ["MutatingAdmissionPolicy", "Service external"];

/// Creates objects of every kind that a Go server serves. Returns each one's manifest and stored value.
fn create_every_kind(go: &Go, served: &[Resource], etcd: &Etcd) -> Vec<(Value, Sample)> {
    let all = [include_str!("every_kind.yaml"), include_str!("stored_objects/defaulted.yaml")].map(manifests).concat();
    let create = |mut manifest: Value| {
        // Kinds that have graduated since are created in the same group's newest version.
        let group = |api_version: &str| api_version.rsplit_once('/').map(|(group, _)| group.to_owned());
        let wanted = manifest["apiVersion"].as_str().expect("a version").to_owned();
        let of_kind = || served.iter().filter(|r| manifest["kind"] == *r.kind && !OTHERS.contains(&r.kind.as_str()));
        let resource = of_kind().find(|r| r.api_version == wanted);
        let resource = resource.or_else(|| of_kind().find(|r| group(&r.api_version) == group(&wanted)))?;
        manifest["apiVersion"] = resource.api_version.as_str().into();
        let reply = go.request("POST", &resource.collection(), Some(&manifest));
        if reply.status != 201 {
            return None; // too new for this release
        }
        let name = manifest["metadata"]["name"].as_str().expect("a name");
        let value = etcd.get(&resource.key(name)).expect("it is stored");
        let sample = Sample::new(resource, name, format!("{} {name}", resource.kind), value);
        for member in ["uid", "creationTimestamp", "namespace"] {
            manifest["metadata"][member] = reply.json()["metadata"][member].clone();
        }
        Some((manifest, sample))
    };
    all.into_iter().filter_map(create).collect()
}

#[test]
#[ignore = "needs etcd, stock Kubernetes"]
fn every_kind_reads_as_in_go() {
    let mut peers = Peers::start(Etcd::start());
    let served = peers.go.resources();
    let created = create_every_kind(&peers.go, &served, &peers.etcd);
    for resource in served.iter().filter(|resource| !OTHERS.contains(&resource.kind.as_str())) {
        assert!(created.iter().any(|(manifest, _)| manifest["kind"] == *resource.kind), "no {}", resource.kind);
    }
    assert!(created.len() >= 70, "{}", created.len());
    let etcd = format!("--etcd-servers={}", peers.etcd.url());
    let checked = crate::check::check(peers.etcd.dir(), &[&etcd, "--runtime-config=api/all=true"]);
    assert!(checked.ends_with("Nothing in etcd stops a switch to this server.\n"), "{checked}");
    for (manifest, sample) in &created {
        peers.read(sample);
        // An update that changes nothing writes only if the Go server's would.
        let writes = [peers.ours.port(), peers.go.port()].map(|port| {
            peers.etcd.put(&sample.key, &sample.value);
            let before = peers.etcd.version_of(&sample.key);
            let reply = integration_tests::send(port, "PATCH", &sample.path, "application/merge-patch+json", b"{}");
            assert_eq!(reply.expect("an answer").status, 200, "{}", sample.about);
            Value::from(peers.etcd.version_of(&sample.key) - before)
        });
        if !REWRITTEN.iter().any(|about| sample.about.starts_with(about)) {
            peers.compare(&format!("{}: writes of an empty patch", sample.about), &writes[1], &writes[0]);
        }
        assert_eq!(peers.edit(sample), 200, "{}", sample.about);
        let [json, protobuf] = sample.holding(manifest, "without defaults");
        peers.read(&json);
        peers.read(&protobuf);
        peers.edit(&protobuf);
    }
    peers.finish();
}

/// Removals that the Go server reads differently: its release writes a slice's absent devices as null, and it tells
/// empty from absent allocatable resources, although it never stores the former.
const UNCOMPARED: [(&str, &str); 3] =
    [("ResourceSlice one", "/spec"), ("ResourceSlice one", "/spec/devices"), ("Node full", "/status/allocatable/cpu")];

/// Returns the JSON pointer of every member below `at`.
fn members(value: &Value, at: &str) -> Vec<String> {
    let below = |(step, child): (String, &Value)| {
        let pointer = format!("{at}/{}", step.replace('/', "~1"));
        [members(child, &pointer), if value.is_object() { vec![pointer] } else { Vec::new() }].concat()
    };
    match value {
        Value::Object(all) => all.iter().map(|(name, child)| (name.clone(), child)).flat_map(below).collect(),
        Value::Array(all) => all.iter().enumerate().map(|(i, child)| (i.to_string(), child)).flat_map(below).collect(),
        _ => Vec::new(),
    }
}

#[test]
#[ignore = "takes minutes; `make interop` runs it"]
fn every_member_defaults_as_in_go() {
    let mut peers = Peers::start(Etcd::start());
    let (mut values, mut defaulted) = (0, 0);
    for (_, sample) in create_every_kind(&peers.go, &peers.go.resources(), &peers.etcd) {
        let whole = timeless(&peers.read(&sample));
        let is_identity = |pointer: &String| {
            let is_metadata =
                pointer.starts_with("/metadata") && !pointer.contains("/labels") && !pointer.contains("/annotations");
            is_metadata || pointer == "/kind" || pointer == "/apiVersion"
        };
        for pointer in members(&whole, "").into_iter().filter(|pointer| !is_identity(pointer)) {
            if UNCOMPARED.contains(&(sample.about.as_str(), pointer.as_str())) {
                continue;
            }
            let (parent, name) = pointer.rsplit_once('/').expect("a pointer");
            let mut object = whole.clone();
            object
                .pointer_mut(parent)
                .and_then(Value::as_object_mut)
                .expect("a parent")
                .remove(&name.replace("~1", "/"));
            for variant in sample.holding(&object, &format!("without {pointer}")) {
                values += 1;
                if peers.read(&variant).json().pointer(&pointer) == whole.pointer(&pointer) {
                    defaulted += 1;
                    peers.edit(&variant);
                }
            }
        }
        peers.etcd.delete(&sample.key);
    }
    println!("{values} stored values, {defaulted} of them defaulted");
    assert!(defaulted > 500);
    peers.finish();
}

/// Starts our server on etcd with these further flags.
fn start(etcd: &Etcd, flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_version("1.36"); // the tests know that release's defaults
    server.set_arguments(&[&[format!("--etcd-servers={}", etcd.url()).as_str()], flags].concat());
    server.run();
    server
}

#[test]
#[ignore = "needs etcd"]
fn own_values_follow_edits_and_gates() {
    let etcd = Etcd::start();
    let (path, key) = ("/apis/storage.k8s.io/v1/csidrivers/d", "/registry/csidrivers/d");
    let spec = |server: &Server| server.request("GET", path, None).json()["spec"].clone();
    let older = start(&etcd, &["--emulated-version=1.34"]);
    older.made("/apis/storage.k8s.io/v1/csidrivers", json!({"metadata": {"name": "d"}, "spec": {}}));
    assert_eq!(spec(&older)["preventPodSchedulingIfMissing"], Value::Null);
    assert_eq!(
        spec(&start(&etcd, &["--feature-gates=VolumeLimitScaling=true"]))["preventPodSchedulingIfMissing"],
        false
    );

    let stored = String::from_utf8(etcd.get(key).expect("it is stored")).expect("JSON");
    let edited = stored.replace(r#""attachRequired":true,"#, "");
    assert_ne!(edited, stored);
    etcd.put(key, edited.as_bytes());
    assert_eq!(spec(&older)["attachRequired"], true);
}

#[test]
#[ignore = "needs etcd"]
fn old_headless_service_gets_primary_family() {
    let etcd = Etcd::start();
    let service = json!({
        "kind": "Service", "apiVersion": "v1", "metadata": {"name": "s", "namespace": "default"},
        "spec": {"clusterIP": "None"},
    });
    etcd.put("/registry/services/specs/default/s", service.to_string().as_bytes());
    let server = start(&etcd, &["--service-cluster-ip-range=fd00::/112", "--advertise-address=fd01::1"]);
    let spec = server.request("GET", "/api/v1/namespaces/default/services/s", None).json()["spec"].clone();
    assert_eq!((&spec["clusterIPs"], &spec["ipFamilies"]), (&json!(["None"]), &json!(["IPv6", "IPv4"])));
}
