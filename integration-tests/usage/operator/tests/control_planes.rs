//! Control planes in process: their settings are their own, and they leave nothing behind.

use std::{fs, time::Duration};

use futures_util::future::join_all;
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{ConfigMap, Pod, ServiceAccount},
};
use kube::{
    Api, Client, Config,
    api::{PostParams, WatchParams},
    config::{KubeConfigOptions, Kubeconfig},
    runtime::wait::{await_condition, conditions::is_deployment_completed},
};
use kube_apiserver::{
    ControlPlane,
    control_plane::{ControlPlaneError, RunAs},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::RwLock;

const CACHES: &str = include_str!("crds/caches.yaml");

/// Held exclusively by the test that counts the process's threads and descriptors.
static PROCESS: RwLock<()> = RwLock::const_new(());

async fn client(control_plane: &ControlPlane) -> Client {
    let kubeconfig = Kubeconfig::from_yaml(control_plane.kubeconfig()).expect("a kubeconfig");
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.expect("a config");
    Client::try_from(config).expect("a client")
}

async fn get(client: &Client, path: &str, accept: &str) -> Vec<u8> {
    let request = http::Request::get(path).header("accept", accept).body(Vec::new().into()).expect("a request");
    let response = client.send(request).await.expect("a response");
    assert_eq!(response.status(), 200, "{path}");
    response.into_body().collect_bytes().await.expect("a body").into()
}

async fn create_map(client: &Client, name: &str) {
    let map = serde_json::from_value(json!({"metadata": {"name": name}})).expect("a ConfigMap");
    Api::<ConfigMap>::default_namespaced(client.clone()).create(&PostParams::default(), &map).await.expect("created");
}

/// Returns whether a server allows privileged pods, whether it paginates cached lists, and whether it has native
/// histograms.
async fn settings(client: &Client) -> [bool; 3] {
    let container = json!({"name": "a", "image": "a", "securityContext": {"privileged": true}});
    let pod = serde_json::from_value(json!({"metadata": {"name": "a"}, "spec": {"containers": [container]}}));
    let created =
        Api::<Pod>::default_namespaced(client.clone()).create(&PostParams::default(), &pod.expect("a pod")).await;
    assert!(
        created.as_ref().err().is_none_or(|error| error.to_string().contains("disallowed by cluster policy")),
        "{created:?}"
    );
    let list = get(client, "/api/v1/namespaces?resourceVersion=0&limit=1", "application/json").await;
    let is_paginated = serde_json::from_slice::<Value>(&list).expect("JSON")["metadata"]["continue"].is_string();
    let protobuf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited";
    // Only a native histogram has the threshold of its zero bucket, 2^-128. Without its field's tag, those bytes are also
    // a value of 0 followed by a family's length of 7,152.
    let threshold = [&[0x31][..], &2_f64.powi(-128).to_le_bytes()].concat();
    let is_native = get(client, "/metrics", protobuf).await.windows(threshold.len()).any(|bytes| bytes == threshold);
    [created.is_ok(), is_paginated, is_native]
}

#[tokio::test]
async fn fifty_run_at_once_with_settings_and_metrics_of_their_own() {
    let _shared = PROCESS.read().await;
    let wanted = |number: usize| [number & 1 != 0, number & 2 != 0, number & 4 != 0];
    let start = |number| {
        let [privileged, paginated, native] = wanted(number);
        let flags = [
            format!("--allow-privileged={privileged}"),
            format!("--watch-cache={}", !paginated),
            format!("--feature-gates=NativeHistograms={native}"),
            "--disable-admission-plugins=ServiceAccount".to_owned(),
        ];
        ControlPlane::builder().flags(flags).start()
    };
    let mut all = Vec::new();
    for batch in 0..10 {
        all.extend(
            join_all((5 * batch..5 * (batch + 1)).map(start))
                .await
                .into_iter()
                .map(|started| started.expect("started")),
        );
    }
    for (number, control_plane) in all.iter().enumerate() {
        let client = client(control_plane).await;
        assert_eq!(settings(&client).await, wanted(number), "server {number}");
        // A name that another server has is free, and only this server's writes are counted.
        let account = serde_json::from_value(json!({"metadata": {"name": "a"}})).expect("an account");
        Api::<ServiceAccount>::default_namespaced(client.clone())
            .create(&PostParams::default(), &account)
            .await
            .expect("created");
        let metrics = String::from_utf8(get(&client, "/metrics", "text/plain").await).expect("text");
        let is_pod_create =
            |line: &&str| ["etcd_requests_total", "\"pods\"", "\"create\""].iter().all(|part| line.contains(part));
        let creates = metrics.lines().find(is_pod_create).and_then(|line| line.rsplit(' ').next());
        assert_eq!(creates.unwrap_or("0"), if wanted(number)[0] { "1" } else { "0" }, "server {number}");
    }
}

/// Returns the names of the threads that servers start, and the number of open descriptors.
fn usage() -> (Vec<String>, usize) {
    let names = fs::read_dir("/proc/self/task").expect("procfs").flatten();
    let names = names.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    let of_servers = |name: &String| {
        ["control-plane", "tokio", "storage", "audit", "reload"].iter().any(|start| name.starts_with(start))
    };
    (names.filter(of_servers).collect(), fs::read_dir("/proc/self/fd").expect("procfs").count())
}

#[tokio::test]
async fn nothing_is_left_after_a_drop_a_failure_or_a_cancelled_start() {
    let _alone = PROCESS.write().await;
    let directory = TempDir::new().expect("a directory");
    let file = |name: &str, content: &str| {
        fs::write(directory.path().join(name), content).expect("written");
        directory.path().join(name).display().to_string()
    };
    let policy = file("policy", "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]");
    let audited = [format!("--audit-policy-file={policy}"), format!("--audit-log-path={}", file("audit.log", ""))];
    let (_, descriptors) = usage();

    let control_plane = ControlPlane::builder().flags(audited).crds("tests/crds").start().await.expect("started");
    let (address, files, client) =
        (control_plane.address(), control_plane.data_dir().to_owned(), client(&control_plane).await);
    create_map(&client, "audited").await;
    get(&client, "/apis/operator.test/v1/caches", "application/json").await;
    // The watch's client runs on this thread, so it cannot help the server to end it.
    let maps = Api::<ConfigMap>::default_namespaced(client);
    let watch = maps.watch(&WatchParams::default(), "0").await.expect("a watch");
    drop(control_plane);
    assert!(!files.exists() && std::net::TcpStream::connect(address).is_err());
    assert!(fs::read_to_string(directory.path().join("audit.log")).expect("a log").contains("\"name\":\"audited\""));
    drop((watch, maps));

    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = format!("--secure-port={}", taken.local_addr().expect("an address").port());
    let error = ControlPlane::builder().flag(port).start().await.expect_err("the port is taken");
    assert!(error.to_string().contains("cannot listen on"), "{error}");
    drop(taken);
    for milliseconds in [0, 5, 20, 80] {
        drop(tokio::time::timeout(Duration::from_millis(milliseconds), ControlPlane::start()).await);
    }

    // The thread that polls files serves the whole process, and ends at its next poll.
    for _ in 0..1200 {
        if matches!(usage(), (threads, open) if threads.is_empty() && open <= descriptors + 16) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{:?} remain; there were {descriptors} descriptors", usage());
}

#[tokio::test]
async fn a_snapshot_or_a_data_directory_is_a_starting_point() {
    let _shared = PROCESS.read().await;
    let directory = TempDir::new().expect("a directory");
    let durable = ControlPlane::builder().flag("--data-dir").flag(directory.path().join("data")).crds("tests/crds");
    let first = durable.clone().start().await.expect("started");
    let snapshot = directory.path().join("snapshot");
    let of_first = client(&first).await;
    create_map(&of_first, "kept").await;
    fs::write(&snapshot, get(&of_first, "/debug/storage/snapshot", "*/*").await).expect("written");
    drop(of_first);
    first.stop().await.expect("stopped");
    for builder in [durable, ControlPlane::builder().snapshot(&snapshot).crds("tests/crds/caches.yaml")] {
        let control_plane = builder.start().await.expect("started");
        let client = client(&control_plane).await;
        get(&client, "/api/v1/namespaces/default/configmaps/kept", "application/json").await;
        get(&client, "/apis/operator.test/v1/caches", "application/json").await;
    }
}

#[tokio::test]
async fn simulated_nodes_run_a_deployment() {
    let _shared = PROCESS.read().await;
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web"}]}});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": "demo"},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template},
    });
    let control_plane = ControlPlane::builder().simulate_nodes(2).object(deployment).start().await.expect("started");
    let deployments = Api::<Deployment>::namespaced(client(&control_plane).await, "demo");
    let completed = await_condition(deployments, "web", is_deployment_completed());
    let deployment =
        tokio::time::timeout(Duration::from_secs(120), completed).await.expect("in time").expect("watched");
    assert_eq!(deployment.and_then(|deployment| deployment.status?.ready_replicas), Some(2));
    assert_eq!(control_plane.refusals(), []);

    let timeout = Duration::from_secs(120);
    let run = |program| control_plane.run_as(RunAs::new("deployment/web", "demo", [program, "600"]), timeout);
    assert!(run("no-such-program").await.expect_err("missing").to_string().contains("cannot run no-such-program"));
    let program = run("sleep").await.expect("ready");
    let namespace = program.root().join("var/run/secrets/kubernetes.io/serviceaccount/namespace");
    assert_eq!(fs::read_to_string(&namespace).expect("a file"), "demo");
    program.stop().await.expect("it was running");
    assert!(!namespace.exists());
    let [client] = &control_plane.activity().clients[..] else { panic!("{}", control_plane.activity()) };
    assert!(client.writes == 0 && client.sufficient_roles.contains("deployments"), "{client}");
    control_plane.assert_at_rest(&client.user, Duration::from_millis(50), timeout).await;

    let script = r#"until [ -e "$POD_ROOT/crash" ]; do sleep 0.1; done; exit 3"#;
    let crashing = RunAs::new("deployment/web", "demo", ["sh", "-c", script]);
    drop(control_plane.run_as(crashing.clone(), timeout).await.expect("ready"));
    let program = control_plane.run_as(crashing, timeout).await.expect("ready");
    fs::write(program.root().join("crash"), "").expect("written");
    while program.root().exists() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(program))).expect_err("the test fails");
    assert_eq!(panic.downcast_ref::<String>().expect("a message"), "run-as: the program exited with code 3");
}

#[tokio::test]
async fn mistakes_are_typed_errors() {
    let _shared = PROCESS.read().await;
    let error = async |flag: &str| ControlPlane::builder().flag(flag).start().await.expect_err(flag);
    assert!(matches!(error("--secure-prot=1").await, ControlPlaneError::Flags(why) if why.contains("did you mean")));
    assert!(matches!(error("--feature-gates=Nope=true").await, ControlPlaneError::Flags(_)));
    assert!(matches!(error("-v=4").await, ControlPlaneError::ProcessFlag("v")));

    let directory = TempDir::new().expect("a directory");
    let other = CACHES.replace("caches", "others");
    for (content, expected) in [
        ("kind: Kustomization".to_owned(), "no CustomResourceDefinition found"),
        ("a: b\n---\na: [".to_owned(), "crds.yaml: the document at line 3"),
        (CACHES.replace("Namespaced", "Global"), "spec.scope: Unsupported value"),
        (
            format!("{CACHES}---\n{other}"),
            "cannot install the CRD \"others.operator.test\": \"CacheList\" is already in use",
        ),
    ] {
        fs::write(directory.path().join("crds.yaml"), content).expect("written");
        let error = ControlPlane::builder().crds(directory.path()).start().await.expect_err(expected);
        assert!(matches!(error, ControlPlaneError::Crd { .. }) && error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn default_version_is_the_newest() {
    let _shared = PROCESS.read().await;
    let plane = ControlPlane::start().await.expect("it starts");
    let version = client(&plane).await.apiserver_version().await.expect("a version");
    assert_eq!(version.git_version, kube_apiserver::VERSION);
}

#[tokio::test]
async fn releases_share_a_process() {
    let _shared = PROCESS.read().await;
    let planes = join_all(["1.37", "1.36"].map(|version| ControlPlane::builder().version(version).start())).await;
    for (plane, is_new) in planes.iter().zip([true, false]) {
        let client = client(plane.as_ref().expect("it starts")).await;
        let document = get(&client, "/openapi/v3/apis/batch/v1", "application/json").await;
        assert_eq!(String::from_utf8_lossy(&document).contains("bindMountOptions"), is_new);
        let body = json!({"metadata": {"name": "n"}, "spec": {"podPreemptionPolicy": {}}}).to_string().into_bytes();
        let request = http::Request::post("/api/v1/nodes?fieldValidation=Strict").body(body.into()).expect("a request");
        assert_eq!(client.send(request).await.expect("a response").status(), if is_new { 201 } else { 400 });
    }
}
