//! Flags that select what is available: the emulated version, feature gates, and where objects are stored.

use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Etcd, Reply, Server, raw, send};
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server
}

#[test]
fn version_flag_names_emulated_patch() {
    let mut server = Server::prepare();
    server.use_default_version();
    server.set_arguments(&["--version=v1.34.3"]);
    let refusal = server.run_in_vain();
    assert!(refusal.contains("or major/minor of --emulated-version"), "{refusal}");
    server.set_env("KUBE_APISERVER_TEST_FLAGS", "--emulated-version=1.34");
    server.run();
    let version = server.request("GET", "/version", None).json();
    let told = ["gitVersion", "minor", "emulationMinor"].map(|member| version[member].clone());
    assert_eq!(told, ["v1.34.3", "34", "34"]);
    assert!(server.request("GET", "/metrics", None).text().contains("git_version=\"v1.34.3\""));
}

#[test]
fn an_emulated_version_says_so_and_serves_what_it_had() {
    let server = start(&["--emulated-version=1.33", "--runtime-config=api/beta=true"]);
    let version = server.request("GET", "/version", None).json();
    let told = ["minor", "emulationMinor", "minCompatibilityMinor"].map(|member| version[member].clone());
    assert_eq!(told, [json!("36"), json!("33"), json!("33")]);
    assert_eq!(server.request("GET", "/openapi/v2", None).json()["info"]["version"], "1.33");
    assert!(server.request("GET", "/statusz", None).status == 404, "a page that it did not have");
    let metrics = server.request("GET", "/metrics", None).text();
    assert!(
        metrics.contains("kubernetes_feature_enabled{name=\"ClusterTrustBundle\",stage=\"BETA\"} 0\n"),
        "{metrics}"
    );
    assert!(
        metrics
            .contains("version_info{binary=\"1.36.2\",component=\"kube\",emulation=\"1.33\",min_compat=\"1.33\"} 1\n")
    );
    assert_eq!(server.request("GET", "/apis/resource.k8s.io/v1", None).status, 404);
    // Objects are stored in a version that a 1.33 server can read.
    let class =
        json!({"apiVersion": "resource.k8s.io/v1beta1", "kind": "DeviceClass", "metadata": {"name": "c"}, "spec": {}});
    let classes = "/apis/resource.k8s.io/v1beta1/deviceclasses";
    let created = server.request("POST", classes, Some(&class));
    assert_eq!(created.status, 201, "{}", created.text());
    let listed = server.request("GET", "/apis/resource.k8s.io/v1beta2/deviceclasses/c", None).json();
    assert_eq!(listed["apiVersion"], "resource.k8s.io/v1beta2");
    let hash = |version: &str| {
        let list = server.request("GET", &format!("/apis/resource.k8s.io/{version}"), None).json();
        let resources = list["resources"].as_array().expect("resources").clone();
        resources.into_iter().find(|r| r["name"] == "deviceclasses").expect("served")["storageVersionHash"].clone()
    };
    assert_eq!(hash("v1beta1"), hash("v1beta2"));
}

/// Features that are optional in 1.33 and always enabled in later versions.
const WITHOUT: &str = "AggregatedDiscoveryRemoveBetaType=false,AuthorizeNodeWithSelectors=false,\
    AuthorizeWithSelectors=false,InPlacePodVerticalScaling=false,JobManagedBy=false,\
    KubeletFineGrainedAuthz=false,MutableCSINodeAllocatableCount=false,RecoverVolumeExpansionFailure=false,\
    MultiCIDRServiceAllocator=false,DisableAllocatorDualWrite=false";

/// Sends a request with additional headers, each including its line ending.
fn with_headers(server: &Server, path: &str, headers: &str) -> Reply {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n{headers}\r\n"
    );
    raw(server.port(), request.as_bytes()).expect("an answer")
}

#[test]
#[ignore = "needs etcd, kubectl"]
fn a_server_of_an_older_version_does_without_what_that_could_do_without() {
    let etcd = Etcd::start();
    let server = start(&[
        "--emulated-version=1.33",
        &format!("--feature-gates={WITHOUT}"),
        &format!("--etcd-servers={}", etcd.url()),
        "--service-cluster-ip-range=10.0.0.0/16",
    ]);
    let post = |path: &str, body: Value| server.request("POST", path, Some(&body));
    let merge = |path: &str, body: Value| {
        send(server.port(), "PATCH", path, "application/merge-patch+json", body.to_string().as_bytes())
            .expect("an answer")
    };
    let refused = |reply: Reply, code: u16, message: &str| {
        assert_eq!((reply.status, reply.json()["message"].as_str()), (code, Some(message)), "{}", reply.text());
    };

    let old = "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";
    let discovered = with_headers(&server, "/apis", &format!("Accept: {old}\r\n"));
    let kind = discovered.headers.iter().find(|(name, _)| name == "content-type").map(|(_, value)| value.as_str());
    assert_eq!((discovered.status, kind), (200, Some(old)));
    assert_eq!(discovered.json()["apiVersion"], "apidiscovery.k8s.io/v2beta1");

    // A request with a selector is treated as a request for everything.
    let review = post(
        "/apis/authorization.k8s.io/v1/subjectaccessreviews",
        json!({"spec": {"user": "bob", "resourceAttributes":
            {"verb": "list", "resource": "pods", "fieldSelector": {"rawSelector": "spec.nodeName=x"}}}}),
    );
    assert_eq!(review.json()["spec"]["resourceAttributes"], json!({"verb": "list", "resource": "pods"}));
    let policy = json!({"metadata": {"name": "p"}, "spec": {
        "matchConstraints": {"resourceRules":
            [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}]},
        "validations": [{"expression": "authorizer.group('').resource('pods').fieldSelector('a=b').check('get').allowed()"}],
    }});
    let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
    let why = post(policies, policy).text();
    assert!(why.contains("1:52: undeclared reference to 'fieldSelector' (in container '')"), "{why}");

    let resources = server.request("GET", "/api/v1", None).json()["resources"].to_string();
    assert!(resources.contains("\"pods/status\"") && !resources.contains("pods/resize"), "{resources}");
    server.kubectl(&["create", "serviceaccount", "default"]);
    let pods = "/api/v1/namespaces/default/pods";
    assert_eq!(
        post(pods, json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}})).status,
        201
    );
    refused(merge(&format!("{pods}/p/resize"), json!({})), 404, "the server could not find the requested resource");

    let role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:kubelet-api-admin";
    server.in_the_end("roles", || server.request("GET", role, None).status == 200);
    assert_eq!(server.request("GET", role, None).json()["rules"].as_array().map(Vec::len), Some(3));

    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let job = json!({"metadata": {"name": "j"}, "spec": {"suspend": true, "managedBy": "example.com/x", "template": {"spec":
        {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}}});
    assert_eq!(post(jobs, job).json()["spec"]["managedBy"], Value::Null);
    let status = merge(&format!("{jobs}/j/status"), json!({"status": {"ready": 5, "active": 1}}));
    assert_eq!(status.status, 200, "nobody but the controller writes it: {}", status.text());

    let nodes = "/apis/storage.k8s.io/v1/csinodes";
    let driver = |count: u32| json!([{"name": "d", "nodeID": "x", "allocatable": {"count": count}}]);
    assert_eq!(post(nodes, json!({"metadata": {"name": "n"}, "spec": {"drivers": driver(5)}})).status, 201);
    refused(
        merge(&format!("{nodes}/n"), json!({"spec": {"drivers": driver(6)}})),
        422,
        "CSINode.storage.k8s.io \"n\" is invalid: spec.drivers: Invalid value: {\"Name\":\"d\",\"NodeID\":\"x\",\
         \"TopologyKeys\":null,\"Allocatable\":{\"Count\":6}}: field is immutable",
    );

    let classes = "/apis/storage.k8s.io/v1/storageclasses";
    post(classes, json!({"metadata": {"name": "s"}, "provisioner": "x", "allowVolumeExpansion": true}));
    let claims = "/api/v1/namespaces/default/persistentvolumeclaims";
    let size = |size: &str| json!({"resources": {"requests": {"storage": size}}});
    let mut claim = json!({"metadata": {"name": "c"}, "spec": size("10Gi")});
    for (member, value) in
        [("accessModes", json!(["ReadWriteOnce"])), ("storageClassName", json!("s")), ("volumeName", json!("v"))]
    {
        claim["spec"][member] = value;
    }
    assert_eq!(post(claims, claim).status, 201);
    let claim = format!("{claims}/c");
    let status = json!({"phase": "Bound", "capacity": {"storage": "10Gi"}, "allocatedResources": {"storage": "12Gi"}});
    let bound = merge(&format!("{claim}/status"), json!({"status": status}));
    assert_eq!(bound.json()["status"], json!({"phase": "Bound", "capacity": {"storage": "10Gi"}}));
    assert_eq!(merge(&claim, json!({"spec": size("20Gi")})).status, 200);
    let less = "PersistentVolumeClaim \"c\" is invalid: spec.resources.requests.storage: Forbidden: field can not be less \
                than previous value";
    refused(merge(&claim, json!({"spec": size("15Gi")})), 422, less);

    // Addresses are tracked in a bitmap that is visible only in the store.
    let services = "/api/v1/namespaces/default/services";
    let service =
        |name: &str, ip: &str| json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], "clusterIP": ip}});
    assert_eq!(post(services, service("s", "10.0.9.1")).status, 201);
    let refusal = |name: &str, ip: &str, why: &str| {
        let why = format!(
            "Service \"{name}\" is invalid: spec.clusterIPs: Invalid value: [\"{ip}\"]: failed to allocate IP {ip}: {why}"
        );
        refused(post(services, service(name, ip)), 422, &why);
    };
    refusal("t", "10.0.9.1", "provided IP is already allocated");
    let outside = "the provided IP (10.99.0.1) is not in the valid range. The range of valid IPs is 10.0.0.0/16";
    refusal("t", "10.99.0.1", outside);
    let shown = post(&format!("{services}?dryRun=All"), service("t", ""));
    assert_eq!(shown.json()["spec"]["clusterIP"], "10.0.0.0");
    for plural in ["servicecidrs", "ipaddresses"] {
        let list = server.request("GET", &format!("/apis/networking.k8s.io/v1/{plural}"), None).json();
        assert_eq!(list["items"], json!([]), "{plural}");
    }
    let map: Value = serde_json::from_slice(&etcd.get("/registry/ranges/serviceips").expect("a map")).expect("JSON");
    let bits = STANDARD.decode(map["data"].as_str().expect("bits")).expect("base64");
    // 10.0.9.1 is the 2304th address after the first, which belongs to the API service.
    assert_eq!((map["range"].as_str(), bits.len(), bits[0], bits[288]), (Some("10.0.0.0/16"), 289, 1, 1));
    assert_eq!(server.request("DELETE", &format!("{services}/s"), None).status, 200);
    assert_eq!(post(services, service("t", "10.0.9.1")).status, 201);
}

#[test]
#[ignore = "needs etcd"]
fn addresses_are_written_down_twice_while_older_servers_look_for_them() {
    let etcd = Etcd::start();
    let server = start(&[
        "--emulated-version=1.33",
        &format!("--etcd-servers={}", etcd.url()),
        "--service-cluster-ip-range=10.0.0.0/16",
    ]);
    let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}], "clusterIP": "10.0.9.1"}});
    server.in_the_end("ranges", || {
        server.request("GET", "/apis/networking.k8s.io/v1/ipaddresses/10.0.0.1", None).status == 200
    });
    let made = server.request("POST", "/api/v1/namespaces/default/services", Some(&service));
    assert_eq!(made.status, 201, "{}", made.text());
    let object = server.request("GET", "/apis/networking.k8s.io/v1/ipaddresses/10.0.9.1", None);
    assert_eq!(object.json()["spec"]["parentRef"]["name"], "s");
    let bits = || {
        let map: Value =
            serde_json::from_slice(&etcd.get("/registry/ranges/serviceips").expect("a map")).expect("JSON");
        STANDARD.decode(map["data"].as_str().expect("bits")).expect("base64")
    };
    assert_eq!((bits().len(), bits()[0], bits()[288]), (289, 1, 1));
    assert_eq!(server.request("DELETE", "/api/v1/namespaces/default/services/s", None).status, 200);
    assert_eq!(bits(), [1]);
}

#[test]
fn a_shard_of_a_list_is_the_part_that_is_asked_for() {
    let server = start(&["--emulated-version=1.36", "--feature-gates=ShardedListAndWatch=true"]);
    for i in 0..8 {
        let object = json!({"metadata": {"name": format!("c{i}")}});
        assert_eq!(server.request("POST", CONFIGMAPS, Some(&object)).status, 201);
    }
    let part = |start: &str, end: &str| {
        let selector = format!("shardRange(object.metadata.uid, '{start}', '{end}')");
        let query = selector.replace(' ', "%20").replace('\'', "%27");
        let list = server.request("GET", &format!("{CONFIGMAPS}?shardSelector={query}"), None).json();
        assert_eq!(list["metadata"]["shardInfo"]["selector"], selector.as_str());
        list["items"].as_array().expect("items").iter().map(|item| item["metadata"]["uid"].clone()).collect::<Vec<_>>()
    };
    let first = part("0x0000000000000000", "0x8000000000000000");
    let second = part("0x8000000000000000", "0x10000000000000000");
    let all = server.request("GET", CONFIGMAPS, None).json()["items"].as_array().map(Vec::len).expect("items");
    assert_eq!(first.len() + second.len(), all);
    assert!(first.iter().all(|uid| !second.contains(uid)));
    let refused = server.request("GET", &format!("{CONFIGMAPS}?shardSelector=true"), None);
    assert_eq!(refused.status, 500, "{}", refused.text());
    let why = "invalid shard selector: unexpected expression kind 5; expected shardRange() call or || operator";
    assert_eq!(refused.json()["message"], why);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_lease_goes_to_the_candidate_of_the_oldest_version() {
    let server =
        start(&["--feature-gates=CoordinatedLeaderElection=true", "--runtime-config=coordination.k8s.io/v1beta1=true"]);
    let candidates = "/apis/coordination.k8s.io/v1beta1/namespaces/kube-system/leasecandidates";
    let path = |name: &str| format!("{candidates}/{name}");
    let candidate = |name: &str, version: &str| {
        json!({
            "metadata": {"name": name, "namespace": "kube-system"},
            "spec": {
                "leaseName": "tested", "binaryVersion": version, "emulationVersion": version,
                "strategy": "OldestEmulationVersion", "renewTime": now(),
            },
        })
    };
    server.in_the_end("the namespace", || server.request("GET", "/api/v1/namespaces/kube-system", None).status == 200);
    for (name, version) in [("new", "1.36.0"), ("old", "1.35.0")] {
        let created = server.request("POST", candidates, Some(&candidate(name, version)));
        assert_eq!(created.status, 201, "{}", created.text());
    }
    // Candidates respond to pings.
    let lease = || server.request("GET", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/tested", None);
    let answer = |name: &str| {
        let found = server.request("GET", &path(name), None).json();
        let (asked, renewed) = (found["spec"]["pingTime"].as_str(), found["spec"]["renewTime"].as_str());
        if asked > renewed {
            let mut found: Value = found.clone();
            found["spec"]["renewTime"] = json!(now());
            let _ = server.request("PUT", &path(name), Some(&found));
        }
    };
    server.in_the_end("a leader", || {
        ["new", "old"].into_iter().for_each(answer);
        let spec = &lease().json()["spec"];
        spec["holderIdentity"] == "old" || spec["preferredHolder"] == "old"
    });
    assert_eq!(lease().json()["spec"]["strategy"], "OldestEmulationVersion");
}

/// Returns the current time in the format leases use.
fn now() -> String {
    let output =
        std::process::Command::new("date").args(["-u", "+%Y-%m-%dT%H:%M:%S.%6NZ"]).output().expect("date runs");
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
#[ignore = "needs etcd"]
fn objects_are_kept_where_and_how_flags_say() {
    let (main, events) = (Etcd::start(), Etcd::start());
    let server = start(&[
        &format!("--etcd-servers={}", main.url()),
        &format!("--etcd-servers-overrides=/events#{}", events.url()),
        "--storage-media-type=application/vnd.kubernetes.protobuf",
    ]);
    let object = json!({"metadata": {"name": "c"}, "data": {"k": "v"}});
    assert_eq!(server.request("POST", CONFIGMAPS, Some(&object)).status, 201);
    let event = json!({
        "metadata": {"name": "e", "namespace": "default"}, "reason": "Tested", "type": "Normal",
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": "p"},
    });
    assert_eq!(server.request("POST", "/api/v1/namespaces/default/events", Some(&event)).status, 201);
    let stored = main.get("/registry/configmaps/default/c").expect("it is there");
    assert!(stored.starts_with(b"k8s\0"), "{stored:?}");
    assert_eq!(server.request("GET", &format!("{CONFIGMAPS}/c"), None).json()["data"]["k"], "v");
    assert_eq!(main.get("/registry/events/default/e"), None);
    let stored = events.get("/registry/events/default/e").expect("it is with the others of its kind");
    assert!(stored.starts_with(b"k8s\0"), "{stored:?}");
    let listed = server.request("GET", "/api/v1/namespaces/default/events", None).json();
    assert_eq!(listed["items"][0]["metadata"]["name"], "e");
}

#[test]
fn profiles_are_on_a_socket_and_logs_are_split() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("debug.sock");
    let mut server = start(&[
        &format!("--debug-socket-path={}", socket.display()),
        "--enable-logs-handler=true",
        "--feature-gates=LoggingAlphaOptions=true",
        "--log-text-split-stream=true",
        "--log-text-info-buffer-size=4Ki",
    ]);
    let mut stream = UnixStream::connect(&socket).expect("somebody listens");
    stream.write_all(b"GET /debug/pprof/cmdline HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it is answered");
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.contains("--enable-logs-handler=true"), "{answer}");
    let page = server.request("GET", "/logs/", None);
    assert_eq!(page.status, 200, "{}", page.text());
    assert_eq!(server.request("GET", "/logs/no-such-file", None).status, 404);
    server.terminate();
    assert!(!socket.exists(), "the socket goes with the server");
}

#[test]
fn a_service_range_may_be_too_large_for_a_bitmap_by_default() {
    let server = start(&["--service-cluster-ip-range=16.0.0.0/4,fd00::/64"]);
    let service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}], "clusterIP": "31.0.0.1"}});
    server.made("/api/v1/namespaces/default/services", service);
}

#[test]
fn a_driver_counts_changes_of_its_spec_but_not_of_dropped_fields() {
    let server = start(&["--emulated-version=1.36"]); // later releases keep the second field
    let drivers = "/apis/storage.k8s.io/v1/csidrivers";
    let mut driver = server.made(drivers, json!({"metadata": {"name": "d"}, "spec": {}}));
    for field in ["podInfoOnMount", "preventPodSchedulingIfMissing"] {
        driver["spec"][field] = json!(true);
        driver = server.request("PUT", &format!("{drivers}/d"), Some(&driver)).json();
        assert_eq!(driver["metadata"]["generation"], 1, "{field}: {driver}");
    }
}

#[test]
fn statusz_lists_debugging_paths_and_warns_of_its_alpha_version() {
    let server = start(&[]);
    let paths = json!(["/flagz", "/healthz", "/livez", "/metrics", "/readyz", "/statusz", "/version"]);
    for (version, warns) in [("v1alpha1", true), ("v1beta1", false)] {
        let accept = format!("Accept: application/json;g=config.k8s.io;v={version};as=Statusz\r\n");
        let reply = with_headers(&server, "/statusz", &accept);
        assert_eq!(reply.json()["paths"], paths);
        assert_eq!(reply.headers.iter().any(|(name, _)| name == "warning"), warns, "{version}");
    }
}

#[test]
fn a_quota_on_an_extended_resource_bounds_pods_and_claims_together() {
    let server = start(&["--disable-admission-plugins=ServiceAccount"]);
    let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "a.b/gpu"}});
    server.made("/apis/resource.k8s.io/v1/deviceclasses", class);
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let hard = json!({"requests.a.b/gpu": "1", "requests.deviceclass.resource.kubernetes.io/nic": "0"});
    let used = json!({"requests.a.b/gpu": "0", "requests.deviceclass.resource.kubernetes.io/nic": "0"});
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": hard}, "status": {"hard": hard, "used": used}});
    server.made(quotas, quota.clone());
    assert_eq!(server.request("PUT", &format!("{quotas}/q/status"), Some(&quota)).status, 200);

    let pods = "/api/v1/namespaces/default/pods";
    let pod = |limits: Value| {
        let container = json!({"name": "c", "image": "i", "resources": {"limits": limits}});
        json!({"metadata": {"name": "p"}, "spec": {"containers": [container]}})
    };
    let by_class = pod(json!({"deviceclass.resource.kubernetes.io/nic": "1"}));
    assert_eq!(server.request("POST", pods, Some(&by_class)).status, 403);
    let uid = server.made(pods, pod(json!({"a.b/gpu": "1"})))["metadata"]["uid"].clone();

    let claim = |name: &str, is_for_pod: &str| {
        let claim = json!({
            "metadata": {
                "name": name,
                "annotations": {"resource.kubernetes.io/extended-resource-claim": is_for_pod},
                "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid, "controller": true}],
            },
            "spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}},
        });
        server.request("POST", "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims", Some(&claim)).status
    };
    assert_eq!(claim("a", "false"), 403, "the pod has used up the quota");
    assert_eq!(claim("b", "true"), 201, "the pod has paid for this one");
    assert_eq!(claim("c", "true"), 403, "but for no other");
}

#[test]
fn gated_fields_are_dropped_where_an_older_version_is_stored() {
    let server = start(&["--emulated-version=1.34"]);
    let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "a.b/gpu"}});
    assert_eq!(server.made("/apis/resource.k8s.io/v1/deviceclasses", class)["spec"], json!({}));
}

#[test]
fn pod_security_follows_emulated_version() {
    let root = json!({"runAsUser": 0, "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"}});
    // The level, a member of the container, and the releases that admit it.
    let cases = [
        ("restricted", "securityContext", root, 35..=36),
        ("baseline", "securityContext", json!({"procMount": "Unmasked"}), 35..=36),
        ("baseline", "livenessProbe", json!({"tcpSocket": {"host": "a.test", "port": 80}}), 33..=33),
    ];
    for minor in 33..=35 {
        let mut server = Server::prepare();
        server.set_arguments(&[&format!("--emulated-version=1.{minor}"), "--disable-admission-plugins=ServiceAccount"]);
        server.run();
        for (n, (level, member, value, admitting)) in cases.iter().enumerate() {
            for (mode, version) in [("enforce", "latest"), ("enforce", "v1.36"), ("warn", "latest")] {
                let name = format!("{mode}-{version}-{n}").replace('.', "-");
                let label = format!("pod-security.kubernetes.io/{mode}");
                let labels = json!({format!("{label}-version"): version, label: level});
                server.made("/api/v1/namespaces", json!({"metadata": {"name": name, "labels": labels}}));
                let spec = json!({"hostUsers": false, "containers": [{"name": "c", "image": "i", *member: value}]});
                let pod = json!({"metadata": {"name": "p"}, "spec": spec});
                let reply = server.request("POST", &format!("/api/v1/namespaces/{name}/pods"), Some(&pod));
                let expected = match mode {
                    _ if admitting.contains(&minor) => (201, false),
                    "warn" => (201, true),
                    _ => (403, false),
                };
                let is_warned = reply.headers.iter().any(|(name, _)| name == "warning");
                assert_eq!((reply.status, is_warned), expected, "1.{minor} {name}");
            }
        }
    }
}
