//! Streams other than watches, authorizers other than RBAC, and credentials that expire.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant, SystemTime},
};

use apimachinery::meta::{TimeForm, Timestamp};
use integration_tests::{
    Answer, Authority, Connection, Issuer, Kubelet, Server, TokenKey, Webhook, claims, tls_config, tls_config_with,
};
use rustls::{
    ClientConfig, ServerConfig, ServerConnection, StreamOwned,
    pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer},
};
use serde_json::{Value, json};

use super::{
    SECRETS, WATCH, WEBSOCKET, assert_ends, path,
    watches::{CLUSTER, LOCAL, allow, checks, delete, webhook_file},
};

const PODS: &str = "/api/v1/namespaces/default/pods";
const MACHINE: &str = "/apis/machines.test/v1/namespaces/default/machines/a";
const SPDY: &str = "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n";

/// A kubelet and an aggregated server in one, whose streams last until the server closes them.
struct Backend {
    port: u16,
    open_streams: Arc<AtomicUsize>,
}

impl Backend {
    fn start() -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()));
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites")
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .expect("a certificate and its key");
        let config = Arc::new(config);

        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let backend = Backend { port: listener.local_addr().expect("bound").port(), open_streams: Arc::default() };
        let open_streams = backend.open_streams.clone();
        thread::spawn(move || {
            for tcp in listener.incoming().flatten() {
                let stream = StreamOwned::new(ServerConnection::new(config.clone()).expect("a session"), tcp);
                let open_streams = open_streams.clone();
                thread::spawn(move || Self::answer(stream, &open_streams));
            }
        });
        backend
    }

    fn answer(mut stream: StreamOwned<ServerConnection, TcpStream>, open_streams: &AtomicUsize) -> io::Result<()> {
        let lines = BufReader::new(&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let head = lines.collect::<String>().to_lowercase();
        if !head.contains("/default/") {
            return stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}");
        }

        if head.contains("upgrade: spdy") {
            write!(stream, "HTTP/1.1 101 Switching Protocols\r\n{SPDY}\r\nhello")?;
        } else if !head.contains("/unanswered") {
            stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")?;
        }
        if head.contains("/flood") {
            // This goes on until all buffers on the way to the client are full.
            stream.sock.set_write_timeout(Some(Duration::from_millis(300)))?;
            let chunk = format!("4000\r\n{}\r\n", "x".repeat(0x4000));
            // A write to the stream itself would wait for input once the socket is full.
            while stream.conn.write_tls(&mut stream.sock).is_ok() {
                if !stream.conn.wants_write() {
                    stream.conn.writer().write_all(chunk.as_bytes())?;
                }
            }
        }

        open_streams.fetch_add(1, Ordering::SeqCst);
        let closed = io::copy(&mut stream.sock, &mut io::sink());
        open_streams.fetch_sub(1, Ordering::SeqCst);
        closed.map(drop)
    }

    /// Registers it as the kubelet of the pod `p`, and as the server of [`MACHINE`].
    fn register(&self, server: &Server) {
        let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self.port}}});
        server.made("/api/v1/nodes", json!({"metadata": {"name": "a"}, "status": status}));
        make_pod(server, "p", json!([]));

        let spec = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
        server.made("/api/v1/namespaces/default/services", json!({"metadata": {"name": "machines"}, "spec": spec}));
        let spec = json!({"group": "machines.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "machines", "port": self.port}});
        let service = json!({"metadata": {"name": "v1.machines.test"}, "spec": spec});
        server.made("/apis/apiregistration.k8s.io/v1/apiservices", service);
        let is_served = || server.request("GET", "/apis/machines.test/v1/machines", None).status == 200;
        server.in_the_end("machines are served", is_served);
    }

    fn comes_to_have(&self, server: &Server, streams: usize) {
        let what = format!("the backend has {streams} streams");
        server.in_the_end(&what, || self.open_streams.load(Ordering::SeqCst) == streams);
    }
}

fn start(mut server: Server, arguments: &[&str]) -> Server {
    server.set_arguments(&[&[Kubelet::UNVERIFIED, "--disable-admission-plugins=ServiceAccount"], arguments].concat());
    server.run();
    server
}

fn make_pod(server: &Server, name: &str, volumes: Value) {
    let spec = json!({"nodeName": "a", "containers": [{"name": "c", "image": "i"}], "volumes": volumes});
    server.made(PODS, json!({"metadata": {"name": name}, "spec": spec}));
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

#[track_caller]
fn open(server: &Server, tls: &ClientConfig, request: &str, lines: &str) -> Connection {
    let mut connection = Connection::open(server.port(), tls);
    let status = connection.ask(request, lines);
    assert!(matches!(status, 101 | 200), "{request}: {status}");
    connection
}

/// Opens a log, two exec sessions, a proxied request, and an upgrade on a path that is not known to be long-running.
fn open_every_kind(server: &Server, tls: &ClientConfig, credential: &str) -> [Connection; 5] {
    [
        (format!("GET {PODS}/p/log?follow=true"), ""),
        (format!("POST {PODS}/p/exec?command=sh&stdout=true"), SPDY),
        (format!("GET {PODS}/p/exec?command=sh&stdout=true"), SPDY),
        (format!("GET {MACHINE}/proxy/events"), ""),
        (format!("GET {MACHINE}/console"), SPDY),
    ]
    .map(|(request, lines)| {
        let mut stream = open(server, tls, &request, &format!("{credential}{lines}"));
        assert!(stream.receives("hello"), "{request}");
        stream
    })
}

#[test]
fn every_kind_of_stream_ends() {
    let server = Server::prepare();
    let tokens = fs::read_to_string(path(&server, "tokens.csv")).expect("read") + "kept,kept,1\n";
    fs::write(path(&server, "tokens.csv"), format!("{tokens}removed,kept,1\n")).expect("written");
    let server = start(server, &[]);
    let backend = Backend::start();
    backend.register(&server);
    allow(&server, LOCAL, "bob", "bob", "*");
    allow(&server, LOCAL, "kept", "kept", "*");

    let tls = tls_config();
    let kept = open_every_kind(&server, &tls, &bearer("kept"));
    let mut ending = ["bobtoken", "removed"].map(|token| open_every_kind(&server, &tls, &bearer(token)));
    // This client uploads, and does not read its response.
    let upload = bearer("bobtoken") + "Transfer-Encoding: chunked\r\n";
    let _stalled = open(&server, &tls, &format!("POST {MACHINE}/proxy/flood"), &upload);
    let port = server.port();
    let unanswered = ["bobtoken", "removed"].map(|token| {
        let request = format!("GET {MACHINE}/proxy/unanswered");
        thread::spawn(move || Connection::open(port, &tls_config()).ask(&request, &bearer(token)))
    });
    backend.comes_to_have(&server, 3 * kept.len() + 1 + unanswered.len());

    delete(&server, LOCAL, "rolebindings/bob");
    fs::write(path(&server, "tokens.csv"), tokens).expect("written");
    ending.iter_mut().flatten().for_each(assert_ends);
    assert_eq!(unanswered.map(|request| request.join().expect("an answer")), [403, 401]);
    backend.comes_to_have(&server, kept.len());
}

#[test]
fn exec_by_get_ends_without_create() {
    let server = start(Server::prepare(), &[]);
    let backend = Backend::start();
    backend.register(&server);
    allow(&server, LOCAL, "get", "bob", "get");
    allow(&server, LOCAL, "create", "bob", "create");
    let [_log, mut by_post, mut by_get, _proxied, _console] =
        open_every_kind(&server, &tls_config(), &bearer("bobtoken"));

    delete(&server, LOCAL, "rolebindings/create");
    assert_ends(&mut by_post);
    assert_ends(&mut by_get);
    backend.comes_to_have(&server, 3);
}

#[test]
#[ignore = "slow"]
fn nodes_and_webhooks_are_asked_again() {
    let is_withdrawn = Arc::new(AtomicBool::new(false));
    let shared = is_withdrawn.clone();
    let webhook = Webhook::serve(&["127.0.0.1"], move |path, mut review| {
        let user = review["spec"]["user"].as_str().unwrap_or_default();
        review["status"] = match (path, user, shared.load(Ordering::SeqCst)) {
            ("/first", "outage", true) => return Answer::Raw(400, String::new()),
            ("/first", "bound", true) | ("/last", ..) => json!({"allowed": false, "denied": true}),
            ("/first", "kept", _) | ("/first", "outage" | "refused", false) => json!({"allowed": true}),
            _ => json!({"allowed": false}),
        };
        Answer::Json(review)
    });
    let server = Server::prepare();
    let [first, last] = ["first", "last"].map(|name| {
        let connection = json!({"type": "KubeConfigFile", "kubeConfigFile": webhook_file(&server, &webhook, name)});
        json!({"type": "Webhook", "name": name, "webhook": {"timeout": "30s", "authorizedTTL": "1ms", "unauthorizedTTL": "1ms",
            "subjectAccessReviewVersion": "v1", "failurePolicy": "NoOpinion", "connectionInfo": connection}})
    });
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": [{"type": "Node", "name": "node"}, first, {"type": "RBAC", "name": "rbac"}, last]});
    let file = path(&server, "authorizers");
    fs::write(&file, config.to_string()).expect("written");
    let server = start(server, &[&format!("--authorization-config={file}")]);

    allow(&server, LOCAL, "bound", "bound", "watch");
    let watch_as = |user: &str, lines: &str, selector: &str| {
        let lines = format!("{}Impersonate-User: {user}\r\n{lines}", bearer("admintoken"));
        open(&server, &tls_config(), &format!("{WATCH}{selector}"), &lines)
    };
    let [mut mounted, mut unmounted] = ["afterward", "unmounted"].map(|secret| {
        make_pod(&server, secret, json!([{"name": "v", "secret": {"secretName": secret}}]));
        let selector = format!("&fieldSelector=metadata.name={secret}");
        watch_as("system:node:a", "Impersonate-Group: system:nodes\r\n", &selector)
    });
    let [mut kept, mut outage, mut refused, mut bound] =
        ["kept", "outage", "refused", "bound"].map(|user| watch_as(user, "", ""));

    is_withdrawn.store(true, Ordering::SeqCst);
    delete(&server, PODS, "/unmounted?gracePeriodSeconds=0");
    [&mut unmounted, &mut refused, &mut bound].into_iter().for_each(assert_ends);
    server.in_the_end("the failing webhook is asked", || checks(&server, "undecided") > 0);
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!([&mut mounted, &mut kept, &mut outage].into_iter().all(|watch| watch.receives("afterward")));
    assert_eq!(checks(&server, "denied"), 3);
}

#[test]
#[ignore = "slow"]
fn only_watches_end_after_their_credential_expires() {
    const LIFETIME: Duration = Duration::from_secs(10);
    const ISSUER: &str = "https://cluster.test";
    let server = Server::prepare();
    let [clients, proxies] = ["clients", "proxies"].map(Authority::new);
    let signer = TokenKey::new("accounts");
    let provider = Issuer::start();
    let reviewer = Webhook::start(&["127.0.0.1"], |mut review| {
        review["status"] = json!({"authenticated": review["spec"]["token"] == "reviewed", "user": {"username": "a"}});
        Answer::Json(review)
    });
    let issuers = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\njwt:\n".to_owned();
    let files = [
        ("client-ca-file", clients.pem()),
        ("requestheader-client-ca-file", proxies.pem()),
        ("service-account-key-file", signer.public_pem()),
        ("service-account-signing-key-file", signer.pem()),
        ("authentication-config", issuers + &provider.configuration("oidc:")),
    ];
    let files = files.map(|(flag, text)| {
        fs::write(path(&server, flag), text).expect("written");
        format!("--{flag}={}", path(&server, flag))
    });
    let others = [
        &format!("--authentication-token-webhook-config-file={}", webhook_file(&server, &reviewer, "review")),
        &format!("--service-account-issuer={ISSUER}"),
        "--requestheader-username-headers=X-Remote-User",
        "--enable-bootstrap-token-auth",
        "--min-request-timeout=1",
    ];
    let server = start(server, &[&files.each_ref().map(String::as_str)[..], &others].concat());
    let backend = Backend::start();
    backend.register(&server);
    let binding = json!({"metadata": {"name": "all"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": "system:authenticated"}]});
    server.made(&format!("{CLUSTER}rolebindings"), binding);
    let account = server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "a"}}));
    let mut of_provider = claims(&provider.url(), "cluster", "a");
    let is_known = || server.ask(&provider.key().sign(&of_provider), "GET", "/api", None).status == 200;
    server.in_the_end("the provider's keys are fetched", is_known);

    let begun = Instant::now();
    let expiry = SystemTime::now() + LIFETIME;
    let seconds = Timestamp::now().seconds() + LIFETIME.as_secs().cast_signed();
    of_provider["exp"] = json!(seconds);
    let mut of_account = claims(ISSUER, ISSUER, "system:serviceaccount:default:a");
    of_account["exp"] = json!(seconds);
    of_account["kubernetes.io"] =
        json!({"namespace": "default", "serviceaccount": {"name": "a", "uid": account["metadata"]["uid"]}});
    let bootstrap = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true",
            "expiration": Timestamp::new(seconds, 0).text(TimeForm::Seconds)}});
    server.made("/api/v1/namespaces/kube-system/secrets", bootstrap);
    let certified = tls_config_with(&clients.issue_until("a", expiry));
    let watch = format!("{WATCH}&timeoutSeconds=3600");
    let mut expiring = [
        open(&server, &certified, &watch, ""),
        open(&server, &certified, &watch, WEBSOCKET),
        open(&server, &certified, "GET /apis/machines.test/v1/namespaces/default/machines?watch=true", ""),
        open(&server, &tls_config_with(&proxies.issue_until("a", expiry)), &watch, "X-Remote-User: a\r\n"),
        open(&server, &tls_config(), &watch, &bearer(&signer.sign_with(&json!({"alg": "ES256"}), &of_account))),
        open(&server, &tls_config(), &watch, &bearer(&provider.key().sign(&of_provider))),
        open(&server, &tls_config(), &watch, &bearer("abcdef.0123456789abcdef")),
    ];
    let others = open_every_kind(&server, &certified, "");
    let mut lasting = [
        open(&server, &tls_config(), &watch, &bearer("bobtoken")),
        open(&server, &tls_config_with(&clients.issue("a", &[], &[])), &watch, ""),
    ];

    assert_ends(&mut open(&server, &tls_config(), &watch, &bearer("reviewed")));
    thread::scope(|scope| {
        for watch in &mut expiring {
            scope.spawn(move || {
                assert_ends(watch);
                // The expiry is rounded down to a second, and a busy machine may add to the two seconds after it.
                let lasted = begun.elapsed().as_secs();
                assert!((LIFETIME.as_secs() - 1..LIFETIME.as_secs() + 15).contains(&lasted), "{lasted} s");
            });
        }
    });
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!(lasting.iter_mut().all(|watch| watch.receives("afterward")));
    backend.comes_to_have(&server, others.len());
}
