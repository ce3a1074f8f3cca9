//! A server under test, with its etcd and certificates in a temporary directory.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use integration_tests::Authority;
use platform::reserve_port;
use rustix::process::Signal;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore,
    client::WantsClientCert,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{
    client::{Client, Request, TIMEOUT},
    process::Process,
};

/// The flags of every server, ours and Go's. DIR is its directory. With an issuer, ours runs no
/// controllers. Flow control and watch-list are on by default in both.
const FLAGS: [&str; 12] = [
    "--bind-address=127.0.0.1",
    "--advertise-address=127.0.0.1",
    "--endpoint-reconciler-type=none",
    "--tls-cert-file=DIR/server.crt",
    "--tls-private-key-file=DIR/server.key",
    "--client-ca-file=DIR/ca.crt",
    "--service-account-issuer=https://kubernetes.default.svc",
    "--service-account-key-file=DIR/sa.pub",
    "--service-account-signing-key-file=DIR/sa.key",
    "--service-cluster-ip-range=10.96.0.0/16",
    "--authorization-mode=Node,RBAC",
    "--enable-admission-plugins=NodeRestriction",
];

/// How to start a server.
#[derive(Clone)]
pub struct Target {
    /// Its name in tables and charts.
    pub title: &'static str,
    /// The program and the arguments that come before the server's flags.
    pub command: Vec<String>,
    /// The etcd program, or `None` for the embedded store.
    pub etcd: Option<String>,
    /// Flags beyond the workload's.
    pub flags: Vec<String>,
    /// Whether it serves watch-lists. The Go server refuses them on an old etcd.
    pub watch_lists: bool,
}

/// Returns the first line of a program's `--version`.
pub(crate) fn version_of(program: &str) -> Result<String> {
    let output = Command::new(program).arg("--version").output().with_context(|| format!("cannot run {program}"))?;
    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
}

/// Whether the Go server trusts this etcd's progress notifications, which its watch-lists need.
pub(crate) fn reports_progress(etcd: &str) -> Result<bool> {
    let version = version_of(etcd)?;
    let numbers: Vec<u32> = version.split([' ', '.']).filter_map(|part| part.parse().ok()).collect();
    Ok(!matches!(numbers[..], [3, ..=3, _] | [3, 4, ..=30] | [3, 5, ..=12]))
}

/// What a server and its etcd have used so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) cpu: Duration,
    pub(crate) etcd_cpu: Duration,
    pub(crate) etcd_requests: f64,
}

pub(crate) struct Server {
    pub(crate) process: Process,
    etcd: Option<(Process, u16)>,
    pub(crate) target: Target,
    arguments: Vec<String>,
    port: u16,
    authority: Authority,
    tls: ConfigBuilder<ClientConfig, WantsClientCert>,
    // Last, so that it is removed after the processes are gone.
    directory: TempDir,
}

impl Server {
    /// Starts a server on an empty store, and waits until it is ready.
    pub(crate) async fn start(target: &Target) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("bench-").tempdir()?;
        let dir = directory.path();
        let authority = Authority::new("bench");
        write_credentials(&authority, dir)?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes())?)?;
        let tls = ClientConfig::builder().with_root_certificates(roots);

        let (port, etcd_port, peer_port) = (reserve_port()?, reserve_port()?, reserve_port()?);
        let mut arguments = FLAGS.map(|flag| flag.replace("DIR", &dir.to_string_lossy())).to_vec();
        arguments.push(format!("--secure-port={port}"));
        let mut etcd = None;
        if let Some(program) = &target.etcd {
            etcd = Some((start_etcd(program, dir, etcd_port, peer_port).await?, etcd_port));
            arguments.push(format!("--etcd-servers=http://127.0.0.1:{etcd_port}"));
        } else {
            arguments.push(format!("--data-dir={}", dir.join("data").display()));
        }
        arguments.extend(target.flags.iter().cloned());
        let process = spawn(target, &arguments, dir)?;
        let mut server = Server { process, etcd, target: target.clone(), arguments, port, authority, tls, directory };
        server.wait_until_ready().await?;
        Ok(server)
    }

    async fn wait_until_ready(&mut self) -> Result<()> {
        let (admin, deadline) = (self.admin()?, Instant::now() + 5 * TIMEOUT);
        while let Err(error) = admin.call(&Request::get("/readyz")).await {
            self.process.ensure_running()?;
            ensure!(Instant::now() < deadline, "not ready: {error:#}\n{}", self.process.log_tail());
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        Ok(())
    }

    /// Stops the server and starts it again. Returns the time from that start until it is ready.
    pub(crate) async fn restart(&mut self) -> Result<Duration> {
        self.process.stop(Signal::TERM).await?;
        let start = Instant::now();
        self.process = spawn(&self.target, &self.arguments, self.directory())?;
        self.wait_until_ready().await?;
        Ok(start.elapsed())
    }

    /// Backs up the running store, with `etcdctl` from PATH if it is etcd. Returns the file's size in bytes.
    pub(crate) async fn back_up(&self) -> Result<u64> {
        let file = self.directory().join("backup");
        let mut command;
        if let Some((_, port)) = self.etcd {
            command = tokio::process::Command::new("etcdctl");
            command.arg(format!("--endpoints=127.0.0.1:{port}")).args(["snapshot", "save"]).arg(&file);
        } else {
            command = tokio::process::Command::new(self.target.command.last().context("no program")?);
            command.arg("backup").args(&self.arguments).arg(&file);
        }
        let output = command.kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "backup failed: {}", String::from_utf8_lossy(&output.stderr));
        let size = fs::metadata(&file)?.len();
        tokio::fs::remove_file(file).await?;
        Ok(size)
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn admin(&self) -> Result<Arc<Client>> {
        self.client("kubectl", "admin", &["system:masters"])
    }

    /// Writes an administrator's kubeconfig, and returns its path.
    pub(crate) fn write_kubeconfig(&self) -> Result<PathBuf> {
        let issued = self.authority.issue("admin", &["system:masters"], &[]);
        let server = format!("https://127.0.0.1:{}", self.port);
        let config = json!({"current-context": "bench",
            "clusters": [{"name": "bench", "cluster": {"server": server, "certificate-authority": "ca.crt"}}],
            "users": [{"name": "bench", "user": {"client-certificate": "admin.crt", "client-key": "admin.key"}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}]});
        let files = [("admin.crt", issued.certificate), ("admin.key", issued.key), ("kubeconfig", config.to_string())];
        for (name, content) in files {
            fs::write(self.directory().join(name), content)?;
        }
        Ok(self.directory().join("kubeconfig"))
    }

    /// Returns a client with a new certificate.
    pub(crate) fn client(&self, program: &str, user: &str, groups: &[&str]) -> Result<Arc<Client>> {
        let issued = self.authority.issue(user, groups, &[]);
        let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes())?;
        let tls = self.tls.clone().with_client_auth_cert(vec![issued.der().into()], key)?;
        Ok(Client::new(self.port, tls, program, None))
    }

    pub(crate) fn token_client(&self, program: &str, token: &str) -> Arc<Client> {
        Client::new(self.port, self.tls.clone().with_no_client_auth(), program, Some(token))
    }

    /// Returns a client of another server that has this one's certificate.
    pub(crate) fn client_at(&self, port: u16) -> Arc<Client> {
        Client::new(port, self.tls.clone().with_no_client_auth(), "kubectl", None)
    }

    pub(crate) fn etcd(&self) -> Option<&Process> {
        self.etcd.as_ref().map(|(process, _)| process)
    }

    pub(crate) async fn usage(&self) -> Result<Usage> {
        let cpu = self.process.cpu()?;
        let Some((etcd, port)) = &self.etcd else { return Ok(Usage { cpu, ..Usage::default() }) };
        let etcd_cpu = etcd.cpu()?;
        // Messages, rather than calls, include the progress requests on watch streams.
        let metrics = etcd_page(*port, "/metrics").await?;
        let counts = metrics.lines().filter(|line| line.starts_with("grpc_server_msg_received_total{"));
        let etcd_requests = counts.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum();
        Ok(Usage { cpu, etcd_cpu, etcd_requests })
    }
}

fn write_credentials(authority: &Authority, dir: &Path) -> Result<()> {
    let serving = authority.issue("kube-apiserver", &[], &["localhost", "127.0.0.1"]);
    let signing = rcgen::KeyPair::generate()?;
    let files = [
        ("ca.crt", authority.pem()),
        ("server.crt", serving.certificate),
        ("server.key", serving.key),
        ("sa.key", signing.serialize_pem()),
        ("sa.pub", signing.public_key_pem()),
    ];
    Ok(files.into_iter().try_for_each(|(name, pem)| fs::write(dir.join(name), pem))?)
}

fn spawn(target: &Target, arguments: &[String], dir: &Path) -> Result<Process> {
    let (program, leading) = target.command.split_first().context("no program")?;
    // What a server writes by default goes below its working directory.
    let mut command = Command::new(program);
    Process::spawn(command.args(leading).args(arguments).current_dir(dir), Some(&dir.join("server.log")))
}

async fn start_etcd(program: &str, dir: &Path, port: u16, peer_port: u16) -> Result<Process> {
    let mut command = Command::new(program);
    command.arg("--data-dir").arg(dir.join("etcd")).args([
        format!("--listen-client-urls=http://127.0.0.1:{port}"),
        format!("--advertise-client-urls=http://127.0.0.1:{port}"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer_port}"),
        format!("--quota-backend-bytes={}", 8_u64 << 30),
    ]);
    let mut etcd = Process::spawn(&mut command, Some(&dir.join("etcd.log")))?;
    let deadline = Instant::now() + TIMEOUT;
    while !etcd_page(port, "/health").await.is_ok_and(|page| page.contains(r#""health":"true""#)) {
        etcd.ensure_running()?;
        ensure!(Instant::now() < deadline, "etcd is not healthy:\n{}", etcd.log_tail());
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    Ok(etcd)
}

async fn etcd_page(port: u16, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).await?;
    let mut page = String::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut page)).await??;
    Ok(page)
}
