//! A test control plane, started with the same flags, files, checks and signals as controller-runtime's envtest.

use std::{
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use crate::{
    client::raw,
    server::{binary, etcd_binary, free_port},
};

/// Interval between health checks. envtest itself waits 100 ms, which would dominate the measurement.
const POLL: Duration = Duration::from_millis(1);
/// Timeout for any operation.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The binaries, named as in `KUBEBUILDER_ASSETS`.
#[derive(Clone, Debug)]
pub struct Assets {
    /// `kube-apiserver`.
    pub api_server: PathBuf,
    /// `etcd`.
    pub etcd: PathBuf,
}

impl Assets {
    /// Returns the binaries built with the tests.
    pub fn built() -> Assets {
        Assets { api_server: binary(), etcd: etcd_binary() }
    }
}

/// A running control plane. [`Environment::stop`] stops it as envtest does, and dropping it kills it.
pub struct Environment {
    etcd: Process,
    api_server: Process,
    port: u16,
    kubeconfig: String,
    /// Time from starting the first process until the server is healthy.
    pub took: Duration,
}

impl Environment {
    /// Starts the control plane, with a directory in `temp` for each of the two processes.
    pub fn start(assets: &Assets, temp: &Path, number: usize) -> Environment {
        Self::start_with(assets, temp, number, "")
    }

    /// Like [`Environment::start`], with these flags in `KUBE_APISERVER_TEST_FLAGS`.
    pub fn start_with(assets: &Assets, temp: &Path, number: usize, flags: &str) -> Environment {
        let folder = |name: &str| {
            let folder = temp.join(format!("k8s_test_framework_{number}_{name}"));
            std::fs::create_dir_all(&folder).expect("a folder");
            folder
        };
        let (etcd_dir, certificates) = (folder("etcd"), folder("apiserver"));
        let (etcd_port, peer_port, port) = (free_port(), free_port(), free_port());
        let kubeconfig = write_certificates(&certificates, port);
        // envtest checks the help output for flags before passing them.
        let unsafe_no_fsync = has_flag(&assets.etcd, "unsafe-no-fsync").then_some("--unsafe-no-fsync=true");
        assert!(!has_flag(&assets.api_server, "insecure-port"), "that would have to be set to 0");
        let (began, url) = (Instant::now(), format!("http://127.0.0.1:{etcd_port}"));
        let mut arguments = vec![
            format!("--advertise-client-urls={url}"),
            format!("--data-dir={}", etcd_dir.display()),
            format!("--listen-client-urls={url}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer_port}"),
        ];
        arguments.extend(unsafe_no_fsync.map(str::to_owned));
        let mut etcd = Process::start(&assets.etcd, &arguments, etcd_dir, flags);
        etcd.wait(|| plain_get(etcd_port, "/health") == Some(200));
        let mut api_server =
            Process::start(&assets.api_server, &api_server_arguments(&certificates, &url, port), certificates, flags);
        let healthz = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        api_server.wait(|| raw(port, healthz).is_ok_and(|reply| reply.status == 200));
        Environment { etcd, api_server, port, kubeconfig, took: began.elapsed() }
    }

    /// Returns the server's port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the administrator's kubeconfig.
    pub fn kubeconfig(&self) -> &str {
        &self.kubeconfig
    }

    /// Stops both processes with envtest's signal, the server first, and removes their directories. Both must exit
    /// successfully.
    pub fn stop(self) {
        self.api_server.stop();
        self.etcd.stop();
    }
}

struct Process {
    child: Child,
    /// The directory removed on teardown.
    folder: PathBuf,
}

impl Process {
    fn start(program: &Path, arguments: &[String], folder: PathBuf, flags: &str) -> Process {
        let log = std::fs::File::create(folder.join("log")).expect("a log");
        let mut command = crate::isolated(program);
        let child =
            command.args(arguments).env("KUBE_APISERVER_TEST_FLAGS", flags).stdout(Stdio::null()).stderr(log).spawn();
        Process { child: child.expect("the program starts"), folder }
    }

    fn wait(&mut self, is_healthy: impl Fn() -> bool) {
        let since = Instant::now();
        while !is_healthy() {
            let ended = self.child.try_wait().expect("waited for").is_some();
            assert!(!ended && since.elapsed() < TIMEOUT, "not healthy:\n{}", self.log());
            std::thread::sleep(POLL);
        }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    fn stop(mut self) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill runs").success());
        let status = self.child.wait().expect("waited for");
        assert!(status.success(), "{status}:\n{}", self.log());
        std::fs::remove_dir_all(&self.folder).expect("removed");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the flags envtest passes by default.
fn api_server_arguments(certificates: &Path, etcd: &str, port: u16) -> Vec<String> {
    let file = |name: &str| certificates.join(name).display().to_string();
    vec![
        "--allow-privileged=true".into(),
        "--authorization-mode=RBAC".into(),
        "--bind-address=127.0.0.1".into(),
        format!("--cert-dir={}", certificates.display()),
        format!("--client-ca-file={}", file("client-cert-auth-ca.crt")),
        "--disable-admission-plugins=ServiceAccount".into(),
        format!("--etcd-servers={etcd}"),
        format!("--secure-port={port}"),
        format!("--service-account-issuer=https://127.0.0.1:{port}/"),
        format!("--service-account-key-file={}", file("sa-signer.crt")),
        format!("--service-account-signing-key-file={}", file("sa-signer.key")),
        "--service-cluster-ip-range=10.0.0.0/24".into(),
    ]
}

/// Returns whether the help output lists a flag at the start of a line.
fn has_flag(program: &Path, flag: &str) -> bool {
    let output = crate::isolated(program).arg("--help").output().expect("the program runs");
    assert!(output.status.success(), "{} --help", program.display());
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    let wanted = format!("--{flag}");
    text.lines()
        .filter_map(|line| line.trim_start().strip_prefix(&wanted))
        .any(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
}

fn plain_get(port: u16, path: &str) -> Option<u16> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    answer.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()
}

/// A self-signed CA, named as in envtest.
struct Authority {
    pem: String,
    key_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let key = KeyPair::generate().expect("a key");
        let mut params = named("envtest-environment", &["envtest"]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages =
            vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        let (certificate, key_pem) = (params.self_signed(&key).expect("signed"), key.serialize_pem());
        Authority { pem: certificate.pem(), key_pem, issuer: Issuer::new(params, key) }
    }

    /// Issues a certificate and returns it with its key, as PEM.
    fn sign(&self, mut params: CertificateParams, usage: ExtendedKeyUsagePurpose) -> (String, String) {
        params.extended_key_usages = vec![usage];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.issuer).expect("signed").pem(), key.serialize_pem())
    }
}

fn named(name: &str, organizations: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    for organization in organizations {
        params.distinguished_name.push(DnType::OrganizationName, *organization);
    }
    params
}

/// Writes the same files as envtest and returns the administrator's kubeconfig.
fn write_certificates(folder: &Path, port: u16) -> String {
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).expect("written");
    let (serving, service_accounts, clients) = (Authority::new(), Authority::new(), Authority::new());
    let mut server = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).expect("names");
    server.distinguished_name = named("localhost", &["envtest"]).distinguished_name;
    let (certificate, key) = serving.sign(server, ExtendedKeyUsagePurpose::ServerAuth);
    write("apiserver.crt", &certificate);
    write("apiserver.key", &key);
    write("sa-signer.crt", &service_accounts.pem);
    write("sa-signer.key", &service_accounts.key_pem);
    write("client-cert-auth-ca.crt", &clients.pem);
    let admin = named("default", &["system:masters"]);
    let (certificate, key) = clients.sign(admin, ExtendedKeyUsagePurpose::ClientAuth);
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: envtest\n\
         clusters: [{{name: envtest, cluster: {{server: 'https://127.0.0.1:{port}', certificate-authority-data: {}}}}}]\n\
         users: [{{name: envtest, user: {{client-certificate-data: {}, client-key-data: {}}}}}]\n\
         contexts: [{{name: envtest, context: {{cluster: envtest, user: envtest}}}}]\n",
        STANDARD.encode(&serving.pem),
        STANDARD.encode(certificate),
        STANDARD.encode(key),
    )
}
