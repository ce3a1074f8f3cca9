//! The work of one change does not grow with the number of objects that exist. A whole server runs in this process,
//! with its controllers, and work is counted as allocations.

use std::{
    alloc::System,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
    time::Duration,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
};
use serde_json::{Value, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The number of steps that are counted at each size.
const SAMPLES: usize = 20;
/// The number of steps between the two sizes.
const GROWTH: usize = 120;

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

/// One HTTP/1.1 connection, for requests whose responses have a length.
struct Client(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl Client {
    /// Starts a server that runs until the process ends, and waits until it is ready.
    fn start(dir: &Path) -> Self {
        let port = platform::reserve_port().expect("a port");
        std::fs::write(dir.join("tokens.csv"), "token,admin,admin,system:masters\n").expect("written");
        let arguments = [
            format!("--data-dir={}", dir.join("data").display()),
            format!("--token-auth-file={}", dir.join("tokens.csv").display()),
            format!("--secure-port={port}"),
            "--bind-address=127.0.0.1".to_owned(),
        ];
        let server = std::thread::spawn(move || kube_apiserver::main(arguments.into_iter().map(Into::into)));
        loop {
            assert!(!server.is_finished(), "the server has ended");
            if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) {
                let mut client = Client::over(stream, &dir.join("data/pki/ca.crt"));
                if client.send("GET", "/readyz", "").0 == 200 {
                    return client;
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn over(stream: TcpStream, authority: &Path) -> Self {
        stream.set_nodelay(true).expect("a TCP socket");
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(authority).expect("a certificate")).expect("a CA");
        let config = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name")).expect("a client");
        Client(BufReader::new(StreamOwned::new(tls, stream)))
    }

    fn send(&mut self, method: &str, path: &str, body: &str) -> (u16, String) {
        let head = "Host: localhost\r\nAuthorization: Bearer token\r\nContent-Type: application/json";
        let request = format!("{method} {path} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.0.get_mut().write_all(request.as_bytes()).expect("sent");
        let lines = (&mut self.0).lines().map(|line| line.expect("a line").to_lowercase());
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.expect("a length")];
        self.0.read_exact(&mut body).expect("a body");
        (head[0][9..12].parse().expect("a status"), String::from_utf8_lossy(&body).into_owned())
    }

    fn expect(&mut self, status: u16, method: &str, path: &str, body: &str) {
        let (found, answer) = self.send(method, path, body);
        assert_eq!(found, status, "{method} {path}: {answer}");
    }

    fn create(&mut self, path: &str, object: &Value) {
        self.expect(201, "POST", path, &object.to_string());
    }

    /// Passes an object through admission.
    fn admit(&mut self, plural: &str, spec: &Value) {
        let object = json!({"metadata": {"name": "probe"}, "spec": spec});
        self.create(&format!("/api/v1/namespaces/default/{plural}?dryRun=All"), &object);
    }

    fn admit_claim(&mut self) {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        self.admit("persistentvolumeclaims", &spec);
    }
}

/// Repeats a step that adds an object. Asserts that each object that exists adds fewer than `limit` allocations to it.
fn check(what: &str, limit: usize, mut step: impl FnMut(usize)) {
    let mut counts: Vec<usize> = (0..GROWTH + SAMPLES)
        .map(|n| {
            let before = ALLOCATOR.stats().allocations;
            step(n);
            ALLOCATOR.stats().allocations - before
        })
        .collect();
    // Background work falls unevenly into the steps, so a dear early step is compared with a cheap late one.
    counts[..SAMPLES].sort_unstable();
    counts[GROWTH..].sort_unstable();
    let (early, late) = (counts[SAMPLES * 3 / 4], counts[GROWTH + SAMPLES / 4]);
    println!("{what}: {early} allocations, and {late} with {GROWTH} more");
    assert!(late < early + limit * GROWTH, "{what}: {early} allocations, but {late} with {GROWTH} more");
}

/// Creates two CRDs and deletes one of them.
fn add_definition(client: &mut Client, group: impl Fn(&str) -> String, n: usize) {
    for kind in [format!("kept{n}"), format!("gone{n}")] {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let spec = json!({
            "group": group(&kind), "scope": "Namespaced", "names": {"plural": format!("{kind}s"), "kind": kind},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        });
        client.create(CRDS, &json!({"metadata": {"name": format!("{kind}s.{}", group(&kind))}, "spec": spec}));
    }
    client.expect(200, "DELETE", &format!("{CRDS}/gone{n}s.{}", group(&format!("gone{n}"))), "");
}

#[test]
#[ignore = "slow"]
fn changes_cost_the_same_among_many_objects() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut client = Client::start(dir.path());
    check("storage classes", 2, |n| {
        let class = json!({"metadata": {"name": format!("c{n}")}, "provisioner": "example.com/disks"});
        client.create("/apis/storage.k8s.io/v1/storageclasses", &class);
        client.admit_claim();
    });
    check("priority classes", 2, |n| {
        let class = json!({"metadata": {"name": format!("c{n}")}, "value": n});
        client.create("/apis/scheduling.k8s.io/v1/priorityclasses", &class);
        client.admit("pods", &json!({"containers": [{"name": "a", "image": "a"}]}));
    });
    check("CRDs in one group", 4, |n| add_definition(&mut client, |_| "example.com".to_owned(), n));
    check("CRDs in many groups", 4, |n| add_definition(&mut client, |kind| format!("{kind}.example.com"), n));
    let rules = json!([{"apiGroups": ["none"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]);
    check("webhook configurations", 2, |n| {
        let webhook = json!({
            "name": "check.example.com", "rules": rules, "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"service": {"namespace": "default", "name": "none"}},
        });
        let configuration = json!({"metadata": {"name": format!("c{n}")}, "webhooks": [webhook]});
        client.create(&format!("{ADMISSION}/validatingwebhookconfigurations"), &configuration);
        client.admit_claim();
    });
    // The list of policies, which every write goes through, is put together again, but none is parsed again.
    check("policies and bindings", 5, |n| {
        let metadata = json!({"name": format!("p{n}")});
        let spec = json!({"matchConstraints": {"resourceRules": rules}, "validations": [{"expression": "true"}]});
        client
            .create(&format!("{ADMISSION}/validatingadmissionpolicies"), &json!({"metadata": metadata, "spec": spec}));
        let binding =
            json!({"metadata": metadata, "spec": {"policyName": format!("p{n}"), "validationActions": ["Deny"]}});
        client.create(&format!("{ADMISSION}/validatingadmissionpolicybindings"), &binding);
        client.admit_claim();
    });
}
