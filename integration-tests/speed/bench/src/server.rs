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
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore,
    client::WantsClientCert,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use serde_json::json;
use tempfile::TempDir;

use crate::{
    balancer::Balancer,
    client::{Client, Request, TIMEOUT},
    etcd::{Etcd, Topology},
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
    /// The first replica, which is usually the only one.
    pub(crate) process: Process,
    others: Vec<Process>,
    etcd: Option<Etcd>,
    pub(crate) target: Target,
    arguments: Vec<String>,
    balancer: Arc<Balancer>,
    authority: Authority,
    tls: ConfigBuilder<ClientConfig, WantsClientCert>,
    // Last, so that it is removed after the processes are gone.
    directory: TempDir,
}

impl Server {
    /// Starts a server on an empty store, and waits until it is ready.
    pub(crate) async fn start(target: &Target) -> Result<Self> {
        Self::start_as(target, Topology { replicas: 1, members: 1, delay: Duration::ZERO, etcd_tls: false }).await
    }

    /// Like [`Server::start`], for several replicas. In a flag, REPLICA stands for each one's port.
    pub(crate) async fn start_as(target: &Target, topology: Topology) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("bench-").tempdir()?;
        let dir = directory.path();
        let authority = Authority::new("bench");
        write_credentials(&authority, dir)?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes())?)?;
        let tls = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);

        let mut arguments = FLAGS.map(|flag| flag.replace("DIR", &dir.to_string_lossy())).to_vec();
        arguments.push("--secure-port=REPLICA".to_owned());
        let mut etcd = None;
        if let Some(program) = &target.etcd {
            arguments.extend(etcd.insert(Etcd::start(program, dir, topology).await?).flags());
        } else {
            arguments.push(format!("--data-dir={}", dir.join("data").display()));
        }
        arguments.extend(target.flags.iter().cloned());
        let balancer = Balancer::new((0..topology.replicas).map(|_| reserve_port()).collect::<Result<_, _>>()?);
        let (process, others) = (spawn(target, &arguments, dir, balancer.ports[0])?, Vec::new());
        let mut server =
            Server { process, others, etcd, target: target.clone(), arguments, balancer, authority, tls, directory };
        server.wait_until_ready(0).await?;
        for replica in 1..topology.replicas {
            server.others.push(server.spawn(replica)?);
            server.wait_until_ready(replica).await?;
        }
        Ok(server)
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &Process> {
        [&self.process].into_iter().chain(&self.others)
    }

    pub(crate) fn port_of(&self, replica: usize) -> u16 {
        self.balancer.ports[replica]
    }

    fn spawn(&self, replica: usize) -> Result<Process> {
        spawn(&self.target, &self.arguments, self.directory(), self.balancer.ports[replica])
    }

    async fn wait_until_ready(&self, replica: usize) -> Result<()> {
        let (admin, deadline) = (self.admin()?.at(self.balancer.ports[replica]), Instant::now() + 5 * TIMEOUT);
        let process = self.replicas().nth(replica).context("no such replica")?;
        while let Err(error) = admin.call(&Request::get("/readyz")).await {
            process.ensure_running()?;
            ensure!(Instant::now() < deadline, "not ready: {error:#}\n{}", process.log_tail());
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        Ok(())
    }

    /// Stops a replica and starts it again. Meanwhile, new connections go to the others. Returns the time from that
    /// start until it is ready.
    pub(crate) async fn restart_replica(&self, replica: usize) -> Result<Duration> {
        self.restart_with(replica, &self.arguments).await
    }

    /// Like [`Server::restart_replica`], with proxies at these ports in the place of etcd's members.
    pub(crate) async fn restart_replica_behind(&self, replica: usize, proxies: &[u16]) -> Result<Duration> {
        let mut arguments = self.arguments.clone();
        arguments.retain(|argument| !argument.starts_with("--etcd-servers="));
        arguments.push(self.etcd().context("no etcd")?.servers_flag(proxies));
        self.restart_with(replica, &arguments).await
    }

    async fn restart_with(&self, replica: usize, arguments: &[String]) -> Result<Duration> {
        self.balancer.set_unready(Some(replica));
        let next = || spawn(&self.target, arguments, self.directory(), self.port_of(replica));
        self.replicas().nth(replica).context("no such replica")?.replace(next).await?;
        let start = Instant::now();
        self.wait_until_ready(replica).await?;
        self.balancer.set_unready(None);
        Ok(start.elapsed())
    }

    /// Returns the highest resident memory among the replicas that run, in MiB.
    pub(crate) fn rss(&self) -> Result<f64> {
        let highest = self.replicas().filter_map(|replica| replica.rss().ok()).reduce(f64::max);
        highest.map_or_else(|| self.process.rss(), Ok)
    }

    /// Backs up the running store, with `etcdctl` from PATH if it is etcd. Returns the file's size in bytes.
    pub(crate) async fn back_up(&self) -> Result<u64> {
        let file = self.directory().join("backup");
        let mut command;
        if let Some(etcd) = &self.etcd {
            command = etcd.etcdctl(0);
            command.args(["snapshot", "save"]).arg(&file);
        } else {
            command = tokio::process::Command::new(self.target.command.last().context("no program")?);
            command.arg("backup").args(at_port(&self.arguments, self.balancer.ports[0])).arg(&file);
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
        let server = format!("https://127.0.0.1:{}", self.balancer.ports[0]);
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
        Ok(Client::behind(self.balancer.clone(), tls, program, None))
    }

    pub(crate) fn token_client(&self, program: &str, token: &str) -> Arc<Client> {
        Client::behind(self.balancer.clone(), self.tls.clone().with_no_client_auth(), program, Some(token))
    }

    /// Returns a client of another server that has this one's certificate.
    pub(crate) fn client_at(&self, port: u16) -> Arc<Client> {
        Client::new(port, self.tls.clone().with_no_client_auth(), "kubectl", None)
    }

    pub(crate) fn etcd(&self) -> Option<&Etcd> {
        self.etcd.as_ref()
    }

    pub(crate) async fn usage(&self) -> Result<Usage> {
        let cpu = self.replicas().map(Process::cpu).sum::<Result<_>>()?;
        let Some(etcd) = &self.etcd else { return Ok(Usage { cpu, ..Usage::default() }) };
        let etcd_cpu = etcd.processes().map(Process::cpu).sum::<Result<_>>()?;
        // Messages, rather than calls, include the progress requests on watch streams.
        let etcd_requests = etcd.sum("grpc_server_msg_received_total").await?;
        Ok(Usage { cpu, etcd_cpu, etcd_requests })
    }
}

fn write_credentials(authority: &Authority, dir: &Path) -> Result<()> {
    let serving = authority.issue("kube-apiserver", &[], &["localhost", "127.0.0.1"]);
    let signing = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let files = [
        ("ca.crt", authority.pem()),
        ("server.crt", serving.certificate),
        ("server.key", serving.key),
        ("sa.key", signing.serialize_pem()),
        ("sa.pub", signing.public_key_pem()),
    ];
    Ok(files.into_iter().try_for_each(|(name, pem)| fs::write(dir.join(name), pem))?)
}

fn at_port(arguments: &[String], port: u16) -> impl Iterator<Item = String> {
    arguments.iter().map(move |argument| argument.replace("REPLICA", &port.to_string()))
}

fn spawn(target: &Target, arguments: &[String], dir: &Path, port: u16) -> Result<Process> {
    let (program, leading) = target.command.split_first().context("no program")?;
    // What a server writes by default goes below its working directory.
    let mut command = Command::new(program);
    command.args(leading).args(at_port(arguments, port)).current_dir(dir);
    Process::spawn(&mut command, Some(&dir.join(format!("server-{port}.log"))))
}
