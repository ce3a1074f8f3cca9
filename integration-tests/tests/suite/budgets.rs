//! A namespace's budget of stored bytes.

use integration_tests::{Etcd, Reply, Server, binary, crd, isolated, raw, send};
use serde_json::{Value, json};

const KEY: &str = "kube-apiserver/max-stored-bytes";
const NAMESPACES: &str = "/api/v1/namespaces";
const TEAM: &str = "/api/v1/namespaces/team";
const MAPS: &str = "/api/v1/namespaces/team/configmaps";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/team/widgets";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SNAPSHOT: &str = "/debug/storage/snapshot";

fn namespace(name: &str, budget: Option<&str>) -> Value {
    let annotations = budget.map_or(json!({}), |budget| json!({KEY: budget}));
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "annotations": annotations}})
}

fn with_budget(arguments: &[&str], budget: &str) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server.made(NAMESPACES, namespace("team", Some(budget)));
    server
}

fn patch(server: &Server, path: &str, body: Value) -> Reply {
    server.request("PATCH", path, Some(&body))
}

fn set_budget(server: &Server, budget: Value) -> Reply {
    patch(server, TEAM, json!({"metadata": {"annotations": {KEY: budget}}}))
}

fn padded(name: &str, bytes: usize) -> Value {
    json!({"metadata": {"name": name, "annotations": {"pad": "x".repeat(bytes)}}})
}

fn create(server: &Server, path: &str, name: &str, bytes: usize) -> Reply {
    server.request("POST", path, Some(&padded(name, bytes)))
}

fn report(server: &Server) -> Value {
    server.request("GET", "/debug/status", None).json()
}

/// Returns the team's number of objects and bytes.
fn usage(server: &Server) -> [u64; 2] {
    let report = report(server);
    let team = report["largestNamespaces"].as_array().expect("a list").iter().find(|it| it["name"] == "team");
    ["objects", "bytes"].map(|field| team.map_or(0, |team| team[field].as_u64().expect("a number")))
}

fn define_widgets(server: &Server) {
    let mut version = crd::version("v1", true, json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    version["subresources"] = json!({"status": {}});
    server.made(crd::PATH, crd::definition("widgets.example.com", "Widget", "Namespaced", &[version]));
    server.in_the_end("served", || server.request("GET", WIDGETS, None).status == 200);
}

/// Returns collections whose keys have each shape, with an object of about 10 kB.
fn kinds(name: &str) -> [(String, Value); 5] {
    let with = |more: Value| {
        let mut object = padded(name, 10_000);
        object.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
        object
    };
    [
        (MAPS.to_owned(), with(json!({}))),
        (format!("{TEAM}/endpoints"), with(json!({}))),
        (format!("{TEAM}/services"), with(json!({"spec": {"ports": [{"port": 80}]}}))),
        (format!("{TEAM}/events"), with(json!({"involvedObject": {"namespace": "team"}}))),
        (WIDGETS.to_owned(), with(json!({"apiVersion": "example.com/v1", "kind": "Widget"}))),
    ]
}

#[test]
fn growth_of_every_kind_is_refused() {
    let server = with_budget(&[], "60Ki");
    define_widgets(&server);
    for (path, object) in kinds("first") {
        server.made(&path, object);
    }
    let [objects, used] = usage(&server);
    assert!(objects == 5 && (50_000..60 << 10).contains(&used), "{objects} {used}");
    for (path, object) in kinds("second") {
        for query in ["", "?dryRun=All"] {
            let refused = server.request("POST", &format!("{path}{query}"), Some(&object));
            assert_eq!(refused.status, 403, "{path}: {}", refused.text());
            assert!(refused.text().contains(&format!("used: {used}, limited: 61440")), "{}", refused.text());
            assert_eq!(patch(&server, &format!("{path}/first{query}"), padded("first", 30_000)).status, 403, "{path}");
        }
    }
    let status =
        |bytes| patch(&server, &format!("{WIDGETS}/first/status"), json!({"status": {"a": "x".repeat(bytes)}}));
    assert_eq!(status(20_000).status, 403);
    assert_eq!(create(&server, MAPS, "first", 20_000).status, 409);
    assert_eq!(create(&server, &format!("{NAMESPACES}/default/configmaps"), "other", 100_000).status, 201);
    assert_eq!(usage(&server), [objects, used]);

    assert_eq!(set_budget(&server, json!("0")).status, 200);
    assert_eq!([create(&server, MAPS, "tiny", 0).status, status(3000).status], [403, 200]);
    let rewrite = json!({"metadata": {"annotations": {"pad": "y".repeat(10_000)}}});
    assert_eq!(patch(&server, &format!("{MAPS}/first"), rewrite).status, 200);
    assert_eq!(set_budget(&server, Value::Null).status, 200);
    assert_eq!(create(&server, MAPS, "large", 200_000).status, 201);
}

#[test]
fn bindings_and_evictions_follow_the_rule() {
    let server = with_budget(&["--disable-admission-plugins=ServiceAccount"], "1Mi");
    let pods = format!("{TEAM}/pods");
    server.made(&pods, json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}));
    set_budget(&server, json!("0"));
    let bind = |bytes| {
        let mut binding = padded("p", bytes);
        binding["target"] = json!({"name": "node"});
        server.request("POST", &format!("{pods}/p/binding"), Some(&binding)).status
    };
    assert_eq!([bind(20_000), bind(0)], [403, 201]);
    server.made(
        &format!("{pods}/p/eviction"),
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}}),
    );
}

#[test]
fn usage_follows_writes_restarts_and_restores() {
    let mut server = with_budget(&[], "200Ki");
    let (mut seed, mut sizes, mut refused) = (7_u64, [None; 8], 0);
    let mut saved = None;
    for step in 0..90 {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let (slot, bytes) = ((seed >> 33) as usize % 8, (seed >> 40) as usize % 9 * 10_000);
        let (name, path) = (format!("m{slot}"), format!("{MAPS}/m{slot}"));
        let reply = match sizes[slot] {
            None => create(&server, MAPS, &name, bytes),
            Some(_) if bytes == 0 => server.request("DELETE", &path, None),
            Some(_) => patch(&server, &path, padded(&name, bytes)),
        };
        let wanted = sizes.iter().flatten().sum::<usize>() - sizes[slot].unwrap_or(0) + bytes;
        if reply.status == 403 {
            refused += 1;
            assert!(wanted >= 200_000, "{step}: {}", reply.text());
        } else {
            assert!(reply.status < 300 && wanted <= 200_000, "{step}: {wanted} {}", reply.text());
            sizes[slot] = if bytes == 0 && sizes[slot].is_some() { None } else { Some(bytes) };
        }
        match step {
            20 => saved = Some((server.request("GET", SNAPSHOT, None).body, sizes, usage(&server))),
            40 => {
                let before = usage(&server);
                server.kill();
                server.run();
                assert_eq!(create(&server, MAPS, "large", 210_000).status, 403);
                assert_eq!(usage(&server), before);
            }
            60 => {
                let (snapshot, then, used) = saved.take().expect("saved");
                set_budget(&server, json!("1Gi"));
                let restored = send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot);
                assert_eq!(restored.expect("an answer").status, 200);
                assert_eq!(usage(&server), used);
                sizes = then;
            }
            _ => {}
        }
    }
    let ([objects, used], padding) = (usage(&server), sizes.iter().flatten().sum::<usize>() as u64);
    assert_eq!(objects, sizes.iter().flatten().count() as u64);
    assert!((padding..padding + 1000 * objects).contains(&used) && refused > 5, "{used} {padding} {refused}");
}

#[test]
fn small_updates_end_and_the_namespace_can_be_deleted() {
    let server = with_budget(&["--controllers=*"], "1Mi");
    for number in 0..8 {
        server.made(MAPS, json!({"metadata": {"name": format!("m{number}"), "finalizers": ["a.test/a", "a.test/b"]}}));
    }
    set_budget(&server, json!("1Ki"));
    let grow = |step: usize| {
        let body = json!({"data": {format!("k{step}"): "x".repeat(3800)}});
        patch(&server, &format!("{MAPS}/m{}", step % 8), body).status
    };
    let passed = (0..400).take_while(|step| grow(*step) == 200).count();
    assert!((250..280).contains(&passed), "{passed}");
    patch(&server, TEAM, json!({"metadata": {"labels": {"a": "b"}}}));
    assert_eq!(grow(passed), 403);

    assert_eq!(server.request("DELETE", TEAM, None).status, 200);
    for number in 0..8 {
        let path = format!("{MAPS}/m{number}");
        assert_eq!(server.request("DELETE", &path, None).status, 200);
        let release = json!({"metadata": {"finalizers": ["a.test/a"]}, "data": {"note": "x".repeat(3900)}});
        assert_eq!(patch(&server, &path, release).status, 200);
        assert_eq!(patch(&server, &path, json!({"metadata": {"finalizers": null}})).status, 200);
    }
    server.in_the_end("deleted", || server.request("GET", TEAM, None).status == 404);
    assert_eq!(usage(&server), [0, 0]);
}

fn as_bob(server: &Server, method: &str, path: &str, media: &str, body: &Value) -> Reply {
    let body = body.to_string();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer bobtoken\r\nConnection: close\r\n\
         Content-Type: application/{media}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    raw(server.port(), request.as_bytes()).expect("an answer")
}

/// Gives bob a rule for namespaces, through a binding in a collection.
fn grant(server: &Server, bindings: &str, name: &str, mut rule: Value) {
    rule["apiGroups"] = json!([""]);
    rule["resources"] = json!(["namespaces", "namespaces/status", "namespaces/finalize"]);
    server.made(&format!("{RBAC}/clusterroles"), json!({"metadata": {"name": name}, "rules": [rule]}));
    let binding = json!({"metadata": {"name": name}, "subjects": [{"kind": "User", "name": "bob"}],
        "roleRef": {"kind": "ClusterRole", "name": name}});
    server.made(&format!("{RBAC}/{bindings}"), binding);
}

#[test]
fn only_cluster_wide_updaters_change_it() {
    let server = with_budget(&[], "1Mi");
    grant(&server, "namespaces/team/rolebindings", "bound", json!({"verbs": ["*"]}));
    grant(&server, "clusterrolebindings", "named", json!({"verbs": ["*"], "resourceNames": ["team"]}));
    grant(&server, "clusterrolebindings", "creator", json!({"verbs": ["create"]}));
    let ask = |budget: Option<&str>| {
        let (whole, merged) = (namespace("team", budget), json!({"metadata": {"annotations": {KEY: budget}}}));
        let steps = json!([{"op": "add", "path": "/metadata/annotations", "value": whole["metadata"]["annotations"]}]);
        let mut replies = vec![as_bob(&server, "PUT", &format!("{TEAM}/finalize"), "json", &whole)];
        for path in [TEAM.to_owned(), format!("{TEAM}/status")] {
            replies.push(as_bob(&server, "PUT", &path, "json", &whole));
            replies.push(as_bob(&server, "PATCH", &path, "merge-patch+json", &merged));
            replies.push(as_bob(&server, "PATCH", &path, "strategic-merge-patch+json", &merged));
            replies.push(as_bob(&server, "PATCH", &path, "json-patch+json", &steps));
        }
        if budget.is_some() {
            let path = format!("{TEAM}?fieldManager=bob&force=true");
            replies.push(as_bob(&server, "PATCH", &path, "apply-patch+yaml", &whole));
        }
        replies
    };
    for reply in ask(Some("1Mi")) {
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    let made = |name, budget| as_bob(&server, "POST", NAMESPACES, "json", &namespace(name, budget));
    for reply in ask(Some("1Gi")).into_iter().chain(ask(None)).chain([made("own", Some("1Gi"))]) {
        assert!(reply.status == 403 && reply.text().contains("cluster-wide"), "{}", reply.text());
    }
    assert_eq!(made("own", None).status, 201);

    let expression = format!("Object{{metadata: Object.metadata{{annotations: {{'{KEY}': '5Mi'}}}}}}");
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "resources": ["namespaces"], "operations": ["CREATE"]});
    let policies = "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolic";
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "IfNeeded",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}]});
    server.made(&format!("{policies}ies"), json!({"metadata": {"name": "p"}, "spec": spec}));
    server.made(&format!("{policies}ybindings"), json!({"metadata": {"name": "p"}, "spec": {"policyName": "p"}}));
    server.in_the_end("a policy gives a budget", || {
        let reply = as_bob(&server, "POST", &format!("{NAMESPACES}?dryRun=All"), "json", &namespace("new", None));
        reply.json()["metadata"]["annotations"][KEY] == "5Mi"
    });

    grant(&server, "clusterrolebindings", "updater", json!({"verbs": ["update"]}));
    assert!(ask(Some("1Gi")).iter().all(|reply| reply.status == 200));
}

#[test]
fn malformed_budget_is_refused() {
    let server = with_budget(&[], "1e30");
    assert_eq!(create(&server, MAPS, "a", 1000).status, 201);
    for text in ["", "lots", "-1", "-0.1", "1 Mi", "10MB"] {
        assert_eq!(set_budget(&server, json!(text)).status, 422, "{text}");
        assert_eq!(server.request("POST", NAMESPACES, Some(&namespace("other", Some(text)))).status, 422, "{text}");
    }
}

#[test]
fn status_lists_largest_namespaces() {
    let server = with_budget(&[], "1Mi");
    create(&server, MAPS, "a", 200_000);
    let first = &report(&server)["largestNamespaces"][0];
    assert_eq!([&first["name"], &first["budgetBytes"]], [&json!("team"), &json!(1 << 20)]);
    for format in ["text", "html"] {
        let mut command = isolated(binary());
        command.args(["status", "-o", format]).env("KUBECONFIG", server.data().join("admin.kubeconfig"));
        let printed = String::from_utf8(command.output().expect("it runs").stdout).expect("UTF-8");
        assert!(printed.lines().any(|line| line.contains("team") && line.contains("1.0 MiB")), "{printed}");
    }
}

fn has_budget_problem(server: &Server) -> bool {
    report(server)["problems"].as_array().expect("a list").iter().any(|it| it["kind"] == "NamespaceBudget")
}

#[test]
#[ignore = "needs etcd"]
fn foreign_budgets_are_reported() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let mut stored = namespace("team", Some("lots"));
    stored["metadata"]["uid"] = json!("1");
    etcd.put("/registry/namespaces/team", stored.to_string().as_bytes());
    let flag = format!("--etcd-servers={}", etcd.url());
    server.set_arguments(&[&flag]);
    server.run();
    let refused = set_budget(&server, json!("1Mi"));
    assert!(refused.status == 422 && refused.text().contains("etcd"), "{}", refused.text());
    let labeled = patch(&server, TEAM, json!({"metadata": {"labels": {"a": "b"}}}));
    assert!(labeled.status == 200 && labeled.headers.iter().any(|(name, _)| name == "warning"));
    assert!(has_budget_problem(&server));
    server.terminate();

    let mut migrate = isolated(binary());
    let migrated = migrate.args(["migrate", "--to=embedded", &flag, "--data-dir"]).arg(server.data()).output();
    assert!(migrated.as_ref().is_ok_and(|output| output.status.success()), "{migrated:?}");
    server.set_arguments(&[]);
    server.run();
    assert!(has_budget_problem(&server));
    let refused = create(&server, MAPS, "a", 0);
    assert!(refused.status == 403 && refused.text().contains("no valid quantity"), "{}", refused.text());
    assert_eq!(set_budget(&server, Value::Null).status, 200);
    assert!(create(&server, MAPS, "a", 0).status == 201 && !has_budget_problem(&server));
}
