//! Real etcd servers for tests.

use std::{
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use platform::reserve_port;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// An etcd process and its data.
pub(crate) struct Server {
    child: Child,
    arguments: Vec<String>,
    folder: tempfile::TempDir,
    scheme: &'static str,
    /// The client port.
    pub(crate) port: u16,
}

/// PEM files of a CA and of a certificate for both client and server.
pub(crate) struct Certificates {
    pub(crate) ca: PathBuf,
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

fn spawn(folder: &Path, arguments: &[String]) -> Child {
    let binary = std::env::var("ETCD").unwrap_or_else(|_| "etcd".into());
    let log = std::fs::OpenOptions::new().create(true).append(true).open(folder.join("log")).unwrap();
    crate::isolation::isolated(&binary)
        .args(arguments)
        .arg("--data-dir")
        .arg(folder.join("data"))
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .unwrap_or_else(|error| panic!("these tests need etcd ({binary}: {error})"))
}

impl Server {
    /// Starts a single server.
    pub(crate) async fn start() -> Server {
        cluster(1).await.remove(0)
    }

    /// Starts a single server with further arguments.
    pub(crate) async fn start_with(arguments: &[String]) -> Server {
        let mut server = start("http", 1, arguments).remove(0);
        server.ready().await;
        server
    }

    /// Starts a single server that requires client certificates.
    pub(crate) async fn start_with_tls(certificates: &Certificates) -> Server {
        let path = |path: &Path| path.to_str().unwrap().to_owned();
        let tls = vec![
            format!("--cert-file={}", path(&certificates.certificate)),
            format!("--key-file={}", path(&certificates.key)),
            format!("--trusted-ca-file={}", path(&certificates.ca)),
            "--client-cert-auth".into(),
        ];
        let mut servers = start("https", 1, &tls);
        servers[0].ready().await;
        servers.remove(0)
    }

    /// Returns the server's URL.
    pub(crate) fn url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.port)
    }

    /// Returns the number of messages that the server has received on watch streams.
    pub(crate) async fn watch_messages(&self) -> u64 {
        self.metric("grpc_server_msg_received_total{grpc_method=\"Watch\"").await as u64
    }

    /// Returns the value of the first series that starts with this text.
    pub(crate) async fn metric(&self, series: &str) -> f64 {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        let line = text.lines().find(|line| line.starts_with(series));
        line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    }

    /// Kills the server.
    pub(crate) async fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Restarts the server on the same data.
    pub(crate) async fn restart(&mut self) {
        self.child = spawn(self.folder.path(), &self.arguments);
        self.ready().await;
    }

    /// Suspends or resumes the process.
    pub(crate) fn stall(&self, stall: bool) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, if stall { Signal::STOP } else { Signal::CONT }).unwrap();
        if stall {
            // Until one thread is scheduled to take the signal, the others go on answering.
            waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED).unwrap();
        }
    }

    async fn ready(&mut self) {
        for _ in 0..2400 {
            assert!(self.child.try_wait().unwrap().is_none(), "{}", self.log());
            if TcpStream::connect(("127.0.0.1", self.port)).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("etcd does not start: {}", self.log());
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a cluster of `size` servers.
pub(crate) async fn cluster(size: usize) -> Vec<Server> {
    let mut servers = start("http", size, &[]);
    for server in &mut servers {
        server.ready().await;
    }
    servers
}

fn start(scheme: &'static str, size: usize, more: &[String]) -> Vec<Server> {
    let ports: Vec<(u16, u16)> = (0..size).map(|_| (reserve_port().unwrap(), reserve_port().unwrap())).collect();
    let members = ports.iter().enumerate().map(|(n, (_, peer))| format!("m{n}=http://127.0.0.1:{peer}"));
    let members = members.collect::<Vec<_>>().join(",");
    let start = |(n, (port, peer)): (usize, &(u16, u16))| {
        let folder = crate::scratch::folder(); // outlives a killed server
        let mut arguments = vec![
            format!("--name=m{n}"),
            format!("--listen-client-urls={scheme}://127.0.0.1:{port}"),
            format!("--advertise-client-urls={scheme}://127.0.0.1:{port}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
            format!("--initial-cluster={members}"),
        ];
        arguments.extend_from_slice(more);
        Server { child: spawn(folder.path(), &arguments), arguments, folder, scheme, port: *port }
    };
    ports.iter().enumerate().map(start).collect()
}

/// Generates certificates in a directory.
pub(crate) fn certificates(folder: &Path) -> Certificates {
    let mut authority = rcgen::CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority_key = rcgen::KeyPair::generate().unwrap();
    let authority_certificate = authority.self_signed(&authority_key).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let mut both = rcgen::CertificateParams::new(vec!["127.0.0.1".into(), "localhost".into()]).unwrap();
    both.extended_key_usages =
        vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth, rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = both.signed_by(&key, &issuer).unwrap();
    let write = |name: &str, text: String| {
        std::fs::write(folder.join(name), text).unwrap();
        folder.join(name)
    };
    Certificates {
        ca: write("ca.pem", authority_certificate.pem()),
        certificate: write("both.pem", certificate.pem()),
        key: write("key.pem", key.serialize_pem()),
    }
}
