//! The sample servers in `generic-server/samples`, behind this server's aggregator and behind the Go server's.

mod admission;
mod cluster;
mod notes;
mod renewal;
mod versions;

use std::process::Command;

use cluster::{Cluster, ready};
use integration_tests::{
    Authority, Collector, Etcd, Issued, Reply, Watch, built, free_port, isolated, raw, raw_with, send, wait_for,
};
use serde_json::{Value, json};

const LAMPS: &str = "/apis/sample.test/v1/namespaces/default/lamps";
const NODES: &str = "/apis/metrics.k8s.io/v1beta1/nodes";
const BEDSIDE: &str = include_str!("../../../deploy/examples/lamp.yaml");
/// The headers with which a front proxy would name an administrator.
const AS_MASTER: &str = "X-Remote-User: mallory\r\nX-Remote-Group: system:masters\r\n";

fn lamp(metadata: Value, spec: Value) -> String {
    json!({"apiVersion": "sample.test/v1", "kind": "Lamp", "metadata": metadata, "spec": spec}).to_string()
}

/// Sends a GET straight to a sample.
fn direct(port: u16, path: &str, identity: Option<&Issued>, headers: &str) -> Reply {
    let request = format!("GET {path} HTTP/1.1\r\nHost: sample\r\nConnection: close\r\n{headers}\r\n");
    identity
        .map_or_else(|| raw(port, request.as_bytes()), |identity| raw_with(port, identity, request.as_bytes()))
        .expect("a reply")
}

#[test]
#[ignore = "needs kubectl, stock Kubernetes"]
fn samples_work_behind_this_server() {
    samples_work(&Cluster::ours(), false);
}

#[test]
#[ignore = "needs etcd, kubectl, stock Kubernetes"]
fn samples_work_behind_the_go_server() {
    samples_work(&Cluster::go(), true);
}

fn samples_work(cluster: &Cluster, needs_controllers: bool) {
    let ((port, token), metrics_port) = (cluster.register_lamps(), free_port());
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", &token));
    let _lamps = cluster.start_sample("lamp-apiserver", port, &[&kubeconfig]);
    let _metrics = cluster.start_sample("host-metrics-apiserver", metrics_port, &[&kubeconfig, "--node-name=here"]);
    cluster.register("sample.test", "v1alpha1", port);
    cluster.register("metrics.k8s.io", "v1beta1", metrics_port);
    cluster.register("external.metrics.k8s.io", "v1beta1", metrics_port);
    // An aggregator that found the port closed may not look again for half a minute.
    cluster.kubectl("delete apiservice v1.sample.test", "");
    cluster.register("sample.test", "v1", port);
    for resource in ["lamps.v1.sample.test", "lamps.v1alpha1.sample.test", "nodes.metrics.k8s.io"] {
        wait_for(resource, || cluster.try_kubectl(&format!("get {resource} --cache-dir="), "").is_ok());
    }
    let _manager = needs_controllers.then(|| cluster.start_controller_manager());

    lamps_are_applied_and_watched(cluster);
    manifests_move_between_versions(cluster);
    metrics_are_computed(cluster);
    types_are_explained(cluster);
    for (port, path, resource) in [(port, LAMPS, "lamps.sample.test"), (metrics_port, NODES, "nodes.metrics.k8s.io")] {
        only_the_proxy_may_name_users(cluster, port, path);
        rbac_decides(cluster, port, path, resource);
    }
    lamps_follow_their_owners_and_namespaces(cluster);
    admission::follows_the_cluster(cluster);
}

fn lamps_are_applied_and_watched(cluster: &Cluster) {
    let mut watch = Watch::open(cluster.port, &format!("{LAMPS}?watch=true")).expect("a watch");
    cluster.kubectl("apply -f -", BEDSIDE);
    let event = watch.next_event().expect("an event");
    assert_eq!((&event["type"], &event["object"]["spec"]["tone"]), (&json!("ADDED"), &json!("Warm")));
    cluster.kubectl("apply -f -", &BEDSIDE.replace("40", "50"));
    assert_eq!(watch.next_event().expect("an event")["object"]["spec"]["brightness"], 50);
    let table = cluster.kubectl("get lamps --field-selector=spec.room=bedroom", "");
    let cells: Vec<_> = table.split_whitespace().take(9).collect();
    assert_eq!(cells, ["NAME", "ROOM", "BRIGHTNESS", "TONE", "AGE", "bedside", "bedroom", "50", "Warm"]);

    let desk = |brightness: u32| lamp(json!({"name": "desk"}), json!({"room": "study", "brightness": brightness}));
    cluster.kubectl("apply --server-side --field-manager=a -f -", &desk(10));
    cluster.assert_refused("apply --server-side --field-manager=b -f -", &desk(20), "conflict with \"a\"");
    cluster.assert_refused("apply --server-side --field-manager=a -f -", &desk(101), "less than or equal to 100");
    cluster.assert_refused("apply -f -", &BEDSIDE.replace("bedroom", "hall"), "spec.room: Forbidden");
    cluster.assert_refused("apply -f -", &BEDSIDE.replace("brightness", "glow"), "unknown field \"spec.glow\"");

    // The old version has the new one's rules, and shares its field managers.
    let old = |level: u32| {
        let spec = json!({"location": "study", "level": level});
        json!({"apiVersion": "sample.test/v1alpha1", "kind": "Lamp", "metadata": {"name": "desk"}, "spec": spec})
            .to_string()
    };
    cluster.assert_refused("apply --server-side --field-manager=b -f -", &old(30), "conflict with \"a\"");
    cluster.assert_refused("apply --server-side --force-conflicts -f -", &old(200), "less than or equal to 100");
    cluster.kubectl("apply --server-side --force-conflicts -f -", &old(30));
    let dimming = json!({"apiVersion": "sample.test/v1", "kind": "Dimming", "by": 5}).to_string();
    let dimmed = send(cluster.port, "POST", &format!("{LAMPS}/desk/dim"), "application/json", dimming.as_bytes());
    assert_eq!(dimmed.expect("a reply").status, 201);
    cluster.kubectl(r#"patch lamp desk --subresource=status --type=merge -p {"status":{"watts":3}}"#, "");
    let shown = cluster.kubectl("get lamps.v1alpha1.sample.test desk -o jsonpath={.spec.level},{.status.watts}", "");
    assert_eq!(shown, "25,3");
}

fn manifests_move_between_versions(cluster: &Cluster) {
    for (name, apply) in [("server", "apply --server-side -f -"), ("client", "apply -f -")] {
        let spec = || {
            let shown = cluster.kubectl(&format!("get lamps.v1.sample.test {name} -o jsonpath={{.spec}}"), "");
            serde_json::from_str::<Value>(&shown).expect("JSON")
        };
        let old = json!({"location": "hall", "level": 5, "shutoff": {"delay": "30m"}});
        cluster.kubectl(apply, &lamp(json!({"name": name}), old).replace("/v1", "/v1alpha1"));
        let scenes = json!([{"name": "a", "brightness": 1}, {"name": "b", "brightness": 2}]);
        let mut new =
            json!({"room": "hall", "brightness": 5, "tone": "Cold", "timer": {"atHour": 22}, "scenes": scenes});
        cluster.kubectl(apply, &lamp(json!({"name": name}), new.clone()));
        assert_eq!(spec(), new, "{apply}");

        // The manifest drops a scene, and leaves one that it never had.
        cluster
            .kubectl(&format!(r#"patch lamp {name} -p {{"spec":{{"scenes":[{{"name":"c","brightness":3}}]}}}}"#), "");
        new["scenes"] = json!([scenes[1]]);
        cluster.kubectl(apply, &lamp(json!({"name": name}), new));
        let mut left = spec()["scenes"].as_array().cloned().expect("scenes");
        left.sort_by_key(|scene| scene["brightness"].as_u64());
        assert_eq!(left, [scenes[1].clone(), json!({"name": "c", "brightness": 3})], "{apply}");
    }
}

fn metrics_are_computed(cluster: &Cluster) {
    let allocatable = json!({"allocatable": {"cpu": "1000", "memory": "1000Ti"}});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "here"}, "status": allocatable});
    cluster.kubectl("create -f -", &node.to_string());
    let top = cluster.kubectl("top node --no-headers", "");
    let memory = top.split_whitespace().nth(3).and_then(|text| text.strip_suffix("Mi")?.parse::<u64>().ok());
    assert!(top.starts_with("here") && memory > Some(10), "{top}");
    assert!(cluster.kubectl(&format!("get --raw {NODES}/here/load"), "").contains("\"lastMinute\":"));
    cluster.assert_refused("get nodes.metrics.k8s.io elsewhere", "", "NotFound");
    cluster.assert_refused(&format!("get --raw {NODES}?watch=true"), "", "MethodNotAllowed");

    // The stream never ends.
    let mut loads = Watch::open(cluster.port, &format!("{NODES}/here/loads")).expect("a stream");
    assert!((0..2).all(|_| loads.next_event().is_some_and(|load| load.is_number())));
    let external = "get --raw /apis/external.metrics.k8s.io/v1beta1/namespaces/default";
    let is_served = |shown: String| shown.contains(r#""metricName":"MemFree""#);
    wait_for("any name is a metric", || cluster.try_kubectl(&format!("{external}/MemFree"), "").is_ok_and(is_served));
    cluster.assert_refused(&format!("{external}/Nothing"), "", "NotFound");
}

fn types_are_explained(cluster: &Cluster) {
    for (field, text) in [
        ("lamps.spec.room --api-version=sample.test/v1", "It cannot be changed."),
        ("nodemetrics.usage.cpu --api-version=metrics.k8s.io/v1beta1", "The busy processors"),
    ] {
        for format in ["plaintext", "plaintext-openapiv2"] {
            let explain = format!("explain {field} --output={format} --cache-dir=");
            wait_for(&explain, || cluster.try_kubectl(&explain, "").is_ok_and(|shown| shown.contains(text)));
        }
    }
}

fn only_the_proxy_may_name_users(cluster: &Cluster, port: u16, path: &str) {
    let anonymous = direct(port, path, None, AS_MASTER);
    assert!(anonymous.status == 403 && anonymous.text().contains("system:anonymous"), "{}", anonymous.text());
    let client = direct(port, path, Some(&cluster.clients.issue("carol", &[], &[])), AS_MASTER);
    assert!(client.status == 403 && client.text().contains("carol"), "{}", client.text());
    let (unlisted, foreign) =
        (cluster.proxies.issue("other", &[], &[]), Authority::new("proxies").issue("aggregator", &[], &[]));
    assert_eq!([&unlisted, &foreign].map(|identity| direct(port, path, Some(identity), AS_MASTER).status), [401, 401]);
    assert_eq!(direct(port, path, Some(&cluster.proxies.issue("aggregator", &[], &[])), AS_MASTER).status, 200);
    assert_eq!(direct(port, "/livez", None, "").status, 200);
    assert_eq!(direct(port, "/metrics", None, "").status, 403);
}

/// Both the aggregator and the sample itself follow the cluster's roles.
fn rbac_decides(cluster: &Cluster, port: u16, path: &str, resource: &str) {
    let name = resource.replace('.', "-");
    cluster.kubectl(&format!("create serviceaccount {name}"), "");
    let bearer = format!("Authorization: Bearer {}\r\n", cluster.kubectl(&format!("create token {name}"), ""));
    let list = format!("get {resource} --as=system:serviceaccount:default:{name}");
    cluster.assert_refused(&list, "", "Forbidden");
    // With a selector, so that the cached refusal is not that of the request below.
    let refused = direct(port, &format!("{path}?labelSelector=a"), None, &bearer);
    assert!(refused.status == 403 && refused.text().contains(&name), "{}", refused.text());
    assert_eq!(direct(port, path, None, "Authorization: Bearer nonsense\r\n").status, 401);
    cluster.kubectl(&format!("create clusterrole {name} --verb=list --resource={resource}"), "");
    cluster
        .kubectl(&format!("create clusterrolebinding {name} --clusterrole={name} --serviceaccount=default:{name}"), "");
    wait_for("the role is in effect", || cluster.try_kubectl(&list, "").is_ok());
    wait_for("the sample allows the token", || direct(port, path, None, &bearer).status == 200);
}

fn lamps_follow_their_owners_and_namespaces(cluster: &Cluster) {
    let owned_by = |api_version: &str, kind: &str, name: &str| {
        let uid = cluster.kubectl(&format!("get {kind} {name} -o jsonpath={{.metadata.uid}}"), "");
        json!({"name": "owned", "ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": name, "uid": uid}]})
    };
    cluster.kubectl("create configmap owner", "");
    cluster.kubectl("create -f -", &lamp(owned_by("v1", "ConfigMap", "owner"), json!({"room": "hall"})));
    let dependent =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": owned_by("sample.test/v1", "Lamp", "owned")});
    cluster.kubectl("create -f -", &dependent.to_string());
    cluster.kubectl("delete configmap owner", "");
    wait_for("both are collected", || cluster.kubectl("get lamp/owned secret/owned --ignore-not-found", "").is_empty());

    cluster.assert_refused("create -n team -f -", BEDSIDE, "namespaces \"team\" not found");
    cluster.kubectl("create namespace team", "");
    cluster
        .kubectl("create -n team -f -", &lamp(json!({"name": "a", "finalizers": ["a.test/b"]}), json!({"room": "a"})));
    cluster.kubectl("delete namespace team --wait=false", "");
    cluster.assert_refused("create -n team -f -", BEDSIDE, "because it is being terminated");
    wait_for("the lamp is deleted", || {
        !cluster.kubectl("get -n team lamp a -o jsonpath={.metadata.deletionTimestamp}", "").is_empty()
    });
    cluster.kubectl(r#"patch -n team lamp a --type=merge -p {"metadata":{"finalizers":null}}"#, "");
    cluster.kubectl("wait --for=delete namespace/team --timeout=120s", "");
}

#[test]
#[ignore = "needs etcd"]
fn replicas_share_etcd_and_an_embedded_store_survives_a_kill() {
    let (cluster, etcd) = (Cluster::ours(), Etcd::start());
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", "admintoken"));
    let create = |port| {
        let body = lamp(json!({"name": "a"}), json!({"room": "hall"}));
        send(port, "POST", LAMPS, "application/json", body.as_bytes()).expect("a reply").status
    };
    let (ports, on_etcd) = ([free_port(), free_port()], format!("--etcd-servers={}", etcd.url()));
    let _replicas = ports.map(|port| cluster.start_sample("lamp-apiserver", port, &[&kubeconfig, &on_etcd]));
    let mut watch = Watch::open(ports[1], &format!("{LAMPS}?watch=true")).expect("a watch");
    assert_eq!(ports.map(create), [201, 409]);
    assert_eq!(watch.next_event().expect("an event")["type"], "ADDED");
    assert!(etcd.get("/registry/sample.test/lamps/default/a").is_some());

    for expected in [201, 409] {
        let port = free_port();
        let _killed = cluster.start_sample("lamp-apiserver", port, &[&kubeconfig]);
        assert_eq!(create(port), expected);
    }
}

#[test]
#[ignore = "needs kubectl, user namespaces"]
fn a_pod_uses_its_service_account_and_follows_the_clusters_cas() {
    let cluster = Cluster::ours();
    let (port, token) = cluster.register_lamps();
    cluster.write("token", &token);
    let mount = "mount -t tmpfs tmpfs /var/run && secrets=/var/run/secrets/kubernetes.io/serviceaccount && \
                 mkdir -p $secrets && cp token $secrets && cp client-ca-file $secrets/ca.crt && exec \"$@\"";
    let mut pod = isolated("unshare");
    pod.args(["--map-root-user", "--mount", "sh", "-c", mount, "sh"]).arg(built("lamp-apiserver"));
    pod.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}")]);
    pod.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", cluster.port.to_string());
    let mut pod = ready(cluster.spawn("pod", &mut pod), port);
    only_the_proxy_may_name_users(&cluster, port, LAMPS);

    let successor = Authority::new("successor");
    let proxy = successor.issue("aggregator", &[], &[]);
    cluster.write("requestheader-client-ca-file", &(cluster.proxies.pem() + &successor.pem()));
    wait_for("the new CA is believed", || direct(port, LAMPS, Some(&proxy), AS_MASTER).status == 200);

    pod.terminate();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_sample_that_cannot_delegate_does_not_start() {
    let cluster = Cluster::ours();
    let failure = |arguments: &[&str]| {
        let mut sample = isolated(built("lamp-apiserver"));
        sample
            .args(["--bind-address=127.0.0.1", "--secure-port=0"])
            .args(arguments)
            .env_remove("KUBERNETES_SERVICE_HOST");
        let mut sample = cluster.spawn("failing", &mut sample);
        assert!(!sample.child.wait().expect("it ends").success());
        sample.log()
    };
    assert!(failure(&[]).contains("--kubeconfig or --authentication-kubeconfig is required"));
    let unprivileged = format!("--kubeconfig={}", cluster.kubeconfig("bob", "bobtoken"));
    assert!(failure(&[&unprivileged]).contains("bind the role extension-apiserver-authentication-reader"));

    // Told to start anyway, it believes no proxy, except one that its own flags name.
    let (ports, proxy) = ([free_port(), free_port()], cluster.proxies.issue("aggregator", &[], &[]));
    let tolerant = [&*unprivileged, "--authentication-tolerate-lookup-failure"];
    let told =
        [&*unprivileged, "--authentication-skip-lookup", "--requestheader-client-ca-file=requestheader-client-ca-file"];
    let _samples = [(ports[0], &tolerant[..]), (ports[1], &told)].map(|(port, arguments)| {
        let mut sample = isolated(built("host-metrics-apiserver"));
        sample.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}")]).args(arguments);
        let sample = cluster.spawn(&port.to_string(), &mut sample);
        wait_for("it is ready", || sample.log().contains("ready"));
        sample
    });
    // The cluster does not tell its user what the anonymous user may do.
    assert_eq!(ports.map(|port| direct(port, NODES, Some(&proxy), AS_MASTER).status), [500, 200]);
}

#[test]
fn a_sample_exports_traces() {
    let (cluster, collector, port) = (Cluster::ours(), Collector::start(0), free_port());
    let config = format!("endpoint: 127.0.0.1:{}\nsamplingRatePerMillion: 1000000\n", collector.port());
    let tracing = format!("--tracing-config-file={}", cluster.write("tracing.yaml", &config));
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", "admintoken"));
    let mut sample = cluster.start_sample("lamp-apiserver", port, &[&kubeconfig, &tracing]);
    assert_eq!(send(port, "GET", LAMPS, "", b"").expect("a reply").status, 200);
    sample.terminate();
    assert!(collector.spans().iter().any(|found| found.span.name.contains("/lamps")));
}

#[test]
fn a_server_on_the_library_compiles_neither_kube_core_nor_what_its_features_leave_out() {
    const NONE: &str = "--no-default-features";
    let dependencies = |package: &str, features: &str| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["tree", "--offline", "--edges=normal", "--prefix=none", features, "--package", package]);
        let output = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("cargo runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let names = String::from_utf8_lossy(&output.stdout).into_owned();
        move |name: &str| names.lines().any(|line| line.split(' ').next() == Some(name))
    };
    let (library, control_plane) = (dependencies("samples", NONE), dependencies("kube-apiserver", NONE));
    assert!(library("storage") && control_plane("kube-core"));
    assert_eq!(["kube-core", "apiextensions", "aggregator"].map(&library), [false; 3]);
    for optional in ["etcd-client", "profiles", "tikv-jemalloc-sys"] {
        assert!(!library(optional) && !control_plane(optional), "{optional}");
    }
    let default = dependencies("generic-server", "--features=default");
    assert!(default("profiles") && default("tikv-jemalloc-sys") != cfg!(target_os = "linux"));
}
