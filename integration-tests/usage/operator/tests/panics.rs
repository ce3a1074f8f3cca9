//! Injects panics into the background tasks of a whole server.
//!
//! A supervised task enters its `tracing` span whenever it wakes, so a subscriber can make it panic there. The subscriber
//! is the process's, which is why these tests have their own executable, and take turns.

#[path = "../../../tests/suite/withdrawal/signer.rs"]
#[allow(dead_code, reason = "made for the tests of withdrawal")]
mod signer;

use std::{
    collections::BTreeSet,
    fmt::Debug,
    fs,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, Once, PoisonError},
    time::{Duration, Instant},
};

use futures_util::FutureExt as _;
use generic_server::{
    ApiServer, Options,
    auth::Mode,
    authn::StaticTokens,
    logging::{self, Logging},
};
use integration_tests::{
    Collector, Etcd, Issuer, Reply, TokenKey, Watch, binary, claims, free_port, isolated, poll, raw,
};
use kube_apiserver::ControlPlane;
use serde_json::{Value, json};
use storage::{
    embedded::EmbeddedOptions,
    encrypt::{Encryption, EncryptionRules},
};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tracing::{Level, field::Field, span};
use tracing_subscriber::{Layer, Registry, filter::Targets, layer::Context, prelude::*};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const TOKENS: &str = "admintoken,admin,1,system:masters\nbobtoken,bob,2\n";
const IDENTITY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/age-identity.txt");
const RECIPIENT: &str = "age15lfc8wwj85ud4mjnt6ykrmd88awchfcalnd5jlqu4au6e6ckze4smcfg4s";
/// Each flag that names a file, and the file's content.
const FILES: [(&str, &str); 3] = [
    ("token-auth-file", TOKENS),
    (
        "audit-policy-file",
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, users: [admin], verbs: [create]}]",
    ),
    (
        "encryption-provider-config",
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n\
         - resources: [rolebindings.rbac.authorization.k8s.io]\n  \
           providers: [{aesgcm: {keys: [{name: a, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]",
    ),
];
/// Tasks that both stores have. A name's first word is enough.
const COMMON: [&str; 18] = [
    "audit-batches",
    "audit-log",
    "audit-log-tidy",
    "certificate-renewal",
    "debug-socket",
    "decryption-retry",
    "listener",
    "metrics-sweep",
    "rbac/bootstrap-roles",
    "readiness",
    "reload",
    "revocation-file",
    "revocation-signing-requests",
    "revocation-store",
    "service-address",
    "version-record",
    "watch-cache",
    "watch-permissions",
];

static TURN: Mutex<()> = Mutex::new(());
static TASKS: Mutex<Tasks> = Mutex::new(Tasks::NONE);

/// Every task panics when it first runs, and again when it is removed from `panicked`.
struct Tasks {
    panicked: BTreeSet<String>,
    /// Those that have not run since.
    down: BTreeSet<String>,
    /// One that panics at every restart.
    broken: Option<String>,
}

impl Tasks {
    const NONE: Tasks = Tasks { panicked: BTreeSet::new(), down: BTreeSet::new(), broken: None };
}

fn tasks() -> MutexGuard<'static, Tasks> {
    TASKS.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Injector;

impl Layer<Registry> for Injector {
    fn on_new_span(&self, span: &span::Attributes<'_>, _: &span::Id, _: Context<'_, Registry>) {
        let mut name = String::new();
        span.record(&mut |_: &Field, value: &dyn Debug| name = format!("{value:?}").replace('"', ""));
        let mut tasks = tasks();
        if tasks.panicked.insert(name.clone()) || tasks.broken.as_ref() == Some(&name) {
            tasks.down.insert(name);
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("injected"));
        }
        tasks.down.remove(&name);
    }
}

/// Waits for the other tests. From then on, every task panics once.
fn take_turn() -> MutexGuard<'static, ()> {
    static INSTALL: Once = Once::new();
    let spans = Targets::new().with_target("supervisor", Level::TRACE);
    INSTALL.call_once(|| tracing_subscriber::registry().with(Injector).with(spans).init());
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    *tasks() = Tasks::NONE;
    turn
}

fn until(what: &str, holds: impl FnMut() -> bool) {
    let since = Instant::now();
    assert!(poll(Duration::from_millis(100), Duration::from_secs(180), holds), "{what}; down: {:?}", tasks().down);
    println!("after {:.1?}: {what}", since.elapsed());
}

struct Server {
    plane: ControlPlane,
    dir: TempDir,
    _turn: MutexGuard<'static, ()>,
}

impl Server {
    /// Starts a server whose tasks all panic once. `DIR` in a flag stands for a temporary directory.
    fn start(flags: &[&str], files: &[(&str, &str)]) -> Self {
        let turn = take_turn();
        // A task whose first notification is lost would start only after a minute.
        tasks().panicked.insert("file-reload".to_owned());

        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().to_str().expect("UTF-8");
        let common = [
            "--audit-log-path=DIR/audit.log",
            "--audit-log-mode=batch",
            "--audit-log-maxsize=10",
            "--debug-socket-path=DIR/debug.sock",
        ];
        let mut builder = ControlPlane::builder().flags(common.iter().chain(flags).map(|it| it.replace("DIR", path)));
        for (flag, content) in FILES.iter().chain(files) {
            fs::write(dir.path().join(flag), content).expect("written");
            builder = builder.flag(format!("--{flag}={path}/{flag}"));
        }
        let mut starting = Box::pin(builder.start());
        let mut plane = None;
        until("the server is ready", || {
            plane = starting.as_mut().now_or_never();
            plane.is_some()
        });
        Server { plane: plane.expect("it is set").expect("it starts"), dir, _turn: turn }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn ask(&self, token: &str, method: &str, path: &str, body: &str) -> Reply {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        raw(self.plane.address().port(), request.as_bytes()).expect("an answer")
    }

    fn get(&self, path: &str) -> Reply {
        self.ask("admintoken", "GET", path, "")
    }

    fn create(&self, path: &str, object: &Value) -> Value {
        let reply = self.ask("admintoken", "POST", path, &object.to_string());
        assert_eq!(reply.status, 201, "{}", reply.text());
        reply.json()
    }

    fn write(&self) -> Value {
        self.create(MAPS, &json!({"metadata": {"generateName": "written-"}}))
    }

    /// Runs a subcommand in the temporary directory, and returns its output.
    fn command(&self, line: &str) -> Result<String, String> {
        let data = self.plane.data_dir().to_str().expect("UTF-8");
        let arguments = line.split(' ').map(|word| word.replace("DATA", data).replace("IDENTITY", IDENTITY));
        let output = isolated(binary()).args(arguments).current_dir(&self.dir).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// Checks that these tasks were among those that panicked, and that all run again.
    fn recovers(&self, own: &[&str]) {
        for task in COMMON.iter().chain(own) {
            until(task, || {
                self.write();
                tasks().panicked.iter().any(|name| name.split(' ').next() == Some(task))
            });
        }
        until("every task runs again", || {
            self.write();
            tasks().down.is_empty() && self.get("/readyz").status == 200
        });
    }

    /// Makes a running task panic when `wake` gives it work, and waits until the report names it.
    fn inject<T>(&self, task: &str, wake: impl FnOnce() -> T) -> T {
        assert!(tasks().panicked.remove(task), "{task} has never run");
        let woken = wake();
        until(task, || tasks().panicked.contains(task));
        until(&format!("the report names {task}"), || {
            let report = self.get("/debug/status?windowSeconds=300").json();
            let problems = report["problems"].as_array().expect("problems");
            problems.iter().any(|problem| problem["kind"] == "Task" && problem.to_string().contains(task))
        });
        woken
    }

    /// Breaks a task that the cache of RoleBindings depends on, and deletes a binding meanwhile.
    fn fails_closed_without(&self, task: &str) {
        let rules = json!([{"verbs": ["list"], "apiGroups": [""], "resources": ["configmaps"]}]);
        let role = self.create(&format!("{RBAC}/roles"), &json!({"metadata": {"generateName": "r"}, "rules": rules}));
        let bindings = format!("{RBAC}/rolebindings");
        let binding = json!({"metadata": {"name": "bob"}, "roleRef": {"kind": "Role", "name": role["metadata"]["name"]},
            "subjects": [{"kind": "User", "name": "bob"}]});
        self.create(&bindings, &binding);
        let bob = || self.ask("bobtoken", "GET", MAPS, "").status;
        until("bob is allowed", || bob() == 200);
        let mut watch = Watch::open(self.plane.address().port(), &format!("{bindings}?watch=true")).expect("a watch");

        // A list of a past state wakes the cache's task, which will expire it. A write wakes a watch on etcd.
        let past = role["metadata"]["resourceVersion"].as_str().expect("a version");
        self.inject(task, || {
            tasks().broken = Some("watch-cache /registry/rolebindings/".to_owned());
            if task.starts_with("etcd-watch") {
                self.create(&bindings, &json!({"metadata": {"name": "other"}, "roleRef": binding["roleRef"]}));
            } else {
                self.get(&format!("{bindings}?resourceVersionMatch=Exact&resourceVersion={past}"));
            }
        });
        while watch.next_event().is_some() {}
        assert_eq!((self.get("/readyz").status, self.get("/livez").status), (500, 200));
        assert_eq!(self.ask("admintoken", "DELETE", &format!("{bindings}/bob"), "").status, 200);
        assert_eq!(bob(), 503);
        tasks().broken = None;
        until("the cache has loaded again", || self.get("/readyz").status == 200);
        assert_eq!(bob(), 403);
    }
}

#[test]
fn tasks_on_the_embedded_store_survive_panics() {
    let server = Server::start(
        &[
            "--idle-exit=1h",
            "--backup-dir=DIR/scheduled",
            "--backup-interval=3s",
            "--backup-url=file://DIR/continuous",
            "--backup-url-interval=100ms",
            &format!("--backup-recipient={RECIPIENT}"),
        ],
        &[],
    );
    server.recovers(&[
        "backup-base",
        "backup-schedule",
        "backup-socket",
        "backup-survey",
        "backup-upload",
        "controller-manager-lease",
        "idle-exit",
    ]);
    server.fails_closed_without("watch-cache /registry/rolebindings/");

    // The work that a panic interrupts is done after the restart.
    let without_bob = TOKENS.replace("bobtoken", "another");
    server.inject("reload token file", || fs::write(server.file("token-auth-file"), without_bob).expect("written"));
    until("bob's token is refused", || server.ask("bobtoken", "GET", MAPS, "").status == 401);

    server.command("kubeconfig --data-dir=DATA --user=jane --group=system:masters --output=jane").expect("issued");
    let status = || server.command("status --kubeconfig=jane --window=5m").expect_err("it finds a problem");
    assert!(status().contains("reload token file"), "{}", status());
    let revoke = || server.command("revoke --data-dir=DATA --user=jane").expect("revoked");
    server.inject("certificate-renewal", || {
        server.inject("revocation-store", || server.inject("revocation-file", revoke))
    });
    until("jane is refused", || status().contains("Unauthorized"));

    server.inject("audit-batches", || server.write());
    server.create(MAPS, &json!({"metadata": {"name": "audited"}}));
    until("it is audited", || fs::read_to_string(server.file("audit.log")).is_ok_and(|log| log.contains("audited")));
    server.inject("listener", || server.write());
    ends_a_watch_without_its_binding(&server);
    backups_resume(&server);
    deletes_a_definition(&server);
    server.recovers(&["crd-cleanup", "crd-sync"]);
}

fn ends_a_watch_without_its_binding(server: &Server) {
    let rules = json!([{"verbs": ["list", "watch"], "apiGroups": [""], "resources": ["podtemplates"]}]);
    server.create(&format!("{RBAC}/roles"), &json!({"metadata": {"name": "watcher"}, "rules": rules}));
    let binding = json!({"metadata": {"name": "watcher"}, "roleRef": {"kind": "Role", "name": "watcher"},
        "subjects": [{"kind": "User", "name": "bob"}]});
    server.create(&format!("{RBAC}/rolebindings"), &binding);
    let templates = "/api/v1/namespaces/default/podtemplates";
    until("bob is allowed", || server.ask("another", "GET", templates, "").status == 200);
    let request = format!(
        "GET {templates}?watch=true HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer another\r\nConnection: close\r\n\r\n"
    );
    let port = server.plane.address().port();
    let watch = std::thread::spawn(move || raw(port, request.as_bytes()));
    let is_open = |line: &str| line.starts_with("apiserver_longrunning_requests") && line.contains("podtemplates");
    until("the watch is open", || server.get("/metrics").text().lines().any(is_open));
    assert_eq!(server.ask("admintoken", "DELETE", &format!("{RBAC}/rolebindings/watcher"), "").status, 200);
    assert_eq!(watch.join().expect("no panic").expect("the server ends it").status, 200);
    server.recovers(&["watch-reauthorization", "watch-token"]);
}

fn deletes_a_definition(server: &Server) {
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let definition = json!({"metadata": {"name": "toys.example.com"}, "spec": {"group": "example.com", "scope": "Cluster",
        "names": {"plural": "toys", "kind": "Toy"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}]}});
    server.create(definitions, &definition);
    until("it is served", || server.get("/apis/example.com/v1/toys").status == 200);
    let path = format!("{definitions}/toys.example.com");
    assert_eq!(server.ask("admintoken", "DELETE", &path, "").status, 200);
    until("it is gone", || server.get(&path).status == 404);
}

fn backups_resume(server: &Server) {
    server.inject("backup-socket", || server.command("backup asked.tar --data-dir=DATA").expect("a backup"));
    let last_success = || {
        let metrics = server.get("/metrics").text();
        metrics.lines().find(|line| line.starts_with("apiserver_backup_last_success")).map(str::to_owned)
    };
    server.inject("backup-schedule", || server.inject("backup-upload", || ()));
    let before = last_success();
    until("another scheduled backup", || last_success() != before);

    // Writes before the new base are restorable only as a part of it.
    let url = format!("file://{}", server.file("continuous").display());
    until("the continuous backup has a new write", || {
        let written = server.write();
        let version = written["metadata"]["resourceVersion"].as_str().expect("a version");
        let verify = format!("restore {url} --identity=IDENTITY --verify-only --revision={version}");
        (0..5).any(|_| {
            std::thread::sleep(Duration::from_secs(1));
            server.command(&verify).is_ok()
        })
    });
}

#[test]
fn tasks_that_call_peers_survive_panics() {
    let (issuer, collector) = (Issuer::start(), Collector::start(free_port()));
    let file = |kind: &str, rest: &str| format!("apiVersion: apiserver.config.k8s.io/v1\nkind: {kind}\n{rest}");
    let issuers = file("AuthenticationConfiguration", &format!("jwt:\n{}", issuer.configuration("oidc:")));
    let traces = format!("endpoint: 127.0.0.1:{}\nsamplingRatePerMillion: 1000000", collector.port());
    let traces = file("TracingConfiguration", &traces);
    let sockets = tempfile::tempdir().expect("a directory");
    let socket = sockets.path().join("signer");
    let _signer = signer::Signer::start(&socket, &[TokenKey::new("own")]);
    let endpoint = format!("--service-account-signing-endpoint={}", socket.display());
    let server = Server::start(
        &[&endpoint, "--service-account-issuer=https://issuer.test"],
        &[("authentication-config", &issuers), ("tracing-config-file", &traces)],
    );

    // A server would not become ready without the plugin, but the task polls it all the same.
    let plugin = format!("{{apiVersion: v2, name: away, endpoint: 'unix://{}'}}", server.file("kms.sock").display());
    let keys = file(
        "EncryptionConfiguration",
        &format!("resources: [{{resources: [secrets], providers: [{{kms: {plugin}}}]}}]"),
    );
    fs::write(server.file("kms"), keys).expect("written");
    let _encryption = Encryption::load(&server.file("kms"), EncryptionRules::default()).expect("a valid file");

    server.recovers(&["external-signer-keys", "kms-status", "oidc-provider", "trace-export"]);
    let token = issuer.key().sign(&claims(&issuer.url(), "cluster", "jane"));
    until("the issuer's token is accepted", || server.ask(&token, "GET", "/api", "").status == 200);
    collector.wait(|_| true);

    tasks().panicked.remove("file-reload");
    fs::write(server.file("token-auth-file"), TOKENS).expect("written");
    until("a reload panics", || tasks().panicked.contains("file-reload"));
    fs::write(server.file("token-auth-file"), TOKENS.replace("bobtoken", "another")).expect("written");
    until("the next one works", || server.ask("another", "GET", "/api", "").status == 200);
}

#[test]
fn tasks_of_a_library_server_survive_panics() {
    let cluster = Server::start(&[], &[]);
    logging::start(&Logging { split: true, buffer: 1024, flush_every: Duration::from_secs(1), ..Logging::default() });
    let kubeconfig = format!("--kubeconfig={}", cluster.plane.kubeconfig_path().display());
    let mut options = Options::parse(["--bind-address=127.0.0.1", "--secure-port=0", &kubeconfig]).expect("flags");
    options.serving.cert_dir = cluster.file("certificates");
    let builder = ApiServer::builder("library")
        .options(options)
        .authenticator(Arc::new(StaticTokens::parse("tokens", TOKENS, Arc::new([])).expect("tokens")))
        .authorizer(Arc::new(Mode::AlwaysAllow))
        .admission_plugins(admission::FromCluster);
    let runtime = Runtime::new().expect("a runtime");
    let server = runtime.block_on(builder.start()).expect("it starts");
    cluster.recovers(&["certificate-expiry", "cluster-watch", "log-flush"]);
    runtime.block_on(server.ready()).expect("it becomes ready");
}

#[test]
fn tasks_of_the_etcd_server_survive_panics() {
    let _turn = take_turn();
    let dir = tempfile::tempdir().expect("a directory");
    let config = etcd_server::Config {
        data_dir: dir.path().to_owned(),
        from_snapshot: None,
        store: EmbeddedOptions::default(),
        limits: etcd_server::database::Limits { txn_ops: 128, request_bytes: 1 << 20, quota: 0 },
        listen: vec![etcd_server::Listen { address: "127.0.0.1:0".into(), tls: false, metrics_only: false }],
        tls: None,
        name: "default".into(),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
        progress_interval: Duration::from_secs(600),
        retention: Some(etcd_server::Retention::Time(Duration::from_secs(1))),
    };
    let runtime = Runtime::new().expect("a runtime");
    let server = runtime.block_on(etcd_server::Server::start(config)).expect("it starts");
    let url = format!("http://{}", server.addresses()[0]);
    runtime.spawn(server.run(CancellationToken::new()));
    let mut client = runtime.block_on(etcd_client::Client::connect([url], None)).expect("a client");
    until("the first revision is compacted", || {
        runtime.block_on(client.put("key", "value", None)).expect("written");
        let read = runtime.block_on(client.get("key", Some(etcd_client::GetOptions::new().with_revision(1))));
        matches!(read, Err(etcd_client::Error::GRpcStatus(status)) if status.code() == tonic::Code::OutOfRange)
    });
    assert!(["auto-compaction", "listener"].iter().all(|task| tasks().panicked.contains(*task)));
}

#[test]
#[ignore = "needs etcd"]
fn tasks_on_etcd_survive_panics() {
    let etcd = Etcd::start();
    let server = Server::start(&[&format!("--etcd-servers={}", etcd.url())], &[]);
    server.recovers(&[
        "etcd-compaction-follower",
        "etcd-compactor",
        "etcd-member-history",
        "etcd-monitor",
        "etcd-outages",
        "etcd-watch",
    ]);
    server.fails_closed_without("etcd-watch /registry/rolebindings/");
    server.inject(&format!("etcd-monitor {}", etcd.url()), || ());
    server.recovers(&[]);
}
