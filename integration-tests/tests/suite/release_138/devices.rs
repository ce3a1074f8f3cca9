//! The rules of devices, pod groups and workloads, as 1.37 and as 1.38.

use integration_tests::{Reply, Server, send};
use serde_json::{Value, json};

const SLICES: &str = "/apis/resource.k8s.io/v1/resourceslices";
const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
const TEMPLATES: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates";
const TAINT_RULES: &str = "/apis/resource.k8s.io/v1/devicetaintrules";
const POOL_REQUESTS: &str = "/apis/resource.k8s.io/v1alpha3/resourcepoolstatusrequests";
const CLASSES: &str = "/apis/scheduling.k8s.io/v1/priorityclasses";
const WORKLOADS: &str = "/apis/scheduling.k8s.io/v1beta1/namespaces/default/workloads";
const GROUPS: &str = "/apis/scheduling.k8s.io/v1beta1/namespaces/default/podgroups";
const COMPOSITES: &str = "/apis/scheduling.k8s.io/v1alpha3/namespaces/default/compositepodgroups";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const PODS: &str = "/api/v1/namespaces/default/pods";
const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";

const GATES: &str = "--feature-gates=GenericWorkload=true,CompositePodGroup=true,TopologyAwareWorkloadScheduling=true,\
                     WorkloadWithJob=true,DRAResourcePoolStatus=true,DRANodeAllocatableResources=true";

fn restart(server: &mut Server, version: &str, flags: &[&str]) {
    server.kill();
    let version = format!("--emulated-version={version}");
    let always = [&*version, "--disable-admission-plugins=ServiceAccount", "--runtime-config=api/all=true", GATES];
    server.set_arguments(&[&always[..], flags].concat());
    server.run();
}

fn start(version: &str) -> Server {
    let mut server = Server::prepare();
    restart(&mut server, version, &[]);
    server
}

fn named(name: &str, spec: Value) -> Value {
    json!({"metadata": {"name": name}, "spec": spec})
}

fn try_create(server: &Server, path: &str, object: &Value) -> Reply {
    server.request("POST", &format!("{path}?dryRun=All"), Some(object))
}

fn patch(server: &Server, path: &str, body: Value) -> Reply {
    server.request("PATCH", path, Some(&body))
}

/// Checks that a request succeeded if `refusal` is empty, and otherwise that its message has that text.
#[track_caller]
fn check(reply: Reply, refusal: &str) {
    if refusal.is_empty() {
        assert!(reply.status < 300, "{}", reply.text());
    } else {
        let body = reply.json();
        assert!(body["message"].as_str().is_some_and(|message| message.contains(refusal)), "{refusal}: {body}");
    }
}

fn warnings(reply: &Reply) -> usize {
    reply.headers.iter().filter(|(name, _)| name == "warning").count()
}

/// Returns a slice for all nodes, with one device that has these members.
fn slice(mut device: Value) -> Value {
    device["name"] = json!("d");
    let pool = json!({"name": "p", "resourceSliceCount": 1});
    named("s", json!({"driver": "gpu.test", "pool": pool, "allNodes": true, "devices": [device]}))
}

fn capacity_claim(name: &str) -> Value {
    let exactly = json!({"deviceClassName": "c", "capacity": {"requests": {name: "1"}}});
    json!({"devices": {"requests": [{"name": "r", "exactly": exactly}]}})
}

fn gang(name: &str) -> Value {
    json!({"name": name, "schedulingPolicy": {"gang": {"minCount": 1}}})
}

fn basic(name: &str) -> Value {
    json!({"name": name, "schedulingPolicy": {"basic": {}}})
}

fn with(mut object: Value, member: &str, value: Value) -> Value {
    object[member] = value;
    object
}

fn workload(list: &str, templates: Value) -> Value {
    named("w", json!({list: templates}))
}

/// Returns a workload with this many levels, including its leaf.
fn deep_workload(levels: usize) -> Value {
    let mut template = with(basic("c1"), "podGroupTemplates", json!([basic("leaf")]));
    for level in 2..levels {
        template = with(basic(&format!("c{level}")), "compositePodGroupTemplates", json!([template]));
    }
    workload("compositePodGroupTemplates", json!([template]))
}

fn mixed_preemption() -> Value {
    workload("podGroupTemplates", json!([with(gang("a"), "preemptionPolicy", json!("Never")), gang("b")]))
}

fn job_with_two_groups() -> Value {
    let group = json!({"podGroupName": "g"});
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}], "schedulingGroup": group});
    named("j", json!({"scheduling": {"schedulingPolicy": {"basic": {}}}, "template": {"spec": pod}}))
}

/// A collection, an object, and what 1.37 and 1.38 say when they refuse to create it.
type Creation = (&'static str, Value, [&'static str; 2]);

fn device_creations() -> Vec<Creation> {
    let term = json!({"matchExpressions": [{"key": "k", "operator": "Exists"}]});
    let mut two_terms = slice(json!({"nodeSelector": {"nodeSelectorTerms": [term, term]}}));
    two_terms["spec"]["allNodes"] = Value::Null;
    two_terms["spec"]["perDeviceNodeSelection"] = json!(true);

    let policy = json!({"default": "1k", "validValues": ["1k", "1e3"]});
    let repeated =
        json!({"allowMultipleAllocations": true, "capacity": {"c": {"value": "1M", "requestPolicy": policy}}});
    let takes =
        |resource: &str, mapping: Value| slice(json!({"nodeAllocatableResources": {resource: {"mapping": mapping}}}));
    let loop_selector = json!({"cel": {"expression": "device.attributes['a'].b.exists(x, x == 1)"}});
    vec![
        (SLICES, two_terms, ["", "must have exactly one node selector term"]),
        (SLICES, slice(json!({"attributes": {"a/b/c": {"int": 1}}})), ["", "must not contain more than one slash"]),
        (
            SLICES,
            slice(json!({"attributes": {"v": {"version": "1.0.1000000000000000000"}}})),
            ["", "at most 18 digits"],
        ),
        (SLICES, slice(repeated), [r#"Duplicate value: "1000""#, r#"Duplicate value: "1k""#]),
        (SLICES, takes("ephemeral-storage", json!({"deviceMultiplier": "1"})), ["must be a node allocatable", ""]),
        (SLICES, takes("cpu", json!({"capacityKey": "a-b", "capacityMultiplier": "1"})), ["Not found", "C identifier"]),
        (CLAIMS, named("c", capacity_claim("a-b")), ["", "capacity.requests: Invalid value"]),
        (
            "/apis/resource.k8s.io/v1/deviceclasses",
            named("c", json!({"selectors": [loop_selector]})),
            ["cannot be range of a comprehension", ""],
        ),
    ]
}

fn group_creations() -> Vec<Creation> {
    let all = json!({"all": {}});
    let reference = json!({"workloadName": "w", "templateName": "t"});
    let group = named("g", json!({"workloadRef": reference, "schedulingPolicy": {"basic": {}}, "disruptionMode": all}));
    let not_gang = ["", r#"disruptionMode: Invalid value: cannot have "all" disruption mode"#];

    let parent = json!({"name": "p", "schedulingPolicy": {"gang": {"minGroupCount": 1}}});
    let tree = |parent: Value, child: Value| {
        workload("compositePodGroupTemplates", json!([with(parent, "podGroupTemplates", json!([child]))]))
    };
    let whole_parent = with(parent.clone(), "disruptionMode", all.clone());

    vec![
        (GROUPS, group.clone(), not_gang),
        (COMPOSITES, group, not_gang),
        (WORKLOADS, workload("podGroupTemplates", json!([with(basic("a"), "disruptionMode", all)])), not_gang),
        (WORKLOADS, tree(parent, basic("a")), ["", r#"must have "gang" scheduling policy when parent"#]),
        (WORKLOADS, tree(whole_parent, gang("a")), ["", r#"must have "all" disruption mode when parent"#]),
        (WORKLOADS, mixed_preemption(), ["", "preemptionPolicy values must be identical"]),
        (WORKLOADS, deep_workload(5), ["hierarchy depth is 4", ""]),
        (WORKLOADS, deep_workload(6), ["hierarchy depth is 4", "hierarchy depth is 5"]),
        (JOBS, job_with_two_groups(), ["", "must not be set together with template.spec.schedulingGroup"]),
    ]
}

#[test]
fn each_release_has_its_own_rules() {
    for (release, version) in ["1.37", "1.38"].into_iter().enumerate() {
        let server = start(version);
        for (path, object, refusals) in device_creations().into_iter().chain(group_creations()) {
            check(try_create(&server, path, &object), refusals[release]);
        }
        let update =
            |path: &str, body: Value, refusals: [&str; 2]| check(patch(&server, path, body), refusals[release]);

        server.made(CLASSES, json!({"metadata": {"name": "c"}, "value": 1}));
        update(&format!("{CLASSES}/c"), json!({"value": 2}), ["value: Forbidden", "2: field is immutable"]);

        server.made(CLAIMS, named("c", capacity_claim("memory")));
        let result = json!({"request": "r", "driver": "gpu.test", "pool": "p", "device": "d"});
        for (member, value, refusals) in [
            ("consumedCapacity", json!({"a-b": "1"}), ["", "consumedCapacity: Invalid value"]),
            ("tolerations", json!([{"operator": "Exists", "value": "v"}]), ["must be empty for operator"; 2]),
        ] {
            let status = json!({"allocation": {"devices": {"results": [with(result.clone(), member, value)]}}});
            update(&format!("{CLAIMS}/c/status?dryRun=All"), json!({"status": status}), refusals);
        }

        server.made(POOL_REQUESTS, named("r", json!({"driver": "gpu.test"})));
        let path = format!("{POOL_REQUESTS}/r/status");
        let status = |kind: &str, pools: i64| {
            let time = "2026-01-01T00:00:00Z";
            let condition = json!({"type": kind, "status": "True", "reason": "R", "lastTransitionTime": time});
            json!({"status": {"conditions": [condition], "poolCount": pools}})
        };
        update(&format!("{path}?dryRun=All"), status("WaitingForPools", 1), ["", "must be 0 while WaitingForPools"]);
        update(&path, status("WaitingForPools", 0), ["", ""]);
        update(&path, status("Complete", 0), ["field is immutable", ""]);
        update(&path, status("Failed", 0), ["field is immutable"; 2]);

        for (selector, expect) in [(json!({}), [0, 1]), (json!({"driver": "gpu.test"}), [0, 0]), (Value::Null, [0, 0])]
        {
            let rule = named("t", json!({"deviceSelector": selector, "taint": {"key": "k", "effect": "None"}}));
            let reply = try_create(&server, TAINT_RULES, &rule);
            assert_eq!((reply.status, warnings(&reply)), (201, expect[release]), "{rule}");
        }

        let reference = json!({"workloadName": "w", "templateName": "t"});
        let composite = named("g", json!({"workloadRef": reference, "schedulingPolicy": {"basic": {}}}));
        let composite = server.made(COMPOSITES, composite);
        let finalizers = [Value::Null, json!(["scheduling.k8s.io/compositepodgroup-protection"])];
        assert_eq!(composite["metadata"]["finalizers"], finalizers[release]);
        assert_eq!(composite["spec"]["preemptionPolicy"], [Value::Null, json!("PreemptLowerPriority")][release]);
    }
}

#[test]
fn objects_of_the_previous_release_stay_updatable() {
    let mut server = Server::prepare();
    let flags = ["--feature-gates=PodGroupPreemptionPolicy=true", "--disable-admission-plugins=Priority"];
    restart(&mut server, "1.37", &flags);
    server.made(SLICES, slice(json!({"attributes": {"a/b/c": {"int": 1}}})));
    server.made(TEMPLATES, named("t", json!({"spec": capacity_claim("a-b")})));
    server.made(WORKLOADS, mixed_preemption());
    let group = named("g", json!({"schedulingPolicy": {"basic": {}}}));
    assert_eq!(try_create(&server, GROUPS, &group).json()["spec"]["preemptionPolicy"], "PreemptLowerPriority");

    restart(&mut server, "1.38", &flags[1..]);
    for path in [format!("{SLICES}/s"), format!("{TEMPLATES}/t"), format!("{WORKLOADS}/w")] {
        check(patch(&server, &path, json!({"metadata": {"labels": {"a": "b"}}})), "");
    }
    let devices = json!([{"name": "d", "attributes": {"a/b/c": {"int": 1}}}, {"name": "e"}]);
    check(patch(&server, &format!("{SLICES}/s"), json!({"spec": {"devices": devices}})), "more than one slash");
    let by_device = json!({"spec": {"allNodes": null, "perDeviceNodeSelection": true}});
    check(patch(&server, &format!("{SLICES}/s"), by_device), "spec.devices[0]: Required value");
    assert_eq!(server.made(GROUPS, group)["spec"]["preemptionPolicy"], Value::Null);
}

#[test]
fn versions_of_one_kind_differ() {
    let server = start("1.37");
    for (version, update, deleted) in [("v1", 422, "Status"), ("v1beta2", 200, "DeviceTaintRule")] {
        let path = format!("/apis/resource.k8s.io/{version}/devicetaintrules");
        let rule = named("t", json!({"taint": {"key": "k", "effect": "None"}}));
        server.made(&path, rule.clone());
        assert_eq!(server.request("PUT", &format!("{path}/t"), Some(&rule)).status, update, "{version}");
        assert_eq!(server.request("DELETE", &format!("{path}/t"), None).json()["kind"], deleted);
    }
    let discovery = server.request("GET", "/apis/resource.k8s.io/v1", None).json();
    assert_eq!(discovery["resources"][1]["name"], "devicetaintrules");

    let tainted = slice(json!({"basic": {"taints": [{"key": "k", "effect": "Other"}]}}));
    let reply = try_create(&server, "/apis/resource.k8s.io/v1beta1/resourceslices", &tainted);
    check(reply, "is invalid: spec.devices[0].basic.taints[0].effect: Unsupported value");
}

#[test]
fn unchanged_capacity_passes() {
    let server = start("1.37");
    let capacity = json!({"c": {"value": "2", "requestPolicy": {"default": "1"}}});
    let shared = slice(json!({"capacity": capacity, "allowMultipleAllocations": true}));
    let exclusive = slice(json!({"capacity": capacity}));
    check(try_create(&server, SLICES, &exclusive), "allowMultipleAllocations must be true");
    server.made(SLICES, shared);
    check(patch(&server, &format!("{SLICES}/s"), exclusive), "");
}

#[test]
fn reformatted_parameters_are_no_change() {
    for (version, expect) in [("1.37", 1), ("1.38", 0)] {
        let server = start(version);
        let write = |method: &str, path: &str, parameters: &str| {
            let config = json!([{"opaque": {"driver": "gpu.test", "parameters": "PARAMETERS"}}]);
            let claim = named("c", json!({"devices": {"config": config}})).to_string();
            let body = claim.replace(r#""PARAMETERS""#, parameters);
            send(server.port(), method, path, "application/json", body.as_bytes()).expect("an answer")
        };
        check(write("POST", CLAIMS, r#"{"b": 1, "a": 2}"#), "");
        let reply = write("PUT", &format!("{CLAIMS}/c"), r#"{"a":2,"b":1}"#);
        assert_eq!((reply.status, warnings(&reply)), (200, expect), "{version}");
    }
}

#[test]
fn devices_take_resources_only_from_nodes_that_can_give_them() {
    let server = start("1.38");
    for (name, features) in [("new", json!(["DRAExtraNodeAllocatableResources"])), ("old", json!([]))] {
        let metadata = json!({"name": name, "labels": {"age": name}});
        server.made("/api/v1/nodes", json!({"metadata": metadata, "status": {"declaredFeatures": features}}));
    }

    let selector = |age: &str| json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "age", "operator": "In", "values": [age]}]}]});
    let unsupported = r#"node "old" does not support DRAExtraNodeAllocatableResources feature"#;
    for (member, value, refusal) in [
        ("nodeName", json!("new"), ""),
        ("nodeName", json!("old"), unsupported),
        ("nodeName", json!("none"), r#"node "none" not found for device "d""#),
        ("nodeSelector", selector("new"), ""),
        ("nodeSelector", selector("old"), unsupported),
        ("allNodes", json!(true), unsupported),
    ] {
        let mut object = slice(json!({"nodeAllocatableResources": {"cpu": {"mapping": {"deviceMultiplier": "1"}}}}));
        object["spec"]["allNodes"] = Value::Null;
        object["spec"][member] = value;
        check(try_create(&server, SLICES, &object), refusal);
    }
}

#[test]
fn extra_resources_are_validated_and_counted() {
    let server = start("1.38");
    let cpu = |amount: &str| json!({"requests": {"cpu": amount}, "limits": {"cpu": amount}});
    let container = |amount: &str| json!({"name": "c", "image": "i", "resources": cpu(amount)});
    server.made(PODS, named("whole", json!({"containers": [container("1")], "resources": cpu("3")})));
    server.made(PODS, named("p", json!({"containers": [container("1")]})));
    let entry = |name: &str, amount: &str| with(cpu(amount), "containerName", json!(name));
    let grant = |pod: &str, entries: Value| {
        patch(&server, &format!("{PODS}/{pod}/status"), json!({"status": {"extraNodeAllocatableResources": entries}}))
    };

    for (entries, refusal) in [
        (json!([entry("c", "1")]), "must have an entry with an empty containerName"),
        (json!([entry("", "1"), entry("x", "1")]), "must be empty or match the name"),
        (json!([entry("", "-1")]), "must be greater than or equal to 0"),
        (json!([with(entry("", "2"), "limits", json!({"cpu": "1"}))]), "less than or equal to cpu limit of 1"),
        (json!([with(entry("", "0"), "limits", json!({"pods": "1"}))]), "must be a node allocatable resource name"),
        (json!([entry("", "1"), entry("c", "2")]), "the limit of the entry with an empty containerName (1)"),
        (json!([entry("", "1"), entry("c", "2")]), "the aggregate requests of the container entries (2)"),
    ] {
        check(grant("p", entries), refusal);
    }

    // A client that does not know the field keeps it, and a resize must leave room for it.
    check(grant("whole", json!([entry("", "2"), entry("c", "2")])), "");
    assert_eq!(grant("whole", Value::Null).json()["status"]["extraNodeAllocatableResources"][0], entry("", "2"));
    let resized = patch(&server, &format!("{PODS}/whole/resize"), json!({"spec": {"containers": [container("2")]}}));
    check(resized, "pod level request for cpu is insufficient");

    let hard = json!({"requests.cpu": "6"});
    server.made(QUOTAS, named("q", json!({"hard": hard})));
    let used = json!({"status": {"hard": hard, "used": {"requests.cpu": "4"}}});
    check(patch(&server, &format!("{QUOTAS}/q/status"), used), "");
    check(grant("p", json!([entry("", "3")])), "exceeded quota: q, requested: requests.cpu=3");
    check(grant("p", json!([entry("", "2")])), "");
    assert_eq!(server.request("GET", &format!("{QUOTAS}/q"), None).json()["status"]["used"]["requests.cpu"], "6");
}

#[test]
fn dropped_share_id_keeps_the_device_status() {
    let mut server = Server::prepare();
    restart(&mut server, "1.37", &["--feature-gates=DRAConsumableCapacity=false,DRAFractionalCapacityRange=false"]);
    let requests = json!([{"name": "r", "exactly": {"deviceClassName": "c"}}]);
    server.made(CLAIMS, named("c", json!({"devices": {"requests": requests}})));
    let path = format!("{CLAIMS}/c/status");
    let device = json!({"driver": "a.example.com", "pool": "p", "device": "d"});
    let result = with(device.clone(), "request", json!("r"));
    let status =
        |result: Value| json!({"status": {"allocation": {"devices": {"results": [result]}}, "devices": [device]}});
    check(patch(&server, &path, status(result.clone())), "");

    let reply = patch(&server, &path, status(with(result, "shareID", json!("b"))));
    assert_eq!(reply.json()["status"]["devices"][0]["device"], "d", "{}", reply.text());
}

#[test]
fn final_pool_status_is_shown_with_its_summaries() {
    let server = start("1.37");
    server.made(POOL_REQUESTS, named("r", json!({"driver": "a.example.com"})));
    let path = format!("{POOL_REQUESTS}/r/status");
    let pools = json!([{"driver": "a.example.com", "poolName": "p", "generation": 1}]);
    check(patch(&server, &path, json!({"status": {"poolCount": 1, "pools": pools}})), "");
    let shown = r#""ValidationError":null,"PartitionSummary":null,"ShareableSummary":null}"#;
    check(patch(&server, &path, json!({"status": {"poolCount": 2}})), shown);
}
