//! The hard rules of scheduling, preemption, and the nodes and volumes that they depend on.

use super::*;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const HOST: &str = "kubernetes.io/hostname";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const STORAGE: &str = "/apis/storage.k8s.io/v1";

fn labeled(server: &Server, name: &str, app: &str, mut spec: Value) -> String {
    spec["containers"] = json!([{"name": "c", "image": "i"}]);
    server.made(PODS, json!({"metadata": {"name": name, "labels": {"app": app}}, "spec": spec}));
    format!("{PODS}/{name}")
}

fn node_of(server: &Server, path: &str) -> Value {
    is_ready(server, path);
    get(server, path)["spec"]["nodeName"].clone()
}

fn is_refused(server: &Server, path: &str, why: &str) {
    server.in_the_end(&format!("{path} is refused: {why}"), || {
        get(server, path)["status"]["conditions"][0]["message"].as_str().is_some_and(|said| said.contains(why))
    });
}

#[test]
fn affinity_and_spread_are_enforced() {
    let server = &server(&["--simulate-nodes=2"]);
    let term = json!({"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": HOST});
    let rule = |kind: &str| json!({"affinity": {kind: {REQUIRED: [term]}}});
    let near = labeled(server, "near", "web", rule("podAffinity"));
    is_refused(server, &near, "2 node(s) didn't match pod affinity rules");
    let first = labeled(server, "first", "db", rule("podAntiAffinity"));
    assert_eq!(node_of(server, &first), node_of(server, &near));
    assert_ne!(node_of(server, &first), node_of(server, &labeled(server, "second", "db", rule("podAntiAffinity"))));
    let third = labeled(server, "third", "db", rule("podAntiAffinity"));
    is_refused(server, &third, "2 node(s) didn't match pod anti-affinity rules");
    let plain = labeled(server, "plain", "db", json!({}));
    is_refused(server, &plain, "2 node(s) didn't satisfy existing pods anti-affinity rules");
    patch(server, &plain, json!({"metadata": {"labels": {"app": "other"}}}));
    is_ready(server, &plain);
    delete(server, &first);
    is_ready(server, &third);

    let spread = json!({"topologySpreadConstraints": [{"maxSkew": 1, "minDomains": 3, "topologyKey": HOST,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "s"}}}]});
    let [a, b] = ["a", "b"].map(|name| node_of(server, &labeled(server, name, "s", spread.clone())));
    assert_ne!(a, b);
    let last = labeled(server, "last", "s", spread);
    is_refused(server, &last, "2 node(s) didn't match pod topology spread constraints.");
    server.made(NODES, json!({"metadata": {"name": "kind-worker", "labels": {"simulation.test/node": "true"}}}));
    assert_eq!(node_of(server, &last), "kind-worker");
    delete(server, &format!("{NODES}/kind-worker"));
    is_gone(server, &last);
}

#[test]
fn preemption_spares_what_it_can() {
    let server = &server(&["--simulate-nodes=1"]);
    let ranked = |name: &str, priority: i32, policy: Option<&str>, cpu: &str| {
        let class = json!({"metadata": {"name": name}, "value": priority, "preemptionPolicy": policy});
        server.made("/apis/scheduling.k8s.io/v1/priorityclasses", class);
        let mut spec = asking(cpu);
        (spec["priorityClassName"], spec["terminationGracePeriodSeconds"]) = (json!(name), json!(3600));
        pod(server, name, &[("stop-delay", "1h")], spec)
    };
    let [guarded, low, middle] =
        [("guarded", 1), ("low", 2), ("middle", 3)].map(|(name, n)| ranked(name, n, None, "20"));
    [&guarded, &low, &middle].into_iter().for_each(|path| is_ready(server, path));
    patch(server, &guarded, json!({"metadata": {"labels": {"a": "b"}}}));
    let budget =
        json!({"metadata": {"name": "b"}, "spec": {"minAvailable": 1, "selector": {"matchLabels": {"a": "b"}}}});
    server.made("/apis/policy/v1/namespaces/default/poddisruptionbudgets", budget);
    is_refused(
        server,
        &ranked("polite", 5, Some("Never"), "20"),
        "preemption: not eligible due to preemptionPolicy=Never.",
    );
    let high = ranked("high", 9, None, "24");
    says(server, &low, ("DisruptionTarget", "reason"), "PreemptionByScheduler");
    until(server, &high, "/status/nominatedNodeName", "simulated-node-1");
    is_refused(server, &pod(server, "thief", &[], asking("4")), "1 Insufficient cpu");
    annotate(server, &low, "stop-delay", None);
    is_ready(server, &high);
    assert!([guarded, middle].iter().all(|path| get(server, path)["metadata"]["deletionTimestamp"].is_null()));
}

#[test]
fn unenforced_rules_are_reported() {
    let server = &server(&["--simulate-nodes=1"]);
    let mut spec =
        json!({"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80, "hostPort": 80}]}]});
    is_ready(server, &pod(server, "first", &[], spec.clone()));
    let why = "node(s) didn't have free ports for the requested pod ports";
    is_refused(server, &pod(server, "second", &[], spec.clone()), why);
    spec["nodeName"] = json!("simulated-node-1");
    let message = format!("Predicate NodePorts failed: {why}");
    has_event(server, &pod(server, "named", &[], spec), "NodePorts", &message);
    let device = pod(server, "device", &[], json!({"resourceClaims": [{"name": "gpu", "resourceClaimName": "gpu"}]}));
    let message = "The simulated scheduler ignores spec.resourceClaims, so a real one may leave this pod Pending";
    has_event(server, &device, "RuleNotEnforced", message);
}

#[test]
fn node_status_has_effects() {
    let server = &server(&["--simulate-nodes=1"]);
    let (node, status) = (format!("{NODES}/simulated-node-1"), format!("{NODES}/simulated-node-1/status"));
    let limits = json!({"example.com/gpu": "1", "cpu": "100"});
    let large = pod(
        server,
        "large",
        &[],
        json!({"containers": [{"name": "c", "image": "i", "resources": {"limits": limits}}]}),
    );
    patch(server, &status, json!({"status": {"capacity": limits}}));
    is_ready(server, &large);

    // The next pod's status shows that the kubelet has seen this one's.
    let mut conditions = get(server, &large)["status"]["conditions"].clone();
    conditions.as_array_mut().expect("a list").push(json!({"type": "Seen", "status": "True"}));
    patch(server, &format!("{large}/status"), json!({"status": {"conditions": conditions}}));
    is_ready(server, &pod(server, "next", &[], json!({})));
    assert_eq!(get(server, &large)["status"]["conditions"][5]["type"], "Seen");

    annotate(server, &node, "unreachable", Some("true"));
    until(server, &node, "/spec/taints/1/key", "node.kubernetes.io/unreachable");
    says(server, &large, ("Ready", "status"), "False");
    delete(server, &large);
    let waiting = pod(server, "waiting", &[], json!({}));
    is_refused(server, &waiting, "untolerated taint");
    assert_eq!(get(server, &large)["status"]["phase"], "Running");
    patch(
        server,
        &node,
        json!({"spec": {"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]}}),
    );
    is_gone(server, &large);
    patch(server, &node, json!({"metadata": {"annotations": null}, "spec": {"taints": null}}));
    is_ready(server, &waiting);
    patch(server, &status, json!({"status": {"conditions": [{"type": "DiskPressure", "status": "True"}]}}));
    until(server, &node, "/spec/taints/0/key", "node.kubernetes.io/disk-pressure");
}

#[test]
fn claims_bind_grow_and_confine() {
    let server = &server(&["--simulate-nodes=2"]);
    let size = json!({"requests": {"storage": "1Gi"}});
    let spec = |class: &str| json!({"accessModes": ["ReadWriteOncePod"], "resources": size, "storageClassName": class});
    let scratch = |name: &str, class: &str| {
        pod(
            server,
            name,
            &[],
            json!({"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec(class)}}}]}),
        )
    };
    let (first, claim) = (scratch("first", "standard"), format!("{CLAIMS}/first-v"));
    is_ready(server, &first);
    patch(server, &claim, json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}}));
    until(server, &claim, "/status/capacity/storage", "2Gi");
    let rival = pod(
        server,
        "rival",
        &[],
        json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "first-v"}}]}),
    );
    is_refused(server, &rival, "ReadWriteOncePod");
    [&rival, &first].into_iter().for_each(|path| delete(server, path));
    is_gone(server, &claim);
    server.made(CLAIMS, json!({"metadata": {"name": "other-v"}, "spec": spec("standard")}));
    is_refused(server, &scratch("other", "standard"), "(pod is not owner)");

    let class = json!({"metadata": {"name": "local"}, "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer"});
    server.made(&format!("{STORAGE}/storageclasses"), class);
    let local = scratch("local", "local");
    is_refused(server, &local, "2 node(s) didn't find available persistent volumes to bind");
    let volume = |name: &str, class: &str| {
        let term = json!({"matchExpressions": [{"key": HOST, "operator": "In", "values": ["simulated-node-2"]}]});
        let spec = json!({"accessModes": ["ReadWriteOncePod"], "capacity": {"storage": "1Gi"}, "storageClassName": class,
            "csi": {"driver": "disks", "volumeHandle": name}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
        server.made("/api/v1/persistentvolumes", json!({"metadata": {"name": name}, "spec": spec}));
    };
    volume("one", "local");
    assert_eq!(node_of(server, &local), "simulated-node-2");
    let drivers = json!([{"name": "disks", "nodeID": "n", "allocatable": {"count": 1}}]);
    server.made(
        &format!("{STORAGE}/csinodes"),
        json!({"metadata": {"name": "simulated-node-2"}, "spec": {"drivers": drivers}}),
    );
    volume("two", "");
    let why = "1 node(s) didn't match PersistentVolume's node affinity, 1 node(s) exceed max volume count";
    is_refused(server, &scratch("more", ""), why);
}

#[test]
fn disks_zones_and_capacities_confine() {
    let server = &server(&["--simulate-nodes=2"]);
    let with_disk = |name: &str, is_read_only: bool| {
        let disk =
            json!({"targetPortal": "portal", "iqn": "iqn.2001-04.com.example:a", "lun": 0, "readOnly": is_read_only});
        let on_first = json!({HOST: "simulated-node-1"});
        pod(server, name, &[], json!({"nodeSelector": on_first, "volumes": [{"name": "v", "iscsi": disk}]}))
    };
    ["reader", "other-reader"].into_iter().for_each(|name| is_ready(server, &with_disk(name, true)));
    is_refused(server, &with_disk("writer", false), "1 node(s) had no available disk");

    let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "2Gi"}));
    let with_claim = |name: &str, class: &str| {
        let spec = json!({"accessModes": modes, "resources": {"requests": size}, "storageClassName": class});
        pod(
            server,
            name,
            &[],
            json!({"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]}),
        )
    };
    let in_zones = |zones: &str| json!({"name": "zonal", "labels": {"failure-domain.beta.kubernetes.io/zone": zones}});
    let spec = json!({"accessModes": modes, "capacity": size, "hostPath": {"path": "/a"}});
    server.made("/api/v1/persistentvolumes", json!({"metadata": in_zones("far"), "spec": spec}));
    let zonal = with_claim("zonal", "");
    is_refused(server, &zonal, "2 node(s) had no available volume zone");
    patch(server, "/api/v1/persistentvolumes/zonal", json!({"metadata": in_zones("far__simulated-a")}));
    assert_eq!(node_of(server, &zonal), "simulated-node-1");

    let named = json!({"name": "disks"});
    server.made(&format!("{STORAGE}/csidrivers"), json!({"metadata": named, "spec": {"storageCapacity": true}}));
    let class = json!({"metadata": named, "provisioner": "disks", "volumeBindingMode": "WaitForFirstConsumer"});
    server.made(&format!("{STORAGE}/storageclasses"), class);
    let capacities = format!("{STORAGE}/namespaces/default/csistoragecapacities");
    let capacity = json!({"metadata": named, "storageClassName": "disks", "capacity": "1Gi",
        "nodeTopology": {"matchLabels": {HOST: "simulated-node-1"}}});
    server.made(&capacities, capacity);
    is_refused(server, &with_claim("large", "disks"), "2 node(s) did not have enough free storage");
    patch(server, &format!("{capacities}/disks"), json!({"capacity": "2Gi"}));
    let selected = "/metadata/annotations/volume.kubernetes.io~1selected-node";
    until(server, &format!("{CLAIMS}/large-v"), selected, "simulated-node-1");
}

#[test]
fn reserved_volume_needs_no_class() {
    let server = &server(&["--simulate-nodes=1"]);
    let modes = json!(["ReadWriteOnce"]);
    for (name, named, size, is_taken) in
        [("a", Some("a"), "1Gi", true), ("b", None, "1Gi", true), ("c", None, "2Gi", false)]
    {
        let spec = json!({"accessModes": modes, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/a"},
            "claimRef": {"namespace": "default", "name": name}});
        server.made("/api/v1/persistentvolumes", json!({"metadata": {"name": name}, "spec": spec}));
        until(server, &format!("/api/v1/persistentvolumes/{name}"), PHASE, "Available");
        let spec = json!({"accessModes": modes, "resources": {"requests": {"storage": size}}, "volumeName": named});
        server.made(CLAIMS, json!({"metadata": {"name": name}, "spec": spec}));
        let claim = format!("{CLAIMS}/{name}");
        until(server, &claim, PHASE, "Bound");
        assert_eq!(get(server, &claim)["spec"]["volumeName"] == name, is_taken, "{name}");
    }
}
