//! Local ports, and `run-as`. The Services' addresses are on the loopback interface, so that no mistake leaves it.

use std::{fs, process::Stdio};

use integration_tests::{Webhook, binary, isolated};

use super::*;
use crate::kube_rs;

const FLAGS: [&str; 2] = ["--simulate-nodes=1", "--service-cluster-ip-range=127.77.0.0/24"];
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Installs a Deployment, and a Service of it that admits the ConfigMaps of [`admission`].
fn install(server: &Server, mut spec: Value) -> Webhook {
    let (webhook, labels) = (kube_rs::allowing(&["op.default.svc"]), json!({"app": "op"}));
    spec["containers"][0]["ports"] = json!([{"name": "hook", "containerPort": 9443}]);
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    server.made("/apis/apps/v1/namespaces/default/deployments", json!({"metadata": {"name": "op"}, "spec": spec}));
    let spec = json!({"selector": labels, "ports": [{"port": 443, "targetPort": "hook"}]});
    server.made(&format!("{CORE}/services"), json!({"metadata": {"name": "op"}, "spec": spec}));
    let hook = json!({
        "name": "op.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "objectSelector": {"matchLabels": labels},
        "clientConfig": {"service": {"namespace": "default", "name": "op"}, "caBundle": webhook.bundle()},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE"]}],
    });
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    server.made(configurations, json!({"metadata": {"name": "op"}, "webhooks": [hook]}));
    webhook
}

/// Waits until the answer to a request that needs the webhook has a text.
fn admission(server: &Server, expected: &str) {
    let map = json!({"metadata": {"generateName": "admitted", "labels": {"app": "op"}}});
    server.in_the_end(expected, || server.request("POST", MAPS, Some(&map)).text().contains(expected));
}

#[test]
fn services_lead_only_to_local_ports() {
    let mut server = server(&FLAGS);
    let (webhook, service) = (install(&server, asking("1")), format!("{CORE}/services/op"));
    admission(
        &server,
        "port 443 of service default/op is simulated (--simulate-nodes) and leads to no process; run the",
    );
    annotate(&server, &service, "local-ports", Some("443=127.0.0.2:1"));
    admission(&server, "and not a list such as");
    let impostor = Webhook::start(&["127.0.0.1"], |_| unreachable!("its certificate is refused"));
    annotate(&server, &service, "local-ports", Some(&format!("443={}", impostor.port())));
    admission(&server, "x509");
    annotate(&server, &service, "local-ports", Some(&format!("443={}", webhook.port())));
    admission(&server, "admitted");
    assert_eq!(webhook.calls(), 1);

    let proxy = format!("{CORE}/services/https:op:443/proxy/livez");
    let lead_to_itself =
        |server: &Server| annotate(server, &service, "local-ports", Some(&format!("443={}", server.port())));
    lead_to_itself(&server);
    assert_eq!(server.request("GET", &proxy, None).text(), "ok");
    server.kill();
    server.set_arguments(&FLAGS[1..]);
    server.run();
    lead_to_itself(&server);
    server.in_the_end("it is refused", || server.request("GET", &proxy, None).text().contains("is simulated"));
}

#[test]
fn program_takes_the_place_of_a_pod() {
    let server = &server(&FLAGS);
    server.made(&format!("{CORE}/secrets"), json!({"metadata": {"name": "tls"}, "stringData": {"key": "old"}}));
    let env = json!([{"name": "NS", "valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}}},
        {"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
        {"name": "ALL", "value": "$(NS) $(CPUS) $(TLS_key) $$(NS) $(NONE)"}]);
    let container = json!({"name": "c", "image": "i", "env": env,
        "envFrom": [{"prefix": "TLS_", "secretRef": {"name": "tls"}}],
        "volumeMounts": [{"name": "tls", "mountPath": "/certs"}], "readinessProbe": {"tcpSocket": {"port": "hook"}}});
    let webhook = install(
        server,
        json!({"containers": [container], "volumes": [{"name": "tls", "secret": {"secretName": "tls"}}]}),
    );
    let script = r#"rm -f root; ln -s "$0" root; cp "$KUBECONFIG" config; echo "$ALL $1" >> starts
        until [ -e "$0/certs/quit" ]; do sleep 0.1; done; exit 7"#;
    let mut program = isolated(binary())
        .args(["run-as", "deploy/op", "-n", "default", &format!("--local-port=9443={}", webhook.port())])
        .args(["--", "sh", "-c", script, "$(POD_ROOT)", "-n=$(NS),$(TLS_key),$$(NS),$$,$(HOSTNAME)"])
        .env("KUBECONFIG", server.data().join("admin.kubeconfig"))
        .current_dir(server.dir())
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("started");
    let read = |name: &str| fs::read_to_string(server.dir().join(name)).unwrap_or_default();
    server.in_the_end("it starts", || {
        read("starts") == "default 64 old $(NS) $(NONE) -n=default,old,$$(NS),$$,$(HOSTNAME)\n"
    });
    admission(server, "admitted");
    let config: Value = serde_json::from_str(&read("config")).expect("JSON");
    let refused = server.ask(config["users"][0]["user"]["token"].as_str().expect("a token"), "GET", NODES, None);
    assert!(refused.text().contains("system:serviceaccount:default:default"), "{}", refused.text());

    patch(server, &format!("{CORE}/secrets/tls"), json!({"stringData": {"key": "new"}}));
    server.in_the_end("the file follows", || read("root/certs/key") == "new");
    delete(server, PODS);
    server.in_the_end("it starts again", || read("starts").contains("64 new"));
    admission(server, "admitted");
    patch(server, &format!("{CORE}/secrets/tls"), json!({"stringData": {"quit": "now"}}));
    assert_eq!(program.wait().expect("ended").code(), Some(7));
    admission(server, "has no ready endpoint");
    assert!(!server.dir().join("root").exists());
}

#[test]
fn variables_are_those_of_a_kubelet() {
    let server = &server(&FLAGS);
    server.made(MAPS, json!({"metadata": {"name": "c"}, "data": {"TEXT": "a"}, "binaryData": {"BINARY": "AA=="}}));
    let env = json!([{"name": "KEY", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "BINARY", "optional": true}}},
        {"name": "API", "value": "$(KUBERNETES_SERVICE_PORT) $(OP_SERVICE_PORT) $(OP_PORT_443_TCP_PROTO)"}]);
    let container = json!({"name": "c", "image": "i", "env": env, "envFrom": [{"configMapRef": {"name": "c"}}]});
    let _webhook = install(server, json!({"containers": [container]}));
    let script = "echo $TEXT ${BINARY-no} ${KEY-no} $API ${KUBERNETES_SERVICE_HOST-no} ${OP_PORT%.*} $OP_SERVICE_HOST";
    let output = isolated(binary())
        .args(["run-as", "deploy/op", "--", "sh", "-c", script])
        .env("KUBECONFIG", server.data().join("admin.kubeconfig"))
        .env("OP_SERVICE_HOST", "own")
        .stdin(Stdio::null())
        .output()
        .expect("it runs");
    let expected = format!("a no no {} 443 tcp no tcp://127.77.0 own\n", server.port());
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
}

/// Like `go run`, the outer shell ends at SIGTERM, and does not pass it on.
#[test]
#[ignore = "needs ps"]
fn descendants_end_gracefully() {
    let server = &server(&FLAGS);
    let _webhook = install(server, asking("1"));
    let operator = "trap 'sleep 0.3; echo end >> log; exit' TERM; echo start >> log
        until [ -e quit ] || [ ! -e log ]; do sleep 0.1; done";
    let on_terminal = "import os, sys; own, its = os.openpty(); os.set_inheritable(own, True); os.dup2(its, 0); \
        os.execv(sys.argv[1], sys.argv[1:])";
    for launcher in [&["env"][..], &["python3", "-c", on_terminal]] {
        let directory = server.dir().join(launcher[0]);
        fs::create_dir(&directory).expect("made");
        let mut program = isolated(launcher[0])
            .args(&launcher[1..])
            .arg(binary())
            .args(["run-as", "deploy/op", "--", "sh", "-c", r#"sh -c "$0"; exit"#, operator])
            .env("KUBECONFIG", server.data().join("admin.kubeconfig"))
            .current_dir(&directory)
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("started");
        let log = || fs::read_to_string(directory.join("log")).unwrap_or_default();
        server.in_the_end("it starts", || log() == "start\n");
        delete(server, PODS);
        server.in_the_end("it ends before it starts again", || log() == "start\nend\nstart\n");
        fs::write(directory.join("quit"), "").expect("written");
        assert!(program.wait().expect("ended").success());
    }
}

/// Runs a script in the place of the Deployment, with `temporary` as its working and its temporary directory. Returns
/// standard output and standard error.
fn run_script(server: &Server, temporary: &str, flags: &[&str], script: &str) -> [String; 2] {
    let mut command = isolated(binary());
    command.args(["run-as", "deploy/op"]).args(flags).args(["--", "sh", "-ec", script]);
    command.env("KUBECONFIG", server.data().join("admin.kubeconfig")).env("TMPDIR", temporary);
    let output = command.current_dir(temporary).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

#[test]
#[ignore = "needs user namespaces"]
fn volumes_hide_the_machines_files() {
    let (server, top) = (&server(&FLAGS), tempfile::tempdir().expect("a directory"));
    let at = |name: &str| format!("{}/{name}", top.path().display());
    let covered = ["empty", "empty/nested", "host", "nfs", "part", "map", "dots", "run", "tmp"];
    for name in covered.into_iter().chain(["free"]) {
        fs::create_dir(at(name)).and_then(|()| fs::write(at(&format!("{name}/own")), "own")).expect("written");
    }
    fs::write(at("file"), "own").and_then(|()| std::os::unix::fs::symlink("run", at("link"))).expect("written");
    server.made(MAPS, json!({"metadata": {"name": "map"}, "data": {"key": "given"}}));
    let volumes = json!([{"name": "empty", "emptyDir": {}}, {"name": "host", "hostPath": {"path": at("host")}},
        {"name": "nfs", "nfs": {"server": "localhost", "path": "/"}}, {"name": "map", "configMap": {"name": "map"}}]);
    let mounts = [
        ("empty", "empty", ""),
        ("map", "empty/nested", ""),
        ("host", "host", ""),
        ("nfs", "nfs", ""),
        ("empty", "part", "a/b"),
        ("map", "map", ""),
        ("map", "file", "key"),
        ("empty", "free/../dots", ""),
        ("empty", "run", ""),
        ("map", "link/inner", ""),
        ("empty", "tmp", ""),
    ]
    .map(|(name, path, part)| json!({"name": name, "mountPath": at(path), "subPath": part}));
    let env = json!([{"name": "TOP", "value": at("")}, {"name": "DATA", "value": at("host")}]);
    let container = json!({"name": "c", "image": "i", "env": env, "volumeMounts": mounts});
    let _webhook = install(server, json!({"containers": [container], "volumes": volumes}));

    let script = format!(
        r#"test -e own; test -s "$KUBECONFIG"; touch "$TMPDIR/a"; test ! -s "$POD_ROOT/../skeleton/$TOP/free/own"
        cd "$TOP"; ls -A tmp; find {} -name own; cat file empty/nested/key link/inner/key; touch empty/new"#,
        covered.join(" ")
    );
    for temporary in ["free", "tmp"] {
        assert_eq!(run_script(server, &at(temporary), &["--mount"], &script)[0], "givengivengiven");
    }
    assert!(!top.path().join("empty/new").exists() && !top.path().join("run/inner").exists());
    let [listed, warnings] = run_script(server, &at("free"), &[], r#"ls "$DATA""#);
    assert!(listed.is_empty() && warnings.contains("not the volume host"), "{listed} {warnings}");
    for mode in ["--mount", "--mount=false"] {
        assert_eq!(run_script(server, &at("free"), &[mode, "--host-volume=host"], r#"ls "$DATA""#)[0], "own\n");
    }
}

#[test]
fn program_starts_without_access_to_services() {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(&FLAGS);
    server.add_tokens("anntoken,ann,ann\n");
    server.run();
    until(&server, &format!("{CORE}/serviceaccounts/default"), "/kind", "ServiceAccount");
    let _webhook = install(&server, json!({"containers": [{"name": "c", "image": "i"}]}));
    let resources = "pods pods/status deployments replicasets serviceaccounts serviceaccounts/token secrets configmaps \
                     nodes endpointslices events leases";
    let rule = json!({"apiGroups": ["*"], "verbs": ["*"], "resources": Vec::from_iter(resources.split(' '))});
    server.made(&format!("{RBAC}/clusterroles"), json!({"metadata": {"name": "ann"}, "rules": [rule]}));
    let binding = json!({"metadata": {"name": "ann"}, "subjects": [{"kind": "User", "name": "ann"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "ann"}});
    server.made(&format!("{RBAC}/clusterrolebindings"), binding);
    server.in_the_end("the role applies", || server.ask("anntoken", "GET", PODS, None).status == 200);
    assert_eq!(server.ask("anntoken", "GET", &format!("{CORE}/services"), None).status, 403);

    let cluster = json!({"server": format!("https://127.0.0.1:{}", server.port()), "insecure-skip-tls-verify": true});
    let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
        "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "c", "user": {"token": "anntoken"}}]});
    let file = server.dir().join("ann.kubeconfig");
    fs::write(&file, config.to_string()).expect("written");
    let output = isolated(binary())
        .args(["run-as", "deploy/op", "--", "sh", "-c", "echo ${OP_SERVICE_PORT-unset}"])
        .env("KUBECONFIG", file)
        .stdin(Stdio::null())
        .output()
        .expect("it runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "unset\n", "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("gets no variables"), "{output:?}");
}
