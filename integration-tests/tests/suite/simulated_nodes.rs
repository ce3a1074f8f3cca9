//! `--simulate-nodes`: nodes, scheduling, kubelets, volumes and load balancers. The messages are upstream's.

mod local_programs;
mod program_life;
mod refusals;
mod rules;
mod scheduling;

use std::collections::BTreeSet;

use integration_tests::{Server, send};
use serde_json::{Value, json};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";
const CORE: &str = "/api/v1/namespaces/default";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces";
const SNAPSHOT: &str = "/debug/storage/snapshot";
const WAITING: &str = "/status/containerStatuses/0/state/waiting/reason";
const PHASE: &str = "/status/phase";

fn server(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(arguments);
    server.run();
    until(&server, &format!("{CORE}/serviceaccounts/default"), "/kind", "ServiceAccount");
    server
}

fn get(server: &Server, path: &str) -> Value {
    server.request("GET", path, None).json()
}

fn list(server: &Server, path: &str) -> Vec<Value> {
    get(server, path)["items"].as_array().expect("items").clone()
}

fn patch(server: &Server, path: &str, body: Value) {
    let reply = server.request("PATCH", path, Some(&body));
    assert_eq!(reply.status, 200, "{}", reply.text());
}

fn delete(server: &Server, path: &str) {
    assert_eq!(server.request("DELETE", path, None).status, 200);
}

fn annotate(server: &Server, path: &str, name: &str, value: Option<&str>) {
    patch(server, path, json!({"metadata": {"annotations": {format!("simulation.test/{name}"): value}}}));
}

/// Waits until an object has a value at a JSON pointer.
fn until(server: &Server, path: &str, pointer: &str, wanted: impl Into<Value>) {
    let wanted = wanted.into();
    server
        .in_the_end(&format!("{path}: {pointer} is {wanted}"), || get(server, path).pointer(pointer) == Some(&wanted));
}

fn is_gone(server: &Server, path: &str) {
    until(server, path, "/code", 404);
}

/// Waits until a member of an object's condition begins with a text.
fn says(server: &Server, path: &str, (kind, member): (&str, &str), wanted: &str) {
    server.in_the_end(&format!("{path}: {kind} has the {member} {wanted}"), || {
        let object = get(server, path);
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|found| found["type"] == kind && found[member].as_str().is_some_and(|s| s.starts_with(wanted)))
    });
}

fn is_ready(server: &Server, path: &str) {
    says(server, path, ("Ready", "status"), "True");
}

fn events(server: &Server, path: &str) -> Vec<Value> {
    let name = path.rsplit('/').next().expect("a name");
    list(server, &format!("{CORE}/events?fieldSelector=involvedObject.name={name}"))
}

fn has_event(server: &Server, path: &str, reason: &str, message: &str) {
    server.in_the_end(&format!("{path} has the event {reason}: {message}"), || {
        events(server, path).iter().any(|event| event["reason"] == reason && event["message"] == message)
    });
}

/// Creates a pod with these annotations, and returns its path. The spec gets a container if it has none.
fn pod(server: &Server, name: &str, annotations: &[(&str, &str)], mut spec: Value) -> String {
    if spec["containers"].is_null() {
        spec["containers"] = json!([{"name": "c", "image": "i"}]);
    }
    let annotations = annotations.iter().map(|(name, value)| (format!("simulation.test/{name}"), json!(value)));
    let annotations = Value::Object(annotations.collect());
    server.made(PODS, json!({"metadata": {"name": name, "annotations": annotations}, "spec": spec}));
    format!("{PODS}/{name}")
}

fn asking(cpu: &str) -> Value {
    json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu}}}]})
}

/// Returns the spec of a pod that mounts this volume.
fn mounting(mut volume: Value) -> Value {
    volume["name"] = json!("v");
    let container = json!({"name": "c", "image": "i", "volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    json!({"containers": [container], "volumes": [volume]})
}

fn hold_lease(server: &Server, name: &str) {
    let spec = json!({"holderIdentity": "x", "leaseDurationSeconds": 3600, "renewTime": "2100-01-01T00:00:00.000000Z"});
    server.made(&format!("{LEASES}/kube-system/leases"), json!({"metadata": {"name": name}, "spec": spec}));
}

#[test]
fn pods_go_where_they_fit() {
    let server = &server(&["--simulate-nodes=2", "--authorization-mode=Node"]);
    let [one, two] = [1, 2].map(|number| format!("{NODES}/simulated-node-{number}"));
    assert_eq!(get(server, &one)["spec"]["taints"], Value::Null, "a ready server's nodes take pods");
    let mut copy = get(server, &one);
    copy["metadata"] = json!({"name": "simulated-node-3", "labels": {"disk": "ssd"}});
    let copy = server.made(NODES, copy);
    let scheduled = ("PodScheduled", "message");

    let gated = pod(server, "gated", &[], json!({"schedulingGates": [{"name": "g"}]}));
    let others = [("other", json!({"schedulerName": "x"})), ("foreign", json!({"nodeName": "simulated-node-3"}))];
    let others = others.map(|(name, spec)| pod(server, name, &[], spec)).map(|path| (get(server, &path), path));
    let choosy = pod(server, "choosy", &[], json!({"nodeSelector": {"disk": "ssd"}}));
    let why = "0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector. no new claims to \
        deallocate, preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling.";
    says(server, &choosy, scheduled, why);
    has_event(server, &choosy, "FailedScheduling", why);
    patch(server, &two, json!({"metadata": {"labels": {"disk": "ssd"}}}));
    has_event(server, &choosy, "Scheduled", "Successfully assigned default/choosy to simulated-node-2");

    patch(server, &one, json!({"spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]}}));
    let first = pod(server, "first", &[], asking("40"));
    is_ready(server, &first);
    let second = pod(server, "second", &[], asking("40"));
    says(
        server,
        &second,
        scheduled,
        "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s).",
    );
    delete(server, &first);
    is_gone(server, &first);
    until(server, &second, "/spec/nodeName", "simulated-node-2");

    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["simulated-node-1"]}]});
    let affinity =
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}});
    let tolerant = json!({"affinity": affinity, "tolerations": [{"key": "k", "operator": "Exists"}]});
    until(server, &pod(server, "tolerant", &[], tolerant), "/spec/nodeName", "simulated-node-1");

    assert_eq!(get(server, &gated)["spec"]["nodeName"], Value::Null);
    patch(server, &two, json!({"spec": {"unschedulable": true}}));
    until(server, &two, "/spec/taints/0/key", "node.kubernetes.io/unschedulable");
    patch(server, &gated, json!({"spec": {"schedulingGates": null}}));
    says(
        server,
        &gated,
        scheduled,
        "0/2 nodes are available: 1 node(s) had untolerated taint(s), 1 node(s) were unsch",
    );
    patch(server, &two, json!({"spec": {"unschedulable": false}}));
    is_ready(server, &gated);

    assert_eq!(get(server, &format!("{NODES}/simulated-node-3")), copy);
    others.iter().for_each(|(before, path)| assert_eq!(&get(server, path), before));
}

#[test]
fn annotations_choose_how_pods_behave() {
    let server = &server(&["--simulate-nodes=1"]);
    let init = json!([{"name": "init", "image": "i"}, {"name": "sidecar", "image": "i", "restartPolicy": "Always"}]);
    let web = pod(server, "web", &[("start-delay", "1h"), ("redy", "x")], json!({"initContainers": init}));
    until(server, &web, WAITING, "PodInitializing");
    let unknown = r#"The annotation simulation.test/redy is ignored: "redy" is unknown; did you mean "ready"?"#;
    has_event(server, &web, "InvalidAnnotation", unknown);
    let log = format!("{web}/log");
    assert_eq!(get(server, &log)["message"], r#"container "c" in pod "web" is waiting to start: PodInitializing"#);
    annotate(server, &web, "start-delay", Some("50ms"));
    is_ready(server, &web);
    until(server, &web, "/status/initContainerStatuses/0/state/terminated/reason", "Completed");
    until(server, &web, "/status/initContainerStatuses/1/started", true);
    assert!(server.request("GET", &log, None).text().starts_with("Pod web is simulated"));
    let of_node = format!("{NODES}/simulated-node-1/proxy/");
    for path in
        ["exec?command=ls", "attach", "portforward", "proxy/"].map(|to| format!("{web}/{to}")).iter().chain([&of_node])
    {
        assert!(get(server, path)["message"].as_str().expect("a message").contains("is simulated"), "{path}");
    }

    annotate(server, &web, "ready", Some("false"));
    says(server, &web, ("Ready", "message"), "containers with unready status: [c]");
    annotate(server, &web, "ready", Some("no"));
    let bad = r#"The annotation simulation.test/ready is ignored: "no" is not "true" or "false""#;
    has_event(server, &web, "InvalidAnnotation", bad);
    for (name, reason) in [("crash-loop", "CrashLoopBackOff"), ("image-pull-error", "ImagePullBackOff")] {
        is_ready(server, &web);
        annotate(server, &web, name, Some("true"));
        until(server, &web, WAITING, reason);
        let status = &get(server, &web)["status"];
        assert!(status["phase"] == "Running" && status["containerStatuses"][0]["restartCount"] != 0, "{status}");
        annotate(server, &web, name, None);
    }
    is_ready(server, &web);

    let never = json!({"restartPolicy": "Never", "initContainers": init});
    until(server, &pod(server, "done", &[], never.clone()), PHASE, "Succeeded");
    let failed = pod(server, "failed", &[("exit-code", "3")], never.clone());
    until(server, &failed, PHASE, "Failed");
    until(server, &failed, "/status/containerStatuses/0/state/terminated/exitCode", 3);
    let long = pod(server, "long", &[("run-for", "forever"), ("stop-delay", "1h")], never);
    is_ready(server, &long);
    patch(server, &long, json!({"metadata": {"finalizers": ["example.com/hold"]}}));
    delete(server, &long);
    let gated = pod(server, "gated", &[], json!({"readinessGates": [{"conditionType": "example.com/up"}]}));
    says(server, &gated, ("Ready", "reason"), "ReadinessGatesNotReady");
    let conditions = json!([{"type": "example.com/up", "status": "True"}]);
    patch(server, &format!("{gated}/status"), json!({"status": {"conditions": conditions}}));
    is_ready(server, &gated);
    assert_eq!(get(server, &long)["status"]["phase"], "Running");
    annotate(server, &long, "stop-delay", None);
    until(server, &long, "/metadata/deletionGracePeriodSeconds", 0);
    assert_eq!(get(server, &long)["status"]["phase"], "Failed", "work that is cut short has not succeeded");
}

#[test]
fn pods_wait_for_what_they_refer_to() {
    let server = &server(&["--simulate-nodes=1"]);
    let env = json!([{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
        {"name": "B", "valueFrom": {"secretKeyRef": {"name": "none", "key": "k", "optional": true}}}]);
    let volumes =
        json!([{"name": "m", "configMap": {"name": "m"}}, {"name": "d", "persistentVolumeClaim": {"claimName": "d"}}]);
    let container = json!({"name": "c", "image": "i", "env": env, "volumeMounts": [{"name": "m", "mountPath": "/m"}]});
    let web = pod(server, "web", &[], json!({"containers": [container], "volumes": volumes}));
    says(server, &web, ("PodScheduled", "message"), r#"0/1 nodes are available: persistentvolumeclaim "d" not found."#);
    let claim = |name: &str, class: Value| {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
            "storageClassName": class});
        server.made(&format!("{CORE}/persistentvolumeclaims"), json!({"metadata": {"name": name}, "spec": spec}));
        format!("{CORE}/persistentvolumeclaims/{name}")
    };
    let data = claim("d", Value::Null);
    has_event(server, &web, "FailedMount", r#"MountVolume.SetUp failed for volume "m" : configmap "m" not found"#);
    server.made(&format!("{CORE}/configmaps"), json!({"metadata": {"name": "m"}}));
    until(server, &web, WAITING, "CreateContainerConfigError");
    server.made(&format!("{CORE}/secrets"), json!({"metadata": {"name": "s"}}));
    has_event(server, &web, "Failed", "Error: couldn't find key k in Secret default/s");
    patch(server, &format!("{CORE}/secrets/s"), json!({"stringData": {"k": "v"}}));
    is_ready(server, &web);

    let volume = get(server, &data)["spec"]["volumeName"].as_str().expect("a volume").to_owned();
    let volume = format!("/api/v1/persistentvolumes/{volume}");
    until(server, &volume, PHASE, "Bound");
    [&web, &data].into_iter().for_each(|path| delete(server, path));
    is_gone(server, &volume);

    let class = json!({"metadata": {"name": "late"}, "provisioner": "example.com/none",
        "volumeBindingMode": "WaitForFirstConsumer"});
    server.made("/apis/storage.k8s.io/v1/storageclasses", class);
    for (name, size) in [("small", "1Mi"), ("large", "9Gi"), ("right", "2Gi")] {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size},
            "storageClassName": "late", "hostPath": {"path": "/x"}});
        server.made("/api/v1/persistentvolumes", json!({"metadata": {"name": name}, "spec": spec}));
    }
    let late = claim("late", json!("late"));
    has_event(server, &late, "WaitForFirstConsumer", "waiting for first consumer to be created before binding");
    let volumes = json!([{"name": "d", "persistentVolumeClaim": {"claimName": "late"}}]);
    is_ready(server, &pod(server, "consumer", &[], json!({"volumes": volumes})));
    assert_eq!(get(server, &late)["spec"]["volumeName"], "right");

    for (name, address) in [("a", "198.18.0.1"), ("b", "198.18.0.2")] {
        let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
        server.made(&format!("{CORE}/services"), json!({"metadata": {"name": name}, "spec": spec}));
        until(server, &format!("{CORE}/services/{name}"), "/status/loadBalancer/ingress/0/ip", address);
    }
}

#[test]
fn nodes_fail_and_follow_the_flag() {
    let mut server = server(&["--simulate-nodes=3"]);
    let on = |server: &Server, name: &str, number: u32, tolerations: Value| {
        let selector = json!({"kubernetes.io/hostname": format!("simulated-node-{number}")});
        let path = pod(server, name, &[], json!({"nodeSelector": selector, "tolerations": tolerations}));
        is_ready(server, &path);
        path
    };
    let hasty = json!([{"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute",
        "tolerationSeconds": 0}]);
    let (evicted, kept) = (on(&server, "evicted", 1, hasty), on(&server, "kept", 1, Value::Null));
    let (second, third) = (on(&server, "second", 2, Value::Null), on(&server, "third", 3, Value::Null));
    let one = format!("{NODES}/simulated-node-1");
    annotate(&server, &one, "ready", Some("false"));
    says(&server, &one, ("Ready", "status"), "False");
    says(&server, &kept, ("Ready", "status"), "False");
    is_gone(&server, &evicted);
    annotate(&server, &one, "ready", None);
    is_ready(&server, &kept);
    delete(&server, &format!("{NODES}/simulated-node-2"));
    is_gone(&server, &second);

    let before = get(&server, &kept);
    server.kill();
    server.set_arguments(&["--simulate-nodes=2"]);
    server.run();
    assert_eq!(list(&server, NODES).len(), 2);
    is_gone(&server, &third);
    ["a", "b", "c"].into_iter().for_each(|name| drop(on(&server, name, 2, Value::Null)));
    let addresses: BTreeSet<String> =
        list(&server, PODS).iter().map(|pod| pod["status"]["podIP"].to_string()).collect();
    assert_eq!((addresses.len(), get(&server, &kept)), (4, before));

    let snapshot = server.request("GET", SNAPSHOT, None).body;
    delete(&server, &one);
    is_gone(&server, &kept);
    let restored = send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot).expect("a reply");
    assert_eq!(restored.status, 200, "{}", restored.text());
    on(&server, "restored", 1, Value::Null);
    is_ready(&server, &kept);

    server.kill();
    server.set_arguments(&["--simulate-nodes=5001"]);
    assert!(server.run_in_vain().contains("--simulate-nodes can be at most 5000"));
}

#[test]
fn nodes_renew_leases() {
    let server = &server(&["--simulate-nodes=110"]);
    let lease = format!("{LEASES}/kube-node-lease/leases/simulated-node-110");
    until(server, &lease, "/spec/leaseDurationSeconds", 44);
    let first = get(server, &lease)["spec"]["renewTime"].clone();
    server.in_the_end("it is renewed", || get(server, &lease)["spec"]["renewTime"] != first);
    delete(server, &format!("{NODES}/simulated-node-110"));
    is_gone(server, &lease);
}

#[test]
fn only_the_kubelets_work_beside_real_components() {
    let server = &server(&["--simulate-nodes=1"]);
    ["kube-controller-manager", "kube-scheduler"].into_iter().for_each(|name| hold_lease(server, name));
    server.in_the_end("they stand down", || server.log().matches("on standby").count() == 3);
    let service = json!({"metadata": {"name": "s"}, "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    let service = server.made(&format!("{CORE}/services"), service);
    let unbound = pod(server, "unbound", &[], json!({}));
    is_ready(server, &pod(server, "bound", &[], json!({"nodeName": "simulated-node-1"})));
    assert_eq!(get(server, &unbound)["status"]["conditions"], Value::Null);
    assert_eq!(get(server, &format!("{CORE}/services/s")), service);
    delete(server, &format!("{LEASES}/kube-system/leases/kube-scheduler"));
    is_ready(server, &unbound);
}

#[test]
fn without_the_flag_a_workload_is_told_why_it_has_no_pods() {
    let server = &server(&[]);
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    for (name, replicas) in [("idle", 0), ("web", 1)] {
        let template =
            json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"a": "b"}}, "template": template});
        server.made(deployments, json!({"metadata": {"name": name}, "spec": spec}));
    }
    patch(server, &format!("{deployments}/web"), json!({"spec": {"replicas": 2}}));
    server.in_the_end("it is told", || !events(server, "web").is_empty());
    let told = list(server, &format!("{CORE}/events"));
    assert_eq!((told.len(), &told[0]["count"]), (1, &json!(1)));
    assert!(told[0]["message"].as_str().expect("a message").contains("--simulate-nodes"));
    assert_eq!(list(server, NODES), [] as [Value; 0]);
}
