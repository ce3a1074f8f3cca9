//! The outbound client: proxies from the environment, webhook kubeconfigs, and the trace exporter's variables.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::atomic::{AtomicUsize, Ordering},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Authority, Collector, Etcd, Proxy, Server, Webhook, binary, isolated};
use serde_json::{Value, json};

use crate::kube_rs;

/// A PEM block that is not a certificate or a key.
const SKIPPED: &str = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";

/// Writes a file in the server's directory and returns its path.
fn put(server: &Server, name: &str, content: &str) -> String {
    let path = server.dir().join(name);
    std::fs::write(&path, content).expect("written");
    path.display().to_string()
}

/// Starts a server whose token webhook has this cluster and user.
fn run_with_kubeconfig(server: &mut Server, cluster: &Value, user: &Value) {
    let kubeconfig = json!({
        "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}], "current-context": "x",
    });
    let file = put(server, "kubeconfig", &kubeconfig.to_string());
    let flag = format!("--authentication-token-webhook-config-file={file}");
    server.set_arguments(&[&flag, "--v=6"]);
    server.run();
}

fn authenticated() -> Answer {
    Answer::Json(json!({"status": {"authenticated": true, "user": {"username": "ann"}}}))
}

/// Sends a token that no cache has seen.
fn is_authenticated(server: &Server) -> bool {
    static SENT: AtomicUsize = AtomicUsize::new(0);
    server.ask(&format!("remote-{}", SENT.fetch_add(1, Ordering::Relaxed)), "GET", "/version", None).status == 200
}

#[test]
fn webhook_status_decides_retry() {
    for (head, message, expected) in [("503 X\r\nretry-after: 0", "later", 503), ("400 X", "cannot decide yet: a", 401)]
    {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let body = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": message}).to_string();
        let answer = format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                    if line.is_empty() {
                        (&stream).write_all(answer.as_bytes()).expect("sent");
                    }
                }
            }
        });
        let mut server = Server::prepare();
        run_with_kubeconfig(&mut server, &json!({"server": url}), &json!({}));
        assert_eq!(server.ask("remote", "GET", "/version", None).status, expected, "{message}");
    }
}

#[test]
fn environment_selects_proxy() {
    let webhook = kube_rs::allowing(&["hook.test", "hook.default.svc", "exempt.default.svc", "127.0.0.1"]);
    let port = webhook.port();
    let (proxy, address) = Proxy::serve_tcp(move |_| Some(format!("127.0.0.1:{port}")));
    let mut server = Server::prepare();
    server.set_version("1.36"); // later releases need the Service even with a proxy
    server.set_env("https_proxy", &format!("ann:hunter2@{address}"));
    server.set_env("NO_PROXY", "exempt.default.svc");
    server.run();
    let spec = json!({"type": "ExternalName", "externalName": "localhost"});
    let service = json!({"metadata": {"name": "exempt"}, "spec": spec});
    assert_eq!(server.request("POST", "/api/v1/namespaces/default/services", Some(&service)).status, 201);
    let targets = [
        json!({"url": "https://hook.test"}),
        json!({"url": format!("https://127.0.0.1:{port}")}),
        json!({"service": {"namespace": "default", "name": "hook"}}),
        json!({"service": {"namespace": "default", "name": "exempt", "port": port}}),
    ];
    let hooks = targets.into_iter().enumerate().map(|(index, mut target)| {
        target["caBundle"] = webhook.bundle().into();
        json!({
            "name": format!("h{index}.example.com"), "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": target,
            "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}],
        })
    });
    let configuration = json!({"metadata": {"name": "all"}, "webhooks": hooks.collect::<Vec<_>>()});
    let place = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    assert_eq!(server.request("POST", place, Some(&configuration)).status, 201);
    let made = server.request("POST", "/api/v1/namespaces/default/secrets", Some(&json!({"metadata": {"name": "a"}})));
    assert_eq!((made.status, webhook.calls()), (201, 4), "{}", made.text());
    assert_eq!(proxy.asked(), ["hook.default.svc:443", "hook.test:443"]);
    assert!(!server.log().contains("hunter2"));
}

#[test]
#[ignore = "needs etcd"]
fn etcd_follows_https_proxy() {
    let etcd = Etcd::start();
    let target = etcd.url().replace("http://", "");
    let (proxy, address) = Proxy::serve_tcp(move |_| Some(target.clone()));
    let mut server = Server::prepare();
    server.set_env("HTTPS_PROXY", &address);
    server.set_arguments(&["--etcd-servers=http://etcd.test:2379"]);
    server.run();
    assert!(etcd.get("/registry/namespaces/default").is_some());
    assert_eq!(proxy.asked().first().map(String::as_str), Some("etcd.test:2379"));
}

#[test]
fn kubeconfig_runs_plugin_and_uses_proxy() {
    let clients = Authority::new("clients");
    let webhook = Webhook::serve_mutual(&["hook.test"], &clients, |_, review| match review["spec"]["token"].as_str() {
        Some("stale") => Answer::Raw(401, String::new()),
        _ => authenticated(),
    });
    let (proxy, address) = Proxy::serve_tcp(|address| Some(address.to_owned()));
    let mut server = Server::prepare();
    let (own, version) = (clients.issue("apiserver", &[], &[]), "client.authentication.k8s.io/v1");
    let print = |server: &Server, token: &str| {
        let status = json!({"token": token, "clientCertificateData": own.certificate, "clientKeyData": own.key});
        put(server, "printed", &json!({"apiVersion": version, "kind": "ExecCredential", "status": status}).to_string())
    };
    let target = format!("127.0.0.1:{}", webhook.port());
    let bundle = STANDARD.encode(format!("{SKIPPED}{}", webhook.authority()));
    let cluster = json!({
        "server": format!("https://{target}/review"), "tls-server-name": "hook.test", "disable-compression": true,
        "certificate-authority-data": bundle, "proxy-url": format!("http://{address}"),
    });
    let args = [print(&server, "first-secret")];
    let exec = json!({"apiVersion": version, "command": "cat", "args": args, "interactiveMode": "Never"});
    run_with_kubeconfig(&mut server, &cluster, &json!({"exec": exec, "as": "bob"}));

    assert!(is_authenticated(&server), "{}", server.log());
    assert_eq!((webhook.request_line(), proxy.asked()), ("/review?timeout=30s HTTP/2.0".to_owned(), vec![target]));
    assert_eq!((webhook.header("impersonate-user").as_deref(), webhook.header("accept-encoding")), (Some("bob"), None));
    print(&server, "second-secret");
    assert_eq!(server.ask("stale", "GET", "/version", None).status, 401);
    assert_eq!(webhook.header("authorization").as_deref(), Some("Bearer first-secret"));
    assert!(is_authenticated(&server));
    assert_eq!(webhook.header("authorization").as_deref(), Some("Bearer second-secret"));
    assert!(!server.log().contains("-secret"));
    assert!(server.log().contains("kubeconfig: certificate-authority-data: line 1: PEM block skipped"));
}

#[test]
fn kubeconfig_files_are_followed() {
    let webhook = Webhook::start(&["127.0.0.1"], |_| authenticated());
    let mut server = Server::prepare();
    put(&server, "ca.crt", &format!("{SKIPPED}{}", Authority::new("other").pem()));
    let cluster = json!({"server": format!("https://127.0.0.1:{}", webhook.port()), "certificate-authority": "ca.crt"});
    run_with_kubeconfig(&mut server, &cluster, &json!({"token": "fallback", "tokenFile": "token"}));
    assert!(server.log().contains("ca.crt: line 1: PEM block skipped"), "{}", server.log());
    assert!(!is_authenticated(&server));
    put(&server, "ca.crt", &webhook.authority());
    let presents = |token: &str| is_authenticated(&server) && webhook.header("authorization").as_deref() == Some(token);
    server.in_the_end("the new CA is trusted", || presents("Bearer fallback"));
    put(&server, "token", "new\n");
    server.in_the_end("the token is read", || presents("Bearer new"));
}

#[test]
fn url_password_is_sent_not_logged() {
    let webhook = Webhook::start(&["127.0.0.1"], |_| Answer::Cut);
    let mut server = Server::prepare();
    let url = format!("https://ann:hunter2@127.0.0.1:{}/", webhook.port());
    run_with_kubeconfig(&mut server, &json!({"server": url, "insecure-skip-tls-verify": true}), &json!({"token": "t"}));
    assert!(!is_authenticated(&server));
    assert_eq!(webhook.header("authorization"), Some(format!("Basic {}", STANDARD.encode("ann:hunter2"))));
    let shown = server.log() + &server.request("GET", "/metrics", None).text();
    assert!(shown.contains("because the server's URL has credentials") && !shown.contains("hunter2"));
}

#[test]
fn exporter_follows_environment() {
    let (collector, authority) = Collector::start_tls(&["collector.test"]);
    let port = collector.port();
    let (proxy, address) = Proxy::serve_tcp(move |_| Some(format!("127.0.0.1:{port}")));
    let mut server = Server::prepare();
    let config =
        "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\nsamplingRatePerMillion: 1000000\n";
    server.set_arguments(&[&format!("--tracing-config-file={}", put(&server, "tracing.yaml", config))]);
    let ca_file = put(&server, "collector.crt", &format!("{SKIPPED}{}", Authority::new("other").pem()));
    for (name, value) in [
        ("HTTPS_PROXY", address.as_str()),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "https://collector.test:4317"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", ca_file.as_str()),
        ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=a%20b"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_BSP_SCHEDULE_DELAY", "10"),
        ("OTEL_RESOURCE_ATTRIBUTES", "cluster=one%2C,service.name=other"),
    ] {
        server.set_env(name, value);
    }
    server.run();
    let exports = |done: &dyn Fn() -> bool| server.request("GET", "/api/v1/namespaces", None).status == 200 && done();
    server.in_the_end("the old CA fails", || exports(&|| server.log().contains("failed to export traces")));
    assert!(collector.spans().is_empty() && server.log().contains("collector.crt: line 1: PEM block skipped"));
    put(&server, "collector.crt", &authority);
    server.in_the_end("the new CA is trusted", || exports(&|| !collector.spans().is_empty()));
    let resource = collector.wait(|_| true).resource;
    for (key, value) in [("cluster", "one,"), ("service.name", "apiserver")] {
        assert!(resource.contains(&(key.to_owned(), value.to_owned())), "{resource:?}");
    }
    let call = collector.last_call();
    assert!(call.uri().to_string().starts_with("https://collector.test:4317/"), "{}", call.uri());
    assert!(call.headers()["api-key"] == "a b" && call.headers()["grpc-encoding"] == "gzip");
    assert_eq!(proxy.asked().first().map(String::as_str), Some("collector.test:4317"));
}

#[test]
#[ignore = "needs user namespaces"]
fn one_variable_keeps_system_roots() {
    let catalogue = Webhook::serve(&["127.0.0.1"], |_, _| Answer::Raw(200, r#"{"type": "object"}"#.to_owned()));
    let server = Server::prepare();
    for (directory, authority) in [("system", catalogue.authority()), ("own", Authority::new("own").pem())] {
        std::fs::create_dir(server.dir().join(directory)).expect("made");
        put(&server, &format!("{directory}/ca-certificates.crt"), &authority);
    }
    put(&server, "a.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}");
    let (file, directory) = (("SSL_CERT_FILE", "own/ca-certificates.crt"), ("SSL_CERT_DIR", "own"));
    for (number, (variables, is_trusted)) in
        [(&[file][..], true), (&[directory], true), (&[file, directory], false)].into_iter().enumerate()
    {
        let mut command = isolated("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", r#"mount --bind system /etc/ssl/certs && exec "$@""#]);
        command.arg("sh").arg(binary()).args(["validate", "a.yaml", &format!("--cache=cache{number}")]);
        command.arg(format!("--schema-location=https://127.0.0.1:{}", catalogue.port()));
        command.env_remove(file.0).env_remove(directory.0).envs(variables.iter().copied());
        let output = command.current_dir(server.dir()).output().expect("it runs");
        assert_eq!(output.status.success(), is_trusted, "{variables:?}: {output:?}");
    }
}
