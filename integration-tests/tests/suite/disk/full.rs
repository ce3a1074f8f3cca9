//! A server whose store is full, for lack of memory or of disk space, stays ready and can be emptied.

use std::{fs, ops::Range, os::unix::fs::PermissionsExt as _, path::Path};

use integration_tests::{Server, binary, isolated};
use serde_json::{Value, json};

use super::{CONFIGMAPS, Small};

const ROLE: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:heapster";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const PODS: &str = "/api/v1/namespaces/default/pods";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const DOOMED: &str = "/api/v1/namespaces/doomed";

/// Returns a ConfigMap that cannot be compressed against another, with one of these sizes.
fn noise(number: usize, sizes: &Range<usize>) -> Value {
    let mut state = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let size = sizes.start + (state >> 32) as usize % sizes.len();
    let word = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        format!("{state:016x}")
    };
    let text: String = (0..size / 16).map(word).collect();
    json!({"metadata": {"name": format!("c{number}")}, "data": {"k": text}})
}

fn expect(server: &Server, method: &str, path: &str, body: Option<Value>) -> Value {
    let reply = server.request(method, path, body.as_ref());
    assert!(reply.status < 300, "{method} {path}: {}", reply.text());
    reply.json()
}

fn wait_until_gone(server: &Server, path: &str) {
    server.in_the_end(path, || server.request("GET", path, None).status == 404);
}

/// Creates the objects whose deletion takes more than one write.
fn prepare(server: &Server) {
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "doomed"}}));
    server.made(&format!("{DOOMED}/configmaps"), json!({"metadata": {"name": "a"}}));
    server.made(CONFIGMAPS, json!({"metadata": {"name": "held", "finalizers": ["example.com/hold"]}}));
    server.made(CONFIGMAPS, json!({"metadata": {"name": "labeled", "labels": {"a": "b"}}}));
    server.made(LEASES, json!({"metadata": {"name": "a"}, "spec": {"holderIdentity": "a"}}));
    let spec = json!({"nodeName": "a", "containers": [{"name": "a", "image": "a"}]});
    let pod = json!({"metadata": {"name": "a"}, "spec": spec});
    server.in_the_end("a service account", || server.request("POST", PODS, Some(&pod)).status == 201);
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
    let names = json!({"plural": "things", "kind": "Thing"});
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": versions});
    server.made(CRDS, json!({"metadata": {"name": "things.example.com"}, "spec": spec}));
}

/// Creates ConfigMaps until one is refused. Returns their number.
fn fill(server: &Server, sizes: &Range<usize>, advice: &str) -> usize {
    for count in 0..20_000 {
        let reply = server.request("POST", CONFIGMAPS, Some(&noise(count, sizes)));
        if reply.status != 201 {
            assert!(reply.status == 503 && reply.text().contains(advice), "{}", reply.text());
            return count;
        }
    }
    panic!("the store never fills");
}

/// Kills the full server, and checks everything that must go on.
fn restart_and_empty(server: &mut Server, count: usize, sizes: &Range<usize>) {
    assert_eq!(server.request("GET", "/readyz", None).text(), "ok");
    assert_eq!(server.metric(r#"apiserver_storage_full{storage_cluster_id="etcd-0"}"#), 1.0);
    let mut status = isolated(binary());
    let status =
        status.arg("status").env("KUBECONFIG", server.data().join("admin.kubeconfig")).output().expect("it runs");
    let report = String::from_utf8_lossy(&status.stdout);
    assert!(report.contains("Creates are refused"), "{report}{}", String::from_utf8_lossy(&status.stderr));
    expect(server, "DELETE", ROLE, None);
    server.kill();
    server.run();
    expect(server, "GET", ROLE, None);

    let mut lease = expect(server, "GET", &format!("{LEASES}/a"), None);
    lease["spec"]["renewTime"] = json!("2030-01-01T00:00:00.000000Z");
    expect(server, "PUT", &format!("{LEASES}/a"), Some(lease));
    let held = format!("{CONFIGMAPS}/held");
    expect(server, "DELETE", &held, None);
    let mut object = expect(server, "GET", &held, None);
    object["metadata"]["finalizers"] = json!([]);
    expect(server, "PUT", &held, Some(object));
    assert!(expect(server, "DELETE", &format!("{PODS}/a"), None)["metadata"]["deletionTimestamp"].is_string());
    expect(server, "DELETE", &format!("{PODS}/a?gracePeriodSeconds=0"), None);
    expect(server, "DELETE", &format!("{CONFIGMAPS}?labelSelector=a"), None);
    let definition = format!("{CRDS}/things.example.com");
    for path in [DOOMED, &definition] {
        expect(server, "DELETE", path, None);
    }
    for path in [DOOMED, &definition, &held, &format!("{PODS}/a"), &format!("{CONFIGMAPS}/labeled")] {
        wait_until_gone(server, path);
    }

    for number in (0..count).step_by(2) {
        expect(server, "DELETE", &format!("{CONFIGMAPS}/c{number}"), None);
    }
    server.in_the_end("room", || server.request("POST", CONFIGMAPS, Some(&noise(0, sizes))).status == 201);
    assert!(expect(server, "GET", &format!("{CONFIGMAPS}/c1"), None)["data"] == noise(1, sizes)["data"]);
    assert_eq!(server.request("GET", "/readyz", None).text(), "ok");
    server.kill();
}

fn fill_and_empty_disks(mount: fn() -> Small) {
    for (sizes, has_rival) in [(33_000..40_000, false), (100..600_000, true)] {
        let disk = mount();
        let mut server = Server::prepare();
        server.use_default_controllers();
        server.set_data(disk.path("data"));
        server.run();
        prepare(&server);
        let count = fill(&server, &sizes, "free some space");
        if has_rival {
            fs::write(disk.path("filler"), vec![1; 16 << 20]).expect_err("the disk is full");
        }
        restart_and_empty(&mut server, count, &sizes);
    }
}

#[test]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
fn a_full_disk_can_be_emptied_after_a_kill() {
    fill_and_empty_disks(|| Small::mount("40m"));
}

#[test]
#[ignore = "needs root for a loop device; `make full-disks` runs it"]
fn ext4_can_be_emptied_after_a_kill() {
    fill_and_empty_disks(|| {
        let image = tempfile::NamedTempFile::new().expect("a file");
        image.as_file().set_len(48 << 20).expect("a size");
        let folder = tempfile::tempdir().expect("a folder");
        let mut shell = isolated("sh");
        shell.args(["-c", r#"mkfs.ext4 -q -b 4096 -m 0 -N 256 "$0" && mount -o loop "$0" "$1""#]);
        assert!(shell.args([image.path(), folder.path()]).status().expect("it runs").success());
        Small(folder)
    });
}

/// Makes the next start see a machine with this much memory.
pub(crate) fn use_machine_of(server: &mut Server, mebibytes: u64) {
    let (meminfo, wrapper) = (server.dir().join("meminfo"), server.dir().join("on-small-machine"));
    fs::write(&meminfo, format!("MemTotal: {} kB\n", mebibytes << 10)).expect("written");
    let inner = format!("mount --bind {} /proc/meminfo && exec {} \"$@\"", meminfo.display(), binary().display());
    fs::write(&wrapper, format!("#!/bin/sh\nexec unshare --map-root-user --mount sh -c '{inner}' - \"$@\"\n"))
        .expect("written");
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).expect("executable");
    server.set_binary(wrapper);
}

/// Fills a server on a machine of 256 MiB, with its data below `parent`.
fn fill_and_empty_memory(parent: &Path) {
    let mut server = Server::prepare();
    use_machine_of(&mut server, 256);
    let folder = tempfile::tempdir_in(parent).expect("a folder");
    server.set_data(folder.path().join("data"));
    server.set_env("GOMEMLIMIT", "16MiB");
    server.use_default_controllers();
    server.run();
    prepare(&server);
    let sizes = 100..1_000_000;
    let count = fill(&server, &sizes, "give the server more memory");
    // The bound is 171 MiB, and files in memory hold each object once more.
    let expected = if platform::is_in_memory(parent) { 90..180 } else { 220..360 };
    assert!(expected.contains(&count), "{count}");
    let gauge = |name| format!(r#"apiserver_storage_memory_{name}_bytes{{storage_cluster_id="etcd-0"}}"#);
    assert!(server.metric(&gauge("used")) > 0.8 * server.metric(&gauge("bound")));
    restart_and_empty(&mut server, count, &sizes);
}

#[test]
#[ignore = "needs user namespaces"]
fn full_memory_can_be_emptied_after_a_kill() {
    fill_and_empty_memory(Path::new(env!("CARGO_TARGET_TMPDIR")));
}

#[test]
#[ignore = "needs user namespaces"]
fn files_in_memory_count_against_its_limit() {
    fill_and_empty_memory(Path::new("/dev/shm"));
}

/// Restarts a server with less memory than it needs, so that it refuses every write that a full store may refuse.
fn exhaust(server: &mut Server) {
    server.kill();
    use_machine_of(server, 8);
    server.run();
}

fn assert_refused(server: &Server, path: &str, patch: &Value) {
    let reply = server.request("PATCH", path, Some(patch));
    assert!(reply.status == 503 && reply.text().contains("out of space"), "{path}: {}", reply.status);
}

#[test]
#[ignore = "needs user namespaces"]
fn exhausted_store_evicts_pods() {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.run();
    prepare(&server);
    exhaust(&mut server);
    let pod = format!("{PODS}/a");
    assert_refused(&server, &pod, &json!({"metadata": {"labels": {"a": "b"}}}));
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "a"}});
    expect(&server, "POST", &format!("{pod}/eviction"), Some(eviction));
    assert!(expect(&server, "GET", &pod, None)["metadata"]["deletionTimestamp"].is_string());
}

#[test]
#[ignore = "needs user namespaces"]
fn exhausted_store_takes_only_releases_that_add_little() {
    let mut server = Server::prepare();
    server.run();
    let owner = server.made(CONFIGMAPS, json!({"metadata": {"name": "owner"}}));
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}]);
    let cases = [("held", "finalizers"), ("owned", "ownerReferences"), ("deleted", "finalizers")];
    for (name, _) in cases {
        let metadata = json!({"name": name, "finalizers": ["a.io/a", "a.io/b"], "ownerReferences": owners});
        server.made(CONFIGMAPS, json!({"metadata": metadata}));
    }
    expect(&server, "DELETE", &format!("{CONFIGMAPS}/deleted"), None);
    exhaust(&mut server);
    for (name, list) in cases {
        let path = format!("{CONFIGMAPS}/{name}");
        let rest = if list == "finalizers" { json!(["a.io/a"]) } else { json!([]) };
        let release = |size: usize| json!({"metadata": {list: rest, "annotations": {"a": "x".repeat(size)}}});
        assert_refused(&server, &path, &json!({"metadata": {"annotations": {"a": "x".repeat(1000)}}}));
        assert_refused(&server, &path, &release(5000));
        expect(&server, "PATCH", &path, Some(release(1000)));
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn exhausted_store_is_ready_without_its_manifests() {
    let mut server = Server::prepare();
    server.run();
    let manifests = tempfile::tempdir().expect("a directory");
    let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "manifest"}});
    fs::write(manifests.path().join("a.json"), manifest.to_string()).expect("written");
    server.set_arguments(&[&format!("--manifests-dir={}", manifests.path().display())]);
    exhaust(&mut server);
    // A start that waits for room tries twice a second for a minute. Later attempts back off to four a minute.
    let attempts = || -> f64 {
        let metrics = server.request("GET", "/metrics", None).text();
        let refusals = metrics.lines().filter(|line| {
            line.starts_with(r#"apiserver_request_total{code="503""#) && line.contains(r#"verb="APPLY""#)
        });
        refusals.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    };
    server.in_the_end("a refused manifest", || attempts() > 0.0);
    assert!(attempts() < 20.0, "{} attempts", attempts());
}
