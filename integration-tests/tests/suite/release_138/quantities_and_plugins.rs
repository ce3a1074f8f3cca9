//! Quantities and admission plugins, as 1.37 and as 1.38.

use integration_tests::{Reply, Server, send};
use serde_json::{Value, json};

const CORE: &str = "/api/v1/namespaces/default";
const PODS: &str = "/api/v1/namespaces/default/pods";
const WITHOUT_ACCOUNTS: &str = "--disable-admission-plugins=ServiceAccount";

fn restart(server: &mut Server, version: &str, flags: &[&str]) {
    server.kill();
    let version = format!("--emulated-version={version}");
    server.set_arguments(&[&[version.as_str()][..], flags].concat());
    server.run();
}

/// Runs a test on a new server of each release, and tells it whether that is 1.38.
fn with_each_release(flags: &[&str], test: impl Fn(&Server, bool)) {
    for (version, is_new) in [("1.37", false), ("1.38", true)] {
        let mut server = Server::prepare();
        restart(&mut server, version, flags);
        test(&server, is_new);
    }
}

fn patch(server: &Server, path: &str, body: &Value) -> Reply {
    let content_type = "application/strategic-merge-patch+json";
    send(server.port(), "PATCH", path, content_type, body.to_string().as_bytes()).expect("an answer")
}

/// Asserts a success if `refusal` is `None`, and otherwise a message that contains it.
#[track_caller]
fn expect(reply: Reply, refusal: Option<&str>) {
    let Some(refusal) = refusal else { return assert!(reply.status < 300, "{}", reply.text()) };
    assert!(reply.json()["message"].as_str().is_some_and(|message| message.contains(refusal)), "{}", reply.text());
}

fn container(name: &str, resources: Value) -> Value {
    json!({"name": name, "image": "i", "resources": resources})
}

fn pod(spec: Value) -> Value {
    json!({"metadata": {"name": "p"}, "spec": spec})
}

fn try_pod(server: &Server, spec: Value) -> Reply {
    server.request("POST", &format!("{PODS}?dryRun=All"), Some(&pod(spec)))
}

fn claim(storage: &str) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": storage}}});
    json!({"metadata": {"name": "c"}, "spec": spec})
}

#[test]
fn amounts_are_checked_exactly() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let limited =
            |limits: Value| try_pod(server, json!({"containers": [container("a", json!({"limits": limits}))]}));
        expect(limited(json!({"a.test/gpu": "9223372036854775807"})), None);
        expect(limited(json!({"a.test/gpu": "9223372036854776"})), (!is_new).then_some("must be an integer"));
        expect(limited(json!({"cpu": "1e4294967297"})), is_new.then_some("quantity is out of range"));
        expect(limited(json!({"cpu": "1e2147483648"})), is_new.then_some("unable to parse quantity's suffix"));
        let pages = json!({"cpu": "1", "hugepages-2Mi": "18446744073709551616"});
        expect(limited(pages), is_new.then_some("is not positive integer multiple of hugepages-2Mi"));

        server.made(&format!("{CORE}/persistentvolumeclaims"), claim("1Gi"));
        for (storage, before, after) in [
            ("-1", Some("Invalid value: -1: must be a valid"), Some(r#"Invalid value: "-1": must be a valid"#)),
            ("-1e30", None, Some(r#"Invalid value: "-1e30": must be a valid"#)),
            ("9223372036854775808", Some("must be a valid resource quantity"), None),
        ] {
            let status = json!({"status": {"capacity": {"storage": storage}}});
            let reply = patch(server, &format!("{CORE}/persistentvolumeclaims/c/status"), &status);
            expect(reply, if is_new { after } else { before });
        }
    });
}

#[test]
fn quota_keeps_what_an_earlier_release_accepted() {
    let path = format!("{CORE}/resourcequotas/q");
    // Its thousandths wrap to a multiple of 1,000 in 1.37.
    let fraction = json!({"pods": "18446744073709551616m"});
    let quota = |name: &str, hard: &Value| json!({"metadata": {"name": name}, "spec": {"hard": hard}});
    let mut server = Server::prepare();
    restart(&mut server, "1.37", &[]);
    server.made(&format!("{CORE}/resourcequotas"), quota("q", &fraction));
    server.made(&format!("{CORE}/resourcequotas"), quota("wrapped", &json!({"cpu": "1e4294967296"})));

    restart(&mut server, "1.38", &[]);
    let not_whole = Some("must be an integer");
    expect(server.request("POST", &format!("{CORE}/resourcequotas"), Some(&quota("new", &fraction))), not_whole);
    expect(patch(&server, &path, &json!({"spec": {"hard": {"secrets": "1"}}})), None);
    expect(patch(&server, &path, &json!({"spec": {"hard": {"pods": "1500m"}}})), not_whole);
    expect(patch(&server, &format!("{path}/status"), &json!({"status": {"hard": fraction}})), None);
    expect(patch(&server, &format!("{path}/status"), &json!({"status": {"used": fraction}})), not_whole);

    expect(server.request("GET", &format!("{CORE}/resourcequotas"), None), None);
    expect(
        patch(&server, &format!("{CORE}/resourcequotas/wrapped"), &json!({"metadata": {"labels": {"a": "b"}}})),
        None,
    );
}

#[test]
fn limit_range_spares_unchanged_amounts() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let sized = |cpu: &str, memory: &str| json!({"containers": [container("a", json!({"requests": {"cpu": cpu, "memory": memory}}))]});
        server.made(PODS, pod(sized("500m", "1Mi")));
        server.made(&format!("{CORE}/persistentvolumeclaims"), claim("1Mi"));
        let limits = json!([
            {"type": "Container", "min": {"cpu": "1", "memory": "1Mi"}},
            {"type": "Pod", "min": {"cpu": "1"}},
            {"type": "PersistentVolumeClaim", "min": {"storage": "1Gi"}},
        ]);
        server.made(&format!("{CORE}/limitranges"), json!({"metadata": {"name": "l"}, "spec": {"limits": limits}}));

        let too_low = "minimum cpu usage per Container is 1";
        let resize = |spec: Value| patch(server, &format!("{PODS}/p/resize"), &json!({"spec": spec}));
        expect(resize(sized("500m", "2Mi")), (!is_new).then_some(too_low));
        expect(resize(sized("600m", "2Mi")), Some(too_low));

        let labels = json!({"metadata": {"labels": {"a": "b"}}});
        let labeled = patch(server, &format!("{CORE}/persistentvolumeclaims/c"), &labels);
        expect(labeled, (!is_new).then_some("minimum storage usage"));
    });
}

#[test]
fn limit_range_ratio_is_exact() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let limits = json!([{"type": "Container", "maxLimitRequestRatio": {"memory": "2"}}]);
        server.made(&format!("{CORE}/limitranges"), json!({"metadata": {"name": "l"}, "spec": {"limits": limits}}));
        for (limit, is_above) in [("2E", false), ("2000000000000000001", true)] {
            let resources = json!({"requests": {"memory": "1E"}, "limits": {"memory": limit}});
            let reply = try_pod(server, json!({"containers": [container("a", resources)]}));
            expect(reply, (is_new && is_above).then_some("but provided ratio is 2.000000"));
        }
    });
}

#[test]
fn pod_level_amount_stands_only_for_its_resource() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let hard = json!({"requests.cpu": "2", "requests.memory": "2Gi"});
        server.made(&format!("{CORE}/resourcequotas"), json!({"metadata": {"name": "q"}, "spec": {"hard": hard}}));
        let status = json!({"status": {"hard": hard, "used": {"requests.cpu": "0", "requests.memory": "0"}}});
        expect(patch(server, &format!("{CORE}/resourcequotas/q/status"), &status), None);

        let with = |resources: Value| {
            try_pod(server, json!({"resources": {"requests": {"cpu": "1"}}, "containers": [container("a", resources)]}))
        };
        expect(with(json!({})), is_new.then_some("must specify requests.memory for: a"));
        expect(with(json!({"requests": {"memory": "1Gi"}})), None);
    });
}

#[test]
fn resize_of_limits_needs_no_capacity() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let node = json!({"metadata": {"name": "n"}, "status": {"allocatable": {"cpu": "1"}}});
        server.made("/api/v1/nodes", node);
        let sized = |request: &str, limit: &str| {
            let resources = json!({"requests": {"cpu": request}, "limits": {"cpu": limit}});
            json!({"nodeName": "n", "containers": [container("a", resources)]})
        };
        server.made(PODS, pod(sized("2", "4")));

        let too_large = "node didn't have enough allocatable resources";
        let resize = |spec: Value| patch(server, &format!("{PODS}/p/resize"), &json!({"spec": spec}));
        expect(resize(sized("2", "5")), (!is_new).then_some(too_large));
        expect(resize(sized("3", "5")), Some(too_large));
    });
}

#[test]
fn empty_runtime_class_is_left_to_validation() {
    with_each_release(&[WITHOUT_ACCOUNTS], |server, is_new| {
        let reply = try_pod(server, json!({"runtimeClassName": "", "containers": [container("a", json!({}))]}));
        assert_eq!(reply.status, if is_new { 422 } else { 500 }, "{}", reply.text());
    });
}

#[test]
fn account_must_list_every_mounted_secret() {
    with_each_release(&[], |server, is_new| {
        let metadata = json!({"name": "s", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}});
        server.made(&format!("{CORE}/serviceaccounts"), json!({"metadata": metadata, "secrets": [{"name": "listed"}]}));
        let projecting = |secrets: &[&str]| {
            let sources: Vec<Value> = secrets.iter().map(|name| json!({"secret": {"name": name}})).collect();
            let volumes = json!([{"name": "v", "projected": {"sources": sources}}]);
            json!({"serviceAccountName": "s", "containers": [container("a", json!({}))], "volumes": volumes})
        };
        let unlisted = r#"pod references secrets ["x" "y"] which are not allowed because service account s does not"#;
        expect(try_pod(server, projecting(&["y", "listed", "x"])), is_new.then_some(unlisted));

        server.made(PODS, pod(projecting(&["listed"])));
        let added = json!([{"name": "e", "image": "i", "envFrom": [{"secretRef": {"name": "x"}}]}]);
        let spec = json!({"spec": {"ephemeralContainers": added}});
        let reply = patch(server, &format!("{PODS}/p/ephemeralcontainers"), &spec);
        assert_eq!(reply.status, if is_new { 403 } else { 500 }, "{}", reply.text());
    });
}

#[test]
fn granted_audience_needs_no_volume() {
    for (version, is_new) in [("1.37", false), ("1.38", true)] {
        let mut server = Server::prepare();
        server.add_tokens("kubelet,system:node:n,n,system:nodes\n");
        restart(&mut server, version, &["--enable-admission-plugins=NodeRestriction"]);

        let rbac = "/apis/rbac.authorization.k8s.io/v1";
        let rules = json!([
            {"apiGroups": [""], "resources": ["serviceaccounts/token"], "verbs": ["create"]},
            {"apiGroups": [""], "resources": ["granted"], "verbs": ["request-serviceaccounts-token-audience"]},
        ]);
        server.made(&format!("{rbac}/clusterroles"), json!({"metadata": {"name": "r"}, "rules": rules}));
        let binding = json!({
            "metadata": {"name": "r"}, "roleRef": {"kind": "ClusterRole", "name": "r"},
            "subjects": [{"kind": "Group", "name": "system:nodes"}],
        });
        server.made(&format!("{rbac}/clusterrolebindings"), binding);
        server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}}));
        server.made(&format!("{CORE}/serviceaccounts"), json!({"metadata": {"name": "s"}}));
        let spec = json!({
            "nodeName": "n", "serviceAccountName": "s", "containers": [container("a", json!({}))],
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "missing"}}],
        });
        let uid = server.made(PODS, pod(spec))["metadata"]["uid"].clone();

        for (audience, is_granted) in [("granted", true), ("other", false)] {
            let bound = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid});
            let request = json!({"spec": {"audiences": [audience], "boundObjectRef": bound}});
            let reply = server.ask("kubelet", "POST", &format!("{CORE}/serviceaccounts/s/token"), Some(&request));
            expect(reply, if is_new && is_granted { None } else { Some("error validating audience") });
        }
    }
}

#[test]
fn conditions_enforcer_is_known_by_name() {
    let flag = "--enable-admission-plugins=AuthorizationConditionsEnforcer";
    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.37", flag]);
    assert!(server.run_in_vain().contains(r#"plugin "AuthorizationConditionsEnforcer" is unknown"#));
    restart(&mut server, "1.38", &[flag]);
    server.made(&format!("{CORE}/configmaps"), json!({"metadata": {"name": "c"}}));
}
