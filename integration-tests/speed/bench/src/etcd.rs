//! The etcd cluster of a server under test.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use platform::reserve_port;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{client::TIMEOUT, delay::Delay, process::Process};

/// Members, servers and etcdctl all use the server's certificate.
const MEMBER_TLS: [&str; 4] =
    ["cert-file=server.crt", "key-file=server.key", "trusted-ca-file=ca.crt", "client-cert-auth"];
const SERVER_TLS: [&str; 3] = ["--etcd-cafile=ca.crt", "--etcd-certfile=server.crt", "--etcd-keyfile=server.key"];
const ETCDCTL_TLS: [&str; 3] = ["--cacert=ca.crt", "--cert=server.crt", "--key=server.key"];

/// How many servers and etcd members there are, and how they are connected.
#[derive(Clone, Copy)]
pub(crate) struct Topology {
    pub(crate) replicas: usize,
    pub(crate) members: usize,
    /// What the network adds to a round trip between a server and etcd.
    pub(crate) delay: Duration,
    pub(crate) etcd_tls: bool,
}

struct Member {
    process: Process,
    port: u16,
    metrics_port: u16,
}

pub(crate) struct Etcd {
    members: Vec<Member>,
    delay: Option<Delay>,
    has_tls: bool,
    directory: PathBuf,
}

impl Etcd {
    /// Starts the members in a directory that has the server's certificates, and waits until they are healthy.
    pub(crate) async fn start(program: &str, directory: &Path, topology: Topology) -> Result<Self> {
        let mut etcd =
            Etcd { members: Vec::new(), delay: None, has_tls: topology.etcd_tls, directory: directory.to_owned() };
        let peers = (0..topology.members).map(|_| Ok(etcd.url(reserve_port()?))).collect::<Result<Vec<_>>>()?;
        let cluster: Vec<_> = peers.iter().enumerate().map(|(number, url)| format!("etcd-{number}={url}")).collect();
        let program = if program.contains('/') { std::path::absolute(program)? } else { program.into() };
        for (number, peer) in peers.iter().enumerate() {
            let (port, metrics_port, mut command) = (reserve_port()?, reserve_port()?, Command::new(&program));
            command.current_dir(directory).args([
                format!("--name=etcd-{number}"),
                format!("--data-dir=etcd-{number}"),
                format!("--listen-client-urls={}", etcd.url(port)),
                format!("--advertise-client-urls={}", etcd.url(port)),
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster={}", cluster.join(",")),
                format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}"),
                format!("--quota-backend-bytes={}", 8_u64 << 30),
            ]);
            if etcd.has_tls {
                command.args(MEMBER_TLS.iter().flat_map(|flag| [format!("--{flag}"), format!("--peer-{flag}")]));
                // As kubeadm sets it.
                command.env("ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL", "5s");
            }
            let process = Process::spawn(&mut command, Some(&directory.join(format!("etcd-{number}.log"))))?;
            etcd.members.push(Member { process, port, metrics_port });
        }
        let deadline = Instant::now() + TIMEOUT;
        for member in &etcd.members {
            while !member.page("/health").await.is_ok_and(|page| page.contains(r#""health":"true""#)) {
                member.process.ensure_running()?;
                ensure!(Instant::now() < deadline, "etcd is not healthy:\n{}", member.process.log_tail());
                tokio::time::sleep(Duration::from_millis(25)).await;
            }
        }
        if !topology.delay.is_zero() {
            etcd.delay = Some(Delay::start(&etcd.ports(), topology.delay)?);
        }
        Ok(etcd)
    }

    fn url(&self, port: u16) -> String {
        format!("{}://127.0.0.1:{port}", if self.has_tls { "https" } else { "http" })
    }

    fn ports(&self) -> Vec<u16> {
        self.members.iter().map(|member| member.port).collect()
    }

    /// Returns the ports at which a server reaches the members.
    pub(crate) fn client_ports(&self) -> Vec<u16> {
        self.delay.as_ref().map_or_else(|| self.ports(), |delay| delay.ports.clone())
    }

    /// Returns the flags with which a server uses this cluster.
    pub(crate) fn flags(&self) -> Vec<String> {
        let tls = SERVER_TLS.into_iter().filter(|_| self.has_tls).map(str::to_owned);
        tls.chain([self.servers_flag(&self.client_ports())]).collect()
    }

    /// Returns the flag that names the members at these ports.
    pub(crate) fn servers_flag(&self, ports: &[u16]) -> String {
        let urls: Vec<_> = ports.iter().map(|port| self.url(*port)).collect();
        format!("--etcd-servers={}", urls.join(","))
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.iter().map(|member| &member.process)
    }

    /// Returns the sum of a metric's series on all members.
    pub(crate) async fn sum(&self, metric: &str) -> Result<f64> {
        let mut sum = 0.0;
        for member in &self.members {
            sum += member.sum(metric).await?;
        }
        Ok(sum)
    }

    /// Returns `etcdctl` from PATH, with the flags to reach a member.
    pub(crate) fn etcdctl(&self, member: usize) -> tokio::process::Command {
        let mut command = tokio::process::Command::new("etcdctl");
        command.current_dir(&self.directory).kill_on_drop(true).arg("--dial-timeout=60s").arg("--command-timeout=600s");
        command.arg(format!("--endpoints={}", self.url(self.members[member].port)));
        command.args(ETCDCTL_TLS.into_iter().filter(|_| self.has_tls));
        command
    }

    /// Makes the leader's next member the leader.
    pub(crate) async fn move_leader(&self) -> Result<()> {
        for (number, member) in self.members.iter().enumerate() {
            if member.sum("etcd_server_is_leader").await? > 0.0 {
                let metrics = self.members[(number + 1) % self.members.len()].page("/metrics").await?;
                let id = metrics.lines().find_map(|line| line.strip_prefix("etcd_server_id{")?.split('"').nth(1));
                let output = self.etcdctl(number).args(["move-leader", id.context("no member ID")?]).output().await?;
                ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
                return Ok(());
            }
        }
        bail!("etcd has no leader")
    }
}

impl Member {
    async fn sum(&self, metric: &str) -> Result<f64> {
        let metrics = self.page("/metrics").await?;
        let series = metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(metric));
        Ok(series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
    }

    async fn page(&self, path: &str) -> Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.metrics_port)).await?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).await?;
        let mut page = String::new();
        tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut page)).await??;
        Ok(page)
    }
}
